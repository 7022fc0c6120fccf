// Splits lines of JSON and YAML into parts that get a colour. It accepts any text, since that is being typed.

/** @typedef {[text: string, style?: "name" | "string" | "literal" | "comment"]} Part */

/** Longer lines get no colour, which bounds the time of the patterns. */
const LINE_MAX = 5000;

const JSON_TOKEN = /("(?:[^"\\]|\\.)*"?)(\s*:)?|(-?\d[\d.eE+-]*|\b(?:true|false|null)\b)|[^"\dtfn-]+|./gs;
const YAML_START = /^(\s*(?:-\s+)*)(?:("(?:[^"\\]|\\.)*"|'[^']*'|[^\s"'#[{](?:(?! #)[^])*?)(:)(?=\s|$))?(\s*)/;
const YAML_LITERAL = /^(?:[-+]?\.?\d[\d._]*(?:e[-+]?\d+)?|0x[\da-f]+|true|false|null|~)\s*$/i;
const YAML_BLOCK = /^[|>][-+\d]*\s*$/;

/** @param {string} line @returns {Part[]} */
function jsonParts(line) {
  return [...line.matchAll(JSON_TOKEN)].flatMap(
    /** @returns {Part[]} */
    ([all, string, colon, literal]) =>
      colon ? [[string, "name"], [colon]] : [[all, string ? "string" : literal ? "literal" : undefined]],
  );
}

/** @param {string} line @returns {Part[]} */
function yamlParts(line) {
  const [start = "", indent = "", name = "", colon = "", gap = ""] = YAML_START.exec(line) ?? [];
  const rest = line.slice(start.length);
  const quoted = /^(?:"(?:[^"\\]|\\.)*"?|'(?:[^']|'')*'?)/.exec(rest)?.[0] ?? "";
  const comment = rest.slice(quoted.length).search(/(?<=^|\s)#/);
  const value = comment < 0 ? rest : rest.slice(0, quoted.length + comment);
  /** @type {Part[]} */
  const middle = /^[[{]/.test(value)
    ? jsonParts(value)
    : [[value, quoted ? "string" : YAML_LITERAL.test(value) ? "literal" : undefined]];
  return [[indent], [name, "name"], [colon + gap], ...middle, [rest.slice(value.length), "comment"]];
}

/**
 * A function that must be given the lines of one text in their order.
 * @param {string} format
 * @returns {(line: string) => Part[]}
 */
export function highlighter(format) {
  /** The indentation of the line that has begun a block of text. */
  let block = Infinity;
  return (line) => {
    if (line.length > LINE_MAX || !["JSON", "YAML"].includes(format)) return [[line]];
    if (format === "JSON") return jsonParts(line);
    if (block < Infinity && (!line.trim() || line.search(/\S/) > block)) return [[line, "string"]];
    const parts = yamlParts(line);
    const [[indent], [name], , [value]] = parts;
    block = YAML_BLOCK.test(value) ? (name ? indent.length : line.search(/\S/)) : Infinity;
    return parts;
  };
}
