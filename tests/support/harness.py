"""What the suites in Python share: their options, and one way each to wait, to fetch a page and to run a command.

cluster.py starts members. tests/support/harness.sh is the same as both for bash.
"""

import argparse
import base64
import http.client
import json
import os
import subprocess
import tempfile
import time
import urllib.request
from collections.abc import Callable, Mapping
from pathlib import Path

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
