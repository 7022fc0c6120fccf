// Locks and elections. Each participant puts the key NAME/LEASE with its lease, and the oldest key wins.

import { Code, call, hasCode, mapCalls } from "../lib/api.js";
import { escaped, fromBase64, parseEscaped, prefixRange } from "../lib/bytes.js";
import { count, plural } from "../lib/format.js";
import { go, href } from "../lib/route.js";
import { onRange } from "../lib/shell.js";
import { readRange } from "../lib/store.js";
import { preview } from "../lib/values.js";
import { h } from "../ui/dom.js";
import { field, input, toolbar } from "../ui/forms.js";
import { live } from "../ui/live.js";
import { badge, card, command, empty, heading, keyLink, leaseLink, muted, pager, table } from "../ui/parts.js";

/** @import { Bytes } from "../lib/bytes.js" */
/** @import { Page } from "../lib/route.js" */
/** @import { Entry } from "../lib/store.js" */
/** @import { Column } from "../ui/parts.js" */

const INTERVAL_MS = 3000;
const NAMES_PAGE = 10;
const QUEUE_SHOWN = 50;
/** The server sorts all keys under a name at each reading. */
const QUEUE_MAX = 10_000;

/**
 * `null` if nobody takes part.
 * @param {Bytes} name
 * @param {AbortSignal} signal
 */
async function queueCard(name, signal) {
  const range = prefixRange(`${name}/`);
  const { count: total } = await readRange(range, { count_only: true }, signal);
  if (total > QUEUE_MAX)
    return card(escaped(name), null, empty(`${plural(total, "key")} are too many to show as a queue`));
  const { entries } = await readRange(
    range,
    { sort_target: "CREATE", sort_order: "ASCEND", limit: QUEUE_SHOWN },
    signal,
  );
  if (!entries.length) return null;
  // Candidates put a value, those who lock do not.
  const election = entries.some(({ value }) => value !== "");
  const place = (/** @type {Entry} */ entry) =>
    entry === entries[0]
      ? badge("ok", election ? "Leader" : "Holder")
      : muted(`Waiting, no. ${entries.indexOf(entry)}`);
  /** @type {Column<Entry>[]} */
  const columns = [
    ["Place", place],
    ["Lease", ({ lease }) => (lease === "0" ? badge("warn", "None: never ends") : leaseLink(lease))],
    ["Since revision", ({ created }) => count(created), "number"],
    election
      ? ["Value", ({ value }) => h("span", { class: "key" }, preview(value)), "wide"]
      : ["Key", ({ key }) => keyLink(key), "wide"],
  ];
  const list = table(`Queue of ${escaped(name)}`, columns, entries, ({ key }) => escaped(key));
  list.className = "queue";
  const waiting = `${count(Math.max(0, total - 1))} waiting${total > QUEUE_SHOWN ? `, ${QUEUE_SHOWN - 1} shown` : ""}`;
  return card(escaped(name) || "(empty name)", [waiting, badge("plain", election ? "Election" : "Lock")], list);
}

/** @param {Page} page @param {Bytes} name */
function oneQueue(page, name) {
  const free = () => card(escaped(name), null, empty("Nobody holds this lock or takes part in this election"));
  const equivalent = () => command(onRange("get --sort-by=CREATE", prefixRange(`${name}/`)));
  return live(
    page,
    INTERVAL_MS,
    async (signal) => [(await queueCard(name, signal)) ?? free(), equivalent()],
    "permission to read the keys under this name",
  ).ready;
}

/** @param {Page} page */
function allQueues(page) {
  let start = 0;
  const view = live(
    page,
    INTERVAL_MS,
    async (signal) => {
      const readNames = () => call("api/locks", { start, limit: NAMES_PAGE }, signal);
      let found = await readNames();
      if (start > 0 && start >= found.count) {
        start = 0;
        found = await readNames();
      }
      const cards = await mapCalls(found.names.map(fromBase64), (name) =>
        queueCard(name, signal).catch((error) => {
          if (!hasCode(error, Code.DENIED)) throw error;
          return card(escaped(name), null, empty("None of your roles may read this queue"));
        }),
      );
      const none = empty(
        "No locks or elections",
        h("p", {}, "They appear here while a client holds one or waits for it. To try one:"),
        command("etcdctl lock example"),
      );
      return [
        cards.some(Boolean) ? cards : h("div", { class: "card" }, none),
        pager(start, NAMES_PAGE, found.count, (to) => ((start = to), void view.refresh())),
      ];
    },
    "permission to read the keys of all leases",
  );
  return view.ready;
}

/** @param {Page} page */
export async function render(page) {
  const wanted = page.params.get("name");
  const name = input(wanted ?? "", { placeholder: "all locks and elections" });
  const lookUp = () => go(href("locks", { name: name.value.trim() || undefined }));
  page.root.append(
    heading("Locks and elections", "Who holds each, and who waits for it. Enter a name to see only that one."),
    toolbar("Show", lookUp, field("Name", name)),
  );
  await (wanted ? oneQueue(page, parseEscaped(wanted).replace(/\/$/, "")) : allQueues(page));
}
