// Members as child processes, and calls to their JSON gateway.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, openSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { options } from "./options.js";

export const TIMEOUT_MS = 60_000;
export const scratch = mkdtempSync(join(tmpdir(), "quorate-console-"));
export const base64 = (bytes) => Buffer.from(bytes).toString("base64");

const children = new Set();
let nextPort = options.port;

process.on("exit", () => {
  for (const child of children) child.kill("SIGKILL");
  rmSync(scratch, { recursive: true, force: true, maxRetries: 5 });
});
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));

export const freePort = () => nextPort++;

/** A process that ends with this one at the latest. */
export function spawnChild(...args) {
  const child = spawn(...args);
  children.add(child);
  return child;
}

/** Repeats `attempt` until it does not throw. */
export async function eventually(attempt, timeoutMs = TIMEOUT_MS) {
  for (const deadline = Date.now() + timeoutMs; ; await sleep(100)) {
    try {
      return await attempt();
    } catch (error) {
      if (Date.now() > deadline) throw error;
    }
  }
}

export class Member {
  /** For the test's own calls. */
  token = "";

  constructor(name) {
    this.name = name;
    this.data = join(scratch, `${name}-${nextPort}`);
    [this.url, this.peerUrl, this.console] = [0, 1, 2].map(() => `http://127.0.0.1:${nextPort++}`);
  }

  /** Without flags, starts it as before. */
  start(flags = this.flags) {
    this.flags = flags;
    const urls = { "listen-client": this.url, "advertise-client": this.url, "listen-peer": this.peerUrl, "initial-advertise-peer": this.peerUrl, "listen-console": this.console };
    const own = [`--name=${this.name}`, `--data-dir=${this.data}`, "--bcrypt-cost=4", ...Object.entries(urls).map(([flag, url]) => `--${flag}-urls=${url}`)];
    this.child = spawnChild(join(options.ours, "etcd"), [...own, ...flags], { stdio: ["ignore", "ignore", openSync(`${this.data}.log`, "a")] });
    return this;
  }

  async ready() {
    await eventually(() => fetch(this.console).then((response) => response.text())).catch((cause) => {
      throw new Error(`${this.name} has not started:\n${this.log()}`, { cause });
    });
  }

  async kill() {
    children.delete(this.child);
    if (this.child?.kill("SIGKILL")) await once(this.child, "exit");
  }

  log() {
    return readFileSync(`${this.data}.log`, "utf8");
  }

  /** The processor time of all threads so far. */
  processorMs() {
    const fields = readFileSync(`/proc/${this.child.pid}/stat`, "utf8").split(") ").at(-1).split(" ");
    // utime and stime, in hundredths of a second.
    return 10 * (Number(fields[11]) + Number(fields[12]));
  }

  async call(path, body = {}) {
    const response = await fetch(`${this.url}/v3/${path}`, { method: "POST", body: JSON.stringify(body), headers: this.token ? { Authorization: this.token } : {} });
    const json = await response.json();
    if (!response.ok) throw new Error(`${path}: ${json.message}`);
    return json;
  }

  put(key, value, lease) {
    return this.call("kv/put", { key: base64(key), value: base64(value), lease });
  }

  putAll(pairs) {
    return this.call("kv/txn", { success: pairs.map(([key, value]) => ({ request_put: { key: base64(key), value: base64(value) } })) });
  }

  /** The value as text, or `undefined`. */
  async get(key) {
    return (await this.bytes(key))?.toString();
  }

  async bytes(key) {
    const { kvs } = await this.call("kv/range", { key: base64(key) });
    return kvs && Buffer.from(kvs[0].value ?? "", "base64");
  }

  async becomeRoot() {
    this.token = (await this.call("auth/authenticate", { name: "root", password: "root-pw" })).token;
  }

  /** The password is the name and `-pw`. The role has the name of the user. */
  async addUser(name, permission) {
    await this.call("auth/user/add", { name, password: `${name}-pw` });
    await this.call("auth/role/add", { name });
    if (permission) await this.call("auth/role/grant", { name, perm: { permType: permission.type, key: base64(permission.key), range_end: base64(permission.end) } });
    await this.call("auth/user/grant", { user: name, role: name });
  }
}

export const initialCluster = (members) => `--initial-cluster=${members.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join(",")}`;

/** Long enough for a machine that also runs a browser. */
export const TIMING = ["--heartbeat-interval=200", "--election-timeout=2000"];

export async function startCluster(size, flags = []) {
  const members = Array.from({ length: size }, (_, i) => new Member(`etcd-${i + 1}`));
  for (const member of members) member.start([initialCluster(members), ...(size > 1 ? TIMING : []), ...flags]);
  await Promise.all(members.map((member) => member.ready()));
  return members;
}

/** One member whose console may write, with the users `root` and `app`, who may read and write under `app/`. */
export async function startWithUsers() {
  const [member] = await startCluster(1, ["--console-write"]);
  await member.addUser("root");
  await member.addUser("app", { type: "READWRITE", key: "app/", end: "app0" });
  await member.call("auth/enable");
  await member.becomeRoot();
  return member;
}

export const stopAll = (members) => Promise.all(members.map((member) => member.kill()));
