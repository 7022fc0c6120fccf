"""Members as processes, called through the JSON gateway."""

import http.client
import json
import shutil
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from harness import Failed, Word
from processes import NETWORK_ERRORS, Sandbox, check, eventually

Json = dict[str, Any]


def call(port: int, path: str, request: Json, timeout_secs: float = 10) -> Json:
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=timeout_secs)
    try:
        connection.request("POST", f"/v3/{path}", json.dumps(request))
        response = connection.getresponse()
        body = response.read()
        check(response.status == 200, f"{path}: {body!r}")
        return json.loads(body)
    finally:
        connection.close()


class Member:
    def __init__(self, sandbox: Sandbox, name: str, program: Path) -> None:
        self.sandbox, self.name, self.program = sandbox, name, program
        self.port, self.peer_port = sandbox.port(), sandbox.port()
        self.peer_url = f"http://127.0.0.1:{self.peer_port}"
        self.data_dir = sandbox.directory / f"{name}.etcd"
        self.flags: list[Word] = []

    def identity(self) -> list[Word]:
        return ["--name", self.name, "--data-dir", self.data_dir, "--initial-advertise-peer-urls", self.peer_url]

    def start(self) -> None:
        self.process = self.sandbox.serve(self.program, self.name, self.port, self.peer_port, "--data-dir", self.data_dir, *self.flags)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def destroy(self) -> None:
        self.kill()
        shutil.rmtree(self.data_dir)

    def call(self, path: str, request: Json) -> Json:
        """For calls that can be repeated."""
        return eventually(f"{path} on {self.name}", lambda: call(self.port, path, request))

    def leads(self) -> bool:
        try:
            status = call(self.port, "maintenance/status", {})
        except (Failed, *NETWORK_ERRORS):
            return False
        return bool(status.get("leader") == status["header"]["member_id"])


class Cluster:
    def __init__(self, sandbox: Sandbox, members: Sequence[tuple[Path, Sequence[Word]]]) -> None:
        self.members = [Member(sandbox, f"m{number}", program) for number, (program, _) in enumerate(members)]
        initial = ",".join(f"{member.name}={member.peer_url}" for member in self.members)
        for member, (_, flags) in zip(self.members, members):
            member.flags = ["--initial-cluster", initial, *flags]
            member.start()
        self.wait()

    def wait(self) -> None:
        """Until every member answers a linearizable read."""
        for member in self.members:
            member.call("kv/range", {"key": "AA=="})

    def leader(self) -> Member:
        return eventually("a leader", lambda: next((member for member in self.members if member.leads()), None))

    def kill_leader(self) -> None:
        """Starts it again once another member leads."""
        leader = self.leader()
        leader.kill()
        self.leader()
        leader.start()
        self.wait()

    def move_leader(self, target: Member) -> None:
        request = {"targetID": target.call("maintenance/status", {})["header"]["member_id"]}

        def transfer() -> bool:
            call(self.leader().port, "maintenance/transfer-leadership", request)
            return target.leads()

        eventually(f"{target.name} to lead", transfer)

    def destroy(self) -> None:
        for member in self.members:
            member.process.kill()
        for member in self.members:
            member.destroy()
