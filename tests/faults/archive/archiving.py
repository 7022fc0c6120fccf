"""Clusters that archive under faults, are destroyed, and are restored."""

import datetime
import json
import random
import time
from collections.abc import Callable
from pathlib import Path

import stores
from context import BUMP, Context
from harness import CACHE, Word, check, retry
from history import History
from processes import Sandbox, ask
from production import Part
from proxy import FAULTS, Proxy

LAG_SECS_MAX = 10
FAULT_SHARE = 0.15

StartStore = Callable[[Sandbox, Path, int], stores.Store]


class Archive:
    def __init__(self, context: Context, url: str, *key_flags: Word) -> None:
        self.context, self.arguments = context, [url, *(key_flags or context.sandbox.archive_key_flags())]

    def run(self, command: str, *words: Word) -> str:
        return self.context.sandbox.run(self.context.etcdutl, "archive", command, *self.arguments, *words)

    def revisions(self) -> tuple[int, int]:
        """The oldest and the newest that can be restored."""
        listing = json.loads(self.run("list", "-w", "json"))
        return listing["oldest"]["revision"], listing["newest"]["revision"]

    def wait_for(self, revision: int) -> None:
        retry(f"revision {revision} in the archive", lambda: self.revisions()[1] >= revision)

    def restore(self, history: History, *words: Word) -> int:
        """Compares the restored state with the model, and returns its revision in the old cluster."""
        report = json.loads(self.run("restore", *self.context.new_cluster_flags(), *words, "-w", "json"))
        keys, revision = self.context.read_restored()
        old_revision = int(report["restored"]["revision"])
        check(revision >= old_revision + BUMP, f"the revision {revision} was not raised")
        # Each revision changes the key `write`, so this also proves the reported revision.
        history.compare(keys, old_revision)
        return old_revision


def change_leader(sandbox: Sandbox, times: int, choose: random.Random) -> None:
    for turn in range(times):
        if turn % 2:
            leader = sandbox.leader()
            sandbox.move_leader(choose.choice([number for number, member in enumerate(sandbox.members) if member is not leader]))
        else:
            sandbox.kill_leader()
        # Some leaders get the time to write, others are replaced while they take over.
        time.sleep(choose.choice([0, 0.5, 2]))


def suffer_every_fault(proxy: Proxy, share_afterwards: float) -> None:
    """Faults are drawn by lot, and a conflict needs a write. So no fixed time is sure to have them all."""
    proxy.fault_share = 0.5
    retry("every fault", lambda: all(proxy.seen[fault] for fault in FAULTS))
    proxy.fault_share = share_afterwards


