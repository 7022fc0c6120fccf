"""A minimal client of the Kubernetes API, over HTTPS with the administrator's credentials."""

import base64
import http.client
import json
import pathlib
import re
import select
import ssl
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

Object = dict[str, Any]
# The errors of a client while a server, or one that it depends on, restarts.
BROKEN = (OSError, http.client.HTTPException)


class ApiError(Exception):
    """An error response."""

    def __init__(self, status: int, text: str) -> None:
        super().__init__(f"{status}: {text[:400]}")
        self.status = status


class Api:
    """A thread-safe client with one connection per thread."""

    def __init__(self, address: str, kubeconfig: str) -> None:
        self.address = address
        self.context = ssl.create_default_context(cadata=embedded(kubeconfig, "certificate-authority-data"))
        with tempfile.TemporaryDirectory() as folder:
            pair = pathlib.Path(folder) / "pair.pem"
            pair.write_text(embedded(kubeconfig, "client-certificate-data") + embedded(kubeconfig, "client-key-data"))
            self.context.load_cert_chain(pair)
        self.own = threading.local()

    def connect(self, timeout: float) -> http.client.HTTPSConnection:
        return http.client.HTTPSConnection(self.address, context=self.context, timeout=timeout)

    def text(self, method: str, path: str, body: Object | None = None, kind: str = "application/json") -> str:
        """Makes one call without retries. If the response is lost, the error is one of `BROKEN`, and the call may have taken effect."""
        if not hasattr(self.own, "connection"):
            self.own.connection = self.connect(40)
        # The server closes idle connections, which makes them readable. The request then opens a new one.
        if self.own.connection.sock and select.select([self.own.connection.sock], [], [], 0)[0]:
            self.own.connection.close()
        try:
            self.own.connection.request(method, path, None if body is None else json.dumps(body), {"Content-Type": kind})
            answer = self.own.connection.getresponse()
            text = answer.read().decode()
        except BROKEN:
            self.own.connection.close()
            raise
        if answer.status >= 300:
            raise ApiError(answer.status, text)
        return text

    def call(self, method: str, path: str, body: Object | None = None, kind: str = "application/json") -> Object:
        parsed: Object = json.loads(self.text(method, path, body, kind))
        return parsed

    def get(self, path: str) -> Object:
        return self.call("GET", path)

    def merge(self, path: str, body: Object) -> Object:
        return self.call("PATCH", path, body, "application/merge-patch+json")

    def watch(self, path: str, since: str) -> Iterator[Object]:
        """Yields the events of one watch request until the server ends it."""
        connection = self.connect(40)
        try:
            connection.request("GET", f"{path}?watch=true&allowWatchBookmarks=true&timeoutSeconds=30&resourceVersion={since}")
            answer = connection.getresponse()
            if answer.status != 200:
                raise ApiError(answer.status, answer.read().decode())
            while line := answer.readline():
                yield json.loads(line)
        finally:
            connection.close()

    def metrics(self) -> str:
        return self.text("GET", "/metrics")


def embedded(kubeconfig: str, name: str) -> str:
    found = re.search(rf"{name}: (\S+)", kubeconfig)
    assert found, f"no {name} in the configuration"
    return base64.b64decode(found[1]).decode()


def until_served(call: Callable[[], Any], timeout: float = 90, missing: bool = False) -> Any:
    """Retries an idempotent call while the server is unavailable. With `missing`, also retries until the object exists."""
    transient = (429, 500, 503, 504, *([404] if missing else []))
    end = time.monotonic() + timeout
    while True:
        try:
            return call()
        except (*BROKEN, ApiError) as error:
            if time.monotonic() > end or (isinstance(error, ApiError) and error.status not in transient):
                raise
            time.sleep(0.1)
