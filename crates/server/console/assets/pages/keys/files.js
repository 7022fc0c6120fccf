// Exports keys to a file, and imports one after showing what differs.

import { Code, hasCode, mapCalls } from "../../lib/api.js";
import { escaped, prefixRange } from "../../lib/bytes.js";
import { readFile, writeYaml } from "../../lib/convert.js";
import { count, plural } from "../../lib/format.js";
import { writeKeys } from "../../lib/keyfile.js";
import { BYTES_MAX, KEYS_MAX, isSetting, readAll, readEach, tooMuch } from "../../lib/plan.js";
import { etcdctl } from "../../lib/shell.js";
import { readRange } from "../../lib/store.js";
import { h, update } from "../../ui/dom.js";
import { download } from "../../ui/download.js";
import { checkbox, choice, field, input, keyIn, openDialog } from "../../ui/forms.js";
import { command, notice, report } from "../../ui/parts.js";
import { describeRange, keyText } from "../../ui/ranges.js";
import { prefixConfirmation } from "./delete.js";
import { reviewStep } from "./review.js";

/** @import { Bytes, KeyRange } from "../../lib/bytes.js" */
/** @import { Change } from "../../lib/plan.js" */
/** @import { Context } from "./index.js" */

/** @param {KeyRange} range A key or a prefix. @param {Bytes} prefix Is left out of the names in the file. */
export function exportKeys(range, prefix) {
  let extension = ".yaml";
  async function run() {
    const { entries, revision } = await readAll(range, dialog.signal);
    /** @type {[Bytes, Bytes][]} */
    const pairs = entries.map(({ key, value }) => [key.slice(prefix.length), value]);
    download(range.key, extension, extension === ".json" ? writeKeys(pairs) : await writeYaml(pairs, dialog.signal));
    report(`Exported ${plural(entries.length, "key")} of revision ${count(revision)}.`);
  }
  const equivalent = h("div", { hidden: !range.end });
  /** @param {string} format */
  function choose(format) {
    extension = `.${format.toLowerCase()}`;
    update(equivalent, command(etcdctl("export", prefix, `keys${extension}`)));
  }
  choose("YAML");
  const body = [
    h("p", {}, "This saves ", describeRange(range), " in a file, without leases and history."),
    prefix && h("p", {}, "The names in it leave out ", keyText(prefix), ", so it can be imported under any prefix."),
    h("div", {}, choice("Format", ["YAML", "JSON"], "YAML", choose)),
    equivalent,
  ];
  const dialog = openDialog({ title: "Export", body, confirm: "Export", run });
}

/**
 * A key that exists keeps its lease. Deletions come last.
 * @param {Map<Bytes, Bytes>} wanted
 * @param {KeyRange | null} pruned Where the keys that are not wanted are deleted.
 * @param {AbortSignal} signal
 */
async function plan(wanted, pruned, signal) {
  const entries = pruned ? (await readAll(pruned, signal)).entries : await readEach([...wanted.keys()], signal);
  const present = new Map(entries.map((entry) => [entry.key, entry]));
  /** @type {Change[]} */
  const puts = [...wanted].flatMap(([key, value]) => {
    const stored = present.get(key) ?? null;
    return stored?.value === value ? [] : [[{ key, value, lease: stored?.lease ?? "0", stored }]];
  });
  const deletions = entries.filter(({ key }) => !wanted.has(key)).map((stored) => [{ ...stored, value: null, stored }]);
  if (deletions.length > 0 && deletions.length === entries.length)
    throw new Error("The file has none of the existing keys, so all would be deleted. If it is meant, use etcdctl import --force.");
  return { changes: puts.concat(deletions), deleted: deletions.length, equal: wanted.size - puts.length };
}

/**
 * A warning if stored lists are longer than those of the file.
 * @param {[path: Bytes, length: number][]} lists
 * @param {AbortSignal} signal
 */
async function surplusWarning(lists, signal) {
  const found = await mapCalls(lists, async ([path, length]) => {
    // The colon is the character after the digits.
    const items = { key: `${path}0`, end: `${path}:` };
    // An import needs no right to read other keys than those of the file.
    const { entries } = await readRange(items, { keys_only: true, limit: KEYS_MAX }, signal).catch((error) =>
      hasCode(error, Code.DENIED) ? { entries: [] } : Promise.reject(error),
    );
    return entries.filter(({ key }) => Number(/^\d+(?=\/|$)/.exec(key.slice(path.length))?.[0]) >= length);
  });
  const surplus = found.flat();
  if (!surplus.length) return null;
  return `Lists are longer in the store, by ${plural(surplus.length, "key")} such as “${escaped(surplus[0].key)}”. This import does not shorten them.`;
}

/** @param {Bytes} start The prefix to offer. @param {Context} context */
export function importKeys(start, context) {
  const picker = h("input", { type: "file", required: true });
  const [name, prune] = [input(escaped(start), { placeholder: "none" }), h("input", { type: "checkbox" })];
  async function run() {
    const [prefix, file] = [keyIn(name), picker.files?.[0]];
    if (!file) throw new Error("Choose a file.");
    if (file.size > 2 * BYTES_MAX) throw tooMuch();
    const content = await file.arrayBuffer().catch(() => {
      throw new Error("The file can't be read, or has changed. Choose it again.");
    });
    const { keys: wanted, lists, warning } = await readFile(file.name, new Uint8Array(content), {
      prefix,
      prunes: prune.checked,
      signal: dialog.signal,
    });
    for (const key of [...wanted.keys()].filter(isSetting)) wanted.delete(key);
    if (wanted.size > KEYS_MAX) throw tooMuch();
    if (!wanted.size) throw new Error("The file has no keys.");
    if (wanted.has("")) throw new Error("The file has an empty name, which needs a prefix.");
    const { changes, deleted, equal } = await plan(wanted, prune.checked ? prefixRange(prefix) : null, dialog.signal);
    const surplus = prune.checked ? null : await surplusWarning(lists, dialog.signal);
    if (surplus && !changes.length) throw new Error(surplus);
    /** @param {boolean} isComplete */
    function finish(isComplete) {
      context.changed(isComplete ? prefix : undefined, true);
      if (isComplete) report(`Imported ${file?.name}: ${plural(changes.length, "key")} changed.`);
    }
    const [step, confirmation] = [
      reviewStep(changes, { verb: "Change", equal, dialog, finish }),
      prefixConfirmation(prefix, deleted),
    ];
    const warnings = [warning && `Check the file: ${warning}.`, surplus].map((text) => text && notice("warn", text));
    const body = [warnings, step.body, confirmation.element];
    return { ...step, body, run: async () => (confirmation.check(), step.run?.()) };
  }
  const body = [
    field("File", picker, { hint: "YAML, JSON, TOML, .env or .properties. Nested names become folders." }),
    field("Under the prefix", name),
    checkbox("Delete the keys under the prefix that the file lacks", prune),
  ];
  const dialog = openDialog({ title: "Import", body, confirm: "Review changes", run });
}
