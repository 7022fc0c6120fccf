"""Scenarios for the data directory as a whole: its layouts, the data that is set aside, and repairs within the process."""

import json
import os
import shutil
import signal
import socket
import tempfile
import threading
from contextlib import ExitStack
from pathlib import Path

from filled import ACCOUNT, FilledCluster, flip, smudge
from harness import NETWORK_ERRORS, check, encoded, eventually, retry
from production import Part
from scenarios import COMPARES_ACCOUNT, PUTS_PAID, lag, restart_with, scenario, spoil_without_checksums


def link_to_other_disk(c: FilledCluster, member: int, name: str) -> None:
    """Makes this directory of a new member a symbolic link to another file system."""
    others = [place for place in ("/dev/shm", "/var/tmp") if os.stat(place).st_dev != c.folder.stat().st_dev]
    check(others, "there is no second file system")
    link = c.folder / f"m{member}" / name
    link.parent.mkdir(parents=True, exist_ok=True)
    link.symlink_to(c.enter_context(tempfile.TemporaryDirectory(prefix="quorate-disk-", dir=others[0])))


def counts_of(pid: int) -> tuple[int, int]:
    """The threads of a process, and its open files in data that was set aside."""
    links = [os.readlink(link) for link in Path(f"/proc/{pid}/fd").iterdir() if link.is_symlink()]
    return len(os.listdir(f"/proc/{pid}/task")), sum("removed-" in link or "(deleted)" in link for link in links)


@scenario
def a_repair_under_load_fails_no_request_and_reads_no_flag_again(c: FilledCluster) -> None:
    c.start(size=1)
    c.servers[0].stop()
    c.launch(0, "--force-new-cluster").ready()
    for member in (1, 2):
        retry("an addition", lambda: c.ctl("member", "add", f"m{member}", f"--peer-urls={c.peer_url(member)}", at=[0]))
        c.size = member + 1
        c.launch(member, "--initial-cluster-state=existing").ready()
    for member in (1, 2):
        c.await_metric(member, "quorate_data_verified", 1)
    c.move_leader(1)
    written, failures, is_over = [0], [], threading.Event()

    def write() -> None:
        while not is_over.is_set():
            try:
                c.call(0, "kv/put", key=encoded(f"load/{written[0]:06}"))
                written[0] += 1
                count = c.call(0, "kv/range", key=encoded("load/"), range_end=encoded("load0"), count_only=True)["count"]
                failures.extend([f"{count} keys after {written[0]} writes"] if int(count) != written[0] else [])
            except NETWORK_ERRORS as error:
                failures.append(str(error))

    writer = threading.Thread(target=write)
    writer.start()
    c.callback(is_over.set)
    flip(c.db(0), ACCOUNT)
    c.await_repair(0)
    is_over.set()
    writer.join()
    check(written[0] and not failures, f"{written[0]} writes, and these failures: {failures[:3]}")
    check(len(c.servers[0].logged("forcing restart member")) == 1, "the member has started again")
    c.kill(0)
    c.launch(0)
    count = c.serve(0, "kv/range", key=encoded("load/"), range_end=encoded("load0"), count_only=True)["count"]
    check(int(count) == written[0] and c.get(0) == ACCOUNT, "the repaired directory has other data")
    c.await_metric(0, "quorate_data_equal_members", 2)


@scenario
def a_stalled_member_learns_the_changes_of_members_from_its_repair(c: FilledCluster) -> None:
    c.start("--auto-repair=false")
    restart_with(c, 2, lambda: smudge(c.db(2), ACCOUNT))
    c.servers[2].ready()
    c.serve(0, "kv/txn", compare=COMPARES_ACCOUNT, success=PUTS_PAID)
    c.await_finding("database-damaged", "applies no more writes")
    retry("a removal", lambda: c.ctl("member", "remove", c.id_of(1), at=[0]))
    retry("a repair", lambda: c.ctl("member", "repair", "m2", at=[0]))
    c.size = 2
    c.await_repair(2)
    c.move_leader(2, at=[0, 2])
    retry("another removal", lambda: c.ctl("member", "remove", c.id_of(0), at=[2]))
    # This would need the vote of m1 if raft at m2 still counted it.
    c.put(2, "alone")


