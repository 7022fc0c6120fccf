// A text area with colours and line numbers. Its own text is transparent, and lies exactly over a coloured copy. So
// typing, selecting, finding and screen readers work as in any text area.

import { highlighter } from "../lib/syntax.js";
import { h } from "../ui/dom.js";
import { VERBATIM } from "../ui/forms.js";
import { coloured } from "../ui/value.js";
import { History } from "./history.js";
import { restoreLineEnds, withLf } from "./line-ends.js";

/** @import { Problem } from "../lib/json.js" */
/** @import { State } from "./history.js" */

/** Above these, drawing the copy would delay typing, so the text area is shown as it is. */
const [LINES_MAX, LENGTH_MAX] = [3000, 300_000];

export class CodeArea {
  control = h("textarea", { ...VERBATIM, "aria-label": "Value", dir: "ltr" });
  #copy = h("div", { class: "copy", "aria-hidden": "true" });
  element = h("div", { class: "code" }, h("div", {}, this.#copy, this.control));
  /** What each line of the copy shows. @type {string[]} */
  #drawn = [];
  #history = new History();
  /** The text whose line ends are kept. */
  #lineEnds = "";
  /** As of the last event before an input. */
  #before = this.#state();
  /** After Escape, Tab leaves the area. */
  #isReleased = false;

  constructor() {
    this.control.onkeydown = (event) => this.#onKey(event);
    this.control.onpaste = (event) => this.#onPaste(event);
    this.control.onblur = () => void (this.#isReleased = false);
    this.control.onbeforeinput = (event) => {
      this.#before = this.#state();
      if (!event.inputType.startsWith("history")) return;
      event.preventDefault();
      this.#step(event.inputType === "historyUndo" ? "undo" : "redo");
    };
    this.control.addEventListener("input", (event) => {
      if (event instanceof InputEvent)
        this.#history.note(this.#before, event.inputType, event.data ?? "", this.control.selectionEnd);
    });
  }

  /** Begins with another text, which can't be undone. @param {string} text */
  load(text) {
    this.#history = new History();
    this.#lineEnds = text;
    this.control.value = withLf(text);
    this.control.setSelectionRange(0, 0);
  }

  /** With its own line ends. */
  text() {
    return restoreLineEnds(this.#lineEnds, this.control.value);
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
    this.#edit({ text, start: 0, end: 0 });
    this.element.scrollTop = this.control.scrollTop = 0;
  }

  /** @returns {State} */
  #state() {
    const { value: text, selectionStart: start, selectionEnd: end } = this.control;
    return { text, start, end, lineEnds: this.#lineEnds };
  }

  /** One step that can be undone. @param {Partial<State>} change */
  #edit(change) {
    this.#history.note(this.#state(), "", "", -1);
    this.#show({ ...this.#state(), ...change });
  }

  /** @param {State} state */
  #show({ text, start, end, lineEnds }) {
    this.#lineEnds = lineEnds;
    this.control.value = text;
    this.control.setSelectionRange(start, end);
    this.control.focus();
    this.control.dispatchEvent(new Event("input", { bubbles: true }));
  }

  /** @param {"undo" | "redo"} direction */
  #step(direction) {
    const state = this.#history.step(direction, this.#state());
    if (state) this.#show(state);
  }

  /** @param {KeyboardEvent} event */
  #onKey(event) {
    if (event.isComposing || event.key === "Shift") return;
    const wasReleased = this.#isReleased;
    this.#isReleased = event.key === "Escape";
    const command = (event.ctrlKey || event.metaKey) && !event.altKey ? event.key.toLowerCase() : "";
    if (command === "z" || command === "y") this.#step(command === "y" || event.shiftKey ? "redo" : "undo");
    else if (command) return;
    // The second Escape closes the dialog.
    else if (event.key === "Escape" && !wasReleased) event.stopPropagation();
    else if (event.key === "Tab" && !wasReleased) this.#indent(event.shiftKey);
    else if (event.key !== "Enter" || !this.#breakLine()) return;
    event.preventDefault();
  }

  /** Indents with tabs only if the text does, since YAML has none. @param {boolean} isBack */
  #indent(isBack) {
    const { text, start, end } = this.#state();
    const unit = /^\t/m.test(text) ? "\t" : "  ";
    if (!isBack && start === end) return this.#insert(unit);
    const first = text.slice(0, start).lastIndexOf("\n") + 1;
    const last = start === end ? `${text}\n`.indexOf("\n", end) : end;
    const change = (/** @type {string} */ line) => (isBack ? line.replace(/^(\t| {1,2})/, "") : line && unit + line);
    const lines = text.slice(first, last).split("\n").map(change).join("\n");
    const moved = Math.max(first, end + lines.length - (last - first));
    this.#edit({ text: text.slice(0, first) + lines + text.slice(last), start: start === end ? moved : first, end: moved });
  }

  /** A text area would turn the line ends of a pasted text into LF. @param {ClipboardEvent} event */
  #onPaste(event) {
    const pasted = event.clipboardData?.getData("text/plain") ?? "";
    if (!pasted.includes("\r")) return;
    event.preventDefault();
    const { text, start, end } = this.#state();
    const whole = this.text();
    const ends = whole.match(/\r\n|\r|\n/g) ?? [];
    const placeOf = (/** @type {number} */ at) =>
      at + ends.slice(0, text.slice(0, at).split("\n").length - 1).filter((each) => each.length > 1).length;
    const head = whole.slice(0, placeOf(start)) + pasted;
    const lineEnds = head + whole.slice(placeOf(end));
    this.#edit({ text: withLf(lineEnds), start: withLf(head).length, end: withLf(head).length, lineEnds });
  }

  /** Gives the new line the indentation of the present one. */
  #breakLine() {
    const before = this.control.value.slice(0, this.control.selectionStart);
    const indent = /^[ \t]*/.exec(before.slice(before.lastIndexOf("\n") + 1))?.[0];
    if (indent) this.#insert(`\n${indent}`);
    return Boolean(indent);
  }

  /** As if it were typed, so that the area scrolls to it. The command has no event before its input. @param {string} text */
  #insert(text) {
    this.#before = this.#state();
    document.execCommand("insertText", false, text);
  }
}
