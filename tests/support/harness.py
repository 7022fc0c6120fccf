"""What the suites in Python share: their options, and one way each to wait, to run a command, and to start servers and clusters.

tests/support/harness.sh is the same for bash. Ports are fixed, because `cargo xtask test` gives each suite its own network namespace.
"""

import argparse
import base64
import http.client
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import traceback
import urllib.request
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any, ClassVar

Word = str | int | Path
TIMEOUT_SECS = 120
NETWORK_ERRORS = (OSError, http.client.HTTPException)
WITHOUT_PROXY = urllib.request.build_opener(urllib.request.ProxyHandler({}))
# The folder that tests/install fills.
CACHE = Path(os.environ.get("QUORATE_CACHE") or f"{tempfile.gettempdir()}/quorate-ci").resolve()
FAULT_TOOLS = Path(__file__).resolve().with_name("faults")


class Failed(Exception):
    """A check has failed. The text says enough, so a suite prints no traceback."""


def check(condition: object, text: object) -> None:
    if not condition:
        raise Failed(str(text))


def options(description: str | None) -> argparse.ArgumentParser:
    """A parser with the options of all suites. `reference` becomes a list of versions with their folders."""
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--ours", type=_programs, required=True, metavar="DIR", help="the folder with etcd, etcdctl and etcdutl")
    parser.add_argument("--reference", type=_reference, action="append", default=[], metavar="VERSION=DIR", help="a release of etcd")
    parser.add_argument("--full", action="store_true", help="the long form, if the suite has one")
    return parser


def reference(arguments: argparse.Namespace, version: str) -> Path:
    """The folder of the release with this version, or of this minor version."""
    for given, folder in arguments.reference:
        if f"{given}.".startswith(f"{version}."):
            return Path(folder)
    raise SystemExit(f"this suite needs --reference {version}=DIR")


def _programs(text: str) -> Path:
    if not (Path(text) / "etcd").is_file():
        raise argparse.ArgumentTypeError(f"there is no etcd in {text}")
    return Path(text).resolve()


def _reference(text: str) -> tuple[str, Path]:
    version, separator, folder = text.partition("=")
    if not separator:
        raise argparse.ArgumentTypeError(f"{text} is not VERSION=DIR")
    return version, _programs(folder)


def eventually[T](
    what: str, probe: Callable[[], T | None], timeout_secs: float = TIMEOUT_SECS, tolerated: tuple[type[Exception], ...] = ()
) -> T:
    """Repeats `probe` until it returns a true value, and returns that. The `tolerated` exceptions count as a false value."""
    deadline, pause_secs, last = time.monotonic() + timeout_secs, 0.02, ""
    while True:
        try:
            if result := probe():
                return result
        except tolerated as error:
            last = f": {error}"
        if time.monotonic() > deadline:
            raise Failed(f"not within {timeout_secs} s: {what}{last}")
        time.sleep(pause_secs)
        pause_secs = min(1.5 * pause_secs, 0.2)


def retry[T](what: str, probe: Callable[[], T | None]) -> T:
    """Like `eventually`, but it also repeats a command or a call that fails."""
    return eventually(what, probe, tolerated=(Failed, *NETWORK_ERRORS))


def encoded(data: str | bytes) -> str:
    return base64.b64encode(data.encode() if isinstance(data, str) else data).decode()


def fetch(
    url: str, body: object = None, headers: Mapping[str, str] | None = None, method: str | None = None, timeout_secs: float = 30
) -> str:
    """Sends the body as JSON. If the status is an error, it raises `HTTPError`, which is an `OSError`."""
    request = urllib.request.Request(url, None if body is None else json.dumps(body).encode(), dict(headers or {}), method=method)
    with WITHOUT_PROXY.open(request, timeout=timeout_secs) as response:
        return str(response.read().decode())


def attempt(
    *words: Word, text: str = "", variables: Mapping[str, str] | None = None, cwd: Path | None = None, timeout_secs: float | None = 300
) -> subprocess.CompletedProcess[str]:
    """Runs a command that may fail, with `text` as its input."""
    command = list(map(str, words))
    return subprocess.run(
        command, input=text, capture_output=True, encoding="utf-8", env=variables, cwd=cwd, timeout=timeout_secs, check=False
    )


