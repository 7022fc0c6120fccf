"""What every scenario gets."""

import argparse
from dataclasses import dataclass
from pathlib import Path

from cluster import Member
from harness import reference
from history import Keys, keys_of
from processes import Sandbox

BUMP = 1_000_000_000


@dataclass
class Context:
    sandbox: Sandbox
    options: argparse.Namespace

    def __post_init__(self) -> None:
        self.etcd, self.etcdctl, self.etcdutl = (self.options.ours / name for name in ("etcd", "etcdctl", "etcdutl"))
        self.reference = reference(self.options, "3.7")
        self.restored = Member(self.sandbox, "restored", self.etcd)

    def new_cluster_flags(self) -> list[str | int | Path]:
        return [*self.restored.identity(), "--initial-cluster", f"restored={self.restored.peer_url}"]

    def read_restored(self, program: Path | None = None) -> tuple[Keys, int]:
        """Starts a member on the restored directory, returns its keys and its revision, and removes it."""
        self.restored.program = program or self.etcd
        self.restored.start()
        response = self.restored.call("kv/range", {"key": "AA==", "range_end": "AA=="})
        self.restored.destroy()
        return keys_of(response), int(response["header"]["revision"])
