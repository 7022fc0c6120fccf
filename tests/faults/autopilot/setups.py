"""Scenarios with set-ups that could split a cluster or leave it open, and with what an operator needs in an emergency."""

import json
import os
import shlex
import signal
from typing import Any

from cluster import Server
from conflicts import await_page, kinds_of_findings
from harness import retry
from joining import JoiningCluster, expect
from production import Part
from scenarios import scenario

# No member listens there, so several scenarios can use it at once.
DEFAULT_PEER_URL = "http://localhost:2380"


def start_as_a_package(c: JoiningCluster, member: int, release: str = "") -> Server:
    flags = [f"--initial-advertise-peer-urls={DEFAULT_PEER_URL}", "--name=default"]
    return c.launch(member, *flags, release=release).ready()


@scenario
def only_a_cluster_that_was_never_used_gives_way(c: JoiningCluster) -> None:
    # A package starts its member with the default settings.
    with c.without(*Part):
        for member, release in ((1, ""), (2, "3.5"), (3, "")):
            start_as_a_package(c, member, release)
            c.ctl("endpoint", "health", at=[member])
        # The state has no trace of this lease.
        c.ctl("lease", "revoke", c.ctl("lease", "grant", "60", at=[3]).split()[1], at=[3])
    for server in c.servers.values():
        server.stop()
    for member in (1, 2):
        c.launch(member, f"--join={c.urls(1, 2)}", "--cluster-size=2")
    c.await_members("m1 m2")
    c.launch(3, f"--join={c.urls(1, 2)}", "--name=default")
    await_page(c, 3, "readyz", "[-]join failed: --join leads to another cluster")
    expect("two-clusters" in kinds_of_findings(c, 3), True)
    expect([len(list(c.folder.glob(f"m{member}/removed-*/member/snap/db"))) for member in (1, 2, 3)], [1, 1, 0])


@scenario
def a_cluster_that_was_never_used_gives_way_to_a_static_one(c: JoiningCluster) -> None:
    with c.without(*Part):
        for member, release in ((1, ""), (2, "3.5")):
            start_as_a_package(c, member, release).stop()
    for member in (1, 2):
        c.launch(member, among=[1, 2])
    c.await_members("m1 m2")
    expect([len(list(c.folder.glob(f"m{member}/removed-*/member/snap/db"))) for member in (1, 2)], [1, 1])


@scenario
def a_cluster_that_join_has_founded_does_not_give_way(c: JoiningCluster) -> None:
    # With a user, the cluster would count as used anyway.
    c.leave_out(Part.USERS)
    for _ in range(2):
        c.launch(1, f"--initial-advertise-peer-urls={DEFAULT_PEER_URL}", f"--join={c.urls(1)}", "--cluster-size=1").ready().stop()
    expect(list(c.folder.glob("m1/removed-*")), [])


@scenario
def a_password_that_root_cannot_get_is_refused(c: JoiningCluster) -> None:
    c.leave_out(Part.USERS)
    (c.folder / "password").write_text(73 * "p")
    flags = ["--enable-auth", "--root-password-file=password"]
    c.expect_refusal(c.join(1, "--cluster-size=3", *flags), "has 73 bytes")
    c.expect_refusal(c.launch(1, *flags, among=[1]), "has 73 bytes")
    c.launch(1, among=[1]).ready()
    c.expect_refusal(c.join(2, *flags), "has 73 bytes")
    expect(list(c.members()), ["m1"])
    # A learner leaves authentication as it is.
    (c.folder / "password").write_text(72 * "p")
    c.join(2, *flags, "--permanent-learners=m2", "--max-learners=2").ready()
    expect("authentication-off" in kinds_of_findings(c, 1), True)
    c.ctl("user", "add", f"root:{72 * 'p'}", at=[1])
    c.ctl("auth", "enable", at=[1])
    c.servers[1].stop()
    (c.folder / "password").write_text(73 * "p")
    c.launch(1, *flags, among=[1]).ready()


@scenario
def the_advice_for_swapped_addresses_works(c: JoiningCluster) -> None:
    def advice() -> Any:
        found = c.findings(at=[1])
        return next((each["commands"] for each in found if each["title"] == "The peer URL of m2, m3 has changed"), None)

    c.found()
    c.move_leader(1)
    for member in (2, 3):
        c.servers[member].ready().stop()
    for member, other in ((2, 3), (3, 2)):
        c.join(member, f"--listen-peer-urls={c.peer_url(other)}", f"--initial-advertise-peer-urls={c.peer_url(other)}")
    for command in retry("the advice", advice):
        done = c.attempt(*shlex.split(command))
        expect((command, done.returncode, done.stderr), (command, 0, ""))
    listed = {each["name"]: each["peerURLs"] for each in c.read("member", "list")["members"]}
    expect(listed, {"m1": [c.peer_url(1)], "m2": [c.peer_url(3)], "m3": [c.peer_url(2)]})


@scenario
def a_full_database_takes_a_pause_also_beside_etcd(c: JoiningCluster) -> None:
    for member, release in ((1, ""), (2, "3.7")):
        c.launch(member, "--quota-backend-bytes=1000000", among=[1, 2], release=release)
    c.await_members("m1 m2")
    c.servers[1].ready()
    c.await_production()
    while c.page(1, "v3/kv/put", {"key": "aw==", "value": os.urandom(50_000).hex()})[0] == 200:
        pass
    for command, value in (("pause", "true"), ("resume", ""), ("pause", "true")):
        c.ctl("autopilot", command, at=[1])
        for member in (1, 2):
            expect(c.ctl("get", "/quorate/cluster/paused", "--print-value-only", at=[member]).strip(), value)
        expect("NOSPACE" in c.ctl("alarm", "list", at=[2]), True)
    expect("space exceeded" in c.ctl("put", "k", "v", at=[1], status=1), True)
    expect(len({json.dumps(each["HashKV"]["hash"]) for each in c.read("endpoint", "hashkv")}), 1)


@scenario
def a_signal_ends_a_member_that_waits_to_join(c: JoiningCluster) -> None:
    def expect_end(server: Server, line: str) -> None:
        server.await_line(line)
        server.process.terminate()
        expect(server.process.wait(20), -signal.SIGTERM)

    expect_end(c.join(2), "waiting to join")
    c.launch(1, among=[1]).ready()
    c.join(2, "--permanent-learners=m2", "--max-learners=2").ready()
    c.ctl("member", "remove", f"{c.members()['(m2)']:x}", at=[1])
    # This process has served, so it has its own handler by now.
    expect_end(c.servers[2], "this member was removed, and no place is free")
