// The fields that say when a key ends: never, after a time, or with a lease that exists.

import { call } from "../../lib/api.js";
import { hexId, parseLeaseId, parseSpan } from "../../lib/format.js";
import { h } from "../../ui/dom.js";
import { field, input, select } from "../../ui/forms.js";
import { notice } from "../../ui/parts.js";

/** @typedef {{lease: string, seconds?: number}} Expiry With `seconds`, the lease is still to be granted. */

/** @param {string} lease The key's present one. */
export function expiryFields(lease) {
  const mode = select(
    { never: "Never", time: "After a time", lease: "With a lease" },
    lease === "0" ? "never" : "lease",
  );
  const [time, id] = [input("", { placeholder: "such as 15m or 7d" }), input(lease === "0" ? "" : hexId(lease))];
  const [timeField, idField] = [field("Time to live", time), field("Lease ID", id)];
  const show = () => ([timeField.hidden, idField.hidden] = [mode.value !== "time", mode.value !== "lease"]);
  mode.onchange = show;
  show();
  /** @returns {Expiry} */
  const read = () =>
    mode.value === "time"
      ? { lease: "0", seconds: parseSpan(time.value) }
      : { lease: mode.value === "lease" ? parseLeaseId(id.value) : "0" };
  return { fields: [field("Expires", mode, { style: "medium" }), timeField, idField], read };
}

/**
 * Runs a put with the lease that `expiry` asks for.
 * @param {Expiry} expiry
 * @param {(lease: string) => Promise<bigint | null>} put Gives `null` if it has had no effect.
 */
export async function withLease({ lease, seconds }, put) {
  if (seconds === undefined) return put(lease);
  const { ID } = await call("v3/lease/grant", { TTL: String(seconds) });
  // After an error the key may have the lease, so that stays. An unused one does no harm, and ends by itself.
  const revision = await put(ID);
  if (!revision) await call("v3/lease/revoke", { ID }).catch(() => {});
  return revision;
}

/** Warns if a put gives a stored key another lease. @param {string | undefined} present @param {Expiry} wanted */
export function leaseChange(present, { lease, seconds }) {
  if (present === undefined || present === lease) return null;
  const before = present === "0" ? "no lease" : ["the lease ", h("span", { class: "id" }, hexId(present))];
  const after =
    seconds !== undefined
      ? "a lease of its own"
      : lease === "0"
        ? "none, and stays until it is deleted"
        : `the lease ${hexId(lease)}, and is deleted when that ends`;
  return notice("warn", "The key now has ", before, `. Afterwards it has ${after}.`);
}
