// Copies or renames a key, or all keys under a prefix.

import { escaped } from "../../lib/bytes.js";
import { plural } from "../../lib/format.js";
import { readAll, readEach, transactions } from "../../lib/plan.js";
import { readRange } from "../../lib/store.js";
import { h } from "../../ui/dom.js";
import { ESCAPES_HINT, field, input, keyIn, openDialog } from "../../ui/forms.js";
import { report } from "../../ui/parts.js";
import { describeRange } from "../../ui/ranges.js";
import { reviewStep, separatorWarning } from "./review.js";

/** @import { Bytes, KeyRange } from "../../lib/bytes.js" */
/** @import { Change } from "../../lib/plan.js" */
/** @import { Context } from "./index.js" */

/**
 * A renamed key is put and deleted in one transaction, so it always has exactly one name.
 * @param {"Copy" | "Rename"} verb
 * @param {KeyRange} range
 * @param {Bytes} to What replaces the key or the prefix.
 * @param {AbortSignal} signal
 */
async function plan(verb, range, to, signal) {
  const { entries } = await readAll(range, signal);
  if (!entries.length) throw new Error("Somebody has deleted this meanwhile.");
  const targets = entries.map(({ key }) => to + key.slice(range.key.length));
  if (targets.includes("")) throw new Error("The key must not be empty.");
  const sources = new Set(entries.map(({ key }) => key));
  const both = targets.find((key) => sources.has(key));
  if (both !== undefined) throw new Error(`${escaped(both)} would be both an old and a new name. Choose another.`);
  const present = new Map((await readEach(targets, signal)).map((entry) => [entry.key, entry]));
  /** @type {Change[]} */
  const changes = entries.flatMap((entry, i) => {
    const put = { key: targets[i], value: entry.value, lease: entry.lease, stored: present.get(targets[i]) ?? null };
    if (verb === "Rename") return [[put, { key: entry.key, value: null, lease: "0", stored: entry }]];
    return put.stored?.value === put.value && put.stored.lease === put.lease ? [] : [[put]];
  });
  // After an interruption, a second run would take the new keys for old ones.
  if (range.end && targets.some((key) => key.startsWith(range.key)) && transactions(changes).length > 1)
    throw new Error(
      "The new names begin with the old prefix, which works only for a few keys. Go by way of another prefix.",
    );
  return { changes, equal: entries.length - changes.length };
}

/** A sentence on the keys that came after the review, if any. @param {KeyRange} range @param {Change[]} changes */
async function leftBehind(range, changes) {
  // The renaming has succeeded even if this fails.
  const now = await readRange(range, { count_only: true, serializable: false }).catch(() => ({ count: 0 }));
  const added = now.count - changes.filter(([{ key }]) => key.startsWith(range.key)).length;
  return added > 0 ? ` ${escaped(range.key)} still has ${plural(added, "key")} that somebody added meanwhile.` : "";
}

/** @param {"Copy" | "Rename"} verb @param {KeyRange} range A key, or a prefix that is not empty. @param {Context} context */
export function copyKeys(verb, range, context) {
  const noun = range.end ? "prefix" : "key";
  const name = input(escaped(range.key), { required: true, autofocus: true });
  async function run() {
    const to = keyIn(name);
    if (to === range.key) throw new Error(`Enter another ${noun}.`);
    const { changes, equal } = await plan(verb, range, to, dialog.signal);
    /** @param {boolean} isComplete */
    async function finish(isComplete) {
      context.changed(isComplete ? to : undefined, noun === "prefix");
      if (!isComplete) return;
      const rest = verb === "Rename" && range.end ? await leftBehind(range, changes) : "";
      report(`${verb === "Copy" ? "Copied" : "Renamed"} ${plural(changes.length, "key")}.${rest}`);
    }
    const step = reviewStep(changes, { verb, equal, dialog, finish });
    return { ...step, body: [range.end && /[^a-z\d]$/i.test(range.key) && separatorWarning(to), step.body] };
  }
  const effect = verb === "Copy" ? "." : ". The history stays with the old name, and watchers of that see a deletion.";
  const body = [
    h("p", {}, verb === "Copy" ? "This copies " : "This renames ", describeRange(range), effect),
    field(`New ${noun}`, name, { hint: ESCAPES_HINT }),
  ];
  const dialog = openDialog({ title: `${verb} ${noun}`, body, confirm: "Review changes", run });
  name.setSelectionRange(name.value.length, name.value.length);
}
