// Who keeps this member busy, what it holds for whom, and its slow requests.

import { call, session } from "../lib/api.js";
import { escaped, fromBase64 } from "../lib/bytes.js";
import { count, dateTime, figure, latency, size, span } from "../lib/format.js";
import { prefixHref } from "../lib/route.js";
import { h } from "../ui/dom.js";
import { live } from "../ui/live.js";
import { badge, card, command, empty, figures, heading, keyLink, meter, muted, notice, table } from "../ui/parts.js";
import { rangeLink } from "../ui/ranges.js";

/** @import { Bytes } from "../lib/bytes.js" */
/** @import { Page } from "../lib/route.js" */
/** @import { Holding, Load, Responses, SlowRequest } from "../lib/types.js" */
/** @import { Child } from "../ui/dom.js" */
/** @import { Column } from "../ui/parts.js" */

const ROWS = 10;

/** @param {string} path */
const methodName = (path) => path.split("/").at(-1);

/** @param {string} name @param {string | undefined} address */
const caller = (name, address) => (address?.includes(name) ? address : [name, address && muted(` ${address}`)]);

/** @type {Column<SlowRequest>[]} */
const SLOW_COLUMNS = [
  ["Time", (row) => h("time", { class: "muted" }, dateTime(Number(row.time_ms ?? 0)))],
  ["Took", (row) => latency(Number(row.duration_us ?? 0) / 1e6), "number"],
  ["Call", (row) => methodName(row.method ?? "")],
  [
    "Keys",
    ({ key, range_end }) =>
      key && (range_end ? rangeLink({ key: fromBase64(key), end: fromBase64(range_end) }) : keyLink(fromBase64(key))),
    "wide",
  ],
  ["Caller", (row) => caller(row.caller ?? "", row.address), "wide"],
  ["Sent", (row) => size(row.sent_bytes), "number"],
  ["Result", ({ code = "OK" }) => (code === "OK" ? code : badge("bad", code))],
];

/** @type {Column<Holding>[]} */
const HOLDING_COLUMNS = [
  ["Caller", (row) => row.caller, "wide"],
  ["Memory", (row) => size(row.memory_bytes), "number"],
  ["Connections", (row) => count(row.connections), "number"],
  ["Open calls", (row) => count(row.calls), "number"],
  ["Watchers", (row) => count(row.watchers), "number"],
  ["Leases", (row) => count(row.leases), "number"],
  ["Waiting requests", (row) => count(row.waiting_requests), "number"],
];

/** @param {Responses["v3/quorate/top"]} top */
function view(top) {
  const { window_ms, total = {}, callers = [], prefixes = [], methods = [] } = top;
  const { holdings = [], slow_requests: slow = [] } = top;
  const seconds = Number(window_ms ?? 0) / 1000;
  const rate = (/** @type {string | undefined} */ amount) => (seconds ? Number(amount ?? 0) / seconds : 0);
  const mean = (/** @type {Load} */ load) => latency(Number(load.duration_us ?? 0) / 1e6 / Number(load.calls ?? 1));
  const share = (/** @type {Load} */ load) => Number(load.duration_us ?? 0) / Number(total.duration_us ?? 1);
  /**
   * @param {string} title
   * @param {string} subject
   * @param {Load[]} rows
   * @param {(name: Bytes, load: Load) => Child} label
   */
  function loads(title, subject, rows, label) {
    /** @type {Column<Load>[]} */
    const columns = [
      [subject, (load) => label(fromBase64(load.name), load), "wide"],
      [
        "Share of time",
        (load) => h("span", { class: "metered" }, meter(share(load)), `${Math.round(100 * share(load))} %`),
      ],
      ["Calls/s", (load) => figure(rate(load.calls)), "number"],
      ["Errors/s", (load) => figure(rate(load.errors)), "number"],
      ["Mean time", mean, "number"],
      ["Received/s", (load) => size(rate(load.received_bytes)), "number"],
      ["Sent/s", (load) => size(rate(load.sent_bytes)), "number"],
    ];
    const list = table(title, columns, rows, (load) => load.name ?? "");
    list.className = "loads";
    const none = Number(total.calls) ? "No call named a key in this time" : "No calls in this time";
    return card(title, rows.length >= ROWS && `the first ${rows.length}`, rows.length ? list : empty(none));
  }
  return [
    !seconds && notice("info", "The member counts only while somebody looks. The first figures come in a moment."),
    figures([
      ["Calls a second", figure(rate(total.calls)), `${count(total.calls)} in the last ${span(seconds)}`],
      ["Errors a second", figure(rate(total.errors))],
      ["Mean time", mean(total)],
      ["Received", `${size(rate(total.received_bytes))}/s`],
      ["Sent", `${size(rate(total.sent_bytes))}/s`],
    ]),
    loads("Heaviest callers", "Caller", callers, (name, load) => caller(escaped(name), load.address)),
    loads("Heaviest prefixes", "Prefix", prefixes, (name) =>
      name === "(others)" ? name : h("a", { class: "key", href: prefixHref(name) }, escaped(name) || "(all keys)"),
    ),
    loads("Heaviest calls", "Call", methods, (name) => methodName(escaped(name))),
    card(
      "Held now",
      holdings.length < ROWS ? "the most memory first" : `the ${holdings.length} with the most memory`,
      table("Held now", HOLDING_COLUMNS, holdings, (row) => row.caller ?? ""),
    ),
    card(
      "Slow requests",
      slow.length < ROWS ? "the newest first" : `the newest ${slow.length}`,
      slow.length ? table("Slow requests", SLOW_COLUMNS, slow) : empty("No request was slow"),
    ),
    command("etcdctl top"),
  ];
}

/** @param {Page} page */
export function render(page) {
  page.root.append(
    heading("Activity", `Who keeps member ${session.member_name} busy now. Each member counts its own clients.`),
  );
  return live(page, 2000, async (signal) => view(await call("v3/quorate/top", { limit: ROWS }, signal)), "the role root")
    .ready;
}
