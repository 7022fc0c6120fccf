// Services, their instances, and what their health checks have found.

import { call } from "../lib/api.js";
import { escaped, fromBase64 } from "../lib/bytes.js";
import { count, dateTime, plural } from "../lib/format.js";
import { href } from "../lib/route.js";
import { quoteText } from "../lib/shell.js";
import { h, update } from "../ui/dom.js";
import { field, input } from "../ui/forms.js";
import { live } from "../ui/live.js";
import { badge, card, command, empty, heading, mono, muted, notice, pager, table } from "../ui/parts.js";

/** @import { Page } from "../lib/route.js" */
/** @import { Responses, ServiceInstance } from "../lib/types.js" */
/** @import { Column } from "../ui/parts.js" */
/** @typedef {{start: number, turn: (start: number) => void}} Paging */

/** No further page is read beyond this many instances. */
const INSTANCES_MAX = 5000;
const ROWS_MAX = 200;
const CHANGES_MAX = 20;
const STATUSES = ["critical", "unchecked", "pending", "maintenance", "passing"];

/** @param {string} status @param {string} [label] */
const statusBadge = (status, label = status) =>
  badge(status === "passing" ? "ok" : status === "critical" ? "bad" : status === "unchecked" ? "warn" : "plain", label);

/** @param {string} service @param {AbortSignal} signal */
async function read(service, signal) {
  /** @type {Required<Responses["v3/quorate/service/list"]>} */
  const all = { instances: [], invalid_keys: [], next: "" };
  do {
    const page = await call("v3/quorate/service/list", { service, after: all.next, last_results: service !== "" }, signal);
    all.instances.push(...(page.instances ?? []));
    all.invalid_keys.push(...(page.invalid_keys ?? []));
    all.next = page.next ?? "";
  } while (all.next && all.instances.length + all.invalid_keys.length < INSTANCES_MAX);
  return all;
}

/**
 * @template Row
 * @param {string} label
 * @param {Column<Row>[]} columns
 * @param {Row[]} rows
 * @param {(row: Row) => string} key
 * @param {Paging} paging
 */
function pagedTable(label, columns, rows, key, paging) {
  const start = paging.start < rows.length ? paging.start : 0;
  return [pager(start, ROWS_MAX, rows.length, paging.turn), table(label, columns, rows.slice(start, start + ROWS_MAX), key)];
}

/** @param {ServiceInstance} instance */
const addressOf = ({ address, port }) => (address.includes(":") ? `[${address}]:${port}` : `${address}:${port}`);

/** @param {ServiceInstance[]} instances @param {string} filter Each of its words must occur. */
function matching(instances, filter) {
  const words = filter.toLowerCase().split(/\s+/);
  return instances.filter((each) => {
    const text = [each.service, each.id, addressOf(each), each.status, ...(each.tags ?? [])].join(" ").toLowerCase();
    return words.every((word) => text.includes(word));
  });
}

/** @param {ServiceInstance} instance */
function statusCell({ status, maintenance_reason, changes }) {
  const note = status === "unchecked" ? `was ${changes?.[0].status}` : maintenance_reason;
  return [statusBadge(status), note && h("div", {}, note)];
}

/** @param {ServiceInstance[]} instances @param {Paging} paging */
function servicesCard(instances, paging) {
  /** @type {Map<string, Map<string, number>>} */
  const services = new Map();
  for (const { service, status } of instances) {
    const counts = services.get(service) ?? new Map();
    services.set(service, counts.set(status, (counts.get(status) ?? 0) + 1));
  }
  const badges = (/** @type {Map<string, number>} */ counts) =>
    STATUSES.filter((each) => counts.has(each)).map((each) => statusBadge(each, `${count(counts.get(each))} ${each}`));
  /** @type {Column<[string, Map<string, number>]>[]} */
  const columns = [
    ["Service", ([name]) => h("a", { class: "key", href: href("services", { name }) }, name), "wide"],
    ["Instances", ([, counts]) => h("div", { class: "badges" }, badges(counts))],
  ];
  const rows = [...services].sort(([, a], [, b]) => Number(b.has("critical")) - Number(a.has("critical")));
  const list = pagedTable("Services", columns, rows, ([name]) => name, paging);
  return card("Services", plural(rows.length, "service"), list);
}

/**
 * If no member has a newer result, that of the last change is shown. Its time says how old it is.
 * @param {ServiceInstance} instance
 */
