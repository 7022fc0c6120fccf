"""HTTP requests to the client port of one member, with TLS and as the user root if the member requires that."""

import io
import json
import select
import socket
import ssl
import urllib.error
from collections.abc import Callable, Mapping
from http import HTTPStatus
from http.client import HTTPSConnection
from urllib.parse import urlsplit

from harness import fetch


class HttpClient:
    """A member forgets its tokens when it stops, so each of its processes needs a new client."""

    def __init__(self, url: str, tls: ssl.SSLContext | None, root_password: str) -> None:
        """If the password is empty, it does not log in."""
        self._url = url
        self._tls = tls
        self._root_password = root_password
        self._token = ""
        self._idle: list[HTTPSConnection] = []

    def fetch(self, path: str, body: object = None, method: str | None = None, timeout_secs: float = 30) -> str:
        """Like `harness.fetch`. Health checks and metrics need no login, so they also work without a leader."""

        def request(token: str) -> str:
            return self.fetch_with(token, path, body, method, timeout_secs)

        return self.with_token(request, timeout_secs) if path.startswith(("v2/", "v3/")) else request("")

    def fetch_with(self, token: str, path: str, body: object = None, method: str | None = None, timeout_secs: float = 30) -> str:
        """With TLS it keeps its connections open. Otherwise the handshakes of a load would take more CPU time than the cluster."""
        url = f"{self._url}/{path}"
        if not self._tls:
            return fetch(url, body, _authorization(token), method, timeout_secs)
        connection = self._connection(timeout_secs)
        try:
            data = None if body is None else json.dumps(body).encode()
            connection.request(method or ("GET" if data is None else "POST"), f"/{path}", data, _authorization(token))
            response = connection.getresponse()
            content = response.read()
        except BaseException:
            connection.close()
            raise
        self._idle.append(connection)
        if response.status >= HTTPStatus.MULTIPLE_CHOICES:
            raise urllib.error.HTTPError(url, response.status, response.reason, response.headers, io.BytesIO(content))
        return content.decode()

    def _connection(self, timeout_secs: float) -> HTTPSConnection:
        while True:
            try:
                connection = self._idle.pop()
            except IndexError:
                return HTTPSConnection(urlsplit(self._url).netloc, timeout=timeout_secs, context=self._tls)
            if connection.sock and not _is_closed(connection.sock):
                connection.sock.settimeout(timeout_secs)
                return connection
            connection.close()

    def connect(self, timeout_secs: float | None = None) -> socket.socket:
        """A connection for `send`. The caller reads the response from it, and closes it."""
        address = urlsplit(self._url)
        connection = socket.create_connection((address.hostname, address.port or 0), timeout_secs)
        return self._tls.wrap_socket(connection, server_hostname=address.hostname) if self._tls else connection

    def send(self, connection: socket.socket, path: str, body: object, headers: Mapping[str, str] | None = None) -> None:
        """Posts the body as JSON, and does not wait for the response."""
        text = json.dumps(body)
        fields = {"Host": "localhost", "Content-Length": str(len(text)), **_authorization(self.token()), **(headers or {})}
        head = "".join(f"{name}: {value}\r\n" for name, value in fields.items())
        connection.sendall(f"POST /{path} HTTP/1.1\r\n{head}\r\n{text}".encode())

    def with_token(self, request: Callable[[str], str], timeout_secs: float = 30) -> str:
        """Repeats the request with a new token if the member no longer knows the old one. Such a request has had no effect."""
        token = self.token(timeout_secs)
        try:
            return request(token)
        except urllib.error.HTTPError as error:
            if not token or error.code != HTTPStatus.UNAUTHORIZED:
                raise
        self._token = ""
        return request(self.token(timeout_secs))

    def token(self, timeout_secs: float = 30) -> str:
        """Logs in unless it has a token already. A login is a write, so it needs a leader."""
        if self._root_password and not self._token:
            login = {"name": "root", "password": self._root_password}
            response = self.fetch_with("", "v3/auth/authenticate", login, timeout_secs=timeout_secs)
            self._token = json.loads(response)["token"]
        return self._token


def _is_closed(idle: socket.socket) -> bool:
    """An idle connection has something to read only if the member has closed it."""
    events = select.poll()
    events.register(idle, select.POLLIN)
    return bool(events.poll(0))


def _authorization(token: str) -> dict[str, str]:
    return {"Authorization": token} if token else {}
