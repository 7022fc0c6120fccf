"""One scenario for each promise of docs/damage.md."""

import shutil
import urllib.error
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from filled import ACCOUNT, PAGE_BYTES, FilledCluster, flip, offsets_of, overwrite, smudge
from harness import CACHE, Failed, Word, check, encoded, output, retry
from production import Part

Scenario = Callable[[FilledCluster], None]
SCENARIOS: list[Scenario] = []
COMPARES_ACCOUNT = [{"key": encoded("account"), "target": "VALUE", "result": "EQUAL", "value": encoded(ACCOUNT)}]
PUTS_PAID = [{"request_put": {"key": encoded("paid"), "value": encoded("yes")}}]


def scenario(function: Scenario) -> Scenario:
    SCENARIOS.append(function)
    return function


def restart_with(c: FilledCluster, member: int, damage: Callable[[], object]) -> None:
    c.servers[member].stop()
    damage()
    c.servers[member].start()


@scenario
def a_flipped_bit_is_never_served_and_is_repaired(c: FilledCluster) -> None:
    c.start()
    member_id = c.id_of(2)
    c.servers[2].stop()
    c.etcdutl("verify", "--data-dir", c.servers[2].dir)
    flip(c.db(2), ACCOUNT)
    check("differs from its checksum" in c.etcdutl("verify", "--data-dir", c.servers[2].dir, status=1), "verify names no cause")
    c.servers[2].start()
    check(c.get(2) == ACCOUNT, "a damaged value was served")
    c.await_repair(2)
    check(c.id_of(2) == member_id and b"xay-1000" in (c.set_aside(2)[0] / "db").read_bytes(), "the ID or the old file is gone")
    c.expect_no_findings()
    c.servers[2].stop()
    output(c.attempt(CACHE / "bin/bbolt", "check", c.db(2)))
    c.launch(2, programs=c.etcd).ready()
    c.put(2, "by-etcd")
    check(c.get(2) == ACCOUNT, "etcd reads a wrong value from the repaired directory")
    c.servers[2].stop()
    c.launch(2).await_line("verified the data by comparing")


@scenario
def a_database_that_cannot_be_opened_is_replaced_until_the_damage_comes_back(c: FilledCluster) -> None:
    c.start()
    restart_with(c, 1, lambda: overwrite(c.db(1), 0, bytes(2 * PAGE_BYTES)))
    c.await_repair(1)
    shutil.rmtree(c.db(1).parent)
    c.await_repair(1, count=2)
    restart_with(c, 1, lambda: flip(c.db(1), ACCOUNT))
    c.follow(c.await_finding("database-damaged", "has come back"))
    c.await_repair(1)
    kept = [(folder / "db").exists() for folder in c.set_aside(1)]
    check(kept == [True, False, True], f"of three repairs, one without a database, these have kept theirs: {kept}")


@scenario
def a_damaged_leader_hands_over_and_waits_for_the_end_of_a_pause(c: FilledCluster) -> None:
    c.start()
    retry("a pause", lambda: c.ctl("autopilot", "pause"))
    c.move_leader(2)
    smudge(c.db(2), ACCOUNT)
    c.await_finding("database-damaged", "autopilot pause")
    c.await_metric(2, "etcd_server_is_leader", 0)
    check(not c.set_aside(2), "a paused member has changed its files")
    check("m2" in c.ctl("member", "can-stop", "m0", status=1), "a damaged member counts as ready")
    retry("the end of the pause", lambda: c.ctl("autopilot", "resume", at=[0]))
    c.await_repair(2)


@scenario
def a_member_that_cannot_apply_still_votes(c: FilledCluster) -> None:
    c.start("--auto-repair=false")
    restart_with(c, 2, lambda: smudge(c.db(2), ACCOUNT))
    c.servers[2].ready()
    c.expect_unavailable(2, "kv/range", key=encoded("account"))
    check(retry("a transaction", lambda: c.call(0, "kv/txn", compare=COMPARES_ACCOUNT, success=PUTS_PAID))["succeeded"], "it has failed")
    c.await_finding("database-damaged", "applies no more writes")
    c.kill(1)
    c.put(0, "with-its-vote", "yes")
    c.servers[1].start()
    c.follow(c.await_finding("database-damaged", "member repair"))
    c.await_repair(2)
    check((c.get(2, "paid"), c.get(2, "with-its-vote")) == ("yes", "yes"), "an entry was skipped")


