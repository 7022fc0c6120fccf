// The dialog that gives a key an old value back.

import { count, hexId } from "../../lib/format.js";
import { guardedPut } from "../../lib/shell.js";
import { leaseExists, putIfUnchanged, readKey } from "../../lib/store.js";
import { h } from "../../ui/dom.js";
import { openDialog } from "../../ui/forms.js";
import { command, muted, notice, report, reportFailure } from "../../ui/parts.js";
import { keyText } from "../../ui/ranges.js";
import { diffView } from "../../ui/value.js";
import { leaseChange } from "./expiry.js";

/** @import { Bytes } from "../../lib/bytes.js" */
/** @import { Entry } from "../../lib/store.js" */
/** @import { Context } from "./index.js" */

const COMMAND_BYTES_MAX = 1000;

/** @param {Bytes} key @param {Bytes} value @param {string} lease @param {bigint} expected */
export const putCommand = (key, value, lease, expected) =>
  h(
    "details",
    {},
    h("summary", {}, "The same with etcdctl"),
    value.length > COMMAND_BYTES_MAX
      ? muted("The value is too long to show in a command.")
      : command(guardedPut(key, value, lease, expected)),
  );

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
      leaseChange(present?.lease, { lease }),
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
