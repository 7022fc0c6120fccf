// Keys in a file of JSON, exactly as `etcdctl export` writes it and `etcdctl import` reads it (docs/import-export.md).
// The page does this itself, because such a file may be larger than a request.

import { escaped, fromBase64, fromText, toBase64, toText } from "./bytes.js";
import { parseJson } from "./document.js";
import { jsonProblem } from "./json.js";

/** @import { Bytes } from "./bytes.js" */
/** @import { Value } from "./document.js" */

/** The only name in an object that stands for a binary value. With a colon, it begins a binary key. */
const MARK = "$base64";
/** What gets an escape, so that editors can't damage it. */
const SPECIAL = /["\\\0-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069\ufeff\ufffe\uffff]/g;

/** @param {string} character */
const escape = (character) =>
  '"\\\n\r\t'.includes(character)
    ? JSON.stringify(character).slice(1, -1)
    : `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;

/** @param {string} text */
const quoted = (text) => `"${text.replace(SPECIAL, escape)}"`;

/** @param {[name: Bytes, value: Bytes][]} pairs */
export function writeKeys(pairs) {
  const members = pairs.map(([name, value]) => {
    const [nameText, valueText] = [name.startsWith(MARK) ? null : toText(name), toText(value)];
    const written = valueText === null ? `{"${MARK}": "${toBase64(value)}"}` : quoted(valueText);
    return `  ${quoted(nameText ?? `${MARK}:${toBase64(name)}`)}: ${written}`;
  });
  return members.length ? `{\n${members.join(",\n")}\n}\n` : "{}\n";
}

/** @param {Uint8Array} file */
export function decode(file) {
  const encoding = { "255,254": "utf-16le", "254,255": "utf-16be" }[file.subarray(0, 2).join()] ?? "utf-8";
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(file);
  } catch {
    throw new Error("The file is not text in UTF-8 or UTF-16.");
  }
}

/** @param {string} text @param {boolean} isEncoded @param {Bytes} place @returns {Bytes} */
function bytesOf(text, isEncoded, place) {
  try {
    if (!/\p{Cs}/u.test(text)) return isEncoded ? fromBase64(text) : fromText(text);
  } catch {
    // Reported below.
  }
  throw new Error(`The file has ${isEncoded ? "invalid base64" : "half of a surrogate pair"} at “${escaped(place)}”.`);
}

/** @typedef {[path: Bytes, length: number][]} Lists */

/**
 * `/` joins the names, and list items are numbered from 0.
 * @param {Value} value @param {Bytes} key @param {Map<Bytes, Bytes>} keys @param {Lists} lists
 */
function collect(value, key, keys, lists) {
  /** @param {Bytes} bytes */
  const add = (bytes) => {
    if (keys.size === keys.set(key, bytes).size) throw new Error(`The file has the key “${escaped(key)}” twice.`);
  };
  if (typeof value === "string") return add(bytesOf(value, false, key));
  if ("literal" in value) return add(value.literal);
  if ("items" in value) {
    lists.push([`${key}/`, value.items.length]);
    return value.items.forEach((item, i) => void collect(item, `${key}/${i}`, keys, lists));
  }
  if (value.fields[0]?.[0] !== MARK) return collectFields(value.fields, `${key}/`, keys, lists);
  const [[, encoded], ...others] = value.fields;
  if (typeof encoded !== "string" || others.length)
    throw new Error(`The object at “${escaped(key)}” has "${MARK}", so it must have only that, as a string.`);
  add(bytesOf(encoded, true, key));
}

/** @param {[string, Value][]} fields @param {Bytes} path @param {Map<Bytes, Bytes>} keys @param {Lists} lists @returns {void} */
function collectFields(fields, path, keys, lists) {
  for (const [name, value] of fields) {
    const isEncoded = name.startsWith(`${MARK}:`);
    collect(value, path + bytesOf(isEncoded ? name.slice(MARK.length + 1) : name, isEncoded, path), keys, lists);
  }
}

/** The start of JSON Lines. An export has a line end after its brace. */
const LINES = /^\s*\{[ \t]*"(?:key|value)(?:_base64)?":[^\n]*"(?:key|value)(?:_base64)?":/;

const otherFormat = () =>
  new Error("A file of this size must be an export, or a JSON object of keys and values. For other formats, use etcdctl import.");

/** The values by their names. Adds the file's lists to `lists`. Throws if anything is wrong. @param {Uint8Array} file @param {Lists} lists */
export function readKeys(file, lists = []) {
  const text = decode(file);
  if (!/^\s*\{/.test(text) || LINES.test(text)) throw otherFormat();
  const problem = jsonProblem(text);
  if (problem) throw new Error(`Line ${problem.line} of the file: ${problem.message}`);
  const value = parseJson(text);
  if (!value || typeof value === "string" || !("fields" in value)) throw new Error("The file is nested too deeply.");
  /** @type {Map<Bytes, Bytes>} */
  const keys = new Map();
  collectFields(value.fields, "", keys, lists);
  // The output of `etcdctl get -w json` is a tree too, but means something else.
  const names = value.fields.map(([name]) => name);
  if (keys.has("header/cluster_id") && !names.includes("header/cluster_id")) throw otherFormat();
  return keys;
}
