// The wire format of Protocol Buffers, and what can be shown of a message without its definition.

import { toBase64, toReadable } from "../lib/bytes.js";

/** @import { Bytes } from "../lib/bytes.js" */
/** @import { Value } from "../lib/document.js" */
/** @typedef {bigint | Bytes} WireValue */
/** @typedef {Map<number, WireValue[]>} Message The values of each field number. */

export const DEPTH_MAX = 40;

/**
 * The fields of a message, or `null` if the bytes are none.
 * @param {Bytes} bytes
 * @returns {Message | null}
 */
export function readMessage(bytes) {
  let at = 0;
  function varint() {
    let value = 0n;
    for (let shift = 0n; shift < 70n && at < bytes.length; shift += 7n) {
      const byte = bytes.charCodeAt(at++);
      value |= BigInt(byte & 0x7f) << shift;
      if (byte < 0x80) return BigInt.asIntN(64, value);
    }
    return null;
  }
  /** @param {bigint | null} length */
  function take(length) {
    return length === null || length < 0 || length > bytes.length - at ? null : bytes.slice(at, (at += Number(length)));
  }
  /** @param {bigint} length */
  function fixed(length) {
    const taken = take(length);
    return taken === null ? null : [...taken].reduceRight((sum, byte) => (sum << 8n) | BigInt(byte.charCodeAt(0)), 0n);
  }
  /** @type {Record<number, (() => WireValue | null) | undefined>} */
  const byWireType = { 0: varint, 1: () => fixed(8n), 2: () => take(varint()), 5: () => fixed(4n) };
  /** @type {Message} */
  const message = new Map();
  while (at < bytes.length) {
    const tag = varint();
    if (tag === null || tag < 8n || tag >= 2n ** 32n) return null;
    const value = byWireType[Number(tag & 7n)]?.() ?? null;
    if (value === null) return null;
    const number = Number(tag >> 3n);
    if (!message.get(number)?.push(value)) message.set(number, [value]);
  }
  return message;
}

/**
 * Guesses what a field holds: a number, text, a message, or else bytes.
 * @param {WireValue[]} values
 * @param {number} depth
 * @returns {Value}
 */
export function guessField(values, depth) {
  const items = values.map((value) => {
    if (typeof value === "bigint") return { literal: String(value) };
    const text = toReadable(value);
    // A message whose first field is a string starts with a line feed, which text seldom does.
    if (text !== null && !text.startsWith("\n")) return text;
    const message = depth < DEPTH_MAX ? readMessage(value) : null;
    if (!message) return text ?? toBase64(value);
    /** @type {[string, Value][]} */
    const fields = [...message].map(([number, inner]) => [`field ${number}`, guessField(inner, depth + 1)]);
    return { fields };
  });
  return items.length === 1 ? items[0] : { items };
}
