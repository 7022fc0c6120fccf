// Moves the leader and removes members.

import { call } from "../../lib/api.js";
import { hexId } from "../../lib/format.js";
import { memberName, quorum } from "../../lib/members.js";
import { endpoint } from "../../lib/shell.js";
import { h } from "../../ui/dom.js";
import { field, input } from "../../ui/forms.js";
import { command, notice } from "../../ui/parts.js";
import { openTask, steps } from "./work.js";

/** @import { Member, Overview } from "../../lib/types.js" */

/** @param {Member} target @param {Overview} overview */
function moveCommand(target, { members }) {
  const leader = members.find(({ role }) => role === "leader");
  return command(`etcdctl move-leader ${hexId(target.id)}${endpoint(leader?.client_urls ?? [])}`);
}

/** @param {Member} target @param {Overview} overview */
export function moveLeader(target, overview) {
  const name = memberName(target);
  const body = [
    h("p", {}, `The leader brings ${name} up to date and hands over to it. Writes wait for a moment.`),
    moveCommand(target, overview),
  ];
  const run = async () => {
    await call("api/move-leader", { member_id: target.id });
    return `${name} is the leader now.`;
  };
  openTask({ title: `Make ${name} the leader`, body, confirm: "Move leader", run });
}

/** @param {Member[]} remaining */
function consequence(remaining) {
  const { voters, needed, up } = quorum(remaining);
  const state = `Afterwards ${up} of ${voters} voting members are up, and the cluster needs ${needed}.`;
  if (up > needed) return h("p", {}, `${state} It survives the failure of ${up - needed} more.`);
  return notice("warn", `${state} ${up < needed ? "It would stop working." : "It survives no further failure."}`);
}

/** @param {Member} member @param {Overview} overview */
export function removeMember(member, overview) {
  const name = memberName(member);
  const remaining = overview.members.filter(({ id }) => id !== member.id);
  const successor =
    member.role === "leader" ? remaining.find(({ role, reachable }) => role === "follower" && reachable) : undefined;
  const typed = input("", { required: true });
  const removal = [
    consequence(remaining),
    member.is_self && notice("warn", "This member serves the console, so this page loses its connection."),
    command(`etcdctl member remove ${hexId(member.id)}`),
  ];
  const list = steps([
    ...(successor
      ? [
          {
            title: `Make ${memberName(successor)} the leader, to avoid an election`,
            content: moveCommand(successor, overview),
          },
        ]
      : []),
    { title: `Remove ${name} from the cluster`, content: removal },
    {
      title: "Clean up its machine",
      content: h(
        "p",
        {},
        "The member stops by itself. Disable its service and delete its data directory: it can only come back as a new member.",
      ),
    },
  ]);
  async function run() {
    if (typed.value.trim() !== name) throw new Error(`Type ${name} to confirm.`);
    if (successor) await call("api/move-leader", { member_id: successor.id });
    await call("v3/cluster/member/remove", { ID: member.id });
    return `Removed ${name}.`;
  }
  openTask({
    title: `Remove ${name}`,
    body: [list, field(`Type ${name} to confirm`, typed)],
    confirm: "Remove",
    danger: true,
    run,
  });
}
