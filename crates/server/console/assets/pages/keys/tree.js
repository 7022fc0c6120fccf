// The tree of keys. Each open folder holds one page of its children, so the tree stays small in any store.

import { call, explain } from "../../lib/api.js";
import { escaped, fromBase64, toBase64 } from "../../lib/bytes.js";
import { count, plural, size } from "../../lib/format.js";
import { readRange } from "../../lib/store.js";
import { h, update } from "../../ui/dom.js";
import { muted, spoken } from "../../ui/parts.js";

/** @import { Bytes } from "../../lib/bytes.js" */
/**
 * @typedef {{prefix: Bytes, from: Bytes, end: Bytes | null, separator: Bytes}} Scope With `end`, the keys from `from`
 *   to it as a flat list.
 */
/** @typedef {{key: Bytes, folder: boolean}} Selection */
/** @typedef {Selection & {count?: number, size?: number}} Item */
/**
 * @typedef {{starts: Bytes[], items: Item[], next: Bytes | null, count: number, error?: unknown}} Level `starts` has
 *   the first key of each page so far.
 */
/** @typedef {{id: string, depth: number, element: HTMLElement, activate: () => unknown, folder?: Bytes}} Row */

const PAGE = 100;

/** @param {Selection} item */
const idOf = ({ key, folder }) => `${folder ? "folder" : "key"} ${toBase64(key)}`;

export class KeyTree {
  element = h("ul", { class: "tree", role: "tree", "aria-label": "Keys" });
  /** The open folders by their prefix. @type {Map<Bytes, Level>} */
  #levels = new Map();
  /** @type {Row[]} */
  #rows = [];
  #selected = "";
  /** The row that the tab key reaches. */
  #current = "";
  #scope;
  #signal;
  #onSelect;

  /** @param {Scope} scope @param {AbortSignal} signal @param {(selection: Selection) => void} onSelect */
  constructor(scope, signal, onSelect) {
    this.#scope = scope;
    this.#signal = signal;
    this.#onSelect = onSelect;
    this.element.onkeydown = (event) => this.#onKey(event);
  }

  get root() {
    return this.#levels.get(this.#scope.prefix);
  }

  async open() {
    await this.#expand(this.#scope.prefix);
    this.#draw();
  }

  /** Reads the open folders again. */
  async reload() {
    await Promise.all([...this.#levels].map(([prefix, level]) => this.#load(prefix, level.starts)));
    this.#draw();
  }

  /** Marks a row, and opens the folders and pages that lead to it. @param {Selection | null} selection */
  async select(selection) {
    this.#selected = selection ? idOf(selection) : "";
    if (selection && this.#scope.end === null && selection.key.startsWith(this.#scope.prefix))
      await this.#reveal(this.#scope.prefix, selection);
    this.#current = this.#selected || this.#current;
    this.#draw();
    const row = this.element.querySelector("[aria-selected=true]")?.getBoundingClientRect();
    const frame = this.element.getBoundingClientRect();
    if (row && (row.top < frame.top || row.bottom > frame.bottom))
      this.element.scrollTop += row.top - frame.top - frame.height / 3;
  }

  /** @param {Bytes} prefix @param {Selection} target */
  async #reveal(prefix, target) {
    const { separator } = this.#scope;
    const cut = separator ? target.key.indexOf(separator, prefix.length) : -1;
    const child = cut < 0 ? target.key : target.key.slice(0, cut + separator.length);
    const level = this.#levels.get(prefix) ?? (await this.#load(prefix, [this.#firstKey(prefix)]));
    const onOtherPage =
      (level.next !== null && child >= level.next) || (level.starts.length > 1 && child < (level.starts.at(-1) ?? ""));
    if (onOtherPage && child >= level.starts[0])
      await this.#load(prefix, [...level.starts.filter((start) => start < child), child]);
    const exists = this.#levels.get(prefix)?.items.some((item) => item.folder && item.key === child);
    if (cut >= 0 && exists && !(target.folder && child === target.key)) await this.#reveal(child, target);
  }

  /** @param {Bytes} prefix */
  #firstKey(prefix) {
    return this.#scope.from > prefix ? this.#scope.from : prefix;
  }

  /** Also opens a folder's only child, since there is nothing to choose. @param {Bytes} prefix */
  async #expand(prefix) {
    const { items } = await this.#load(prefix, [this.#firstKey(prefix)]);
    if (items.length === 1 && items[0].folder) await this.#expand(items[0].key);
  }

