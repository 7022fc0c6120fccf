// Reads and changes of keys. Every change compares first, so that it never replaces what its author has not seen.

import { call, session } from "./api.js";
import { contains, fromBase64, prefixRange, toBase64 } from "./bytes.js";

/** @import { Bytes, KeyRange } from "./bytes.js" */
/** @import { KeyValue } from "./types.js" */
/**
 * @typedef {{key: Bytes, value: Bytes, created: bigint, modified: bigint, version: bigint, lease: string}} Entry Lease
 *   "0" is none.
 */

/** @param {KeyValue} kv @returns {Entry} */
export const toEntry = (kv) => ({
  key: fromBase64(kv.key),
  value: fromBase64(kv.value),
  created: BigInt(kv.create_revision ?? 0),
  modified: BigInt(kv.mod_revision ?? 0),
  version: BigInt(kv.version ?? 0),
  lease: kv.lease ?? "0",
});

/** @param {KeyRange} range */
export const wireRange = ({ key, end }) => ({ key: toBase64(key), range_end: toBase64(end) });

/**
 * Reads this member's state, which works without a leader. `{serializable: false}` asks for the cluster's newest.
 * @param {KeyRange} range
 * @param {object} [options] Further fields of the request.
 * @param {AbortSignal} [signal]
 */
export async function readRange(range, options, signal) {
  const {
    header,
    kvs = [],
    count = "0",
    more = false,
  } = await call("v3/kv/range", { ...wireRange(range), serializable: true, ...options }, signal);
  return { entries: kvs.map(toEntry), count: Number(count), more, revision: BigInt(header.revision) };
}

/** @param {Bytes} key @param {bigint | number} revision 0 for the newest. @param {AbortSignal} [signal] */
export async function readKey(key, revision, signal) {
  return (await readRange({ key, end: "" }, { revision: String(revision) }, signal)).entries.at(0) ?? null;
}

/**
 * Puts all keys and returns the new revision, or puts none (`null`) unless each was last changed at its `expected`
 * revision. 0 expects that the key does not exist.
 * @param {{key: Bytes, value: Bytes, lease: string, expected: bigint}[]} puts
 */
export async function putIfUnchanged(puts) {
  const { succeeded, header } = await call("v3/kv/txn", {
    compare: puts.map(({ key, expected }) => ({
      key: toBase64(key),
      target: "MOD",
      result: "EQUAL",
      mod_revision: String(expected),
    })),
    success: puts.map(({ key, value, lease }) => ({
      request_put: { key: toBase64(key), value: toBase64(value), lease },
    })),
  });
  return succeeded ? BigInt(header.revision) : null;
}

/**
 * Deletes a range, or nothing (`null`) if a key in it was put after `revision`.
 * @param {KeyRange} range
 * @param {bigint} revision
 */
export async function deleteIfUnchanged(range, revision) {
  const compare = { ...wireRange(range), target: "MOD", result: "LESS", mod_revision: String(revision + 1n) };
  const { succeeded, header, responses } = await call("v3/kv/txn", {
    compare: [compare],
    success: [{ request_delete_range: wireRange(range) }],
  });
  return succeeded
    ? { revision: BigInt(header.revision), deleted: Number(responses?.[0].response_delete_range?.deleted ?? 0) }
    : null;
}

/** @param {string} id */
export const leaseExists = async (id) => Number((await call("v3/lease/timetolive", { ID: id })).TTL ?? 0) >= 0;

/** The ranges that the user may read, in key order. @returns {KeyRange[]} */
export function readableRanges() {
  if (session.admin) return [prefixRange("")];
  const ranges = session.permissions
    .filter(({ read }) => read)
    .map(({ key, range_end }) => ({ key: fromBase64(key), end: fromBase64(range_end) }));
  return [...new Map(ranges.map((range) => [JSON.stringify(range), range])).values()].sort((a, b) =>
    a.key < b.key ? -1 : 1,
  );
}

/** Whether to offer changes of a key. The server decides. @param {Bytes} [key] Any key, if absent. */
export function mayWrite(key) {
  const covers = (/** @type {typeof session.permissions[number]} */ each) =>
    each.write && (key === undefined || contains({ key: fromBase64(each.key), end: fromBase64(each.range_end) }, key));
  return session.write && (session.admin || session.permissions.some(covers));
}
