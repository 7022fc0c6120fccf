import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import test from "node:test";
import { prefixRange, singleKey } from "../../../../crates/server/console/assets/lib/bytes.js";
import { guardedPut, onRange, quote } from "../../../../crates/server/console/assets/lib/shell.js";
import { seeded } from "./random.js";

test("bash reads every quoted word as its bytes", () => {
  const random = seeded(2);
  const words = ["", "it's", "$HOME", "`true`", "~", "*", "a b", "!!", "\\", "a\nb", "\xff1", "\xc3\xa4'"];
  while (words.length < 500)
    words.push(String.fromCharCode(...Array.from({ length: random(8) }, () => 1 + random(random(2) ? 127 : 255))));
  const output = execFileSync("bash", { input: `printf '%s\\0' ${words.map(quote).join(" ")}` });
  assert.deepEqual(output.toString("latin1").split("\0").slice(0, -1), words);
});

test("ranges become etcdctl's arguments", () => {
  assert.equal(onRange("del", prefixRange("/a b/")), "etcdctl del --prefix '/a b/'");
  assert.equal(onRange("watch", prefixRange("")), "etcdctl watch --prefix ''");
  assert.equal(onRange("get", singleKey("-x")), "etcdctl get -- -x");
  assert.equal(onRange("get", { key: "a", end: "\0" }), "etcdctl get --from-key a");
  assert.equal(onRange("get", singleKey("a\0")), null);
});

test("a value cannot end the input of a transaction", () => {
  const expected = [
    "etcdctl txn <<'END'",
    'mod("k") = "7"',
    "",
    String.raw`put --lease=ff "k" "\x22\nEND\n"`,
    "",
    "",
    "END",
  ];
  assert.deepEqual(guardedPut("k", '"\nEND\n', "255", 7n).split("\n"), expected);
});