@scenario
def two_damaged_members_are_repaired_and_three_discard_nothing(c: FilledCluster) -> None:
    c.start()

    def damage(*members: int) -> None:
        for member in members:
            c.kill(member)
            flip(c.db(member), f"value-1{3 * member}-")
        for member in members:
            c.servers[member].start()

    damage(0, 1)
    c.await_repair(0)
    c.await_repair(1)
    # A member that has not found its wrong byte yet would correct it while it serves as a donor.
    retry("a pause", lambda: c.ctl("autopilot", "pause"))
    damage(0, 1, 2)
    for member in range(3):
        c.await_finding("database-damaged", f"m{member} is damaged")
    retry("its end", lambda: c.ctl("autopilot", "resume"))
    c.await_finding("database-damaged", "no other member that answers")
    for member in range(3):
        c.put(member, "still-works")
        check(c.get(member, f"key/1{3 * member}").startswith("value"), "a damaged value was served")
    check([len(c.set_aside(member)) for member in range(3)] == [1, 1, 0], "a member was repaired from a damaged one")
    restart_with(c, 2, lambda: c.etcdutl("defrag", "--data-dir", c.servers[2].dir))
    c.await_repair(0)
    c.await_repair(1)


@scenario
def a_single_member_goes_on_and_is_recovered_with_its_archive(c: FilledCluster) -> None:
    # The log of a restored member lacks the earlier writes.
    c.start(size=1)
    c.wipe(0)
    c.restore(0, "commit.db")
    archive = c.folder / "archive"
    c.launch(0, f"--archive-to={archive}").ready()
    c.ctl("archive", "status", "--wait=100s")
    c.servers[0].stop()
    smudge(c.db(0), ACCOUNT)
    c.launch(0).ready()
    c.expect_unavailable(0, "kv/range", key=encoded("account"))
    c.expect_unavailable(0, "kv/txn", compare=COMPARES_ACCOUNT, success=PUTS_PAID)
    check("damaged" in c.servers[0].http.fetch("v3/watch", {"create_request": {"key": encoded("account"), "start_revision": 1}}), "")
    check("damaged" in c.ctl("snapshot", "save", str(c.folder / "copy.db"), status=5), "a snapshot has copied the damage")
    for number in range(50):
        c.put(0, "only-in-the-log", str(number))
    c.await_finding("database-damaged", "no other member")
    c.kill(0)
    c.etcdutl("defrag", "--data-dir", c.servers[0].dir, status=1)
    check("only-in-the-log" in c.etcdutl("recover", c.servers[0].dir, "--dry-run", status=1), "the writes at risk are not named")
    c.recover(c.servers[0].dir, "--archive", archive, *c.archive_key_flags())
    check((c.get(5), c.get(5, "only-in-the-log")) == (ACCOUNT, "49"), "a write is lost")


@scenario
def recover_promises_nothing_for_a_database_of_which_nothing_is_left(c: FilledCluster) -> None:
    """It may have come from a snapshot, whose keys no log has."""
    c.start(size=1)
    c.servers[0].stop()
    c.db(0).write_bytes(bytes(c.db(0).stat().st_size))
    report = c.etcdutl("recover", c.servers[0].dir, "--dry-run")
    check("may have had more keys" in report and "No acknowledged write is lost" not in report, report)


@scenario
def recover_combines_the_best_log_with_a_sound_database(c: FilledCluster) -> None:
    c.start()
    c.kill(0)
    for number in range(50):
        c.put(1, "late", str(number))
    for member in (1, 2):
        c.commit(member)
    c.kill(1)
    c.kill(2)
    smudge(c.db(1), ACCOUNT)
    check("rebuilt from its log alone" in c.etcdutl("recover", c.servers[1].dir, "--dry-run"), "the log has every entry")
    # The database of m2 is all that is left of it.
    smudge(c.segments(2)[-1], "late")
    report = c.etcdutl("recover", c.servers[0].dir, c.servers[2].dir, "--dry-run", "--skip-unreadable")
    check("m2 has the most" in report and "only its database counts" in report, report)
    c.recover(c.servers[0].dir, c.servers[1].dir)
    check((c.get(5), c.get(5, "late")) == (ACCOUNT, "49"), "a write is lost")


