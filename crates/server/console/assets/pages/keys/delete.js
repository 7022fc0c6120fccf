// Deletes a key or a prefix after showing what goes.

import { escaped } from "../../lib/bytes.js";
import { count, plural } from "../../lib/format.js";
import { onRange } from "../../lib/shell.js";
import { deleteIfUnchanged, readRange } from "../../lib/store.js";
import { h, replace } from "../../ui/dom.js";
import { field, input, keyIn, openDialog } from "../../ui/forms.js";
import { button, command, muted, report, reportFailure } from "../../ui/parts.js";
import { listing } from "../../ui/value.js";
import { deleted } from "./actions.js";

/** @import { Bytes, KeyRange } from "../../lib/bytes.js" */
/** @import { Context } from "./index.js" */

const PAGE = 1000;
/** More keys than this are not taken in at a glance, so their prefix must be typed. */
const FEW_KEYS = 10;

/** A field that is shown and checked only if many keys go. @param {Bytes} prefix @param {number} total */
export function prefixConfirmation(prefix, total) {
  const [typed, request] = [input(""), `Type ${escaped(prefix)} to confirm`];
  const element = Object.assign(field(request, typed), { hidden: total <= FEW_KEYS });
  function check() {
    if (element.hidden || keyIn(typed) === prefix) return;
    typed.focus();
    throw new Error(`${request}.`);
  }
  return { element, check };
}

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
  return { element, revision: first.revision, total: first.count };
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
  const confirmation = prefixConfirmation(range.key, listed.total);
  async function run() {
    confirmation.check();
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
      confirmation.element.hidden = listed.total <= FEW_KEYS;
      throw new Error(
        "Somebody has changed or added a key meanwhile. Nothing was deleted. The list is now up to date.",
      );
    }
    context.changed();
    report(
      `Deleted ${plural(done.deleted, "key")}.`,
      done.deleted > 0 && button("Undo", () => deleted(range, context, done.revision), { class: "small" }),
    );
  }
  const body = [
    listed.element,
    h("p", { class: "muted" }, "You can undo this until the history is compacted."),
    command(onRange("del", range)),
    confirmation.element,
  ];
  openDialog({
    title: range.end ? "Delete all keys under a prefix" : "Delete key",
    body,
    confirm: "Delete",
    danger: true,
    run,
  });
}
