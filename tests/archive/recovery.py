"""`etcdutl recover` on what is left of real clusters."""

import contextlib
import hashlib
import itertools
import json
import os
import pty
import shutil
import signal
import subprocess
from pathlib import Path

from archiving import Archive
from cluster import Cluster, Json, Member, call
from context import BUMP, Context
from harness import TIMEOUT_SECS, Failed, Word
from history import History, encoded
from processes import NETWORK_ERRORS, check, eventually


def fingerprint(*folders: Path) -> dict[Path, bytes]:
    return {path: hashlib.sha1(path.read_bytes()).digest() if path.is_file() else b"" for folder in folders for path in folder.rglob("*")}


def plan(context: Context, *words: Word) -> Json:
    return json.loads(context.sandbox.run(context.etcdutl, "recover", *words, "--dry-run", "-w", "json"))


def recover(context: Context, history: History, revision: int, *words: Word) -> None:
    context.sandbox.run(context.etcdutl, "recover", *words, "--yes", *context.new_cluster_flags())
    keys, restored = context.read_restored()
    check(restored >= revision + BUMP, f"{words} give revision {restored} after {revision}")
    history.compare(keys, revision)


def answer_prompt(context: Context, answer: str, *words: Word) -> int:
    ours, theirs = pty.openpty()
    os.write(ours, answer.encode())
    command = [str(word) for word in (context.etcdutl, "recover", *words, *context.new_cluster_flags())]
    code = subprocess.run(command, stdin=theirs, capture_output=True, env=context.sandbox.variables, timeout=TIMEOUT_SECS).returncode
    os.close(ours)
    os.close(theirs)
    return code


def directories(context: Context, program: Path) -> str:
    """One follower falls behind. The other one then has every write in its log."""
    sandbox, command = context.sandbox, (context.etcdutl, "recover")
    cluster = Cluster(sandbox, [(program, ["--snapshot-count", 30])] * 3)
    history = History(cluster, context.options.seed)
    eventually("writes", lambda: history.settle() > 50)
    leader = cluster.leader()
    behind, follower = (member for member in cluster.members if member is not leader)
    behind.kill()
    missed = history.settle()
    eventually("more writes", lambda: history.settle() > missed + 20)
    sandbox.refused("a member runs on it", *command, follower.data_dir, "--dry-run")
    history.stop()
    last = history.settle()
    follower.kill()
    leader.destroy()
    sources = (behind.data_dir, follower.data_dir)
    before = fingerprint(*sources)

    both, one = plan(context, *sources), plan(context, behind.data_dir)
    check((both["chosen"], both["revision"], both["may_lose_writes"]) == (str(follower.data_dir), last, False), f"wrong plan: {both}")
    check(one["revision"] < last and one["may_lose_writes"], f"wrong plan: {one}")
    sandbox.refused("--yes", *command, *sources, *context.new_cluster_flags())
    sandbox.refused("--skip-unreadable", *command, *sources, leader.data_dir, "--yes", *context.new_cluster_flags())
    sandbox.refused("inside", *command, *sources, "--yes", "--data-dir", behind.data_dir / "new")
    sandbox.refused("--initial-cluster-token", *command, *sources, "--yes", *leader.identity(), *leader.flags[:2])
    check(answer_prompt(context, "no\n", *sources) != 0 and not context.restored.data_dir.exists(), "it went on without consent")
    check(answer_prompt(context, "yes\n", *sources) == 0, "it ignored the consent")
    sandbox.refused("different clusters", *command, *sources, context.restored.data_dir, "--dry-run")
    shutil.rmtree(context.restored.data_dir)
    recover(context, history, last, *sources, leader.data_dir, "--skip-unreadable", "--keep-snapshot", "kept.db")
    sandbox.run(context.reference / "etcdutl", "snapshot", "restore", "kept.db", *context.new_cluster_flags())
    history.compare(context.read_restored(context.reference / "etcd")[0], last)
    check(fingerprint(*sources) == before, "a source was changed")
    return f"revision {last} from a follower"


def end_of_log(context: Context) -> str:
    """A write that is only in the leader's log, after its commit index, is kept. The log is in a directory of its own."""
    cluster = Cluster(context.sandbox, [(context.etcd, ["--wal-dir", f"wal{number}"]) for number in range(2)])
    attempts = itertools.count()

    def strand_write() -> tuple[Member, str] | None:
        leader, value = cluster.leader(), f"stranded-{next(attempts)}"
        follower = next(member for member in cluster.members if member is not leader)
        follower.process.send_signal(signal.SIGSTOP)
        os.waitpid(follower.process.pid, os.WUNTRACED)
        with contextlib.suppress(Failed, *NETWORK_ERRORS):
            call(leader.port, "kv/put", {"key": encoded("k"), "value": encoded(value)}, 2)
        if any(value.encode() in path.read_bytes() for path in (context.sandbox.directory / str(leader.flags[-1])).glob("*.wal")):
            return leader, value
        # The leader stepped down before the write arrived.
        follower.process.send_signal(signal.SIGCONT)
        return None

    leader, value = eventually("a write in the leader's log", strand_write)
    leader.kill()
    context.sandbox.refused("--source-wal-dir", context.etcdutl, "recover", leader.data_dir, "--dry-run")
    source: list[Word] = [leader.data_dir, "--source-wal-dir", f"{leader.data_dir}={leader.flags[-1]}"]
    found = plan(context, *source)["sources"][0]
    check(found["last_index"] > found["commit_index"], f"the write counts as committed: {found}")
    context.sandbox.run(context.etcdutl, "recover", *source, "--yes", "--bump-revision", 0, *context.new_cluster_flags())
    keys, revision = context.read_restored()
    check((keys["k"][0], keys["k"][2]) == (value, revision), f"revision {revision} has {keys}")
    return f"entry {found['last_index']} is kept, {found['commit_index']} was committed"


def member_and_archive(context: Context) -> str:
    """An old directory, an archive, and a member that runs without a majority; each is chosen when it has the most."""
    sandbox, archive = context.sandbox, Archive(context, "archive")
    cluster = Cluster(sandbox, [(context.etcd, ["--archive-to", "archive"])] * 3)
    history = History(cluster, context.options.seed)
    old, lost, running = cluster.members
    old.kill()
    archive.wait_for(history.settle() + 20)
    shutil.copytree(sandbox.directory / "archive", sandbox.directory / "earlier", ignore=shutil.ignore_patterns(".incoming"))
    archived = Archive(context, "earlier").revisions()[1]
    eventually("more writes", lambda: history.settle() > archived)
    history.stop()
    last = history.settle()
    running.call("kv/range", {"key": "AA=="})
    lost.destroy()
    eventually("the loss of the leader", lambda: "leader" not in running.call("maintenance/status", {}))

    endpoint = f"127.0.0.1:{running.port}"
    check(plan(context, old.data_dir, "--archive", "earlier", "--endpoints", endpoint)["chosen"] == endpoint, "the member has the most")
    recover(context, history, last, old.data_dir, "--archive", "earlier", "--endpoints", endpoint)
    recover(context, history, archived, old.data_dir, "--archive", "earlier")
    return f"revision {last} from the member, {archived} from the archive"
