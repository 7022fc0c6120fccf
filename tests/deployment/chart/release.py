"""A release of the chart, handled with helm and kubectl as an operator would."""

import base64
import json
import time
from pathlib import Path

from commands import CHART, Object, expect, run, voters
from harness import Failed, Word, eventually
from writer import PREFIX, Writer

PASSWORD = "a pass:word"


class Release:
    def __init__(self, helm: Path, name: str, fullname: str | None = None) -> None:
        self.helm, self.name, self.fullname = helm, name, fullname or name
        self.began = time.monotonic()

    def command(self, verb: str, *flags: str) -> list[Word]:
        return [self.helm, verb, self.name, CHART, "--wait", "--timeout=4m", *flags]

    def install(self, values: Object) -> None:
        run(*self.command("install", "--values=-"), stdin=json.dumps(values))

    def upgrade(self, setting: str) -> None:
        run(*self.command("upgrade", "--reset-then-reuse-values", f"--set={setting}"))

    def etcdctl(self, *words: str, pod: int = 0) -> str:
        return run("kubectl", "exec", f"{self.fullname}-{pod}", "--", "etcdctl", "--dial-timeout=20s", "--command-timeout=20s", *words)

    def pods(self) -> list[Object]:
        selector = f"app.kubernetes.io/instance={self.name},app.kubernetes.io/component=etcd"
        return list(json.loads(run("kubectl", "get", "pods", "-l", selector, "-o", "json"))["items"])

    def containers(self) -> list[str]:
        return [pod["status"]["containerStatuses"][0]["containerID"] for pod in self.pods()]

    def client_tls(self, entry: str) -> str:
        secret = json.loads(run("kubectl", "get", "secret", f"{self.fullname}-client-tls", "-o", "json"))
        return base64.b64decode(secret["data"][entry]).decode()

    def start_writer(self, authority: str | None) -> Writer:
        return Writer(f"{self.fullname}.default.svc.cluster.local", PASSWORD, authority)

    def await_ready(self, pod: int) -> None:
        name = f"pod/{self.fullname}-{pod}"
        eventually(name, lambda: run("kubectl", "wait", "--for=condition=Ready", name), tolerated=(Failed,))

    def expect_keys(self, keys: set[str], pod: int) -> None:
        found = set(self.etcdctl("get", "--prefix", "--keys-only", PREFIX, pod=pod).split())
        expect(f"acknowledged keys that pod {pod} lacks", keys - found, set())

    def check(self, step: str, size: int, writer: Writer) -> dict[str, int]:
        """Exactly the first pods are members, they vote, and each has all acknowledged writes. Returns their IDs."""
        members = voters(self.etcdctl("member", "list", "-w", "json"))
        expect(f"{step}: the voters", sorted(members), [f"{self.fullname}-{pod}" for pod in range(size)])
        expect(f"{step}: the size", self.etcdctl("get", "/quorate/cluster/size", "--print-value-only").strip(), str(size))
        eventually("the other pods are gone", lambda: len(self.pods()) == size)
        writer.await_progress()
        for pod in range(size):
            self.expect_keys(set(writer.acknowledged), pod)
        figures = f"{len(writer.acknowledged)} writes, longest pause {writer.pause_secs:.1f} s"
        print(f"  {step}: {figures} ({time.monotonic() - self.began:.0f} s)", flush=True)
        writer.pause_secs, self.began = 0, time.monotonic()
        return members
