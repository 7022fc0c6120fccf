// Fields, forms and dialogs.

import { parseEscaped } from "../lib/bytes.js";
import { find, h, replace } from "./dom.js";
import { button, failure, notice, reportFailure } from "./parts.js";

/** @import { Attributes, Child } from "./dom.js" */

/** After a failure or a step the main button may mean something else, which the second half of a double click must not do. */
const DOUBLE_CLICK_MS = 500;

let lastId = 0;
const newId = () => `id-${++lastId}`;

/** Nothing that is typed here is prose, so the browser must not correct it. */
export const VERBATIM = { autocomplete: "off", autocapitalize: "off", autocorrect: "off", spellcheck: "false" };

export const ESCAPES_HINT = "Write other bytes as \\n, \\t or \\xff, and a backslash as \\\\.";

/** @param {string} value @param {Attributes} [attributes] */
export const input = (value, attributes) => h("input", { type: "text", value, ...VERBATIM, ...attributes });

/** @param {Record<string, string>} options The label of each value. @param {string} chosen */
export const select = (options, chosen) =>
  h(
    "select",
    {},
    Object.entries(options).map(([value, label]) => h("option", { value, selected: value === chosen }, label)),
  );

/** @param {Child} label @param {HTMLInputElement} box */
export const checkbox = (label, box) => h("label", { class: "check" }, box, h("span", {}, label));

/**
 * The key in a field. Blanks around it come from pasting; those that belong to a key are written `\x20`.
 * @param {HTMLInputElement} control
 */
export const keyIn = (control) => parseEscaped(control.value.trim());

/** @param {string} label @param {HTMLElement} control @param {{hint?: string, style?: "grow" | "medium" | "short"}} [options] */
export function field(label, control, { hint, style = "grow" } = {}) {
  control.id = newId();
  if (hint) control.setAttribute("aria-describedby", `${control.id}-hint`);
  return h(
    "div",
    { class: `field ${style}` },
    h("label", { for: control.id }, label),
    control,
    hint && h("p", { id: `${control.id}-hint` }, hint),
  );
}

/** @param {() => unknown} submit @param {Attributes} attributes @param {Child[]} content */
export function form(submit, attributes, ...content) {
  const onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    submit();
  };
  return h("form", { onsubmit, ...attributes }, content);
}

/**
 * Fields in a row, with a button.
 * @param {string} label
 * @param {() => unknown} submit
 * @param {Child[]} fields
 */
export const toolbar = (label, submit, ...fields) =>
  form(submit, { class: "toolbar" }, fields, h("button", { type: "submit" }, label));

/**
 * Radio buttons that look like one switch.
 * @template {string} Option
 * @param {string} label
 * @param {Option[]} options
 * @param {Option} chosen
 * @param {(option: Option) => unknown} choose
 */
export function choice(label, options, chosen, choose) {
  const name = newId();
  const radio = (/** @type {Option} */ value) =>
    h("input", { type: "radio", name, value, checked: value === chosen, onchange: () => choose(value) });
  return h(
    "div",
    { class: "choice", role: "radiogroup", "aria-label": label },
    options.map((option) => h("label", {}, radio(option), option)),
  );
}

/**
 * What a dialog shows and does at one time.
 * @typedef {object} Step
 * @property {Child} body
 * @property {string} [confirm] The label of the main button, if there is one.
 * @property {() => Promise<Step | void>} [run] If it throws, the dialog stays open and shows the error. If it gives a
 *   step, the dialog goes on to that, and offers the way back to the first.
 * @property {boolean} [danger]
 */

/**
 * @typedef {object} Frame
 * @property {string} title
 * @property {string | null} [blocked] Why the action is not allowed.
 * @property {string} [cancel]
 * @property {() => boolean} [unsaved] While this holds, the user is asked before the dialog or the page is closed.
 * @property {boolean} [wide]
 */

/** @typedef {Step & Frame} DialogOptions */
/** @typedef {{signal: AbortSignal, main: HTMLButtonElement, close: () => void, say: (text: string) => void}} Dialog */

/**
 * Makes every way out of a dialog ask first. Returns what its own button calls.
 * @param {HTMLDialogElement} dialog
 * @param {() => boolean} unsaved
 * @param {AbortSignal} signal
 */
