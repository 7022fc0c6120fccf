// Work on the cluster: its members, and the care of its database.

import { session } from "../../lib/api.js";
import { count, size } from "../../lib/format.js";
import { observe } from "../../lib/monitor.js";
import { memberName, quorum } from "../../lib/members.js";
import { h, update } from "../../ui/dom.js";
import { live } from "../../ui/live.js";
import { COLUMNS } from "../../ui/members.js";
import { button, card, heading, muted, notice, table } from "../../ui/parts.js";
import { autopilot } from "./autopilot.js";
import { compact, defragment, disarm, downloadSnapshot } from "./database.js";
import { addMember, finishJoining } from "./join.js";
import { moveLeader, removeMember } from "./members.js";
import { whyNot } from "./work.js";

/** @import { Page } from "../../lib/route.js" */
/** @import { Member, Overview } from "../../lib/types.js" */
/** @import { Child } from "../../ui/dom.js" */
/** @import { Column } from "../../ui/parts.js" */

/** @param {Member} member @param {Overview} overview */
function actions(member, overview) {
  /** @param {string} label @param {(member: Member, overview: Overview) => void} open */
  const action = (label, open, style = "") =>
    button(label, () => open(member, overview), {
      class: `small ${style}`,
      "aria-label": `${label} ${memberName(member)}`,
      "data-key": label,
    });
  return h(
    "div",
    { class: "actions" },
    member.role === "learner" && action("Promote", finishJoining),
    member.role === "follower" && member.reachable && action("Make leader", moveLeader),
    member.reachable && action("Defragment", defragment),
    overview.members.length > 1 && action("Remove", removeMember, "risky"),
  );
}

/** @param {Overview} overview */
function members(overview) {
  const { voters, needed, up } = quorum(overview.members);
  const margin =
    up > needed ? `can lose ${up - needed}` : up === needed ? "cannot lose any" : `${needed} are needed`;
  /** @type {Column<Member>[]} */
  const columns = [
    COLUMNS.name,
    COLUMNS.role,
    COLUMNS.state,
    COLUMNS.peers,
    ["Database size", ({ db_size }) => (db_size === null ? muted("–") : size(db_size)), "number"],
    ["In use", ({ db_size_in_use }) => (db_size_in_use === null ? muted("–") : size(db_size_in_use)), "number"],
    ["Actions", (member) => actions(member, overview), "buttons"],
  ];
  return card(
    "Members",
    `${up} of ${voters} voting members up, ${margin}`,
    table("Members", columns, overview.members, ({ id }) => id),
  );
}

/** @param {string} title @param {string} text @param {Child} action */
const task = (title, text, action) =>
  h(
    "section",
    { class: "card task" },
    h("div", { class: "card-head" }, h("h2", {}, title)),
    h("div", { class: "card-body" }, h("p", {}, text), h("div", {}, action)),
  );

/** @param {Overview} overview */
function tasks(overview) {
  const { revision, compact_revision, alarms } = overview;
  const history = `The store keeps revisions ${count(Math.max(1, compact_revision))} to ${count(revision)}. Compacting drops old ones and frees their space.`;
  const raised = [...new Set(alarms.map(({ alarm }) => alarm))].join(" and ");
  return h(
    "div",
    { class: "columns" },
    task(
      "History",
      history,
      button("Compact", () => compact(overview)),
    ),
    task(
      "Backup",
      "A snapshot is one file with all keys, leases and users. A new cluster can be restored from it.",
      button("Download snapshot", () => downloadSnapshot(overview)),
    ),
    raised &&
      task(
        "Alarms",
        `${raised} restricts the cluster until it is lifted.`,
        button("Lift alarms", () => disarm(overview)),
      ),
  );
}

/** @param {Page} page */
export async function render(page) {
  const { root, signal } = page;
  const content = h("div", { class: "stack" });
  const add = button("Add member", addMember, { class: session.write && session.admin ? "primary" : undefined });
  root.append(
    heading("Cluster", "Each task shows its steps and its etcdctl command before anything happens.", add),
    content,
  );
  live(page, 3000, autopilot, "a login");
  await observe(signal, (overview) =>
    update(content, whyNot() && notice("info", whyNot()), members(overview), tasks(overview)),
  );
}
