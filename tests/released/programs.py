"""The three programs of a build, and a server on 127.0.0.1."""

import contextlib
import functools
import re
import socket
import subprocess
import tempfile
import time
import urllib.request
from collections.abc import Iterator
from pathlib import Path

TIMEOUT_SECS = 120


class Failure(Exception):
    """A program did not do what it was asked."""


class Programs:
    def __init__(self, folder: Path) -> None:
        for name in ("etcd", "etcdctl", "etcdutl"):
            if not (folder / name).is_file():
                raise Failure(f"{folder} has no {name}")
        self.folder = folder

    def run(self, name: str, *args: object, stdin: str = "") -> str:
        """Returns the standard output of a program that succeeds."""
        return self._finish(name, *args, stdin=stdin).stdout

    def _finish(self, name: str, *args: object, stdin: str = "") -> subprocess.CompletedProcess[str]:
        words = [str(arg) for arg in args]
        line = " ".join([name, *words])
        try:
            done = subprocess.run(
                [self.folder / name, *words], input=stdin, capture_output=True, encoding="utf-8", timeout=TIMEOUT_SECS, check=False
            )
        except subprocess.TimeoutExpired as error:
            raise Failure(f"{line}: no end after {TIMEOUT_SECS} s") from error
        if done.returncode != 0:
            raise Failure(f"{line}: exit code {done.returncode}: {(done.stdout + done.stderr).strip()[-500:]}")
        return done

    @functools.cached_property
    def command_lines(self) -> set[str]:
        """All that the help texts name, such as `etcd --name`, `etcdctl user add` and `etcdctl get --prefix`."""
        done = self._finish("etcd", "--help")
        flags = {f"etcd {flag}" for flag in _flags(done.stdout + done.stderr)}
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
    def server(self, data: Path, *flags: object) -> Iterator["Server"]:
        """Runs a healthy member. It is stopped cleanly at the end of the block, and killed after an exception."""
        url, peer_url = _free_urls()
        own = ["--data-dir", data, "--snapshot-count", 50, "--bcrypt-cost", 4]
        urls = ["--listen-client-urls", url, "--advertise-client-urls", url, "--listen-peer-urls", peer_url]
        with tempfile.NamedTemporaryFile() as log:
            process = subprocess.Popen([self.folder / "etcd", *map(str, [*own, *urls, *flags])], stdout=log, stderr=log)
            try:
                server = Server(self, url, process)
                if not server.becomes_healthy():
                    raise Failure(f"the server does not start:\n{Path(log.name).read_text(errors='replace')[-2000:]}")
                yield server
                process.terminate()
                process.wait(TIMEOUT_SECS)
            finally:
                process.kill()
                process.wait()


class Server:
    def __init__(self, programs: Programs, url: str, process: subprocess.Popen[bytes]) -> None:
        self.programs, self.url, self.process = programs, url, process

    def becomes_healthy(self) -> bool:
        deadline = time.monotonic() + TIMEOUT_SECS
        while self.process.poll() is None and time.monotonic() < deadline:
            try:
                self._get("/health")
            except OSError:
                time.sleep(0.1)
            else:
                return True
        return False

    def ctl(self, *args: object, stdin: str = "") -> str:
        patience = [f"--{name}-timeout={TIMEOUT_SECS // 2}s" for name in ("dial", "command")]
        return self.programs.run("etcdctl", "--endpoints", self.url, *patience, *args, stdin=stdin)

    def metrics(self) -> set[str]:
        """Each as `metric NAME TYPE`."""
        return {f"metric {metric}" for metric in re.findall(r"^# TYPE (\S+ \S+)", self._get("/metrics"), re.MULTILINE)}

    def _get(self, path: str) -> str:
        without_proxy = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with without_proxy.open(self.url + path, timeout=TIMEOUT_SECS) as response:
            return str(response.read().decode())


def _flags(help_text: str) -> list[str]:
    return re.findall(r"^\s+(?:-\w, )?(--[a-z0-9-]+)", help_text, re.MULTILINE)


def _free_urls() -> tuple[str, str]:
    with socket.create_server(("127.0.0.1", 0)) as first, socket.create_server(("127.0.0.1", 0)) as second:
        return f"http://127.0.0.1:{first.getsockname()[1]}", f"http://127.0.0.1:{second.getsockname()[1]}"
