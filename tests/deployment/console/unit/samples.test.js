import assert from "node:assert/strict";
import test from "node:test";
import { quantile, recent } from "../../../../crates/server/console/assets/lib/samples.js";

test("a quantile covers only what was counted between two readings", () => {
  const reading = (...counts) => ({ bounds: [1, 2], counts });
  assert.equal(quantile(reading(100, 0, 0), reading(100, 10, 0), 0.5), 1.5);
  assert.equal(quantile(reading(0, 0, 0), reading(0, 0, 1), 0.5), 2);
  assert.equal(quantile(reading(5, 0, 0), reading(5, 0, 0), 0.5), null);
});

test("a latency is shown between two syncs of the database, but not long after the last", () => {
  const until = (seconds) =>
    Array.from({ length: seconds + 1 }, (_, i) => ({ time: 1000 * i, backend_commit: i === 1 ? 0.5 : null }));
  assert.deepEqual(
    [0, 1, 6, 8].map((seconds) => recent(until(seconds), "backend_commit")),
    [null, 0.5, 0.5, null],
  );
  assert.equal(recent([], "backend_commit"), null);
});
