"""Random writes, and a model that says which keys exist after each revision.

Each write is one transaction that also puts its number into the key `write`, so it makes exactly one revision. The model learns the
revision from the response. If the response was lost, it asks the running cluster. It never reads the archive.
"""

import base64
import random
import threading
import time
from dataclasses import dataclass

from harness import NETWORK_ERRORS, check, encoded
from processes import Json, Sandbox, ask

LEASE = 7
WRITERS = 3
PAUSE_SECS = 0.03

# By key: value, create revision, mod revision, version, lease.
Keys = dict[str, tuple[str, int, int, int, int]]


def decoded(text: str) -> str:
    return base64.b64decode(text).decode()


def keys_of(response: Json) -> Keys:
    def record(kv: Json) -> tuple[str, int, int, int, int]:
        return decoded(kv["value"]), int(kv["create_revision"]), int(kv["mod_revision"]), int(kv["version"]), int(kv.get("lease", 0))

    return {decoded(kv["key"]): record(kv) for kv in response.get("kvs", [])}


@dataclass
class Write:
    """If `key` exists and `deletes` is set, deletes all keys that begin with it. Otherwise puts it."""

    number: int
    key: str
    value: str
    lease: int
    deletes: bool
    sent: float
    acknowledged: float | None = None

    def request(self) -> Json:
        mark = {"request_put": {"key": encoded("write"), "value": encoded(str(self.number))}}
        put = {"request_put": {"key": encoded(self.key), "value": encoded(self.value), "lease": self.lease}}
        delete = {"request_delete_range": {"key": encoded(self.key), "range_end": encoded(self.key + "~")}}
        exists = {"key": encoded(self.key), "target": "VERSION", "result": "GREATER", "version": 0}
        return {"compare": [exists], "success": [mark, delete if self.deletes else put], "failure": [mark, put]}

    def apply(self, keys: Keys, revision: int) -> None:
        def put(key: str, value: str, lease: int) -> None:
            _, created, _, version, _ = keys.get(key, ("", revision, 0, 0, 0))
            keys[key] = (value, created, revision, version + 1, lease)

        put("write", str(self.number), 0)
        if self.deletes and self.key in keys:
            for key in [key for key in keys if key.startswith(self.key)]:
                del keys[key]
        else:
            put(self.key, self.value, self.lease)


class History:
    def __init__(self, sandbox: Sandbox, seed: int) -> None:
        self.sandbox = sandbox
        self.random = random.Random(seed)
        self.writes: list[Write] = []
        self.by_revision: dict[int, Write] = {}
        self.lock = threading.Lock()
        self.stopped = threading.Event()
        # If the cluster has an autopilot, that has written its settings before the first write of this history.
        before = ask(sandbox.leader(), "kv/range", {"key": "AA==", "range_end": "AA=="})
        self.keys_before, self.first_revision = keys_of(before), int(before["header"]["revision"]) + 1
        sandbox.leader().call("lease/grant", {"ID": LEASE, "TTL": 36000}, 60)
        sandbox.callback(self.stopped.set)
        self.writers = [threading.Thread(target=self.write, daemon=True) for _ in range(WRITERS)]
        for writer in self.writers:
            writer.start()

    def write(self) -> None:
        while not self.stopped.wait(PAUSE_SECS):
            with self.lock:
                choose = self.random
                key, value = f"k/{choose.randrange(300)}", choose.randbytes(choose.choice([4, 40, 2000])).hex()
                write = Write(len(self.writes), key, value, choose.choice([0, LEASE]), choose.random() < 0.1, time.time())
                self.writes.append(write)
                member = choose.choice(self.sandbox.members)
            try:
                response = member.call("kv/txn", write.request(), 2)
            except NETWORK_ERRORS:
                continue
            with self.lock:
                write.acknowledged = time.time()
                self.by_revision[int(response["header"]["revision"])] = write

    def stop(self) -> None:
        self.stopped.set()
        for writer in self.writers:
            writer.join()

    def settle(self) -> int:
        """Learns the write of every revision up to the current one, which it returns."""
        member = self.sandbox.leader()
        newest = int(ask(member, "kv/range", {"key": encoded("write")})["header"]["revision"])
        for revision in range(self.first_revision, newest + 1):
            if revision not in self.by_revision:
                self.learn(keys_of(ask(member, "kv/range", {"key": encoded("write"), "revision": revision})), revision)
        return newest

    def learn(self, keys: Keys, revision: int) -> None:
        with self.lock:
            self.by_revision.setdefault(revision, self.writes[int(keys["write"][0])])

    def acknowledged_before(self, moment: float) -> int:
        """The highest revision that a client had seen by then."""
        with self.lock:
            seen = [revision for revision, write in self.by_revision.items() if write.acknowledged and write.acknowledged < moment]
        return max(seen, default=self.first_revision - 1)

    def compare(self, restored: Keys, revision: int) -> None:
        expected = dict(self.keys_before)
        for step in range(self.first_revision, revision + 1):
            check(step in self.by_revision, f"the cluster never had revision {step}")
            self.by_revision[step].apply(expected, step)
        different = sorted(key for key in expected.keys() | restored.keys() if expected.get(key) != restored.get(key))
        check(not different, f"at revision {revision}, {len(different)} keys differ from the model, such as {different[:5]}")