@scenario
def a_member_from_an_older_snapshot_is_named_and_repaired_on_command(c: FilledCluster) -> None:
    # Only the member that differs may write the archive.
    c.leave_out(Part.ARCHIVE)
    c.start(size=1)
    c.put(0, "account", "older")
    c.ctl("snapshot", "save", str(c.folder / "old.db"))
    c.put(0, "account", ACCOUNT)
    c.ctl("snapshot", "save", str(c.folder / "new.db"))
    c.wipe(0)
    c.size = 3
    for member, file in enumerate(["old.db", "new.db", "new.db"]):
        c.restore(member, file)
        c.launch(member, *([f"--archive-to={c.folder}/archive"] if member == 0 else []))
    finding = c.await_finding("data-differs", "member repair")
    check("m0 differs from that of the majority" in finding["title"] and not c.set_aside(0), finding)
    check(not c.ctl("alarm", "list", at=[1]), "an alarm was raised")
    c.follow(finding)
    c.await_repair(0)
    c.move_leader(0)
    archived = retry("a snapshot", lambda: c.etcdutl("archive", "get", c.folder / "archive", "account", "--print-value-only"))
    check(ACCOUNT in archived, f"the archive has {archived}")


@scenario
def a_member_of_etcd_is_compared_when_it_compacts(c: FilledCluster) -> None:
    for member in range(3):
        c.launch(member, programs=c.etcd if member == 2 else None)
    c.fill()
    restart_with(c, 2, lambda: flip(c.db(2), ACCOUNT))
    check("not compared with m2" in " ".join(c.attempt(*c.command("doctor")).stdout.split()), "doctor hides the gap")
    c.servers[2].ready()
    c.ctl("compact", "--physical", c.status(0)["header"]["revision"], at=[2])
    c.await_finding("data-differs", "The data of m2 differs")


@scenario
def a_running_member_makes_its_damaged_log_obsolete(c: FilledCluster) -> None:
    c.start()
    member_id = c.id_of(1)
    smudge(c.segments(1)[-1], ACCOUNT)
    c.await_finding("log-damaged", "No start needs that segment")
    c.kill(1)
    c.servers[1].start()
    check(c.get(1) == ACCOUNT and c.id_of(1) == member_id, "the member has not started as itself")
    c.servers[1].stop()
    c.etcdutl("verify", "--data-dir", c.servers[1].dir, status=1)


@scenario
def a_log_that_may_lack_a_vote_never_votes_again(c: FilledCluster) -> None:
    for member in range(3):
        c.launch_joining(member)
    c.fill()
    member_id = c.id_of(1)
    c.servers[1].stop()
    smudge(c.segments(1)[-1], "value-59-")
    c.launch(1).await_line("skipped a damaged part of the log")
    check(c.get(1) == ACCOUNT and c.id_of(1) == member_id, "the database had the damaged entry")
    c.servers[1].stop()
    # The last record may be a vote.
    log = c.segments(1)[-1]
    written = log.read_bytes().rstrip(b"\0")
    overwrite(log, len(written) - 1, bytes([written[-1] ^ 0x80]))
    c.launch(1).await_line("must not vote under its ID again.*etcdctl member replace")
    check(c.servers[1].process.wait(60) == 1 and not c.set_aside(1, "removed"), "without --join, it must only exit")
    c.launch_joining(1).ready()
    c.await_metric(1, "etcd_server_is_learner", 0)
    check(c.get(1) == ACCOUNT, "the new member lacks data")
    check(c.id_of(1) != member_id and c.set_aside(1, "removed"), "it has kept its ID, or deleted its files")
    c.expect_no_findings()


@scenario
def a_member_without_its_directory_stops_voting_and_still_saves_its_data(c: FilledCluster) -> None:
    c.start()
    shutil.rmtree(c.servers[0].dir)
    c.await_finding("directory-lost", "The others are a sound majority")
    c.put(1, "without-m0")
    c.commit(1)
    shutil.rmtree(c.servers[1].dir)
    c.await_finding("directory-lost", "with m1 as the only endpoint")
    c.expect_unavailable(1, "kv/put", key=encoded("lost"))
    try:
        raise Failed(f"one member has acknowledged a write: {c.call(2, 'kv/put', key=encoded('lost'))}")
    except (urllib.error.HTTPError, TimeoutError):
        c.ctl("snapshot", "save", "--consistency=s", str(c.folder / "last.db"), at=[1])
    check(b"without-m0" in (c.folder / "last.db").read_bytes(), "the snapshot lacks a write")


