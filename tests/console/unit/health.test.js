import assert from "node:assert/strict";
import test from "node:test";
import { findProblems } from "../../../crates/server/console/assets/lib/problems.js";
import { quantile } from "../../../crates/server/console/assets/lib/samples.js";

function healthy() {
  const state = {
    peer_urls: [],
    client_urls: [],
    reachable: true,
    version: "3.7.4",
    lag: 0,
    db_size: 10,
    db_size_in_use: 10,
    db_quota: 100,
  };
  const members = [1, 2, 3].map((i) => ({
    ...state,
    id: String(9 + i),
    name: `m${i}`,
    role: i === 1 ? "leader" : "follower",
  }));
  return { time_ms: 0, leader: "10", revision: 77, slow_watchers: 0, members, alarms: [], certificates: [] };
}

const cases = [
  ["m2 cannot be reached", "etcdctl member remove b", (cluster) => (cluster.members[1].reachable = false)],
  ["m3 uses 90 % of its quota", "etcdctl compaction --physical 77", (cluster) => (cluster.members[2].db_size = 90)],
  ["m3 is 4,000 log entries behind", "etcdctl endpoint status", (cluster) => (cluster.members[2].lag = 4000)],
  [
    "The database is full (alarm NOSPACE)",
    "etcdctl compaction --physical 77",
    (cluster) => cluster.alarms.push({ member_id: "10", alarm: "NOSPACE" }),
  ],
  [
    "The certificate a b.pem ends in 2 d",
    "openssl x509 -noout -enddate -in 'a b.pem'",
    (cluster) => cluster.certificates.push({ path: "a b.pem", not_after_ms: 2 * 86_400_000 }),
  ],
];

test("a healthy cluster has no problems", () => assert.deepEqual(findProblems(healthy(), []), []));

for (const [title, command, damage] of cases) {
  test(title, () => {
    const cluster = healthy();
    damage(cluster);
    assert.deepEqual(
      findProblems(cluster, []).map((problem) => [problem.title, problem.command.split("\n")[0]]),
      [[title, command]],
    );
  });
}

test("without a leader, no member is offered for removal", () => {
  const cluster = { ...healthy(), leader: null, alarms: [{ member_id: "10", alarm: "CORRUPT" }] };
  cluster.members[1].reachable = false;
  Object.assign(cluster.members[2], { name: "", reachable: false });
  const problems = findProblems(cluster, []);
  assert.match(problems[0].advice, /etcdutl recover/);
  assert(problems.some(({ title }) => title === "m2 cannot be reached"));
  assert(!problems.some(({ command }) => command.includes("member remove")));
});

test("a quantile covers only what was counted between two readings", () => {
  const reading = (...counts) => ({ bounds: [1, 2], counts });
  assert.equal(quantile(reading(100, 0, 0), reading(100, 10, 0), 0.5), 1.5);
  assert.equal(quantile(reading(0, 0, 0), reading(0, 0, 1), 0.5), 2);
  assert.equal(quantile(reading(5, 0, 0), reading(5, 0, 0), 0.5), null);
});
