"""The directory of `etcdutl init` in a recording. Its certificates expire, so a check begins with a renewal."""

import contextlib
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

from harness import Failed, attempt, eventually, output
from programs import Programs

# The ports are always 2379 to 2381, and a developer's own member has those of 127.0.0.1.
HOST = "127.0.0.78"


def record(programs: Programs, directory: Path) -> None:
    _etcdutl(programs, "init", directory, f"m1={HOST}")
    _etcdutl(programs, "cluster", "add-user", directory, "app")


def check(programs: Programs, directory: Path) -> Iterator[str]:
    keys = {file: file.read_text() for file in directory.glob("operator/ca/*-key.pem")}
    _etcdutl(programs, "cluster", "renew", directory)
    if len(keys) != 2 or any(file.read_text() != key for file, key in keys.items()):
        yield "the renewal has not kept both CAs"

    def ctl(context: str, line: str) -> str:
        return programs.run("etcdctl", "--context", directory / context, "--command-timeout=30s", *line.split())

    with _member(programs, directory / "members/m1"):
        eventually("authentication is on", lambda: "true" in ctl("operator", "auth status"), tolerated=(Failed,))
        for line in "put key value", "user add app --no-password", "user grant-role app root":
            ctl("operator", line)
        if ctl("users/app", "get key").split() != ["key", "value"]:
            yield "the user's context reads another value"
        _etcdutl(programs, "cluster", "replace-ca", directory)
    if (directory / "users/app/ca.pem").read_text().count("BEGIN CERTIFICATE") != 2:
        yield "the user doesn't trust just the old and the new CA"


def _etcdutl(programs: Programs, *words: str | Path) -> None:
    """Registers no context in the home of the person who runs the test."""
    with tempfile.TemporaryDirectory() as home:
        output(attempt(programs.folder / "etcdutl", *words, variables={"HOME": home}))


@contextlib.contextmanager
def _member(programs: Programs, directory: Path) -> Iterator[None]:
    with (
        open(directory / "etcd.log", "w") as log,
        subprocess.Popen([programs.folder / "etcd", "--config-file", "etcd.yml"], cwd=directory, stderr=log, env={}) as process,
    ):
        try:
            yield
        except Failed as failure:
            raise Failed(f"{failure}\n{Path(log.name).read_text()[-3000:]}") from failure
        finally:
            process.kill()
