"""A member with little memory and few files, and a client that uses it properly."""

import http.client
import json
import os
from pathlib import Path
from typing import Any

from calls import BIG
from cluster import Server
from harness import Failed, encoded
from login import Login

MEMORY_BYTES, FILES = 512 << 20, 1024


class Cgroup:
    """A memory limit without swap, with version 1 or 2 of the kernel's interface."""

    def __init__(self) -> None:
        groups = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines())
        if "memory" in groups:
            root = Path("/sys/fs/cgroup/memory")
            own = root / groups["memory"].lstrip("/")
            parent = own if own.is_dir() else root
            limits = {"memory.limit_in_bytes": MEMORY_BYTES, "memory.memsw.limit_in_bytes": MEMORY_BYTES}
        else:
            own = Path("/sys/fs/cgroup") / groups[""].lstrip("/")
            controls = (folder / "cgroup.subtree_control" for folder in [own, *own.parents])
            parent = next(path.parent for path in controls if path.exists() and "memory" in path.read_text())
            limits = {"memory.max": MEMORY_BYTES, "memory.swap.max": 0}
        self.dir = parent / f"quorate-bench-{os.getpid()}"
        self.dir.mkdir()
        for name, limit in limits.items():
            if "sw" not in name or (self.dir / name).exists():
                (self.dir / name).write_text(str(limit))

    def wrapper(self, threads: int) -> list[str]:
        """Runs the rest of its arguments in this cgroup, with few files."""
        lines = [f"echo $$ >'{self.dir}/cgroup.procs'", f"ulimit -n {FILES}", f'GOMAXPROCS={threads} exec "$@"']
        return ["sh", "-ec", "\n".join(lines), "sh"]


def own_memory(server: Server) -> int:
    """The bytes of a process without the files that it has mapped."""
    if server.process.poll() is not None:
        raise Failed(f"{server.name} has ended with {server.process.returncode}:\n{server.log.read_text()[-2000:]}")
    status = Path(f"/proc/{server.process.pid}/status").read_text()
    return 1024 * int(status.split("RssAnon:")[1].split()[0])


class Proper:
    """Its calls must all succeed. It has an address of its own."""

    def __init__(self, port: int, login: Login) -> None:
        self.port = port
        self.login = login
        self.connection = self.connect()

    def connect(self) -> http.client.HTTPConnection:
        source = ("127.0.0.3", 0)
        if self.login.tls:
            return http.client.HTTPSConnection("127.0.0.1", self.port, timeout=60, source_address=source, context=self.login.tls)
        return http.client.HTTPConnection("127.0.0.1", self.port, timeout=60, source_address=source)

    def request(self, method: str, path: str, body: str | None = None) -> bytes:
        self.connection.request(method, path, body, {"Content-Type": "application/x-www-form-urlencoded"} | self.login.http_headers(path))
        response = self.connection.getresponse()
        text = response.read()
        if response.status >= 300:
            raise Failed(f"{path} has failed for a proper client: {response.status} {text[:200]!r}")
        return text

    def call(self, path: str, **request: object) -> Any:
        return json.loads(self.request("POST", f"/v3/{path}", json.dumps(request)))

    def metrics(self) -> dict[str, float]:
        lines = (line.rsplit(" ", 1) for line in self.request("GET", "/metrics").decode().splitlines())
        return {name: float(value) for name, value in lines if not name.startswith("#")}

    def begin(self) -> None:
        self.lease, self.watching = self.call("lease/grant", TTL=600)["ID"], self.connect()
        request = json.dumps({"create_request": {"key": encoded(b"proper")}})
        self.watching.request("POST", "/v3/watch", request, self.login.http_headers("/v3/watch"))
        self.events = self.watching.getresponse()
        self.events.readline()

    def work(self) -> None:
        """A put, its event, a renewal, a range of 2 MB, and a health check on a new connection."""
        revision = self.call("kv/put", key=encoded(b"proper"), value=encoded(b"1"))["header"]["revision"]
        event = json.loads(self.events.readline())["result"]["events"][0]["kv"]["mod_revision"]
        ttl = self.call("lease/keepalive", ID=self.lease)["result"]["TTL"]
        keys = len(self.call("kv/range", key=encoded(BIG), range_end=encoded(b"/big0"), limit=20)["kvs"])
        Proper(self.port, self.login).request("GET", "/health")
        if (event, ttl, keys) != (revision, "600", 20):
            raise Failed(f"a proper client has got the event {event} after {revision}, the TTL {ttl} and {keys} keys")
