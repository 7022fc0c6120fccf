"""An HTTP proxy in front of an object store that fails as real ones do. Requests pass unchanged, because they are signed."""

import collections
import http.client
import http.server
import random
import re
import socket
import threading
import time
import urllib.parse
from dataclasses import dataclass

FAULTS = ("error", "throttled", "conflict", "slow", "cut before", "cut after", "cut within")
PAGE_OBJECTS = 7
OBJECT = re.compile(rb"<Contents>.*?</Contents>|<Blob>.*?</Blob>", re.DOTALL)
TOKEN = re.compile(rb"<NextContinuationToken>.*?</NextContinuationToken>|<NextMarker>.*?</NextMarker>|<NextMarker ?/>")


@dataclass
class Response:
    status: int
    headers: list[tuple[str, str]]
    body: bytes


def refusal(status: int, code: str) -> Response:
    return Response(status, [], f"<Error><Code>{code}</Code><Message>From the test's proxy.</Message></Error>".encode())


class Proxy(http.server.ThreadingHTTPServer):
    daemon_threads = True

    def __init__(self, port: int, store_port: int, seed: int) -> None:
        super().__init__(("127.0.0.1", port), Handler)
        self.store_port = store_port
        self.fault_share = 0.0
        self.is_away = False
        self.seen: collections.Counter[str] = collections.Counter()
        self.random = random.Random(seed)
        self.lock = threading.Lock()
        self.pages: dict[str, Response] = {}
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, request: object, client_address: object) -> None:
        """Members are killed in the middle of their requests."""

    def next_fault(self, method: str) -> str | None:
        """The faults take turns, so that a short run has each of them."""
        with self.lock:
            if self.is_away:
                return "cut before"
            if self.random.random() >= self.fault_share:
                return None
            fault = min((fault for fault in FAULTS if fault != "conflict" or method == "PUT"), key=lambda fault: self.seen[fault])
            self.seen[fault] += 1
            return fault

    def first_page(self, listing: Response) -> Response:
        """Splits a listing, and keeps the later pages. The last one has the store's own token, if there is one."""
        objects = list(OBJECT.finditer(listing.body))
        if len(objects) <= PAGE_OBJECTS:
            return listing
        head, tail = listing.body[: objects[0].start()], listing.body[objects[-1].end() :]
        element, end = ("NextMarker", b"</EnumerationResults>") if b"<Blobs>" in head else ("NextContinuationToken", b"</ListBucketResult>")
        token = ""
        with self.lock:
            for start in reversed(range(0, len(objects), PAGE_OBJECTS)):
                body = head + b"".join(found.group() for found in objects[start : start + PAGE_OBJECTS]) + tail
                if token:
                    body = TOKEN.sub(b"", body).replace(end, f"<{element}>{token}</{element}>".encode() + end)
                token = f"page-{len(self.pages)}"
                self.pages[token] = Response(200, listing.headers, body)
            self.seen["listing in pages"] += 1
            return self.pages[token]


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Proxy

    def log_message(self, format: str, *args: object) -> None:
        pass

    def serve(self) -> None:
        length = int(self.headers.get("Content-Length", 0))
        body = self.rfile.read(length)
        fault = self.server.next_fault(self.command)
        if len(body) < length or fault == "cut before":
            return self.cut()
        refusals = {"error": (500, "InternalError"), "throttled": (503, "SlowDown"), "conflict": (409, "ConditionalRequestConflict")}
        if fault in refusals:
            return self.respond(refusal(*refusals[fault]))
        if fault == "slow":
            # The request may arrive after its sender has been deposed or killed.
            time.sleep(1.5)
        response = self.forward(body)
        if fault == "cut after":
            return self.cut()
        self.respond(response, len(response.body) // 2 if fault == "cut within" else None)
        if fault == "cut within":
            self.cut()

    do_GET = do_PUT = do_POST = do_DELETE = serve

    def forward(self, body: bytes) -> Response:
        query = dict(urllib.parse.parse_qsl(urllib.parse.urlsplit(self.path).query))
        token = query.get("continuation-token") or query.get("marker", "")
        if token in self.server.pages:
            return self.server.pages[token]
        store = http.client.HTTPConnection("127.0.0.1", self.server.store_port, timeout=60)
        try:
            store.request(self.command, self.path, body or None, dict(self.headers))
            answer = store.getresponse()
            own = ("content-length", "transfer-encoding", "connection")
            response = Response(answer.status, [pair for pair in answer.getheaders() if pair[0].lower() not in own], answer.read())
        finally:
            store.close()
        is_listing = "list-type" in query or query.get("comp") == "list"
        return self.server.first_page(response) if is_listing and response.status == 200 else response

    def respond(self, response: Response, body_bytes: int | None = None) -> None:
        self.send_response_only(response.status)
        for name, value in [*response.headers, ("Content-Length", str(len(response.body)))]:
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(response.body[:body_bytes])

    def cut(self) -> None:
        self.close_connection = True
        self.connection.shutdown(socket.SHUT_RDWR)
