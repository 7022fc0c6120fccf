// Keys and values are bytes, and need not be text.

/**
 * A string with one character from 0 to 255 for each byte. Such strings sort as the store sorts keys.
 * @typedef {string} Bytes
 */

/** @typedef {{key: Bytes, end: Bytes}} KeyRange An empty `end` means the key alone, and "\0" means no end. */

const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** @param {string | undefined} base64 @returns {Bytes} */
export const fromBase64 = (base64) => atob(base64 ?? "");

/** @param {Bytes} bytes */
export const toBase64 = (bytes) => btoa(bytes);

/** @param {Bytes} bytes */
export function toArray(bytes) {
  const array = new Uint8Array(bytes.length);
  for (let i = 0; i < bytes.length; i++) array[i] = bytes.charCodeAt(i);
  return array;
}

/** @param {string} text @returns {Bytes} */
export function fromText(text) {
  const array = encoder.encode(text);
  let bytes = "";
  for (let i = 0; i < array.length; i += 8192) bytes += String.fromCharCode(...array.subarray(i, i + 8192));
  return bytes;
}

/** The bytes as UTF-8, or `null` if they are not. @param {Bytes} bytes */
export function toText(bytes) {
  try {
    return decoder.decode(toArray(bytes));
  } catch {
    return null;
  }
}

/**
 * The bytes as text for people to read: UTF-8 without control characters other than tabs and line ends.
 * @param {Bytes} bytes
 */
export const toReadable = (bytes) => (/[\0-\x08\x0b\x0c\x0e-\x1f\x7f]/.test(bytes) ? null : toText(bytes));

const HEX = Array.from({ length: 256 }, (_, byte) => byte.toString(16).padStart(2, "0"));

/** @param {string} byte */
const hex = (byte) => HEX[byte.charCodeAt(0)];

/** @type {Record<string, string>} */
const ESCAPES = { "\\": "\\\\", "\n": "\\n", "\r": "\\r", "\t": "\\t" };
/** @type {Record<string, string>} */
const UNESCAPES = { "\\": "\\", n: "\n", r: "\r", t: "\t" };
const CHARACTER = /[\xc2-\xdf][\x80-\xbf]|[\xe0-\xef][\x80-\xbf]{2}|[\xf0-\xf4][\x80-\xbf]{3}|^ | $|[^ -[\]-~]/g;
const INVISIBLE = /[\p{C}\p{Z}\p{Default_Ignorable_Code_Point}]/u;

/**
 * The bytes as one line in which everything is visible, so that different keys look different. `parseEscaped` is the
 * inverse.
 * @param {Bytes} bytes
 */
export function escaped(bytes) {
  return bytes.replace(CHARACTER, (found) => {
    const text = found.length > 1 ? toText(found) : null;
    if (text !== null && !INVISIBLE.test(text)) return text;
    return ESCAPES[found] ?? [...found].map((byte) => `\\x${hex(byte)}`).join("");
  });
}

/**
 * Reads `\\`, `\n`, `\r`, `\t` and `\xNN`. Any other backslash stands for itself.
 * @param {string} text
 * @returns {Bytes}
 */
export function parseEscaped(text) {
  return fromText(text).replace(/\\(?:x([0-9a-fA-F]{2})|([\\nrt]))/g, (_, digits, letter) =>
    digits ? String.fromCharCode(parseInt(digits, 16)) : UNESCAPES[letter],
  );
}

/** Pairs of digits, 16 in a line. @param {Bytes} bytes */
export function toHex(bytes) {
  let text = "";
  for (let i = 0; i < bytes.length; i++) text += (i === 0 ? "" : i % 16 ? " " : "\n") + hex(bytes[i]);
  return text;
}

/** @param {string} text @returns {Bytes} */
export function fromHex(text) {
  const digits = text.replace(/\b0x|[\s:,]/gi, "");
  const wrong = /[^0-9a-f]/iu.exec(digits);
  if (wrong) throw new Error(`“${wrong[0]}” is not a hexadecimal digit.`);
  if (digits.length % 2) throw new Error("Each byte needs two hexadecimal digits, but the number of digits is odd.");
  return digits.replace(/../g, (pair) => String.fromCharCode(parseInt(pair, 16)));
}

/** Lines of offset, 16 bytes and their ASCII characters. @param {Bytes} bytes */
export function hexDump(bytes) {
  const lines = [];
  for (let at = 0; at < bytes.length; at += 16) {
    const row = bytes.slice(at, at + 16);
    lines.push(`${at.toString(16).padStart(6, "0")}  ${toHex(row).padEnd(47)}  ${row.replace(/[^ -~]/g, ".")}`);
  }
  return lines.join("\n");
}

/**
 * The first key after all that start with `prefix`, or "\0" if there is none.
 * @param {Bytes} prefix
 * @returns {Bytes}
 */
export function prefixEnd(prefix) {
  let length = prefix.length;
  while (length > 0 && prefix[length - 1] === "\xff") length--;
  return length ? prefix.slice(0, length - 1) + String.fromCharCode(prefix.charCodeAt(length - 1) + 1) : "\0";
}

/** @param {Bytes} prefix @returns {KeyRange} */
export const prefixRange = (prefix) => ({ key: prefix || "\0", end: prefixEnd(prefix) });

/** @param {Bytes} key @returns {KeyRange} */
export const singleKey = (key) => ({ key, end: "" });

/** The prefix whose keys are exactly those of the range, or `null`. @param {KeyRange} range */
export function asPrefix({ key, end }) {
  if (key <= "\0" && end === "\0") return "";
  return end === prefixEnd(key) ? key : null;
}

/** @param {KeyRange} range @param {Bytes} key */
export function contains(range, key) {
  return range.end === "" ? key === range.key : key >= range.key && (range.end === "\0" || key < range.end);
}
