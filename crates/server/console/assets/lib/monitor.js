// Reads the state of the cluster for all pages, and keeps the last two minutes for the plots.

import { call, session, tryCall } from "./api.js";
import { ascending } from "./format.js";
import { repeat } from "./poll.js";
import { sampleBetween } from "./samples.js";

/** @import { Sample } from "./samples.js" */
/** @import { Overview } from "./types.js" */

export const WINDOW_MS = 120_000;
const INTERVAL_MS = 2000;
const TIMEOUT_MS = 8000;

/**
 * @type {{overview: Overview | null, samples: Sample[], failure: unknown}} `overview` is the last good one, also after
 *   a failure.
 */
export const cluster = { overview: null, samples: [], failure: null };

/** Puts etcd-2 before etcd-10. @param {string} name */
const sortable = (name) => name.toLowerCase().replace(/\d+/g, (digits) => digits.padStart(20, "0"));
const changes = new EventTarget();

/** @type {Promise<Overview | null> | undefined} */
let early;

/** Asks for the first reading while the session is still unknown, which saves a round trip. */
export function readEarly() {
  early = tryCall("api/overview", TIMEOUT_MS);
}

export async function refresh() {
  const asked = early;
  early = undefined;
  try {
    const now = (await asked) ?? (await call("api/overview", {}, undefined, TIMEOUT_MS));
    // The address may lead to another member of the cluster by now, which has counters of its own.
    const before = cluster.overview?.member_id === now.member_id ? cluster.overview : null;
    if (!before) cluster.samples = [];
    session.member_name = now.members.find((member) => member.is_self)?.name ?? session.member_name;
    // After a long pause, an average would be drawn as if it had been measured throughout.
    const sample = before && now.time_ms - before.time_ms < 5 * INTERVAL_MS ? sampleBetween(before, now) : null;
    cluster.samples = cluster.samples.concat(sample ?? []).filter(({ time }) => time > now.time_ms - WINDOW_MS);
    now.members.sort((a, b) => Number(!a.name) - Number(!b.name) || ascending(sortable(a.name), sortable(b.name)));
    cluster.overview = now;
    cluster.failure = null;
  } catch (error) {
    cluster.failure = error;
  }
  changes.dispatchEvent(new Event("change"));
}

/** @type {Promise<void> | undefined} */
let firstReading;

/**
 * Calls `show` now and after each reading, until `signal` aborts.
 * @param {AbortSignal} signal
 * @param {(overview: Overview) => void} show
 */
export async function observe(signal, show) {
  const notify = () => cluster.overview && show(cluster.overview);
  await firstReading;
  changes.addEventListener("change", notify, { signal });
  if (!signal.aborted) notify();
}

/** @param {() => void} afterReading */
export function startMonitor(afterReading) {
  changes.addEventListener("change", afterReading);
  firstReading = refresh().then(() => void repeat(INTERVAL_MS, new AbortController().signal, refresh));
}
