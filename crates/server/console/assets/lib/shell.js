// The etcdctl commands that do what the console does, quoted for bash and zsh.

import { asPrefix, escaped, fromText, toText } from "./bytes.js";
import { hexId } from "./format.js";

/** @import { Bytes, KeyRange } from "./bytes.js" */

/** One word of a command line. @param {Bytes} bytes */
export function quote(bytes) {
  if (/^[\w@%+:,./-][\w@%+=:,./-]*$/.test(bytes)) return bytes;
  const text = toText(bytes);
  if (text !== null && !/\p{C}|(?! )\p{Z}/u.test(text)) return `'${text.replaceAll("'", "'\\''")}'`;
  return `$'${escaped(bytes).replace(/['!]/g, (found) => (found === "'" ? "\\x27" : "\\x21"))}'`;
}

/** @param {string} text */
export const quoteText = (text) => quote(fromText(text));

/**
 * A command line, or `null` if an argument has a zero byte, which no program can be given.
 * @param {string} words The subcommand and its flags, already quoted.
 * @param {Bytes[]} args
 */
export function etcdctl(words, ...args) {
  if (args.some((arg) => arg.includes("\0"))) return null;
  const endOfFlags = args.some((arg) => arg.startsWith("-")) ? ["--"] : [];
  return ["etcdctl", words, ...endOfFlags, ...args.map(quote)].join(" ");
}

/**
 * A command such as `get`, `del` or `watch` on a range.
 * @param {string} words
 * @param {KeyRange} range
 */
export function onRange(words, range) {
  if (range.end === "") return etcdctl(words, range.key);
  const prefix = asPrefix(range);
  if (prefix !== null) return etcdctl(`${words} --prefix`, prefix);
  return range.end === "\0" ? etcdctl(`${words} --from-key`, range.key) : etcdctl(words, range.key, range.end);
}

/** The flag that sends a command to one member. @param {string[]} urls */
export const endpoint = (urls) => (urls.length ? ` --endpoints=${quoteText(urls[0])}` : "");

/** A string in the input of `etcdctl txn`, which follows Go's rules. @param {Bytes} bytes */
const goString = (bytes) => `"${escaped(bytes).replace(/["']/g, (found) => (found === '"' ? "\\x22" : "\\x27"))}"`;

/**
 * A put that takes effect only if the key was last changed at `revision`; 0 means that it must not exist.
 * @param {Bytes} key
 * @param {Bytes} value
 * @param {string} lease
 * @param {bigint} revision
 */
export function guardedPut(key, value, lease, revision) {
  const flags = lease === "0" ? "" : `--lease=${hexId(lease)} `;
  const endOfFlags = key.startsWith("-") || value.startsWith("-") ? "-- " : "";
  const put = `put ${flags}${endOfFlags}${goString(key)} ${goString(value)}`;
  return `etcdctl txn <<'END'\nmod(${goString(key)}) = "${revision}"\n\n${put}\n\n\nEND`;
}