def output(done: subprocess.CompletedProcess[str], status: int = 0) -> str:
    """Checks the exit code. Returns the standard output of a success, and the error output of an expected failure."""
    check(done.returncode == status, f"{' '.join(done.args)} exits with {done.returncode}: {done.stdout[-2000:]}{done.stderr[-2000:]}")
    return done.stderr if status else done.stdout


def firewall(*words: Word) -> None:
    """Runs tests/support/faults/firewall, whose header describes the words."""
    output(attempt(FAULT_TOOLS / "firewall", *words))


def compile_fault_tool(name: str, folder: Path, *flags: str) -> Path:
    """Compiles tests/support/faults/NAME.c into the folder. Its header describes its use."""
    output(attempt("cc", "-std=gnu23", "-Wall", "-Wextra", "-Werror", "-pthread", *flags, "-o", folder / name, FAULT_TOOLS / f"{name}.c"))
    return folder / name


def copy_checkout(folder: Path) -> None:
    """Updates a copy of the source. It keeps its own build, and the times of unchanged files."""
    folder.mkdir(parents=True, exist_ok=True)
    flags = ["--recursive", "--links", "--perms", "--checksum", "--delete", "--exclude=/target", "--exclude=/.git", "--exclude=node_modules"]
    output(attempt("rsync", *flags, f"{Path(__file__).resolve().parents[2]}/", folder))


def stat_fields(task: Path) -> list[str]:
    """The fields of proc_pid_stat(5) for this folder of /proc, from the state on."""
    return (task / "stat").read_text().rpartition(")")[2].split()


def cpu_seconds(pid: int) -> float:
    """The CPU time that all threads of a process have used."""
    return sum(map(int, stat_fields(Path(f"/proc/{pid}"))[11:13])) / os.sysconf("SC_CLK_TCK")


def peak_memory(pid: int) -> int:
    """The most bytes that a process has ever had, with the files that it has mapped."""
    return 1024 * int(Path(f"/proc/{pid}/status").read_text().split("VmHWM:")[1].split()[0])


class Server:
    """A member of Quorate or etcd on 127.0.0.1. It runs in `directory`, with the data directory NAME and the log NAME.log."""

    running: ClassVar[list[Server]] = []
    # Scenarios in other threads go on after an interruption, and must not leave a server behind.
    may_start: ClassVar[bool] = True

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
    ) -> None:
        """Starts it. If a flag is repeated, the last value applies. With an empty `cluster` it has no `--initial-cluster`.

        `wrapper` is a command that replaces itself with the rest of its arguments.
        """
        self.name, self.dir, self.log = name, Path(directory) / name, Path(directory) / f"{name}.log"
        self.client, self.peer = f"{client_scheme}://127.0.0.1:{client_port}", f"{peer_scheme}://127.0.0.1:{peer_port}"
        self.variables = variables or {key: value for key, value in os.environ.items() if not key.startswith("ETCD")}
        self.words = [*map(str, wrapper), str(program), "--name", name, "--data-dir", str(self.dir)]
        self.words += ["--listen-client-urls", self.client, "--advertise-client-urls", self.client]
        self.words += ["--listen-peer-urls", self.peer, "--initial-advertise-peer-urls", self.peer]
        self.words += ["--initial-cluster", cluster or f"{name}={self.peer}"] if cluster != "" else []
        self.words += map(str, flags)
        self.start()

    def start(self) -> None:
        check(Server.may_start, "the suite was interrupted")
        with open(self.log, "ab") as log:
            self.log_bytes_before = log.tell()
            self.process = subprocess.Popen(
                self.words, stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=self.log.parent, env=self.variables
            )
        Server.running.append(self)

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
        return json.loads(fetch(f"{self.client}/v3/{path}", request, timeout_secs=timeout_secs))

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
        Server.running.remove(self)


def stop_all() -> None:
    for server in list(Server.running):
        server.stop()


def interrupt_all() -> None:
    """Kills all servers, and lets no further one start."""
    Server.may_start = False
    for server in list(Server.running):
        server.kill()


