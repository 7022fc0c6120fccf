// What the autopilot will do next, or why not.

import { tryCall } from "../../lib/api.js";
import { h } from "../../ui/dom.js";
import { badge, card } from "../../ui/parts.js";

const TIMEOUT_MS = 4000;

/** @param {"ok" | "warn" | "plain"} tone @param {string} state @param {string[]} lines */
function view(tone, state, lines) {
  const paragraphs = lines.map((line) => h("p", {}, line));
  return card("Autopilot", badge(tone, state), h("div", { class: "card-body stack" }, paragraphs));
}

export async function autopilot() {
  const status = await tryCall("v3/quorate/autopilot/status", TIMEOUT_MS);
  if (!status) return view("warn", "Not at work", ["It needs a leader that runs Quorate, and none has answered."]);
  const { enabled, paused, size, members, notes } = status;
  if (!enabled && !paused && !members)
    return view("plain", "Off", ["With --autopilot, the leader promotes learners and replaces dead members."]);
  const lines = [size ? `The size is ${size}.` : "No size is set.", ...(notes ?? ["Nothing to do."])];
  return paused ? view("warn", "Paused", lines) : view("ok", enabled ? "On" : "Only placing the leader", lines);
}
