"""The directory, ports and processes of one scenario."""

import http.client
import os
import subprocess
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TypeVar

import harness
from harness import Failed, Word

T = TypeVar("T")
NETWORK_ERRORS = (OSError, http.client.HTTPException)


def check(condition: object, text: str) -> None:
    if not condition:
        raise Failed(text)


def eventually(what: str, probe: Callable[[], T | None]) -> T:
    """Members and stores come and go here, so a failed call is repeated too."""
    return harness.eventually(what, probe, tolerated=(Failed, *NETWORK_ERRORS))


class Sandbox:
    def __init__(self, directory: Path, first_port: int) -> None:
        directory.mkdir()
        self.directory = directory
        self.next_port = first_port
        self.children: list[subprocess.Popen[bytes]] = []
        self.is_closed = False
        # Nothing is inherited, so that no program finds real credentials or a proxy.
        self.variables = {"PATH": os.environ["PATH"], "HOME": str(directory)}

    def port(self) -> int:
        self.next_port += 1
        return self.next_port - 1

    def start(self, name: str, words: Sequence[Word], **variables: str) -> subprocess.Popen[bytes]:
        check(not self.is_closed, "the scenario was interrupted")
        with open(self.directory / f"{name}.log", "ab") as log:
            child = subprocess.Popen(
                list(map(str, words)), stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=self.directory, env=self.variables | variables
            )
        self.children.append(child)
        return child

    def serve(self, program: Path, name: str, client_port: int, peer_port: int, *flags: Word) -> subprocess.Popen[bytes]:
        check(not self.is_closed, "the scenario was interrupted")
        server = harness.Server(program, name, self.directory, client_port, peer_port, *flags, variables=self.variables)
        self.children.append(server.process)
        return server.process

    def attempt(self, *words: Word, **variables: str) -> subprocess.CompletedProcess[str]:
        command, environment = list(map(str, words)), self.variables | variables
        return subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, text=True, cwd=self.directory, env=environment, timeout=300
        )

    def run(self, *words: Word) -> str:
        done = self.attempt(*words)
        check(done.returncode == 0, f"{' '.join(map(str, words))} failed: {done.stdout}{done.stderr}")
        return done.stdout

    def refused(self, reason: str, *words: Word, **variables: str) -> None:
        done = self.attempt(*words, **variables)
        check(done.returncode != 0 and reason in done.stderr, f"{' '.join(map(str, words))} must fail with {reason!r}: {done.stderr}")

    def close(self) -> None:
        self.is_closed = True
        for child in self.children:
            child.kill()
            child.wait()
