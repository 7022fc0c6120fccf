// Ranges of keys in words.

import { asPrefix, escaped } from "../lib/bytes.js";
import { href, keyHref, prefixHref } from "../lib/route.js";
import { h } from "./dom.js";

/** @import { Bytes, KeyRange } from "../lib/bytes.js" */
/** @import { Child } from "./dom.js" */

/** @param {Bytes} key */
export const keyText = (key) => h("span", { class: "key" }, escaped(key));

/** @param {KeyRange} range @returns {Child} */
export function describeRange(range) {
  if (range.end === "") return ["the key ", keyText(range.key)];
  const prefix = asPrefix(range);
  if (prefix !== null) return prefix ? ["keys that start with ", keyText(prefix)] : "all keys";
  return range.end === "\0"
    ? ["all keys from ", keyText(range.key)]
    : ["keys from ", keyText(range.key), " to before ", keyText(range.end)];
}

/** @param {KeyRange} range */
export function rangeHref(range) {
  if (range.end === "") return keyHref(range.key);
  const prefix = asPrefix(range);
  return prefix === null ? href("keys", { from: escaped(range.key), end: escaped(range.end) }) : prefixHref(prefix);
}

/** @param {KeyRange} range */
export const rangeLink = (range) => h("a", { href: rangeHref(range) }, describeRange(range));
