// Brings deleted keys back from the history.

import { Code, hasCode } from "./api.js";
import { leaseExists, putIfUnchanged, readRange } from "./store.js";

/** @import { KeyRange } from "./bytes.js" */
/** @import { Entry } from "./store.js" */

const PAGE = 100;

/**
 * Puts back the keys that `range` had at `revision`. It skips keys that exist again, and keys whose lease has ended,
 * which would be gone anyway. This takes many transactions; if one fails, a second run finishes the work.
 * @param {KeyRange} range
 * @param {bigint} revision
 * @param {AbortSignal} signal
 * @param {(restored: number) => void} progress
 */
export async function undelete(range, revision, signal, progress) {
  let [restored, seen] = [0, 0];
  for (let key = range.key, more = true; more;) {
    const page = await readRange({ key, end: range.end }, { revision: String(revision), limit: PAGE }, signal);
    const alive = new Set(["0"]);
    for (const lease of new Set(page.entries.map((entry) => entry.lease)))
      if (lease !== "0" && (await leaseExists(lease))) alive.add(lease);
    restored += await putAbsent(page.entries.filter((entry) => alive.has(entry.lease)));
    seen += page.entries.length;
    progress(restored);
    [key, more] = [`${page.entries.at(-1)?.key}\0`, page.more];
  }
  return { restored, skipped: seen - restored };
}

/**
 * Halves a batch until its parts are small enough for the server and free of keys that exist.
 * @param {Entry[]} entries
 * @returns {Promise<number>}
 */
async function putAbsent(entries) {
  if (!entries.length) return 0;
  try {
    if (await putIfUnchanged(entries.map((entry) => ({ ...entry, expected: 0n })))) return entries.length;
  } catch (error) {
    const tooLarge = hasCode(error, Code.INVALID) || hasCode(error, Code.EXHAUSTED);
    if (!tooLarge || entries.length === 1) throw error;
  }
  const half = entries.length >> 1;
  return half ? (await putAbsent(entries.slice(0, half))) + (await putAbsent(entries.slice(half))) : 0;
}
