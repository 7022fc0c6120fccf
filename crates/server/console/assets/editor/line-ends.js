// A text area turns all line ends into LF. This puts back those that the value had.

import { diffLines } from "../lib/diff.js";

const LINE_END = /\r\n|\r|\n/g;

/** @param {string} text */
export const withLf = (text) => text.replace(LINE_END, "\n");

/**
 * Lines that were not touched keep their ends, and so do lines that were changed in place. New lines end as most do.
 * @param {string} original
 * @param {string} edited With LF only.
 */
export function restoreLineEnds(original, edited) {
  const ends = original.match(LINE_END) ?? [];
  const amounts = ["\n", "\r\n", "\r"].map((end) => ({ end, amount: ends.filter((each) => each === end).length }));
  const [usual] = amounts.sort((a, b) => b.amount - a.amount);
  if (usual.amount === ends.length) return edited.replaceAll("\n", usual.end);
  /** @type {string[]} */
  const parts = [];
  let [read, replaced] = [0, 0];
  for (const { kind, text } of diffLines(withLf(original), edited)) {
    if (kind === "removed") read++;
    else if (kind === "added") parts.push(text, (replaced < read && ends[replaced++]) || usual.end);
    else {
      parts.push(text, ends[read] ?? usual.end);
      replaced = ++read;
    }
  }
  // CR and the LF of an empty line after it would become one line end.
  const apart = parts.map((part, i) =>
    part === "\n" && parts[i - 1] === "" && parts[i - 2] === "\r" ? (parts[i] = "\r") : part,
  );
  return apart.slice(0, -1).join("");
}

/** @param {string} text */
export function describeLineEnds(text) {
  const kinds = new Set(text.match(LINE_END));
  return kinds.size > 1 ? "mixed line ends" : kinds.has("\r\n") ? "CRLF" : kinds.has("\r") ? "CR" : "";
}
