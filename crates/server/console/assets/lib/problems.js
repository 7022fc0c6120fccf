// What is wrong with a cluster, in plain words, and the commands that mend it.

import { count, hexId, latency, plural, size, span } from "./format.js";
import { endpoint, quoteText } from "./shell.js";

/** @import { Sample } from "./samples.js" */
/** @import { Member, Overview } from "./types.js" */
/** @typedef {{level: "bad" | "warn", title: string, advice: string, command: string}} Problem */

/** Entries. A member refuses requests when it is 5,000 behind. */
export const LAG_MAX = 1000;
export const QUOTA_WARNING = 0.8;
export const CERTIFICATE_WARNING_MS = 30 * 86_400_000;
const UNUSED_BYTES_MIN = 100 * 2 ** 20;
const SYNC_SECONDS_MAX = 0.1;
const STATUS = "etcdctl endpoint status --cluster --write-out=table";

/** @param {Member} member */
export const memberName = (member) => member.name || hexId(member.id);

/** @param {Member[]} members */
export function quorum(members) {
  const voters = members.filter((member) => member.role !== "learner");
  return {
    voters: voters.length,
    needed: Math.floor(voters.length / 2) + 1,
    up: voters.filter((member) => member.reachable).length,
  };
}

/**
 * @param {Problem["level"]} level
 * @param {string} title
 * @param {string} advice
 * @param {string} command
 * @returns {Problem}
 */
const problem = (level, title, advice, command) => ({ level, title, advice, command });

/** @param {Overview} overview */
const makeRoom = (overview) => `etcdctl compaction --physical ${overview.revision}\netcdctl defrag --cluster`;

/**
 * The worst first.
 * @param {Overview} overview
 * @param {Sample[]} samples
 */
export function findProblems(overview, samples) {
  const all = [
    ...ofCluster(overview),
    ...ofAlarms(overview),
    ...overview.members.flatMap((member) => [...ofMember(member, overview), ...ofDatabase(member, overview)]),
    ...ofCertificates(overview),
    ...ofLoad(overview, samples),
  ];
  return all.sort((a, b) => Number(b.level === "bad") - Number(a.level === "bad"));
}

/** @param {Overview} overview */
function* ofCluster({ members, leader }) {
  const { voters, needed, up } = quorum(members);
  if (leader === null) {
    const advice =
      up < needed
        ? `Only ${up} of ${voters} voting members can be reached, and ${needed} are needed. Start the others. If they are lost for good, make a new cluster from what is left with etcdutl recover (see docs/recovery.md).`
        : "Enough members answer, so an election should end within seconds. If it does not, check the network between them.";
    yield problem("bad", "The cluster has no leader and accepts no writes", advice, STATUS);
  }
  if (voters % 2 === 0) {
    const advice = `${voters} members survive no more failures than ${voters - 1}. Add one, or remove one.`;
    yield problem(
      "warn",
      "The number of voting members is even",
      advice,
      "etcdctl member add NAME --learner --peer-urls=URL",
    );
  }
  const releases = new Set(members.flatMap(({ version }) => version?.split(".", 2).join(".") ?? []));
  if (releases.size > 1) {
    const advice = "The cluster works by the rules of the oldest. Finish the upgrade, one member at a time.";
    yield problem("warn", `Members run different releases: ${[...releases].sort().join(", ")}`, advice, STATUS);
  }
}

/** @param {Overview} overview */
function* ofAlarms(overview) {
  if (overview.alarms.some(({ alarm }) => alarm === "NOSPACE")) {
    const advice =
      "The cluster accepts only reads and deletions. Delete what you don't need, drop the history, and lift the alarm.";
    yield problem("bad", "The database is full (alarm NOSPACE)", advice, `${makeRoom(overview)}\netcdctl alarm disarm`);
  }
  for (const { member_id } of overview.alarms.filter(({ alarm }) => alarm === "CORRUPT")) {
    const member = overview.members.find(({ id }) => id === member_id);
    const title = `The data of ${member ? memberName(member) : "a member"} differs from the others (alarm CORRUPT)`;
    const advice =
      "The cluster refuses requests for keys. Remove the member, lift the alarm, and add it again with an empty data directory.";
    const removable = member && overview.leader !== null;
    const first = removable ? `etcdctl member remove ${hexId(member_id)}` : "etcdctl endpoint hashkv --cluster";
    yield problem("bad", title, advice, `${first}\netcdctl alarm disarm`);
  }
}

