// Keys, bytes, writes and watchers by prefix.

import { call } from "../lib/api.js";
import { asPrefix, escaped, fromBase64, parseEscaped, toBase64 } from "../lib/bytes.js";
import { count, figure, size } from "../lib/format.js";
import { QUOTA_WARNING } from "../lib/members.js";
import { go, href, prefixHref } from "../lib/route.js";
import { etcdctl } from "../lib/shell.js";
import { readableRanges } from "../lib/store.js";
import { h } from "../ui/dom.js";
import { field, input, toolbar } from "../ui/forms.js";
import { live } from "../ui/live.js";
import { badge, card, command, empty, figures, heading, meter, muted, table } from "../ui/parts.js";

/** @import { Page } from "../lib/route.js" */
/** @import { PrefixUsage, Responses } from "../lib/types.js" */
/** @import { Column } from "../ui/parts.js" */

const ROWS = 100;
const DEPTHS = ["1", "2", "3", "4", "5"];

/**
 * @param {string | undefined} used
 * @param {string | undefined} quota -1 stands for a quota of zero.
 * @param {(limit: number) => string} format
 */
function quotaUse(used, quota, format) {
  if (!quota) return null;
  const limit = Math.max(0, Number(quota));
  const fraction = limit ? Number(used ?? 0) / limit : 1;
  return badge(
    fraction >= 1 ? "bad" : fraction > QUOTA_WARNING ? "warn" : "plain",
    `${Math.floor(100 * fraction)} % of ${format(limit)}`,
  );
}

/** @param {PrefixUsage} row */
const quotas = (row) => [
  quotaUse(row.bytes, row.quota_bytes, size),
  quotaUse(row.keys, row.quota_keys, (limit) => `${count(limit)} keys`),
];

/** @param {Responses["v3/quorate/usage"]} usage @param {string} depth */
function view({ total = {}, prefixes = [], more, window_ms }, depth) {
  const writes = (/** @type {PrefixUsage} */ row) =>
    figure(window_ms ? (1000 * Number(row.writes ?? 0)) / Number(window_ms) : 0);
  const share = (/** @type {PrefixUsage} */ row) => Number(row.bytes ?? 0) / Number(total.bytes ?? 1);
  const name = (/** @type {PrefixUsage} */ row) => escaped(fromBase64(row.prefix));
  /** @type {Column<PrefixUsage>[]} */
  const columns = [
    ["Prefix", (row) => h("a", { class: "key", href: href("usage", { prefix: name(row), depth }) }, name(row)), "wide"],
    ["Share of size", (row) => h("span", { class: "metered" }, meter(share(row)), `${Math.round(100 * share(row))} %`)],
    ["Size", (row) => size(row.bytes), "number"],
    ["History", (row) => size(row.history_bytes), "number"],
    ["Keys", (row) => count(row.keys), "number"],
    ["Writes/s", writes, "number"],
    ["Watchers", (row) => count(row.watchers), "number"],
    ["Quota", (row) => (quotas(row).some(Boolean) ? h("div", { class: "badges" }, quotas(row)) : muted("None"))],
  ];
  const [sizeQuota, keyQuota] = quotas(total);
  const list = prefixes.length ? table("Prefixes", columns, prefixes, name) : empty("No prefixes below this one");
  return [
    figures([
      ["Size", size(total.bytes), sizeQuota ?? "without history"],
      ["History", size(total.history_bytes), "until the next compaction"],
      ["Keys", count(total.keys), keyQuota],
      ["Writes a second", writes(total)],
      ["Watchers", count(total.watchers), "on this member"],
    ]),
    card("Prefixes", more ? `the largest ${prefixes.length}` : "the largest first", list),
  ];
}

/** @param {Page} page */
export function render(page) {
  const home =
    readableRanges()
      .map(asPrefix)
      .find((prefix) => prefix !== null) ?? "";
  const prefix = parseEscaped(page.params.get("prefix") ?? escaped(home));
  const depth = DEPTHS.find((each) => each === page.params.get("depth")) ?? "2";
  const prefixField = input(escaped(prefix), { placeholder: "all keys" });
  const depthField = h(
    "select",
    {},
    DEPTHS.map((each) => h("option", { selected: each === depth }, each)),
  );
  const submit = () => go(href("usage", { prefix: prefixField.value.trim(), depth: depthField.value }));
  page.root.append(
    heading(
      "Usage",
      "Which prefixes take the space and the writes. Each includes those below it.",
      h("a", { class: "button", href: prefixHref(prefix) }, "Browse these keys"),
    ),
    toolbar("Show", submit, field("Prefix", prefixField), field("Depth", depthField, { style: "short" })),
  );
  const request = { prefix: toBase64(prefix), depth, limit: ROWS };
  const equivalent = () => command(etcdctl(`usage --depth=${depth}`, ...(prefix ? [prefix] : [])));
  return live(
    page,
    5000,
    async (signal) => [view(await call("v3/quorate/usage", request, signal), depth), equivalent()],
    "permission to read all keys under the prefix",
  ).ready;
}
