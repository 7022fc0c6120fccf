"""What the suites in Python share: their options, one way to wait, and one way to start a server.

tests/harness.sh is the same for bash. Ports are fixed, because `cargo xtask test` gives each suite its own network namespace.
"""

import argparse
import os
import re
import subprocess
import tempfile
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import ClassVar, TypeVar

T = TypeVar("T")
Word = str | int | Path
TIMEOUT_SECS = 120
# The folder that tests/install fills.
CACHE = Path(os.environ.get("QUORATE_CACHE") or f"{tempfile.gettempdir()}/quorate-ci").resolve()


class Failed(Exception):
    """A check has failed. The text says enough, so a suite prints no traceback."""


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


def eventually(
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


class Server:
    """A member of Quorate or etcd on 127.0.0.1. It runs in `directory`, with the data directory NAME and the log NAME.log."""

    running: ClassVar[list["Server"]] = []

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
    ) -> None:
        """Starts it. If a flag is repeated, the last value applies. With an empty `cluster` it has no `--initial-cluster`."""
        self.name, self.dir, self.log = name, Path(directory) / name, Path(directory) / f"{name}.log"
        self.client, self.peer = f"{client_scheme}://127.0.0.1:{client_port}", f"{peer_scheme}://127.0.0.1:{peer_port}"
        self.variables = variables or {key: value for key, value in os.environ.items() if not key.startswith("ETCD")}
        self.words = [str(program), "--name", name, "--data-dir", str(self.dir)]
        self.words += ["--listen-client-urls", self.client, "--advertise-client-urls", self.client]
        self.words += ["--listen-peer-urls", self.peer, "--initial-advertise-peer-urls", self.peer]
        self.words += ["--initial-cluster", cluster or f"{name}={self.peer}"] if cluster != "" else []
        self.words += map(str, flags)
        self.start()

    def start(self) -> None:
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

    def ready(self) -> "Server":
        self.await_line("ready to serve client requests")
        return self

    def stop(self) -> None:
        self.process.terminate()
        try:
            self.process.wait(15)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()
        Server.running.remove(self)


def stop_all() -> None:
    for server in list(Server.running):
        server.stop()
