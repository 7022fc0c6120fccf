// Checks JSON and changes its layout. Browsers' own messages differ, and not all of them name the line.

/** @typedef {{line: number, column: number, message: string}} Problem Both numbers count from 1. */

const SCALAR = /-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?|true|false|null/y;
/** Only for texts that have no problem. */
const TOKENS = /"[^"\\]*(?:\\.[^"\\]*)*"|[[\]{},:]|[^\s,:[\]{}"]+/g;
/** Indentation grows with the square of the depth. */
const DEPTH_MAX = 200;

/** @param {string} token */
const quoted = (token) => (token.startsWith('"') ? token : `“${token}”`);

class Scanner {
  at = 0;
  /** @param {string} text */
  constructor(text) {
    this.text = text;
    if (text.startsWith("\ufeff")) this.at = 1;
  }

  /** The next character that is not blank, or "" at the end. */
  peek() {
    while (this.at < this.text.length && " \t\r\n".includes(this.text[this.at])) this.at++;
    return this.text.charAt(this.at);
  }

  /** @param {string} character */
  takes(character) {
    return this.peek() === character && ++this.at > 0;
  }

  /** @param {string} what */
  expected(what) {
    const found = this.peek() && /^"[^"\n]*"?|^[\w.+-]+|^./su.exec(this.text.slice(this.at, this.at + 20))?.[0];
    return new SyntaxError(`Expected ${what}, but ${found ? `found ${quoted(found)}` : "the text ends"}.`);
  }

  string() {
    const [start, special] = [this.at, /\\(?:["\\/bfnrt]|u[0-9a-fA-F]{4})|["\\\0-\x1f]/g];
    special.lastIndex = start + 1;
    let found;
    while ((found = special.exec(this.text)) && found[0].length > 1);
    if (found?.[0] === '"') return this.text.slice(start, (this.at = found.index + 1));
    if (!found || "\r\n".includes(found[0])) throw new SyntaxError("This string has no closing quote.");
    this.at = found.index;
    throw new SyntaxError(
      found[0] === "\\"
        ? "This is not an escape of JSON. Write a backslash as \\\\."
        : "A string cannot hold a tab or control character. Write a tab as \\t.",
    );
  }

  scalar() {
    if (this.peek() === '"') return void this.string();
    SCALAR.lastIndex = this.at;
    if (!SCALAR.test(this.text)) throw this.expected("a value");
    this.at = SCALAR.lastIndex;
  }

  /** @param {Set<string>} names Those that the object has so far. */
  name(names) {
    if (this.peek() !== '"') throw this.expected("a name in double quotes");
    const [start, name] = [this.at, this.string()];
    if (names.size === names.add(JSON.parse(name)).size) {
      this.at = start;
      throw new SyntaxError(`The name ${name} appears twice.`);
    }
    if (!this.takes(":")) throw this.expected("“:”");
  }

  document() {
    /** The names of each open object, and `null` for an array. @type {(Set<string> | null)[]} */
    const open = [];
    do {
      const names = open.at(-1);
      if (names) this.name(names);
      const bracket = ["{", "["].find((each) => this.takes(each));
      if (!bracket) this.scalar();
      else if (!this.takes(bracket === "{" ? "}" : "]")) {
        open.push(bracket === "{" ? new Set() : null);
        continue;
      }
      while (open.length && !this.takes(",")) {
        const close = open.pop() ? "}" : "]";
        if (!this.takes(close)) throw this.expected(`“,” or “${close}”`);
      }
    } while (open.length);
    if (this.peek()) throw this.expected("the end");
  }
}

/** @param {string} text @param {number} offset */
export function positionOf(text, offset) {
  const lines = text.slice(0, offset).split("\n");
  return { line: lines.length, column: (lines.at(-1)?.length ?? 0) + 1 };
}

/** The first fault of a text, which may also be a name that an object has twice. @param {string} text */
export function jsonProblem(text) {
  const scanner = new Scanner(text);
  try {
    scanner.document();
    return null;
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error;
    return /** @type {Problem} */ ({ ...positionOf(text, scanner.at), message: error.message });
  }
}

/**
 * Changes only the blanks between the tokens of a text that has no problem, so numbers and escapes stay as typed.
 * @param {string} text
 * @param {string} indent Empty for one line.
 */
export function layOut(text, indent) {
  const tokens = text.match(TOKENS) ?? [];
  let depth = 0;
  const lineBreak = () => (indent ? `\n${indent.repeat(Math.min(depth, DEPTH_MAX))}` : "");
  const parts = tokens.map((token, i) => {
    if ("[{".includes(token) && !"]}".includes(tokens[i + 1])) return (depth++, token + lineBreak());
    if ("]}".includes(token) && !"[{".includes(tokens[i - 1])) return (depth--, lineBreak() + token);
    return token === "," ? token + lineBreak() : token === ":" && indent ? ": " : token;
  });
  return (text.startsWith("\ufeff") ? "\ufeff" : "") + parts.join("") + (text.endsWith("\n") ? "\n" : "");
}
