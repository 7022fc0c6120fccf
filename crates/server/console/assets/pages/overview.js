// The first view: what is wrong, the members, and the load of this member.

import { session } from "../lib/api.js";
import { count, dateTime, figure, hexId, latency, plural, size, span } from "../lib/format.js";
import { cluster, observe } from "../lib/monitor.js";
import { CERTIFICATE_WARNING_MS } from "../lib/members.js";
import { h, update } from "../ui/dom.js";
import { COLUMNS } from "../ui/members.js";
import { badge, card, command, figures, heading, mono, notice, table } from "../ui/parts.js";
import { plot } from "../ui/plot.js";

/** @import { Page } from "../lib/route.js" */
/** @import { Overview } from "../lib/types.js" */
/** @import { Plot } from "../ui/plot.js" */

/** @type {Plot[]} */
const PLOTS = [
  {
    title: "Requests",
    unit: "a second",
    series: [
      ["reads", "Reads"],
      ["writes", "Writes"],
      ["failed", "Failed"],
    ],
    format: figure,
    least: 10,
    base: 1000,
  },
  {
    title: "Latency",
    unit: "99th percentile",
    series: [
      ["read", "Reads"],
      ["write", "Writes"],
    ],
    format: latency,
    least: 0.001,
    base: 1000,
  },
  {
    title: "Disk syncs",
    unit: "99th percentile",
    series: [
      ["wal_fsync", "Log"],
      ["backend_commit", "Database"],
    ],
    format: latency,
    least: 0.001,
    base: 1000,
  },
  {
    title: "Client traffic",
    unit: "a second",
    series: [
      ["sent_bytes", "Sent"],
      ["received_bytes", "Received"],
    ],
    format: size,
    least: 1024,
    base: 1024,
  },
];

/** @param {Page} page */
export async function render({ root, signal }) {
  const [description, content] = [h("span"), h("div", { class: "stack" })];
  root.append(heading("Overview", description), content);
  await observe(signal, (overview) => {
    const { name, id, role, state, version, lag, database } = COLUMNS;
    update(
      description,
      `Cluster ${hexId(overview.cluster_id)}, cluster version ${overview.cluster_version?.replace(/\.0$/, "") ?? "not yet agreed"}. ` +
        `This member runs Quorate ${overview.build.version} (commit ${overview.build.commit}).`,
    );
    update(
      content,
      problems(overview),
      totals(overview),
      card(
        "Members",
        h("a", { href: "#/cluster" }, "Manage"),
        table("Members", [name, id, role, state, version, lag, database], overview.members, (member) => member.id),
      ),
      h("p", { class: "muted" }, `The plots show only member ${session.member_name}, not the whole cluster.`),
      h(
        "div",
        { class: "plots", "data-key": "plots" },
        PLOTS.map((each) => plot(each, cluster.samples, overview.time_ms)),
      ),
      overview.certificates.length > 0 && certificates(overview),
    );
  });
}

/** @param {Overview} overview */
function problems({ diagnosis: { findings, unchecked } }) {
  const limits = unchecked.length > 0 && notice("info", h("strong", {}, "Not checked: "), unchecked.join("; "));
  if (!findings.length) {
    const words = " The cluster has a leader, every member answers, and there is no alarm.";
    const verdict = limits ? "No fault was found." : "All is well.";
    return !cluster.failure && [notice("ok", h("strong", {}, verdict), words), limits];
  }
  const items = findings.map(({ level, title, evidence, consequence, remedy, commands }) =>
    h(
      "li",
      { class: `notice ${level === "critical" ? "bad" : "warn"}` },
      h("strong", {}, title),
      h("p", {}, evidence),
      h("p", {}, `${consequence} ${remedy}`),
      commands.map((each) => command(each)),
    ),
  );
  return [h("ul", { class: "problems", "aria-label": "Problems" }, items), limits];
}

/** @param {Overview} overview */
function totals(overview) {
  const { voters, voters_up: up, failures_tolerated: margin } = overview.diagnosis;
  return figures([
    ["Voting members", `${up} of ${voters} up`, `survives ${plural(margin, "failure")}, raft term ${count(overview.term)}`],
    [
      "Revision",
      count(overview.revision),
      overview.compact_revision ? `history from ${count(overview.compact_revision)}` : "never compacted",
    ],
    ["Keys", count(overview.keys)],
    ["Leases", count(overview.leases)],
    ["Watchers", count(overview.watchers), "on this member"],
    ["Alarms", [...new Set(overview.alarms.map(({ alarm }) => alarm))].join(", ") || "None"],
  ]);
}

/** @param {Overview} overview */
function certificates({ certificates: rows, time_ms }) {
  /** @param {number} ms */
  const left = (ms) =>
    ms <= 0 ? badge("bad", "Ended") : ms < CERTIFICATE_WARNING_MS ? badge("warn", span(ms / 1000)) : span(ms / 1000);
  /** @type {import("../ui/parts.js").Column<typeof rows[number]>[]} */
  const columns = [
    ["Flag", (row) => mono(row.flag), "wide"],
    ["File", (row) => mono(row.path), "wide"],
    ["Subject", (row) => row.subject, "wide"],
    ["Ends", (row) => dateTime(row.not_after_ms)],
    ["Time left", (row) => left(row.not_after_ms - time_ms), "number"],
  ];
  return card("Certificates", "of this member", table("Certificates", columns, rows));
}
