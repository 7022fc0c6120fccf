// The state of the audit log, and its newest lines.

import { call, session } from "../lib/api.js";
import { fromBase64, fromText } from "../lib/bytes.js";
import { parseJson, toJson } from "../lib/document.js";
import { count, dateTime, plural } from "../lib/format.js";
import { h } from "../ui/dom.js";
import { field, input, openDialog, toolbar } from "../ui/forms.js";
import { live } from "../ui/live.js";
import {
  badge,
  button,
  card,
  command,
  empty,
  figures,
  heading,
  keyLink,
  mono,
  muted,
  notice,
  table,
} from "../ui/parts.js";
import { rangeLink } from "../ui/ranges.js";

/** @import { Page } from "../lib/route.js" */
/** @import { Responses } from "../lib/types.js" */
/** @import { Column } from "../ui/parts.js" */

/**
 * The fields of a line that the table shows; docs/audit.md has all.
 * @typedef {Partial<Record<"key" | "key_base64" | "range_end" | "range_end_base64", string>>} AuditKeys
 * @typedef {Partial<Record<"time" | "event" | "user" | "certificate" | "login" | "address" | "method" | "outcome" |
 *   "code", string>>
 *   & {text: string, seq?: number, lines?: number, keys?: AuditKeys[]}} Line
 */

const LINES = 100;

/** @param {AuditKeys} keys */
function keysLink({ key = "", key_base64, range_end = "", range_end_base64 }) {
  const range = {
    key: fromBase64(key_base64) || fromText(key),
    end: fromBase64(range_end_base64) || fromText(range_end),
  };
  return range.end ? rangeLink(range) : keyLink(range.key);
}

/** @param {Line} line */
function result({ event, outcome, code, lines }) {
  if (event === "lost") return badge("bad", `${plural(lines, "line")} lost`);
  return outcome && (outcome === "ok" ? "OK" : badge(outcome === "denied" ? "bad" : "warn", code));
}

/** @param {Line} line */
function showLine({ text, seq }) {
  const body = h(
    "pre",
    { class: "listing", tabindex: 0, role: "group", "aria-label": "Line" },
    toJson(parseJson(text) ?? text),
  );
  openDialog({ title: `Line ${count(seq)}`, body, cancel: "Close" });
}

/** @type {Column<Line>[]} */
const COLUMNS = [
  ["Time", ({ time }) => time && h("time", { class: "muted" }, dateTime(Date.parse(time)))],
  [
    "Caller",
    (line) => [line.user ?? line.certificate ?? line.login, line.address && muted(` ${line.address}`)],
    "wide",
  ],
  ["Call", ({ method, event }) => method ?? muted(`Log: ${event}`)],
  [
    "Keys",
    ({ keys = [] }) => keys.length > 0 && [keysLink(keys[0]), keys.length > 1 && muted(` and ${keys.length - 1} more`)],
    "wide",
  ],
  ["Result", result],
  [
    "Line",
    (line) => button("Details", () => showLine(line), { class: "small", "aria-label": `Details of line ${line.seq}` }),
    "buttons",
  ],
];

/** @param {Responses["v3/quorate/audit/status"]} status @param {string} filter */
function view({ enabled, destination, written_lines, lost_lines, error, lines = [] }, filter) {
  if (!enabled) {
    const purpose = h(
      "p",
      {},
      "It records who did what, from where, and with which result. To keep one, start every member with:",
    );
    return h(
      "div",
      { class: "card" },
      empty("The audit log is off", purpose, command("etcd --audit-log /var/log/etcd/audit.log")),
    );
  }
  /** @type {Line[]} */
  const rows = lines
    .filter((text) => text.toLowerCase().includes(filter))
    .map((text) => ({ ...JSON.parse(text), text }));
  const list = rows.length
    ? table("Newest lines", COLUMNS, rows, ({ seq }) => String(seq))
    : empty(filter ? "None of the newest lines contains this" : "No lines yet");
  return [
    error && notice("bad", h("strong", {}, "Lines cannot be written: "), error),
    figures([
      ["Lines written", count(written_lines), "since the member started"],
      ["Lines lost", count(lost_lines)],
      ["Destination", mono(destination)],
    ]),
    card("Newest lines", filter ? `${rows.length} of the last ${lines.length}` : `the last ${lines.length}`, list),
  ];
}

/** @param {Page} page */
export function render(page) {
  const filter = input("", { placeholder: "user, key, call or result" });
  /** @type {HTMLButtonElement} */
  const pause = button("Pause", () => (pause.textContent = (paused = !paused) ? "Resume" : "Pause"));
  /** @type {HTMLFormElement} */
  const controls = toolbar("Filter", () => lines.refresh(), field("Lines that contain", filter));
  let paused = false;
  /** @type {Responses["v3/quorate/audit/status"] | undefined} */
  let status;
  page.root.append(
    heading("Audit log", `The calls that member ${session.member_name} has recorded last.`, pause),
    controls,
  );
  controls.hidden = pause.hidden = true;
  const lines = live(
    page,
    3000,
    async (signal) => {
      if (!paused || !status) status = await call("v3/quorate/audit/status", { limit: LINES }, signal);
      controls.hidden = pause.hidden = !status.enabled;
      return view(status, filter.value.trim().toLowerCase());
    },
    "the role root",
  );
  return lines.ready;
}
