// The dialogs of the page of keys, which are loaded when they are first needed.

import { reportFailure } from "../../ui/parts.js";

/** @import { Bytes, KeyRange } from "../../lib/bytes.js" */
/** @import { Entry } from "../../lib/store.js" */
/** @import { Context } from "./index.js" */

let isOpening = false;

/** The second half of a double click opens nothing. @template M @param {Promise<M>} module @param {(module: M) => unknown} use */
async function open(module, use) {
  if (isOpening) return;
  isOpening = true;
  // Browsers remember a failed import until the document is loaded again.
  const loaded = module.catch(() => Promise.reject(new Error("The member did not send this dialog. Reload the page.")));
  await loaded.then(use).catch(reportFailure);
  isOpening = false;
}

/** @param {Bytes} key @param {Entry | null} entry @param {Context} context */
export const edit = (key, entry, context) => open(import("./edit.js"), (m) => m.editKey(key, entry, context));

/** @param {"Copy" | "Rename"} verb @param {KeyRange} range @param {Context} context */
export const copy = (verb, range, context) => open(import("./copy.js"), (m) => m.copyKeys(verb, range, context));

/** @param {KeyRange} range @param {Context} context @param {bigint} [only] */
export const deleted = (range, context, only) =>
  open(import("./deleted.js"), (m) => m.showDeleted(range, context, only));

/** @param {KeyRange} range @param {Bytes} prefix */
export const exportFile = (range, prefix) => open(import("./files.js"), (m) => m.exportKeys(range, prefix));

/** @param {Bytes} prefix @param {Context} context */
export const importFile = (prefix, context) => open(import("./files.js"), (m) => m.importKeys(prefix, context));
