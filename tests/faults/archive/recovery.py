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
from cluster import Server
from context import BUMP, Context
from harness import NETWORK_ERRORS, TIMEOUT_SECS, Word, check, encoded, retry
from history import History
from processes import Json, ask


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
    done = subprocess.run(command, stdin=theirs, capture_output=True, env=context.sandbox.variables, timeout=TIMEOUT_SECS, check=False)
    os.close(ours)
    os.close(theirs)
    return done.returncode


def directories(context: Context, program: Path) -> str:
    """One follower falls behind. The other one then has every write in its log."""
    sandbox = context.sandbox
    command = (context.etcdutl, "recover")
    sandbox.found([(program, ["--snapshot-count", 30])] * 3)
    history = History(sandbox, context.options.seed)
    retry("writes", lambda: history.settle() > 50)
    leader = sandbox.leader()
    behind, follower = (member for member in sandbox.members if member is not leader)
    behind.kill()
    missed = history.settle()
    retry("more writes", lambda: history.settle() > missed + 20)
    sandbox.refused("a member runs on it", *command, follower.dir, "--dry-run")
    history.stop()
    last = history.settle()
    follower.kill()
    leader.wipe()
    sources = (behind.dir, follower.dir)
    before = fingerprint(*sources)

    both, one = plan(context, *sources), plan(context, behind.dir)
    check((both["chosen"], both["revision"], both["may_lose_writes"]) == (str(follower.dir), last, False), f"wrong plan: {both}")
    check(one["revision"] < last and one["may_lose_writes"], f"wrong plan: {one}")
    sandbox.refused("--yes", *command, *sources, *context.new_cluster_flags())
    sandbox.refused("--skip-unreadable", *command, *sources, leader.dir, "--yes", *context.new_cluster_flags())
    sandbox.refused("inside", *command, *sources, "--yes", "--data-dir", behind.dir / "new")
    sandbox.refused("--initial-cluster-token", *command, *sources, "--yes", *sandbox.identity(sandbox.members.index(leader), range(3)))
    check(answer_prompt(context, "no\n", *sources) != 0 and not context.restored_dir.exists(), "it went on without consent")
    check(answer_prompt(context, "yes\n", *sources) == 0, "it ignored the consent")
    sandbox.refused("different clusters", *command, *sources, context.restored_dir, "--dry-run")
    shutil.rmtree(context.restored_dir)
    recover(context, history, last, *sources, leader.dir, "--skip-unreadable", "--keep-snapshot", "kept.db")
    sandbox.run(context.reference / "etcdutl", "snapshot", "restore", "kept.db", *context.new_cluster_flags())
    history.compare(context.read_restored(context.reference / "etcd")[0], last)
    check(fingerprint(*sources) == before, "a source was changed")
    return f"revision {last} from a follower"


def end_of_log(context: Context) -> str:
    """A write that is only in the leader's log, after its commit index, is kept. The log is in a directory of its own."""
    sandbox = context.sandbox
    sandbox.found([(context.etcd, ["--wal-dir", f"wal{number}"]) for number in range(2)])
    attempts = itertools.count()

    def strand_write() -> tuple[Server, str] | None:
        leader = sandbox.leader()
        value = f"stranded-{next(attempts)}"
        follower = next(member for member in sandbox.members if member is not leader)
        follower.freeze()
        with contextlib.suppress(*NETWORK_ERRORS):
            leader.call("kv/put", {"key": encoded("k"), "value": encoded(value)}, 2)
        if any(value.encode() in path.read_bytes() for path in (sandbox.folder / leader.words[-1]).glob("*.wal")):
            return leader, value
        # The leader stepped down before the write arrived.
        follower.process.send_signal(signal.SIGCONT)
        return None

    leader, value = retry("a write in the leader's log", strand_write)
    leader.kill()
    sandbox.refused("--source-wal-dir", context.etcdutl, "recover", leader.dir, "--dry-run")
    source: list[Word] = [leader.dir, "--source-wal-dir", f"{leader.dir}={leader.words[-1]}"]
    found = plan(context, *source)["sources"][0]
    check(found["last_index"] > found["commit_index"], f"the write counts as committed: {found}")
    sandbox.run(context.etcdutl, "recover", *source, "--yes", "--bump-revision", 0, *context.new_cluster_flags())
    keys, revision = context.read_restored()
    check((keys["k"][0], keys["k"][2]) == (value, revision), f"revision {revision} has {keys}")
    return f"entry {found['last_index']} is kept, {found['commit_index']} was committed"


def member_and_archive(context: Context) -> str:
    """An old directory, an archive, and a member that runs without a majority; each is chosen when it has the most."""
    sandbox = context.sandbox
    archive = Archive(context, "archive")
    sandbox.found([(context.etcd, ["--archive-to", "archive"])] * 3)
    history = History(sandbox, context.options.seed)
    old, lost, running = sandbox.members
    old.kill()
    archive.wait_for(history.settle() + 20)
    shutil.copytree(sandbox.folder / "archive", sandbox.folder / "earlier", ignore=shutil.ignore_patterns(".incoming"))
    archived = Archive(context, "earlier").revisions()[1]
    retry("more writes", lambda: history.settle() > archived)
    history.stop()
    last = history.settle()
    ask(running, "kv/range", {"key": "AA=="})
    lost.wipe()
    retry("the loss of the leader", lambda: "leader" not in ask(running, "maintenance/status", {}))

    endpoint = running.client.removeprefix("http://")
    files: list[Word] = [old.dir, "--archive", "earlier", *sandbox.archive_key_flags()]
    member = ["--endpoints", endpoint, *sandbox.tls_flags()]
    check(plan(context, *files, *member)["chosen"] == endpoint, "the member has the most")
    recover(context, history, last, *files, *member)
    recover(context, history, archived, *files)
    return f"revision {last} from the member, {archived} from the archive"
