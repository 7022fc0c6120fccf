// The last step of a copy, a renaming or an import: what will change, key by key.

import { count, plural } from "../../lib/format.js";
import { apply, transactions } from "../../lib/plan.js";
import { h, replace } from "../../ui/dom.js";
import { badge, failure, muted, notice, pager } from "../../ui/parts.js";
import { keyText } from "../../ui/ranges.js";
import { diffView } from "../../ui/value.js";

/** @import { Change } from "../../lib/plan.js" */
/** @import { Dialog, Step } from "../../ui/forms.js" */
/** @import { Tone } from "../../ui/parts.js" */

const PAGE = 50;

/** In the order of the list, which begins with what is lost. @type {[name: string, tone: Tone][]} */
const KINDS = [
  ["Overwritten", "warn"],
  ["Deleted", "bad"],
  ["New", "ok"],
  ["Renamed", "ok"],
];

/** @param {Change} change */
const kindOf = ([{ value, stored }, source]) => KINDS[value === null ? 1 : stored ? 0 : source ? 3 : 2];

/** The difference is made when the row is opened. @param {Change} change @param {boolean} open */
function row(change, open) {
  const [[name, tone], [{ key, value, stored }, source]] = [kindOf(change), change];
  const difference = h("div");
  const ontoggle = async () => {
    const caption = value === null ? "The stored value" : stored ? "From the stored value to the new one" : "The value";
    if (!difference.firstChild)
      replace(difference, await diffView(stored?.value ?? "", value ?? "", caption).catch(failure));
  };
  const title = h("span", {}, keyText(key), source && muted(" from ", keyText(source.key)));
  return h("details", { open, ontoggle }, h("summary", {}, badge(tone, name), title), difference);
}

/** A prefix that ends in a letter or digit of any script has usually lost its slash. @param {string} prefix */
export const separatorWarning = (prefix) =>
  /[a-z\d\x80-\xff]$/i.test(prefix) &&
  notice("warn", "The prefix ends without a separator such as /, so the names are joined to its last word.");

/**
 * @param {Change[]} changes
 * @param {{verb: string, equal?: number, dialog: Dialog, finish: (isComplete: boolean) => void}} options
 * @returns {Step}
 */
export function reviewStep(changes, { verb, equal = 0, dialog, finish }) {
  if (!changes.length) throw new Error(`Nothing differs: the store already has ${plural(equal, "key")} like this.`);
  const byKind = KINDS.map((kind) => changes.filter((change) => kindOf(change) === kind));
  const [sorted, list, parts] = [byKind.flat(), h("div", { class: "framed changes" }), transactions(changes).length];
  /** @param {number} start */
  function draw(start) {
    const rows = sorted
      .slice(start, start + PAGE)
      .map((change, i) => row(change, i === 0 && kindOf(change) === KINDS[0]));
    replace(list, rows, pager(start, PAGE, sorted.length, draw));
    list.scrollTop = 0;
  }
  draw(0);
  const amounts = KINDS.map(([name], i) => byKind[i].length && `${count(byKind[i].length)} ${name.toLowerCase()}`);
  const leased = changes.filter(([{ value, lease }]) => value !== null && lease !== "0").length;
  const body = [
    h("p", {}, h("strong", {}, amounts.filter(Boolean).join(", ")), equal > 0 && muted(`, ${count(equal)}\u00a0unchanged`)),
    list,
    leased > 0 && notice("info", `Leases are kept, so ${plural(leased, "key")} of these will end with one.`),
    parts > 1
      ? notice(
          "warn",
          `This takes ${count(parts)} transactions, so clients see the steps between. If it stops, do it again.`,
        )
      : h("p", { class: "muted" }, "This is one transaction. It fails if somebody changes one of these keys first."),
  ];
  async function run() {
    const progress = (/** @type {number} */ done) => dialog.say(`${count(done)} of ${plural(changes.length, "key")}…`);
    await apply(changes, dialog.signal, progress).catch((error) => (finish(false), Promise.reject(error)));
    finish(true);
  }
  return { body, confirm: `${verb} ${plural(changes.length, "key")}`, danger: byKind[1].length > 0, run };
}
