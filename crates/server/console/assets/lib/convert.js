// Files of keys that the member converts, with the code of `etcdctl import` and `export`.

import { call, mapCalls } from "./api.js";
import { escaped, fromBase64, toBase64 } from "./bytes.js";
import { isExport, readExport } from "./export-yaml.js";
import { readKeys } from "./keyfile.js";
import { TRANSACTION_BYTES_MAX } from "./plan.js";

/** @import { Bytes } from "./bytes.js" */

/** The member reads no more. The page reads larger files itself, if they are JSON or exports. */
const FILE_BYTES_MAX = 512 << 10;
const PAIR_OVERHEAD = 16;
/** The number of names from such a file that go to the member, and the length of each beyond the prefix. */
const [SAMPLE_NAMES, SAMPLE_BYTES] = [200, 100];

/** @param {[name: Bytes, value: Bytes][]} pairs @param {AbortSignal} signal */
export async function writeYaml(pairs, signal) {
  /** @type {string[][][]} */
  const groups = [[]];
  let bytes = 0;
  for (const [name, value] of pairs) {
    const own = name.length + value.length + PAIR_OVERHEAD;
    if (bytes && bytes + own > TRANSACTION_BYTES_MAX) {
      groups.push([]);
      bytes = 0;
    }
    groups.at(-1)?.push([toBase64(name), toBase64(value)]);
    bytes += own;
  }
  const files = await mapCalls(groups, (group) => call("api/write-yaml", { pairs: group }, signal));
  // Each part is a whole export, whose first and last lines say so.
  const parts = files.map(({ text }, i) =>
    text.slice(i && text.indexOf("\n") + 1, i < files.length - 1 ? text.lastIndexOf("\n#") + 1 : undefined),
  );
  return parts.join("");
}

/**
 * The values of a file by their whole keys. Throws if anything is wrong, or if `etcdctl import` would refuse it.
 * @param {string} name
 * @param {Uint8Array} file
 * @param {{prefix: Bytes, prunes: boolean, signal: AbortSignal}} options
 * @returns {Promise<{keys: Map<Bytes, Bytes>, lists: [path: Bytes, length: number][], warning: string | null}>}
 */
export async function readFile(name, file, { prefix, prunes, signal }) {
  const asked = { prefix: toBase64(prefix), prunes };
  if (file.length > FILE_BYTES_MAX) {
    /** @type {import("./keyfile.js").Lists} */
    const found = [];
    const pairs = [...(isExport(file) ? readExport(file) : readKeys(file, found))];
    const step = Math.ceil(pairs.length / SAMPLE_NAMES);
    const sample = pairs.filter((_, i) => i % step === 0);
    const names = sample.map(([key]) => toBase64(key.slice(0, prefix.length + SAMPLE_BYTES)));
    const { warning } = await call("api/check-import", { import: asked, names }, signal);
    return { keys: new Map(pairs.map(([key, value]) => [prefix + key, value])), lists: found.map(([path, length]) => [prefix + path, length]), warning };
  }
  const content = toBase64(Array.from(file, (byte) => String.fromCharCode(byte)).join(""));
  const found = await call("api/read-file", { name, content, import: asked }, signal);
  const start = found.whole_keys ? "" : prefix;
  const keys = new Map(found.pairs.map(([key, value]) => [start + fromBase64(key), fromBase64(value)]));
  const outside = [...keys.keys()].find((key) => !key.startsWith(prefix));
  if (outside !== undefined)
    throw new Error(`This file has whole keys, and “${escaped(outside)}” does not begin with the prefix.`);
  return { keys, lists: found.lists.map(([path, length]) => [start + fromBase64(path), length]), warning: found.warning };
}