def works_on_another_disk(c: FilledCluster, name: str) -> None:
    link_to_other_disk(c, 2, name)
    for member in range(3):
        c.launch_joining(member)
    c.fill()
    pid, member_id = c.servers[2].process.pid, c.id_of(2)
    flip(c.db(2), ACCOUNT)
    c.await_repair(2)
    check(b"xay-1000" in (c.set_aside(2)[0] / "db").read_bytes(), "the old database is gone")
    threads = counts_of(pid)[0]
    retry("a removal", lambda: c.ctl("member", "remove", member_id, at=[0]))
    eventually("m2 has joined again", lambda: len(c.servers[2].logged("ready to serve client requests")) == 2)
    c.await_metric(2, "etcd_server_is_learner", 0)
    check(c.get(2) == ACCOUNT and c.id_of(2) != member_id, "m2 is not a new member with the data")
    check(len(c.servers[2].logged('"Running: "')) == 1, "the program has run again")
    [removed] = c.set_aside(2, "removed")
    c.etcdutl("verify", "--data-dir", removed)
    check((c.servers[2].dir / name).is_symlink(), f"{name} is no longer on its disk")
    retry("the old member has left nothing behind", lambda: counts_of(pid)[0] <= threads and not counts_of(pid)[1])
    eventually("doctor names the old data", lambda: removed.name in c.attempt(*c.command("doctor")).stdout)


@scenario
def member_may_be_on_another_disk(c: FilledCluster) -> None:
    works_on_another_disk(c, "member")


@scenario
def snap_may_be_on_another_disk(c: FilledCluster) -> None:
    works_on_another_disk(c, "member/snap")


@scenario
def the_log_may_be_on_another_disk(c: FilledCluster) -> None:
    works_on_another_disk(c, "member/wal")


@scenario
def a_snapshot_from_etcd_is_installed_without_hard_links(c: FilledCluster) -> None:
    # The autopilot would take the leadership from etcd.
    c.leave_out(Part.AUTOPILOT)
    link_to_other_disk(c, 2, "member/snap")
    for member in range(3):
        c.launch(member, programs=c.etcd if member == 0 else None)
    c.fill()
    c.move_leader(0)
    lag(c, 2, writer=0)
    check(c.get(2, "late") == "59", "m2 has not caught up")
    check(ACCOUNT.encode() in (c.set_aside(2, "overwritten")[0] / "db").read_bytes(), "the verified database is gone")


@scenario
def a_member_without_a_needed_segment_stops_only_after_a_new_snapshot(c: FilledCluster) -> None:
    """The other scenarios scrub all the time, which would hide whether the member looks by itself."""
    for member in range(3):
        c.add(member, c.ours / "etcd", among=range(3), variables={"GOFAIL_FAILPOINTS": ""})
    c.fill()
    c.servers[2].await_line("scrubbed the data directory")
    while len(c.segments(2)) < 2:
        c.put(0, "large", "x" * 1_000_000)
    c.segments(2)[0].unlink()
    answer = c.attempt(*c.command("member", "can-stop", "m2"))
    has_renewed = c.servers[2].logged("the log is damaged")
    check(has_renewed or "its log is damaged" in answer.stdout + answer.stderr, answer)
    c.ctl("member", "can-stop", "m2", "--wait=1m")
    c.servers[2].restart()
    check(c.get(2) == ACCOUNT, "m2 has lost data")


@scenario
def directories_that_are_renamed_and_put_back_work_on(c: FilledCluster) -> None:
    c.start()
    for server in c.servers.values():
        server.dir.rename(f"{server.dir}.bak")
    for server in c.servers.values():
        server.await_line("no longer votes")
    for server in c.servers.values():
        Path(f"{server.dir}.bak").rename(server.dir)
        server.await_line("the data is back")
    for number in range(30):
        c.put(number % 3, "late", str(number))
    c.expect_no_findings()
    c.servers[1].restart()
    check(c.get(1, "late") == "29", "a write is lost")


