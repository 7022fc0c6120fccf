import assert from "node:assert/strict";
import test from "node:test";
import { restoreLineEnds, withLf } from "../../../../crates/server/console/assets/editor/line-ends.js";
import { figure, latency, parseSpan, size } from "../../../../crates/server/console/assets/lib/format.js";
import { jsonProblem, layOut } from "../../../../crates/server/console/assets/lib/json.js";
import { highlighter } from "../../../../crates/server/console/assets/lib/syntax.js";
import { seeded } from "./random.js";

const textOf = (random, pieces, length) => Array.from({ length: random(length) }, () => pieces[random(pieces.length)]).join("");

test("line ends survive, and an edit is stored as it is shown", () => {
  const random = seeded(1);
  for (let round = 0; round < 5000; round++) {
    const [original, edited] = [0, 1].map(() => textOf(random, ["a", "b", "\n", "\r", "\r\n"], 12));
    assert.equal(restoreLineEnds(original, withLf(original)), original);
    assert.equal(withLf(restoreLineEnds(original, withLf(edited))), withLf(edited), JSON.stringify([original, edited]));
  }
  assert.equal(restoreLineEnds("a\r\nb\nc\r\nd\r\n", "a\nB\nnew\nc\n"), "a\r\nB\nnew\r\nc\r\n");
});

test("the check of JSON agrees with JSON.parse, and a new layout changes only blanks", () => {
  const [random, outcomes] = [seeded(2), [0, 0]];
  const pieces = [..."[]{},:\" \n\\-0.e", "[", "]", "12", "true", '"a b"', '{"k":', '"\\u00e9"', "[]", "{}"];
  for (let round = 0; round < 30_000; round++) {
    const text = textOf(random, pieces, 7);
    let parsed;
    try {
      parsed = [JSON.parse(text)];
    } catch {}
    assert.equal(jsonProblem(text) === null, parsed !== undefined, text);
    outcomes[Number(!parsed)]++;
    if (!parsed) continue;
    assert.deepEqual(JSON.parse(layOut(text, "  ")), parsed[0]);
    assert.equal(layOut(text, "  ").replace(/\s/g, ""), text.replace(/\s/g, ""));
  }
  assert(Math.min(...outcomes) > 1000, String(outcomes));
  const value = { a: [1, [], {}, { b: null }], c: "x, y" };
  assert.equal(layOut(JSON.stringify(value), "  "), JSON.stringify(value, null, 2));
  assert.deepEqual(jsonProblem('{"a": {"a": 1},\n "\\u0061": 2}'), { line: 2, column: 2, message: 'The name "\\u0061" appears twice.' });
  assert.equal(jsonProblem("[".repeat(100_000) + "]".repeat(100_000)), null);
});

test("colours leave the text as it is", () => {
  const random = seeded(3);
  for (const format of ["JSON", "YAML"]) {
    const partsOf = highlighter(format);
    for (let round = 0; round < 5000; round++) {
      const line = textOf(random, [..."\"'\\:#-|[{ \t\r\u2028a1", ": ", "true"], 10);
      assert.equal(partsOf(line).map(([text]) => text).join(""), line);
    }
  }
  const styled = ["- a: 'b # c' # d", "  e: |", "    f: 1", "  g: 1"].flatMap(highlighter("YAML")).filter(([text, style]) => text && style);
  assert.deepEqual(styled.map((part) => part.join("=")), ["a=name", "'b # c' =string", "# d=comment", "e=name", "    f: 1=string", "g=name", "1=literal"]);
});

test("figures are rounded as people read them", () => {
  assert.deepEqual([0, 0.001, 0.0333, 1.26, 9.97, 33.333, 12345.6].map(figure), ["0", "< 0.01", "0.03", "1.3", "10", "33", "12,346"]);
  assert.deepEqual([0.4, 33.3, 1023, 1536, 20500, 1048000].map(size), ["0 B", "33 B", "1 KiB", "1.5 KiB", "20 KiB", "1 MiB"]);
  assert.deepEqual([0.0000417, 0.00123, 0.9999].map(latency), ["0.04 ms", "1.2 ms", "1 s"]);
});

test("a time to live is read with its units, and never guessed", () => {
  assert.deepEqual(["90", "15m", " 1 h 30 min ", "1.5d"].map(parseSpan), [90, 900, 5400, 129600]);
  for (const text of ["", "0", "-5", "10.000", "1.000s", "5ms", "1M", "1h30", "1,5h"]) assert.throws(() => parseSpan(text), /not a time to live/, text);
});
