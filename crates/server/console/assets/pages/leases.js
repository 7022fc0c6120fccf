// Leases, their time left, and the keys that are attached to them.

import { Code, call, hasCode, mapCalls, session } from "../lib/api.js";
import { escaped, fromBase64 } from "../lib/bytes.js";
import { ascending, clock, count, hexId, parseLeaseId, plural, span } from "../lib/format.js";
import { repeat } from "../lib/poll.js";
import { go, href } from "../lib/route.js";
import { etcdctl } from "../lib/shell.js";
import { h, replace, update } from "../ui/dom.js";
import { field, input, openDialog, toolbar } from "../ui/forms.js";
import { live } from "../ui/live.js";
import {
  button,
  card,
  command,
  compact,
  empty,
  figures,
  heading,
  keyLink,
  leaseLink,
  meter,
  muted,
  pager,
  report,
  reportFailure,
  table,
} from "../ui/parts.js";
import { listing } from "../ui/value.js";

/** @import { Bytes } from "../lib/bytes.js" */
/** @import { Page } from "../lib/route.js" */
/** @import { Column } from "../ui/parts.js" */
/**
 * @typedef {{id: string, ends: number, granted: number, keys: Bytes[] | null, keysUntil: number}} Lease `keys` is
 *   `null` if the user may not read them.
 */

const PAGE = 25;
const KEYS_PAGE = 100;
const INTERVAL_MS = 4000;
/** Long lists cost the server more, so they are read again only after this time for each item. */
const [MS_PER_LEASE, MS_PER_KEY] = [1, 50];

/**
 * `null` if the lease has ended.
 * @param {string} id
 * @param {AbortSignal} [signal]
 * @param {Lease} [last]
 * @returns {Promise<Lease | null>}
 */
async function readLease(id, signal, last) {
  const recent = last && Date.now() < last.keysUntil ? last : null;
  let readable = true;
  const {
    TTL,
    grantedTTL,
    keys = [],
  } = await call("v3/lease/timetolive", { ID: id, keys: !recent }, signal).catch((error) => {
    if (!hasCode(error, Code.DENIED)) throw error;
    readable = false;
    return call("v3/lease/timetolive", { ID: id }, signal);
  });
  if (Number(TTL ?? 0) < 0) return null;
  const attached = recent ?? {
    keys: readable ? keys.map(fromBase64).sort() : null,
    keysUntil: Date.now() + MS_PER_KEY * keys.length,
  };
  return { ...attached, id, ends: Date.now() + 1000 * Number(TTL ?? 0), granted: Number(grantedTTL ?? 0) };
}

/** Says how old a list is, unless each reading renews it. @param {number} keptUntil @param {number} keptMs */
const asOf = (keptUntil, keptMs) => (keptMs > INTERVAL_MS ? ` at ${clock(keptUntil - keptMs)}` : "");

/** @param {number} ends */
const timeLeft = (ends) => span((ends - Date.now()) / 1000);

/** Text that `render` counts down between readings. @param {Lease} lease */
const countdown = ({ ends }) => h("span", { "data-ends": ends }, timeLeft(ends));

/** @type {Column<Lease>[]} */
const COLUMNS = [
  ["ID", ({ id }) => leaseLink(id)],
  [
    "Time left",
    (lease) =>
      h("span", { class: "metered" }, meter((lease.ends - Date.now()) / 1000 / lease.granted), countdown(lease)),
  ],
  ["Granted", ({ granted }) => span(granted), "number"],
  [
    "Keys",
    ({ keys, keysUntil }) => (keys ? count(keys.length) + asOf(keysUntil, MS_PER_KEY * keys.length) : muted("hidden")),
    "number",
  ],
  [
    "Attached",
    ({ keys }) =>
      keys?.length ? [keyLink(keys[0]), keys.length > 1 && muted(` and ${count(keys.length - 1)} more`)] : null,
    "wide",
  ],
];

