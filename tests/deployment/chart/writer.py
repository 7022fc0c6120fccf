"""A client that writes through the Service without end, and remembers what was acknowledged."""

import base64
import http.client
import json
import ssl
import threading
import time

from api import BROKEN
from commands import Object, expect
from harness import Failed, eventually

PREFIX = "/written/"
PUTS_PER_SECOND = 10
# Some elections on a busy machine.
PAUSE_SECS_MAX = 20


class Writer:
    def __init__(self, host: str, password: str, authority: str | None) -> None:
        self.password, self.token = password, ""
        self.connection = http.client.HTTPConnection(host, 2379, timeout=3)
        if authority:
            self.connection = http.client.HTTPSConnection(host, 2379, timeout=3, context=ssl.create_default_context(cadata=authority))
        self.acknowledged: list[str] = []
        self.pause_secs = 0.0
        self.last_error = ""
        self.stopped = threading.Event()
        self.thread = threading.Thread(target=self.write, daemon=True)
        self.thread.start()
        self.await_progress()

    def await_progress(self) -> None:
        before = len(self.acknowledged)
        try:
            eventually("five more writes", lambda: len(self.acknowledged) >= before + 5)
        except Failed as error:
            raise Failed(f"{error}: {self.last_error}") from None
        if self.pause_secs > PAUSE_SECS_MAX:
            raise Failed(f"writes paused for {self.pause_secs:.1f} s: {self.last_error}")

    def stop(self) -> None:
        self.stopped.set()
        self.thread.join()

    def write(self) -> None:
        last = time.monotonic()
        while not self.stopped.wait(1 / PUTS_PER_SECOND):
            key = f"{PREFIX}{len(self.acknowledged)}"
            try:
                self.token = self.token or self.call("auth/authenticate", {"name": "root", "password": self.password})["token"]
                self.call("kv/put", {"key": base64.b64encode(key.encode()).decode()})
            except (*BROKEN, Failed) as error:
                self.connection.close()
                self.token, self.last_error = "", repr(error)
                continue
            self.pause_secs, last = max(self.pause_secs, time.monotonic() - last), time.monotonic()
            self.acknowledged.append(key)

    def call(self, path: str, request: Object) -> Object:
        self.connection.request("POST", f"/v3/{path}", json.dumps(request), {"Authorization": self.token} if self.token else {})
        response = self.connection.getresponse()
        text = response.read().decode()
        expect(text, response.status, 200)
        return dict(json.loads(text))
