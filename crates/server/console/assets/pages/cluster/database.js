// Compaction, defragmentation, snapshots and alarms.

import { call, session } from "../../lib/api.js";
import { count, parseRevision, size } from "../../lib/format.js";
import { memberName } from "../../lib/members.js";
import { endpoint } from "../../lib/shell.js";
import { h, update } from "../../ui/dom.js";
import { field, input } from "../../ui/forms.js";
import { command } from "../../ui/parts.js";
import { NEEDS_ROOT, openTask, steps } from "./work.js";

/** @import { Member, Overview } from "../../lib/types.js" */

/** By default some history stays, so that watchers that are a little behind can go on. */
const REVISIONS_KEPT = 1000;

/** @param {Overview} overview */
export function compact({ revision, compact_revision }) {
  const isShort = revision - REVISIONS_KEPT <= Math.max(1, compact_revision);
  const suggested = isShort ? "" : String(revision - REVISIONS_KEPT);
  const [target, equivalent] = [input(suggested, { required: true, inputmode: "numeric" }), h("div")];
  function showCommand() {
    const digits = target.value.replace(/[\s,_]/g, "");
    update(equivalent, command(`etcdctl compaction ${/^\d+$/.test(digits) ? digits : "REVISION"}`));
  }
  target.oninput = showCommand;
  showCommand();
  const body = [
    h(
      "p",
      {},
      "Every key keeps its present value. Older values and deleted keys from before the revision are gone for good, on all members, and watchers that are further behind must start again.",
    ),
    field("Keep the history from revision", target, {
      hint:
        `The store has revisions ${count(Math.max(1, compact_revision))} to ${count(revision)}. ` +
        (isShort ? "So few rarely need a compaction." : `The suggestion keeps the last ${count(REVISIONS_KEPT)}.`),
    }),
    equivalent,
  ];
  const run = async () => {
    const chosen = parseRevision(target.value);
    await call("v3/kv/compaction", { revision: String(chosen) });
    return `Compacted the history before revision ${count(chosen)}.`;
  };
  openTask({ title: "Compact the history", body, confirm: "Compact", danger: true, run });
}

/** @param {Member} member */
export function defragment(member) {
  const { id, db_size, db_size_in_use, client_urls } = member;
  const gain =
    db_size === null || db_size_in_use === null
      ? ""
      : ` That frees about ${size(Math.max(0, db_size - db_size_in_use))} of ${size(db_size)}.`;
  const text = `This gives the unused space in the member's database file back to the file system.${gain} Its clients may have to wait meanwhile, so do one member at a time.`;
  const run = async () => {
    await call("api/defragment", { member_id: id });
    return `Defragmented ${memberName(member)}.`;
  };
  openTask({
    title: `Defragment ${memberName(member)}`,
    body: [h("p", {}, text), command(`etcdctl defrag${endpoint(client_urls)}`)],
    confirm: "Defragment",
    run,
  });
}

/** @param {Overview} overview */
export function downloadSnapshot({ members }) {
  const bytes = members.find((member) => member.is_self)?.db_size;
  const text = `The file${bytes ? ` has about ${size(bytes)} and` : ""} contains every value and the hashes of all passwords. Keep it safe, and on another machine.`;
  const body = steps([
    {
      title: `Download it from ${session.member_name}`,
      content: [h("p", {}, text), command(`etcdctl snapshot save backup.db${endpoint(session.client_urls)}`)],
    },
    { title: "Check the file", content: command("etcdutl snapshot status backup.db --write-out=table") },
  ]);
  const run = async () => {
    const { url, file_name } = await call("api/snapshot");
    h("a", { href: url, download: file_name }).click();
    return `The download of ${file_name} has started.`;
  };
  openTask({
    title: "Download a snapshot",
    body,
    confirm: "Download",
    blocked: session.admin ? null : NEEDS_ROOT,
    run,
  });
}

/** @param {Overview} overview */
export function disarm({ alarms }) {
  const names = [...new Set(alarms.map(({ alarm }) => alarm))].join(" and ");
  const body = [
    h("p", {}, `This lifts ${names}. Fix the cause first, as the overview describes. Otherwise the alarm comes back.`),
    command("etcdctl alarm disarm"),
  ];
  const run = async () => {
    for (const { member_id, alarm } of alarms)
      await call("v3/maintenance/alarm", { action: "DEACTIVATE", memberID: member_id, alarm });
    return "Lifted the alarms.";
  };
  openTask({ title: "Lift the alarms", body, confirm: "Lift alarms", run });
}
