"""Scenarios that check what members say and do in a conflict, beyond the outcomes that the operator test checks."""

import json
import shutil
import socket
import subprocess

from harness import Failed, eventually
from joining import JoiningCluster, expect
from production import Part
from scenarios import AUTOPILOT, scenario


def listed(c: JoiningCluster, member: int) -> list[str]:
    """The peer URLs in the list of one member."""
    members = json.loads(c.ctl("member", "list", "-w", "json", at=[member]))["members"]
    return sorted(each["peerURLs"][0] for each in members)


def add_learner(c: JoiningCluster, learner: int, through: int) -> bool:
    """Whether the limit of learners has admitted it. Other refusals pass."""

    def attempt() -> str:
        words = ["member", "add", f"m{learner}", "--learner", f"--peer-urls={c.peer_url(learner)}"]
        done = c.attempt(*c.command(*words, at=[through]))
        return "added" if done.returncode == 0 else "refused" if "too many learner" in done.stderr else ""

    return eventually("an answer", attempt) == "added"


def await_page(c: JoiningCluster, member: int, path: str, words: str) -> None:
    eventually(f"/{path} of m{member} has {words!r}", lambda: words in c.page(member, path)[1], tolerated=(OSError,))


def kinds_of_findings(c: JoiningCluster, member: int) -> list[str]:
    return [finding["kind"] for finding in c.findings(at=[member])]


@scenario
def a_wrong_list_of_members_does_not_lead(c: JoiningCluster) -> None:
    """Members of etcd with different limits make the lists differ. Then Quorate takes over their directories."""
    everybody = [1, 2, 3]
    for member in everybody:
        c.launch(member, f"--max-learners={2 if member == 1 else 1}", among=everybody, release="3.7")
    await_page(c, 1, "version", '"storage":"3.7.0"')
    c.await_production()
    expect([add_learner(c, learner, through=2) for learner in (4, 5)], [True, False])
    eventually("m1 has a member more", lambda: len(listed(c, 1)) == len(listed(c, 2)) + 1)
    for member in (2, 3, 1):
        c.servers[member].stop()
        c.launch(member, "--leader-priority=9" if member == 1 else "--leader-priority=1", among=everybody).ready()
    await_page(c, 1, "readyz", "[-]membership failed")
    c.await_metric(2, "quorate_membership_differs", 1)
    expect([c.page(member, "health")[0] for member in everybody], [503, 200, 200])
    eventually("doctor names it", lambda: "members-differ" in kinds_of_findings(c, 2))
    expect([c.page(member, "can-stop")[0] for member in everybody], [200, 503, 503])
    # m1 now has the newest log of a majority, and the only one that could be elected without it is m2.
    c.kill(3)
    eventually("a put", lambda: c.ctl("put", "k", "v", at=[2]), tolerated=(Failed,))
    expect(c.reported_leader(), "m2")
    c.servers[3].start()
    c.wipe(1)
    c.ctl("member", "remove", f"{c.members()['()']:x}", at=[2])
    c.join(1)
    c.await_members("m1 m2 m3")
    await_page(c, 1, "readyz", "ok")
    c.await_metric(2, "quorate_membership_differs", 0)


def follows_etcd(c: JoiningCluster, etcd_max: int, own_max: int) -> None:
    """The log has a second learner that is gone again, and one that stays, or that was refused twice."""
    # The autopilot would take the leadership from etcd.
    c.leave_out(Part.AUTOPILOT)
    c.launch(1, f"--max-learners={etcd_max}", among=[1], release="3.7").ready()
    c.await_production()
    await_page(c, 1, "version", '"etcdcluster":"3.7.0"')
    is_admitted = etcd_max > 1
    expect([add_learner(c, learner, through=1) for learner in (4, 5)], [True, is_admitted])
    for learner in json.loads(c.ctl("member", "list", "-w", "json"))["members"]:
        if learner.get("isLearner"):
            c.ctl("member", "remove", f"{learner['ID']:x}")
    c.join(2, f"--max-learners={own_max}").await_line(f'decided whether a learner is admitted.*"admitted":{json.dumps(is_admitted)}')
    c.await_members("m1 m2")
    for leader in (1, 2):
        c.move_leader(leader)
        expect([add_learner(c, learner, through=2) for learner in (6, 7)], [True, is_admitted])
        expect(listed(c, 2), listed(c, 1))
        for learner in json.loads(c.ctl("member", "list", "-w", "json", at=[2]))["members"]:
            if learner.get("isLearner"):
                c.ctl("member", "remove", f"{learner['ID']:x}", at=[2])


@scenario
def a_lower_limit_follows_etcd(c: JoiningCluster) -> None:
    follows_etcd(c, etcd_max=2, own_max=1)


