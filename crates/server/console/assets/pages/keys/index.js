// The page of keys: search, tree, and the details of what is selected. The address holds all three.

import { Code, hasCode, session } from "../../lib/api.js";
import { escaped, parseEscaped, prefixRange } from "../../lib/bytes.js";
import { plural } from "../../lib/format.js";
import { latestOnly } from "../../lib/poll.js";
import { currentRoute, go, href } from "../../lib/route.js";
import { mayWrite, readableRanges } from "../../lib/store.js";
import { h, replace } from "../../ui/dom.js";
import { field, input, keyIn, toolbar } from "../../ui/forms.js";
import { button, empty, failure, heading, muted } from "../../ui/parts.js";
import { rangeHref, rangeLink } from "../../ui/ranges.js";
import { deleted, edit } from "./actions.js";
import { folderDetails, keyDetails } from "./details.js";
import { KeyTree } from "./tree.js";

/** @import { Bytes } from "../../lib/bytes.js" */
/** @import { Page } from "../../lib/route.js" */
/** @import { Scope, Selection } from "./tree.js" */

/**
 * What the details need from the page.
 * @typedef {object} Context
 * @property {(params: Record<string, string | undefined>) => string} link The address of another selection in the same
 *   search.
 * @property {(key?: Bytes, isFolder?: boolean) => void} changed Reads everything again, and shows `key` if there is one.
 */

const SCOPE_PARAMS = ["prefix", "from", "end", "sep"];
/** The tree follows the fields after so long a pause in typing. */
const TYPING_MS = 200;

/** @param {URLSearchParams} params @param {string} name */
const bytesParam = (params, name) => (params.has(name) ? parseEscaped(params.get(name) ?? "") : null);

/**
 * A user who may not read everything starts where they may.
 * @param {URLSearchParams} params
 * @returns {Scope}
 */
function scopeOf(params) {
  const key = bytesParam(params, "key") ?? bytesParam(params, "folder") ?? "";
  const ranges = readableRanges().filter(({ end }) => end !== "");
  const home = ranges.findLast((range) => range.key <= key) ?? ranges.at(0) ?? prefixRange("");
  const source = SCOPE_PARAMS.some((name) => params.has(name))
    ? params
    : new URLSearchParams(rangeHref(home).split("?")[1]);
  const [prefix, from, end, separator] = SCOPE_PARAMS.map((name) => bytesParam(source, name));
  return { prefix: prefix ?? "", from: from ?? "", end, separator: separator ?? "/" };
}

/** @param {Scope} scope */
const scopeParams = ({ prefix, from, end, separator }) => ({
  prefix: escaped(prefix),
  from: from ? escaped(from) : undefined,
  end: end === null ? undefined : escaped(end),
  sep: separator === "/" ? undefined : escaped(separator),
});

/** @param {URLSearchParams} params @returns {Selection | null} */
function selectionOf(params) {
  const [key, folder] = [bytesParam(params, "key"), bytesParam(params, "folder")];
  return key ? { key, folder: false } : folder ? { key: folder, folder: true } : null;
}

/** @param {AbortSignal} signal */
function searchForm(signal) {
  const [prefix, from, separator] = [
    input("", { placeholder: "type to filter" }),
    input("", { placeholder: "the first" }),
    input("/", { placeholder: "none" }),
  ];
  let timer = 0;
  const stopTimer = () => {
    clearTimeout(timer);
    timer = 0;
  };
  /** @param {(address: string) => void} open */
  function search(open) {
    stopTimer();
    open(href("keys", scopeParams({ prefix: keyIn(prefix), from: keyIn(from), end: null, separator: keyIn(separator) })));
  }
  const element = toolbar(
    "Show",
    () => search(go),
    field("Prefix", prefix),
    field("From key", from),
    field("Separator", separator, { style: "short" }),
  );
  element.role = "search";
  element.oninput = () => {
    stopTimer();
    // The browser's history gets no entry for each letter.
    timer = setTimeout(() => search((address) => location.replace(address)), TYPING_MS);
  };
  signal.addEventListener("abort", stopTimer);
  /** Leaves alone what is being typed, such as half of an escape. @param {HTMLInputElement} control @param {Bytes} bytes */
  function set(control, bytes) {
    if (!timer && keyIn(control) !== bytes) control.value = escaped(bytes);
  }
  /** @param {Scope} scope */
  function show(scope) {
    set(prefix, scope.prefix);
    set(from, scope.from);
    set(separator, scope.separator);
  }
  return { element, show };
}

