"""Each function gets an empty cluster. The longest come first."""

import os
import shutil
import subprocess
import time
from collections.abc import Callable

from harness import Failed, compile_fault_tool, eventually
from joining import JoiningCluster, expect
from production import Part

Scenario = Callable[[JoiningCluster], None]
SCENARIOS: list[Scenario] = []
ONLY_IN_FULL: list[Scenario] = []
AUTOPILOT = ["--autopilot", "--autopilot-dead-after=8s", "--autopilot-stable-after=1s"]


def scenario(function: Scenario) -> Scenario:
    SCENARIOS.append(function)
    return function


def measurement(function: Scenario) -> Scenario:
    """The operator test covers what it does. Only the long form enforces its limits on time."""
    ONLY_IN_FULL.append(function)
    return scenario(function)


@scenario
def slow_disk_outranks_priority(c: JoiningCluster) -> None:
    def delay(member: int, millis: int) -> None:
        (c.folder / f"sync{member}").write_text(str(millis))

    def await_leader(name: str, secs_max: float) -> None:
        began = time.monotonic()
        eventually(f"{name} leads", lambda: c.reported_leader() == name, 300)
        c.measured(f"{name} leads after", time.monotonic() - began, secs_max)

    # The priorities alone must move the leadership.
    c.leave_out(Part.AUTOPILOT)
    slow_disk = compile_fault_tool("slow-disk", c.folder)
    # m2 has no flag, and starts last, so that m1 needs no hand-over to lead.
    for member, flags in [(1, ["--leader-priority=5"]), (3, ["--leader-priority=0"]), (2, [])]:
        delay(member, 10)
        server = c.add(member, c.ours / "etcd", *flags, among=[1, 2, 3], wrapper=[slow_disk, c.folder / f"sync{member}"])
        if member != 1:
            server.ready()
    with c.writing():
        eventually("all syncs are known", lambda: sum(bool(m["sync_us"]) for m in c.read("autopilot", "status")["members"]) == 3)
        eventually("m1 leads", lambda: c.reported_leader() == "m1")
        expect("bad leader transferee" in c.ctl("move-leader", f"{c.members()['m3']:x}", status=1), True)
        delay(1, 100)
        await_leader("m2", 30)
        c.await_note("m1 has a higher priority, but its disk is slow")
        delay(1, 10)
        await_leader("m1", 120)


@measurement
def disks_are_wiped_in_turn(c: JoiningCluster) -> None:
    c.found()
    with c.writing(2):
        for turn in range(20):
            c.wipe_and_await(turn % 3 + 1)


def beside_etcd(c: JoiningCluster, release: str) -> None:
    """Two joiners come at once. The long form wipes their disks. Then the member of etcd leaves."""
    c.launch(1, among=[1], release=release).ready()
    c.await_production()
    for member in (2, 3):
        c.join(member)
    c.await_members("m1 m2 m3")
    with c.writing(5):
        for turn in range(20 if c.is_long_form else 0):
            member = 2 + turn % 2
            if turn % 4 == 3:
                c.move_leader(member)
            c.wipe_and_await(member)
        for asked in (1, 2):
            expect("2 other voters are ready" in c.ctl("member", "can-stop", "m3", "--wait=1m", "--allow-unchecked", at=[asked]), True)
        c.ctl("autopilot", "set-size", "2", "--keep=m2,m3", at=[1])
        c.await_members("m2 m3")


@measurement
def beside_etcd_3_5(c: JoiningCluster) -> None:
    beside_etcd(c, "3.5")


@scenario
def beside_etcd_3_7(c: JoiningCluster) -> None:
    beside_etcd(c, "3.7")


