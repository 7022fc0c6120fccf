// The editor of values. It changes no byte that was not typed: formatting is a button, and line ends are kept.

import { call, explain } from "../lib/api.js";
import { fromHex, fromText, toHex, toReadable } from "../lib/bytes.js";
import { size } from "../lib/format.js";
import { jsonProblem, layOut } from "../lib/json.js";
import { h, update } from "../ui/dom.js";
import { choice } from "../ui/forms.js";
import { button, muted } from "../ui/parts.js";
import { CodeArea } from "./area.js";
import { describeLineEnds } from "./line-ends.js";

/** @import { Bytes } from "../lib/bytes.js" */
/** @import { Problem } from "../lib/json.js" */
/** @import { Format } from "../lib/values.js" */
/** @import { Child } from "../ui/dom.js" */

/** The pause in typing after which the text is checked. */
const CHECK_MS = 250;

/** @param {Bytes} key @param {string} text @returns {Format} */
function guessFormat(key, text) {
  const start = text.slice(0, 2000);
  if (/\.ya?ml$/i.test(key)) return "YAML";
  // `[section]` begins a file of TOML or INI.
  if (/\.json$/i.test(key) || /^\s*(\{\s*["}]|\[\s*([[\]{"]|-?[\d.]+\s*[,\]]))/.test(start)) return "JSON";
  const first = start.split("\n").find((line) => !/^\s*(#|$)/.test(line)) ?? "";
  return text.includes("\n") && /^(---|- |[\w."/-]+:(\s|$))/.test(first) ? "YAML" : "Text";
}

/** @param {Format} format @param {string} text @returns {Promise<Problem | null>} */
async function problemOf(format, text) {
  if (format !== "YAML") return format === "JSON" ? jsonProblem(text) : null;
  const { problem } = await call("api/check-yaml", { text: text.replace(/\p{Cs}/gu, "\ufffd") }, undefined, 10_000);
  return problem && { ...problem, message: `${problem.message.replace(/^./, (first) => first.toUpperCase())}.` };
}

export class Editor {
  #area = new CodeArea();
  #tools = h("div", { class: "actions" });
  #verdict = h("div", { role: "status" });
  #facts = h("div", { class: "muted" });
  /** @type {Format} */
  #format;
  #isChosen = false;
  #timer = 0;
  #formats;

  /** @param {() => Bytes} key @param {Bytes} value */
  constructor(key, value) {
    const text = toReadable(value);
    this.#format = text === null ? "Hex" : guessFormat(key(), text);
    this.#formats = choice("Format", ["Text", "JSON", "YAML", "Hex"], this.#format, (format) => this.#choose(format));
    this.control = this.#area.control;
    this.element = h(
      "div",
      { class: "editor" },
      h("div", { class: "spread" }, this.#formats, this.#tools),
      this.#area.element,
      h("div", { class: "editor-foot" }, this.#verdict, this.#facts),
    );
    this.control.oninput = () => {
      if (!this.#isChosen && this.#format === "Text") this.#format = guessFormat(key(), this.control.value);
      this.#changed();
    };
    this.#area.load(text ?? toHex(value));
    this.#changed();
  }

  /** Throws if hexadecimal digits are wrong. @returns {Bytes} */
  read() {
    return this.#format === "Hex" ? fromHex(this.control.value) : fromText(this.#area.text());
  }

  /** What is wrong with the text, in a sentence. If it can't be checked, that is no reason not to save it. */
  async fault() {
    const problem = await problemOf(this.#format, this.control.value).catch(() => null);
    return problem && `This is not valid ${this.#format}. Line ${problem.line}: ${problem.message}`;
  }

  /** @param {Format} format */
  #choose(format) {
    try {
      if ((format === "Hex") !== (this.#format === "Hex")) {
        const text = format === "Hex" ? toHex(this.read()) : toReadable(this.read());
        if (text === null) throw new Error("These bytes are not text, so they can only be edited as hex.");
        this.#area.load(text);
      }
      [this.#format, this.#isChosen] = [format, true];
      this.#changed();
    } catch (error) {
      clearTimeout(this.#timer);
      this.#showFormat();
      this.#say("bad", explain(error));
    }
  }

  #showFormat() {
    for (const radio of this.#formats.querySelectorAll("input")) radio.checked = radio.value === this.#format;
  }

  #changed() {
    /** @param {string} label @param {string} indent */
    const tool = (label, indent) => button(label, () => this.#layOut(indent), { class: "small" });
    this.#showFormat();
    this.#area.draw(this.#format);
    update(
      this.#tools,
      this.#format === "JSON" && [tool("Indent", "  "), tool("One line", "")],
      this.#format === "YAML" && button("Indent", () => this.#indentYaml(), { class: "small" }),
    );
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.#check(), CHECK_MS);
  }

  /** @param {string} indent */
  #layOut(indent) {
    const problem = jsonProblem(this.control.value);
    if (problem) this.#area.goTo(problem);
    else this.#area.replaceAll(layOut(this.control.value, indent));
  }

  async #indentYaml() {
    const before = this.control.value;
    try {
      const problem = await problemOf("YAML", before);
      if (problem) return this.#area.goTo(problem);
      const { text } = await call("api/indent-yaml", { text: before }, undefined, 10_000);
      if (text === null) throw new Error("This text can't be indented without changing a value.");
      if (before === this.control.value) this.#area.replaceAll(text);
    } catch (error) {
      clearTimeout(this.#timer);
      this.#say("bad", explain(error));
    }
  }

  async #check() {
    const [format, text, timer] = [this.#format, this.control.value, this.#timer];
    try {
      const bytes = this.read();
      update(
        this.#facts,
        [size(bytes.length), format !== "Hex" && describeLineEnds(bytes), "Esc, then Tab leaves"].filter(Boolean).join(" · "),
      );
      const problem = await problemOf(format, text);
      if (timer !== this.#timer) return;
      this.#area.mark(problem);
      if (!problem) return this.#say("ok", ["JSON", "YAML"].includes(format) && `Valid ${format}`);
      const place = button(`Line ${problem.line}`, () => this.#area.goTo(problem), { class: "link" });
      this.#say("bad", [place, `: ${problem.message}`]);
    } catch (error) {
      if (timer !== this.#timer) return;
      this.#area.mark(null);
      this.#say("bad", format === "Hex" ? explain(error) : muted(`Not checked. ${explain(error)}`));
    }
  }

  /** @param {"ok" | "bad"} tone @param {Child} content */
  #say(tone, content) {
    update(this.#verdict, h("span", { class: `verdict ${tone}` }, content));
  }
}
