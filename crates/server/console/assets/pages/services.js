// Services, their instances, and what their health checks have found.

import { call } from "../lib/api.js";
import { escaped, fromBase64 } from "../lib/bytes.js";
import { count, dateTime, plural } from "../lib/format.js";
import { href } from "../lib/route.js";
import { quoteText } from "../lib/shell.js";
import { h } from "../ui/dom.js";
import { live } from "../ui/live.js";
import { badge, card, command, empty, heading, mono, muted, notice, table } from "../ui/parts.js";

/** @import { Page } from "../lib/route.js" */
/** @import { Responses, ServiceInstance } from "../lib/types.js" */
/** @import { Column } from "../ui/parts.js" */

/** No further page is read beyond so many instances. */
const INSTANCES_MAX = 5000;
const ROWS_MAX = 200;
const CHANGES_MAX = 20;
const STATUSES = ["critical", "pending", "maintenance", "passing"];

/** @param {string} status @param {string} [label] */
const statusBadge = (status, label = status) =>
  badge(status === "passing" ? "ok" : status === "critical" ? "bad" : "plain", label);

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

/** @param {number} total @param {string} noun */
const amount = (total, noun) => plural(total, noun) + (total > ROWS_MAX ? `; ${ROWS_MAX} are shown, failures first` : "");

/** @param {ServiceInstance[]} instances */
function servicesCard(instances) {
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
  const list = table("Services", columns, rows.slice(0, ROWS_MAX), ([name]) => name);
  return card("Services", amount(rows.length, "service"), list);
}

/**
 * If no member has a newer result, that of the last change is shown. Its time says how old it is.
 * @param {ServiceInstance} instance
 */
function lastOutput({ last_result, changes }) {
  const result = last_result ?? changes?.[0];
  return result ? [h("div", {}, result.output), muted(dateTime(Number(result.time_ms ?? 0)))] : muted("None");
}

/** @param {string} name @param {ServiceInstance[]} instances */
function instancesCard(name, instances) {
  /** @type {Column<ServiceInstance>[]} */
  const columns = [
    ["ID", ({ id }) => h("span", { class: "key" }, id)],
    ["Address", ({ address, port }) => mono(address.includes(":") ? `[${address}]:${port}` : `${address}:${port}`)],
    ["Status", ({ status, maintenance_reason }) => [statusBadge(status), maintenance_reason && h("div", {}, maintenance_reason)]],
    ["Tags", ({ tags }) => tags?.join(", ") ?? muted("None"), "wide"],
    ["Check", ({ check }) => (check ? mono(check.target) : muted("None")), "wide"],
    ["Last output", lastOutput, "wide"],
  ];
  const rows = [...instances].sort((a, b) => STATUSES.indexOf(a.status) - STATUSES.indexOf(b.status));
  const list = table("Instances", columns, rows.slice(0, ROWS_MAX), ({ id }) => id);
  return card(name, amount(rows.length, "instance"), list);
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
  return changes.length > 0 && card("Recent changes", "the newest first", list);
}

/** @param {string} name @param {Awaited<ReturnType<typeof read>>} all */
function view(name, { instances, invalid_keys, next }) {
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
    next && notice("info", `This page covers only the first ${count(instances.length)} instances.`),
    instances.length
      ? [
          name ? instancesCard(name, instances) : servicesCard(instances),
          changesCard(instances),
          command(name ? `etcdctl service get ${quoteText(name)}` : "etcdctl service list"),
        ]
      : h("div", { class: "card" }, empty("No instances", hint)),
  ];
}

/** @param {Page} page */
export function render(page) {
  const name = page.params.get("name") ?? "";
  const back = name && h("a", { class: "button", href: href("services") }, "All services");
  page.root.append(heading("Services", "Registered instances and their health.", back));
  const refresh = async (/** @type {AbortSignal} */ signal) => view(name, await read(name, signal));
  return live(page, 3000, refresh, "permission to read the keys of this service").ready;
}
