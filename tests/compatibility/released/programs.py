"""The three programs of a build, and a server on 127.0.0.1."""

import contextlib
import functools
import re
import tempfile
from collections.abc import Iterator
from pathlib import Path

from cluster import Server
from harness import TIMEOUT_SECS, Word, attempt, eventually, fetch, output

CLIENT_PORT = 27_800


class Programs:
    def __init__(self, folder: Path) -> None:
        self.folder = folder

    def run(self, name: str, *args: Word, stdin: str = "") -> str:
        """Returns the standard output of a program that succeeds."""
        return output(attempt(self.folder / name, *args, text=stdin, timeout_secs=TIMEOUT_SECS))

    def ctl(self, *args: Word, stdin: str = "") -> str:
        """Calls the member that `server` runs."""
        timeouts = [f"--{name}-timeout={TIMEOUT_SECS // 2}s" for name in ("dial", "command")]
        return self.run("etcdctl", "--endpoints", f"http://127.0.0.1:{CLIENT_PORT}", *timeouts, *args, stdin=stdin)

    @functools.cached_property
    def command_lines(self) -> set[str]:
        """All that the help texts name, such as `etcd --name`, `etcdctl user add` and `etcdctl get --prefix`."""
        done = attempt(self.folder / "etcd", "--help")
        flags = {f"etcd {flag}" for flag in _flags(output(done) + done.stderr)}
        return flags.union(self._commands("etcdctl"), self._commands("etcdutl"))

    def _commands(self, name: str, *path: str) -> Iterator[str]:
        text = self.run(name, *path, "--help")
        command = " ".join([name, *path])
        yield command
        yield from (f"{command} {flag}" for flag in _flags(text))
        for listing in re.findall(r"Commands:\n((?:  .*\n)+)", text):
            for child in re.findall(r"^  (\S+)", listing, re.MULTILINE):
                if child != "help":
                    yield from self._commands(name, *path, child)

    @contextlib.contextmanager
    def server(self, data: Path, *flags: Word) -> Iterator[Server]:
        """Runs a healthy member. It is stopped cleanly at the end of the block, and killed after an exception."""
        # The recordings and `etcdutl snapshot restore` have the default name and peer URL.
        own = [f"--data-dir={data}", "--initial-advertise-peer-urls=http://localhost:2380", "--snapshot-count=50", "--bcrypt-cost=4"]
        with tempfile.TemporaryDirectory() as logs:
            server = Server(self.folder / "etcd", "default", logs, CLIENT_PORT, CLIENT_PORT + 1, *own, *flags, cluster="")
            try:
                server.ready()
                eventually("the member is healthy", lambda: fetch(f"{server.client}/health"), tolerated=(OSError,))
                yield server
                server.process.terminate()
                server.process.wait(TIMEOUT_SECS)
            finally:
                server.kill()


def metrics(server: Server) -> set[str]:
    """Each as `metric NAME TYPE`."""
    return {f"metric {metric}" for metric in re.findall(r"^# TYPE (\S+ \S+)", fetch(f"{server.client}/metrics"), re.MULTILINE)}


def _flags(help_text: str) -> list[str]:
    return re.findall(r"^\s+(?:-\w, )?(--[a-z0-9-]+)", help_text, re.MULTILINE)
