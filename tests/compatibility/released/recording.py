"""Makes the recording of a release in a folder, and checks a build against one. README.md lists its files."""

import json
import shutil
import signal
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import cluster_directory
from cluster import Server
from harness import Failed, Word, eventually
from programs import Programs, metrics

ROOT = "--user=root:secret"
COMPACTED_REVISION = 30
OLD_REVISION = 60
EXPORTS = ("export.yaml", "export.json", "export.jsonl", "export/")


def record(programs: Programs, folder: Path) -> None:
    programs.run("etcdutl", "archive", "keygen", folder / "archive.key")
    with programs.server(folder / "stopped", *_archive_and_audit_flags(folder)) as server:
        _fill(programs)
        _wait_for_archive(programs)
        facts = {"limits": _limits(programs), "contents": _contents(programs), "surface": sorted(_surface(programs, server))}
        facts["services"] = _services(programs)
        for name in EXPORTS:
            programs.ctl(ROOT, "export", "/app/", f"{folder}/{name}")
        programs.ctl(ROOT, "snapshot", "save", folder / "snapshot.db")
        # The files of a process that stands still are those that a kill would leave.
        server.freeze()
        shutil.copytree(folder / "stopped", folder / "killed")
        server.process.send_signal(signal.SIGCONT)
    cluster_directory.record(programs, folder / "cluster")
    (folder / "facts.json").write_text(json.dumps(facts))


def check(programs: Programs, folder: Path) -> list[str]:
    """Returns all broken promises. Changes the folder."""
    release = _Release(programs, folder)
    steps: dict[str, Callable[[], Iterator[str]]] = {"killed": release.killed, "snapshot.db": release.snapshot}
    if release.has_archive:
        steps |= {"archive": release.archive, "audit.log": release.audit_log}
    if "etcdutl init" in release.facts["surface"]:
        steps["cluster"] = lambda: cluster_directory.check(programs, folder / "cluster")
    # Last, because it adds to the archive and to the audit log.
    steps["stopped"] = release.stopped
    faults: list[str] = []
    for name, step in steps.items():
        try:
            faults.extend(f"{name}: {fault}" for fault in step())
        except Failed as failure:
            faults.append(f"{name}: {failure}")
    return faults


class _Release:
    """The checks of one recording. Each yields the differences that it finds."""

    def __init__(self, programs: Programs, folder: Path) -> None:
        self.programs = programs
        self.folder = folder
        self.facts = json.loads((folder / "facts.json").read_text())
        # The first release had no archive, no audit log and no limits.
        self.has_archive = "limits" in self.facts
        # Services, the autopilot's settings and exports came together.
        self.has_services = "services" in self.facts

    def killed(self) -> Iterator[str]:
        yield from self._open(self.folder / "killed")

    def snapshot(self) -> Iterator[str]:
        data = self.folder / "from-snapshot"
        self.programs.run("etcdutl", "snapshot", "restore", self.folder / "snapshot.db", "--bump-revision", 0, "--data-dir", data)
        yield from self._open(data)

    def archive(self) -> Iterator[str]:
        data = self.folder / "from-archive"
        self._read_archive("verify")
        self._read_archive("restore", "--bump-revision", 0, "--data-dir", data)
        yield from self._open(data)

    def audit_log(self) -> Iterator[str]:
        if self._verify_audit_log() == 0:
            yield "no line was read"

    def stopped(self) -> Iterator[str]:
        """An upgrade: the member goes on with the data, the archive and the audit log of the release."""
        flags = _archive_and_audit_flags(self.folder) if self.has_archive else []
        lines_before = self._verify_audit_log() if self.has_archive else 0
        with self.programs.server(self.folder / "stopped", *flags) as server:
            yield from self._compare_and_write()
            if self.has_services:
                yield from self._settings_and_exports()
            if self.has_archive:
                _wait_for_archive(self.programs)
            # Some metrics appear with the first compaction.
            self.programs.ctl(ROOT, "compaction", COMPACTED_REVISION + 1, "--physical")
            yield from (f"gone: {item}" for item in sorted(set(self.facts["surface"]) - _surface(self.programs, server)))
        if self.has_archive:
            self._read_archive("verify")
            if "after the upgrade" not in self._read_archive("get", "/new"):
                yield "the archive lacks the write after the upgrade"
            if self._verify_audit_log() <= lines_before:
                yield "the audit log has not grown"

    def _open(self, data: Path) -> Iterator[str]:
        with self.programs.server(data):
            yield from self._compare_and_write()

    def _compare_and_write(self) -> Iterator[str]:
        contents = _contents(self.programs)
        yield from (f"another answer for: {part}" for part, value in self.facts["contents"].items() if contents[part] != value)
        if self.has_archive and _limits(self.programs) != self.facts["limits"]:
            yield "another answer for: limits"
        if self.has_services and _services(self.programs) != self.facts["services"]:
            yield "another answer for: services"
        self.programs.ctl(ROOT, "put", "/new", "after the upgrade")

    def _settings_and_exports(self) -> Iterator[str]:
        status = json.loads(self.programs.ctl(ROOT, "autopilot", "status", "-w", "json"))
        if (status["paused"], status["size"]) != (True, 1):
            yield f"the autopilot has lost its settings: {status}"
        expected = self.programs.ctl(ROOT, "get", "--prefix", "/app/")
        for number, name in enumerate(EXPORTS):
            prefix = f"/imported-{number}/"
            self.programs.ctl(ROOT, "import", prefix, self.folder / name)
            if self.programs.ctl(ROOT, "get", "--prefix", prefix).replace(prefix, "/app/") != expected:
                yield f"{name} is imported with other keys or values"

    def _read_archive(self, command: str, *args: Word) -> str:
        url = f"file://{self.folder}/archive"
        return self.programs.run("etcdutl", "archive", command, url, *args, "--key-file", self.folder / "archive.key")

    def _verify_audit_log(self) -> int:
        """Returns the number of intact lines."""
        report = self.programs.run("etcdutl", "audit", "verify", self.folder / "audit.log")
        return sum(int(line.split()[0]) for line in report.splitlines() if " intact line" in line)