function guard(dialog, unsaved, signal) {
  const body = h("p", {}, "What you have entered is not saved.");
  /** @param {Event} event */
  function leave(event) {
    event.preventDefault();
    if (!unsaved()) return dialog.close();
    const run = async () => dialog.close();
    openDialog({ title: "Discard your changes?", body, confirm: "Discard", cancel: "Keep editing", danger: true, run });
  }
  // Browsers don't let a page refuse the event `cancel` twice in a row.
  dialog.onkeydown = (event) => void (event.key === "Escape" && !event.isComposing && leave(event));
  dialog.oncancel = (event) => void (event.target === dialog && event.cancelable && leave(event));
  addEventListener("beforeunload", (event) => void (unsaved() && event.preventDefault()), { signal });
  return leave;
}

/**
 * A modal dialog that runs one action. Its `signal` aborts when it closes.
 * @param {DialogOptions} options
 * @returns {Dialog}
 */
export function openDialog({ title, blocked, cancel = "Cancel", unsaved = () => false, wide, ...first }) {
  const [id, opener, lifetime] = [newId(), document.activeElement, new AbortController()];
  const outcome = h("div", { class: "dialog-outcome stack" });
  const [firstBody, laterBody] = [first.body, null].map((body) => h("div", { class: "dialog-body stack" }, body));
  const main = h("button", { type: "submit", disabled: Boolean(blocked) });
  const back = button("Back", () => show(first), { class: "back" });
  const head = h("h2", { id, tabindex: -1 }, title);
  const say = (/** @type {string} */ text) => replace(outcome, h("p", { class: "muted", role: "status" }, text));
  /** @type {Step} */
  let step = first;
  /** @param {Step} next */
  function show(next) {
    const isFirst = (step = next) === first;
    [firstBody.hidden, back.hidden] = [!isFirst, isFirst];
    replace(laterBody, !isFirst && step.body);
    replace(outcome, blocked && notice("info", blocked));
    Object.assign(main, {
      textContent: step.confirm,
      hidden: !step.confirm,
      className: step.danger ? "danger" : "primary",
    });
    // Not on a button, so that a second Enter confirms nothing.
    /** @type {HTMLElement} */ ((isFirst && firstBody.querySelector("[autofocus]")) || head).focus();
  }
  async function submit() {
    if (main.ariaDisabled) return;
    [main.ariaDisabled, back.disabled] = ["true", true];
    say("Working…");
    try {
      const next = await step.run?.();
      if (!next) return dialog.close();
      show(next);
    } catch (error) {
      // If the dialog was closed meanwhile, the failure must still be seen.
      if (!dialog.open && !(error instanceof DOMException && error.name === "AbortError")) reportFailure(error);
      replace(outcome, failure(error));
    }
    back.disabled = false;
    setTimeout(() => (main.ariaDisabled = null), DOUBLE_CLICK_MS);
  }
  /** @param {Event} event */
  function onkeydown(event) {
    if (!(event instanceof KeyboardEvent) || event.key !== "Enter" || !(event.ctrlKey || event.metaKey)) return;
    event.preventDefault();
    if (!main.hidden && !event.repeat) main.click();
  }
  const onclose = () => {
    lifetime.abort();
    dialog.remove();
    if (!opener?.isConnected && !document.querySelector("dialog[open]")) find("h1").focus();
  };
  const dialog = h("dialog", { "aria-labelledby": id, class: wide && "wide", onclose });
  const foot = h("div", { class: "dialog-foot" }, back, button(cancel, guard(dialog, unsaved, lifetime.signal)), main);
  dialog.append(
    form(
      submit,
      { onkeydown, oninput: () => outcome.querySelector("[role=alert]")?.remove() },
      head,
      firstBody,
      laterBody,
      outcome,
      foot,
    ),
  );
  // An earlier result would be taken for this dialog's. One that offers an action stays.
  document.querySelector(".toast:not(:has(button + button))")?.remove();
  document.body.append(dialog);
  dialog.showModal();
  show(first);
  return { signal: lifetime.signal, main, close: () => dialog.close(), say };
}
