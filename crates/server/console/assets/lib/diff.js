// The difference between two texts by lines, with the algorithm of Myers (1986).

/** @typedef {{kind: "same" | "removed" | "added", text: string}} DiffLine */
/** @typedef {DiffLine | {kind: "skipped", count: number}} DiffRow */

/** Time and memory grow with the square of this. Texts that differ in more lines are shown as replaced. */
const EDITS_MAX = 1500;

/** @param {DiffLine["kind"]} kind @param {string[]} texts @returns {DiffLine[]} */
const marked = (kind, texts) => texts.map((text) => ({ kind, text }));

/** @param {string} before @param {string} after @returns {DiffLine[]} */
export function diffLines(before, after) {
  const [a, b] = [before, after].map((text) => (text === "" ? [] : text.split("\n")));
  const shorter = Math.min(a.length, b.length);
  let head = 0;
  while (head < shorter && a[head] === b[head]) head++;
  let tail = 0;
  while (tail < shorter - head && a[a.length - 1 - tail] === b[b.length - 1 - tail]) tail++;
  const [old, now] = [a, b].map((lines) => lines.slice(head, lines.length - tail));
  const middle = shortestEdit(old, now) ?? marked("removed", old).concat(marked("added", now));
  return marked("same", a.slice(0, head)).concat(middle, marked("same", a.slice(a.length - tail)));
}

/**
 * `rounds[d][k + d]` is how far into `a` a path with `d` edits gets on diagonal `k`.
 * @param {string[]} a
 * @param {string[]} b
 */
function shortestEdit(a, b) {
  /** @type {Int32Array[]} */
  const rounds = [];
  for (let d = 0; d <= EDITS_MAX; d++) {
    const round = new Int32Array(2 * d + 1);
    rounds.push(round);
    for (let k = -d; k <= d; k += 2) {
      let x = d === 0 ? 0 : lastEdit(rounds, d, k).x;
      while (x < a.length && x - k < b.length && a[x] === b[x - k]) x++;
      round[k + d] = x;
      if (x >= a.length && x - k >= b.length) return walkBack(rounds, a, b);
    }
  }
  return null;
}

/**
 * Whether edit `d` on diagonal `k` adds a line, and where it ends.
 * @param {Int32Array[]} rounds
 * @param {number} d
 * @param {number} k
 */
function lastEdit(rounds, d, k) {
  const [left, above] = [rounds[d - 1][k + d - 2], rounds[d - 1][k + d]];
  const adds = k === -d || (k !== d && left < above);
  return { adds, x: adds ? above : left + 1 };
}

/** @param {Int32Array[]} rounds @param {string[]} a @param {string[]} b */
function walkBack(rounds, a, b) {
  /** @type {DiffLine[]} */
  const lines = [];
  let [x, y] = [a.length, b.length];
  for (let d = rounds.length - 1; d >= 0; d--) {
    const edit = d === 0 ? null : lastEdit(rounds, d, x - y);
    for (; x > (edit?.x ?? 0); y--) lines.push({ kind: "same", text: a[--x] });
    if (edit) lines.push(edit.adds ? { kind: "added", text: b[--y] } : { kind: "removed", text: a[--x] });
  }
  return lines.reverse();
}

/**
 * Leaves out unchanged lines that are more than `context` away from a change.
 * @param {DiffLine[]} lines
 * @param {number} context
 */
export function aroundChanges(lines, context) {
  /** @type {DiffRow[]} */
  const rows = [];
  lines.forEach((line, i) => {
    const last = rows.at(-1);
    if (lines.slice(Math.max(0, i - context), i + context + 1).some((near) => near.kind !== "same")) rows.push(line);
    else if (last?.kind === "skipped") last.count++;
    else rows.push({ kind: "skipped", count: 1 });
  });
  return rows;
}
