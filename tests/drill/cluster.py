"""A cluster with consoles on ports of its own, the means to harm it, and the checks of what it then reports."""

import base64
import json
import os
import subprocess
import time
import urllib.request
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from harness import Failed, Server, Word, eventually

Finding = dict[str, Any]
EXIT_CODES = {"warning": 1, "critical": 2}


def fetch(url: str, body: object = None) -> bytes:
    data = None if body is None else json.dumps(body).encode()
    with urllib.request.urlopen(urllib.request.Request(url, data, {"X-Quorate-Console": "1"}), timeout=30) as response:
        return bytes(response.read())


def encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


class Cluster:
    """The members are m1, m2 and so on. After `start`, m1 leads."""

    def __init__(self, ours: Path, reference: Path, folder: Path, number: int, slack: float) -> None:
        """`slack` multiplies the time in which a fault must be named."""
        self.ours, self.reference, self.folder, self.number, self.slack = ours, reference, folder, number, slack
        self.members: dict[int, Server] = {}
        # Members whose console can't answer.
        self.without_console: set[int] = set()
        self.peer_urls: dict[int, str] = {}
        self.flags: list[str] = []
        self.cleanups: list[Callable[[], object]] = []
        self.slowest_secs = 0.0

    def port(self, member: int, offset: int = 0) -> int:
        """Clients at 0, peers at 1, the console at 2."""
        return 20000 + 100 * self.number + 10 * member + offset

    def peer_url(self, member: int) -> str:
        return self.peer_urls.get(member, f"http://127.0.0.1:{self.port(member, 1)}")

    def launch(self, member: int, *flags: Word, size: int = 3, programs: Path | None = None, before: str = "") -> Server:
        """`before` is a shell command that runs first, in a mount namespace. The group ID lets a firewall select the member."""
        script = self.folder / f"m{member}.sh"
        lines = ["#!/usr/bin/env -S unshare -m /bin/sh -e", before, f"exec setpriv --regid {self.port(member)} --clear-groups '{programs or self.ours}/etcd' \"$@\""]
        # A file can't be run while another thread's new process has inherited it open for writing.
        subprocess.run(["sh", "-c", 'cat >"$0" && chmod +x "$0"', script], input="\n".join(lines), text=True, check=True)
        cluster = ",".join(f"m{each}={self.peer_url(each)}" for each in range(1, size + 1))
        own = [f"--initial-advertise-peer-urls={self.peer_url(member)}", "--bcrypt-cost=4"]
        if programs:
            self.without_console.add(member)
        else:
            own.append(f"--listen-console-urls=http://127.0.0.1:{self.port(member, 2)}")
            self.without_console.discard(member)
        ports = self.port(member), self.port(member, 1)
        self.members[member] = Server(script, f"m{member}", self.folder, *ports, *own, *flags, cluster=cluster)
        return self.members[member]

    def start(self, *flags: Word, size: int = 3, before: Mapping[int, str] | None = None, programs: Path | None = None) -> None:
        for member in range(1, size + 1):
            self.launch(member, *flags, size=size, before=(before or {}).get(member, ""), programs=programs)
        for server in self.members.values():
            server.ready()
        everybody = ",".join(server.client for server in self.members.values())
        eventually("m1 leads", lambda: self.ctl("move-leader", self.id_of(1), endpoints=everybody), tolerated=(Failed,))
        self.expect_nothing()

    def kill(self, member: int) -> None:
        self.members[member].process.kill()
        self.members[member].process.wait()
        self.without_console.add(member)

    def revive(self, member: int) -> None:
        self.members[member].start()
        self.without_console.discard(member)

    def restart(self, member: int, *flags: Word, programs: Path | None = None) -> None:
        self.members[member].stop()
        self.launch(member, *flags, programs=programs).ready()

    def block(self, *links: tuple[int, int]) -> None:
        """Drops what the first member of each pair sends to the peer port of the second."""
        rules = "".join(f"meta skgid {self.port(source)} tcp dport {self.port(target, 1)} drop;" for source, target in links)
        table = f"table inet drill{self.number} {{ chain out {{ type filter hook output priority 0; {rules} }}; }}"
        subprocess.run(["nft", "-f", "-"], input=table, text=True, check=True)

    def unblock(self) -> None:
        subprocess.run(["nft", "delete", "table", "inet", f"drill{self.number}"], check=True)

    def run(self, words: list[str], text: str = "") -> subprocess.CompletedProcess[str]:
        variables = {"PATH": f"{self.ours}:{os.environ['PATH']}"}
        return subprocess.run(words, input=text, capture_output=True, text=True, env=variables, check=False, timeout=120)

    def ctl(self, *words: str, endpoints: str = "", text: str = "") -> str:
        done = self.run(["etcdctl", f"--endpoints={endpoints or self.members[1].client}", *self.flags, *words], text)
        if done.returncode:
            raise Failed(f"etcdctl {' '.join(words)}: {done.stderr[-300:]}")
        return done.stdout

    def id_of(self, member: int) -> str:
        return next(line.split(",")[0] for line in self.ctl("member", "list").splitlines() if self.peer_url(member) in line)

    def call(self, path: str, member: int = 1, **request: object) -> Any:
        return json.loads(fetch(f"{self.members[member].client}/v3/{path}", request))

    def doctor(self, member: int) -> list[Finding]:
        done = self.run(["etcdctl", f"--endpoints={self.members[member].client}", *self.flags, "doctor", "-w", "json"])
        if not done.stdout:
            raise Failed(f"doctor has no diagnosis: {done.stderr}")
        findings: list[Finding] = json.loads(done.stdout)["findings"]
        if done.returncode != max((EXIT_CODES[finding["level"]] for finding in findings), default=0):
            raise RuntimeError(f"doctor exits with {done.returncode} for {findings}")
        return findings

    def console(self, member: int) -> list[Finding]:
        return list(json.loads(fetch(f"http://127.0.0.1:{self.port(member, 2)}/api/overview", {}))["diagnosis"]["findings"])

    def await_all(self, what: str, is_right: Callable[[list[Finding]], bool], secs: float, asked: int) -> list[Finding]:
        """Waits until doctor, at the member `asked`, and then each console give a right report. Returns that of doctor."""
        deadline = time.monotonic() + secs

        def right(source: Callable[[int], list[Finding]], member: int) -> list[list[Finding]]:
            findings = source(member)
            if not is_right(findings):
                raise Failed(f"{source.__name__} of m{member} has {[(each['title'], each['evidence']) for each in findings]}")
            return [findings]

        def wait(source: Callable[[int], list[Finding]], member: int) -> list[Finding]:
            return eventually(what, lambda: right(source, member), round(deadline - time.monotonic(), 1), (Failed, OSError))[0]

        findings = wait(self.doctor, asked)
        for member in sorted(self.members.keys() - self.without_console):
            wait(self.console, member)
        return findings

    def expect(self, kind: str, words: str = "", secs: float = 15, asked: int = 1, in_metric: bool = True) -> Finding:
        """Returns the finding of this kind whose title or evidence has these words."""

        def is_it(finding: Finding) -> bool:
            return bool(finding["kind"] == kind and words in f"{finding['title']} {finding['evidence']}")

        began = time.monotonic()
        findings = self.await_all(f"{kind} is named", lambda found: any(map(is_it, found)), secs * self.slack, asked)
        self.slowest_secs = max(self.slowest_secs, time.monotonic() - began)
        if in_metric:
            series = f'quorate_finding{{kind="{kind}"'.encode()
            eventually(f"the metric has {kind}", lambda: series in fetch(f"{self.members[asked].client}/metrics"), secs * self.slack)
        return next(filter(is_it, findings))

    def follow(self, finding: Finding) -> None:
        """Runs the advised commands as they are printed."""
        if not finding["commands"]:
            raise Failed(f"{finding['kind']} advises no command")
        for command in finding["commands"]:
            done = self.run(["bash", "-c", command])
            if done.returncode:
                raise Failed(f"{command}: {done.stderr[-300:]}")

    def expect_nothing(self) -> None:
        self.await_all("nothing is reported", lambda findings: not findings, 120, min(self.members))

    def close(self) -> None:
        for server in self.members.values():
            server.process.kill()
            server.process.wait()
        for cleanup in self.cleanups:
            cleanup()
