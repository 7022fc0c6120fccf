// Finds deleted keys in the history, and brings them back.

import { call } from "./api.js";
import { fromBase64 } from "./bytes.js";
import { KEYS_MAX, commit, transactions } from "./plan.js";
import { leaseExists, readRange, wireRange } from "./store.js";

/** @import { Bytes, KeyRange } from "./bytes.js" */
/** @import { Change } from "./plan.js" */
/**
 * @typedef {{revision: number, keys: Bytes[], leased: boolean}} Deletion The keys, in their order, that one revision
 *   has deleted and that don't exist again. `leased` says that all of them had a lease.
 */

const PAGE = 100;

/** The newest first. With `more`, only the first keys of the range were looked at. @param {KeyRange} range */
export async function findDeletions(range) {
  /** @type {Map<number, Deletion>} */
  const found = new Map();
  for (let [from, total] = [range.key, 0]; ;) {
    const { keys, next, compact_revision } = await call("api/deleted", wireRange({ key: from, end: range.end }));
    for (const { key, revision, leased } of keys) {
      const deletion = found.get(revision) ?? { revision, keys: [], leased };
      deletion.keys.push(fromBase64(key));
      deletion.leased &&= leased;
      found.set(revision, deletion);
    }
    if (next === null || (total += keys.length) >= KEYS_MAX) {
      const deletions = [...found.values()].sort((a, b) => b.revision - a.revision);
      return { deletions, more: next !== null, compacted: compact_revision };
    }
    from = fromBase64(next);
  }
}

/**
 * Puts the keys of a deletion back. It skips keys that exist again, and keys whose lease has ended, which would be gone
 * anyway. This may take many transactions; if one fails, a second run finishes the work.
 * @param {Deletion} deletion
 * @param {AbortSignal} signal
 * @param {(restored: number) => void} progress Is told of each further part.
 */
export async function undelete({ revision, keys }, signal, progress) {
  const [wanted, end] = [new Set(keys), `${keys.at(-1)}\0`];
  for (let next = 0; next < keys.length;) {
    // A user may have the right to read one key, but no range.
    const range = { key: keys[next], end: next === keys.length - 1 ? "" : end };
    const page = await readRange(range, { revision: String(revision - 1), limit: PAGE }, signal);
    const entries = page.entries.filter(({ key }) => wanted.has(key));
    const alive = new Set(["0"]);
    for (const lease of new Set(entries.map((entry) => entry.lease)))
      if (lease !== "0" && (await leaseExists(lease))) alive.add(lease);
    const changes = entries.filter(({ lease }) => alive.has(lease)).map((entry) => [{ ...entry, stored: null }]);
    for (const group of transactions(changes)) progress(await putAbsent(group));
    // The first key of each page is one of those wanted.
    next += Math.max(1, entries.length);
  }
}

/** Halves a batch until its parts are free of keys that exist. @param {Change[]} changes @returns {Promise<number>} */
async function putAbsent(changes) {
  if (await commit(changes)) return changes.length;
  const half = changes.length >> 1;
  return half ? (await putAbsent(changes.slice(0, half))) + (await putAbsent(changes.slice(half))) : 0;
}
