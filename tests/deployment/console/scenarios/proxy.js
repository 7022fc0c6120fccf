// The console behind nginx, on a name and port of the proxy's own and without TLS.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { Tab } from "../support/browser.js";
import { startCluster } from "../support/cluster.js";
import { PROXY_HOST, startNginx } from "../support/nginx.js";

export default function () {
  let member, nginx;
  before(async () => {
    [member] = await startCluster(1, ["--console-write", `--console-allowed-hosts=${PROXY_HOST}`]);
    nginx = await startNginx(member);
  });
  after(() => (nginx?.stop(), member.kill()));

  async function watches(tab, key) {
    await tab.visit("watch", { key });
    await tab.sees("Watching");
    await member.put(key, "arrives at once");
    await tab.sees("arrives at once");
  }

  test("with proxy_pass alone, a watch shows each change, and a request that is too large names the setting", async (t) => {
    const tab = await Tab.open(t, { console: `${nginx.origin}/bare` });
    await watches(tab, "bare");
    await tab.visit("keys");
    await tab.press("New key");
    await tab.fill("Key", "large");
    await tab.fill("Value", "x ".repeat(400_000));
    await tab.press("Save");
    await tab.sees("raise client_max_body_size");
  });

  test("a location without its slash works or says why not, and an ended login of the proxy is named", async (t) => {
    await watches(await Tab.open(t, { console: `${nginx.origin}/slashes` }), "slashes");
    const tab = await Tab.open(t, { console: `${nginx.origin}/expiring` });
    await tab.visit("overview");
    await tab.page.context().addCookies([{ name: "expired", value: "1", url: nginx.origin }]);
    await tab.sees("A proxy asks for its login");
    const other = await tab.page.context().newPage();
    await other.goto(`${nginx.origin}/rewritten`);
    await other.getByText("its address must end with a slash").waitFor();
  });

  test("the proxy's password and the console's login work together, also after a token has ended", async (t) => {
    await member.addUser("root");
    await member.addUser("app", { type: "READWRITE", key: "app/", end: "app0" });
    await member.call("auth/enable");
    await member.becomeRoot();
    const tab = await Tab.open(t, { console: `${nginx.origin}/etcd` });
    await tab.page.goto(`${nginx.origin.replace("//", "//door:open@")}/etcd/`);
    await tab.logIn("app");
    await tab.loaded();
    // From here on, only the browser's memory has the proxy's password.
    await tab.page.goto("about:blank");
    await watches(tab, "app/a");
    await member.call("auth/user/changepw", { name: "app", password: "new" });
    await tab.sees("Your session has ended");
    await tab.logIn("app", "new");
    await tab.page.getByRole("dialog").waitFor({ state: "detached" });
    await tab.visit("keys", { key: "app/a" });
    await tab.sees("arrives at once");
  });
}