def _archive_and_audit_flags(folder: Path) -> list[Word]:
    return ["--archive-to", f"file://{folder}/archive", "--archive-key-file", folder / "archive.key", "--audit-log", folder / "audit.log"]


def _fill(programs: Programs) -> None:
    """Writes some of everything that is stored, and enough entries for raft snapshots."""
    for i in range(120):
        programs.ctl("put", f"/app/{i % 40}", f"value {i} 鍵")
    programs.ctl("put", "/large", stdin="0123456789" * 20_000)
    programs.ctl("del", "--prefix", "/app/1")
    lease = programs.ctl("lease", "grant", 900_000).split()[1]
    for line in (
        f"put /leased x --lease {lease}",
        f"compaction {COMPACTED_REVISION} --physical",
        "limit set quota /full/ --keys 1",
        "put /full/1 x",
        "service register web 192.0.2.1:80 --tag v2 --meta zone=a --weight 3",
        "autopilot set-size 1",
        "autopilot pause",
        "user add root:secret",
        "role add root",
        "user grant-role root root",
        "user add reader:other",
        "role add readers",
        "role grant-permission readers --prefix read /app/",
        "user grant-role reader readers",
        "auth enable",
    ):
        programs.ctl(*line.split())


def _contents(programs: Programs) -> dict[str, Any]:
    def keys(*flags: str) -> Any:
        return json.loads(programs.ctl(ROOT, "get", "", "--from-key", "-w", "json", *flags)).get("kvs")

    return {
        "keys": keys(),
        "history": keys(f"--rev={OLD_REVISION}"),
        "leases": programs.ctl(ROOT, "lease", "list"),
        "user": programs.ctl(ROOT, "user", "get", "reader"),
        "role": programs.ctl(ROOT, "role", "get", "readers"),
        "login": programs.ctl("--user=reader:other", "get", "/app/3"),
    }


def _limits(programs: Programs) -> Any:
    return json.loads(programs.ctl(ROOT, "limit", "list", "-w", "json"))


def _services(programs: Programs) -> Any:
    instances = json.loads(programs.ctl(ROOT, "service", "list", "-w", "json"))["instances"]
    return [{name: instance[name] for name in ("service", "id", "address", "port", "tags", "meta", "weight")} for instance in instances]


def _surface(programs: Programs, server: Server) -> set[str]:
    eventually("the first scrub has ended", lambda: "metric quorate_scrub_age_seconds gauge" in metrics(server))
    return programs.command_lines | metrics(server)


def _wait_for_archive(programs: Programs) -> None:
    programs.ctl(ROOT, "archive", "status", "--wait", "1m")
