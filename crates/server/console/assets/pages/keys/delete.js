// Deletes a key or a prefix after showing what goes, and undoes that.

import { escaped } from "../../lib/bytes.js";
import { count, parseRevision, plural } from "../../lib/format.js";
import { onRange } from "../../lib/shell.js";
import { deleteIfUnchanged, readRange } from "../../lib/store.js";
import { undelete } from "../../lib/undelete.js";
import { h, replace } from "../../ui/dom.js";
import { field, input, openDialog } from "../../ui/forms.js";
import { button, command, muted, report, reportFailure } from "../../ui/parts.js";
import { describeRange } from "../../ui/ranges.js";
import { listing } from "../../ui/value.js";

/** @import { KeyRange } from "../../lib/bytes.js" */
/** @import { Context } from "./index.js" */

const PAGE = 1000;

/** The keys of a range at one revision, in pages. @param {KeyRange} range */
async function doomedKeys(range) {
  const first = await readRange(range, { limit: PAGE, keys_only: true, serializable: false });
  const element = h("div", { class: "stack" });
  /** @param {typeof first} page @param {number} start */
  function draw({ entries, more }, start) {
    const keys = listing("Keys to delete", "", entries, ({ key }) => `${escaped(key)}\n`);
    const next = async () => {
      const rest = { key: `${entries.at(-1)?.key}\0`, end: range.end };
      draw(await readRange(rest, { limit: PAGE, keys_only: true, revision: String(first.revision) }), start + PAGE);
      element.querySelector("pre")?.focus();
    };
    const position = muted(`Keys ${count(start + 1)} to ${count(start + entries.length)} of ${count(first.count)}`);
    const paging =
      first.more &&
      h(
        "div",
        { class: "spread" },
        position,
        more && button("Next keys", () => next().catch(reportFailure), { class: "small" }),
      );
    replace(element, h("p", {}, h("strong", {}, `This deletes ${plural(first.count, "key")}:`)), keys, paging);
  }
  draw(first, 0);
  return { element, revision: first.revision };
}

/**
 * @param {KeyRange} range
 * @param {Context} context
 * @param {bigint} [shown] For one key, the revision of it that the page shows. A later one is never deleted.
 */
export async function deleteRange(range, context, shown) {
  const found = await doomedKeys(range).catch(reportFailure);
  if (!found) return;
  let listed = found;
  async function run() {
    const done = await deleteIfUnchanged(range, shown ?? listed.revision);
    if (!done && shown !== undefined) {
      context.changed();
      throw new Error(
        "Somebody has changed this key meanwhile. Nothing was deleted: cancel, and look at its new value.",
      );
    }
    if (!done) {
      const previous = listed.element;
      listed = await doomedKeys(range);
      previous.replaceWith(listed.element);
      throw new Error(
        "Somebody has changed or added a key meanwhile. Nothing was deleted. The list is now up to date.",
      );
    }
    context.changed();
    // The revision that was listed would also bring back keys that somebody else has deleted since.
    const before = done.revision - 1n;
    report(
      `Deleted ${plural(done.deleted, "key")}.`,
      done.deleted > 0 && button("Undo", () => restoreRange(range, before, context), { class: "small" }),
    );
  }
  const body = [
    listed.element,
    h("p", { class: "muted" }, "You can undo this until the history is compacted."),
    command(onRange("del", range)),
  ];
  openDialog({
    title: range.end ? "Delete all keys under a prefix" : "Delete key",
    body,
    confirm: "Delete",
    danger: true,
    run,
  });
}

/**
 * @param {KeyRange} range
 * @param {bigint | null} revision The last one at which the keys existed, if it is known.
 * @param {Context} context
 */
export function restoreRange(range, revision, context) {
  const at = input(String(revision ?? ""), { required: true, inputmode: "numeric", autofocus: revision === null });
  const progress = h("p", { class: "muted" });
  const body = [
    h("p", {}, "This brings back ", describeRange(range), " from the history. Keys that exist now stay as they are."),
    field("As at revision", at, {
      hint: "One less than the revision of the deletion, which the history of a key shows.",
    }),
    progress,
  ];
  const show = (/** @type {number} */ done) => replace(progress, `${plural(done, "key")} restored.`);
  async function run() {
    const chosen = parseRevision(at.value);
    const { restored, skipped } = await undelete(range, chosen, dialog.signal, show).finally(() => context.changed());
    const rest = skipped ? ` Skipped ${count(skipped)} that exist now or whose lease has ended.` : "";
    report(`Restored ${plural(restored, "key")}.${rest}`);
  }
  const dialog = openDialog({ title: "Undo the deletion", body, confirm: "Restore", run });
}
