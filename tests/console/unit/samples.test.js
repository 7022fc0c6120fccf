import assert from "node:assert/strict";
import test from "node:test";
import { quantile } from "../../../crates/server/console/assets/lib/samples.js";

test("a quantile covers only what was counted between two readings", () => {
  const reading = (...counts) => ({ bounds: [1, 2], counts });
  assert.equal(quantile(reading(100, 0, 0), reading(100, 10, 0), 0.5), 1.5);
  assert.equal(quantile(reading(0, 0, 0), reading(0, 0, 1), 0.5), 2);
  assert.equal(quantile(reading(5, 0, 0), reading(5, 0, 0), 0.5), null);
});
