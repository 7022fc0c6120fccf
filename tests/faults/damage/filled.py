"""A cluster with known data, the means to damage it, and the checks of what it then says."""

import base64
import json
import re
import urllib.error
from pathlib import Path
from typing import Any

from cluster import Cluster, Finding, Server
from harness import Failed, Word, check, encoded, eventually, retry
from production import Part

PAGE_BYTES = 4096
ACCOUNT = "pay-1000-to-alice"
# With frequent snapshots, a start can't get the data from the log alone.
FLAGS = ["--snapshot-count=20", "--snapshot-catchup-entries=10"]
ELECTION_ERRORS = "leader changed|no leader|request timed out|proposal dropped"


def overwrite(path: Path, offset: int, data: bytes) -> None:
    """Changes the file in place, as a running member would see it."""
    with open(path, "r+b") as file:
        file.seek(offset)
        file.write(data)


def offsets_of(path: Path, text: str) -> list[int]:
    offsets = [found.start() for found in re.finditer(re.escape(text.encode()), path.read_bytes())]
    check(offsets, f"{text} is not in {path}")
    return offsets


def flip(path: Path, text: str) -> None:
    """Flips one bit of the text, wherever it is."""
    for offset in offsets_of(path, text):
        overwrite(path, offset, bytes([text.encode()[0] ^ 8]))


def smudge(path: Path, text: str) -> None:
    """Overwrites the text, which is more than checksums can correct."""
    for offset in offsets_of(path, text):
        overwrite(path, offset, b"?" * len(text))


class FilledCluster(Cluster):
    command_timeout = "10s"
    call_timeout_secs = 10
    long_form_uses_production = True

    def __init__(self, ours: Path, is_long_form: bool, etcd: Path) -> None:
        super().__init__(ours, is_long_form)
        self.etcd = etcd
        self.size = 3
        # The revision at which `fill` has written the key `account`.
        self.account_revision = 0

    def launch(self, member: int, *flags: Word, programs: Path | None = None) -> Server:
        return self.add(member, (programs or self.ours) / "etcd", *FLAGS, *flags, among=range(self.size))

    def launch_joining(self, member: int, *flags: Word) -> Server:
        return self.add(member, self.ours / "etcd", *FLAGS, f"--join={self.urls(0, 1, 2)}", "--cluster-size=3", *flags, among=[])

    def start(self, *flags: Word, size: int = 3) -> None:
        self.size = size
        for member in range(size):
            self.launch(member, *flags)
        self.fill()

    def fill(self) -> None:
        """Writes the key `account` between other keys, so that its page has nothing that a start reads."""
        self.await_ready()
        for member in self.servers:
            self.await_metric(member, "etcd_server_is_learner", 0)
        pairs = [("account", ACCOUNT) if number == 30 else (f"key/{number}", f"value-{number:02}-" + "x" * 1500) for number in range(60)]
        revisions = [self.put(0, key, value) for key, value in pairs]
        self.account_revision = revisions[30]
        for member in self.servers:
            self.commit(member)

    def commit(self, member: int) -> None:
        """Returns once the database of the member has all that was written."""
        self.get(member, "none")
        self.ctl("snapshot", "save", "--consistency=s", str(self.folder / "commit.db"), at=[member])

    def wipe(self, member: int) -> None:
        """The scenarios wipe only a single member, to replace its cluster."""
        super().wipe(member)
        self.move_archive()

    def db(self, member: int) -> Path:
        return self.servers[member].dir / "member/snap/db"

    def segments(self, member: int) -> list[Path]:
        return sorted(self.servers[member].dir.glob("member/wal/*.wal"))

    def set_aside(self, member: int, kind: str = "replaced") -> list[Path]:
        return sorted(self.servers[member].dir.glob(f"{kind}-*"))

    def serve(self, member: int, path: str, **request: object) -> Any:
        """A call at a member that has started. Only an election may fail it, so an outage during a repair shows."""
        self.servers[member].ready()

        def attempt() -> Any:
            try:
                return self.call(member, path, **request)
            except urllib.error.HTTPError as error:
                message = json.load(error)["message"]
                check(re.search(ELECTION_ERRORS, message), f"m{member} refuses {path}: {message}")
                return None

        return eventually(f"m{member} has a leader", attempt)

    def put(self, member: int, key: str, value: str = "x") -> int:
        """Returns the revision of the write."""
        return int(self.serve(member, "kv/put", key=encoded(key), value=encoded(value))["header"]["revision"])

    def get(self, member: int, key: str = "account", is_local: bool = False) -> str:
        response = self.serve(member, "kv/range", key=encoded(key), serializable=is_local)
        return "".join(base64.b64decode(pair["value"]).decode() for pair in response.get("kvs", []))

    def expect_unavailable(self, member: int, path: str, **request: object) -> None:
        """An election also fails a request, so it is repeated until the refusal is for damage. It must never succeed."""

        def is_refused() -> bool:
            try:
                raise Failed(f"{path} answers {self.call(member, path, **request)}")
            except urllib.error.HTTPError as error:
                refusal = json.load(error)
                check(refusal["code"] == 14, refusal)
                return "damaged" in refusal["message"]

        # The refusal of a login must not pass for that of the request.
        if self.has(Part.USERS):
            retry(f"a login at m{member}", self.servers[member].http.token)
        eventually(f"m{member} refuses {path} for damage", is_refused)

    def present_findings(self) -> list[Finding]:
        # A busy test machine is slow, and the scenarios kill members.
        return [each for each in self.findings() if not (each["past"] or re.search("slow|behind", each["kind"]))]

    def await_finding(self, kind: str, words: str = "") -> Finding:
        def find() -> Finding | None:
            findings = self.present_findings()
            found = [each for each in findings if each["kind"] == kind and words in json.dumps(each)]
            check(found, findings)
            return found[0]

        return retry(f"doctor says {kind} {words}", find)

    def await_repair(self, member: int, count: int = 1) -> None:
        eventually(f"m{member} is repaired", lambda: len(self.servers[member].logged("replaced the database")) == count)
        self.await_metric(member, "quorate_data_equal_members", self.size - 1)
        check(self.get(member) == ACCOUNT, "a repaired member has a wrong value")

    def expect_no_findings(self) -> None:
        def has_none() -> bool:
            findings = self.present_findings()
            check(not findings, findings)
            return True

        retry("doctor finds nothing", has_none)

    def restore(self, member: int, file: str) -> None:
        # With the default raise, members from different files would refuse each other.
        self.etcdutl("snapshot", "restore", file, *self.identity(member, range(self.size)), "--bump-revision=0")

    def recover(self, *sources: Word, says: str = "has a damaged database") -> Server:
        """Makes the single member m5 from these sources, and starts it."""
        report = self.etcdutl("recover", *sources, "--yes", *self.identity(5, [5]), "--initial-cluster-token=new")
        check(says in report, report)
        self.move_archive()
        server = self.add(5, self.ours / "etcd", among=[5]).ready()
        if self.has(Part.USERS) and "Lost: the password of root" in report:
            # The manual advises this. The certificate of root permits it.
            self.ctl("user", "passwd", "root", "--interactive=false", at=[5], text=f"{self.root_password()}\n")
        return server
