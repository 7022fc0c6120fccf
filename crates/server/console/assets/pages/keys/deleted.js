// Lists what was deleted in a range, and brings the chosen deletions back.

import { escaped } from "../../lib/bytes.js";
import { count, plural } from "../../lib/format.js";
import { KEYS_MAX } from "../../lib/plan.js";
import { mayWrite } from "../../lib/store.js";
import { findDeletions, undelete } from "../../lib/undelete.js";
import { h, update } from "../../ui/dom.js";
import { checkbox, openDialog } from "../../ui/forms.js";
import { badge, compact, empty, muted, notice, pager, report, table } from "../../ui/parts.js";
import { describeRange } from "../../ui/ranges.js";

/** @import { KeyRange } from "../../lib/bytes.js" */
/** @import { Deletion } from "../../lib/undelete.js" */
/** @import { Column } from "../../ui/parts.js" */
/** @import { Context } from "./index.js" */

const PAGE = 50;

/** @param {Deletion} deletion */
const describe = ({ keys, leased }) => [
  h("span", { class: "key" }, escaped(keys[0])),
  keys.length > 1 && muted(` and ${count(keys.length - 1)} more`),
  leased && [" ", badge("plain", "Had a lease")],
];

/** @param {Deletion[]} deletions @param {Set<Deletion>} chosen @param {() => void} changed */
function chooser(deletions, chosen, changed) {
  const element = h("div", { class: "framed" });
  /** @param {Deletion[]} which @param {boolean} isOn */
  function choose(which, isOn) {
    for (const deletion of which) chosen[isOn ? "add" : "delete"](deletion);
    all.checked = chosen.size === deletions.length;
    changed();
  }
  /** @type {HTMLInputElement} */
  const all = h("input", { type: "checkbox", onchange: () => (choose(deletions, all.checked), draw(0)) });
  /** @param {Deletion} deletion */
  const box = (deletion) =>
    h("input", {
      type: "checkbox",
      checked: chosen.has(deletion),
      "aria-label": `The deletion at revision ${deletion.revision}`,
      onchange: () => choose([deletion], !chosen.has(deletion)),
    });
  /** @type {Column<Deletion>[]} */
  const columns = [
    ["Restore", box],
    ["Keys", describe, "wide"],
    ["Revision", ({ revision }) => count(revision), "number"],
  ];
  /** @param {number} start */
  function draw(start) {
    const rows = compact(table("Deletions", columns, deletions.slice(start, start + PAGE)));
    element.replaceChildren(rows, pager(start, PAGE, deletions.length, draw) ?? "");
  }
  draw(0);
  return [deletions.length > 1 && checkbox(`All ${count(deletions.length)} deletions`, all), element];
}

/**
 * @param {KeyRange} range
 * @param {Context} context
 * @param {bigint} [only] The revision of the one deletion to offer.
 */
export async function showDeleted(range, context, only) {
  const found = await findDeletions(range);
  const deletions = found.deletions.filter(({ revision }) => only === undefined || BigInt(revision) === only);
  const title = only === undefined ? "Deleted keys" : "Undo the deletion";
  if (!deletions.length) {
    const why = found.compacted
      ? `What was deleted up to revision ${count(found.compacted)} is compacted, and only a backup has it.`
      : "No deleted key is in the history.";
    return void openDialog({ title, body: empty("Nothing to bring back", h("p", {}, why)), cancel: "Close" });
  }
  const chosen = new Set([deletions.find(({ leased }) => !leased) ?? deletions[0]]);
  const total = () => [...chosen].reduce((sum, { keys }) => sum + keys.length, 0);
  async function run() {
    let restored = 0;
    const progress = (/** @type {number} */ more) => dialog.say(`${plural((restored += more), "key")} restored…`);
    try {
      for (const deletion of [...chosen]) await undelete(deletion, dialog.signal, progress);
    } catch (error) {
      throw dialog.signal.aborted ? new Error(`Stopped after ${plural(restored, "key")}.`) : error;
    } finally {
      context.changed();
    }
    const skipped = total() - restored;
    const rest = skipped ? ` Skipped ${count(skipped)} that exist now or whose lease has ended.` : "";
    report(`Restored ${plural(restored, "key")}.${rest}`);
  }
  const blocked = mayWrite() ? null : "You can look at these keys, but not write them here.";
  function showTotal() {
    update(dialog.main, `Restore ${plural(total(), "key")}`);
    dialog.main.disabled = !chosen.size || blocked !== null;
  }
  const body = [
    h("p", {}, "Choose what to bring back of ", describeRange(range), ". Each gets its last value."),
    found.more && notice("warn", `These are the first ${count(KEYS_MAX)} deleted keys. Restore them, and look again.`),
    chooser(deletions, chosen, showTotal),
  ];
  const dialog = openDialog({ title, body, confirm: "Restore", run, blocked });
  showTotal();
}
