import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import test from "node:test";
import { decodeObject } from "../../../../crates/server/console/assets/kubernetes/object.js";
import { parseJson, toJson, toYaml } from "../../../../crates/server/console/assets/lib/document.js";
import { seeded } from "./random.js";

const schema = JSON.parse(
  readFileSync(new URL("../../../../crates/server/console/assets/kubernetes/schema.json", import.meta.url)),
);
// Each object as k8s.io/apimachinery v0.34.1 encodes it, in protobuf and in JSON.
const objects = JSON.parse(readFileSync(new URL("kubernetes.json", import.meta.url)));

test("JSON keeps large numbers, the order of fields, and repeated fields", () => {
  const value = parseJson('\ufeff{"b":9007199254740993,"1":[],"b":"\\"}"}\r\n');
  assert.equal(toJson(value), '{\n  "b": 9007199254740993,\n  "1": [],\n  "b": "\\"}"\n}');
  assert.equal(parseJson('{"a":1,}'), null);
  assert.equal(parseJson("[".repeat(5000) + "]".repeat(5000)), null);
});

test("YAML quotes strings that would be read as something else", () => {
  const value = parseJson('{"a":["no","1.0","x: y","",{"b":null,"c":{}},[1,2]],"text":"one\\n\\ntwo\\n","on":"/a b"}');
  const expected = [
    "a:",
    '  - "no"',
    '  - "1.0"',
    '  - "x: y"',
    '  - ""',
    "  - b: null",
    "    c: {}",
    "  - - 1",
    "    - 2",
    "text: |",
    "  one",
    "",
    "  two",
    '"on": /a b',
  ];
  assert.deepEqual(toYaml(value).split("\n"), expected);
});

for (const { protobuf, json } of objects) {
  test(`a ${json.kind} is decoded to what Kubernetes shows`, () => {
    assert.deepEqual(JSON.parse(toJson(decodeObject(atob(protobuf), schema).value)), json);
  });
}

test("an unknown kind has named metadata and numbered fields", () => {
  const { protobuf, json } = objects.find((object) => object.json.kind === "Lease");
  const { known, value } = decodeObject(atob(protobuf).replace("Lease", "Other"), schema);
  const shown = JSON.parse(toJson(value));
  assert.deepEqual(
    [known, shown.metadata, shown["field 2"]["field 1"]],
    [false, json.metadata, json.spec.holderIdentity],
  );
});

test("damaged objects are decoded or refused, without an exception", () => {
  const random = seeded(4);
  const outcomes = new Set();
  for (let round = 0; round < 1000; round++) {
    const bytes = [...atob(objects[random(objects.length)].protobuf)];
    bytes[4 + random(bytes.length - 4)] = String.fromCharCode(random(256));
    const object = decodeObject(bytes.join(""), schema);
    outcomes.add(object && typeof toYaml(object.value));
  }
  assert.deepEqual(outcomes, new Set([null, "string"]));
});
