"""The directory, members and other processes of one scenario. Members are called through the JSON gateway."""

import os
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import harness
from harness import NETWORK_ERRORS, Server, Word, check, output, retry

Json = dict[str, Any]
CALL_TIMEOUT_SECS = 10
# The members m0 to m4 have the ports before these.
OTHER_PORTS = range(50, 100)


def ask(member: Server, path: str, request: Json) -> Json:
    """Repeats a call until it succeeds."""
    return retry(f"{path} on {member.name}", lambda: member.call(path, request, CALL_TIMEOUT_SECS))


def leads(member: Server) -> bool:
    try:
        status = member.call("maintenance/status", {}, CALL_TIMEOUT_SECS)
    except NETWORK_ERRORS:
        return False
    return bool(status.get("leader") == status["header"]["member_id"])


class Sandbox(harness.Cluster):
    def __init__(self, ours: Path, folder: Path, number: int) -> None:
        super().__init__(ours, folder, number)
        folder.mkdir()
        self.free_ports = (self.port(0, offset) for offset in OTHER_PORTS)
        self.is_closed = False
        # Those that `found` has started.
        self.members: list[Server] = []
        # Nothing is inherited, so that no program finds real credentials or a proxy.
        self.variables = {"PATH": os.environ["PATH"], "HOME": str(folder)}

    def new_port(self) -> int:
        return next(self.free_ports)

    def start(self, name: str, words: Sequence[Word], **variables: str) -> subprocess.Popen[bytes]:
        check(not self.is_closed, "the scenario was interrupted")
        with open(self.folder / f"{name}.log", "ab") as log:
            child = subprocess.Popen(
                list(map(str, words)), stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=self.folder, env=self.variables | variables
            )
        self.callback(child.wait)
        self.callback(child.kill)
        return child

    def serve(self, member: int, program: Path, *flags: Word, among: Sequence[int] = ()) -> Server:
        return self.add(member, program, *flags, among=among or [member], variables=self.variables)

    def found(self, members: Sequence[tuple[Path, Sequence[Word]]]) -> None:
        """Starts a cluster, given the program and the flags of each member."""
        among = range(len(members))
        self.members = [self.serve(number, program, *flags, among=among) for number, (program, flags) in enumerate(members)]
        self.wait()

    def wait(self) -> None:
        """Waits until every member answers a linearizable read."""
        for member in self.members:
            ask(member, "kv/range", {"key": "AA=="})

    def leader(self) -> Server:
        return retry("a leader", lambda: next(filter(leads, self.members), None))

    def kill_leader(self) -> None:
        """Starts it again once another member leads."""
        leader = self.leader()
        leader.kill()
        self.leader()
        leader.start()
        self.wait()

    def move_leader(self, target: Server) -> None:
        request = {"targetID": ask(target, "maintenance/status", {})["header"]["member_id"]}

        def transfer() -> bool:
            self.leader().call("maintenance/transfer-leadership", request, CALL_TIMEOUT_SECS)
            return leads(target)

        retry(f"{target.name} to lead", transfer)

    def destroy(self) -> None:
        for member in self.members:
            member.process.kill()
        for member in self.members:
            member.wipe()

    def identity(self, member: int, among: Sequence[int] = ()) -> list[Word]:
        """The flags with which etcdutl creates the data directory of a member."""
        own: list[Word] = ["--name", f"m{member}", "--data-dir", self.folder / f"m{member}"]
        return [*own, "--initial-advertise-peer-urls", self.peer_url(member), "--initial-cluster", self.initial_cluster(among or [member])]

    def run(self, *words: Word) -> str:
        return output(harness.attempt(*words, variables=self.variables, cwd=self.folder))

    def refused(self, reason: str, *words: Word, **variables: str) -> None:
        done = harness.attempt(*words, variables=self.variables | variables, cwd=self.folder)
        check(done.returncode != 0 and reason in done.stderr, f"{' '.join(map(str, words))} must fail with {reason!r}: {done.stderr}")

    def close(self) -> None:
        self.is_closed = True
        super().close()