def disaster(context: Context, start_store: StartStore, changes: int, outage_secs: int, moments: int) -> str:
    sandbox = context.sandbox
    choose = random.Random(context.options.seed)
    store = start_store(sandbox, CACHE, context.options.seed)
    sandbox.run(context.etcdutl, "archive", "keygen", "key")
    archive = Archive(context, store.url, "--key-file", "key")
    flags = ["--archive-to", store.url, "--archive-key-file", "key", "--archive-snapshot-interval", "20s"]
    sandbox.found([(context.etcd, flags)] * 3)
    history = History(sandbox, context.options.seed)
    archive.wait_for(history.first_revision)
    begin = time.time()
    store.proxy.fault_share = FAULT_SHARE

    change_leader(sandbox, changes - changes // 3, choose)
    suffer_every_fault(store.proxy, share_afterwards=FAULT_SHARE)
    ask(sandbox.leader(), "kv/compaction", {"revision": history.settle()})
    outage_end = time.time() + outage_secs
    store.proxy.is_away = True
    change_leader(sandbox, changes // 3, choose)
    time.sleep(max(0, outage_end - time.time()))
    # Whichever member archives the changes of the outage has been killed since it applied them.
    for member in sandbox.members:
        member.kill()
        member.start()
        sandbox.wait()
    store.proxy.is_away = False
    archive.wait_for(history.settle())

    # From here on the store is healthy, so the archive must keep up.
    store.proxy.fault_share = 0
    time.sleep(LAG_SECS_MAX + 2)
    history.stop()
    last = history.settle()
    end = time.time()
    sandbox.destroy()

    store.proxy.fault_share = FAULT_SHARE / 3
    newest = archive.restore(history)
    check(newest >= history.acknowledged_before(end - LAG_SECS_MAX), f"the archive ends at {newest} of {last} revisions")
    for _ in range(moments):
        restore_moment(archive, history, choose.uniform(begin, end))
        if choose.random() < 0.25:
            revision = choose.randint(history.acknowledged_before(begin), newest)
            check(archive.restore(history, "--to-revision", revision) == revision, f"another revision than {revision} was restored")
    archive.run("verify")
    check(store.proxy.seen["listing in pages"], "the archive had too few objects for a listing in pages")
    return f"{last} revisions, {newest} archived, {changes} changes of the leader, {moments} moments; {dict(store.proxy.seen)}"


def restore_moment(archive: Archive, history: History, moment: float) -> None:
    text = datetime.datetime.fromtimestamp(moment, datetime.UTC).isoformat()
    revision = archive.restore(history, "--to-time", text)
    expected = history.acknowledged_before(moment - LAG_SECS_MAX)
    check(revision >= expected, f"{text} gives revision {revision}, but {expected} was acknowledged {LAG_SECS_MAX} s before")
    later = [step for step in range(history.first_revision, revision + 1) if history.by_revision[step].sent > moment]
    check(not later, f"{text} gives revisions that were written later: {later[:5]}")


def retention(context: Context, start_store: StartStore) -> str:
    """After a time of faults, old objects are deleted; what is left restores. Wrong settings are named."""
    sandbox = context.sandbox
    store = start_store(sandbox, CACHE, context.options.seed)
    archive = Archive(context, store.url)
    flags = ["--archive-to", store.url, "--archive-snapshot-interval", "8s", "--archive-retention", "4s"]
    sandbox.found([(context.etcd, flags)])
    history = History(sandbox, context.options.seed)
    archive.wait_for(history.first_revision)
    first_newest = archive.revisions()[1]
    suffer_every_fault(store.proxy, share_afterwards=0)
    retry("the retention", lambda: archive.revisions()[0] > first_newest)
    history.stop()
    last = history.settle()
    archive.wait_for(last)
    sandbox.destroy()
    archive.run("verify")
    oldest = archive.revisions()[0]
    check(archive.restore(history, "--to-revision", oldest) == oldest, "the oldest revision was not restored")
    check(archive.restore(history) == last, "the newest revision was not restored")
    sandbox.refused(store.no_bucket, context.etcdutl, "archive", "list", store.url.replace(stores.BUCKET, "missing"))
    sandbox.refused("403 Forbidden", context.etcdutl, "archive", "list", store.url, **{store.secret_variable: "d3Jvbmc="})
    return f"revisions {oldest} to {last} are left"


def over_tls(context: Context) -> str:
    """A store is used only if its certificate is trusted."""
    sandbox = context.sandbox
    url = stores.minio_with_tls(sandbox, CACHE)
    sandbox.refused("certificate", context.etcdutl, "archive", "list", url)
    sandbox.variables["SSL_CERT_FILE"] = "ca.pem"
    archive = Archive(context, url)
    sandbox.found([(context.etcd, ["--archive-to", url])])
    history = History(sandbox, context.options.seed)
    archive.wait_for(20)
    history.stop()
    last = history.settle()
    archive.wait_for(last)
    sandbox.destroy()
    check(archive.restore(history) == last, "the newest revision was not restored")
    return f"{last} revisions"


def etcd_leads(context: Context) -> str:
    """Each of our members archives in turn behind a leader of etcd, which then restores the plain snapshot file."""
    sandbox = context.sandbox
    # The autopilot would take the leadership from etcd.
    sandbox.leave_out(Part.AUTOPILOT)
    url = f"file://{sandbox.folder}/archive"
    archive = Archive(context, url)
    ours = (context.etcd, ["--archive-to", url])
    sandbox.found([(context.reference / "etcd", []), ours, ours])
    history = History(sandbox, context.options.seed)
    for away in sandbox.members[1:]:
        sandbox.move_leader(0)
        away.kill()
        archive.wait_for(history.settle() + 20)
        away.start()
        sandbox.wait()
    history.stop()
    last = history.settle()
    archive.wait_for(last)
    sandbox.destroy()
    archive.run("verify")
    archive.run("restore", "--to-revision", last, "--snapshot-file", "plain.db", "--bump-revision", 0)
    sandbox.run(context.reference / "etcdutl", "snapshot", "restore", "plain.db", *context.new_cluster_flags())
    keys, revision = context.read_restored(context.reference / "etcd")
    check(revision == last, f"etcd restored revision {revision}, not {last}")
    history.compare(keys, last)
    return f"{last} revisions"