@scenario
def a_dead_voter_is_replaced_and_finds_a_place_later(c: JoiningCluster) -> None:
    c.found(*AUTOPILOT)
    with c.writing():
        c.servers[3].stop()
        c.await_note("dead")
        c.await_note("no replacement is ready")
        c.ctl("autopilot", "pause")
        c.join(4, *AUTOPILOT).await_line("paused")
        c.await_members("m1 m2 m3")
        c.ctl("autopilot", "resume")
        c.await_members("m1 m2 m4")
        c.servers[3].start()
        c.servers[3].await_line("no place is free")
        [kept] = c.servers[3].dir.glob("removed-*")
        c.etcdutl("verify", "--data-dir", kept)
        expect(sum(512 * file.stat().st_blocks for file in kept.glob("member/wal/*")) < 1 << 20, True)
        c.ctl("autopilot", "set-size", "4")
        c.await_members("m1 m2 m3 m4")
        c.ctl("autopilot", "set-size", "1", "--keep=m3")
        c.await_members("m3")
        c.servers[1].await_line("no place is free")


def returns_before_the_spare(c: JoiningCluster, *flags: str) -> None:
    c.found(*flags)
    c.join(4, *flags).ready()
    c.await_members("m1 m2 m3 (m4)")
    if "--autopilot" in flags:
        # The cluster is so new that the member which leads afterwards might never have seen m2 as a voter.
        c.move_leader(1)
        c.await_note("Keeps m4 as a spare")
    c.wipe_and_await(2)
    eventually("a write at m2", lambda: c.ctl("put", "a", "b", at=[2]), tolerated=(Failed,))
    c.kill(3)
    eventually("a removal", lambda: c.ctl("member", "remove", f"{c.members()['m3']:x}", at=[1, 2]), tolerated=(Failed,))
    c.await_members("m1 m2 m4")


@scenario
def a_wiped_voter_returns_before_the_spare(c: JoiningCluster) -> None:
    returns_before_the_spare(c, "--autopilot", "--autopilot-stable-after=1s")


@scenario
def a_wiped_voter_returns_before_a_spare_that_promotes_itself(c: JoiningCluster) -> None:
    c.leave_out(Part.AUTOPILOT)
    returns_before_the_spare(c, "--max-learners=2")


@scenario
def a_replacement_is_not_ready_while_the_dead_voter_counts(c: JoiningCluster) -> None:
    """The long wait leaves the removal to the test."""
    flags = ["--autopilot", "--autopilot-dead-after=1h", "--autopilot-stable-after=1s"]
    c.found(*flags)
    c.join(4, *flags)
    c.await_members("m1 m2 m3 (m4)")
    ids = c.members()
    c.kill(3)
    c.await_note("m3 has been silent")
    eventually("a promotion", lambda: c.ctl("member", "promote", f"{ids['(m4)']:x}", at=[1, 2]), tolerated=(Failed,))
    eventually("m4 waits", lambda: "a failed voter has not been removed" in c.page(4, "readyz")[1])
    expect([c.page(1, "readyz")[0], c.page(4, "health")[0]], [200, 200])
    eventually("a removal", lambda: c.ctl("member", "remove", f"{ids['m3']:x}", at=[1, 2]), tolerated=(Failed,))
    eventually("m4 is ready", lambda: c.page(4, "readyz")[0] == 200)


@scenario
def the_autopilot_works_among_members_of_etcd(c: JoiningCluster) -> None:
    c.launch(1, among=[1], release="3.7").ready()
    c.await_production()
    c.join(2, *AUTOPILOT)
    eventually("m2 leads", lambda: c.reported_leader() == "m2")
    c.ctl("member", "add", "m3", "--learner", f"--peer-urls={c.peer_url(3)}", at=[2])
    eventually("m1 knows it", lambda: c.peer_url(3) in c.ctl("member", "list", at=[1]))
    c.launch(3, "--initial-cluster-state=existing", among=[1, 2, 3], release="3.7")
    c.await_members("m1 m2 m3")


@scenario
def a_rolling_restart_obeys_can_stop(c: JoiningCluster) -> None:
    everybody = range(1, 6)
    for member in everybody:
        c.launch(member, among=everybody)
    c.await_members("m1 m2 m3 m4 m5")
    with c.writing(2):
        c.kill(5)
        for member in range(1, 5):
            c.ctl("member", "can-stop", f"m{member}", "--wait=2m")
            c.servers[member].stop()
            other = member % 4 + 1
            expect("but a majority is 3" in c.ctl("member", "can-stop", f"m{other}", status=1), True)
            expect(c.page(other, "can-stop")[0], 503)
            c.servers[member].start()
        eventually("m1 can stop", lambda: c.page(1, "can-stop")[0] == 200)