@scenario
def a_member_without_its_directory_survives_a_snapshot_that_falls_due(c: FilledCluster) -> None:
    c.start("--snapshot-count=1", size=1)
    shutil.rmtree(c.servers[0].dir)
    acknowledged = 0
    with suppress(urllib.error.HTTPError):
        while c.call(0, "kv/put", key=encoded(f"after-{acknowledged + 1}-")):
            acknowledged += 1
    c.ctl("snapshot", "save", "--consistency=s", str(c.folder / "last.db"), at=[0])
    last = f"after-{acknowledged}-" if acknowledged else ACCOUNT
    check(last.encode() in (c.folder / "last.db").read_bytes(), f"the snapshot lacks {last}")


@scenario
def a_database_that_is_replaced_under_a_single_member_is_noticed(c: FilledCluster) -> None:
    c.start(size=1)
    Path(shutil.copy(c.db(0), c.folder / "copy")).rename(c.db(0))
    # No write follows, so the member must notice it while it is idle.
    c.servers[0].await_line("no longer votes")
    c.await_finding("directory-lost", "member/snap/db is gone")


@scenario
def deleted_databases_are_saved_before_their_members_stop(c: FilledCluster) -> None:
    c.start()
    retry("a pause", lambda: c.ctl("autopilot", "pause"))
    for member in range(3):
        c.db(member).unlink()
    c.await_finding("database-damaged", "first try `etcdctl snapshot save --consistency=s`")
    c.ctl("snapshot", "save", "--consistency=s", str(c.folder / "last.db"), at=[0])
    check(ACCOUNT.encode() in (c.folder / "last.db").read_bytes(), "the snapshot lacks a write")


@scenario
def a_log_that_is_replaced_by_its_copy_loses_no_write(c: FilledCluster) -> None:
    c.start(size=1)
    log = c.segments(0)[-1]
    Path(shutil.copy(log, c.folder / "copy")).rename(log)
    c.put(0, "in-the-old-file", "1")
    # The first scrub may come before the look at the directory.
    c.servers[0].await_line("the last segment of the log was deleted or replaced|wal ends before entry")
    retry("a new segment", lambda: c.segments(0)[-1] != log)
    c.put(0, "late", "2")
    c.commit(0)
    c.servers[0].restart()
    check(c.get(0, "late") == "2" and c.get(0, "in-the-old-file") == "1", "a write is lost")


@scenario
def recover_prefers_a_verified_database_to_one_that_may_differ(c: FilledCluster) -> None:
    c.start("--snapshot-count=100000")
    for member in range(3):
        c.servers[member].stop()
    spoil_without_checksums(c, 1)
    c.recover(c.servers[1].dir, c.servers[0].dir, says="is unverified, so its log is applied to the database of")
    check(c.get(5) == ACCOUNT, "the new cluster has the wrong value")


@scenario
def no_database_is_taken_from_a_forced_cluster(c: FilledCluster) -> None:
    c.start()
    for member in range(3):
        c.kill(member)
    c.launch(0, "--force-new-cluster").ready()
    overwrite(c.db(1), 0, bytes(2 * PAGE_BYTES))
    c.launch(1).await_line("does not list this member")
    check(not c.set_aside(1), "the member has given up its database")


