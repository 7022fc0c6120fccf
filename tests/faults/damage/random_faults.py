"""Random single faults in the data directories of three members with --join, under load."""

import base64
import random
import re
import shutil
import threading
import time
from collections import Counter
from pathlib import Path

from filled import PAGE_BYTES, FilledCluster, overwrite
from harness import NETWORK_ERRORS, Failed, check, encoded, eventually, retry

KEYS = 200
REPAIR_SECS_MAX = 60
# A scrub of these small files that ends so long after a fault has also begun after it.
SCRUB_SECS_MAX = 5
KINDS = ["flipped bit", "zeroed page", "misplaced write", "lost write", "truncation", "deletion"]
FILES = ["snap/db", "snap/db", "snap/db", "checksums", "snap/*.snap", "wal/*.wal", "wal/*.wal"]


def value_of(number: int) -> str:
    return f"{number:08}" * (1 + number % 97)


class Load(threading.Thread):
    """Overwrites keys through all members in turn, and checks a linearizable read after each write."""

    def __init__(self, c: FilledCluster) -> None:
        super().__init__(daemon=True)
        self.c = c
        # The number of the last acknowledged write of each key. It may also have that of a write whose outcome is unknown.
        self.acknowledged: dict[str, int] = {}
        self.undecided: set[int] = set()
        self.wrong: list[str] = []
        self.is_over = threading.Event()

    def run(self) -> None:
        number = 0
        while not self.is_over.wait(0.02):
            number += 1
            key = f"load/{number % KEYS}"
            self.undecided.add(number)
            try:
                self.c.call(number % 3, "kv/put", key=encoded(key), value=encoded(value_of(number)))
                self.acknowledged[key] = number
                self.undecided.remove(number)
                self.check_keys((number + 1) % 3, f"load/{number * 7 % KEYS}")
            except NETWORK_ERRORS:
                continue

    def check_keys(self, member: int, key: str, range_end: str = "") -> bool:
        """Notes wrong values, and returns true for `eventually`."""
        expected = {each: number for each, number in dict(self.acknowledged).items() if range_end or each == key}
        pairs = self.c.call(member, "kv/range", key=encoded(key), range_end=encoded(range_end)).get("kvs", [])
        found = {base64.b64decode(pair["key"]).decode(errors="replace"): base64.b64decode(pair["value"]) for pair in pairs}
        for each, number in expected.items():
            value = found.get(each, b"0")
            written = int(value[:8]) if value[:8].isdigit() else 0
            if value != value_of(written).encode() or not (written >= number or written in self.undecided):
                self.wrong.append(f"m{member} has {value[:24]!r} in {each}, after the write {number}")
        return True


def spoil(path: Path, earlier: bytes, kind: str, rng: random.Random) -> None:
    content = path.read_bytes().rstrip(b"\0")
    offset = rng.randrange(len(content))
    start = offset // PAGE_BYTES * PAGE_BYTES
    other = rng.randrange(0, len(content), PAGE_BYTES)
    pages = {"zeroed page": b"", "misplaced write": content[other : other + PAGE_BYTES], "lost write": earlier[start : start + PAGE_BYTES]}
    if kind == "flipped bit":
        overwrite(path, offset, bytes([content[offset] ^ 1 << rng.randrange(8)]))
    elif kind == "truncation":
        with open(path, "r+b") as file:
            file.truncate(offset)
    elif kind == "deletion":
        path.unlink()
    else:
        overwrite(path, start, pages[kind].ljust(PAGE_BYTES, b"\0")[: path.stat().st_size - start])


def is_sound(c: FilledCluster, member: int, scrubbed_after: float) -> bool:
    """Whether all three are voters with equal data, and the member's last scrub has found nothing that matters."""
    server = c.servers[member]
    # As a service manager would. A member that has lost its whole log waits for that, since it may have the last copy.
    if server.process.poll() is not None or server.logged("no longer votes or takes writes"):
        server.kill()
        server.start()
    age = c.metric(member, "quorate_scrub_age_seconds")
    if age is None or time.monotonic() - age - 1 < scrubbed_after or c.metric(member, "quorate_data_equal_members") != 2:
        return False
    findings = [each for each in c.present_findings() if (each["kind"], each["level"]) != ("log-damaged", "warning")]
    check(not findings, findings)
    return all(c.metric(each, "quorate_data_verified") for each in range(3))


def await_soundness(c: FilledCluster, member: int, is_stopped: bool, fault: str) -> float:
    """Returns the time since the member has first logged the damage, or 0 if it has met none."""
    log = c.servers[member].log
    logged_bytes = log.stat().st_size
    scrubbed_after = time.monotonic() + (-1 if is_stopped else SCRUB_SECS_MAX)
    noticed_at: list[float] = []

    def is_over() -> bool:
        if not noticed_at and re.search(b"damaged|deleted|cannot continue", log.read_bytes()[logged_bytes:]):
            noticed_at.append(time.monotonic())
        return is_sound(c, member, scrubbed_after)

    eventually(f"the repair of a {fault}", is_over, 240, (Failed, *NETWORK_ERRORS))
    return time.monotonic() - noticed_at[0] if noticed_at else 0


def random_faults(seed: int, count: int, c: FilledCluster) -> None:
    rng = random.Random(seed)
    for member in range(3):
        c.launch_joining(member, "--snapshot-count=100")
    c.fill()
    load = Load(c)
    load.start()
    c.callback(load.is_over.set)
    outcomes: Counter[str] = Counter()
    slowest_secs = 0.0
    for _ in range(count):
        member, pattern, kind, is_stopped = rng.randrange(3), rng.choice(FILES), rng.choice(KINDS), rng.random() < 0.6
        server = c.servers[member]
        fault = f"{kind} in {pattern} of the {'stopped' if is_stopped else 'running'} m{member}"
        earlier = {path: path.read_bytes().rstrip(b"\0") for path in server.dir.glob(f"member/{pattern}")}
        writes = max(load.acknowledged.values(), default=0) + 30
        eventually("the load goes on", lambda: max(load.acknowledged.values(), default=0) > writes)
        if is_stopped:
            server.kill()
        paths = sorted(server.dir.glob(f"member/{pattern}"))[-2:] or [c.db(member)]
        path = rng.choice(paths)
        spoil(path, earlier.get(path, b""), kind, rng)
        slowest_secs = max(slowest_secs, await_soundness(c, member, is_stopped, fault))
        check(not c.is_long_form or slowest_secs < REPAIR_SECS_MAX, f"the repair of a {fault} took {slowest_secs:.0f} s")
        for each in range(3):
            eventually("a read of all keys", lambda: load.check_keys(each, "load/", "load0"), tolerated=NETWORK_ERRORS)
        check(not load.wrong, f"after a {fault}: {load.wrong[:3]}")
        # A slow scrub may have passed the place before the fault. Then these reads were the first to meet it.
        retry(f"the end of the repair of a {fault}", lambda: is_sound(c, member, 0))
        old = c.set_aside(member) + c.set_aside(member, "removed")
        outcomes[old[0].name.split("-")[0] if old else "kept its files"] += 1
        # Otherwise the member would take the next fault for damage that comes back.
        for folder in old:
            shutil.rmtree(folder)
        c.attempt(*c.command("compact", retry("a status", lambda: c.status(member))["header"]["revision"]))
    c.figures.append(f"{count} faults: {dict(outcomes)}; the slowest repair took {slowest_secs:.0f} s")
