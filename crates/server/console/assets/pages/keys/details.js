// The details of a key or of a folder. Failures are part of what is shown.

import { Code, hasCode } from "../../lib/api.js";
import { escaped, prefixRange, singleKey, toArray } from "../../lib/bytes.js";
import { count, parseRevision, plural, size } from "../../lib/format.js";
import { href, prefixHref } from "../../lib/route.js";
import { etcdctl, onRange } from "../../lib/shell.js";
import { mayWrite, readKey, readRange } from "../../lib/store.js";
import { preview } from "../../lib/values.js";
import { h } from "../../ui/dom.js";
import { button, command, compact, empty, failure, leaseLink, muted, notice, table } from "../../ui/parts.js";
import { keyText } from "../../ui/ranges.js";
import { valueView } from "../../ui/value.js";
import { editKey } from "./change.js";
import { deleteRange, restoreRange } from "./delete.js";
import { historyView } from "./history.js";

/** @import { Bytes } from "../../lib/bytes.js" */
/** @import { Entry } from "../../lib/store.js" */
/** @import { Child } from "../../ui/dom.js" */
/** @import { Column } from "../../ui/parts.js" */
/** @import { Context } from "./index.js" */

/** Values can be large, so few are read for a glance. */
const FIRST_KEYS = 10;

/** @param {Child} title @param {Child[]} actions */
const head = (title, ...actions) =>
  h("div", { class: "card-head" }, h("h2", { tabindex: -1 }, title), h("div", { class: "actions" }, actions));

/** @param {Child[]} content */
const body = (...content) => h("div", { class: "card-body stack" }, content);

/** @param {string} label @param {string} address */
const linkButton = (label, address) => h("a", { class: "button small", href: address }, label);

/** @param {Bytes} prefix @param {Context} context @param {AbortSignal} signal @returns {Promise<Child>} */
export async function folderDetails(prefix, context, signal) {
  const [range, title] = [prefixRange(prefix), prefix ? keyText(prefix) : "All keys"];
  const hint = h("p", {}, "Choose a key in the tree to see its value and its history.");
  const [watch, usage] = [
    linkButton("Watch", href("watch", { key: escaped(prefix) })),
    linkButton("Usage", href("usage", { prefix: escaped(prefix) })),
  ];
  if (!prefix) return [head(title), empty("No key is selected", hint)];
  try {
    const { entries, count: total } = await readRange(range, { limit: FIRST_KEYS }, signal);
    const undo =
      mayWrite(prefix) &&
      button("Bring back", () => restoreRange(range, null, context), {
        class: "small",
        "aria-label": "Bring back deleted keys",
      });
    const remove =
      total > 0 &&
      mayWrite(prefix) &&
      button("Delete all", () => deleteRange(range, context), { class: "small risky" });
    /** @type {Column<Entry>[]} */
    const columns = [
      [
        "Key",
        ({ key }) =>
          h("a", { class: "key", href: context.link({ key: escaped(key) }) }, escaped(key.slice(prefix.length) || key)),
        "wide",
      ],
      ["Value", ({ value }) => h("span", { class: "key muted" }, preview(value)), "brief"],
      ["Size", ({ value }) => size(value.length), "number"],
    ];
    const summary = muted(
      total > entries.length
        ? `The first ${entries.length} of ${plural(total, "key")} under this prefix.`
        : `${plural(total, "key")} under this prefix.`,
    );
    return [
      head(title, linkButton("Show only these", prefixHref(prefix)), watch, usage, undo, remove),
      total > 0 && compact(table("First keys", columns, entries)),
      body(summary, command(onRange("get --keys-only", range))),
    ];
  } catch (error) {
    return [head(title), hasCode(error, Code.DENIED) ? empty("No key is selected", hint) : body(failure(error))];
  }
}

/**
 * @param {Bytes} key
 * @param {URLSearchParams} params
 * @param {Context} context
 * @param {AbortSignal} signal
 * @returns {Promise<Child>}
 */
export async function keyDetails(key, params, context, signal) {
  const [name, onHistory, revision] = [escaped(key), params.get("tab") === "history", params.get("rev")];
  const back = h("a", { class: "back", href: context.link({}) }, "Back to the tree");
  try {
    const entry = await readKey(key, 0, signal);
    const writable = entry !== null && mayWrite(key);
    const content = onHistory
      ? historyView(key, entry, context, signal)
      : revision
        ? oldValue(key, revision, signal)
        : presentValue(entry);
    /** @param {string} label @param {string | undefined} tab @param {boolean} current */
    const tabLink = (label, tab, current) =>
      h("a", { href: context.link({ key: name, tab }), "aria-current": current && "true" }, label);
    return [
      head(
        keyText(key),
        linkButton("Watch", href("watch", { key: name, match: "key" })),
        entry && button("Download", () => download(entry), { class: "small" }),
        writable && button("Edit", () => editKey(key, entry, context), { class: "small" }),
        writable &&
          button("Delete", () => deleteRange(singleKey(key), context, entry.modified), { class: "small risky" }),
      ),
      body(
        back,
        h("div", { class: "tabs" }, tabLink("Value", undefined, !onHistory), tabLink("History", "history", onHistory)),
        await content.catch(failure),
      ),
    ];
  } catch (error) {
    return [head(keyText(key)), body(back, failure(error))];
  }
}

/** @param {Entry | null} entry @returns {Promise<Child>} */
async function presentValue(entry) {
  if (!entry)
    return empty(
      "This key does not exist",
      h("p", {}, "If it was deleted, its history shows what it held and can bring it back."),
    );
  return [facts(entry), await valueView(entry.value), command(etcdctl("get", entry.key))];
}

/** @param {Bytes} key @param {string} text @param {AbortSignal} signal @returns {Promise<Child>} */
async function oldValue(key, text, signal) {
  const revision = parseRevision(text);
  const entry = await readKey(key, revision, signal);
  if (!entry) return empty(`This key did not exist at revision ${count(revision)}`);
  const past = notice("info", `This is the value at revision ${count(revision)}.`);
  return [past, facts(entry), await valueView(entry.value), command(etcdctl(`get --rev=${revision}`, key))];
}

/** @param {Entry} entry */
function facts({ value, version, created, modified, lease }) {
  /** @type {[string, Child][]} */
  const items = [
    ["Size", size(value.length)],
    ["Version", count(version)],
    ["Changed at revision", count(modified)],
    ["Created at revision", count(created)],
    ["Lease", lease === "0" ? "None" : leaseLink(lease)],
  ];
  return h(
    "dl",
    { class: "facts" },
    items.map(([label, content]) => h("div", {}, h("dt", {}, label), h("dd", {}, content))),
  );
}

/** @param {Entry} entry */
function download({ key, value }) {
  const url = URL.createObjectURL(new Blob([toArray(value)], { type: "application/octet-stream" }));
  h("a", {
    href: url,
    download:
      key
        .replace(/[^\w.-]+/g, "_")
        .replace(/^[_.]+/, "")
        .slice(-100) || "value",
  }).click();
  setTimeout(() => URL.revokeObjectURL(url), 10_000);
}
