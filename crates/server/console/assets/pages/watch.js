// The changes of a key or prefix as they happen.

import { ApiError, Code, explain, hasCode, stream } from "../lib/api.js";
import { asPrefix, escaped, fromBase64, parseEscaped, prefixRange, singleKey } from "../lib/bytes.js";
import { clock, count, parseRevision, plural, size } from "../lib/format.js";
import { latestOnly, repeat, sleep } from "../lib/poll.js";
import { go, href } from "../lib/route.js";
import { onRange } from "../lib/shell.js";
import { readableRanges, wireRange } from "../lib/store.js";
import { preview } from "../lib/values.js";
import { h, update } from "../ui/dom.js";
import { field, input, toolbar } from "../ui/forms.js";
import { badge, button, card, command, empty, failure, heading, notice, table } from "../ui/parts.js";
import { describeRange } from "../ui/ranges.js";

/** @import { KeyRange } from "../lib/bytes.js" */
/** @import { Page } from "../lib/route.js" */
/** @import { WatchEvent, WatchResponse } from "../lib/types.js" */
/** @import { Column } from "../ui/parts.js" */

/**
 * @typedef {{id: string, time: number, revision: string, kind: "Created" | "Changed" | "Deleted", key: string, value:
 *   string, size: number}} Row
 */
/**
 * @typedef {object} Feed
 * @property {bigint} start The revision that was asked for; 0 is now.
 * @property {bigint} next
 * @property {bigint} missingBefore Changes before this revision may have been skipped; 0 if none were.
 * @property {Row[]} rows
 * @property {number} total
 * @property {"Connecting" | "Watching" | "Paused" | "Stopped"} state
 * @property {unknown} error
 */

const ROWS_MAX = 200;
const REDRAW_MS = 250;
const RETRY_MS = 2000;

/** @type {Column<Row>[]} */
const COLUMNS = [
  ["Received", (row) => h("time", { class: "muted" }, clock(row.time))],
  ["Revision", (row) => count(row.revision), "number"],
  ["Change", ({ kind }) => badge(kind === "Deleted" ? "bad" : kind === "Created" ? "ok" : "plain", kind)],
  ["Key", ({ key }) => h("a", { class: "key", href: href("keys", { key, tab: "history" }) }, key), "wide"],
  ["Value", ({ value }) => value && h("span", { class: "key" }, value), "brief"],
  ["Size", (row) => row.kind !== "Deleted" && size(row.size), "number"],
];

/**
 * Keeps only the start of the value, so that memory does not depend on the sizes of values.
 * @param {WatchEvent} event
 * @returns {Row}
 */
function toRow({ type, kv }) {
  const [base64, revision] = [kv.value ?? "", kv.mod_revision ?? "0"];
  const kind = type === "DELETE" ? "Deleted" : kv.version === "1" ? "Created" : "Changed";
  const bytes = (base64.length / 4) * 3 - (base64.endsWith("==") ? 2 : base64.endsWith("=") ? 1 : 0);
  return {
    id: `${revision} ${kv.key}`,
    time: Date.now(),
    revision,
    kind,
    key: escaped(fromBase64(kv.key)),
    value: preview(fromBase64(base64.slice(0, 200))),
    size: bytes,
  };
}

/** @param {Feed} feed @param {WatchResponse} response */
function receive(feed, { header, created, canceled, cancel_reason, compact_revision, events = [] }) {
  if (compact_revision && feed.next !== feed.start) {
    // Compacted while the watch was paused or disconnected. The next attempt goes on with what is left.
    feed.next = feed.missingBefore = BigInt(compact_revision);
    throw new ApiError(Code.UNAVAILABLE, "compacted");
  }
  if (compact_revision)
    throw new Error(
      `The changes before revision ${count(compact_revision)} were compacted. Start from that revision or a later one.`,
    );
  if (canceled) throw new ApiError(Code.DENIED, cancel_reason ?? "the watch was cancelled");
  if (created && !feed.next) feed.next = BigInt(header.revision) + 1n;
  if (events.length) feed.next = BigInt(events.at(-1)?.kv.mod_revision ?? 0) + 1n;
  feed.rows = events.slice(-ROWS_MAX).map(toRow).reverse().concat(feed.rows).slice(0, ROWS_MAX);
  Object.assign(feed, { total: feed.total + events.length, state: "Watching", error: null });
}

