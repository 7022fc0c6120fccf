"""Members of Quorate and etcd as local processes, for all suites in Python.

    with Cluster(ours) as cluster:
        for member in range(3):
            cluster.add(member, ours / "etcd", among=range(3))
        cluster.await_ready()
        cluster.ctl("put", "key", "value")

A suite with its own flags and checks derives a class from `Cluster`. runner.py runs many scenarios, each on a new cluster. Only a test
that needs a single member with a certain name or port starts a `Server` itself.

If that class sets `long_form_uses_production`, its long form runs in the configuration of production.py. A scenario's own flags take
precedence over that, and `leave_out` drops a part. In the short form, the methods for that configuration do nothing.

Ports are fixed, because `cargo xtask test` gives each suite its own network namespace.
"""

import itertools
import json
import os
import re
import shutil
import signal
import ssl
import subprocess
import tempfile
import threading
import urllib.error
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from harness import NETWORK_ERRORS, Failed, Word, attempt, check, eventually, output, retry
from http_client import HttpClient
from production import Part, Production

Finding = dict[str, Any]

_cluster_numbers = itertools.count()
_processes: list[subprocess.Popen[str]] = []
_interrupted = threading.Event()


class Cluster(ExitStack):
    """The members m0 to m9, with a temporary folder and 100 ports. Closing it kills its processes, and deletes the folder."""

    # These are for etcdctl and for the JSON gateway.
    command_timeout = "20s"
    call_timeout_secs = 30
    long_form_uses_production = False

    def __init__(self, ours: Path, is_long_form: bool = False, parent_folder: str | None = None) -> None:
        super().__init__()
        self.ours = ours
        self.is_long_form = is_long_form
        self.number = next(_cluster_numbers)
        self.folder = Path(self.enter_context(tempfile.TemporaryDirectory(prefix="quorate-", dir=parent_folder)))
        self.production = Production(ours, self.folder) if is_long_form and self.long_form_uses_production else None
        self._choose_schemes()
        # The environment of members, and of what `spawn` starts.
        self.variables = _inherited_variables()
        self.ctl_flags: list[str] = []
        self.servers: dict[int, Server] = {}
        # What a scenario has measured, for its line in the report.
        self.figures: list[str] = []

    def _choose_schemes(self) -> None:
        self.client_scheme = "https" if self.has(Part.CLIENT_TLS) else "http"
        self.peer_scheme = "https" if self.has(Part.PEER_TLS) else "http"

    def has(self, part: Part) -> bool:
        return self.production is not None and part not in self.production.left_out

    @contextmanager
    def without(self, *parts: Part) -> Iterator[None]:
        """The members that are added meanwhile lack these parts of the production configuration."""
        if not self.production:
            yield
            return
        before = self.production.left_out
        self.production.left_out = before | set(parts)
        self._choose_schemes()
        yield
        self.production.left_out = before
        self._choose_schemes()

    def leave_out(self, *parts: Part) -> None:
        """Like `without`, for the rest of the scenario."""
        self.enter_context(self.without(*parts))

    def move_archive(self) -> None:
        """Gives later members an empty archive. A new or restored cluster needs one, because it can't continue that of another."""
        if self.production:
            self.production.move_archive()

    def tls_flags(self) -> list[str]:
        """The flags with which etcdctl, etcdutl and curl connect in the production configuration."""
        return self.production.tls_flags() if self.production and self.has(Part.CLIENT_TLS) else []

    def archive_key_flags(self) -> list[str]:
        """The flags with which etcdutl reads an archive in the production configuration."""
        return [f"--key-file={self.production.archive_key()}"] if self.production else []

    def root_password(self) -> str:
        return self.production.root_password if self.production and self.has(Part.USERS) else "secret"

    def port(self, member: int, offset: int = 0) -> int:
        """A member listens for clients at offset 0, and for peers at offset 1. The offsets 2 to 9 are free."""
        return 20000 + 100 * self.number + 10 * member + offset

    def urls(self, *members: int) -> str:
        return ",".join(f"{self.client_scheme}://127.0.0.1:{self.port(member)}" for member in members)

    def peer_url(self, member: int) -> str:
        return f"{self.peer_scheme}://127.0.0.1:{self.port(member, 1)}"

    def initial_cluster(self, members: Iterable[int]) -> str:
        return ",".join(f"m{member}={self.peer_url(member)}" for member in members)

    def identity(self, member: int, among: Iterable[int]) -> list[str]:
        """The flags with which etcdutl creates the data directory of a member."""
        own = [f"--name=m{member}", f"--data-dir={self.folder}/m{member}", f"--initial-advertise-peer-urls={self.peer_url(member)}"]
        return [*own, f"--initial-cluster={self.initial_cluster(among)}"]

    def add(
        self,
        member: int,
        program: Word,
        *flags: Word,
        among: Iterable[int],
        variables: Mapping[str, str] | None = None,
        wrapper: Sequence[Word] = (),
    ) -> Server:
        """Starts a member. `among` is its --initial-cluster, and `variables` replaces the environment."""
        server = Server(
            program,
            f"m{member}",
            self.folder,
            self.port(member),
            self.port(member, 1),
            "--bcrypt-cost=4",
            *(self.production.member_flags(program) if self.production else []),
            *flags,
            cluster=self.initial_cluster(among),
            client_scheme=self.client_scheme,
            peer_scheme=self.peer_scheme,
            variables=variables or self.variables,
            wrapper=wrapper,
            tls=self.production.gateway_tls if self.production and self.has(Part.CLIENT_TLS) else None,
            root_password=self.root_password() if self.has(Part.USERS) else "",
        )
        self.callback(server.kill)
        self.servers[member] = server
        return server

    def spawn(self, *words: Word, is_piped: bool = False, **more_variables: str) -> subprocess.Popen[str]:
        """Starts a program that is not a member. Its errors go to PROGRAM.log, and so does its output unless it is piped."""
        log = self.folder / f"{Path(str(words[0])).name}.log"
        process = _start(words, log, self.variables | more_variables, is_piped)
        self.callback(process.wait)
        self.callback(process.kill)
        return process

    def await_ready(self) -> None:
        for server in self.servers.values():
            server.ready()
        self.await_production()

    def await_production(self) -> None:
        """Waits for the writes with which a new cluster completes the production configuration. Afterwards it makes none by itself."""
        if not self.production:
            return
        members = self.running()
        flags = {word for member in members for word in self.servers[member].ready().words}
        if self.has(Part.USERS):
            # etcd lacks this flag.
            if "--enable-auth=true" not in flags:
                self._add_root_and_enable_auth(members)
            for member in members:
                retry(f"a login at m{member}", self.servers[member].http.token)
        if "--autopilot=true" in flags:
            retry("the autopilot has stored its settings", lambda: self.ctl("get", "--prefix", "/quorate/cluster/confirmed/", at=members))

    def kill(self, member: int) -> None:
        self.servers[member].kill()

    def wipe(self, member: int) -> None:
        self.servers[member].wipe()

    def running(self) -> list[int]:
        return [member for member, server in self.servers.items() if server.process.poll() is None]

    def call(self, member: int, path: str, **request: object) -> Any:
        """Calls the JSON gateway."""
        return self.servers[member].call(path, request, self.call_timeout_secs)

    def page(self, member: int, path: str, body: object = None, timeout_secs: float = 30) -> tuple[int, str]:
        """The status and the text of a response at the client port, also if the status is an error."""
        try:
            return 200, self.servers[member].http.fetch(path, body, timeout_secs=timeout_secs)
        except urllib.error.HTTPError as error:
            return error.code, error.read().decode()

    def metric(self, member: int, series: str) -> float | None:
        page = self.servers[member].http.fetch("metrics", timeout_secs=self.call_timeout_secs)
        found = re.search(rf"^{re.escape(series)} (\S+)$", page, re.MULTILINE)
        return float(found[1]) if found else None

    def await_metric(self, member: int, series: str, value: float) -> None:
        retry(f"{series} of m{member} is {value}", lambda: self.metric(member, series) == value)

    def status(self, member: int) -> Any:
        return self.call(member, "maintenance/status")

    def id_of(self, member: int) -> str:
        """The ID that the member itself reports, as etcdctl writes it."""
        status = retry(f"the status of m{member}", lambda: self.status(member))
        return f"{int(status['header']['member_id']):x}"

    def leads(self, member: int) -> bool:
        try:
            status = self.status(member)
        except NETWORK_ERRORS:
            return False
        return bool(status.get("leader") == status["header"]["member_id"])

    def leader(self) -> Server:
        """Waits until a member leads."""
        return eventually("a leader", lambda: next((self.servers[member] for member in self.running() if self.leads(member)), None))

    def move_leader(self, member: int, at: Iterable[int] = ()) -> None:
        """`at` must include the present leader. By default it is all members that run."""
        retry(f"m{member} leads", lambda: self.ctl("move-leader", self.id_of(member), at=at or self.running()))

    def attempt(self, *words: Word, text: str = "") -> subprocess.CompletedProcess[str]:
        """Runs a command that may fail, in the folder. Its only variable is a PATH that begins with our programs."""
        return attempt(*words, text=text, variables={"PATH": f"{self.ours}:{os.environ['PATH']}"}, cwd=self.folder)

    def default_endpoints(self) -> list[int]:
        """The members that etcdctl calls unless `at` names others."""
        return self.running()

    def command(self, *words: str, at: Iterable[int] = ()) -> list[str]:
        endpoints = self.urls(*at or self.default_endpoints())
        flags = [f"--endpoints={endpoints}", f"--command-timeout={self.command_timeout}", *self.tls_flags(), *self.ctl_flags]
        return [f"{self.ours}/etcdctl", *flags, *words]

    def ctl(self, *words: str, at: Iterable[int] = (), status: int = 0, text: str = "") -> str:
        return output(self.attempt(*self.command(*words, at=at), text=text), status)

    def etcdutl(self, *words: Word, status: int = 0) -> str:
        """Returns the standard output, followed by the error output."""
        done = self.attempt("etcdutl", *words)
        output(done, status)
        return done.stdout + done.stderr

    def findings(self, at: Iterable[int] = ()) -> list[Finding]:
        """All that `etcdctl doctor` reports."""
        done = self.attempt(*self.command("doctor", "-w", "json", at=at))
        check(done.stdout, f"doctor has no diagnosis: {done.stderr}")
        return list(json.loads(done.stdout)["findings"])

    def follow(self, finding: Finding) -> None:
        """Runs the advised commands as they are printed."""
        check(finding["commands"], f"{finding} advises no command")
        for command in finding["commands"]:
            output(self.attempt("bash", "-c", command))

    def enable_auth(self, at: Iterable[int] = ()) -> str:
        """Returns the flag with which etcdctl logs in as root. In the production configuration, authentication is on already."""
        if not self.has(Part.USERS):
            self._add_root_and_enable_auth(at)
        return f"--user=root:{self.root_password()}"

    def _add_root_and_enable_auth(self, at: Iterable[int]) -> None:
        for words in ["user", "add", f"root:{self.root_password()}"], ["user", "grant-role", "root", "root"], ["auth", "enable"]:
            self.ctl(*words, at=at)

    def certify(self, name: str, days: int = 400, issuer: str = "", address: str = "") -> Path:
        """Creates NAME.crt and NAME.key in the folder, and returns the first. `issuer` is the name of an earlier one, which signs it."""
        key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", f"{name}.key"]
        content = ["-subj", f"/CN={name}", "-days", str(days)]
        content += ["-CA", f"{issuer}.crt", "-CAkey", f"{issuer}.key"] if issuer else []
        content += ["-addext", f"subjectAltName=IP:{address}"] if address else []
        output(self.attempt("openssl", "req", "-x509", *key, *content, "-out", f"{name}.crt"))
        return self.folder / f"{name}.crt"


