"""A client with a bad habit, which makes every call through every interface, again and again."""

import gzip
import socket
import ssl
import struct
from collections.abc import Iterator
from dataclasses import dataclass, field

from calls import REQUESTS, V2_PATHS, Call, all_calls
from login import Login

HABITS = ["never reads", "reads slowly", "never finishes its request", "leaks"]
ADDRESS = "127.0.0.2"
SLOW_READ_BYTES = 4096
# An unfinished request announces the first size, and ends after the second.
ANNOUNCED_BYTES, SENT_BYTES = 1_400_000, 256 << 10
FRAME_BYTES = 16 << 10
# Beyond this many connections the client closes its oldest, which the member has dropped long ago.
CONNECTIONS_MAX = 4000
# An interface that only refuses the client, for example for its login, has not been tested.
REFUSAL = b"HTTP/1.1 4"


@dataclass
class Ports:
    client: int
    console: int
    proxy: int


def frame(kind: int, flags: int, stream: int, data: bytes) -> bytes:
    return struct.pack(">I", len(data))[1:] + struct.pack(">BBI", kind, flags, stream) + data


def http2(calls: list[Call], habit: str, login: Login, is_compressed: bool) -> bytes:
    """A client that never reads keeps the small windows of the protocol. The others leave it to TCP to hold data back."""
    window = struct.pack(">I", 1 << 30)
    wide = frame(4, 0, 0, b"\0\4" + window) + frame(8, 0, 0, window)
    out = [b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", frame(4, 0, 0, b"") if habit == "never reads" else wide]
    for stream, call in zip(range(1, 1 << 20, 2), calls):
        head = [(":method", "POST"), (":scheme", "http"), (":path", call.path), (":authority", "etcd")]
        head += [("content-type", "application/grpc")] + [("grpc-encoding", "gzip")] * is_compressed
        head += [("token", login.token)] if login.token else []
        block = b"".join(bytes([0, len(name)]) + name.encode() + bytes([len(value)]) + value.encode() for name, value in head)
        out.append(frame(1, 4, stream, block))
        if habit == "never finishes its request":
            out.append(frame(0, 0, stream, struct.pack(">BI", is_compressed, ANNOUNCED_BYTES)))
            out += [frame(0, 0, stream, bytes(FRAME_BYTES))] * (2 if call.name in REQUESTS else 1)
        else:
            message = gzip.compress(call.wire) if is_compressed else call.wire
            out.append(frame(0, 1, stream, struct.pack(">BI", is_compressed, len(message)) + message))
    return b"".join(out)


def login_lines(login: Login, path: str) -> str:
    return "".join(f"{name}: {value}\r\n" for name, value in login.http_headers(path).items())


def http1(method: str, path: str, body: bytes, habit: str, login: Login, media: str = "application/json") -> bytes:
    length = len(body)
    if habit == "never finishes its request":
        method, body, length = "POST", b'{"key": "' + b"A" * SENT_BYTES, ANNOUNCED_BYTES
    head = f"{method} {path} HTTP/1.1\r\nHost: 127.0.0.1\r\nX-Quorate-Console: 1\r\nContent-Type: {media}\r\n"
    return f"{head}{login_lines(login, path)}Content-Length: {length}\r\n\r\n".encode() + body


def websocket(path: str, body: bytes, habit: str, login: Login) -> bytes:
    length = len(body)
    if habit == "never finishes its request":
        body, length = bytes(SENT_BYTES), ANNOUNCED_BYTES
    head = f"GET {path} HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n{login_lines(login, path)}"
    head += "Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n"
    return head.encode() + struct.pack(">BBQI", 0x81, 0xFF, length, 0) + body


def one_round(ports: Ports, habit: str, login: Login, calls: list[Call]) -> Iterator[tuple[str, int, bytes]]:
    """The connections that make each call through each interface: the interface, the port, and all that is sent."""
    yield "gRPC", ports.client, http2(calls, habit, login, False)
    yield "gzip", ports.client, http2(calls, habit, login, True)
    yield "grpc-proxy", ports.proxy, http2(calls, habit, login, False)
    for call in (call for call in calls if call.json_path):
        yield "JSON", ports.client, http1("POST", f"{call.json_path}", call.json, habit, login)
        yield "WebSocket", ports.client, websocket(f"{call.json_path}", call.json, habit, login)
        yield "console", ports.console, http1("POST", f"{call.json_path}", call.json, habit, login)
    for path in V2_PATHS:
        yield "v2", ports.client, http1("GET", path, b"", habit, login, "application/x-www-form-urlencoded")


@dataclass
class Connection:
    interface: str
    socket: socket.socket
    unsent: memoryview
    has_answered: bool = False


@dataclass
class Client:
    """Call `step` in a loop. The first round has all calls, the later ones those that hold much."""

    ports: Ports
    habit: str
    login: Login
    connections: list[Connection] = field(default_factory=list)
    # The interfaces whose first bytes were no REFUSAL. gRPC and WebSocket refuse only later, so any answer of theirs counts.
    answered: set[str] = field(default_factory=set)

    def __post_init__(self) -> None:
        # AuthDisable would switch authentication off for the rest of the test.
        calls = [call for call in all_calls() if not (self.login.user and call.name == "AuthDisable")]
        self.next_round = list(one_round(self.ports, self.habit, self.login, calls))
        self.later_rounds = list(one_round(self.ports, self.habit, self.login, [call for call in calls if call.name in REQUESTS]))

    def step(self) -> None:
        for interface, port, data in self.next_round:
            connected = socket.socket()
            connected.setblocking(False)
            connected.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 16 << 10)
            connected.bind((ADDRESS, 0))
            if self.login.tls and port == self.ports.client:
                connected = self.login.tls.wrap_socket(connected, server_hostname="127.0.0.1", do_handshake_on_connect=False)
            connected.connect_ex(("127.0.0.1", port))
            self.connections.append(Connection(interface, connected, memoryview(data)))
        self.next_round = self.later_rounds
        self.close(len(self.connections) - CONNECTIONS_MAX)
        self.connections = [connection for connection in self.connections if self.serve(connection)]

    def serve(self, connection: Connection) -> bool:
        """Returns whether the connection is still open."""
        try:
            if connection.unsent:
                connection.unsent = connection.unsent[connection.socket.send(connection.unsent) :]
            if self.habit in ("reads slowly", "leaks"):
                data = connection.socket.recv(SLOW_READ_BYTES if self.habit == "reads slowly" else 1 << 16)
            elif connection.has_answered:
                # A TLS socket can't peek, so this looks at the TCP socket below it.
                data = socket.socket.recv(connection.socket, 1, socket.MSG_PEEK)
            else:
                data = connection.socket.recv(len(REFUSAL))
        except BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError:
            return True
        except OSError:
            data = b""
        if not data:
            connection.socket.close()
        elif not connection.has_answered:
            connection.has_answered = True
            if not data.startswith(REFUSAL):
                self.answered.add(connection.interface)
        return bool(data)

    def close(self, count: int) -> None:
        for connection in self.connections[: max(count, 0)]:
            connection.socket.close()
        del self.connections[: max(count, 0)]
