// The revisions of a key that compaction has left, and the difference between any two.

import { call } from "../../lib/api.js";
import { escaped, singleKey, toBase64 } from "../../lib/bytes.js";
import { count, size } from "../../lib/format.js";
import { latestOnly } from "../../lib/poll.js";
import { mayWrite, readKey } from "../../lib/store.js";
import { h, replace, update } from "../../ui/dom.js";
import { badge, button, compact, empty, failure, muted, table } from "../../ui/parts.js";
import { diffView } from "../../ui/value.js";
import { restoreKey } from "./restore.js";
import { deleteRange } from "./delete.js";

/** @import { Bytes } from "../../lib/bytes.js" */
/** @import { Entry } from "../../lib/store.js" */
/** @import { Change } from "../../lib/types.js" */
/** @import { Child } from "../../ui/dom.js" */
/** @import { Column } from "../../ui/parts.js" */
/** @import { Context } from "./index.js" */

/** @param {Change} change */
const kind = ({ deleted, version }) =>
  deleted ? badge("bad", "Deleted") : version === 1 ? badge("ok", "Created") : badge("plain", "Changed");

/**
 * @param {Bytes} key
 * @param {Entry | null} present
 * @param {Context} context
 * @param {AbortSignal} signal
 * @returns {Promise<Child>}
 */
export async function historyView(key, present, context, signal) {
  let { changes, more, compact_revision: compacted } = await call("api/history", { key: toBase64(key) }, signal);
  const limit = compacted
    ? `Changes before revision ${count(compacted)} were compacted.`
    : "The store has never been compacted.";
  if (!changes.length) return empty("No history", h("p", {}, `No revision of this key is stored. ${limit}`));
  const [list, difference, nextSignal] = [h("div", { class: "history" }), h("div"), latestOnly(signal)];
  const chosen = { old: changes[1] ?? changes[0], new: changes[0] };
  /** The oldest change may lie before the compaction, where it cannot be read. @param {Change} change */
  const readableAt = (change) => Math.max(change.revision, compacted);
  /** @param {Change} change */
  const restore = (change) => restoreKey(key, readableAt(change), present, context);

  async function compare() {
    const own = nextSignal();
    const valueAt = async (/** @type {Change} */ change) => (await readKey(key, readableAt(change), own))?.value ?? "";
    const caption = `From revision ${count(chosen.old.revision)} to ${count(chosen.new.revision)}`;
    const view = await Promise.all([valueAt(chosen.old), valueAt(chosen.new)])
      .then(([old, now]) => diffView(old, now, caption))
      .catch(failure);
    if (!own.aborted) replace(difference, view);
  }

  /** @param {"old" | "new"} side @returns {(change: Change) => Child} */
  const radio = (side) => (change) => {
    const onchange = () => ((chosen[side] = change), compare());
    return h("input", {
      type: "radio",
      name: side,
      checked: chosen[side] === change,
      "aria-label": `Compare ${side === "old" ? "from" : "to"} revision ${change.revision}`,
      onchange,
    });
  };
  /** @param {Change} change */
  function action(change) {
    if (BigInt(change.revision) === present?.modified) return muted("Current");
    return (
      !change.deleted &&
      mayWrite(key) &&
      button("Restore", () => restore(change), { class: "small", "aria-label": `Restore revision ${change.revision}` })
    );
  }
  /** @type {Column<Change>[]} */
  const columns = [
    ["From", radio("old")],
    ["To", radio("new")],
    [
      "Revision",
      (change) =>
        change.deleted
          ? count(change.revision)
          : h(
              "a",
              { href: context.link({ key: escaped(key), rev: String(readableAt(change)) }) },
              count(change.revision),
            ),
    ],
    ["Change", kind],
    ["Size", (change) => !change.deleted && size(change.size), "number"],
    ["Action", action, "buttons"],
  ];

  function draw() {
    const revisions = compact(table("Revisions", columns, changes, (change) => String(change.revision)));
    update(
      list,
      revisions,
      more &&
        h(
          "div",
          { class: "pager" },
          button("Show older revisions", () => older().catch((error) => replace(difference, failure(error)))),
        ),
    );
  }

  async function older() {
    const before = changes.at(-1)?.revision;
    const page = await call("api/history", { key: toBase64(key), before }, signal);
    if (before === changes.at(-1)?.revision) [changes, more] = [changes.concat(page.changes), page.more];
    draw();
  }

  const created = changes[0].version === 1 && !changes[0].deleted;
  const undo = () =>
    created ? deleteRange(singleKey(key), context, BigInt(changes[0].revision)) : restore(changes[1]);
  const undoButton =
    mayWrite(key) && (created || changes.length > 1) && button("Undo last change", undo, { class: "small" });
  draw();
  if (changes.length > 1) await compare();
  return [h("div", { class: "spread" }, muted(limit), undoButton), list, difference];
}
