// A part of a page that reads its data again and again.

import { Code, hasCode, session } from "../lib/api.js";
import { latestOnly, repeat } from "../lib/poll.js";
import { h, update } from "./dom.js";
import { empty, failure } from "./parts.js";

/** @import { Page } from "../lib/route.js" */
/** @import { Child } from "./dom.js" */

/**
 * Appends what `view` returns to the page, and renews it every `ms`. After a failure the old content stays, under the
 * error.
 * @param {Page} page
 * @param {number} ms
 * @param {(signal: AbortSignal) => Promise<Child>} view
 * @param {string} needs What a user must have to see it.
 */
export function live(page, ms, view, needs) {
  const [errors, content] = [h("div", { class: "stack" }), h("div", { class: "stack" })];
  const nextSignal = latestOnly(page.signal);
  let refused = false;
  async function refresh() {
    const signal = nextSignal();
    try {
      const children = await view(signal);
      if (signal.aborted) return;
      update(content, children);
      update(errors);
    } catch (error) {
      if (signal.aborted) return;
      refused = hasCode(error, Code.DENIED) || hasCode(error, Code.UNIMPLEMENTED);
      if (refused) update(content, h("div", { class: "card" }, refusal(error, needs)));
      update(errors, !refused && failure(error));
    }
  }
  page.root.append(errors, content);
  const ready = refresh().then(() => void repeat(ms, page.signal, () => refused || refresh()));
  return { ready, refresh, content };
}

/** @param {unknown} error @param {string} needs */
function refusal(error, needs) {
  if (hasCode(error, Code.UNIMPLEMENTED))
    return empty("Not available", h("p", {}, "This member does not offer these figures."));
  return empty("Permission denied", h("p", {}, `This needs ${needs}, which the user ${session.user} does not have.`));
}