@scenario
def a_member_that_cannot_start_is_alive_and_finds_a_donor_that_no_file_names(c: FilledCluster) -> None:
    c.start()
    c.servers[2].stop()
    shutil.rmtree(c.db(2).parent)
    for member in (0, 1):
        c.servers[member].freeze()
    notes = c.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM))
    notes.bind(f"\0notify-{c.port(2)}")
    notes.settimeout(100)
    # Its log begins with a snapshot, which has only the IDs of the members.
    server = c.add(2, c.ours / "etcd", among=[2], variables={"NOTIFY_SOCKET": f"@notify-{c.port(2)}"})
    server.await_line("the data directory is damaged")
    retry("/livez answers", lambda: server.http.fetch("livez"))
    server.process.terminate()
    check(server.process.wait(20) == -signal.SIGTERM, "the signal was lost")
    server.start()
    for member in (0, 1):
        c.servers[member].process.send_signal(signal.SIGCONT)
    check(notes.recv(100).startswith(b"EXTEND_TIMEOUT_USEC="), "the service manager was not asked for more time")
    c.await_repair(2)


@scenario
def an_overruled_member_answers_only_for_itself(c: FilledCluster) -> None:
    c.start()
    restart_with(c, 1, lambda: spoil_without_checksums(c, 1))
    c.await_finding("data-differs", "refuses writes")
    for is_restarted in (False, True):
        c.expect_unavailable(1, "kv/range", key=encoded("account"))
        c.expect_unavailable(1, "kv/txn", compare=COMPARES_ACCOUNT, success=PUTS_PAID)
        c.expect_unavailable(1, "lease/grant", TTL=100)
        check(c.get(1, is_local=True) == "xay-1000-to-alice" and not c.get(0, "paid"), "a refused write has had an effect")
        failure = c.ctl("snapshot", "save", "--command-timeout=10s", str(c.folder / "own.db"), at=[1], status=1)
        check("may be old" in failure, failure)
        c.ctl("snapshot", "save", "--consistency=s", str(c.folder / "own.db"), at=[1])
        if not is_restarted:
            retry("the verdict is stored", lambda: (c.servers[1].dir / "member/differs").exists())
            c.servers[1].stop()
            copy = Path(shutil.copytree(c.servers[1].dir, c.folder / "copy"))
            shutil.rmtree(c.servers[1].dir)
            copy.rename(c.servers[1].dir)
            c.launch(1).ready()
    c.ctl("member", "repair", "m1", at=[1])
    c.await_repair(1)


@scenario
def committed_writes_that_a_majority_has_lost_are_kept_and_reported(c: FilledCluster) -> None:
    c.start()
    for member in (1, 2):
        restart_with(c, member, lambda: shutil.copytree(c.servers[member].dir, c.folder / f"old{member}"))
        c.servers[member].ready()
    c.put(0, "account", "acknowledged")
    for member in range(3):
        c.servers[member].stop()
    for member in (1, 2):
        shutil.rmtree(c.servers[member].dir)
        (c.folder / f"old{member}").rename(c.servers[member].dir)
    # Later terms than any that m0 has seen.
    for _ in range(5):
        for member in (1, 2):
            c.servers[member].start()
        for number in range(15):
            c.put(1, "late", str(number))
        for member in (1, 2):
            c.servers[member].stop()
    for member in (1, 2, 0):
        c.servers[member].start()
    finding = c.await_finding("writes-lost")
    [kept] = c.set_aside(0, "diverged")
    check(finding["level"] == "critical" and b"acknowledged" in (kept / "db").read_bytes(), finding)
    shutil.rmtree(kept)
    c.expect_no_findings()


@scenario
def tokens_and_compactions_outlast_a_repair(c: FilledCluster) -> None:
    c.start()

    def compact_after(writes: int) -> None:
        for number in range(writes):
            c.ctl("put", "late", str(number), at=[2])
        c.ctl("compact", "--physical", str(json.loads(c.ctl("get", "late", "-w", "json", at=[2]))["header"]["revision"]), at=[2])

    compact_after(6)
    c.ctl_flags = [c.enable_auth(at=[2])]
    token = c.call(2, "auth/authenticate", name="root", password=c.root_password())["token"]
    retry("a repair", lambda: c.ctl("member", "repair", "m2", at=[2]))
    c.servers[2].await_line("replaced the database")
    c.servers[2].http.fetch_with(token, "v3/kv/range", {"key": encoded("late")})
    compact_after(1)
    check(c.metric(2, "etcd_debugging_mvcc_db_compaction_keys_total") == 6, "the swept records are miscounted")


