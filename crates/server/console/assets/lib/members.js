// Names and counts of members, and the figures from which a cell gets a colour. The server makes the diagnosis.

import { hexId } from "./format.js";

/** @import { Member } from "./types.js" */

/** Entries. A member refuses requests when it is 5,000 behind. */
export const LAG_MAX = 1000;
export const QUOTA_WARNING = 0.8;
export const CERTIFICATE_WARNING_MS = 30 * 86_400_000;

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
