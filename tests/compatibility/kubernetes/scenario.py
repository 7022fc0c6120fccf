"""The test scenario: replaces etcd with Quorate under load, restarts the members, damages one, and switches back to etcd."""

import collections
import pathlib
import re
import shutil
import signal

import failover
import load
from api import ApiError, until_served
from steady_state import SteadyState, total
from kubelet import enter_network
from page import Page
from plane import ControlPlane
from process import Failed, eventually
from namespaces import Network, Machine
from worker import Worker

# More than fit into one page of any client, and than a page of ours below.
KEPT = 400
CTL = "export PATH=/run/programs/kubernetes:$PATH KUBECONFIG=/etc/kubernetes/admin.conf; kubectl "


class Scenario:
    def __init__(self, programs: pathlib.Path, size: int, release: str, must_stream: bool) -> None:
        self.must_stream = must_stream
        self.counts: collections.Counter[str] = collections.Counter()
        self.page = Page()
        self.network = Network()
        enter_network(self.network.child.pid)
        self.network.ip("address", "add", "10.0.0.254/24", "dev", "switch")
        self.plane = ControlPlane(programs, self.network, size, older=release == "3.5")
        self.api = self.plane.api

    def prepare(self) -> load.Load:
        """Brings the control plane up on etcd, with a deployment and Quorate's programs. Returns the load that it has started."""
        machines = self.plane.machines
        for machine in machines:
            machine.check("ln -s /run/programs/archive /root/etcd-v3.7.5-linux-amd64.tar.gz")
            machine.check("ln -s /run/programs/kubernetes/kubectl /usr/local/bin/")
        self.plane.wait_ready()
        self.plane.grant_admin()
        self.plane.as_joined()
        self.worker = Worker(self.api, "worker")
        load.fill(self.api, KEPT)
        self.kubectl("create deployment web --image=example/web:1 --replicas=10")
        self.rolled_out(10)
        changes = load.Load(self.api, "a")
        self.page.type("Prepare", *machines)
        return changes

    def execute(self) -> None:
        machines = self.plane.machines
        changes = self.prepare()
        for machine in self.leader_last():
            self.page.type("Switch over", machine)
        # The commands must be idempotent.
        self.page.type("Switch over", machines[0])
        self.use("2", 12)
        self.restart()
        if len(machines) > 1:
            self.damage(self.leader_last()[0])
        self.verify(changes)
        # The API server detects etcd's features only at its start.
        self.plane.kubelets[0].restart("kube-apiserver", signal.SIGKILL)
        changes = load.Load(self.api, "b")
        self.use("3", 14)
        if self.must_stream:
            self.has_streamed()
        for machine in self.leader_last():
            self.page.type("Switch back", machine)
        self.roll_out("4", 14)
        self.verify(changes)
        self.restore()
        self.counts["commands of the page"] = self.page.typed

    def kubectl(self, words: str) -> str:
        return self.plane.machines[0].check(CTL + words)

    def rolled_out(self, count: int) -> None:
        """Waits until exactly `count` pods exist, all with the deployment's image."""
        self.kubectl("rollout status deployment/web --timeout=100s")
        wanted = self.kubectl("get deployment web -o jsonpath='{.spec.template.spec.containers[0].image}'")
        def images() -> list[str]:
            pods = until_served(lambda: self.api.get("/api/v1/namespaces/default/pods"))["items"]
            return [each["spec"]["containers"][0]["image"] for each in pods]
        eventually(f"{count} pods with {wanted}", lambda: images() == [wanted] * count)
        self.counts["pods"] += count

    def roll_out(self, image: str, count: int) -> None:
        self.kubectl(f"set image deployment/web web=example/web:{image}")
        self.rolled_out(count)

    def use(self, image: str, count: int) -> None:
        """Exercises a rollout, paginated lists, an event with a TTL of ten seconds, and a compaction."""
        self.roll_out(image, count - 2)
        # By now, all requests that waited for a restarting member have finished.
        with SteadyState(self.plane):
            event = f"/api/v1/namespaces/default/events/short-{image}"
            about = {"metadata": {"name": f"short-{image}"}, "involvedObject": {"namespace": "default"}}
            self.api.call("POST", event.rpartition("/")[0], about)
            self.kubectl(f"scale deployment/web --replicas={count}")
            self.rolled_out(count)
            for size in (30, 100, 350):
                self.counts["pages"] += load.pages(self.api, size, KEPT)
            self.compacted()
            eventually("the event's lease ends", lambda: self.gone(event))

    def gone(self, path: str) -> bool:
        try:
            self.api.get(path)
        except ApiError as error:
            return error.status == 404
        return False

    def compacted(self) -> None:
        """Waits for the API server's next compaction, on all members."""
        def revisions() -> list[float]:
            return [float(re.findall(r"^etcd_debugging_mvcc_compact_revision (\S+)", self.metrics(machine), re.M)[0])
                    for machine in self.plane.machines]
        before = max(revisions())
        eventually("a compaction on all members", lambda: min(revisions()) > before)
        self.counts["compactions"] += 1

    def metrics(self, machine: Machine) -> str:
        return machine.check("curl --fail http://127.0.0.1:2381/metrics")

    def leader_last(self) -> list[Machine]:
        """The machines in the order that docs/kubernetes.md prescribes."""
        def leads(machine: Machine) -> bool:
            return "\netcd_server_is_leader 1\n" in self.metrics(machine)
        return sorted(self.plane.machines, key=leads)

    def restart(self) -> None:
        """Restarts each member under load, once with SIGKILL and once gracefully."""
        kubelets = self.plane.kubelets
        if len(kubelets) > 1:
            self.counts.update(failover.kill_each_member(self.plane))
        else:
            kubelets[0].restart("etcd", signal.SIGKILL)
        for kubelet in kubelets:
            kubelet.restart("etcd", signal.SIGTERM)
        self.counts["restarts"] += 2 * len(kubelets)
        until_served(lambda: self.api.text("GET", "/readyz"))

    def damage(self, machine: Machine) -> None:
        """Destroys the database of a member while it is down. It must repair itself, under load."""
        eventually("all data is verified", lambda: all(total(self.metrics(each), "quorate_data_verified") for each in self.plane.machines))
        kubelet = self.plane.kubelets[self.plane.machines.index(machine)]
        pod = kubelet.pods["etcd"]
        with kubelet.lock:
            starts = pod.starts
            pod.process.stop(signal.SIGKILL)
            machine.check("dd if=/dev/zero of=/var/lib/etcd/member/snap/db bs=8k count=1 conv=notrunc")
        eventually(f"{machine.name} is back", lambda: pod.starts > starts and pod.ready)
        machine.check("ls /var/lib/etcd/replaced-*/db")
        self.counts["repairs"] += 1

    def has_streamed(self) -> None:
        """Without RangeStream, the API server would silently read pages."""
        pattern = 'grpc_server_handled_total{grpc_code="OK",grpc_method="RangeStream"'
        self.counts["calls of RangeStream"] = int(sum(total(self.metrics(machine), pattern) for machine in self.plane.machines))
        if not self.counts["calls of RangeStream"]:
            raise Failed("the API server has not called RangeStream")

    def verify(self, changes: load.Load) -> None:
        faults = changes.end()
        faults += [pod.fault for kubelet in self.plane.kubelets for pod in kubelet.pods.values() if pod.fault]
        if faults:
            raise Failed("\n".join(faults[:10]))
        self.counts["changes, each seen once"] += len(changes.seen)
        self.counts["without an answer"] += len(changes.unknown)

    def restore(self) -> None:
        """The snapshot has the deployment with its first image."""
        first, *others = self.plane.machines
        for machine in others:
            machine.write("/root/members.txt", first.read("/root/members.txt"))
            shutil.copyfile(f"/proc/{first.pid}/root/root/before.db", f"/proc/{machine.pid}/root/root/before.db")
        self.page.type("If it goes wrong", first, *others)
        self.plane.wait_ready()
        self.rolled_out(10)
        self.counts["pages"] += load.pages(self.api, 100, KEPT)
        self.roll_out("5", 10)

    def machines(self) -> list[Machine]:
        return self.plane.machines

    def keep_logs(self, folder: pathlib.Path) -> None:
        """Writes the output of each process to a separate file."""
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir(parents=True)
        for machine in self.machines():
            for number, process in enumerate(machine.processes):
                name = f"{machine.name}-{number}-{pathlib.Path(process.command.split()[0]).name}"
                (folder / name).write_text(process.text)

    def close(self) -> None:
        if hasattr(self, "worker"):
            self.worker.close()
        self.plane.close()
        self.network.close()
