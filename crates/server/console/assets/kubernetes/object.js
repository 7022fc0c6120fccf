// Objects as kube-apiserver stores them: "k8s\0", then a message with the kind and the object's own message.

import { toBase64, toText } from "../lib/bytes.js";
import { parseJson } from "../lib/document.js";
import { DEPTH_MAX, guessField, readMessage } from "./protobuf.js";

/** @import { Bytes } from "../lib/bytes.js" */
/** @import { Value } from "../lib/document.js" */
/** @import { Message, WireValue } from "./protobuf.js" */

/**
 * The content of schema.json, which tests/deployment/console/kubernetes-schema.js writes. Each field number has "name type". An
 * empty name puts the fields of the type in its place. Before the type, `*` marks a list, `#` a map, and `?` a value
 * that is left out if zero.
 * @typedef {{kinds: Record<string, string | undefined>, messages: Record<string, Record<number, string | undefined> |
 *   undefined>}} Schema
 */

/** @param {Message | null} message @param {number} number */
function bytesOf(message, number) {
  const value = message?.get(number)?.at(-1);
  return typeof value === "string" ? value : "";
}

/** @param {Message} message @param {number} number */
function integerOf(message, number) {
  const value = message.get(number)?.at(-1);
  return typeof value === "bigint" ? value : 0n;
}

/** @param {Bytes} bytes */
const textOf = (bytes) => toText(bytes) ?? toBase64(bytes);

/** @param {Message} message @param {string} fraction @returns {Value} */
function time(message, fraction) {
  const date = new Date(Number(integerOf(message, 1)) * 1000);
  return message.size && !Number.isNaN(date.getTime())
    ? date.toISOString().replace(".000", fraction)
    : { literal: "null" };
}

/** @param {Message} message */
const embeddedJson = (message) => parseJson(textOf(bytesOf(message, 1))) ?? textOf(bytesOf(message, 1));

/**
 * Messages that Kubernetes shows as something other than their fields.
 * @type {Record<string, ((message: Message) => Value) | undefined>}
 */
const SPECIAL = {
  Time: (message) => time(message, ""),
  MicroTime: (message) => time(message, `.${String(integerOf(message, 2) / 1000n).padStart(6, "0")}`),
  Quantity: (message) => textOf(bytesOf(message, 1)),
  IntOrString: (message) =>
    integerOf(message, 1) ? textOf(bytesOf(message, 3)) : { literal: String(integerOf(message, 2)) },
  ExtraValue: (message) => ({ items: (message.get(1) ?? []).map((item) => textOf(String(item))) }),
  FieldsV1: embeddedJson,
  RawExtension: embeddedJson,
};

/**
 * The object in a stored value, or `null` if it is damaged. Of a kind that the schema lacks, only the metadata have
 * names.
 * @param {Bytes} bytes
 * @param {Schema} schema
 * @returns {{kind: string, known: boolean, value: Value} | null}
 */
export function decodeObject(bytes, schema) {
  const envelope = readMessage(bytes.slice(4));
  const meta = readMessage(bytesOf(envelope, 1));
  const body = readMessage(bytesOf(envelope, 2));
  const [apiVersion, kind] = [1, 2].map((number) => textOf(bytesOf(meta, number)));
  if (!kind || !body) return null;
  const type = schema.kinds[`${apiVersion} ${kind}`];
  const fields = decodeFields(body, type ?? "PartialObjectMetadata", schema, 0);
  return {
    kind,
    known: type !== undefined,
    value: { fields: [["apiVersion", apiVersion], ["kind", kind], ...fields] },
  };
}

/**
 * @param {Message} message
 * @param {string} type
 * @param {Schema} schema
 * @param {number} depth
 * @returns {[string, Value][]}
 */
function decodeFields(message, type, schema, depth) {
  return [...message].flatMap(
    /** @returns {[string, Value][]} */ ([number, values]) => {
      const definition = /^(\S*) ([*#?]?)(.+)$/.exec(schema.messages[type]?.[number] ?? "");
      if (!definition) return [[`field ${number}`, guessField(values, depth)]];
      const [, name, mark, inner] = definition;
      const decode = (/** @type {WireValue} */ value) => decodeValue(value, inner, schema, depth + 1);
      if (mark === "*") return [[name, { items: values.map(decode) }]];
      if (mark === "#") {
        const entries = values.map((value) => readMessage(String(value)));
        return [
          [name, { fields: entries.map((entry) => [textOf(bytesOf(entry, 1)), decode(entry?.get(2)?.[0] ?? "")]) }],
        ];
      }
      const last = values[values.length - 1];
      if (mark === "?" && !last) return [];
      const value = decode(last);
      return name === "" && typeof value !== "string" && "fields" in value ? value.fields : [[name, value]];
    },
  );
}

/** @param {WireValue} value @param {string} type @param {Schema} schema @param {number} depth @returns {Value} */
function decodeValue(value, type, schema, depth) {
  if (typeof value === "bigint") return { literal: String(type === "bool" ? value !== 0n : value) };
  if (type === "string") return textOf(value);
  const message = type === "bytes" || depth > DEPTH_MAX ? null : readMessage(value);
  if (!message) return toBase64(value);
  return SPECIAL[type]?.(message) ?? { fields: decodeFields(message, type, schema, depth) };
}
