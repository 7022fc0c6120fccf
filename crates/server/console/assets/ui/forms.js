// Fields, forms and dialogs.

import { parseEscaped } from "../lib/bytes.js";
import { find, h, replace } from "./dom.js";
import { button, failure, notice, reportFailure } from "./parts.js";

/** @import { Attributes, Child } from "./dom.js" */

/** After a failure the main button may mean something else, which the second half of a double click must not do. */
const DOUBLE_CLICK_MS = 500;

let lastId = 0;
const newId = () => `id-${++lastId}`;

/** Nothing that is typed here is prose, so the browser must not correct it. */
export const VERBATIM = { autocomplete: "off", autocapitalize: "off", autocorrect: "off", spellcheck: "false" };

export const ESCAPES_HINT = "Write other bytes as \\n, \\t or \\xff, and a backslash as \\\\.";

/** @param {string} value @param {Attributes} [attributes] */
export const input = (value, attributes) => h("input", { type: "text", value, ...VERBATIM, ...attributes });

/**
 * The key in a field. Blanks around it come from pasting; those that belong to a key are written `\x20`.
 * @param {HTMLInputElement} control
 */
export const keyIn = (control) => parseEscaped(control.value.trim());

/** @param {string} label @param {HTMLElement} control @param {{hint?: string, style?: "grow" | "short"}} [options] */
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
 * @typedef {object} DialogOptions
 * @property {string} title
 * @property {Child} body
 * @property {string} [confirm] The label of the main button, if there is one.
 * @property {() => Promise<unknown>} [run] If it throws, the dialog stays open and shows the error.
 * @property {boolean} [danger]
 * @property {string | null} [blocked] Why the action is not allowed.
 * @property {string} [cancel]
 */

/** A modal dialog that runs one action. Its `signal` aborts when it closes. @param {DialogOptions} options */
export function openDialog({ title, body, confirm, run, danger, blocked, cancel = "Cancel" }) {
  const [id, opener, lifetime] = [newId(), document.activeElement, new AbortController()];
  const outcome = h("div", { class: "dialog-outcome stack" }, blocked && notice("info", blocked));
  const main = h(
    "button",
    { type: "submit", class: danger ? "danger" : "primary", disabled: Boolean(blocked) },
    confirm,
  );
  const submit = async () => {
    if (main.ariaDisabled) return;
    main.ariaDisabled = "true";
    replace(outcome, h("p", { class: "muted", role: "status" }, "Working…"));
    try {
      await run?.();
      dialog.close();
    } catch (error) {
      // If the dialog was closed meanwhile, the failure must still be seen.
      if (!dialog.open) reportFailure(error);
      replace(outcome, failure(error));
      await new Promise((resolve) => setTimeout(resolve, DOUBLE_CLICK_MS));
    }
    main.ariaDisabled = null;
  };
  const onclose = () => {
    lifetime.abort();
    dialog.remove();
    if (!opener?.isConnected && !document.querySelector("dialog[open]")) find("h1").focus();
  };
  const head = h("h2", { id, tabindex: -1 }, title);
  const foot = h(
    "div",
    { class: "dialog-foot" },
    button(cancel, () => dialog.close()),
    confirm && main,
  );
  /** @type {HTMLDialogElement} */
  const dialog = h(
    "dialog",
    { "aria-labelledby": id, onclose },
    form(submit, {}, head, h("div", { class: "dialog-body stack" }, body), outcome, foot),
  );
  // An earlier result would be taken for this dialog's. One that offers an action stays.
  document.querySelector(".toast:not(:has(button + button))")?.remove();
  document.body.append(dialog);
  dialog.showModal();
  // Not on a button, so that a second Enter confirms nothing.
  (dialog.querySelector("[autofocus]") ? null : head)?.focus();
  return { signal: lifetime.signal, main, close: () => dialog.close() };
}