@scenario
def recover_and_a_start_read_behind_a_hole_in_applied_entries(c: FilledCluster) -> None:
    c.start("--snapshot-count=100000", "--backend-batch-interval=1h", size=1)
    for number in range(20):
        c.put(0, "late", str(number))
    c.kill(0)
    log = c.segments(0)[-1]
    overwrite(log, offsets_of(log, ACCOUNT)[0] // PAGE_BYTES * PAGE_BYTES, bytes(PAGE_BYTES))
    c.recover(c.servers[0].dir, says="its database has the entries of that part")
    check((c.get(5), c.get(5, "late")) == (ACCOUNT, "19"), "a write is lost")
    c.servers[0].start()
    check((c.get(0), c.get(0, "late")) == (ACCOUNT, "19"), "the member has lost a write")


@scenario
def the_database_of_another_cluster_is_never_served(c: FilledCluster) -> None:
    c.start(size=1)
    c.put(0, "account", "foreign")
    c.servers[0].stop()
    shutil.copy(c.db(0), c.folder / "foreign.db")
    c.wipe(0)
    c.start("--snapshot-count=100000")
    for number in range(20):
        c.put(0, "late", str(number))
    c.servers[0].stop()
    shutil.copy(c.folder / "foreign.db", c.db(0))
    check("of another cluster" in c.etcdutl("verify", "--data-dir", c.servers[0].dir, status=1), "verify misses it")
    check("of another cluster" in c.etcdutl("recover", c.servers[0].dir, "--dry-run"), "recover misses it")
    c.servers[0].start()
    check(c.get(0) == ACCOUNT and c.set_aside(0), "the member serves the other cluster's data")


def spoil_without_checksums(c: FilledCluster, member: int) -> None:
    flip(c.db(member), ACCOUNT)
    (c.servers[member].dir / "member/checksums").unlink()


def overwrites_no_sound_database(c: FilledCluster, is_restarted: bool) -> None:
    c.start()
    restart_with(c, 1, lambda: spoil_without_checksums(c, 1))
    c.await_finding("data-differs", "m1 differs from that of the majority")
    retry("m1 knows it", lambda: c.servers[1].logged("the data differs"))
    c.servers[2].stop()
    for number in range(60):
        c.put(0, "late", str(number))
    retry("m1 has the last write", lambda: c.get(1, "late", is_local=True) == "59")
    c.ctl("snapshot", "save", "--consistency=s", str(c.folder / "commit.db"), at=[1])
    c.servers[0].stop()
    if is_restarted:
        c.servers[1].restart()
    else:
        report = c.etcdutl("recover", "--endpoints", c.servers[1].client, *c.tls_flags(), c.servers[0].dir, "--dry-run", status=1)
        check("its data differs from that of other members" in report, report)
    c.servers[2].start()
    retry("m2 catches up, or gets no snapshot", lambda: c.servers[1].logged("differs from that of others") or c.servers[2].logged("ready to serve"))
    c.servers[0].start()
    check(c.get(2) == ACCOUNT, "a sound member has got the wrong value")
    c.follow(c.await_finding("data-differs", "member repair"))
    c.await_repair(1)
    retry("m1 forgets the difference", lambda: not (c.servers[1].dir / "member/differs").exists())


@scenario
def a_member_that_differs_overwrites_no_sound_database(c: FilledCluster) -> None:
    overwrites_no_sound_database(c, is_restarted=False)


@scenario
def a_member_that_differs_still_knows_it_after_a_restart(c: FilledCluster) -> None:
    overwrites_no_sound_database(c, is_restarted=True)


def lag(c: FilledCluster, member: int, writer: int, meanwhile: Callable[[], object] = lambda: None) -> None:
    """Restarts the member after so many writes that it needs a snapshot."""
    c.servers[member].stop()
    for number in range(60):
        c.put(writer, "late", str(number))
    meanwhile()
    c.servers[member].start()


@scenario
def a_member_that_differs_and_lags_keeps_its_database(c: FilledCluster) -> None:
    c.start()
    lag(c, 1, writer=0)
    check(c.get(1, "late") == "59" and not c.set_aside(1, "[do]*"), "an equal database was kept")
    restart_with(c, 1, lambda: spoil_without_checksums(c, 1))
    own_value = c.get(1, is_local=True)
    retry("m1 knows it", lambda: c.servers[1].logged("the data differs"))
    mark = c.servers[1].dir / "member/differs"
    lag(c, 1, writer=0, meanwhile=lambda: overwrite(mark, 0, b"\t"))
    retry("m1 has the data of the leader", lambda: c.get(1) == ACCOUNT and not mark.exists())
    [kept] = c.set_aside(1, "differed")
    c.etcdutl("snapshot", "restore", kept / "db", "--skip-hash-check", *c.identity(5, [5]), "--initial-cluster-token=new")
    c.add(5, c.ours / "etcd", among=[5]).ready()
    check(c.get(5) == own_value != ACCOUNT, "the copy lacks the old value")


@scenario
def only_an_operator_gives_up_a_database_that_differs(c: FilledCluster) -> None:
    c.start()
    restart_with(c, 1, lambda: spoil_without_checksums(c, 1))
    retry("m1 knows it", lambda: (c.servers[1].dir / "member/differs").exists())
    for secs in (1, 2):
        (c.servers[1].dir / f"differed-{secs}").mkdir()
    aside = c.db(1).with_name("aside")
    c.db(1).rename(aside)
    c.servers[1].await_line("may be the only right copy")
    aside.rename(c.db(1))
    c.ctl("member", "repair", "m1", at=[0])
    retry("m1 is repaired", lambda: c.set_aside(1) and c.get(1) == ACCOUNT)
    check(len(c.set_aside(1, "differed")) == 3, "a database that has differed is gone")


@scenario
def a_member_that_has_differed_and_cannot_start_keeps_its_database(c: FilledCluster) -> None:
    c.start()
    restart_with(c, 1, lambda: spoil_without_checksums(c, 1))
    retry("m1 knows it", lambda: (c.servers[1].dir / "member/differs").exists())
    c.servers[1].stop()
    overwrite(c.db(1), 0, bytes(2 * PAGE_BYTES))
    # The others forget the difference, which would keep m1 from its repair.
    for other in (0, 2):
        c.servers[other].stop()
        (c.servers[other].dir / "member/differs").unlink(missing_ok=True)
    for member in (0, 2, 1):
        c.servers[member].start()
    retry("m1 is repaired", lambda: c.set_aside(1) and c.get(1) == ACCOUNT)
    check(len(c.set_aside(1, "differed")) == 1, "later repairs would delete the database that has differed")


@scenario
def a_difference_from_members_of_etcd_ends_with_their_snapshot(c: FilledCluster) -> None:
    for member in range(3):
        c.launch(member, programs=None if member == 1 else c.etcd)
    c.fill()
    restart_with(c, 1, lambda: spoil_without_checksums(c, 1))
    c.servers[1].ready()
    c.ctl("compact", "--physical", c.status(0)["header"]["revision"], at=[0])
    retry("m1 knows it", lambda: c.servers[1].logged("the data differs"))
    lag(c, 1, writer=0)
    retry("m1 is ready", lambda: c.servers[1].http.fetch("readyz") and c.get(1) == ACCOUNT)
    check(len(c.set_aside(1, "differed")) == 1, "the old database is gone")


@scenario
def a_verified_member_remembers_its_dispute_with_an_unverified_majority(c: FilledCluster) -> None:
    c.start()
    for member in range(3):
        c.servers[member].stop()
    for member in (0, 2):
        spoil_without_checksums(c, member)
    for member in range(3):
        c.servers[member].start()
    c.await_metric(1, "quorate_data_differing_members", 2)
    retry("m1 knows it", lambda: c.servers[1].logged("the data differs"))
    lag(c, 1, writer=0)
    retry("m1 gets no snapshot, or catches up", lambda: c.servers[1].logged("failed to save incoming|applied snapshot"))
    check(ACCOUNT.encode() in c.db(1).read_bytes(), "the only sound copy is gone")
    c.await_finding("data-differs", "unknown which is right")


@scenario
def a_leader_that_does_not_know_of_its_difference_overwrites_no_verified_database(c: FilledCluster) -> None:
    c.start()
    c.servers[2].stop()
    for number in range(60):
        c.put(0, "late", str(number))
    c.commit(1)
    c.servers[0].stop()
    c.servers[1].stop()
    spoil_without_checksums(c, 1)
    # Only m1 campaigns soon. It needs the vote of m2, and m0 must answer by then.
    c.launch(1, "--heartbeat-interval=20", "--election-timeout=200")
    c.servers[1].await_line("now serving peer")
    c.launch(0, "--election-timeout=3000").await_line("now serving peer")
    c.launch(2, "--election-timeout=3000")
    check(c.get(2) == ACCOUNT, "a sound member has got the wrong value")


@scenario
def a_leader_that_may_be_wrong_hands_over(c: FilledCluster) -> None:
    c.start()
    c.servers[2].stop()
    restart_with(c, 1, lambda: spoil_without_checksums(c, 1))
    c.await_finding("data-differs", "unknown which is right")
    retry("m1 knows it", lambda: c.servers[1].logged("the data differs"))
    for number in range(60):
        c.put(0, "late", str(number))
    c.attempt(*c.command("move-leader", c.id_of(1), at=[0]))
    c.servers[2].start()
    check(c.get(2) == ACCOUNT, "a sound member has got the wrong value")
    c.await_finding("data-differs", "m1 differs from that of the majority")


@scenario
def a_leader_of_etcd_that_differs_overwrites_no_verified_database(c: FilledCluster) -> None:
    # The autopilot would take the leadership from etcd.
    c.leave_out(Part.AUTOPILOT)
    for member in range(3):
        c.launch(member, programs=c.etcd if member == 2 else None)
    c.fill()
    restart_with(c, 2, lambda: flip(c.db(2), ACCOUNT))
    c.servers[2].ready()
    c.ctl("compact", "--physical", c.status(0)["header"]["revision"], at=[2])
    for member in (0, 1):
        c.await_metric(member, "quorate_data_differing_members", 1)
    c.servers[1].stop()
    for number in range(60):
        c.put(0, "late", str(number))
    c.move_leader(2, at=[0, 2])
    c.servers[1].start()
    retry("m1 refuses or catches up", lambda: c.servers[1].logged("differs from that of a verified member|ready to serve"))
    c.move_leader(0, at=[0, 2])
    check(c.get(1) == ACCOUNT, "a sound member has got the wrong value")


@scenario
def recover_compares_the_directories_of_etcd(c: FilledCluster) -> None:
    for member in range(3):
        c.launch(member, programs=c.etcd)
    c.fill()
    c.kill(0)
    c.kill(1)
    c.kill(2)
    dirs = [c.servers[member].dir for member in range(3)]
    report = c.etcdutl("recover", *dirs, "--dry-run")
    check("confirm" not in report and "differs" not in report, report)
    chosen = next(member for member in range(3) if f"m{member} has the most" in report)
    check("neither checksums nor another source" in c.etcdutl("recover", dirs[chosen], "--dry-run"), "no warning")
    flip(c.db((chosen + 1) % 3), ACCOUNT)
    check("which differs from" in c.etcdutl("recover", *dirs, "--dry-run"), "the minority is not named")
    copy = shutil.copytree(dirs[chosen], c.folder / "copy")
    tie = c.etcdutl("recover", dirs[chosen], copy, dirs[(chosen + 1) % 3], "--dry-run", status=1)
    check("the sources have different data" in tie, "a copy has had a vote of its own")
    flip(c.db((chosen + 2) % 3), ACCOUNT)
    check("the sources have different data" in c.etcdutl("recover", *dirs, "--dry-run", status=1), "it has guessed")


@scenario
def recover_compares_the_databases_that_stand_in_for_a_lost_one(c: FilledCluster) -> None:
    c.start(size=1)
    for words in ["role", "add", "reader"], ["role", "grant-permission", "reader", "read", "permitted-key"]:
        c.ctl(*words)
    c.commit(0)
    c.wipe(0)
    c.size = 3
    for member in range(3):
        c.restore(member, "commit.db")
        c.launch(member, "--snapshot-count=100000")
    c.put(0, "early")
    for member in (1, 2):
        c.commit(member)
    c.servers[2].stop()
    c.put(0, "late")
    c.kill(0)
    c.kill(1)
    c.db(0).unlink()
    for member in (1, 2):
        (c.servers[member].dir / "member/checksums").unlink()
    dirs = [c.servers[member].dir for member in range(3)]
    check("confirm" not in c.etcdutl("recover", *dirs, "--dry-run"), "equal databases have not confirmed each other")
    flip(c.db(1), "permitted-key")
    check("which differs from" in c.etcdutl("recover", *dirs, "--dry-run", status=1), "a wrong permission is not found")


@scenario
def recover_compares_an_unverified_member_with_its_archive(c: FilledCluster) -> None:
    c.start(size=1)
    c.wipe(0)
    c.restore(0, "commit.db")
    sources: list[Word] = [c.servers[0].dir, "--archive", c.folder / "archive", *c.archive_key_flags()]
    c.launch(0, f"--archive-to={c.folder}/archive").ready()
    c.ctl("archive", "status", "--wait=100s")
    c.put(0, "late", "yes")
    c.servers[0].stop()
    check("confirm" not in c.etcdutl("recover", *sources, "--dry-run"), "the archive has not confirmed a sound database")
    spoil_without_checksums(c, 0)
    check("snap/db away" in c.etcdutl("recover", *sources, "--dry-run", status=1), "no way on is named")
    c.db(0).unlink()
    c.recover(*sources)
    check((c.get(5), c.get(5, "late")) == (ACCOUNT, "yes"), "a value is wrong")
