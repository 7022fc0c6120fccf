// The dialog that creates or edits a key. It shows the difference before it replaces a value.

import { Editor } from "../../editor/index.js";
import { escaped, singleKey } from "../../lib/bytes.js";
import { count, size, span } from "../../lib/format.js";
import { putIfUnchanged, readRange } from "../../lib/store.js";
import { h } from "../../ui/dom.js";
import { ESCAPES_HINT, field, input, keyIn, openDialog } from "../../ui/forms.js";
import { notice, report } from "../../ui/parts.js";
import { keyText } from "../../ui/ranges.js";
import { diffView } from "../../ui/value.js";
import { expiryFields, leaseChange, withLease } from "./expiry.js";
import { putCommand } from "./restore.js";

/** @import { Bytes } from "../../lib/bytes.js" */
/** @import { Entry } from "../../lib/store.js" */
/** @import { Step } from "../../ui/forms.js" */
/** @import { Expiry } from "./expiry.js" */
/** @import { Context } from "./index.js" */
/** @typedef {{key: Bytes, value: Bytes, expiry: Expiry, fault: string | null}} Draft */

/**
 * Writes the draft if the key is still as it was `seen`. Otherwise gives the step that shows what it is now.
 * @param {Draft} draft
 * @param {Entry | null} seen
 * @param {Context} context
 * @returns {Promise<Step | void>}
 */
async function save(draft, seen, context) {
  const { key, value, expiry } = draft;
  const expected = seen?.modified ?? 0n;
  const revision = await withLease(expiry, (lease) => putIfUnchanged([{ key, value, lease, expected }]));
  if (revision) {
    report(`Saved at revision ${count(revision)}.`);
    return context.changed(key);
  }
  const theirs = (await readRange(singleKey(key), { serializable: false })).entries.at(0) ?? null;
  const cause = !theirs
    ? "Somebody has deleted this key meanwhile."
    : seen
      ? "Somebody has changed this key meanwhile."
      : "This key exists already.";
  const warning = `${cause} Nothing was saved.${theirs ? " Both versions follow." : ""}`;
  const theirChange = theirs && (await diffView(seen?.value ?? "", theirs.value, `Their version, of revision ${count(theirs.modified)}`));
  const step = await review(draft, theirs, context);
  const confirm = theirs ? "Overwrite" : "Create again";
  return { ...step, body: [notice("bad", warning), theirChange, step.body], confirm, danger: theirs !== null };
}

/** @param {Draft} draft @param {Entry | null} stored @param {Context} context @returns {Promise<Step>} */
async function review(draft, stored, context) {
  const { key, value, expiry, fault } = draft;
  const caption = stored
    ? `From revision ${count(stored.modified)} (${size(stored.value.length)}) to yours (${size(value.length)})`
    : `A new key (${size(value.length)})`;
  const body = [
    h("p", {}, keyText(key)),
    fault && notice("warn", fault),
    leaseChange(stored?.lease, expiry),
    expiry.seconds !== undefined && notice("info", `The key is deleted ${span(expiry.seconds)} after it is saved.`),
    await diffView(stored?.value ?? "", value, caption),
    expiry.seconds === undefined && putCommand(key, value, expiry.lease, stored?.modified ?? 0n),
  ];
  return { body, confirm: fault ? "Save anyway" : "Save", run: () => save(draft, stored, context) };
}

/**
 * @param {Bytes} key The start of the name if there is no `entry`.
 * @param {Entry | null} entry
 * @param {Context} context
 */
export function editKey(key, entry, context) {
  const name = input(escaped(key), { required: true, readonly: entry !== null, autofocus: !entry });
  const editor = new Editor(() => keyIn(name), entry?.value ?? "");
  const expiry = expiryFields(entry?.lease ?? "0");
  function unsaved() {
    try {
      const { lease, seconds } = expiry.read();
      return editor.read() !== (entry?.value ?? "") || lease !== (entry?.lease ?? "0") || seconds !== undefined;
    } catch {
      // Half-typed input is work too.
      return true;
    }
  }
  async function run() {
    const draft = { key: keyIn(name), value: editor.read(), expiry: expiry.read(), fault: await editor.fault() };
    if (!draft.key) throw new Error("The key must not be empty.");
    if (entry && !unsaved()) throw new Error("Nothing has changed.");
    return entry || draft.fault ? review(draft, entry, context) : save(draft, null, context);
  }
  editor.control.autofocus = entry !== null;
  const body = [
    field("Key", name, { hint: entry ? undefined : ESCAPES_HINT }),
    editor.element,
    h("div", { class: "toolbar" }, expiry.fields),
  ];
  const [title, confirm] = entry ? ["Edit key", "Review changes"] : ["New key", "Save"];
  openDialog({ title, body, confirm, run, unsaved, wide: true });
  if (!entry) name.setSelectionRange(name.value.length, name.value.length);
}
