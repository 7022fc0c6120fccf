// Undo and redo. The browser's own can't undo what a script has put in, and forgets its steps then.

/** @typedef {{text: string, start: number, end: number, lineEnds: string}} State `lineEnds` is a text that has them. */

/** The oldest steps go when all of them have more characters. */
const LENGTH_MAX = 20_000_000;

export class History {
  /** @type {State[]} */
  #past = [];
  /** @type {State[]} */
  #future = [];
  /** The kind of the last edit, and the end of the selection after it. */
  #last = { kind: "", caret: -1 };

  /**
   * Typing is undone by words. So an edit continues the last step if it is of the same kind and at the same place, unless
   * it begins a word.
   * @param {State} before
   * @param {string} kind An `inputType`, or nothing for a step of its own.
   * @param {string} typed
   * @param {number} caret After the edit.
   */
  note(before, kind, typed, caret) {
    const beginsWord = /\s/.test(before.text[before.start - 1] ?? "") && /^\S/.test(typed);
    const isRun = /^(insertText|insertCompositionText|deleteContent)/.test(kind) && kind === this.#last.kind;
    if (!isRun || before.end !== this.#last.caret || beginsWord) this.#past.push(before);
    this.#last = { kind, caret };
    this.#future = [];
    let length = 0;
    const oldest = this.#past.findLastIndex(({ text }) => (length += text.length) > LENGTH_MAX);
    this.#past.splice(0, Math.min(oldest + 1, this.#past.length - 1));
  }

  /** The state to show, if there is one. @param {"undo" | "redo"} direction @param {State} present */
  step(direction, present) {
    const [from, to] = direction === "undo" ? [this.#past, this.#future] : [this.#future, this.#past];
    const state = from.pop();
    if (state) to.push(present);
    this.#last = { kind: "", caret: -1 };
    return state;
  }
}
