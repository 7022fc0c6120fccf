"""The test scenario of docs/trial.md: a learner of Quorate joins the etcd of a busy control plane, hangs, dies and is removed."""

import json
import pathlib
import re
import signal
from typing import Any

from harness import check, eventually
from namespaces import Machine
from plane import KUBERNETES, configuration
from process import Process
from scenario import Scenario

ADDRESS = "10.0.0.9"
PEER_URL = f"https://{ADDRESS}:2380"


class Trial(Scenario):
    def __init__(self, programs: pathlib.Path, size: int, release: str, must_stream: bool) -> None:
        super().__init__(programs, size, release, must_stream)
        self.release = release
        self.machine = Machine(programs, self.network, ADDRESS, name="trial")

    def execute(self) -> None:
        changes = self.prepare()
        learner = self.start_learner()
        self.use("2", 12)
        eventually("a comparison with each member", lambda: self.comparison()["agreed"] >= len(self.plane.machines))
        check("written by" in self.etcdctl("archive status --wait=1m"), "the learner writes no archive")

        learner.send(signal.SIGSTOP)
        try:
            self.use("3", 14)
            revision = json.loads(self.etcdctl("get none -w json"))["header"]["revision"]
        finally:
            learner.send(signal.SIGCONT)
            # nsenter stops together with its child.
            learner.child.send_signal(signal.SIGCONT)
        eventually("a comparison after the pause", lambda: self.comparison()["agreed_revision"] > revision)
        comparison = self.comparison()
        check(comparison["differed"] == 0, comparison)
        self.counts["comparisons that agreed"] = comparison["agreed"]

        learner.stop(signal.SIGKILL)
        self.use("4", 16)
        self.etcdctl(f"member remove {comparison['members'][-1]['id']}")
        self.verify(changes)
        check(not changes.unknown, f"these changes got no answer: {changes.unknown}")
        check(self.etcdctl("alarm list") == "", "there is an alarm")
        check(PEER_URL not in self.etcdctl("member list"), "the learner is still a member")

    def start_learner(self) -> Process:
        """It gets the flags and the certificates that kubeadm would give to a further member."""
        added = self.etcdctl(f"member add trial --learner --peer-urls={PEER_URL}")
        cluster = re.findall(r'^ETCD_INITIAL_CLUSTER="(.*)"$', added, re.MULTILINE)[0]
        self.machine.write("/root/kubeadm.yaml", configuration(self.machine, self.api.address, cluster, {}))
        self.machine.check(f"mkdir -p {KUBERNETES}/pki/etcd && tar -xf /run/programs/archive")
        self.plane.share(self.machine)
        for phase in ("certs all", "etcd local"):
            self.machine.check(f"/run/programs/kubernetes/kubeadm init phase {phase} --config /root/kubeadm.yaml")
        if self.release == "3.5":
            self.plane.rewrite(self.machine)
        flags = re.findall(r"^    - (--.*)$", self.machine.read(f"{KUBERNETES}/manifests/etcd.yaml"), re.MULTILINE)
        flags += ["--initial-cluster-state=existing", f"--compat-version={self.release}", "--archive-to=file:///root/backup"]
        learner: Process = self.machine.start(f"etcd/etcd {' '.join(flags)}")
        learner.wait_for("ready to serve client requests")
        return learner

    def etcdctl(self, words: str) -> str:
        result = self.plane.machines[0].sh(f"etcdctl {words}")
        check(result.status == 0, result)
        return str(result.stdout)

    def comparison(self) -> dict[str, Any]:
        """The command fails until something has been compared, but prints its result also then."""
        result = self.plane.machines[0].sh("etcdctl member compare trial --duration=100ms -w json")
        check(result.stdout, result)
        return dict(json.loads(result.stdout))

    def machines(self) -> list[Machine]:
        return [*super().machines(), self.machine]

    def close(self) -> None:
        self.machine.close()
        super().close()
