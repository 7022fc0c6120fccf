// Dialogs that create, edit and restore a key.

import { escaped, fromHex, fromText, singleKey, toHex, toReadable } from "../../lib/bytes.js";
import { parseJson } from "../../lib/document.js";
import { count, hexId, parseLeaseId } from "../../lib/format.js";
import { guardedPut } from "../../lib/shell.js";
import { leaseExists, putIfUnchanged, readKey, readRange } from "../../lib/store.js";
import { h, replace, update } from "../../ui/dom.js";
import { ESCAPES_HINT, VERBATIM, choice, field, input, keyIn, openDialog } from "../../ui/forms.js";
import { command, muted, notice, report, reportFailure } from "../../ui/parts.js";
import { keyText } from "../../ui/ranges.js";
import { diffView } from "../../ui/value.js";

/** @import { Bytes } from "../../lib/bytes.js" */
/** @import { Entry } from "../../lib/store.js" */
/** @import { Context } from "./index.js" */

const COMMAND_BYTES_MAX = 1000;

/** @param {Bytes} key @param {Bytes} value @param {string} lease @param {bigint} expected */
const putCommand = (key, value, lease, expected) =>
  h(
    "details",
    {},
    h("summary", {}, "The same with etcdctl"),
    value.length > COMMAND_BYTES_MAX
      ? muted("The value is too long to show in a command.")
      : command(guardedPut(key, value, lease, expected)),
  );

/** Warns if a put gives a stored key another lease. @param {string | undefined} present @param {string} wanted */
function leaseChange(present, wanted) {
  if (present === undefined || present === wanted) return null;
  const before = present === "0" ? "no lease" : `the lease ${hexId(present)}`;
  const after =
    wanted === "0"
      ? "none, and stays until it is deleted"
      : `the lease ${hexId(wanted)}, and is deleted when that ends`;
  return notice("warn", `The key now has ${before}. Afterwards it has ${after}.`);
}

/**
 * A text area turns all line ends into LF. The editor puts CRLF back, and takes mixed line ends only as hex.
 * @param {Bytes} value
 */
function editableText(value) {
  const text = toReadable(value);
  return text?.includes("\r") && /\r(?!\n)|(?<!\r)\n/.test(text) ? null : text;
}

/** @param {Bytes} initial */
function valueEditor(initial) {
  const area = h("textarea", { rows: 10, ...VERBATIM });
  let [hex, lineEnd] = [false, "\n"];
  const read = () => (hex ? fromHex(area.value) : fromText(area.value.replaceAll("\n", lineEnd)));
  /** @param {Bytes} value @param {boolean} asHex */
  function write(value, asHex) {
    const text = asHex ? toHex(value) : editableText(value);
    if (text === null) throw new Error("These bytes cannot be edited as text without changing them.");
    [hex, lineEnd, area.value] = [asHex, text.includes("\r") ? "\r\n" : "\n", text];
  }
  write(initial, editableText(initial) === null);
  area.setSelectionRange(0, 0);
  const formats = choice("Format", ["Text", "Hex"], hex ? "Hex" : "Text", (format) => {
    try {
      write(read(), format === "Hex");
    } catch (error) {
      formats.querySelectorAll("input")[Number(hex)].checked = true;
      area.setCustomValidity(error instanceof Error ? error.message : "");
      area.reportValidity();
      area.onblur = area.oninput = () => area.setCustomValidity("");
    }
  });
  return { area, formats, read };
}

/**
 * @param {Bytes} key The start of the name if there is no `entry`.
 * @param {Entry | null} entry
 * @param {Context} context
 */
