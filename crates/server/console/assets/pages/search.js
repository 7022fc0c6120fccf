// Searches keys and values. The server does the work, in pages of one revision; leaving the page ends it.

import { Code, call, hasCode } from "../lib/api.js";
import { asPrefix, escaped, fromBase64, fromText, parseEscaped, prefixRange } from "../lib/bytes.js";
import { count, plural, size } from "../lib/format.js";
import { latestOnly } from "../lib/poll.js";
import { go, href, keyHref } from "../lib/route.js";
import { etcdctl } from "../lib/shell.js";
import { readableRanges, wireRange } from "../lib/store.js";
import { h, update } from "../ui/dom.js";
import { checkbox, field, form, input, select } from "../ui/forms.js";
import { button, card, command, empty, failure, heading, muted } from "../ui/parts.js";

/** @import { Bytes } from "../lib/bytes.js" */
/** @import { Page } from "../lib/route.js" */
/** @import { SearchHit } from "../lib/types.js" */
/** @import { Child } from "../ui/dom.js" */
/** @typedef {{pattern: string, prefix: Bytes, target: string, regex: boolean, matchCase: boolean}} Query */
/**
 * @typedef {object} Progress
 * @property {SearchHit[]} hits
 * @property {Bytes | null} next Where it goes on; `null` at the end.
 * @property {string} revision
 * @property {number} scanned
 * @property {boolean} isRunning
 * @property {unknown} error
 */

const HITS_AT_ONCE = 100;
const TARGETS = { both: "Keys and values", keys: "Keys", values: "Values" };

/** @param {URLSearchParams} params @returns {Query} */
function queryOf(params) {
  const home = readableRanges()
    .map(asPrefix)
    .find((prefix) => prefix !== null);
  return {
    pattern: params.get("q") ?? "",
    prefix: parseEscaped(params.get("prefix") ?? escaped(home ?? "")),
    target: Object.keys(TARGETS).find((each) => each === params.get("in")) ?? "both",
    regex: params.has("regex"),
    matchCase: params.has("case"),
  };
}

/** @param {Query} query */
function searchForm(query) {
  const pattern = input(query.pattern, { required: true });
  const [prefix, target] = [input(escaped(query.prefix), { placeholder: "all keys" }), select(TARGETS, query.target)];
  const [regex, matchCase] = [query.regex, query.matchCase].map((checked) => h("input", { type: "checkbox", checked }));
  const flag = (/** @type {HTMLInputElement} */ box) => (box.checked ? "1" : undefined);
  const submit = () =>
    go(
      href("search", {
        q: pattern.value,
        prefix: prefix.value.trim(),
        in: target.value,
        regex: flag(regex),
        case: flag(matchCase),
      }),
    );
  return form(
    submit,
    { class: "toolbar search", role: "search" },
    field("Text", pattern),
    field("Prefix", prefix),
    field("In", target, { style: "medium" }),
    h("div", { class: "checks" }, checkbox("Match case", matchCase), checkbox("Regular expression", regex)),
    h("button", { type: "submit", class: "primary" }, "Search"),
  );
}

/** @param {Bytes} bytes @param {number} start @param {number} end @returns {Child} */
function marked(bytes, start, end) {
  // The frame keeps blanks at the ends of a piece from being escaped.
  const [before, match, after] = [bytes.slice(0, start), bytes.slice(start, end), bytes.slice(end)].map((piece) =>
    escaped(`|${piece}|`).slice(1, -1),
  );
  return [before, match && h("mark", {}, match), after];
}

/** Only plain text is marked in a key, since browsers read regular expressions by other rules. @param {Bytes} key @param {Query} query */
function markedKey(key, { pattern, regex, matchCase }) {
  const fold = (/** @type {Bytes} */ bytes) => (matchCase ? bytes : bytes.replace(/[A-Z]/g, (c) => c.toLowerCase()));
  const wanted = fromText(pattern);
  const at = regex || /^ | $/.test(key) ? -1 : fold(key).indexOf(fold(wanted));
  return at < 0 ? escaped(key) : marked(key, at, at + wanted.length);
}

