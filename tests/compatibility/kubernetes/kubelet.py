"""A minimal kubelet for a control-plane node: runs the static pods of /etc/kubernetes/manifests as processes."""

import ctypes
import http.client
import json
import pathlib
import signal
import ssl
import subprocess
import threading
from typing import Any

from process import Process, eventually
from namespaces import Machine

CLONE_NEWNET = 0x40000000
# The directories on the machine that hold the programs of the images.
PATH = "/run/programs/reference:/run/programs/kubernetes"


def enter_network(pid: int) -> None:
    """Moves the calling thread and its future children into the network namespace of that process."""
    with open(f"/proc/{pid}/ns/net") as network:
        if ctypes.CDLL(None, use_errno=True).setns(network.fileno(), CLONE_NEWNET) != 0:
            raise OSError(ctypes.get_errno(), "setns")


class Pod:
    """A static pod with one container, and its process."""

    def __init__(self, machine: Machine, kubectl: pathlib.Path, text: str) -> None:
        self.machine, self.text = machine, text
        # kubectl reads YAML for us.
        parsed = subprocess.run([kubectl, "patch", "--local", "-f", "-", "--type=merge", "-p", "{}", "-o", "json"], input=text,
                                stdout=subprocess.PIPE, text=True, check=True)
        self.spec: dict[str, Any] = json.loads(parsed.stdout)["spec"]
        self.container: dict[str, Any] = self.spec["containers"][0]
        self.starts = 0
        self.gone = threading.Event()
        self.fault = ""
        self.start()
        # One thread per pod, because the API server responds slowly while etcd is down.
        threading.Thread(target=self.probe, daemon=True).start()

    def start(self) -> None:
        self.ready, self.failures = False, 0
        program, *flags = self.container["command"]
        words = self.machine.enter("env", "--chdir=/", f"PATH={PATH}", self.host_path(program), *flags)
        self.process = Process(program, words)
        self.machine.processes.append(self.process)
        self.starts += 1

    def host_path(self, program: str) -> str:
        """Maps a path in the container to the machine. A container sees only the mounted directories."""
        if not program.startswith("/"):
            return program
        folders = {volume["name"]: volume["hostPath"]["path"] for volume in self.spec["volumes"] if "hostPath" in volume}
        for mount in self.container["volumeMounts"]:
            if program.startswith(mount["mountPath"] + "/"):
                return str(folders[mount["name"]] + program.removeprefix(mount["mountPath"]))
        return f"/not-in-the-image{program}"

    def stop(self) -> None:
        """Sends SIGTERM; see `wait`."""
        self.gone.set()
        if self.process.child.poll() is None:
            self.process.send(signal.SIGTERM)

    def wait(self) -> None:
        # A kubelet's grace period is 30 seconds, and an API server without etcd would use all of it.
        try:
            self.process.child.wait(10)
        except subprocess.TimeoutExpired:
            self.process.stop(signal.SIGKILL)

    def probe(self) -> None:
        enter_network(self.machine.pid)
        while not self.gone.wait(0.2):
            starts, ready = self.starts, self.probe_succeeds("readinessProbe")
            self.ready = ready and starts == self.starts
            if self.ready:
                self.failures = 0 if self.probe_succeeds("livenessProbe") else self.failures + 1
                if self.failures == self.container["livenessProbe"]["failureThreshold"]:
                    self.fault = f"{self.process.command} on {self.machine.name} is ready, but its liveness probe fails"

    def probe_succeeds(self, kind: str) -> bool:
        # kubeadm gives some pods no readiness probe.
        probe = self.container.get(kind, self.container["startupProbe"])
        asked, port = probe["httpGet"], probe["httpGet"]["port"]
        port = next((each["containerPort"] for each in self.container["ports"] if each["name"] == port), port)
        connection: http.client.HTTPConnection
        if asked["scheme"] == "HTTPS":
            connection = http.client.HTTPSConnection(asked["host"], port, timeout=15, context=ssl._create_unverified_context())
        else:
            connection = http.client.HTTPConnection(asked["host"], port, timeout=15)
        try:
            connection.request("GET", asked["path"])
            return 200 <= connection.getresponse().status < 400
        except (OSError, http.client.HTTPException):
            return False
        finally:
            connection.close()


class Kubelet(threading.Thread):
    """Starts the pods of new manifests, stops those of removed or changed ones, and restarts pods that have exited."""

    def __init__(self, machine: Machine, kubectl: pathlib.Path) -> None:
        super().__init__(name=f"kubelet of {machine.name}")
        self.machine, self.kubectl = machine, kubectl
        self.folder = pathlib.Path(f"/proc/{machine.pid}/root/etc/kubernetes/manifests")
        self.pods: dict[str, Pod] = {}
        self.stopped = threading.Event()
        self.lock = threading.Lock()

    def run(self) -> None:
        while not self.stopped.wait(0.05):
            with self.lock:
                self.follow()

    def follow(self) -> None:
        try:
            wanted = {path.name.removesuffix(".yaml"): path.read_text() for path in sorted(self.folder.glob("*.yaml"))}
        except FileNotFoundError:
            # A manifest is being moved. The next round sees the result.
            return
        if "" in wanted.values():
            # The file is being written.
            return
        gone = [name for name, pod in self.pods.items() if wanted.get(name) != pod.text]
        for name in gone:
            self.pods[name].stop()
        for name in gone:
            self.pods.pop(name).wait()
        for name, text in wanted.items():
            if name not in self.pods:
                self.pods[name] = Pod(self.machine, self.kubectl, text)
            elif self.pods[name].process.child.poll() is not None:
                self.pods[name].start()

    def rewrite(self, name: str, text: str) -> None:
        """Changes a pod's manifest without restarting the pod."""
        with self.lock:
            (self.folder / f"{name}.yaml").write_text(text)
            self.pods[name].text = text

    def wait_ready(self, *names: str) -> None:
        """Waits until the pods are ready with their current manifests."""
        def ready(name: str) -> bool:
            pod = self.pods.get(name)
            return pod is not None and pod.ready and pod.text == (self.folder / f"{name}.yaml").read_text()
        for name in names:
            eventually(f"{name} on {self.machine.name} is ready", lambda name=name: ready(name))  # type: ignore[misc]

    def restart(self, name: str, number: signal.Signals) -> None:
        """Ends the pod's process by a signal and waits until its successor is ready."""
        pod = self.pods[name]
        before = pod.starts
        pod.process.send(number)
        eventually(f"{name} on {self.machine.name} is back", lambda: pod.starts > before and pod.ready)

    def close(self) -> None:
        self.stopped.set()
        self.join()