@scenario
def a_higher_limit_follows_etcd(c: JoiningCluster) -> None:
    follows_etcd(c, etcd_max=1, own_max=2)
    expect(add_learner(c, 8, through=2), True)
    c.join(3, "--max-learners=2").await_line("the --max-learners of a member is unknown")


@scenario
def settings_outlast_copies_and_deletions(c: JoiningCluster) -> None:
    def settings() -> dict[str, str]:
        lines = c.ctl("get", "--prefix", "/quorate/cluster/", at=[1]).splitlines()
        return {key: value for key, value in zip(lines[::2], lines[1::2]) if "/confirmed/" not in key}

    c.found(*AUTOPILOT)
    c.move_archive()
    c.launch(6, f"--join={c.urls(6)}", "--cluster-size=1", "--initial-cluster-token=other").ready()
    eventually("the other size", lambda: c.ctl("get", "/quorate/cluster/size", at=[6]))
    c.ctl("put", "/zone", "copied", at=[6])
    c.ctl("autopilot", "set-size", "5", at=[1])
    c.ctl("autopilot", "pause", at=[1])
    before = settings()
    expect("quorate" in c.ctl("export", "", at=[1]), False)
    (c.folder / "all.yaml").write_text("/quorate/cluster/size: 1\n/a: b\n")
    expect("1 to add, 0 to change, 0 to delete" in c.ctl("import", "", f"{c.folder}/all.yaml", "--prune", "--force", at=[1]), True)
    destination = [f"--dest-{word[2:]}" if word.startswith("--") else word for word in c.tls_flags()]
    mirroring = [f"--endpoints={c.urls(6)}", *c.tls_flags(), "make-mirror", *destination, c.urls(1)]
    for folder in (c.ours, c.references["3.7"]):
        c.ctl("del", "/zone", at=[1])
        written = c.ctl("get", "--prefix", "/quorate/", "-w", "fields", at=[1]).count('"Version" : 1\n')
        with subprocess.Popen([folder / "etcdctl", *mirroring], stdout=subprocess.DEVNULL) as mirror:
            try:
                eventually("the last key is mirrored", lambda: c.ctl("get", "/zone", at=[1]))
            finally:
                mirror.kill()
        if folder == c.ours:
            expect(c.ctl("get", "--prefix", "/quorate/", "-w", "fields", at=[1]).count('"Version" : 1\n'), written)
        expect("is paused. The size is 5" in c.ctl("autopilot", "status", at=[1]), True)
        eventually("the keys show the settings", lambda: settings() == before)
    for words in ("put /quorate/cluster/size 1", "del /quorate/cluster/paused"):
        c.ctl(*words.split(), at=[1])
        expect("is paused. The size is 5" in c.ctl("autopilot", "status", at=[1]), True)
        eventually("the write is undone", lambda: settings() == before)
    revision = json.loads(c.ctl("del", "--prefix", "/", "-w", "json", at=[1]))["header"]["revision"]
    c.ctl("compaction", "--physical", str(revision), at=[1])
    expect("is paused. The size is 5" in c.ctl("autopilot", "status", at=[1]), True)
    eventually("the keys are back", lambda: settings() == before)
    c.ctl("autopilot", "resume", at=[1])
    for name, value in ("enabled", 1), ("paused", 0), ("size", 5), ("voters", 3):
        c.await_metric(2, f"quorate_autopilot_{name}", value)


@scenario
def settings_that_are_deleted_in_a_full_database_outlast_a_restart(c: JoiningCluster) -> None:
    c.launch(1, *AUTOPILOT, among=[1]).ready()
    c.ctl("autopilot", "set-size", "5")
    c.ctl("autopilot", "pause")
    copy = c.servers[1].dir / "member/settings.json"
    eventually("the member has a copy", lambda: '"is_paused":true' in copy.read_text(), tolerated=(OSError,))
    alarm = {"action": "ACTIVATE", "alarm": "NOSPACE", "memberID": c.members()["m1"]}
    expect(c.page(1, "v3/maintenance/alarm", alarm)[0], 200)
    c.ctl("compaction", "--physical", str(c.read("del", "--prefix", "/")["header"]["revision"]))
    c.servers[1].restart()
    c.await_note("is paused. The size is 5")
    expect("the size is 5, but the voters are only 1" in c.ctl("member", "ready", status=1), True)
    c.ctl("autopilot", "resume")
    c.await_note("is on. The size is 5")
    expect("NOSPACE" in c.ctl("alarm", "list"), True)
    c.ctl("autopilot", "pause")
    c.ctl("del", "--prefix", "/")
    c.ctl("alarm", "disarm")
    eventually("the keys are back", lambda: c.ctl("get", "/quorate/cluster/paused"))


