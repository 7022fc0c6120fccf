// Logins, users with few rights or none, tokens that end, and a console that is read-only.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { PAGES, Tab } from "../support/browser.js";
import { startCluster } from "../support/cluster.js";

const TOKEN_TTL_SECS = 1;

async function logIn(tab, name, password = `${name}-pw`) {
  await tab.fill("User", name);
  await tab.fill("Password", password);
  await tab.press("Log in");
}

async function openAs(t, member, name) {
  const tab = await Tab.open(t, member);
  await tab.page.goto(member.console);
  await logIn(tab, name);
  await tab.loaded();
  return tab;
}

export default function () {
  let member;
  const becomeRoot = async () => (member.token = (await member.call("auth/authenticate", { name: "root", password: "root-pw" })).token);
  before(async () => {
    [member] = await startCluster(1, ["--console-write"]);
    await member.putAll([["app/mode", "visible"], ["private/secret", "secret"]]);
    await member.addUser("root");
    await member.addUser("app", { type: "READWRITE", key: "app/", end: "app0" });
    await member.addUser("nobody");
    await member.call("auth/enable");
    await becomeRoot();
  });
  after(() => member.kill());

  test("a user without rights sees no key on any page, and is told why", async (t) => {
    const tab = await Tab.open(t, member);
    await tab.page.goto(member.console);
    await logIn(tab, "nobody", "wrong");
    await tab.sees("invalid user ID or password");
    await tab.inspect("login");
    await logIn(tab, "nobody");
    await tab.loaded();
    for (const [route] of PAGES) {
      await tab.visit(route, route === "watch" ? { key: "", rev: 1 } : {});
      if (["keys", "watch", "activity", "audit", "archive"].includes(route)) await tab.sees("Permission denied");
      assert.doesNotMatch(await tab.page.locator("body").innerText(), /secret|app\/mode/, route);
      if (route === "keys") await tab.inspect("no-rights");
    }
    await tab.page.getByRole("button", { name: "Log out" }).click();
    await tab.role("heading", "Log in").waitFor();
    assert.equal(await tab.page.evaluate(() => sessionStorage.length + localStorage.length + document.cookie.length), 0);
  });

  test("a user starts at the keys that it may read, and keeps an edit when its token is revoked", async (t) => {
    const tab = await openAs(t, member, "app");
    await tab.visit("keys");
    await tab.role("treeitem", /^mode/).click();
    await tab.press("Edit");
    await tab.fill("Value", "typed before the end");
    await member.call("auth/user/changepw", { name: "app", password: "new" });
    await tab.sees("Your session has ended");
    await logIn(tab, "app", "new");
    await tab.press("Save");
    await tab.sees("Saved at revision");
    assert.equal(await member.get("app/mode"), "typed before the end");
  });

  test("a read-only console offers no change", async (t) => {
    await member.kill();
    await member.start(member.flags.filter((flag) => flag !== "--console-write")).ready();
    const tab = await openAs(t, member, "root");
    await tab.visit("keys", { key: "private/secret" });
    await tab.role("group", "Value").waitFor();
    assert.equal(await tab.role("button", /New key|Edit|Delete/).count(), 0);
    await tab.visit("cluster");
    await tab.press("Compact");
    await tab.sees("etcdctl compaction");
    assert(await tab.role("button", "Compact").isDisabled());
  });

  test("the login returns when a token expires", async (t) => {
    await member.kill();
    await member.start([...member.flags, `--auth-token-ttl=${TOKEN_TTL_SECS}`]).ready();
    const tab = await Tab.open(t, member);
    await tab.page.goto(member.console);
    await logIn(tab, "root");
    // Each call renews a token, but the page pauses for longer than this one lives.
    await tab.sees("Your session has ended");
  });
}