function rights() {
  const ranges = readableRanges();
  return h(
    "div",
    { class: "badges" },
    muted(ranges.length ? "You may read:" : "None of your roles may read any key."),
    ranges.map(rangeLink),
  );
}

/**
 * What stands in place of a tree without rows.
 * @param {KeyTree} tree
 * @param {Scope} scope
 * @param {Context} context
 */
function withoutRows({ root }, { prefix, from }, context) {
  if (hasCode(root?.error, Code.DENIED))
    return empty("Permission denied", h("p", {}, "None of your roles may read all keys under this prefix."));
  if (root?.error) return h("div", { class: "card-body" }, failure(root.error));
  if (root?.items.length) return null;
  if (!prefix || from)
    return empty("No keys", h("p", {}, from ? "Nothing comes at or after this key." : "The store is empty."));
  const look = button("Look for deleted keys", () => deleted(prefixRange(prefix), context), { class: "link" });
  return empty("No keys", h("p", {}, look));
}

/** The key up to and including its last separator. @param {string} key @param {string} separator */
function folderOf(key, separator) {
  const cut = key.lastIndexOf(separator);
  return cut < 0 ? "" : key.slice(0, cut + separator.length);
}

/** @param {Page} page */
export async function render(page) {
  const search = searchForm(page.signal);
  const [total, rows, message] = [h("div", { class: "aside" }), h("div"), h("div")];
  const details = h("section", { class: "card details", "aria-label": "Details" });
  const [nextTreeSignal, nextDetailsSignal] = [latestOnly(page.signal), latestOnly(page.signal)];
  let scope = scopeOf(page.params);
  /** @type {{tree: KeyTree, ready: Promise<void>} | null} */
  let shown = null;

  /** @type {Context} */
  const context = {
    link: (params) => href("keys", { ...scopeParams(scope), ...params }),
    changed(key, isFolder) {
      if (page.signal.aborted || !shown) return;
      shown.ready = shown.tree.reload();
      if (key === undefined) return go(location.hash);
      const selection = { [isFolder ? "folder" : "key"]: escaped(key) };
      go(key.startsWith(scope.prefix) ? context.link(selection) : href("keys", selection));
    },
  };

  /** @param {URLSearchParams} params */
  async function show(params) {
    const [signal, selection, wanted] = [nextDetailsSignal(), selectionOf(params), scopeOf(params)];
    if (!shown || JSON.stringify(wanted) !== JSON.stringify(scope)) {
      search.show((scope = wanted));
      const tree = new KeyTree(scope, nextTreeSignal(), ({ key, folder }) =>
        go(context.link({ [folder ? "folder" : "key"]: escaped(key) })),
      );
      shown = { tree, ready: tree.open() };
    } else if (!selection) shown.ready = shown.tree.reload();
    const { tree, ready } = shown;
    const loading =
      selection && !selection.folder
        ? keyDetails(selection.key, params, context, signal)
        : folderDetails(selection?.key ?? scope.prefix, context, signal);
    await ready;
    if (signal.aborted) return;
    if (!tree.element.isConnected) replace(rows, tree.element);
    replace(total, tree.root && !tree.root.error && plural(tree.root.count, "key"));
    replace(message, withoutRows(tree, scope, context));
    const [content] = await Promise.all([loading, tree.select(selection)]);
    if (signal.aborted) return;
    const focused = document.activeElement;
    replace(details, content);
    page.root.classList.toggle("key-chosen", selection?.folder === false);
    // The link that was followed is gone, or on a phone the tree has made way.
    if (focused instanceof HTMLElement && !focused.offsetParent && !document.querySelector("dialog"))
      details.querySelector("h2")?.focus({ preventScroll: true });
  }

  function create() {
    const selection = selectionOf(currentRoute().params);
    const beside = selection && !selection.folder && scope.separator ? folderOf(selection.key, scope.separator) : null;
    return edit(beside ?? selection?.key ?? scope.prefix, null, context);
  }

  const actions = [
    button("Refresh", () => context.changed()),
    mayWrite() && button("New key", create, { class: "primary" }),
  ];
  const treeCard = h(
    "section",
    { class: "card" },
    h("div", { class: "card-head" }, h("h2", {}, "Tree"), total),
    rows,
    message,
  );
  const description = !session.write && "Changes need etcd --console-write.";
  const top = heading("Keys", description, actions);
  const finder = h("div", { class: "finder" }, top, search.element, !session.admin && rights(), treeCard);
  replace(page.root, h("div", { class: "browser" }, finder, details));
  page.onParams = show;
  await show(page.params);
}