/** @param {SearchHit} hit @param {Query} query */
function row(hit, query) {
  const [key, excerpt] = [fromBase64(hit.key), fromBase64(hit.excerpt)];
  return h(
    "li",
    { "data-key": hit.key },
    h("a", { class: "key", href: keyHref(key) }, hit.in_key ? markedKey(key, query) : escaped(key)),
    muted(size(hit.value_size)),
    excerpt && h("p", { class: "key" }, marked(excerpt, Number(hit.match_start ?? 0), Number(hit.match_end ?? 0))),
  );
}

/** @param {Query} query */
function equivalent({ pattern, prefix, target, regex, matchCase }) {
  const flags = [regex && "--regex", !matchCase && "--ignore-case", target !== "both" && `--in=${target}`];
  return command(
    etcdctl(["search", ...flags.filter(Boolean)].join(" "), fromText(pattern), ...(prefix ? [prefix] : [])),
  );
}

/**
 * Reads pages until it has further `HITS_AT_ONCE` hits, the range ends, or `signal` aborts.
 * @param {Query} query
 * @param {Progress} progress
 * @param {AbortSignal} signal
 * @param {() => void} draw
 */
async function advance({ pattern, prefix, target, regex, matchCase }, progress, signal, draw) {
  const common = { pattern, regex, ignore_case: !matchCase, target: target.toUpperCase() };
  for (const goal = progress.hits.length + HITS_AT_ONCE; progress.next !== null && progress.hits.length < goal;) {
    draw();
    const range = wireRange({ key: progress.next, end: prefixRange(prefix).end });
    const request = { ...common, ...range, revision: progress.revision, limit: goal - progress.hits.length };
    const { hits = [], next_key, revision = "0", scanned = "0" } = await call("v3/quorate/search", request, signal);
    progress.hits.push(...hits);
    progress.scanned += Number(scanned);
    [progress.next, progress.revision] = [fromBase64(next_key) || null, revision];
  }
}

/** @param {unknown} error */
const refusal = (error) =>
  hasCode(error, Code.DENIED)
    ? h(
        "div",
        { class: "card" },
        empty("Permission denied", h("p", {}, "None of your roles may read all keys under this prefix.")),
      )
    : failure(error);

/** @param {Page} page */
export async function render({ root, params, signal }) {
  const [query, content] = [queryOf(params), h("div", { class: "stack" })];
  root.append(heading("Search", "Find text in keys and values."), searchForm(query), content);
  if (!query.pattern) {
    const hint = h("p", {}, "Enter a text or a regular expression. A prefix makes the search quicker.");
    return update(content, h("div", { class: "card" }, empty("Nothing is searched yet", hint)));
  }
  /** @type {Progress} */
  const progress = {
    hits: [],
    next: prefixRange(query.prefix).key,
    revision: "0",
    scanned: 0,
    isRunning: false,
    error: null,
  };
  const nextSignal = latestOnly(signal);

  function draw() {
    const { hits, next, revision, scanned, isRunning, error } = progress;
    const state = `${count(hits.length)} found in ${next === null ? "" : "the first "}${plural(scanned, "key")}`;
    const at = revision !== "0" && ` at revision ${count(revision)}`;
    const list = hits.length
      ? h(
          "ul",
          { class: "hits", "aria-label": "Matches" },
          hits.map((hit) => row(hit, query)),
        )
      : empty(isRunning ? "Searching…" : next === null ? "Nothing matches" : "Nothing matches so far");
    const more =
      next !== null &&
      h("div", { class: "pager" }, isRunning ? button("Stop", nextSignal) : button("Search further", run));
    const status = h("span", { role: "status", "aria-busy": String(isRunning) }, state, at);
    update(
      content,
      Boolean(error) && refusal(error),
      (!error || scanned > 0) && card("Matches", status, list, more),
      equivalent(query),
    );
  }

  async function run() {
    const own = nextSignal();
    [progress.isRunning, progress.error] = [true, null];
    await advance(query, progress, own, draw).catch((error) => (progress.error = own.aborted ? null : error));
    progress.isRunning = false;
    draw();
  }
  await run();
}