/** @param {Member} member @param {Overview} overview */
function* ofMember(member, overview) {
  const [name, id] = [memberName(member), hexId(member.id)];
  if (overview.leader === null && (!member.name || !member.reachable)) {
    // No member can be removed without a leader, and the one that is cut off may be this one.
    const title = member.name ? `${name} cannot be reached` : `${name} was added but has not started`;
    const advice = "Start it, or check the network to it. It may be running, and only be cut off from this member.";
    yield problem(member.name ? "bad" : "warn", title, advice, STATUS);
  } else if (!member.name) {
    const advice = `Start it on ${member.peer_urls.join(", ")} as the page Cluster shows, or remove it:`;
    yield problem("warn", `${name} was added but has not started`, advice, `etcdctl member remove ${id}`);
  } else if (!member.reachable) {
    const { needed, up } = quorum(overview.members);
    const risk = up === needed && member.role !== "learner" ? "One more failure stops the cluster. " : "";
    const advice = `${risk}Start it again, or check the network to it. If its machine is lost for good, remove it and add a new member:`;
    yield problem("bad", `${name} cannot be reached`, advice, `etcdctl member remove ${id}`);
  } else if ((member.lag ?? 0) > LAG_MAX) {
    const advice =
      "Serializable reads and watches on it show old data. If it does not catch up, check its disk and network.";
    yield problem(
      "warn",
      `${name} is ${count(member.lag ?? 0)} log entries behind`,
      advice,
      `etcdctl endpoint status${endpoint(member.client_urls)}`,
    );
  } else if (member.role === "learner") {
    yield problem(
      "warn",
      `${name} is a learner and has no vote`,
      "Make it a voting member:",
      `etcdctl member promote ${id}`,
    );
  }
}

/** @param {Member} member @param {Overview} overview */
function* ofDatabase(member, overview) {
  const { db_size: total, db_size_in_use: used, db_quota: quota } = member;
  if (total === null || overview.alarms.some(({ alarm }) => alarm === "NOSPACE")) return;
  if (quota && total > QUOTA_WARNING * quota) {
    const title = `${memberName(member)} uses ${Math.floor((100 * total) / quota)} % of its quota`;
    yield problem(
      "warn",
      title,
      `At ${size(quota)} the cluster stops accepting writes. Drop the history, or raise --quota-backend-bytes.`,
      makeRoom(overview),
    );
  } else if (used !== null && total - used > Math.max(used, UNUSED_BYTES_MIN)) {
    const title = `Most of the database file of ${memberName(member)} is unused`;
    yield problem(
      "warn",
      title,
      `Defragmenting frees about ${size(total - used)}.`,
      `etcdctl defrag${endpoint(member.client_urls)}`,
    );
  }
}

/** @param {Overview} overview */
function* ofCertificates({ certificates, time_ms }) {
  // Several flags often name the same file.
  for (const { path, not_after_ms } of new Map(certificates.map((each) => [each.path, each])).values()) {
    const left = not_after_ms - time_ms;
    if (left > CERTIFICATE_WARNING_MS) continue;
    const title = `The certificate ${path} ${left > 0 ? `ends in ${span(left / 1000)}` : "has ended"}`;
    const advice =
      "Connections that rely on it fail from then on. Replace the file and its key; no restart is needed. Then check the date:";
    yield problem(
      left < CERTIFICATE_WARNING_MS / 4 ? "bad" : "warn",
      title,
      advice,
      `openssl x509 -noout -enddate -in ${quoteText(path)}`,
    );
  }
}

/** @param {Overview} overview @param {Sample[]} samples */
function* ofLoad(overview, samples) {
  const syncs = samples.slice(-10).flatMap(({ wal_fsync }) => wal_fsync ?? []);
  if (syncs.filter((seconds) => seconds > SYNC_SECONDS_MAX).length >= 5) {
    const advice =
      "Every write waits for the disk, and a slow leader loses elections. Give the log a disk of its own (--wal-dir), or find what else uses it:";
    yield problem("warn", `Syncs of the log often take more than ${latency(SYNC_SECONDS_MAX)}`, advice, "iostat -x 1");
  }
  if (overview.slow_watchers > 0) {
    const advice =
      "They lose nothing unless the history is compacted first. Look for a client that reads slowly or writes much:";
    yield problem(
      "warn",
      `${plural(overview.slow_watchers, "watcher")} behind the newest revision`,
      advice,
      "etcdctl top",
    );
  }
}
