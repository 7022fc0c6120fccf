import assert from "node:assert/strict";
import test from "node:test";
import { aroundChanges, diffLines } from "../../../../crates/server/console/assets/lib/diff.js";
import { seeded } from "./random.js";

const without = (lines, kind) => lines.filter((line) => line.kind !== kind).map((line) => line.text);

function longestCommon(a, b) {
  let row = Array(b.length + 1).fill(0);
  for (const line of a)
    row = b.reduce((next, other, j) => [...next, line === other ? row[j] + 1 : Math.max(next[j], row[j + 1])], [0]);
  return row[b.length];
}

test("a difference holds both texts and is as short as possible", () => {
  const random = seeded(3);
  for (let round = 0; round < 2000; round++) {
    const [a, b] = [0, 1].map(() => Array.from({ length: random(12) }, () => "abcd"[random(4)]));
    const lines = diffLines(a.join("\n"), b.join("\n"));
    assert.deepEqual([without(lines, "added"), without(lines, "removed")], [a, b]);
    assert.equal(lines.filter((line) => line.kind === "same").length, longestCommon(a, b));
  }
});

test("long texts with nothing in common are shown as replaced", () => {
  const [a, b] = ["a", "b"].map((letter) => Array.from({ length: 50_000 }, (_, i) => letter + i));
  const lines = diffLines(a.join("\n"), b.join("\n"));
  assert.deepEqual([without(lines, "added"), without(lines, "removed")], [a, b]);
});

test("unchanged lines far from a change are counted", () => {
  const rows = aroundChanges(diffLines("1\n2\n3\n4\n5", "1\n2\n3\nx\n5"), 1);
  assert.deepEqual(
    rows.map((row) => `${row.kind} ${row.text ?? row.count}`),
    ["skipped 2", "same 3", "removed 4", "added x", "same 5"],
  );
});
