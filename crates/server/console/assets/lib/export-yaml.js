// Reads an export of YAML that is larger than a request. It takes only the forms that an export has, and refuses all other
// YAML, so it can't read a file differently than `etcdctl import` does.

import { fromBase64, fromText } from "./bytes.js";
import { decode } from "./keyfile.js";

/** @import { Bytes } from "./bytes.js" */

const [FIRST, LAST] = ['# Exported keys; incomplete without the line "# End of export".', "# End of export"];
const PLAIN = /^[\p{Alphabetic}\p{N}/][\p{Alphabetic}\p{N}/.\-_:@+=,?&() ]*$/u;
const BINARY = "!!binary ";

/** @param {Uint8Array} file */
export const isExport = (file) => new TextDecoder().decode(file.subarray(0, 100)).startsWith(FIRST);

/** Throws for any other form. @param {string} text @returns {Bytes} */
function scalar(text) {
  if (text.startsWith(BINARY)) return fromBase64(text.slice(BINARY.length));
  const isSingleQuoted = text[0] === "'" && quotedLength(text) === text.length;
  const isPlain = PLAIN.test(text) && !/: |[ :]$/.test(text);
  const value = isPlain ? text : isSingleQuoted ? text.slice(1, -1).replaceAll("''", "'") : JSON.parse(text);
  if (typeof value !== "string" || /\p{Cs}/u.test(value)) throw new Error("It is no text.");
  return fromText(value);
}

/** The length of the quoted text at the start; 0 if there is none. @param {string} text */
function quotedLength(text) {
  const [quote, escape] = text[0] === '"' ? ['"', "\\"] : ["'", "''"];
  for (let at = 1; text[0] === quote && at < text.length; at++) {
    if (text.startsWith(escape, at)) at++;
    else if (text[at] === quote) return at + 1;
  }
  return 0;
}

/** The values by their names. Throws if anything is wrong. @param {Uint8Array} file */
export function readExport(file) {
  const lines = decode(file).split(/\r\n|\r|\n/);
  if (!lines.includes(LAST)) throw new Error(`The export is cut off, since it lacks the line "${LAST}".`);
  /** @type {Map<Bytes, Bytes>} */
  const keys = new Map();
  let at = 0;
  /** @param {boolean} keepsEnd */
  function block(keepsEnd) {
    const start = at;
    while (lines[at] === "" || lines[at]?.startsWith("  ")) at++;
    if (!/^ {2}[^ ]/.test(lines[start])) throw new Error("The indentation is unusual.");
    const own = lines.slice(start, at).map((line) => line.slice(2));
    while (own.at(-1) === "") own.pop();
    return fromText(own.join("\n") + (keepsEnd ? "\n" : ""));
  }
  try {
    while (at < lines.length) {
      const line = lines[at++];
      if (line === "" || line.startsWith("#")) continue;
      const end = quotedLength(line) || line.indexOf(": ");
      const [name, rest] = line.startsWith("? ") ? [line.slice(2), lines[at++]] : [line.slice(0, end), line.slice(end)];
      const key = scalar(name);
      if (!rest.startsWith(": ") || keys.has(key)) throw new Error("It is no new key with a value.");
      keys.set(key, /^: \|-?$/.test(rest) ? block(rest === ": |") : scalar(rest.slice(2)));
    }
  } catch {
    throw new Error(`Line ${at} is not as in an export. For other YAML of this size, use etcdctl import.`);
  }
  return keys;
}
