// The columns of tables of members.

import { count, hexId, size } from "../lib/format.js";
import { LAG_MAX, QUOTA_WARNING, memberName } from "../lib/members.js";
import { h } from "./dom.js";
import { badge, meter, mono, muted } from "./parts.js";

/** @import { Member } from "../lib/types.js" */
/** @import { Column } from "./parts.js" */

/** @param {Member} member */
function state(member) {
  if (!member.name) return badge("warn", "Not started");
  if (member.has_leader === false) return badge("bad", "No leader");
  return member.reachable ? badge("ok", "Up") : badge("bad", "Unreachable");
}

/** @param {Member} member */
function database({ db_size: bytes, db_quota: quota, reachable, error }) {
  if (bytes === null) return muted(reachable && error ? `Unknown: ${error}` : "–");
  if (!quota) return size(bytes);
  const tone = bytes >= quota ? "bad" : bytes > QUOTA_WARNING * quota ? "warn" : "info";
  return h(
    "span",
    { class: "metered" },
    meter(bytes / quota, tone),
    h("span", {}, size(bytes), muted(` of ${size(quota)}`)),
  );
}

/** @satisfies {Record<string, Column<Member>>} */
export const COLUMNS = {
  name: ["Member", (member) => [h("strong", {}, memberName(member)), member.is_self && muted(" (this one)")], "wide"],
  id: ["ID", (member) => h("span", { class: "id muted" }, hexId(member.id))],
  role: [
    "Role",
    ({ role }) => (role === "leader" ? badge("info", "Leader") : role === "learner" ? "Learner" : "Follower"),
  ],
  state: ["State", state],
  version: ["Version", (member) => member.version ?? muted("–")],
  lag: [
    "Lag (entries)",
    ({ lag }) => (lag === null ? muted("–") : lag > LAG_MAX ? badge("warn", count(lag)) : count(lag)),
    "number",
  ],
  database: ["Database size", database, "wide"],
  peers: ["Peer URL", (member) => mono(member.peer_urls.join(", ")), "wide"],
};