/**
 * Watches until `signal` aborts. After a lost connection it goes on where it was.
 * @param {Feed} feed
 * @param {KeyRange} range
 * @param {AbortSignal} signal
 */
async function follow(feed, range, signal) {
  const request = () => ({ create_request: { ...wireRange(range), start_revision: String(feed.next) } });
  while (!signal.aborted) {
    feed.state = "Connecting";
    try {
      await stream("v3/watch", request, signal, (/** @type {WatchResponse} */ response) => receive(feed, response));
    } catch (error) {
      if (signal.aborted) return;
      const temporary = [Code.NO_ANSWER, Code.OTHER_CLUSTER, Code.PROXY_LOGIN, Code.UNAVAILABLE];
      if (!temporary.some((code) => hasCode(error, code)))
        return void Object.assign(feed, { state: "Stopped", error });
    }
    if (!signal.aborted) feed.state = "Connecting";
    await sleep(RETRY_MS, signal);
  }
}

/** @param {URLSearchParams} params */
function watchForm(params) {
  const home =
    readableRanges()
      .map(asPrefix)
      .find((prefix) => prefix !== null) ?? "";
  const key = input(params.get("key") ?? escaped(home), { placeholder: "all keys" });
  const match = h(
    "select",
    {},
    h("option", { value: "prefix" }, "Prefix"),
    h("option", { value: "key", selected: params.get("match") === "key" }, "One key"),
  );
  const from = input(params.get("rev") ?? "", { placeholder: "now", inputmode: "numeric" });
  const submit = () =>
    go(href("watch", { key: key.value.trim(), match: match.value, rev: from.value.trim() || undefined }));
  return toolbar(
    "Watch",
    submit,
    field("Key or prefix", key),
    field("Match", match, { style: "short" }),
    field("From revision", from, { style: "short" }),
  );
}

/** @param {Page} page */
export async function render({ root, params, signal }) {
  const content = h("div", { class: "stack" });
  root.append(heading("Watch", "Changes of a key or prefix, as they happen."), watchForm(params), content);
  if (!params.has("key"))
    return update(
      content,
      h(
        "div",
        { class: "card" },
        empty("Nothing is watched yet", h("p", {}, "Enter a key or prefix, or leave it empty for all keys.")),
      ),
    );
  const key = parseEscaped(params.get("key") ?? "");
  const range = params.get("match") === "key" && key ? singleKey(key) : prefixRange(key);
  const start = params.has("rev") ? parseRevision(params.get("rev") ?? "") : 0n;
  /** @type {Feed} */
  const feed = { start, next: start, missingBefore: 0n, rows: [], total: 0, state: "Connecting", error: null };
  const nextSignal = latestOnly(signal);
  let [drawn, paused] = ["", false];

  function draw() {
    const { rows, total, state, error, missingBefore } = feed;
    if (drawn === (drawn = `${state} ${total} ${missingBefore} ${error && explain(error)}`)) return;
    const status = h(
      "span",
      { role: "status" },
      badge(state === "Watching" ? "ok" : state === "Stopped" ? "bad" : "warn", state),
    );
    const amount =
      total > rows.length ? `the newest ${rows.length} of ${plural(total, "change")}` : plural(total, "change");
    const toggle = button(paused ? "Resume" : "Pause", () => ((paused = !paused), connect()), { class: "small" });
    const list = rows.length
      ? table("Changes", COLUMNS, rows, (row) => row.id)
      : empty("No changes yet", h("p", {}, "Changes of ", describeRange(range), " appear here, the newest first."));
    update(
      content,
      Boolean(error) && failure(error),
      missingBefore > 0n &&
        notice(
          "warn",
          `The watch was interrupted, and the history is compacted. Changes before revision ${count(missingBefore)} may be missing.`,
        ),
      (state !== "Stopped" || total > 0) && card("Changes", [amount, status, toggle], list),
      // After `--`, `etcdctl watch` expects a command to execute, so it cannot be given a key that starts with a dash.
      ![range.key, range.end].some((key) => key.startsWith("-")) &&
        command(onRange(start ? `watch --rev=${start}` : "watch", range)),
    );
  }

  // A hidden page holds no watch. It catches up from the history when it is seen again.
  function connect() {
    const own = nextSignal();
    if (paused || document.hidden) feed.state = "Paused";
    else void follow(feed, range, own);
    draw();
  }
  document.addEventListener("visibilitychange", connect, { signal });
  connect();
  void repeat(REDRAW_MS, signal, draw);
}