class Cluster(ExitStack):
    """The members m0 to m9 of one scenario. Each `number` has 100 ports of its own. Closing the cluster kills its members."""

    command_timeout = "20s"

    def __init__(self, ours: Path, folder: Path, number: int, is_full: bool = False) -> None:
        super().__init__()
        self.ours = ours
        self.folder = folder
        self.number = number
        self.is_full = is_full
        self.scheme = "http"
        self.ctl_flags: list[str] = []
        self.servers: dict[int, Server] = {}
        # What a scenario has measured, for its line in the report.
        self.figures: list[str] = []

    def port(self, member: int, offset: int = 0) -> int:
        """A member listens for clients at offset 0, and for peers at offset 1. The offsets up to 9 are free."""
        return 20000 + 100 * self.number + 10 * member + offset

    def urls(self, *members: int) -> str:
        return ",".join(f"{self.scheme}://127.0.0.1:{self.port(member)}" for member in members)

    def peer_url(self, member: int) -> str:
        return f"{self.scheme}://127.0.0.1:{self.port(member, 1)}"

    def initial_cluster(self, members: Iterable[int]) -> str:
        return ",".join(f"m{member}={self.peer_url(member)}" for member in members)

    def add(
        self,
        member: int,
        program: Word,
        *flags: Word,
        among: Iterable[int],
        variables: Mapping[str, str] | None = None,
        wrapper: Sequence[Word] = (),
    ) -> Server:
        """Starts a member. `among` is its --initial-cluster."""
        server = Server(
            program, f"m{member}", self.folder, self.port(member), self.port(member, 1), "--bcrypt-cost=4", *flags,
            cluster=self.initial_cluster(among), client_scheme=self.scheme, peer_scheme=self.scheme, variables=variables, wrapper=wrapper,
        )
        self.callback(server.kill)
        self.servers[member] = server
        return server

    def kill(self, member: int) -> None:
        self.servers[member].kill()

    def wipe(self, member: int) -> None:
        self.servers[member].wipe()

    def default_endpoints(self) -> list[int]:
        """The members that etcdctl calls unless `at` names others."""
        return [member for member, server in self.servers.items() if server.process.poll() is None]

    def command(self, *words: str, at: Iterable[int] = ()) -> list[str]:
        endpoints = self.urls(*at or self.default_endpoints())
        return [f"{self.ours}/etcdctl", f"--endpoints={endpoints}", f"--command-timeout={self.command_timeout}", *self.ctl_flags, *words]

    def attempt(self, *words: Word, text: str = "") -> subprocess.CompletedProcess[str]:
        """Runs a command that may fail. Its only variable is a PATH that begins with our programs."""
        return attempt(*words, text=text, variables={"PATH": f"{self.ours}:{os.environ['PATH']}"})

    def ctl(self, *words: str, at: Iterable[int] = (), status: int = 0, text: str = "") -> str:
        return output(self.attempt(*self.command(*words, at=at), text=text), status)


def play_all[C: Cluster](scenarios: Sequence[tuple[str, Callable[[C], object], C]], at_once: int) -> list[bool]:
    """Runs each named scenario on its cluster, prints a line for each, and returns which have passed."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    pool = ThreadPoolExecutor(at_once)
    try:
        return list(pool.map(lambda scenario: _play(*scenario), scenarios))
    except BaseException:
        interrupt_all()
        raise
    finally:
        pool.shutdown(wait=False, cancel_futures=True)


def _play[C: Cluster](name: str, scenario: Callable[[C], object], cluster: C) -> bool:
    cluster.folder.mkdir()
    began = time.monotonic()
    try:
        with cluster:
            scenario(cluster)
    except Exception:  # noqa: BLE001 Any exception fails the scenario.
        logs = "".join(f"== {log.name}\n{log.read_text(errors='replace')[-1000:]}" for log in sorted(cluster.folder.glob("*.log")))
        print(f"{logs}FAILED {name}: {traceback.format_exc()}", flush=True)
        return False
    finally:
        subprocess.run(["rm", "-rf", cluster.folder], check=True)
    print(f"ok     {name} ({time.monotonic() - began:.0f} s)", *cluster.figures, sep="; ", flush=True)
    return True


def verdict(passed: Sequence[bool]) -> int:
    """Prints the last line of a suite, and returns its exit code."""
    print(f"{sum(passed)} of {len(passed)} scenarios passed")
    return int(not all(passed))
