"""A cluster with consoles, the means to harm it, and the checks of what it then reports."""

import json
import subprocess
import time
import urllib.error
from collections.abc import Callable, Mapping
from pathlib import Path

from cluster import Cluster, Finding, Server
from harness import NETWORK_ERRORS, Failed, Word, eventually, fetch, firewall
from http_client import HttpClient
from production import Part

EXIT_CODES = {"warning": 1, "critical": 2}


class DiagnosedCluster(Cluster):
    """The members are m1, m2 and so on, with their consoles at port offset 2. After `start`, m1 leads."""

    command_timeout = "5s"
    long_form_uses_production = True

    def __init__(self, ours: Path, is_long_form: bool, reference: Path) -> None:
        super().__init__(ours, is_long_form)
        self.reference = reference
        # Multiplies the time in which a fault must be named.
        self.slack = 1 if is_long_form else 4
        # Members whose console can't answer.
        self.without_console: set[int] = set()
        self.peer_urls: dict[int, str] = {}

    def peer_url(self, member: int) -> str:
        return self.peer_urls.get(member, super().peer_url(member))

    def default_endpoints(self) -> list[int]:
        return [1]

    def launch(self, member: int, *flags: Word, size: int = 3, programs: Path | None = None, before: str = "") -> Server:
        """`before` is a shell command that runs first, in a mount namespace. It may set `wrapper` to a command that runs the member.

        The group ID lets a firewall select the member.
        """
        script = f'{before}\nexec $wrapper setpriv --regid {self.port(member)} --clear-groups "$@"'
        in_namespace = ["unshare", "-m", "sh", "-ec", script, "sh"]
        own = [f"--initial-advertise-peer-urls={self.peer_url(member)}"]
        if programs:
            self.without_console.add(member)
        else:
            own.append(f"--listen-console-urls=http://127.0.0.1:{self.port(member, 2)}")
            self.without_console.discard(member)
        return self.add(member, (programs or self.ours) / "etcd", *own, *flags, among=range(1, size + 1), wrapper=in_namespace)

    def start(self, *flags: Word, size: int = 3, before: Mapping[int, str] | None = None, programs: Path | None = None) -> None:
        for member in range(1, size + 1):
            self.launch(member, *flags, size=size, before=(before or {}).get(member, ""), programs=programs)
        self.await_ready()
        self.move_leader(1)
        self.expect_nothing()

    def kill(self, member: int) -> None:
        super().kill(member)
        self.without_console.add(member)

    def revive(self, member: int) -> None:
        self.servers[member].start()
        self.without_console.discard(member)

    def restart(self, member: int, *flags: Word, programs: Path | None = None) -> None:
        self.servers[member].stop()
        self.launch(member, *flags, programs=programs).ready()

    def block(self, *links: tuple[int, int]) -> None:
        """Drops what the first member of each pair sends to the peer port of the second."""
        self.filter(*(f"group={self.port(source)} to-port={self.port(target, 1)}" for source, target in links))

    def filter(self, *rules: str, tracked: int | None = None) -> None:
        """Replaces the rules of this cluster's firewall. Later rules can select the connections that the `tracked` member opens."""
        options = [] if tracked is None else ["--track", str(self.port(tracked))]
        firewall(*options, "set", f"drill{self.number}", *rules)

    def unblock(self) -> None:
        firewall("remove", f"drill{self.number}")

    def listed_id(self, member: int) -> str:
        """Unlike `id_of`, it needs no answer from the member."""
        return next(line.split(",")[0] for line in self.ctl("member", "list").splitlines() if self.peer_url(member) in line)

    def doctor(self, member: int) -> list[Finding]:
        """Unlike `findings`, it keeps the default timeouts, and checks the exit code."""
        done = self.attempt("etcdctl", f"--endpoints={self.urls(member)}", *self.tls_flags(), *self.ctl_flags, "doctor", "-w", "json")
        if not done.stdout:
            raise Failed(f"doctor has no diagnosis: {done.stderr}")
        findings: list[Finding] = json.loads(done.stdout)["findings"]
        if done.returncode != max((EXIT_CODES[finding["level"]] for finding in findings), default=0):
            raise RuntimeError(f"doctor exits with {done.returncode} for {findings}")
        return findings

    def console(self, member: int) -> list[Finding]:
        def overview(token: str) -> str:
            headers = {"X-Quorate-Console": "1"} | ({"Authorization": token} if token else {})
            return fetch(f"http://127.0.0.1:{self.port(member, 2)}/api/overview", {}, headers)

        return list(json.loads(self._logged_in_client(member).with_token(overview))["diagnosis"]["findings"])

    def _logged_in_client(self, member: int) -> HttpClient:
        """A learner refuses logins, but accepts the tokens of a voter."""
        try:
            self.servers[member].http.token()
        except urllib.error.HTTPError as error:
            if "not supported for learner" not in error.read().decode():
                raise
            return self.servers[1].http
        return self.servers[member].http

    def curl(self, member: int, path: str, *flags: str) -> subprocess.CompletedProcess[str]:
        return self.attempt("curl", "-s", *self.tls_flags(), *flags, f"{self.servers[member].client}/{path}")

    def leave_out_client_security(self) -> None:
        """For a scenario with its own client certificates or users. Without root's certificate, every command would need a login."""
        self.leave_out(Part.CLIENT_TLS, Part.USERS)

    def await_all(self, what: str, is_right: Callable[[list[Finding]], bool], secs: float, asked: int) -> list[Finding]:
        """Waits until doctor, at the member `asked`, and then each console give a right report. Returns that of doctor."""
        deadline = time.monotonic() + secs

        def right(source: Callable[[int], list[Finding]], member: int) -> list[list[Finding]]:
            findings = source(member)
            if not is_right(findings):
                raise Failed(f"{source.__name__} of m{member} has {[(each['title'], each['evidence']) for each in findings]}")
            return [findings]

        def wait(source: Callable[[int], list[Finding]], member: int) -> list[Finding]:
            return eventually(what, lambda: right(source, member), round(deadline - time.monotonic(), 1), (Failed, *NETWORK_ERRORS))[0]

        findings = wait(self.doctor, asked)
        for member in sorted(self.servers.keys() - self.without_console):
            wait(self.console, member)
        return findings

    def expect(self, kind: str, words: str = "", secs: float = 15, asked: int = 1, in_metric: bool = True) -> Finding:
        """Returns the finding of this kind whose title or evidence has these words."""

        def is_it(finding: Finding) -> bool:
            return bool(finding["kind"] == kind and words in f"{finding['title']} {finding['evidence']}")

        began = time.monotonic()
        findings = self.await_all(f"{kind} is named", lambda found: any(map(is_it, found)), secs * self.slack, asked)
        self.figures.append(f"{kind} is named after {time.monotonic() - began:.1f} s")
        if in_metric:
            series = f'quorate_finding{{kind="{kind}"'
            eventually(f"the metric has {kind}", lambda: series in self.servers[asked].http.fetch("metrics"), secs * self.slack)
        return next(filter(is_it, findings))

    def expect_symptom(self, title: str, asked: int = 1) -> list[Finding]:
        """Returns all findings of the present, once one has this title, or names it as a consequence."""

        def has_it(findings: list[Finding]) -> bool:
            return any(title in f"{finding['title']} {finding['consequence']}" for finding in findings)

        return [each for each in self.await_all(f"{title} is named", has_it, 15 * self.slack, asked) if not each["past"]]

    def expect_nothing(self) -> None:
        """The fault that was just fixed may be reported as past."""
        self.await_all("nothing is reported", lambda findings: all(each["past"] for each in findings), 120, min(self.servers))