@scenario
def members_are_replaced_without_join(c: JoiningCluster) -> None:
    def replace(new: int, *words: str, is_interrupted: bool = False) -> None:
        with subprocess.Popen(c.command("member", "replace", "--wait=2m", *words), stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as run:
            cluster = next(line for line in run.stdout or [] if line.startswith("ETCD_INITIAL_CLUSTER="))
            if is_interrupted:
                return run.kill()
            c.launch(new, "--initial-cluster", cluster.split('"')[1], "--initial-cluster-state=existing")
            expect(run.wait(), 0)

    for member in (1, 2, 3):
        c.launch(member, among=[1, 2, 3])
    c.await_members("m1 m2 m3")
    with c.writing():
        c.wipe(2)
        replace(2, "m2", is_interrupted=True)
        replace(2, "m2", f"--peer-urls={c.peer_url(2)}")
        expect("m2 is healthy" in c.ctl("member", "replace", "m2", status=1), True)
        c.move_leader(1)
        replace(4, "m1", "--name=m4", f"--peer-urls={c.peer_url(4)}")
        expect(sorted(c.members()), ["m2", "m3", "m4"])


@scenario
def nothing_is_founded_beside_a_survivor_or_over_an_archive(c: JoiningCluster) -> None:
    c.found(f"--archive-to={c.folder}/archive")
    c.ctl("archive", "status", "--wait=1m")
    for member in (2, 3):
        c.wipe(member)
    for member in (2, 3):
        c.servers[member].start()
    c.servers[2].await_line("no majority of the cluster answers.*etcdutl recover")
    c.servers[1].await_line("this member has no leader.*etcdutl recover")
    expect([c.page(2, path)[0] for path in ("livez", "readyz")], [200, 503])
    c.wipe(1)
    c.servers[1].start()
    ended = eventually("a refusal", lambda: [server for server in c.servers.values() if server.process.poll() is not None])
    c.expect_refusal(ended[0], "the archive has data")
    expect(list(c.folder.glob("m?/member")), [])


@scenario
def wrong_addresses_and_copied_disks_are_named(c: JoiningCluster) -> None:
    c.found("--autopilot")
    before = c.members()
    # A member learns its own name from the log, perhaps after the others. Until then its disk belongs to no name.
    c.servers[3].ready().stop()
    shutil.copytree(c.servers[3].dir, c.folder / "m4")
    c.expect_refusal(c.join(4), "belongs to the member m3")
    # Under 3.5's rules, a start finds the members only in the log.
    alone = c.launch(6, "--compat-version=3.5", among=[6]).ready()
    alone.stop()
    shutil.copytree(alone.dir, c.folder / "m7")
    c.expect_refusal(c.join(7), "belongs to the member m6")
    update = f"member update {before['m3']:x} --peer-urls={c.peer_url(4)}"
    c.join(4, "--name=m3", "--autopilot").await_line(update)
    c.await_note(f"m3 does not answer at its peer URL {c.peer_url(3)}")
    c.ctl(*update.split())
    c.ctl("member", "can-stop", "m1", "--wait=2m")
    expect(c.members(), before)
    c.join(5, f"--listen-peer-urls={c.peer_url(6)}").await_line(f"check that they can connect to {c.peer_url(5)}")


@scenario
def wrong_joins_change_nothing(c: JoiningCluster) -> None:
    c.found("--initial-cluster-token=right")
    before = c.members()
    (c.folder / "file").touch()
    for flags, cause in [
        (["--initial-cluster-token=wrong"], "has the token"),
        (["--join-cluster-id=1f"], "--join-cluster-id names 1f"),
        (["--name=m1"], "the same name"),
        (["--name=m1", f"--initial-advertise-peer-urls={c.peer_url(1)}"], "a living member"),
        (["--compat-version=3.5"], "incompatible"),
        ([f"--wal-dir={c.folder / 'file/wal'}"], "must be a writable directory"),
    ]:
        c.expect_refusal(c.join(4, "--initial-cluster-token=right", *flags), cause)
    expect("from 1 to 99" in c.ctl("put", "/quorate/cluster/size", "three", status=1), True)
    expect(c.ctl("put", "/quorate/cluster/sizes", "an application's").strip(), "OK")
    expect("not a member" in c.ctl("autopilot", "set-size", "2", "--keep=m1,m2,typo", "--wait=0s", status=1), True)
    expect((c.members(), c.read("autopilot", "status")["size"]), (before, 3))


@scenario
def with_tls_and_users(c: JoiningCluster) -> None:
    c.leave_out(Part.CLIENT_TLS, Part.PEER_TLS, Part.USERS)
    c.certify("ca")
    for name in ("member", "root"):
        c.certify(name, issuer="ca", address="127.0.0.1")
    (c.folder / "password").write_bytes(b"\xef\xbb\xbfse cret\r\n")
    (c.folder / "wrong").write_text("other")
    files = ["cert-file=member.crt", "key-file=member.key", "trusted-ca-file=ca.crt", "client-cert-auth"]
    tls = [f"--{side}{flag}" for side in ("", "peer-") for flag in files]
    c.client_scheme = c.peer_scheme = "https"
    c.ctl_flags = [f"--cacert={c.folder}/ca.crt", f"--cert={c.folder}/root.crt", f"--key={c.folder}/root.key"]
    c.found(*tls, "--root-password-file=password", "--enable-auth")
    eventually("authentication is on", lambda: c.read("auth", "status").get("enabled"))
    for words in ("user add ann:a", "role add all", "role grant-permission all readwrite / --prefix", "user grant-role ann all"):
        c.ctl("--user=root:se cret", *words.split())
    for words in ("autopilot set-size 1", "del --prefix /"):
        expect("permission denied" in c.ctl("--user=ann:a", *words.split(), status=1), True)
    c.wipe_and_await(2)
    c.expect_refusal(c.join(4, *tls), "permission denied")
    c.expect_refusal(c.join(4, *tls, "--root-password-file=wrong"), "authentication failed")
    c.join(4, *tls, "--join-cert-file=root.crt", "--join-key-file=root.key")
    c.await_members("m1 m2 m3 (m4)")
    c.ctl("autopilot", "set-size", "4")
    c.await_members("m1 m2 m3 m4")


@scenario
def no_space_is_lifted(c: JoiningCluster) -> None:
    c.launch(1, *AUTOPILOT, "--autopilot-lift-nospace", "--quota-backend-bytes=8000000", among=[1]).ready()
    c.ctl("autopilot", "set-size", "1")
    while c.page(1, "v3/kv/put", {"key": "aw==", "value": os.urandom(100_000).hex()})[0] == 200:
        pass
    c.await_note("Keeps the alarm NOSPACE")
    c.ctl("autopilot", "set-size", "1", "--keep=m1")
    c.ctl("compaction", "--physical", str(c.read("get", "none")["header"]["revision"]))
    c.servers[1].await_line("Lifts the alarm NOSPACE")
    eventually("a put", lambda: c.ctl("put", "k", "v"), tolerated=(Failed,))


@scenario
def a_restored_cluster_has_its_own_token(c: JoiningCluster) -> None:
    c.found()
    c.ctl("snapshot", "save", f"{c.folder}/backup.db", at=[1])
    for member in (1, 2, 3):
        c.wipe(member)
    c.move_archive()
    token = "--initial-cluster-token=new"
    c.etcdutl("snapshot", "restore", "backup.db", *c.identity(1, [1]), token)
    c.join(1, "--cluster-size=3", token).await_line("a setting that the cluster lacked")
    c.expect_refusal(c.join(3), "has the token")
    c.join(2, token, "--wal-dir=log/")
    c.await_members("m1 m2")
