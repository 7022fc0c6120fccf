// The details of a key or of a folder. Failures are part of what is shown.

import { Code, call, hasCode } from "../../lib/api.js";
import { escaped, prefixRange, singleKey, toArray } from "../../lib/bytes.js";
import { count, parseRevision, plural, size, span } from "../../lib/format.js";
import { repeat } from "../../lib/poll.js";
import { href, prefixHref } from "../../lib/route.js";
import { etcdctl, onRange } from "../../lib/shell.js";
import { mayWrite, readKey, readRange } from "../../lib/store.js";
import { preview } from "../../lib/values.js";
import { h, update } from "../../ui/dom.js";
import { download } from "../../ui/download.js";
import { moreMenu } from "../../ui/menu.js";
import { button, command, compact, empty, failure, leaseLink, muted, notice, table } from "../../ui/parts.js";
import { keyText } from "../../ui/ranges.js";
import { valueView } from "../../ui/value.js";
import { copy, deleted, edit, exportFile, importFile } from "./actions.js";
import { deleteRange } from "./delete.js";
import { historyView } from "./history.js";

/** @import { Bytes } from "../../lib/bytes.js" */
/** @import { Entry } from "../../lib/store.js" */
/** @import { Child } from "../../ui/dom.js" */
/** @import { Column } from "../../ui/parts.js" */
/** @import { Context } from "./index.js" */

/** Values can be large, so few are read for a glance. */
const FIRST_KEYS = 10;
/** The time of a lease is read again and again, because its client may renew or revoke it. */
const LEASE_INTERVAL_MS = 4000;

/** @param {Child} title @param {Child[]} actions */
const head = (title, ...actions) =>
  h("div", { class: "card-head" }, h("h2", { tabindex: -1 }, title), h("div", { class: "actions" }, actions));

/** @param {Child[]} content */
const body = (...content) => h("div", { class: "card-body stack" }, content);

/** @param {string} label @param {string} address */
const linkButton = (label, address) => h("a", { class: "button small", href: address }, label);

/** @param {Bytes} prefix @param {boolean} hasKeys @param {Context} context */
function folderActions(prefix, hasKeys, context) {
  const [range, name] = [prefixRange(prefix), escaped(prefix)];
  const [isPart, writable] = [hasKeys && prefix !== "", mayWrite(range.key)];
  return [
    linkButton("Search", href("search", { prefix: name })),
    linkButton("Watch", href("watch", { key: name })),
    button("Deleted keys", () => deleted(range, context), { class: "small" }),
    moreMenu(
      isPart && h("a", { class: "button", href: prefixHref(prefix) }, "Show only these"),
      h("a", { class: "button", href: href("usage", { prefix: name }) }, "Usage"),
      hasKeys && button("Export", () => exportFile(range, prefix)),
      mayWrite() && button("Import", () => importFile(prefix, context)),
      isPart && mayWrite() && button("Copy", () => copy("Copy", range, context)),
      isPart && writable && button("Rename", () => copy("Rename", range, context)),
      isPart && writable && button("Delete all", () => deleteRange(range, context), { class: "risky" }),
    ),
  ];
}

/** @param {Bytes} prefix @param {Context} context @param {AbortSignal} signal @returns {Promise<Child>} */
export async function folderDetails(prefix, context, signal) {
  const [range, title] = [prefixRange(prefix), prefix ? keyText(prefix) : "All keys"];
  const hint = h("p", {}, "Choose a key in the tree to see its value and its history.");
  try {
    const { entries, count: total } = await readRange(
      range,
      prefix ? { limit: FIRST_KEYS } : { count_only: true },
      signal,
    );
    const top = head(title, folderActions(prefix, total > 0, context));
    if (!prefix) return [top, empty("No key is selected", hint)];
    // A prefix that somebody is typing may end within a name.
    const start = /[a-z\d\x80-\xff]$/i.test(prefix) ? 0 : prefix.length;
    /** @type {Column<Entry>[]} */
    const columns = [
      [
        "Key",
        ({ key }) => h("a", { class: "key", href: context.link({ key: escaped(key) }) }, escaped(key.slice(start) || key)),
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
      top,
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
        : presentValue(entry, signal);
    /** @param {string} label @param {string | undefined} tab @param {boolean} current */
    const tabLink = (label, tab, current) =>
      h("a", { href: context.link({ key: name, tab }), "aria-current": current && "true" }, label);
    return [
      head(
        keyText(key),
        linkButton("Watch", href("watch", { key: name, match: "key" })),
        writable && button("Edit", () => edit(key, entry, context), { class: "small" }),
        writable &&
          button("Delete", () => deleteRange(singleKey(key), context, entry.modified), { class: "small risky" }),
        entry &&
          moreMenu(
            button("Download the value", () => download(key, "", toArray(entry.value))),
            button("Export", () => exportFile(singleKey(key), key.slice(0, key.lastIndexOf("/") + 1))),
            mayWrite() && button("Copy", () => copy("Copy", singleKey(key), context)),
            writable && button("Rename", () => copy("Rename", singleKey(key), context)),
          ),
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

/** @param {Entry | null} entry @param {AbortSignal} signal @returns {Promise<Child>} */
async function presentValue(entry, signal) {
  if (!entry)
    return empty(
      "This key does not exist",
      h("p", {}, "If it was deleted, its history shows what it held and can bring it back."),
    );
  const list = facts(entry);
  if (entry.lease !== "0") list.append(fact("Expires in", countdown(entry.lease, signal)));
  return [await valueView(entry.value), list, command(etcdctl("get", entry.key))];
}

/** Only the leader knows the time, so the value does not wait for it. @param {string} lease @param {AbortSignal} signal */
function countdown(lease, signal) {
  const text = h("span", { role: "timer" }, "…");
  let [ends, readUntil, hasEnded] = [0, 0, false];
  async function step() {
    if (hasEnded) return;
    if (Date.now() >= Math.min(ends, readUntil)) {
      const found = await call("v3/lease/timetolive", { ID: lease }, signal, LEASE_INTERVAL_MS).catch(() => null);
      if (!found) return update(text, "Unknown");
      hasEnded = !found.grantedTTL;
      ends = Date.now() + 1000 * Number(found.TTL ?? 0);
      readUntil = Date.now() + LEASE_INTERVAL_MS;
    }
    update(text, hasEnded ? "The lease has ended" : span((ends - Date.now()) / 1000));
  }
  void step().then(() => repeat(1000, signal, step));
  return text;
}

/** @param {Bytes} key @param {string} text @param {AbortSignal} signal @returns {Promise<Child>} */
async function oldValue(key, text, signal) {
  const revision = parseRevision(text);
  const entry = await readKey(key, revision, signal);
  if (!entry) return empty(`This key did not exist at revision ${count(revision)}`);
  const past = notice("info", `This is the value at revision ${count(revision)}.`);
  return [past, await valueView(entry.value), facts(entry), command(etcdctl(`get --rev=${revision}`, key))];
}

/** @param {string} label @param {Child} content */
const fact = (label, content) => h("div", {}, h("dt", {}, label), h("dd", {}, content));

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
    items.map(([label, content]) => fact(label, content)),
  );
}