export function editKey(key, entry, context) {
  const name = input(escaped(key), { required: true, readonly: entry !== null, autofocus: !entry });
  const lease = input(entry && entry.lease !== "0" ? hexId(entry.lease) : "", { placeholder: "none" });
  const editor = valueEditor(entry?.value ?? "");
  const [notes, conflict] = [h("div", { class: "stack" }), h("div", { class: "stack" })];
  const wasJson = /^\s*[[{]/.test(entry?.value ?? "") && parseJson(entry?.value ?? "") !== null;
  /** The state of the key that the user has seen. */
  let seen = { key, revision: entry?.modified ?? 0n, lease: entry?.lease };
  const wanted = () => ({
    key: keyIn(name),
    value: editor.read(),
    lease: lease.value.trim() ? parseLeaseId(lease.value) : "0",
    expected: keyIn(name) === seen.key ? seen.revision : 0n,
  });

  function showNotes() {
    try {
      const put = wanted();
      const wasOpen = notes.querySelector("details")?.open ?? false;
      const equivalent = Object.assign(putCommand(put.key, put.value, put.lease, put.expected), { open: wasOpen });
      update(
        notes,
        wasJson && parseJson(put.value) === null && notice("warn", "The value was JSON, and this is not."),
        put.key === seen.key && leaseChange(seen.lease, put.lease),
        equivalent,
      );
    } catch {
      // Input that is only half typed is reported when it is saved.
      update(notes);
    }
  }

  async function run() {
    const put = wanted();
    if (!put.key) throw new Error("The key must not be empty.");
    const revision = await putIfUnchanged([put]);
    if (revision) {
      report(`Saved at revision ${count(revision)}.`);
      return context.changed(put.key);
    }
    const theirs = (await readRange(singleKey(put.key), { serializable: false })).entries.at(0);
    replace(
      conflict,
      theirs &&
        (await diffView(theirs.value, put.value, `From the stored revision ${count(theirs.modified)} to yours`)),
    );
    requestAnimationFrame(() => conflict.scrollIntoView({ block: "end" }));
    seen = { key: put.key, revision: theirs?.modified ?? 0n, lease: theirs?.lease };
    dialog.main.textContent = theirs ? "Overwrite" : "Create again";
    showNotes();
    const cause = !theirs
      ? "Somebody has deleted this key meanwhile."
      : put.expected
        ? "Somebody has changed this key meanwhile."
        : "This key exists already.";
    const difference = theirs ? " The difference shows what you would overwrite." : "";
    // The note on the lease may be scrolled out of sight by a long difference.
    const otherLease = theirs && theirs.lease !== put.lease ? " Overwriting also changes the key's lease." : "";
    throw new Error(`${cause} Nothing was saved.${difference}${otherLease}`);
  }

  editor.area.autofocus = entry !== null;
  const fields = [
    field("Key", name, { hint: entry ? undefined : ESCAPES_HINT }),
    field("Value", editor.area),
    h("div", {}, editor.formats),
    field("Lease ID", lease),
  ];
  const body = h("div", { class: "stack", oninput: showNotes }, fields, notes, conflict);
  const dialog = openDialog({ title: entry ? "Edit key" : "New key", body, confirm: "Save", run });
  if (!entry) name.setSelectionRange(name.value.length, name.value.length);
  showNotes();
}

/**
 * Writes an old value as a new revision.
 * @param {Bytes} key
 * @param {number} revision
 * @param {Entry | null} present
 * @param {Context} context
 */
export async function restoreKey(key, revision, present, context) {
  try {
    const old = await readKey(key, revision);
    if (!old) throw new Error(`The key did not exist at revision ${count(revision)}.`);
    const lease = old.lease !== "0" && (await leaseExists(old.lease)) ? old.lease : "0";
    const put = { key, value: old.value, lease, expected: present?.modified ?? 0n };
    const body = [
      h("p", {}, keyText(key), " gets its old value back, as a new revision. The history stays as it is."),
      lease !== old.lease &&
        notice(
          "warn",
          `Its lease ${hexId(old.lease)} has ended. The restored key has no lease, and stays until it is deleted.`,
        ),
      leaseChange(present?.lease, lease),
      await diffView(present?.value ?? "", old.value, "From the present value to the restored one"),
      putCommand(key, put.value, lease, put.expected),
    ];
    const run = async () => {
      const saved = await putIfUnchanged([put]);
      context.changed();
      if (!saved)
        throw new Error(
          "Somebody has changed this key meanwhile. Nothing was restored: cancel, and look at its history again.",
        );
      report(`Restored as revision ${count(saved)}.`);
    };
    openDialog({ title: `Restore revision ${count(old.modified)}`, body, confirm: "Restore", run });
  } catch (error) {
    reportFailure(error);
  }
}