class Server:
    """A member of Quorate or etcd on 127.0.0.1. It runs in `directory`, with the data directory NAME and the log NAME.log."""

    def __init__(
        self,
        program: Word,
        name: str,
        directory: str | Path,
        client_port: int,
        peer_port: int,
        *flags: Word,
        cluster: str | None = None,
        client_scheme: str = "http",
        peer_scheme: str = "http",
        variables: Mapping[str, str] | None = None,
        wrapper: Sequence[Word] = (),
        tls: ssl.SSLContext | None = None,
        root_password: str = "",
    ) -> None:
        """Starts it. If a flag is repeated, the last value applies. With an empty `cluster` it has no `--initial-cluster`.

        `wrapper` is a command that replaces itself with the rest of its arguments. `tls` and `root_password` are for the client `http`.
        """
        self.name, self.dir, self.log = name, Path(directory) / name, Path(directory) / f"{name}.log"
        self.client, self.peer = f"{client_scheme}://127.0.0.1:{client_port}", f"{peer_scheme}://127.0.0.1:{peer_port}"
        self.variables = variables or _inherited_variables()
        self._tls, self._root_password = tls, root_password
        self.words = [*map(str, wrapper), str(program), "--name", name, "--data-dir", str(self.dir)]
        self.words += ["--listen-client-urls", self.client, "--advertise-client-urls", self.client]
        self.words += ["--listen-peer-urls", self.peer, "--initial-advertise-peer-urls", self.peer]
        self.words += ["--initial-cluster", cluster or f"{name}={self.peer}"] if cluster != "" else []
        self.words += map(str, flags)
        self.start()

    def start(self) -> None:
        self.log_bytes_before = self.log.stat().st_size if self.log.exists() else 0
        self.http = HttpClient(self.client, self._tls, self._root_password)
        self.process = _start(self.words, self.log, self.variables)

    def logged(self, pattern: str) -> list[str]:
        """The matches in the log since the last start."""
        return re.findall(pattern, self.log.read_bytes()[self.log_bytes_before :].decode(errors="replace"))

    def await_line(self, pattern: str) -> None:
        try:
            eventually(pattern, lambda: self.process.poll() is not None or self.logged(pattern))
        finally:
            if not self.logged(pattern):
                raise Failed(f"{self.name} has not logged {pattern}:\n{self.log.read_text()[-3000:]}")

    def ready(self) -> Server:
        self.await_line("ready to serve client requests")
        return self

    def call(self, path: str, request: object, timeout_secs: float = 30) -> Any:
        """Calls the JSON gateway."""
        return json.loads(self.http.fetch(f"v3/{path}", request, timeout_secs=timeout_secs))

    def ctl(self, programs: Path, *words: Word, text: str = "") -> str:
        """Runs the etcdctl of `programs`, which must succeed."""
        return output(attempt(programs / "etcdctl", "--endpoints", self.client, *words, text=text, variables=self.variables))

    def freeze(self) -> None:
        """Returns when all threads have stopped. On a busy machine, they go on answering for a while after the signal."""
        self.process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, self.process.pid, os.WSTOPPED)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def wipe(self) -> None:
        self.kill()
        shutil.rmtree(self.dir)

    def stop(self) -> None:
        self.process.terminate()
        try:
            self.process.wait(15)
        except subprocess.TimeoutExpired:
            self.kill()

    def restart(self) -> Server:
        self.stop()
        self.start()
        return self


def interrupt_all() -> None:
    """Kills all processes, and lets no further one start. Scenarios in other threads go on, and must not leave one behind."""
    _interrupted.set()
    for process in _processes:
        process.kill()


def _inherited_variables() -> dict[str, str]:
    return {key: value for key, value in os.environ.items() if not key.startswith("ETCD")}


def _start(words: Sequence[Word], log: Path, variables: Mapping[str, str], is_piped: bool = False) -> subprocess.Popen[str]:
    """The process runs in the folder of its log."""
    check(not _interrupted.is_set(), "the suite was interrupted")
    with log.open("ab") as file:
        stdin, stdout = (subprocess.PIPE, subprocess.PIPE) if is_piped else (subprocess.DEVNULL, file.fileno())
        command = list(map(str, words))
        process = subprocess.Popen(command, stdin=stdin, stdout=stdout, stderr=file, text=True, cwd=log.parent, env=variables)
    _processes.append(process)
    return process