@scenario
def settings_are_restored_under_a_leader_that_runs_etcd(c: JoiningCluster) -> None:
    # The autopilot would take the leadership from etcd.
    c.leave_out(Part.AUTOPILOT)
    c.launch(1, among=[1], release="3.7").ready()
    c.await_production()
    c.join(2)
    c.await_members("m1 m2")
    c.ctl("autopilot", "pause", at=[1])
    c.await_metric(2, "quorate_autopilot_paused", 1)
    c.ctl("del", "--prefix", "/", at=[1])
    eventually("the keys are back", lambda: c.ctl("get", "/quorate/cluster/paused", at=[1]))
    c.ctl("autopilot", "resume", at=[1])
    c.await_metric(2, "quorate_autopilot_paused", 0)


@scenario
def a_majority_does_not_follow_a_forced_member(c: JoiningCluster) -> None:
    c.found()
    eventually("m3 knows the settings", (c.folder / "m3/member/settings.json").exists)
    c.servers[3].ready().stop()
    eventually("a put", lambda: c.ctl("put", "k", "only on m1 and m2"), tolerated=(Failed,))
    c.expect_refusal(c.launch(3, "--force-new-cluster", among=[3]), "would stop a cluster that works")
    c.ctl("put", "still", "working", at=[1])
    for member in (1, 2):
        c.servers[member].stop()
    c.launch(3, "--force-new-cluster", among=[3]).ready()
    for member in (1, 2):
        c.servers[member].start()
        c.expect_refusal(c.servers[member], "started with --force-new-cluster")
    c.wipe(3)
    for member in (1, 2):
        c.servers[member].start()
    c.join(3)
    c.await_members("m1 m2 m3")
    expect(c.ctl("get", "k", "--print-value-only", at=[1]).strip(), "only on m1 and m2")


@scenario
def a_member_that_is_called_founds_nothing_and_tells_systemd(c: JoiningCluster) -> None:
    c.found()
    c.wipe(3)
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notify:
        notify.bind(f"\0quorate-notify-{c.number}")
        notify.settimeout(120)
        c.launch(3, f"--join={c.urls(3)}", "--cluster-size=1", NOTIFY_SOCKET=f"@quorate-notify-{c.number}")
        while not notify.recv(4096).startswith(b"STATUS=Waiting to join: members of the cluster"):
            pass
    expect((c.folder / "m3/member").exists(), False)


@scenario
def a_second_cluster_that_the_first_one_calls_is_reported(c: JoiningCluster) -> None:
    c.found()
    old_id = c.members()["m3"]
    c.wipe(3)
    c.launch(3, among=[3]).ready()
    c.await_metric(3, "quorate_join_other_cluster", 1)
    expect("two-clusters" in kinds_of_findings(c, 3), True)
    expect([c.page(member, "readyz")[0] for member in (1, 2, 3)], [200, 200, 200])
    eventually("the removal", lambda: c.ctl("member", "remove", f"{old_id:x}", at=[1]), tolerated=(Failed,))
    c.await_metric(3, "quorate_join_other_cluster", 0)


@scenario
def a_machine_that_missed_a_restore_is_named_and_joins_as_advised(c: JoiningCluster) -> None:
    c.found()
    c.ctl("snapshot", "save", str(c.folder / "backup.db"), at=[1])
    for member in (1, 2, 3):
        c.kill(member)
    c.move_archive()
    token = "--initial-cluster-token=restored"
    for member in (1, 2):
        shutil.rmtree(c.servers[member].dir)
        c.etcdutl("snapshot", "restore", "backup.db", *c.identity(member, [1, 2, 3]), token)
        c.join(member, token)
    eventually("a write", lambda: c.ctl("put", "k", "restored", at=[1]), tolerated=(Failed,))
    c.servers[3].start()
    c.servers[3].await_line("as after a restore")
    eventually("m3 is named", lambda: "another cluster is in use on m3" in c.attempt(*c.command("doctor", at=[1])).stdout)
    c.kill(3)
    c.servers[3].dir.rename(c.folder / "before")
    c.join(3, token).ready()
    c.await_members("m1 m2 m3")
    expect(eventually("a read", lambda: c.ctl("get", "k", "--print-value-only", at=[3]), tolerated=(Failed,)), "restored\n")


@scenario
def can_stop_does_not_vouch_for_members_of_etcd(c: JoiningCluster) -> None:
    everybody = [1, 2, 3]
    for member in everybody:
        c.launch(member, among=everybody, release="" if member == 1 else "3.7")
    c.await_members("m1 m2 m3")
    unchecked = "damage and free space on m2, m3; large writes between m2, m3"
    verdict = "m1 can stop: 2 other voters are ready, and a majority is 2"
    expect(c.ctl("member", "can-stop", "m1", "--wait=1m", "--allow-unchecked", at=[1]), f"{verdict}; not checked: {unchecked}\n")
    expect(f"Not checked: {unchecked}." in c.ctl("member", "can-stop", "m1", at=[1], status=1), True)
    status, page = c.page(1, "can-stop")
    expect((status, "--allow-unchecked" in page), (503, True))


