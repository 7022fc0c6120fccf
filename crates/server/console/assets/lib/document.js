// Structured values, read from JSON and written as JSON or YAML.
// `JSON.parse` would round large numbers, reorder fields and drop repeated ones, and so show something that is not
// stored.

/**
 * @typedef {string | {literal: string} | {items: Value[]} | {fields: [string, Value][]}} Value `literal` is a number,
 *   `true`, `false` or `null`.
 */

const DEPTH_MAX = 200;

/**
 * The value of a JSON text, or `null` if it is none or too deeply nested.
 * @param {string} text
 * @returns {Value | null}
 */
export function parseJson(text) {
  const source = text.replace(/^\ufeff/, "");
  // The text is known to be valid when this is used, so commas and colons carry no information.
  const tokens = source.matchAll(/"[^"\\]*(?:\\.[^"\\]*)*"|[[\]{}]|[^\s,:[\]{}"]+/g);
  const next = () => tokens.next().value?.[0] ?? "";
  /** @param {string} token @param {number} depth @returns {Value} */
  function read(token, depth) {
    if (depth > DEPTH_MAX) throw new RangeError("nested too deeply");
    if (token === "[") {
      const items = [];
      for (let item = next(); item !== "]"; item = next()) items.push(read(item, depth + 1));
      return { items };
    }
    if (token === "{") {
      /** @type {[string, Value][]} */
      const fields = [];
      for (let name = next(); name !== "}"; name = next()) fields.push([JSON.parse(name), read(next(), depth + 1)]);
      return { fields };
    }
    return token.startsWith('"') ? JSON.parse(token) : { literal: token };
  }
  try {
    JSON.parse(source);
    return read(next(), 0);
  } catch {
    return null;
  }
}

/** @param {Value} value @returns {string} */
export function toJson(value, indent = "") {
  if (typeof value === "string") return JSON.stringify(value);
  if ("literal" in value) return value.literal;
  const inner = `${indent}  `;
  const [open, close] = "items" in value ? "[]" : "{}";
  const parts =
    "items" in value
      ? value.items.map((item) => toJson(item, inner))
      : value.fields.map(([name, field]) => `${JSON.stringify(name)}: ${toJson(field, inner)}`);
  return parts.length ? `${open}\n${inner}${parts.join(`,\n${inner}`)}\n${indent}${close}` : open + close;
}

/** @param {Value} value @returns {string} */
export function toYaml(value, indent = "") {
  if (typeof value === "string") return yamlString(value, indent || "  ");
  if ("literal" in value) return value.literal;
  const inner = `${indent}  `;
  if ("items" in value) return value.items.map((item) => `- ${toYaml(item, inner)}`).join(`\n${indent}`) || "[]";
  const lines = value.fields.map(([name, field]) => {
    const nested =
      typeof field !== "string" && !("literal" in field) && ("items" in field ? field.items : field.fields).length;
    return `${yamlWord(name)}:${nested ? `\n${inner}` : " "}${toYaml(field, inner)}`;
  });
  return lines.join(`\n${indent}`) || "{}";
}

/**
 * A text of several lines becomes a block, if a block can hold it exactly.
 * @param {string} text
 * @param {string} indent
 */
function yamlString(text, indent) {
  const body = text.replace(/\n$/, "");
  if (!body.includes("\n") || /^\s|\s$|(?!\n)[\p{C}\p{Zl}\p{Zp}]/u.test(body)) return yamlWord(text);
  return `${body === text ? "|-" : "|"}\n${body.replace(/^(?=.)/gm, indent)}`;
}

/** Quotes whatever YAML 1.1 or 1.2 could read as something other than this string. @param {string} text */
function yamlWord(text) {
  const plain =
    /^[\p{L}/_][\p{L}\p{N} _./:@=+-]*$/u.test(text) && !/: |[: ]$|^(y|n|yes|no|on|off|true|false|null)$/i.test(text);
  if (plain) return text;
  const escape = (/** @type {string} */ found) => `\\u${found.charCodeAt(0).toString(16).padStart(4, "0")}`;
  return JSON.stringify(text).replace(/[\x7f-\x9f\u2028\u2029\ufeff]/g, escape);
}