@scenario
def a_single_member_that_cannot_replay_its_log_ends_with_the_remedy(c: FilledCluster) -> None:
    c.start("--backend-batch-interval=1h", "--snapshot-count=100000", size=1)
    c.serve(0, "kv/txn", compare=COMPARES_ACCOUNT, success=[{"request_put": {"key": encoded("account")}}])
    c.put(0, "makes-it-committed")
    c.kill(0)
    smudge(c.db(0), ACCOUNT)
    c.servers[0].start()
    check(c.servers[0].process.wait(90) == 1 and c.servers[0].logged("etcdutl recover"), "it has not said how to go on")


@scenario
def a_restore_may_be_copied_over_the_old_files(c: FilledCluster) -> None:
    c.start(size=1)
    c.put(0, "account", "ruined")
    c.servers[0].stop()
    old = c.servers[0].dir.rename(c.folder / "old")
    c.restore(0, "commit.db")
    shutil.copytree(c.servers[0].dir, old, dirs_exist_ok=True)
    shutil.rmtree(c.servers[0].dir)
    old.rename(c.servers[0].dir)
    c.servers[0].start()
    check(c.get(0) == ACCOUNT, "the restore has had no effect")


@scenario
def an_unreadable_database_beside_an_older_log_waits_for_a_majority(c: FilledCluster) -> None:
    """m2 lacks the last write, so a repair from it alone would lose that."""
    c.start()
    for member in range(3):
        c.await_metric(member, "quorate_data_verified", 1)
    log, older = c.servers[0].dir / "member/wal", c.folder / "older"
    c.servers[2].stop()
    c.attempt("cp", "-a", log, older).check_returncode()
    c.put(0, "last")
    for member in (1, 0):
        c.servers[member].stop()
    shutil.rmtree(log)
    older.rename(log)
    os.truncate(c.db(0), 8192)
    c.servers[2].start()
    c.servers[0].start()
    c.servers[0].await_line("its log may be an older copy")
    check(not c.set_aside(0), "m0 has given up its database")
    c.servers[1].start()
    check(c.get(2, "last") == "x", "the last write is lost")


def depose_m0(c: FilledCluster) -> None:
    """Leaves m0 down, with entries in its log that the others replace. The election timeout must be long enough for m0 to take
    these writes before it notices that it is alone."""
    c.move_leader(0)
    client = c.servers[0].http
    with ExitStack() as stack:
        # The handshakes of TLS must not use up that time.
        connections = [stack.enter_context(client.connect()) for _ in range(40)]
        for member in (1, 2):
            c.kill(member)
        for number, connection in enumerate(connections):
            client.send(connection, "v3/kv/put", {"key": encoded(f"tail/{number:02}")})
        eventually("its log has them", lambda: b"tail/39" in c.segments(0)[-1].read_bytes()[: 1 << 20])
        c.kill(0)
    for member in (1, 2):
        c.servers[member].start()


def start_m0_with_the_database_of_m1(c: FilledCluster) -> None:
    c.servers[1].stop()
    shutil.copyfile(c.db(1), c.db(0))
    for member in (1, 0):
        c.servers[member].start()


@scenario
def a_deposed_leader_with_the_database_of_another_member_gets_its_v2_keys_too(c: FilledCluster) -> None:
    c.start("--election-timeout=3000", "--enable-v2")
    retry("a v2 write", lambda: c.servers[0].http.fetch("v2/keys/early?value=1", method="PUT"))
    depose_m0(c)
    retry("a v2 write", lambda: c.servers[1].http.fetch("v2/keys/late?value=2", method="PUT"))
    c.put(1, "last")
    start_m0_with_the_database_of_m1(c)
    c.get(0, "last")
    listing = json.loads(retry("a v2 read", lambda: c.servers[0].http.fetch("v2/keys?quorum=true")))
    found = {node["key"] for node in listing["node"]["nodes"]}
    check(found == {"/early", "/late"}, found)


@scenario
def a_deposed_leader_goes_on_from_the_database_of_another_member(c: FilledCluster) -> None:
    """Its log has other entries at the indexes that this database has applied."""
    c.start("--election-timeout=3000")
    depose_m0(c)
    c.put(1, "last")
    start_m0_with_the_database_of_m1(c)
    check((c.get(0, "last"), c.get(0, "tail/00")) == ("x", ""), "m0 lacks the data of the others")
    c.put(0, "more")
    c.servers[0].restart()
    check(c.get(0, "more") == "x", "m0 has lost a write")