function lastOutput({ last_result, changes }) {
  const result = last_result ?? changes?.[0];
  return result ? [h("div", {}, result.output), muted(dateTime(Number(result.time_ms ?? 0)))] : muted("None");
}

/** @param {string} name @param {ServiceInstance[]} instances @param {Paging} paging */
function instancesCard(name, instances, paging) {
  /** @type {Column<ServiceInstance>[]} */
  const columns = [
    ["ID", ({ id }) => h("span", { class: "key" }, id)],
    ["Address", (instance) => mono(addressOf(instance))],
    ["Status", statusCell],
    ["Tags", ({ tags }) => tags?.join(", ") ?? muted("None"), "wide"],
    ["Check", ({ check }) => (check ? mono(check.target) : muted("None")), "wide"],
    ["Last output", lastOutput, "wide"],
  ];
  const rows = [...instances].sort((a, b) => STATUSES.indexOf(a.status) - STATUSES.indexOf(b.status));
  const list = pagedTable("Instances", columns, rows, ({ id }) => id, paging);
  return card(name, plural(rows.length, "instance"), list);
}

/** @param {ServiceInstance[]} instances */
function changesCard(instances) {
  const changes = instances.flatMap(({ service, id, changes = [] }) => changes.map((each) => ({ service, id, ...each })));
  changes.sort((a, b) => Number(b.time_ms ?? 0) - Number(a.time_ms ?? 0));
  /** @type {Column<(typeof changes)[number]>[]} */
  const columns = [
    ["Time", ({ time_ms }) => dateTime(Number(time_ms ?? 0))],
    ["Instance", ({ service, id }) => h("span", { class: "key" }, `${service}/${id}`)],
    ["Became", ({ status }) => statusBadge(status)],
    ["Output", ({ output }) => output, "wide"],
  ];
  const list = table("Recent changes", columns, changes.slice(0, CHANGES_MAX));
  const extent = changes.length > CHANGES_MAX ? `the newest ${CHANGES_MAX}` : "the newest first";
  return changes.length > 0 && card("Recent changes", extent, list);
}

/** @param {string} name @param {Awaited<ReturnType<typeof read>>} all @param {string} filter @param {Paging} paging */
function view(name, { instances, invalid_keys, next }, filter, paging) {
  const shown = matching(instances, filter);
  const [invalid] = invalid_keys;
  const hint = [
    h("p", {}, "Instances that you may read appear here. To register one:"),
    command("etcdctl service register NAME HOST:PORT"),
  ];
  return [
    invalid &&
      notice(
        "warn",
        h("strong", {}, `Ignored: ${plural(invalid_keys.length, "key")}. `),
        mono(escaped(fromBase64(invalid.key))),
        `: ${invalid.error}`,
      ),
    instances.some(({ status }) => status === "unchecked") &&
      notice(
        "warn",
        h("strong", {}, "Nobody refreshes the results of checks. "),
        "Clients still get the instances that were passing. The overview says why.",
      ),
    next && notice("info", `This page and its filter cover only the first ${count(instances.length)} instances.`),
    shown.length < instances.length && muted(`The filter leaves ${count(shown.length)} of ${plural(instances.length, "instance")}.`),
    instances.length
      ? shown.length > 0 && [
          name ? instancesCard(name, shown, paging) : servicesCard(shown, paging),
          changesCard(shown),
          command(name ? `etcdctl service get ${quoteText(name)}` : "etcdctl service list"),
        ]
      : h("div", { class: "card" }, empty("No instances", hint)),
  ];
}

/** @param {Page} page */
export function render(page) {
  const name = page.params.get("name") ?? "";
  const back = name && h("a", { class: "button", href: href("services") }, "All services");
  const filter = input("", { placeholder: "name, address, tag or status", oninput: () => turn(0) });
  page.root.append(
    heading("Services", "Registered instances and their health.", back),
    h("div", { class: "toolbar", role: "search" }, field("Filter", filter)),
  );
  /** @type {Awaited<ReturnType<typeof read>> | undefined} */
  let all;
  let start = 0;
  const draw = () => all && view(name, all, filter.value, { start, turn });
  /** @param {number} to @returns {void} */
  function turn(to) {
    start = to;
    if (all) update(list.content, draw());
  }
  /** @param {AbortSignal} signal */
  async function refresh(signal) {
    all = await read(name, signal);
    return draw();
  }
  const list = live(page, 3000, refresh, "permission to read the keys of this service");
  return list.ready;
}
