import assert from "node:assert/strict";
import test from "node:test";
import { readKeys, writeKeys } from "../../../../crates/server/console/assets/lib/keyfile.js";
import { seeded } from "./random.js";

const read = (text, encoding) => [...readKeys(Buffer.from(text, encoding))];

test("random keys and values come back byte for byte", () => {
  const random = seeded(5);
  const pieces = [...'a/"\\\n\r\0\x7f\xff ', "$base64", "$base64:", "key", "value", "\xef\xbb\xbf", "\xe2\x80\xa8", "\xf0\x9f\x98\x80", "\xed\xa0\x80"];
  const bytes = () => Array.from({ length: random(4) }, () => pieces[random(pieces.length)]).join("");
  for (let round = 0; round < 2000; round++) {
    const pairs = [...new Map(Array.from({ length: random(5) }, () => [bytes(), bytes()]))];
    assert.deepEqual(read(writeKeys(pairs)), pairs);
  }
});

test("a tree becomes keys whose values stay as typed, also from Windows", () => {
  const text = '\ufeff{"a": {"b": 1e3, "c": [null, 1.0], "d": {}},\r\n"e": "010"}\r\n';
  const expected = [["a/b", "1e3"], ["a/c/0", "null"], ["a/c/1", "1.0"], ["e", "010"]];
  assert.deepEqual([read(text), read(text, "utf16le")], [expected, expected]);
});

test("a file that is broken or of another format is refused", () => {
  for (const [text, message] of [
    ['{"a/b": 1, "a": {"b": 2}}', /“a\/b” twice/],
    ['{\n"a": 1,\n}', /Line 3/],
    ['{"a": {"$base64": "*"}}', /invalid base64/],
    ['{"a": "\\ud800"}', /surrogate/],
    ['{"key":"a","value":"b"}', /use etcdctl import/],
    ['{"header":{"cluster_id":1},"kvs":[]}', /use etcdctl import/],
    ["a: 1", /use etcdctl import/],
  ])
    assert.throws(() => read(text), message, text);
});

test("the lengths of all lists are known", () => {
  const lists = [];
  readKeys(Buffer.from('{"a": [{"b": []}, "x"]}'), lists);
  assert.deepEqual(lists, [["a/", 2], ["a/0/b/", 0]]);
});