  /** @param {Bytes} prefix @param {Bytes[]} starts @returns {Promise<Level>} */
  async #load(prefix, starts) {
    const page = await this.#readPage(prefix, starts.at(-1) ?? "").catch((error) => ({
      items: [],
      next: null,
      count: 0,
      error,
    }));
    const level = { starts, ...page };
    this.#levels.set(prefix, level);
    return level;
  }

  /** @param {Bytes} prefix @param {Bytes} from */
  async #readPage(prefix, from) {
    const { end, separator } = this.#scope;
    if (end !== null) {
      const { entries, count: left } = await readRange(
        { key: from || "\0", end },
        { limit: PAGE + 1, keys_only: true },
        this.#signal,
      );
      return {
        items: entries.slice(0, PAGE).map(({ key }) => ({ key, folder: false })),
        next: entries.at(PAGE)?.key ?? null,
        count: left,
      };
    }
    const request = { prefix: toBase64(prefix), separator: toBase64(separator), from: toBase64(from), limit: PAGE };
    const { children, next, count: total } = await call("api/children", request, this.#signal);
    return {
      items: children.map((child) => ({ ...child, key: fromBase64(child.key) })),
      next: next === null ? null : fromBase64(next),
      count: total,
    };
  }

  /** Closes what is open below a folder. @param {Bytes} prefix */
  #closeBelow(prefix) {
    for (const open of this.#levels.keys()) if (open !== prefix && open.startsWith(prefix)) this.#levels.delete(open);
  }

  /** @param {Bytes} prefix */
  async #toggle(prefix) {
    this.#closeBelow(prefix);
    if (!this.#levels.delete(prefix)) await this.#expand(prefix);
    this.#draw();
  }

  /** @param {Bytes} prefix @param {Bytes[]} starts */
  async #turn(prefix, starts) {
    this.#closeBelow(prefix);
    const first = (await this.#load(prefix, starts)).items.at(0);
    this.#draw();
    if (first) this.#focus(idOf(first));
  }

  /** @param {Bytes} prefix @param {number} depth @returns {Row[]} */
  #rowsOf(prefix, depth) {
    const level = this.#levels.get(prefix);
    if (!level) return [];
    const { starts, items, next, error } = level;
    /** @param {string} label @param {Bytes[]} to @returns {Row} */
    const turn = (label, to) => ({
      id: `${label} ${toBase64(prefix)}`,
      depth,
      element: h("li", { class: "turn" }, h("span", {}, label)),
      activate: () => this.#turn(prefix, to),
    });
    return [
      ...(starts.length > 1 ? [turn(starts.length > 2 ? "Previous page" : "First page", starts.slice(0, -1))] : []),
      ...items.flatMap((item) => [
        this.#itemRow(item, prefix, depth),
        ...(item.folder ? this.#rowsOf(item.key, depth + 1) : []),
      ]),
      ...(next === null ? [] : [turn("Next page", [...starts, next])]),
      ...(error && depth > 0 ? [turn(`${explain(error)} Try again`, starts)] : []),
    ];
  }

  /** @param {Item} item @param {Bytes} prefix @param {number} depth @returns {Row} */
  #itemRow(item, prefix, depth) {
    const { separator } = this.#scope;
    // A prefix that was typed may end in the middle of a name.
    const cut = separator && this.#scope.end === null ? prefix.lastIndexOf(separator) : -1;
    const name = item.key.slice(cut < 0 ? 0 : cut + separator.length);
    const label = name ? h("span", { class: "key" }, escaped(name)) : h("em", {}, "(empty name)");
    const amount = item.folder
      ? muted(count(item.count), spoken(plural(item.count, "key").replace(/^\S+/, "")))
      : item.size !== undefined && muted(size(item.size));
    const element = h("li", { "aria-expanded": item.folder && String(this.#levels.has(item.key)) }, label, " ", amount);
    const activate = async () => {
      if (item.folder) await this.#toggle(item.key);
      this.#onSelect(item);
    };
    return { id: idOf(item), depth, element, activate, folder: item.folder ? item.key : undefined };
  }

  #draw() {
    this.#rows = this.#rowsOf(this.#scope.prefix, 0);
    if (!this.#rows.some((row) => row.id === this.#current)) this.#current = this.#rows[0]?.id ?? "";
    for (const { id, depth, element, activate } of this.#rows) {
      Object.assign(element, {
        role: "treeitem",
        ariaLevel: depth + 1,
        ariaSelected: id === this.#selected,
        tabIndex: id === this.#current ? 0 : -1,
      });
      element.dataset.key = id;
      element.onclick = () => {
        this.#focus(id);
        return activate();
      };
    }
    update(
      this.element,
      this.#rows.map((row) => row.element),
    );
    // The content policy allows styles through this interface, but not as attributes, which `update` would copy.
    this.element
      .querySelectorAll("li")
      .forEach((element, i) => element.style.setProperty("--level", String(this.#rows[i].depth)));
    this.element.hidden = !this.#rows.length;
  }

  /** @param {string | undefined} id */
  #focus(id) {
    if (id === undefined) return;
    this.#current = id;
    for (const element of this.element.querySelectorAll("li")) {
      element.tabIndex = element.dataset.key === id ? 0 : -1;
      if (element.dataset.key === id) element.focus();
    }
  }

  /** The keys of ARIA's tree pattern. @param {KeyboardEvent} event */
  #onKey(event) {
    const rows = this.#rows;
    const at = rows.findIndex((row) => event.target instanceof HTMLElement && row.id === event.target.dataset.key);
    if (at < 0 || event.altKey || event.ctrlKey || event.metaKey) return;
    const { folder, depth, activate } = rows[at];
    const isOpen = folder !== undefined && this.#levels.has(folder);
    /** @type {Record<string, (() => unknown) | undefined>} */
    const actions = {
      ArrowDown: () => this.#focus(rows[at + 1]?.id),
      ArrowUp: () => this.#focus(rows[at - 1]?.id),
      ArrowRight: () => (isOpen ? this.#focus(rows[at + 1]?.id) : folder !== undefined && this.#toggle(folder)),
      ArrowLeft: () =>
        isOpen ? this.#toggle(folder) : this.#focus(rows.findLast((row, i) => i < at && row.depth < depth)?.id),
      Home: () => this.#focus(rows[0].id),
      End: () => this.#focus(rows.at(-1)?.id),
      Enter: activate,
      " ": activate,
    };
    if (actions[event.key]) event.preventDefault();
    actions[event.key]?.();
  }
}
