"""What every scenario gets."""

import argparse
from dataclasses import dataclass
from pathlib import Path

from harness import reference
from history import Keys, keys_of
from processes import Sandbox, ask
from production import Part

BUMP = 1_000_000_000
# The only member of each restored cluster.
RESTORED = 4


@dataclass
class Context:
    sandbox: Sandbox
    options: argparse.Namespace

    def __post_init__(self) -> None:
        self.etcd, self.etcdctl, self.etcdutl = (self.options.ours / name for name in ("etcd", "etcdctl", "etcdutl"))
        self.reference = reference(self.options, "3.7")
        self.restored_dir = self.sandbox.folder / f"m{RESTORED}"

    def new_cluster_flags(self) -> list[str]:
        return self.sandbox.identity(RESTORED, [RESTORED])

    def read_restored(self, program: Path | None = None) -> tuple[Keys, int]:
        """Starts a member on the restored directory, returns its keys and its revision, and removes it."""
        # The autopilot would write to the keys that are compared, and nobody reads an archive of this member.
        with self.sandbox.without(Part.AUTOPILOT, Part.ARCHIVE):
            member = self.sandbox.add(RESTORED, program or self.etcd, among=[RESTORED])
        response = ask(member, "kv/range", {"key": "AA==", "range_end": "AA=="})
        member.wipe()
        return keys_of(response), int(response["header"]["revision"])
