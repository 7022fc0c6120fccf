"""A cluster beside an object store. Its programs get no variables but those of that store."""

import os
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from cluster import Cluster, Server
from harness import Word, attempt, check, output, retry

Json = dict[str, Any]
CALL_TIMEOUT_SECS = 10
# The members m0 to m4 have the ports before these.
OTHER_PORTS = range(50, 100)


def ask(member: Server, path: str, request: Json) -> Json:
    """Repeats a call until it succeeds."""
    return retry(f"{path} on {member.name}", lambda: member.call(path, request, CALL_TIMEOUT_SECS))


class Sandbox(Cluster):
    call_timeout_secs = CALL_TIMEOUT_SECS
    long_form_uses_production = True

    def __init__(self, ours: Path, is_long_form: bool = False) -> None:
        super().__init__(ours, is_long_form)
        self.free_ports = (self.port(0, offset) for offset in OTHER_PORTS)
        # Those that `found` has started.
        self.members: list[Server] = []
        # Nothing is inherited, so that no program finds real credentials or a proxy.
        self.variables = {"PATH": os.environ["PATH"], "HOME": str(self.folder)}

    def new_port(self) -> int:
        return next(self.free_ports)

    def found(self, members: Sequence[tuple[Path, Sequence[Word]]]) -> None:
        """Starts a cluster, given the program and the flags of each member."""
        among = range(len(members))
        self.members = [self.add(number, program, *flags, among=among) for number, (program, flags) in enumerate(members)]
        self.await_production()
        self.wait()

    def wait(self) -> None:
        """Waits until every member answers a linearizable read."""
        for member in self.members:
            ask(member, "kv/range", {"key": "AA=="})

    def kill_leader(self) -> None:
        """Starts it again once another member leads."""
        leader = self.leader()
        leader.kill()
        self.leader()
        leader.start()
        self.wait()

    def destroy(self) -> None:
        for member in self.members:
            member.process.kill()
        for member in self.members:
            member.wipe()

    def run(self, *words: Word) -> str:
        return output(attempt(*words, variables=self.variables, cwd=self.folder))

    def refused(self, reason: str, *words: Word, **variables: str) -> None:
        done = attempt(*words, variables=self.variables | variables, cwd=self.folder)
        check(done.returncode != 0 and reason in done.stderr, f"{' '.join(map(str, words))} must fail with {reason!r}: {done.stderr}")
