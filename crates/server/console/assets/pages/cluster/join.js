// Adds a member in three steps: announce it as a learner, start it, promote it.

import { call, explain, session } from "../../lib/api.js";
import { count, hexId } from "../../lib/format.js";
import { observe, refresh } from "../../lib/monitor.js";
import { LAG_MAX, memberName } from "../../lib/members.js";
import { quoteText } from "../../lib/shell.js";
import { h, update } from "../../ui/dom.js";
import { field, input, openDialog } from "../../ui/forms.js";
import { command, notice } from "../../ui/parts.js";
import { openTask, steps, whyNot } from "./work.js";

/** @import { Member, Overview } from "../../lib/types.js" */

const TITLES = ["Announce it as a learner", "Start it", "Promote it"];

/** The cluster learns a name only when the member starts. @type {Map<string, string>} */
const plannedNames = new Map();

/** @param {string} text */
function parsePeerUrls(text) {
  const urls = text
    .split(/[\s,]+/)
    .filter(Boolean)
    .map((url) => url.replace(/\/$/, ""));
  const wrong = urls.find((url) => !/^(https?|unixs?):\/\/[^/]+:\d+$/.test(url));
  if (wrong !== undefined || !urls.length)
    throw new Error(
      `“${wrong ?? text}” is not a peer URL. It needs a scheme, a host and a port, such as https://10.0.0.4:2380.`,
    );
  return urls;
}

export function addMember() {
  const name = input("", { required: true, autofocus: true });
  const urls = input("", { required: true });
  const equivalent = h("div");
  /** @type {Overview | undefined} */
  let latest;
  const showCommand = () =>
    update(
      equivalent,
      command(
        `etcdctl member add ${quoteText(name.value.trim() || "NAME")} --learner --peer-urls=${quoteText(urls.value.trim() || "URL")}`,
      ),
    );
  async function run() {
    const planned = name.value.trim();
    if (!planned || /[,=]/.test(planned))
      throw new Error("A name must not be empty or contain a comma or an equals sign.");
    if (latest?.members.some((member) => member.name === planned))
      throw new Error(`A member named ${planned} exists already.`);
    const { member } = await call("v3/cluster/member/add", { peerURLs: parsePeerUrls(urls.value), isLearner: true });
    plannedNames.set(member.ID, planned);
    await refresh();
    dialog.close();
    await finishJoining({ id: member.ID });
  }
  const purpose = h(
    "p",
    { class: "muted" },
    "A learner copies the data but has no vote, so a mistake here cannot stop the cluster.",
  );
  const fields = [
    purpose,
    field("Name", name),
    field("Peer URL", urls, { hint: "Where the other members will reach it, such as https://10.0.0.4:2380." }),
    equivalent,
  ];
  const body = h(
    "div",
    { oninput: showCommand },
    steps(TITLES.map((title, i) => ({ title, content: i === 0 && fields }))),
  );
  const dialog = openDialog({ title: "Add a member", body, confirm: "Add as learner", blocked: whyNot(), run });
  showCommand();
  void observe(dialog.signal, (overview) => (latest = overview));
}

/** A member listens on addresses, not on names. @param {string} url */
const listenUrl = (url) =>
  url.replace(/^(https?:\/\/)(?!localhost:|[\d.]+:|\[)[^:]+/, (_, scheme) => `${scheme}0.0.0.0`);

/** @param {string | undefined} url */
function partsOf(url) {
  const [, scheme, host, port] = /^(https?):\/\/(.+):(\d+)$/.exec(url ?? "") ?? [];
  return host ? { scheme, host, port: Number(port) } : null;
}

/**
 * A client URL like this member's. On a machine that has a member already, the port moves as the peer port does.
 * @param {Member} joining
 * @param {Member[]} members
 */
function clientUrl(joining, members) {
  const own = members.find((member) => member.is_self);
  const [peer, ownPeer, ownClient] = [joining.peer_urls, own?.peer_urls, own?.client_urls].map((urls) =>
    partsOf(urls?.[0]),
  );
  if (!peer || !ownPeer || !ownClient) return null;
  const isShared = members.some((other) => other !== joining && partsOf(other.peer_urls[0])?.host === peer.host);
  return `${ownClient.scheme}://${peer.host}:${ownClient.port + (isShared ? peer.port - ownPeer.port : 0)}`;
}

/** @param {Member} joining @param {Overview} overview @param {string[]} common This member's other flags. */
function startCommand(joining, { members }, common) {
  const client = clientUrl(joining, members);
  const nameOf = (/** @type {Member} */ member) => member.name || (plannedNames.get(member.id) ?? hexId(member.id));
  const initialCluster = members.flatMap((member) => member.peer_urls.map((url) => `${nameOf(member)}=${url}`));
  const peers = quoteText(joining.peer_urls.join(","));
  return [
    `etcd --name ${quoteText(nameOf(joining))}`,
    "--initial-cluster-state existing",
    `--initial-cluster ${quoteText(initialCluster.join(","))}`,
    `--initial-advertise-peer-urls ${peers}`,
    `--listen-peer-urls ${quoteText(joining.peer_urls.map(listenUrl).join(","))}`,
    ...(client
      ? [`--advertise-client-urls ${quoteText(client)}`, `--listen-client-urls ${quoteText(listenUrl(client))}`]
      : []),
    ...common.map((flag) => flag.replace(/=(.*)/s, (_, value) => `=${quoteText(value)}`)),
  ].join(" \\\n  ");
}

/** Steps two and three, which follow the member's progress. @param {{id: string}} learner */
export async function finishJoining({ id }) {
  const body = h("div");
  const common = await call("api/common-flags").catch((error) => ({ flags: [], error }));
  const run = async () => {
    await call("v3/cluster/member/promote", { ID: id });
    return "The member has a vote now.";
  };
  const dialog = openTask({ title: "Bring the new member in", body, confirm: "Promote", cancel: "Later", run });
  void observe(dialog.signal, (overview) => {
    const member = overview.members.find((each) => each.id === id);
    if (!member) return update(body, h("p", {}, "This member is not part of the cluster."));
    const started = member.name !== "" && member.reachable;
    const start = [
      h(
        "p",
        {},
        `Run this on its machine, with an empty data directory. It has the settings of ${session.member_name}, so any files that it names must be there too.`,
      ),
      "error" in common && notice("warn", `The settings of the others are missing. ${explain(common.error)}`),
      command(startCommand(member, overview, common.flags)),
    ];
    const behind =
      (member.lag ?? 0) > LAG_MAX
        ? `is still ${count(member.lag ?? 0)} log entries behind`
        : "is running and can be promoted";
    const state = h(
      "p",
      { role: "status", class: "muted" },
      started ? `${memberName(member)} ${behind}.` : "Waiting for the member to start…",
    );
    update(
      body,
      steps([
        { title: TITLES[0], done: true },
        { title: TITLES[1], done: started, content: !started && start },
        {
          title: TITLES[2],
          done: member.role !== "learner",
          content: [state, command(`etcdctl member promote ${hexId(id)}`)],
        },
      ]),
    );
    dialog.main.disabled = !started || whyNot() !== null;
  });
}
