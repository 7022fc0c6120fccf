"""Members, mock services and other programs of one scenario. All listen on loopback."""

import json
import ssl
import subprocess
import threading
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from cluster import Cluster, Server
from harness import Failed, Word, encoded, eventually, fetch, output

FAST = ["--check-interval=1s", "--check-failures=2"]
TXN_OPS_MAX = 128


def same(got: object, wanted: object) -> None:
    if got != wanted:
        raise Failed(f"got {got!r}, wanted {wanted!r}")


def contains(text: str, part: str) -> None:
    if part not in text:
        raise Failed(f"{part!r} is not in {text!r}")


def metrics(member: Server, *names: str) -> list[float]:
    page = fetch(f"{member.client}/metrics")
    return [float(page.partition(f"\nquorate_{name} ")[2].split()[0]) for name in names]


def put_all(member: Server, values: Mapping[str, object]) -> None:
    """Writes the values as JSON."""
    puts = [{"request_put": {"key": encoded(key), "value": encoded(json.dumps(value))}} for key, value in values.items()]
    for first in range(0, len(puts), TXN_OPS_MAX):
        member.call("kv/txn", {"success": puts[first : first + TXN_OPS_MAX]})


def dig(port: int, *words: str) -> str:
    command = ["dig", "@127.0.0.1", "-p", str(port), "+tries=1", "+time=5", *words]
    return subprocess.run(command, capture_output=True, text=True, check=False, timeout=120).stdout


class Mock(ThreadingHTTPServer):
    """Answers `/health` with `status` and `text`, `/to/URL` with a redirect, `/odd` with odd headers, and anything else with its address."""

    def __init__(self, host: str, certificate: Path | None = None) -> None:
        super().__init__((host, 0), Handler)
        self.host, self.address = host, f"{host}:{self.server_port}"
        self.status, self.text, self.connections = 200, "", 0
        if certificate:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(certificate, certificate.with_suffix(".key"))
            self.socket = context.wrap_socket(self.socket, server_side=True)
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()

    def server_bind(self) -> None:
        """The usual one looks up the name of the address."""
        self.socket.bind(self.server_address)
        self.server_port = self.socket.getsockname()[1]

    def verify_request(self, request: Any, client_address: Any) -> bool:
        self.connections += 1
        return True

    def close(self) -> None:
        self.shutdown()
        self.server_close()


class Handler(BaseHTTPRequestHandler):
    server: Mock

    def handle(self) -> None:
        # A check closes the connection as soon as it has the status.
        with suppress(OSError):
            super().handle()

    def do_GET(self) -> None:
        status, text = (self.server.status, self.server.text) if self.path == "/health" else (200, self.server.host)
        location = self.path.removeprefix("/to/") if self.path.startswith("/to/") else None
        self.send_response(302 if location else status)
        if location:
            self.send_header("Location", location)
        if self.path == "/odd":
            for number in range(120):
                self.send_header(f"Odd-{number} ", "folded\r\n line")
        self.send_header("Content-Length", str(len(text.encode())))
        self.end_headers()
        self.wfile.write(text.encode())

    def log_message(self, format: str, *args: Any) -> None:
        pass


class World(Cluster):
    """The members are m0, m1 and m2."""

    command_timeout = "30s"

    def dns_port(self, member: int = 0) -> int:
        return self.port(member, 2)

    def other_port(self, number: int) -> int:
        """For a program that is not a member."""
        return self.port(9, number)

    def start(self, *flags: str, size: int = 1, own_flags: Mapping[int, str] | None = None, wrapper: Sequence[Word] = ()) -> None:
        for member in range(size):
            words = [f"--listen-dns-urls=dns://127.0.0.1:{self.dns_port(member)}", "--dns-services=*", *flags]
            words += [own_flags[member]] if own_flags and member in own_flags else []
            self.add(member, self.ours / "etcd", *words, among=range(size), wrapper=wrapper)
        self.await_ready()

    def mock(self, host: str = "127.0.0.1", certificate: Path | None = None) -> Mock:
        mock = Mock(host, certificate)
        self.callback(mock.close)
        return mock

    def ctl(self, *words: str, at: Iterable[int] = (), status: int = 0, text: str = "") -> str:
        """Returns the standard output, followed by the warnings."""
        done = self.attempt(*self.command(*words, at=at), text=text)
        output(done, status)
        return done.stdout + done.stderr

    def refused(self, cause: str, *words: str, text: str = "") -> None:
        done = self.attempt(*self.command(*words), text=text)
        contains(done.stderr if done.returncode else f"{words} has succeeded", cause)

    def listed(self, *words: str) -> dict[str, Any]:
        return {each["id"]: each for each in json.loads(self.ctl("service", "list", "-wjson", *words).splitlines()[0])["instances"]}

    def await_status(self, id: str, status: str | None, *words: str) -> str:
        """Returns the check's output."""
        eventually(f"{id} is {status}", lambda: self.listed(*words).get(id, {}).get("status") == status, 60, (Failed,))
        return "".join(change["output"] for change in self.listed(*words).get(id, {}).get("changes", [])[:1])

    def revision(self, *words: str) -> int:
        return int(json.loads(self.ctl("get", "none", "-wjson", *words))["header"]["revision"])


Scenario = Callable[[World], None]
SCENARIOS: list[Scenario] = []


def scenario(function: Scenario) -> Scenario:
    SCENARIOS.append(function)
    return function
