// Shows a value, or the difference between two, in a format of the user's choice.

import { aroundChanges, diffLines } from "../lib/diff.js";
import { plural } from "../lib/format.js";
import { highlighter } from "../lib/syntax.js";
import { FORMATS, viewsOf } from "../lib/values.js";
import { h, replace } from "./dom.js";
import { choice } from "./forms.js";
import { button, muted } from "./parts.js";

/** @import { Bytes } from "../lib/bytes.js" */
/** @import { Part } from "../lib/syntax.js" */
/** @import { Format } from "../lib/values.js" */
/** @import { Child } from "./dom.js" */

/** Longer listings make the browser slow, so their rest is shown on request. */
const LINES_AT_ONCE = 2000;

/**
 * @template Line
 * @param {string} label
 * @param {string} style
 * @param {Line[]} lines
 * @param {(line: Line) => Child} draw
 */
export function listing(label, style, lines, draw) {
  const pre = h("pre", { class: `listing ${style}`, tabindex: 0, role: "group", "aria-label": label });
  /** @param {number} start */
  function extend(start) {
    const left = lines.length - start - LINES_AT_ONCE;
    const more = button(`Show more (${plural(Math.max(0, left), "line")} left)`, () => {
      pre.focus();
      more.remove();
      extend(start + LINES_AT_ONCE);
    });
    pre.append(...h("div", {}, lines.slice(start, start + LINES_AT_ONCE).map(draw), left > 0 && more).childNodes);
  }
  extend(0);
  return pre;
}

/** @param {Part[]} parts @returns {Child} */
export const coloured = (parts) =>
  parts.map(([text, style]) => (style && text ? h("span", { class: style }, text) : text));

/** @param {Format[]} formats @param {Format} first @param {Child} aside @param {(format: Format) => Child} draw */
function switchable(formats, first, aside, draw) {
  const content = h("div", {}, draw(first));
  const formatChoice = choice("Format", formats, first, (format) => replace(content, draw(format)));
  return h("div", { class: "stack" }, h("div", { class: "spread" }, formatChoice, aside), content);
}

/** @param {Bytes} bytes */
export async function valueView(bytes) {
  if (bytes === "") return h("p", { class: "muted" }, "The value is empty.");
  const { formats, best, kind } = await viewsOf(bytes);
  return switchable(
    FORMATS.filter((format) => formats.has(format)),
    best,
    muted(`Detected: ${kind}`),
    (format) => {
      const lines = (formats.get(format)?.() ?? "").split(/(?<=\n)/);
      const partsOf = highlighter(format);
      return listing("Value", format.toLowerCase(), lines, (line) => coloured(partsOf(line)));
    },
  );
}

/**
 * A key that does not exist counts as empty.
 * @param {Bytes} before
 * @param {Bytes} after
 * @param {string} caption
 */
export async function diffView(before, after, caption) {
  if (before === after) return h("p", { class: "muted" }, `${caption}: the values are equal.`);
  const sides = await Promise.all([before, after].map((bytes) => (bytes ? viewsOf(bytes) : null)));
  const formats = FORMATS.filter((format) => sides.every((side) => side?.formats.has(format) ?? true));
  const best = sides.map((side) => side?.best).findLast((best) => best && formats.includes(best)) ?? "Text";
  const texts = (/** @type {Format} */ format) => sides.map((side) => side?.formats.get(format)?.() ?? "");
  // JSON that has lines of its own is compared as it is stored, and so is a change of its layout alone.
  const asStored =
    best === "JSON" && (texts("Text").every((text) => /\n./.test(text)) || new Set(texts(best)).size === 1);
  return switchable(formats, asStored ? "Text" : best, muted(caption), (format) => {
    const [old, now] = texts(format);
    if (old === now) return h("p", { class: "muted" }, `The bytes differ, but not in a way that ${format} shows.`);
    return listing("Difference", `diff ${format.toLowerCase()}`, aroundChanges(diffLines(old, now), 3), (row) => {
      if (row.kind === "skipped") return muted(plural(row.count, "unchanged line"));
      if (row.kind === "same") return h("span", {}, row.text);
      // Otherwise a line whose end has changed would look the same on both sides.
      const parts = row.text.split("\r").map((part, i) => [i > 0 && h("span", { class: "comment" }, "\\r"), part]);
      return h(row.kind === "added" ? "ins" : "del", {}, parts);
    });
  });
}
