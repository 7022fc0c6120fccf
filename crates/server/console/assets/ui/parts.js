// The parts that pages are made of.

import { explain } from "../lib/api.js";
import { escaped } from "../lib/bytes.js";
import { count, hexId } from "../lib/format.js";
import { href, keyHref } from "../lib/route.js";
import { find, h, replace, svg } from "./dom.js";

/** @import { Bytes } from "../lib/bytes.js" */
/** @import { Attributes, Child } from "./dom.js" */
/** @typedef {"ok" | "warn" | "bad" | "info" | "plain"} Tone */

/** @param {string} title @param {Child} description @param {Child[]} actions */
export const heading = (title, description, ...actions) =>
  h(
    "div",
    { class: "heading" },
    h("div", {}, h("h1", { tabindex: -1 }, title), h("p", {}, description)),
    h("div", { class: "actions" }, actions),
  );

/** @param {string} title @param {Child} aside @param {Child[]} content */
export const card = (title, aside, ...content) =>
  h(
    "section",
    { class: "card", "data-key": title },
    h("div", { class: "card-head" }, h("h2", {}, title), h("div", { class: "aside" }, aside)),
    content,
  );

/** @param {Child} label @param {(event: Event) => unknown} onclick @param {Attributes} [attributes] */
export const button = (label, onclick, attributes) => h("button", { type: "button", onclick, ...attributes }, label);

/** @param {Tone} tone @param {Child} label */
export const badge = (tone, label) => h("span", { class: `badge ${tone}` }, label);

/** @param {Child[]} content */
export const muted = (...content) => h("span", { class: "muted" }, content);

/** @param {Child[]} content */
export const mono = (...content) => h("code", {}, content);

/** Text for screen readers only. @param {string} text */
export const spoken = (text) => h("span", { class: "spoken" }, text);

/** @param {Tone} tone @param {Child[]} content */
export const notice = (tone, ...content) =>
  h("div", { class: `notice ${tone}`, role: tone === "bad" ? "alert" : undefined, "data-key": tone }, content);

/** @param {unknown} error */
export const failure = (error) => notice("bad", explain(error));

/**
 * Stands where there is nothing to show.
 * @param {string} title
 * @param {Child[]} content
 */
export const empty = (title, ...content) => h("div", { class: "empty" }, h("p", {}, h("strong", {}, title)), content);

/** @param {Bytes} key */
export const keyLink = (key) => h("a", { href: keyHref(key), class: "key" }, escaped(key));

/** @param {string} id */
export const leaseLink = (id) => h("a", { href: href("leases", { id: hexId(id) }), class: "id" }, hexId(id));

/** Large figures in a row. @param {[label: string, value: Child, note?: Child][]} items */
export const figures = (items) =>
  h(
    "dl",
    { class: "figures" },
    items.map(([label, value, note]) =>
      h("div", {}, h("dt", {}, label), h("dd", {}, value), note && h("dd", { class: "note" }, note)),
    ),
  );

/**
 * A bar beside a figure that says the same.
 * @param {number} fraction
 * @param {Tone} [tone]
 */
export function meter(fraction, tone = "info") {
  const width = `${fraction > 0 ? Math.min(100, Math.max(2, 100 * fraction)).toFixed(1) : 0}%`;
  return svg("svg", { class: `meter ${tone}`, "aria-hidden": "true" }, svg("rect", { width, height: "100%" }));
}

/**
 * @template Row
 * @typedef {[title: string, cell: (row: Row) => Child, style?: "number" | "wide" | "brief" | "buttons"]} Column Text
 *   wraps in a wide column; a brief one takes
 *   the room that is left, and shows one line.
 */

/**
 * On a narrow screen, each row becomes a block in which every cell carries its title.
 * @template Row
 * @param {string} label
 * @param {Column<Row>[]} columns
 * @param {Row[]} rows
 * @param {(row: Row) => string} [key]
 */
export function table(label, columns, rows, key) {
  const head = columns.map(([title, , style]) =>
    h("th", { scope: "col", class: style }, style === "buttons" ? spoken(title) : title),
  );
  const cells = (/** @type {Row} */ row) =>
    columns.map(([title, cell, style]) => h("td", { class: style, "data-title": title }, cell(row)));
  const body = rows.map((row) => h("tr", { "data-key": key?.(row) }, cells(row)));
  return h("table", { "aria-label": label }, h("thead", {}, h("tr", {}, head)), h("tbody", {}, body));
}

/** Keeps the columns of a table that is narrow enough for any screen. @param {HTMLTableElement} element */
export const compact = (element) => Object.assign(element, { className: "compact" });

/**
 * Nothing if all fits on one page.
 * @param {number} start
 * @param {number} length
 * @param {number} total
 * @param {(start: number) => unknown} turn
 */
export function pager(start, length, total, turn) {
  if (total <= length) return null;
  /** @param {string} label @param {number} to */
  const step = (label, to) =>
    to < 0 || to >= total ? button(label, () => {}, { "aria-disabled": "true" }) : button(label, () => turn(to));
  const position = muted(`${count(start + 1)} to ${count(Math.min(total, start + length))} of ${count(total)}`);
  return h("div", { class: "pager" }, position, step("Previous", start - length), step("Next", start + length));
}

/**
 * One command to copy. Several in one box would all run, whatever the first one says.
 * @param {string | null} text `null` if no command can do it.
 */
export function command(text) {
  if (text === null)
    return h("p", { class: "muted" }, "A command line cannot name this key, because it contains a zero byte.");
  // A line must not break between the dashes of a flag and its name.
  const words = text.split(/(--[\w-]+)/).map((part, i) => (i % 2 ? h("span", {}, part) : part));
  // Further breaks would look like those that the command has, so it scrolls instead.
  const lines = { class: "lines", tabindex: 0, role: "group", "aria-label": "Command" };
  return h(
    "div",
    { class: "command" },
    h("pre", text.includes(" \\\n") ? lines : {}, words),
    button("Copy", copyCommand, { "aria-label": "Copy the command", class: "small" }),
  );
}

/** @param {Event} event */
async function copyCommand({ currentTarget: target }) {
  if (!(target instanceof HTMLElement) || !target.previousSibling) return;
  getSelection()?.selectAllChildren(target.previousSibling);
  try {
    await navigator.clipboard.writeText(target.previousSibling.textContent ?? "");
    target.textContent = "Copied";
  } catch {
    // Pages without TLS have no clipboard, except on localhost.
    target.textContent = document.execCommand("copy") ? "Copied" : "Selected";
  }
  setTimeout(() => (target.textContent = "Copy"), 1500);
}

/**
 * Tells the result of an action. It stays until it is closed, replaced, or the page is left.
 * @param {string} text
 * @param {Child} [action]
 */
export function report(text, action) {
  const place = find("#result");
  replace(
    place,
    h(
      "div",
      { class: "toast" },
      h("span", {}, text),
      action,
      button("Close", () => replace(place), { class: "small" }),
    ),
  );
}

/** @param {unknown} error */
export function reportFailure(error) {
  report(explain(error));
  find(".toast").classList.add("bad");
}
