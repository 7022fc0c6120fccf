// What the dialogs of cluster work have in common.

import { session } from "../../lib/api.js";
import { refresh } from "../../lib/monitor.js";
import { h } from "../../ui/dom.js";
import { openDialog } from "../../ui/forms.js";
import { report, spoken } from "../../ui/parts.js";

/** @import { Child } from "../../ui/dom.js" */
/** @import { DialogOptions } from "../../ui/forms.js" */
/** @typedef {{title: string, done?: boolean, content?: Child}} Step */

export const NEEDS_ROOT = "This needs the role root. You can still look at the steps and commands.";

/** Why the user cannot change the cluster here, or `null`. */
export function whyNot() {
  if (!session.write)
    return "This console is read-only: start etcd with --console-write to make changes here. You can still copy the commands.";
  return session.admin ? null : NEEDS_ROOT;
}

/**
 * A dialog whose `run` returns the sentence that reports its success.
 * @param {Omit<DialogOptions, "run"> & {run: () => Promise<string>}} options
 */
export function openTask(options) {
  const run = async () => {
    const result = await options.run();
    await refresh();
    report(result);
  };
  return openDialog({ blocked: whyNot(), ...options, run });
}

/** The first step that is not done is the current one. @param {Step[]} list */
export function steps(list) {
  const current = list.find((step) => !step.done);
  const item = (/** @type {Step} */ step) =>
    h(
      "li",
      { class: step.done && "done", "aria-current": step === current && "step" },
      h("div", { class: "stack" }, h("h3", {}, step.title, step.done && spoken(" (done)")), step.content),
    );
  return h("ol", { class: "steps" }, list.map(item));
}
