// Work on a cluster, and members that die while the page is open.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { after, before, test } from "node:test";
import { Tab } from "../support/browser.js";
import { Member, TIMING, base64, eventually, initialCluster, scratch, spawnChild, startCluster, stopAll } from "../support/cluster.js";
import { options } from "../support/options.js";

/** Presses a dialog's button until the cluster accepts: it refuses changes of members for some seconds after the last one. */
function confirm(tab, name, title) {
  const dialog = tab.page.getByRole("dialog", { name: title });
  return eventually(async () => {
    if (await dialog.count()) await dialog.getByRole("button", { name, exact: true }).click({ timeout: 1000 });
    await dialog.waitFor({ state: "detached", timeout: 1000 });
  });
}

export default function () {
  let members;
  const joining = new Member("etcd-4");
  before(async () => (members = await startCluster(3, ["--console-write"])));
  after(() => stopAll([...members, joining]));

  test("the leader moves, another member is defragmented, the history compacted, a snapshot downloaded", async (t) => {
    for (const value of ["old", "in the snapshot"]) await members[0].put("key", value);
    const tab = await Tab.open(t, members[0]);
    await tab.visit("cluster");
    const label = await tab.role("button", /^Make leader/).last().getAttribute("aria-label");
    await tab.press(label);
    await tab.sees("etcdctl move-leader");
    await tab.press("Move leader");
    await tab.sees("is the leader now");
    const { leader, header } = await members.find(({ name }) => label.endsWith(name)).call("maintenance/status");
    assert.equal(leader, header.member_id);

    await tab.press("Defragment etcd-2");
    await tab.sees(members[1].url);
    await tab.press("Defragment");
    await tab.sees("Defragmented etcd-2");
    assert.deepEqual(members.map((member) => member.log().includes("finished defragment")), [false, true, false]);

    await tab.press("Compact");
    await tab.sees("etcdctl compaction REVISION");
    assert.equal(await tab.role("textbox", "Keep the history from revision").inputValue(), "");
    await tab.picture("compact-short");
    await tab.fill("Keep the history from revision", "3");
    await tab.sees("etcdctl compaction 3");
    await tab.press("Compact");
    await tab.sees("Compacted the history");
    await assert.rejects(members[0].call("kv/range", { key: base64("key"), revision: 2 }), /compacted/);

    await tab.press("Download snapshot");
    const [download] = await Promise.all([tab.page.waitForEvent("download"), tab.press("Download")]);
    const file = readFileSync(await download.path());
    assert(file.includes("in the snapshot"));
    assert.deepEqual(createHash("sha256").update(file.subarray(0, -32)).digest(), file.subarray(-32));
  });

  test("an alarm is explained and lifted", async (t) => {
    const { header } = await members[0].call("maintenance/status");
    await members[0].call("maintenance/alarm", { action: "ACTIVATE", memberID: header.member_id, alarm: "NOSPACE" });
    const tab = await Tab.open(t, members[0]);
    await tab.visit("overview");
    await tab.sees("The database is full");
    await tab.inspect("alarm");
    for (const box of await tab.page.locator(".problems pre").allInnerTexts()) assert.match(box, /^etcdctl [^\n]+$/);
    await assert.rejects(members[0].put("key", "refused"), /database space exceeded/);
    await tab.visit("cluster");
    await tab.press("Lift alarms");
    await tab.sees("This lifts NOSPACE");
    await confirm(tab, "Lift alarms", "Lift the alarms");
    await tab.sees("Lifted the alarms");
    await members[0].put("key", "accepted");
  });

  test("the autopilot says what it waits for", async (t) => {
    const member = new Member("with-autopilot");
    t.after(() => member.kill());
    await member.start([initialCluster([member]), "--autopilot"]).ready();
    execFileSync(join(options.ours, "etcdctl"), [`--endpoints=${member.url}`, "autopilot", "set-size", "3"], { stdio: "pipe" });
    const tab = await Tab.open(t, member);
    await tab.visit("cluster");
    await tab.sees("Waits for a healthy learner: the size is 3");
    await tab.inspect("autopilot");
  });

  test("a certificate that ends soon is reported", async (t) => {
    const [certificate, key] = ["soon.crt", "soon.key"].map((name) => join(scratch, name));
    const request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 3 -subj /CN=ends-soon";
    execFileSync("openssl", [...request.split(" "), "-out", certificate, "-keyout", key], { stdio: "pipe" });
    const member = new Member("with-tls");
    t.after(() => member.kill());
    member.url = member.url.replace("http:", "https:");
    await member.start([initialCluster([member]), `--cert-file=${certificate}`, `--key-file=${key}`]).ready();
    const tab = await Tab.open(t, member);
    await tab.visit("overview");
    await tab.sees(`The certificate ${certificate} ends in 2`);
    await tab.role("row", /--cert-file .*ends-soon/).waitFor();
    await tab.inspect("certificate");
  });

  test("a member is added, promoted and removed step by step", async (t) => {
    const voters = async () => (await members[0].call("cluster/member/list", { linearizable: true })).members.filter(({ isLearner }) => !isLearner).length;
    const tab = await Tab.open(t, members[0]);
    await tab.visit("cluster");
    await tab.press("Add member");
    await tab.fill("Name", joining.name);
    await tab.fill("Peer URL", joining.peerUrl);
    await confirm(tab, "Add as learner", "Add a member");
    await tab.sees(`${joining.name}=${joining.peerUrl}`);
    await tab.inspect("add-member");
    const shown = await tab.page.locator("dialog pre").first().innerText();
    for (const flag of [...TIMING, `--advertise-client-urls ${joining.url}`]) assert(shown.includes(flag), `${flag} in ${shown}`);
    joining.child = spawnChild("bash", ["-c", `exec ${resolve(options.ours)}/${shown}`], { cwd: scratch, stdio: "ignore" });
    await confirm(tab, "Promote", "Bring the new member in");
    assert.equal(await voters(), 4);
    await tab.press("Remove etcd-4");
    await tab.fill("Type etcd-4 to confirm", "etcd-4");
    await confirm(tab, "Remove", "Remove etcd-4");
    assert.equal(await voters(), 3);
  });

  test("an open page reports members that die, also its own, and recovers", async (t) => {
    const tab = await Tab.open(t, members[0]);
    await tab.visit("overview");
    await tab.sees("3 of 3 up");
    await members[2].kill();
    await tab.sees("etcd-3 cannot be reached");
    await tab.sees("etcdctl member remove");
    await tab.picture("dead-member");
    const boxes = tab.page.getByRole("listitem").filter({ hasText: "etcd-3 cannot be reached" }).locator("pre");
    assert.deepEqual(await boxes.allInnerTexts(), ["etcdctl endpoint health --cluster"]);
    await members[1].kill();
    await tab.sees("The cluster has no leader");
    await tab.inspect("no-leader");
    await members[0].kill();
    await tab.sees("Member etcd-1 does not answer");
    for (const member of members) member.start();
    await tab.sees("3 of 3 up");
    assert.deepEqual(await tab.role("alert").allInnerTexts(), []);
  });
}
