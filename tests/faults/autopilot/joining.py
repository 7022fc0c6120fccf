"""Members that find each other with --join, and a writer that checks what they have acknowledged."""

import itertools
import json
import threading
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from cluster import Cluster, Server
from harness import NETWORK_ERRORS, Failed, Word, encoded, eventually


def expect(found: object, wanted: object) -> None:
    if found != wanted:
        raise Failed(f"{found!r}, but {wanted!r} was expected")


class JoiningCluster(Cluster):
    long_form_uses_production = True

    def __init__(self, ours: Path, is_long_form: bool, references: dict[str, Path]) -> None:
        super().__init__(ours, is_long_form)
        self.references = references

    def launch(self, member: int, *flags: Word, among: Iterable[int] = (), release: str = "", **variables: str) -> Server:
        """`among` is its --initial-cluster, and `release` that of etcd."""
        return self.add(member, self.references.get(release, self.ours) / "etcd", *flags, among=among, variables=variables)

    def join(self, member: int, *flags: Word) -> Server:
        return self.launch(member, f"--join={self.urls(1, 2, 3)}", *flags)

    def found(self, *flags: Word) -> None:
        for member in (3, 1, 2):
            self.join(member, "--cluster-size=3", *flags)
        # Two members already serve the cluster while the third has not written its log.
        for member in (1, 2, 3):
            self.servers[member].ready()
        self.await_members("m1 m2 m3")
        eventually("the size is stored", lambda: self.ctl("get", "/quorate/cluster/size"), tolerated=(Failed,))

    def wipe_and_await(self, member: int) -> None:
        """Does nothing but start the same command, and waits for a voter with a new ID."""
        before = self.members()
        self.wipe(member)
        self.servers[member].start()
        self.servers[member].ready()
        self.await_members(" ".join(sorted(before)))
        expect([name for name, id in self.members().items() if id != before[name]], [f"m{member}"])

    def read(self, *words: str) -> Any:
        """Repeats a call that an election can make fail."""
        return json.loads(eventually(" ".join(words), lambda: self.ctl(*words, "-w", "json"), tolerated=(Failed,)))

    def members(self) -> dict[str, int]:
        """IDs by name. That of a learner is in brackets."""
        listed = self.read("member", "list")["members"]
        return {("({})" if each.get("isLearner") else "{}").format(each.get("name", "")): each["ID"] for each in listed}

    def await_members(self, names: str) -> None:
        def is_reached() -> bool:
            expect(sorted(self.members()), sorted(names.split()))
            return True

        eventually("the members", is_reached, tolerated=(Failed,))

    def await_note(self, words: str) -> None:
        eventually(f"the status says {words!r}", lambda: words in self.ctl("autopilot", "status"), tolerated=(Failed,))

    def reported_leader(self) -> str:
        """The name that `autopilot status` shows."""
        members = self.read("autopilot", "status")["members"]
        return next((str(member["name"]) for member in members if member["role"] == "leader"), "")

    def expect_refusal(self, server: Server, cause: str) -> None:
        server.await_line(f'"level":"fatal".*{cause}')
        expect(server.process.wait(60), 1)

    def measured(self, what: str, secs: float, secs_max: float) -> None:
        """Only the long form has the CPUs to itself."""
        self.figures.append(f"{what} {secs:.1f} s")
        if self.is_long_form and secs > secs_max:
            raise Failed(f"{what} {secs:.1f} s, but {secs_max} are allowed")

    @contextmanager
    def writing(self, pause_secs_max: float = float("inf")) -> Iterator[None]:
        """Writes new keys through each member. Afterwards all that were acknowledged must be there."""
        ended = threading.Event()
        times = [time.monotonic()]
        keys: set[str] = set()

        def write(member: int) -> None:
            while not ended.wait(0.05):
                key = encoded(f"/load/{member}/{time.monotonic_ns()}")
                try:
                    if self.page(member, "v3/kv/put", {"key": key}, 0.5)[0] == 200:
                        keys.add(key)
                        times.append(time.monotonic())
                except NETWORK_ERRORS:
                    continue

        threads = [threading.Thread(target=write, args=(member,)) for member in self.servers]
        for thread in threads:
            thread.start()
        try:
            eventually("a first write", lambda: keys)
            yield
            written = len(keys)
            eventually("a last write", lambda: len(keys) > written)
        finally:
            ended.set()
            for thread in threads:
                thread.join()
        expect(keys - {pair["key"] for pair in self.read("get", "--prefix", "/load/")["kvs"]}, set())
        self.measured(f"{len(keys)} writes, longest pause", max(b - a for a, b in itertools.pairwise(times)), pause_secs_max)