@scenario
def readiness_shows_a_link_that_has_just_gone_silent(c: JoiningCluster) -> None:
    """Streams would notice that only after seconds. A frozen process keeps its connections open, as a firewall does."""
    c.found()
    ids = c.members()
    frozen = next(member for member in (1, 2, 3) if f"m{member}" != c.reported_leader())
    eventually("all are ready", lambda: c.ctl("member", "ready"), tolerated=(Failed,))
    c.servers[frozen].freeze()
    rows = json.loads(c.page(frozen % 3 + 1, "v3/quorate/readiness", {})[1])["members"]
    seeing = [row["member"]["name"] for row in rows if str(ids[f"m{frozen}"]) in row.get("disconnected", [])]
    expect(sorted(seeing), [f"m{member}" for member in (1, 2, 3) if member != frozen])


@scenario
def doctor_finds_two_clusters_with_one_id(c: JoiningCluster) -> None:
    for member in (1, 2):
        c.launch(member, among=[1, 2])
    c.await_members("m1 m2")
    for member in (1, 2):
        c.servers[member].ready()
    for member in (1, 2):
        c.servers[member].stop()
    for member in (1, 2):
        c.launch(member, "--force-new-cluster", among=[member]).ready()
    done = c.attempt(*c.command("doctor"))
    expect((done.returncode, "CRITICAL: There are two clusters with the same ID" in done.stdout), (2, True))


@scenario
def the_smaller_of_two_clusters_is_not_ready(c: JoiningCluster) -> None:
    c.found()
    c.wipe(3)
    c.ctl("member", "remove", f"{c.members()['m3']:x}")
    c.launch(3, among=[3]).ready()
    c.await_production()
    c.servers[3].stop()
    c.join(3).ready()
    expect(c.page(3, "readyz")[0], 503)
    await_page(c, 3, "readyz", "[-]join failed: --join leads to another cluster")
    c.await_metric(1, "quorate_join_other_cluster", 1)
    expect([c.page(member, "readyz")[0] for member in (1, 2, 3)], [200, 200, 503])
    expect(["two-clusters" in kinds_of_findings(c, member) for member in (1, 3)], [True, True])
    for words in (["put", "k", "v"], ["get", "k"]):
        refusal = c.ctl("--command-timeout=2s", *words, at=[3], status=1)
        expect("--join of this member leads to another cluster" in refusal, True)
    expect(c.ctl("get", "k", "--consistency=s", at=[3]), "")
    c.wipe(3)
    c.servers[3].start()
    c.await_metric(1, "quorate_join_other_cluster", 0)
    c.await_members("m1 m2 m3")


@scenario
def a_copy_of_a_living_member_does_not_start(c: JoiningCluster) -> None:
    c.found()
    c.servers[3].ready().stop()
    shutil.copytree(c.folder / "m3", c.folder / "m4")
    c.servers[3].start()
    c.servers[3].ready()
    c.expect_refusal(c.join(4, "--name=m3"), "must first be stopped there")


@scenario
def a_copy_whose_database_has_no_member_yet_does_not_start(c: JoiningCluster) -> None:
    c.found("--backend-batch-interval=1h")
    c.servers[3].kill()
    shutil.copytree(c.folder / "m3", c.folder / "m4")
    c.expect_refusal(c.join(4), "must keep its name")


@scenario
def copies_of_a_single_member_are_reported(c: JoiningCluster) -> None:
    join = [f"--join={c.urls(1, 2)}", "--name=m1"]
    c.launch(1, among=[1]).ready().stop()
    shutil.copytree(c.folder / "m1", c.folder / "m2")
    c.launch(2, *join).ready()
    c.launch(1, *join).ready()
    for member in (1, 2):
        c.await_metric(member, "quorate_join_other_cluster", 1)
        await_page(c, member, "readyz", "[-]join failed: --join leads to a copy of this member")


@scenario
def a_restore_with_the_old_ids_removes_no_living_voter(c: JoiningCluster) -> None:
    everybody = [1, 2, 3]
    for member in everybody:
        c.launch(member, among=everybody)
    c.await_members("m1 m2 m3")
    c.ctl("autopilot", "set-size", "1")
    c.ctl("snapshot", "save", "backup.db", at=[1])
    for member in everybody:
        c.wipe(member)
        c.etcdutl("snapshot", "restore", "backup.db", *c.identity(member, everybody), "--bump-revision=0")
    c.move_archive()
    for member in everybody:
        c.join(member, "--autopilot")
    c.await_note("Removes no living voter")
