// A text area with colours and line numbers. Its own text is transparent, and lies exactly over a coloured copy. So
// typing, selecting, undoing, finding and screen readers work as in any text area.

import { highlighter } from "../lib/syntax.js";
import { h } from "../ui/dom.js";
import { VERBATIM } from "../ui/forms.js";
import { coloured } from "../ui/value.js";

/** @import { Problem } from "../lib/json.js" */

/** Above these, drawing the copy would delay typing, so the text area is shown as it is. */
const [LINES_MAX, LENGTH_MAX] = [3000, 300_000];
const REPLACEMENTS_MAX = 10;

export class CodeArea {
  control = h("textarea", { ...VERBATIM, "aria-label": "Value", dir: "ltr" });
  #copy = h("div", { class: "copy", "aria-hidden": "true" });
  element = h("div", { class: "code" }, h("div", {}, this.#copy, this.control));
  /** What each line of the copy shows. @type {string[]} */
  #drawn = [];
  /** The browser can't undo what a script has put in. @type {{before: string, after: string}[]} */
  #replaced = [];

  constructor() {
    this.control.onkeydown = (event) => this.#onKey(event);
  }

  /** Replaces only the lines between the first and the last that have changed. @param {string} format */
  draw(format) {
    const { value } = this.control;
    const lines = value.split("\n");
    const isLarge = lines.length > LINES_MAX || value.length > LENGTH_MAX;
    this.element.classList.toggle("large", isLarge);
    const parts = isLarge ? [] : lines.map(highlighter(format));
    const [old, now] = [this.#drawn, parts.map((line) => JSON.stringify(line))];
    const shorter = Math.min(old.length, now.length);
    let [head, tail] = [0, 0];
    while (head < shorter && old[head] === now[head]) head++;
    while (tail < shorter - head && old.at(-1 - tail) === now.at(-1 - tail)) tail++;
    const rows = [...this.#copy.children];
    for (const row of rows.slice(head, old.length - tail)) row.remove();
    for (const line of parts.slice(head, now.length - tail))
      this.#copy.insertBefore(h("div", {}, coloured(line)), rows[old.length - tail] ?? null);
    this.#drawn = now;
  }

  /** @param {Problem | null} problem */
  mark(problem) {
    this.#copy.querySelector(".faulty")?.classList.remove("faulty");
    if (problem) this.#copy.children[problem.line - 1]?.classList.add("faulty");
  }

  /** @param {Problem} problem */
  goTo({ line, column }) {
    const before = this.control.value.split("\n").slice(0, line - 1);
    const offset = before.reduce((sum, text) => sum + text.length + 1, column - 1);
    this.control.setSelectionRange(offset, offset);
    this.control.focus();
    this.#copy.children[line - 1]?.scrollIntoView({ block: "nearest" });
  }

  /** @param {string} text */
  replaceAll(text) {
    if (text === this.control.value) return;
    this.#replaced = [...this.#replaced.slice(-REPLACEMENTS_MAX), { before: this.control.value, after: text }];
    this.#set(text);
  }

  /** @param {string} text */
  #set(text) {
    this.control.value = text;
    this.control.setSelectionRange(0, 0);
    this.control.focus();
    this.control.dispatchEvent(new Event("input", { bubbles: true }));
    this.element.scrollTop = this.control.scrollTop = 0;
  }

  /** Tab is left alone, because it is the way out by keyboard. @param {KeyboardEvent} event */
  #onKey(event) {
    const [isCommand, isEnter] = [event.ctrlKey || event.metaKey, event.key === "Enter" && !event.isComposing];
    if (isCommand && event.key === "z" && this.#replaced.at(-1)?.after === this.control.value)
      this.#set(this.#replaced.pop()?.before ?? "");
    else if (isCommand || !isEnter || !this.#breakLine()) return;
    event.preventDefault();
  }

  /** Gives the new line the indentation of the present one, in a way that can be undone. */
  #breakLine() {
    const before = this.control.value.slice(0, this.control.selectionStart);
    const indent = /^[ \t]*/.exec(before.slice(before.lastIndexOf("\n") + 1))?.[0];
    return Boolean(indent) && document.execCommand("insertText", false, `\n${indent}`);
  }
}