/** @param {Page} page */
function allLeases(page) {
  let [start, listedUntil] = [0, 0];
  /** @type {string[]} */
  let ids = [];
  /** @type {Lease[]} */
  let leases = [];
  const view = live(
    page,
    INTERVAL_MS,
    async (signal) => {
      if (Date.now() >= listedUntil) {
        const { leases = [] } = await call("v3/lease/leases", {}, signal);
        ids = leases
          .map(({ ID }) => BigInt(ID))
          .sort(ascending)
          .map(String);
        listedUntil = Date.now() + MS_PER_LEASE * ids.length;
      }
      if (start >= ids.length) start = 0;
      const read = (/** @type {string} */ id) =>
        readLease(
          id,
          signal,
          leases.find((lease) => lease.id === id),
        );
      leases = (await mapCalls(ids.slice(start, start + PAGE), read)).filter((lease) => lease !== null);
      const none = empty(
        "No leases",
        h("p", {}, "A lease deletes its keys when its client stops renewing it. To try one:"),
        command(etcdctl("lease grant 60")),
      );
      const turn = (/** @type {number} */ to) => ((start = to), void view.refresh());
      return card(
        "All leases",
        plural(ids.length, "lease") + asOf(listedUntil, MS_PER_LEASE * ids.length),
        ids.length ? table("Leases", COLUMNS, leases, ({ id }) => id) : none,
        pager(start, PAGE, ids.length, turn),
      );
    },
    "permission to read the keys of all leases",
  );
  return view.ready;
}

/** @param {Page} page @param {string} id */
function oneLease(page, id) {
  let start = 0;
  const view = live(
    page,
    INTERVAL_MS,
    async (signal) => {
      const lease = await readLease(id, signal);
      const title = `Lease ${hexId(id)}`;
      if (!lease)
        return card(
          title,
          null,
          empty("This lease does not exist", h("p", {}, "If it has ended, its keys were deleted with it.")),
        );
      const keys = lease.keys ?? [];
      if (start >= keys.length) start = 0;
      const turn = (/** @type {number} */ to) => ((start = to), void view.refresh());
      const list = compact(
        table("Attached keys", [["Attached key", keyLink, "wide"]], keys.slice(start, start + KEYS_PAGE)),
      );
      const revokeButton =
        session.write && button("Revoke", () => revoke(id).catch(reportFailure), { class: "small risky" });
      return [
        figures([
          ["Time left", countdown(lease)],
          ["Granted", span(lease.granted)],
          ["Keys", lease.keys ? count(keys.length) : "Hidden"],
        ]),
        card(
          title,
          revokeButton,
          keys.length ? list : empty(lease.keys ? "No key is attached" : "None of your roles may read all its keys"),
          pager(start, KEYS_PAGE, keys.length, turn),
        ),
        command(etcdctl("lease timetolive --keys", hexId(id))),
      ];
    },
    "a login",
  );
  return view.ready;
}

/** @param {Bytes[] | null} keys */
function doomedKeys(keys) {
  if (keys?.length === 0) return h("p", {}, "No key is attached to it.");
  const amount = keys ? `${plural(keys.length, "key")}:` : "all its keys. None of your roles may read them all.";
  return [
    h("p", {}, h("strong", {}, `This deletes ${amount}`)),
    keys && listing("Keys to delete", "", keys, (key) => `${escaped(key)}\n`),
  ];
}

/**
 * The API can't make a revocation depend on the keys, so they are read once more just before it.
 * @param {string} id
 */
async function revoke(id) {
  async function readKeys() {
    const lease = await readLease(id);
    if (!lease) throw new Error("This lease has ended meanwhile.");
    return lease.keys;
  }
  let announced = await readKeys();
  const list = h("div", { class: "stack" }, doomedKeys(announced));
  const effect = "The lease ends now. Its client loses the locks and elections that it holds with it.";
  const run = async () => {
    const [known, keys] = [announced && new Set(announced), await readKeys()];
    if (known && !keys?.every((key) => known.has(key))) {
      announced = keys;
      replace(list, doomedKeys(keys));
      throw new Error("Somebody has attached a key meanwhile. Nothing was deleted. The list is now up to date.");
    }
    await call("v3/lease/revoke", { ID: id });
    report(`Revoked lease ${hexId(id)}.`);
    go(href("leases"));
  };
  openDialog({
    title: `Revoke lease ${hexId(id)}`,
    body: [h("p", {}, effect), list, command(etcdctl("lease revoke", hexId(id)))],
    confirm: "Revoke",
    danger: true,
    run,
  });
}

/** @param {Page} page */
export async function render(page) {
  const wanted = page.params.get("id");
  const id = input(wanted ?? "", { placeholder: "all leases" });
  const lookUp = () => go(href("leases", { id: id.value.trim() || undefined }));
  const back = wanted && h("a", { class: "button", href: href("leases") }, "All leases");
  page.root.append(
    heading("Leases", "Keys that are attached to a lease are deleted when its time runs out.", back),
    toolbar("Show", lookUp, field("Lease ID", id)),
  );
  void repeat(1000, page.signal, () => {
    for (const text of page.root.querySelectorAll("[data-ends]"))
      update(text, timeLeft(Number(text.getAttribute("data-ends"))));
  });
  await (wanted ? oneLease(page, parseLeaseId(wanted)) : allLeases(page));
}
