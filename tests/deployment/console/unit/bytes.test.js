import assert from "node:assert/strict";
import test from "node:test";
import * as bytes from "../../../../crates/server/console/assets/lib/bytes.js";
import { hexId, parseLeaseId, parseRevision, size, span } from "../../../../crates/server/console/assets/lib/format.js";
import { seeded } from "./random.js";

test("keys are shown so that nothing is invisible", () => {
  assert.equal(bytes.escaped(bytes.fromText("/größe/a b/<b>")), "/größe/a b/<b>");
  assert.equal(bytes.escaped(" a\n\0\xff\\ "), String.raw`\x20a\n\x00\xff\\\x20`);
  assert.equal(bytes.escaped(bytes.fromText("a\u202eb\ufeff")), String.raw`a\xe2\x80\xaeb\xef\xbb\xbf`);
  assert.equal(bytes.parseEscaped(String.raw`a\d\x4`), String.raw`a\d\x4`);
});

test("any bytes survive their escaped and their hexadecimal form", () => {
  const random = seeded(1);
  const pieces = ["\\", "x", "n", "41", " ", "\n", "\xc3", "\xa4", "\xed\xa0\x80", "\xef\xbb\xbf", "\xf0\x9f\x98\x80"];
  for (let round = 0; round < 5000; round++) {
    const piece = () => (random(3) ? pieces[random(pieces.length)] : String.fromCharCode(random(256)));
    const key = Array.from({ length: random(20) }, piece).join("");
    assert.equal(bytes.parseEscaped(bytes.escaped(key).trim()), key);
    assert.equal(bytes.fromHex(bytes.toHex(key)), key);
  }
  assert.throws(() => bytes.fromHex("0g"), /“g”/);
  assert.throws(() => bytes.fromHex("abc"), /odd/);
});

test("prefixes become ranges by etcd's rules", () => {
  assert.deepEqual(bytes.prefixRange("a\xff"), { key: "a\xff", end: "b" });
  assert.deepEqual(bytes.prefixRange(""), { key: "\0", end: "\0" });
  assert.equal(bytes.asPrefix({ key: "/a/", end: "/a0" }), "/a/");
  assert.equal(bytes.asPrefix({ key: "a", end: "\0" }), null);
  assert.deepEqual(
    ["a", "b", "c"].map((key) => bytes.contains({ key: "b", end: "c" }, key)),
    [false, true, false],
  );
});

test("64-bit numbers stay exact", () => {
  assert.equal(hexId("18446744073709551615"), "ffffffffffffffff");
  assert.equal(parseLeaseId(" 0x7FFFFFFFFFFFFFFF "), "9223372036854775807");
  assert.throws(() => parseLeaseId("8000000000000000"), /not a lease ID/);
  assert.equal(parseRevision("9,007,199,254,740,993"), 9007199254740993n);
  assert.throws(() => parseRevision("-1"), /not a revision/);
});

test("sizes and time spans", () => {
  assert.deepEqual([0, 1023, 1536, "2147483648"].map(size), ["0 B", "1 KiB", "1.5 KiB", "2 GiB"]);
  assert.deepEqual([-1, 59, 3600, 90061].map(span), ["0 s", "59 s", "1 h", "1 d 1 h"]);
});
