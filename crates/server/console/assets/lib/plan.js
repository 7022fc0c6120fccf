// Changes of many keys, as a copy, a renaming or an import makes them: what differs, and how it is written.

import { call, explain, mapCalls, session } from "./api.js";
import { singleKey, toBase64 } from "./bytes.js";
import { count, plural, size } from "./format.js";
import { readRange, toEntry, wireRange } from "./store.js";

/** @import { Bytes, KeyRange } from "./bytes.js" */
/** @import { Entry } from "./store.js" */
/**
 * @typedef {{key: Bytes, value: Bytes | null, lease: string, stored: Entry | null}} Write A `value` of `null` deletes.
 *   It takes effect only if the key is still as it was `stored`.
 */
/** @typedef {Write[]} Change Writes that are never parted, such as the two that rename a key. */

/** A page holds all keys that it works on. */
export const [KEYS_MAX, BYTES_MAX] = [100_000, 64 << 20];
const PAGE_KEYS = 1000;
/** In base64, this stays below the 1 MiB that nginx accepts by default. */
export const TRANSACTION_BYTES_MAX = 700_000;
/** The field names and numbers of one comparison and one put. */
const WRITE_OVERHEAD = 150;

export const tooMuch = () =>
  new Error(
    `The console takes at most ${count(KEYS_MAX)} keys and ${size(BYTES_MAX)} at a time. For more, use etcdctl export and import.`,
  );

/** Whether the key belongs to a cluster's own settings, which are never copied. @param {Bytes} key */
export const isSetting = (key) => /^\/quorate\/cluster\/(size$|token$|id$|paused$|confirmed\/)/.test(key);

/** All keys of a range but the cluster's settings, at the cluster's newest revision. @param {KeyRange} range @param {AbortSignal} signal */
export async function readAll(range, signal) {
  /** @type {Entry[]} */
  const entries = [];
  const { revision, count: total } = await readRange(range, { count_only: true, serializable: false }, signal);
  if (total > KEYS_MAX) throw tooMuch();
  // Values can be large, so the pages begin small.
  for (let [key, bytes, limit] = [range.key, 0, 10]; entries.length < total;) {
    const page = await readRange({ key, end: range.end }, { limit, revision: String(revision) }, signal);
    const pageBytes = page.entries.reduce((sum, entry) => sum + entry.key.length + entry.value.length, 0);
    if ((bytes += pageBytes) > BYTES_MAX) throw tooMuch();
    entries.push(...page.entries);
    if (!page.more) break;
    [key, limit] = [`${entries.at(-1)?.key}\0`, pageBytes < 1 << 20 ? Math.min(PAGE_KEYS, 4 * limit) : limit];
  }
  return { entries: entries.filter(({ key }) => !isSetting(key)), revision };
}

/** Those of the keys that exist. It needs no right to read others. @param {Bytes[]} keys @param {AbortSignal} signal */
export async function readEach(keys, signal) {
  const length = Math.min(session.max_txn_ops, 128);
  const groups = Array.from({ length: Math.ceil(keys.length / length) }, (_, i) =>
    keys.slice(i * length, (i + 1) * length),
  );
  let bytes = 0;
  const found = await mapCalls(groups, async (group) => {
    const success = group.map((key) => ({ request_range: wireRange(singleKey(key)) }));
    const { responses = [] } = await call("v3/kv/txn", { success }, signal);
    const entries = responses.flatMap((response) => response.response_range?.kvs ?? []).map(toEntry);
    if ((bytes = entries.reduce((sum, { value }) => sum + value.length, bytes)) > BYTES_MAX) throw tooMuch();
    return entries;
  });
  return found.flat();
}

/** Groups the changes into transactions that the member accepts. @param {Change[]} changes */
export function transactions(changes) {
  const bytesMax = Math.min(TRANSACTION_BYTES_MAX, session.max_request_bytes - 1000);
  /** @type {Change[][]} */
  const groups = [];
  let [writes, bytes] = [Infinity, 0];
  for (const change of changes) {
    const own = change.reduce((sum, { key, value }) => sum + 2 * key.length + (value?.length ?? 0) + WRITE_OVERHEAD, 0);
    if (writes + change.length > session.max_txn_ops || bytes + own > bytesMax) {
      groups.push([]);
      [writes, bytes] = [0, 0];
    }
    groups.at(-1)?.push(change);
    [writes, bytes] = [writes + change.length, bytes + own];
  }
  return groups;
}

/** Makes all changes, or none (`false`) if one of their keys was changed meanwhile. @param {Change[]} changes */
export async function commit(changes) {
  const writes = changes.flat().map((write) => ({ ...write, key: toBase64(write.key) }));
  const { succeeded = false } = await call("v3/kv/txn", {
    compare: writes.map(({ key, stored }) => ({ key, target: "MOD", mod_revision: String(stored?.modified ?? 0) })),
    success: writes.map(({ key, value, lease }) =>
      value === null ? { request_delete_range: { key } } : { request_put: { key, value: toBase64(value), lease } },
    ),
  });
  return succeeded;
}

/**
 * Stops at the first key that somebody else has changed.
 * @param {Change[]} changes
 * @param {AbortSignal} signal Takes effect between two transactions.
 * @param {(done: number) => void} progress
 */
export async function apply(changes, signal, progress) {
  let done = 0;
  for (const group of transactions(changes)) {
    const state = done ? `${count(done)} of ${plural(changes.length, "change")} are made.` : "Nothing was written.";
    if (signal.aborted) throw new Error(`Stopped. ${state}`);
    const isMade = await commit(group).catch((error) => {
      throw done ? new Error(`${explain(error)} At least ${state}`) : error;
    });
    if (!isMade)
      throw new Error(`Somebody has changed one of these keys meanwhile. ${state} Go back, and compare again.`);
    progress((done += group.length));
  }
}
