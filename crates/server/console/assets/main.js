// Starts the console, shows the page that the address names, and keeps the frame around it up to date.

import { Code, explain, hasCode, logOut, session, start } from "./lib/api.js";
import { clock, hexId, plural } from "./lib/format.js";
import { cluster, readEarly, startMonitor } from "./lib/monitor.js";
import { currentRoute } from "./lib/route.js";
import { find, h, replace, update } from "./ui/dom.js";
import { badge, button, failure, heading, muted, notice } from "./ui/parts.js";

/** @import { Page } from "./lib/route.js" */

/** @type {Map<string, () => Promise<{render: (page: Page) => Promise<unknown>}>>} */
const PAGES = new Map(
  Object.entries({
    overview: () => import("./pages/overview.js"),
    cluster: () => import("./pages/cluster/index.js"),
    users: () => import("./pages/users/index.js"),
    keys: () => import("./pages/keys/index.js"),
    search: () => import("./pages/search.js"),
    watch: () => import("./pages/watch.js"),
    leases: () => import("./pages/leases.js"),
    locks: () => import("./pages/locks.js"),
    services: () => import("./pages/services.js"),
    activity: () => import("./pages/activity.js"),
    usage: () => import("./pages/usage.js"),
    audit: () => import("./pages/audit.js"),
    archive: () => import("./pages/archive.js"),
  }),
);

/** @type {{name: string, page: Page, lifetime: AbortController} | null} */
let shown = null;
let navigations = 0;

async function navigate() {
  const { name, params } = currentRoute();
  const navigation = ++navigations;
  find("main").ariaBusy = "true";
  find("#menu").ariaExpanded = "false";
  if (shown?.name === name && shown.page.onParams) await shown.page.onParams(params);
  else await show(name, params);
  if (navigation === navigations) find("main").ariaBusy = "false";
}

/** @param {string} name @param {URLSearchParams} params */
async function show(name, params) {
  const [previous, lifetime] = [shown, new AbortController()];
  const page = { root: h("div", { class: "stack" }), params, signal: lifetime.signal };
  previous?.lifetime.abort();
  shown = { name, page, lifetime };
  for (const link of document.querySelectorAll("#pages a"))
    link.ariaCurrent = link.getAttribute("href") === `#/${name}` ? "page" : null;
  // A dialog with unsaved work asks first.
  for (const dialog of document.querySelectorAll("dialog:not(.login)"))
    dialog.dispatchEvent(new Event("cancel", { cancelable: true }));
  if (previous?.name !== name) replace(find("#result"));
  /** @type {Promise<unknown> | undefined} */
  let loading;
  try {
    const module = await PAGES.get(name)?.();
    if (page.signal.aborted) return;
    if (module) loading = module.render(page);
    else page.root.append(heading("No such page", "Choose one from the menu."));
  } catch {
    // Browsers remember a failed import until the document is loaded again.
    page.root.append(
      heading(
        "This page could not be loaded",
        "The member did not send it.",
        button("Try again", () => location.reload()),
      ),
    );
  }
  if (page.signal.aborted) return;
  replace(find("#page"), page.root);
  document.title = `${page.root.querySelector("h1")?.textContent} · ${session.member_name} · Quorate`;
  if (previous) page.root.querySelector("h1")?.focus();
  await loading?.catch((error) => page.root.append(failure(error)));
}

/** @param {unknown} error */
function connectionNotice(error) {
  const age = cluster.overview ? ` What you see is from ${clock(cluster.overview.time_ms)} or before.` : "";
  if (hasCode(error, Code.OTHER_CLUSTER))
    return notice(
      "bad",
      h("strong", {}, "Another cluster answers at this address."),
      ` This page still shows the cluster of ${session.member_name}, and can change nothing.${age} `,
      button("Open the other cluster", logOut, { class: "small" }),
    );
  const cause = hasCode(error, Code.NO_ANSWER) ? `Member ${session.member_name} does not answer.` : explain(error);
  return notice("bad", h("strong", {}, cause), `${age} The console keeps trying.`);
}

function showFrame() {
  const { overview, failure: error } = cluster;
  const problems = overview?.diagnosis.findings ?? [];
  const health = error
    ? badge("bad", hasCode(error, Code.OTHER_CLUSTER) ? "Another cluster" : "No connection")
    : problems.length
      ? badge(problems[0].level === "critical" ? "bad" : "warn", plural(problems.length, "problem"))
      : badge("ok", "Healthy");
  update(find("#health"), h("a", { href: "#/overview" }, health));
  update(find("#connection"), Boolean(error) && connectionNotice(error));
  update(find("#member"), muted("Cluster "), hexId(session.cluster_id), muted(" · Member "), session.member_name);
  update(
    find("#account"),
    !session.write &&
      h("span", { class: "badge plain", title: "Start etcd with --console-write to allow changes" }, "Read-only"),
    session.user !== null && [
      h("span", { class: "user" }, session.user),
      button("Log out", logOut, { class: "small" }),
    ],
  );
}

find("#skip").onclick = () => find("h1").focus();
find("#menu").onclick = () => (find("#menu").ariaExpanded = String(find("#menu").ariaExpanded !== "true"));
find("#pages").onclick = () => (find("#menu").ariaExpanded = "false");

async function main() {
  readEarly();
  try {
    await start(async () => (await import("./ui/login.js")).askForLogin());
    // Loaded now, because the member may be busy or restarting when the token ends.
    if (session.auth_enabled) void import("./ui/login.js");
    startMonitor(showFrame);
    addEventListener("hashchange", navigate);
    await navigate();
  } catch (error) {
    replace(
      find("#page"),
      heading(
        "The console could not start",
        explain(error),
        button("Try again", () => location.reload()),
      ),
    );
    find("main").ariaBusy = "false";
  }
}

await main();
