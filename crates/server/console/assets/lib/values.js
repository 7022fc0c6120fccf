// The ways in which a value can be shown.

import { escaped, hexDump, toReadable } from "./bytes.js";
import { parseJson, toJson, toYaml } from "./document.js";

/** @import { Schema } from "../kubernetes/object.js" */
/** @import { Bytes } from "./bytes.js" */
/** @typedef {"Text" | "JSON" | "YAML" | "Hex"} Format */

/**
 * @typedef {object} Views
 * @property {Map<Format, () => string>} formats Those that fit the value. Text and Hex always do.
 * @property {Format} best
 * @property {string} kind What the value seems to be.
 */

/** @type {Format[]} */
export const FORMATS = ["Text", "JSON", "YAML", "Hex"];

const KUBERNETES = "k8s\0";

/** @type {Schema | undefined} */
let schema;

/** @param {Bytes} bytes */
async function kubernetesObject(bytes) {
  const { decodeObject } = await import("../kubernetes/object.js");
  schema ??= /** @type {Schema} */ (
    await (await fetch(new URL("kubernetes/schema.json", location.origin + location.pathname))).json()
  );
  return decodeObject(bytes, schema);
}

/** @param {Bytes} bytes @returns {Promise<Views>} */
export async function viewsOf(bytes) {
  const text = toReadable(bytes);
  const object = bytes.startsWith(KUBERNETES) ? await kubernetesObject(bytes) : null;
  const value = object?.value ?? (text === null ? null : parseJson(text));
  /** @type {Views["formats"]} */
  const formats = new Map();
  formats.set("Text", () => text ?? escaped(bytes)).set("Hex", () => hexDump(bytes));
  if (value !== null) formats.set("JSON", () => toJson(value)).set("YAML", () => toYaml(value));
  if (object)
    return {
      formats,
      best: "YAML",
      kind: `Kubernetes ${object.kind}${object.known ? "" : ", with numbers for unknown fields"}`,
    };
  if (text === null)
    return { formats, best: "Hex", kind: bytes.startsWith("k8s:enc:") ? "Encrypted by Kubernetes" : "Binary data" };
  if (value !== null && /^\s*[[{]/.test(text)) return { formats, best: "JSON", kind: "JSON" };
  if (value === null && /^\s*(#.*\s+)?(---|- |[\w."/-]+:\s)/.test(text.slice(0, 1000))) {
    const best = text.includes("\n") ? "YAML" : "Text";
    return { formats: formats.set("YAML", () => text), best, kind: best };
  }
  return { formats, best: "Text", kind: "Text" };
}

/** The start of a value in one line. @param {Bytes} bytes */
export function preview(bytes) {
  if (bytes.startsWith(KUBERNETES)) return "(Kubernetes object)";
  return bytes.length > 120
    ? `${escaped(bytes.slice(0, 120).replace(/[\xc0-\xff][\x80-\xbf]*$/, ""))}…`
    : escaped(bytes);
}
