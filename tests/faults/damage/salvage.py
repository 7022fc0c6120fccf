"""Scenarios in which no other member can repair the damage. `recover` must save what is intact, and say what is lost."""

import base64
import hashlib
import json
import os
import shutil
from collections.abc import Callable
from pathlib import Path

from filled import ACCOUNT, PAGE_BYTES, FilledCluster, offsets_of, overwrite, smudge
from harness import check, encoded, eventually
from production import Part
from scenarios import scenario

SIBLING = "value-29-" + "x" * 1500


def start_with_a_short_log(c: FilledCluster) -> None:
    """The log of a restored member lacks the earlier writes, like any old one."""
    c.start(size=1)
    c.wipe(0)
    c.restore(0, "commit.db")
    c.launch(0).ready()


def zero_page_without_checksums(data_dir: Path, text: str) -> None:
    (data_dir / "member/checksums").unlink()
    for offset in offsets_of(data_dir / "member/snap/db", text):
        overwrite(data_dir / "member/snap/db", offset // PAGE_BYTES * PAGE_BYTES, bytes(PAGE_BYTES))


def fingerprint(folder: Path) -> dict[Path, bytes]:
    return {path: hashlib.sha1(path.read_bytes()).digest() if path.is_file() else b"" for path in folder.rglob("*")}


@scenario
def damage_in_an_obsolete_value_stops_nothing(c: FilledCluster) -> None:
    start_with_a_short_log(c)
    c.put(0, "account", "newer")
    c.servers[0].stop()
    smudge(c.db(0), ACCOUNT)
    key_index = c.servers[0].dir / "member/key-index"
    key_index.unlink()
    c.launch(0).ready()
    c.expect_unavailable(0, "kv/range", key=encoded("account"), revision=c.account_revision)
    c.ctl("compact", "--physical", c.status(0)["header"]["revision"])
    c.commit(0)
    check(b"?" * len(ACCOUNT) not in (c.folder / "commit.db").read_bytes(), "the snapshot has the damaged value")
    c.ctl("defrag")
    c.kill(0)
    key_index.unlink()
    c.launch(0).ready()
    check((c.get(0), c.get(0, "key/29")) == ("newer", SIBLING), "a value is wrong")
    c.expect_no_findings()


@scenario
def recover_saves_what_is_intact_and_lists_the_rest(c: FilledCluster) -> None:
    c.start(size=1)
    revision = c.put(0, "account", "the-newest-value")
    for number in range(8):
        c.put(0, f"filler/{number}", "x" * 1500)
    c.commit(0)
    c.wipe(0)
    c.restore(0, "commit.db")
    c.launch(0).ready()
    for number in range(24):
        c.put(0, f"logged/{number}", f"logged-{number:02}-" + "x" * 1000)
    c.servers[0].stop()
    smudge(c.db(0), "the-newest-value")
    for offset in offsets_of(c.db(0), "logged-12-"):
        overwrite(c.db(0), offset // PAGE_BYTES * PAGE_BYTES, bytes(PAGE_BYTES))
    source = c.servers[0].dir
    before = fingerprint(source)
    report = c.etcdutl("recover", source, "--dry-run", status=1)
    check(report.count("Lost") == 1 and "--skip-unreadable" in report and "No acknowledged" not in report, report)
    c.recover(source, "--skip-unreadable", says=f'Lost key: "account", last written at revision {revision}.')
    check("kvs" not in c.call(5, "kv/range", key=encoded("account")), "an older value has come back")
    check((c.get(5, "filler/0"), c.get(5, "logged/12")) == ("x" * 1500, "logged-12-" + "x" * 1000), "an intact value is lost")
    check(fingerprint(source) == before, "the source was changed")


@scenario
def recover_needs_neither_the_meta_pages_nor_the_list_of_buckets(c: FilledCluster) -> None:
    start_with_a_short_log(c)
    c.servers[0].stop()
    source = c.servers[0].dir
    old = shutil.copytree(source, c.folder / "old")
    c.launch(0, "--snapshot-count=100000").ready()
    c.put(0, "account", "only-in-the-log")
    c.servers[0].stop()
    shutil.rmtree(old / "member/wal")
    shutil.copytree(source / "member/wal", old / "member/wal")
    db = old / "member/snap/db"
    content = db.read_bytes()
    overwrite(db, 0, bytes(2 * PAGE_BYTES))
    report = c.etcdutl("recover", old, "--dry-run", "--skip-unreadable")
    check("Lost" not in report, report)
    for meta in 0, PAGE_BYTES:
        overwrite(db, int.from_bytes(content[meta + 32 : meta + 40], "little") * PAGE_BYTES, bytes(PAGE_BYTES))
    c.recover(old, "--skip-unreadable", says='Lost: a part of the bucket "auth"')
    check((c.get(5), c.get(5, "key/29")) == ("only-in-the-log", SIBLING), "an intact value is lost")


@scenario
def recover_needs_no_ids_in_the_log_of_its_only_source(c: FilledCluster) -> None:
    start_with_a_short_log(c)
    c.put(0, "account", "newer")
    c.servers[0].stop()
    for segment in c.segments(0):
        overwrite(segment, 0, bytes(512))
    c.recover(c.servers[0].dir, "--skip-unreadable", says="only what is intact in it counts")
    check((c.get(5), c.get(5, "key/29")) == ("newer", SIBLING), "an intact value is lost")


@scenario
def recover_applies_the_entries_behind_a_hole(c: FilledCluster) -> None:
    start_with_a_short_log(c)
    c.servers[0].stop()
    old = shutil.copytree(c.servers[0].dir, c.folder / "old")
    c.launch(0, "--snapshot-count=100000").ready()
    for key in "before", "within", "behind":
        c.put(0, key, f"{key}-the-hole")
    compare = [{"key": encoded("within"), "target": "VERSION", "result": "EQUAL", "version": 1}]
    c.call(0, "kv/txn", compare=compare, success=[{"request_put": {"key": encoded("depends"), "value": encoded("yes")}}])
    c.servers[0].stop()
    shutil.rmtree(old / "member/wal")
    smudge(c.segments(0)[-1], "within-the-hole")
    shutil.copytree(c.segments(0)[-1].parent, old / "member/wal")
    done = c.attempt("etcdutl", "recover", old, "--dry-run", "--skip-unreadable", "-w", "json")
    lost = json.loads(done.stdout)["lost"]
    check([last - first for first, last in lost["entries"]] == [0], lost)
    check([base64.b64decode(key) for key in lost["uncertain_keys"]] == [b"depends"], lost)
    c.recover(old, "--skip-unreadable", says="Lost writes")
    check([c.get(5, key) for key in ("before", "within", "behind")] == ["before-the-hole", "", "behind-the-hole"], "a write is wrong")


@scenario
def recover_does_not_take_an_older_log_for_all_of_a_damaged_database(c: FilledCluster) -> None:
    c.start(size=1)
    source = c.servers[0].dir
    old = shutil.copytree(source / "member/wal", c.folder / "old")
    for key in "damaged", "intact":
        c.put(0, key, f"{key}-after-the-copy-" + "x" * 1500)
    c.servers[0].stop()
    shutil.rmtree(source / "member/wal")
    shutil.copytree(old, source / "member/wal")
    smudge(c.db(0), "damaged-after-the-copy")
    spoilers: dict[str, Callable[[Path], object]] = {
        "cut": lambda copy: os.truncate(copy / "member/snap/db", PAGE_BYTES),
        "unchecked": lambda copy: zero_page_without_checksums(copy, "intact-after"),
        "unchanged": lambda _: None,
    }
    for name, spoil in spoilers.items():
        copy = Path(shutil.copytree(source, c.folder / name))
        spoil(copy)
        report = c.attempt("etcdutl", "recover", copy, "--dry-run")
        check("No acknowledged" not in report.stdout and (report.returncode or "May be lost" in report.stdout), report)
    c.recover(source, "--skip-unreadable", says='Lost key: "damaged"')
    check(c.get(5, "intact") == "intact-after-the-copy-" + "x" * 1500, "an intact value is lost")


@scenario
def recover_saves_a_log_without_its_database(c: FilledCluster) -> None:
    start_with_a_short_log(c)
    c.put(0, "logged", "after the restore")
    c.servers[0].stop()
    c.db(0).unlink()
    c.recover(c.servers[0].dir, "--skip-unreadable", says="Lost revisions: 1 and later ones in the database")
    check((c.get(5, "logged"), c.get(5)) == ("after the restore", ""), "the data is not that of the log")


@scenario
def recover_saves_a_damaged_database_without_its_log(c: FilledCluster) -> None:
    c.start(size=1)
    c.servers[0].stop()
    shutil.rmtree(c.servers[0].dir / "member/wal")
    smudge(c.db(0), ACCOUNT)
    c.recover(c.servers[0].dir, "--skip-unreadable", says='Lost key: "account"')
    check(c.get(5, "key/29") == SIBLING, "an intact value is lost")


@scenario
def recover_refuses_histories_that_have_parted(c: FilledCluster) -> None:
    """Both have the same term and revision at each index, and one has saved snapshots since."""
    c.start(size=1)
    c.servers[0].stop()
    source = c.servers[0].dir
    before = shutil.copytree(source, c.folder / "before")
    for side, writes in ("one", 1), ("other", 45):
        c.launch(0).ready()
        for _ in range(writes):
            c.put(0, "side", side)
        c.servers[0].stop()
        source.rename(c.folder / side)
        shutil.copytree(before, source)
    report = c.etcdutl("recover", c.folder / "one", c.folder / "other", "--dry-run", status=1)
    check("different histories" in report, report)


@scenario
def recover_knows_what_the_members_know_by_any_path(c: FilledCluster) -> None:
    c.start(size=1)
    shutil.copy(c.folder / "commit.db", c.folder / "old.db")
    c.put(0, "account", "only-at-m2")
    c.commit(0)
    c.wipe(0)
    c.size = 3
    for member, file in enumerate(["old.db", "old.db", "commit.db"]):
        c.restore(member, file)
        c.launch(member)
    dirs = [c.servers[member].dir for member in range(3)]
    eventually("m2 knows that it differs", (dirs[2] / "member/differs").exists)
    for member in range(3):
        c.servers[member].stop()
    (c.folder / "link").symlink_to(c.db(2))
    for third in dirs[2], c.folder / "link":
        report = c.etcdutl("recover", dirs[0], dirs[1], third, "--dry-run")
        check("No acknowledged write is lost" not in report and f"differ from others: {third}." in report, report)

    kept = dirs[0] / "replaced-1"
    kept.mkdir()
    shutil.copy(c.db(0), kept)
    shutil.copy(dirs[0] / "member/checksums", kept)
    smudge(kept / "db", ACCOUNT)
    check('Lost key: "account"' in c.etcdutl("recover", kept / "db", "--dry-run", status=1), "the kept checksums are not used")

    report = c.etcdutl("recover", dirs[0], "--source-wal-dir", f"{dirs[0]}={dirs[1]}/member/wal", "--dry-run", "--skip-unreadable")
    check("has the log of another member" in report, report)


@scenario
def a_salvaged_cluster_still_has_root(c: FilledCluster) -> None:
    # The salvage alone must keep authentication on, and no certificate may stand in for the password.
    c.leave_out(Part.CLIENT_TLS, Part.USERS)
    c.start(size=1)
    for name in ["root", *(f"user-{number}-" + "x" * 100 for number in range(15))]:
        c.ctl("user", "add", f"{name}:secret")
    c.ctl("user", "grant-role", "root", "root")
    c.ctl("auth", "enable")
    c.ctl("--user=root:secret", "snapshot", "save", str(c.folder / "users.db"))
    # The log of a restored member lacks the users.
    c.wipe(0)
    c.restore(0, "users.db")
    c.launch(0).ready().stop()
    smudge(c.db(0), "user-0-")
    server = c.recover(c.servers[0].dir, "--skip-unreadable", says="Lost: the password of root")
    check("Authentication Status: true" in server.ctl(c.ours, "auth", "status"), "authentication is off")
    refusal = c.attempt(*c.command("--user=root:", "get", "account", at=[5]))
    check(refusal.returncode and b"\n\x04root\x1a\x04root" in c.db(5).read_bytes(), "root is open, or missing")


@scenario
def a_salvage_does_not_open_a_protected_cluster(c: FilledCluster) -> None:
    # The salvage alone must keep authentication on, and no certificate may stand in for the password.
    c.leave_out(Part.CLIENT_TLS, Part.USERS)
    c.start(size=1)
    root = c.enable_auth()
    c.ctl(root, "snapshot", "save", str(c.folder / "users.db"))
    # Only the database of a restored member knows that authentication is on.
    c.wipe(0)
    c.restore(0, "users.db")
    c.launch(0).ready()
    c.ctl(root, "put", "logged", "private")
    c.servers[0].stop()
    c.db(0).unlink()
    c.recover(c.servers[0].dir, "--skip-unreadable", says="Lost: whether authentication was on. It is on")
    refusal = c.attempt(*c.command("get", "logged", at=[5]))
    check("user name is empty" in refusal.stderr and b"private" in c.db(5).read_bytes(), f"the key is open, or missing: {refusal}")


@scenario
def recover_takes_members_that_were_founded_by_different_programs(c: FilledCluster) -> None:
    c.size = 2
    for member, programs in enumerate([c.ours, c.etcd]):
        c.launch(member, programs=programs)
    c.put(0, "key")
    check(c.get(1, "key") == "x", "m1 lacks the key")
    for member in (0, 1):
        c.kill(member)
    c.etcdutl("recover", c.servers[0].dir, c.servers[1].dir, "--dry-run")
