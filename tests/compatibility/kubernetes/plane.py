"""A control plane as kubeadm sets it up: its certificates, its configurations, its static pods, on one machine or on three."""

import json
import pathlib
import re
import shutil
from typing import Any

from api import Api, until_served
from kubelet import Kubelet
from process import Failed
from namespaces import Network, Machine

KUBERNETES = "/etc/kubernetes"
# The files that all machines of a cluster share.
SHARED = ["ca.crt", "ca.key", "front-proxy-ca.crt", "front-proxy-ca.key", "sa.key", "sa.pub", "etcd/ca.crt", "etcd/ca.key"]
# How kubeadm wrote the etcd pod for releases that have etcd 3.5.
FOR_3_5 = {
    "--feature-gates=InitialCorruptCheck=true": "--experimental-initial-corrupt-check=true",
    "--watch-progress-notify-interval=5s": "--experimental-watch-progress-notify-interval=5s",
    "path: /livez": "path: /health?exclude=NOSPACE&serializable=true",
    "path: /readyz": "path: /health?serializable=false",
}


class ControlPlane:
    """The machines, with one API server, controller manager and scheduler on the first."""

    def __init__(self, programs: pathlib.Path, network: Network, size: int, older: bool, is_hurried: bool = True) -> None:
        """If it is hurried, compactions come and events expire after ten seconds, so that a short test sees both."""
        addresses = [f"10.0.0.{number + 1}" for number in range(size)]
        self.machines = [Machine(programs, network, address, name=f"cp{number + 1}") for number, address in enumerate(addresses)]
        cluster = ",".join(f"{machine.name}=https://{machine.addresses[0]}:2380" for machine in self.machines)
        store = {"etcd_servers": ",".join(f"https://{address}:2379" for address in (addresses if size > 1 else ["127.0.0.1"]))}
        if is_hurried:
            store |= {"etcd_compaction_interval": "10s", "event_ttl": "10s"}
        if is_hurried and size > 1:
            # With several members the ConfigMaps are read and watched in etcd itself, without a cache between.
            store["watch_cache_sizes"] = "configmaps#0"
        self.kubelets = []
        for machine in self.machines:
            machine.write("/root/kubeadm.yaml", configuration(machine, f"{addresses[0]}:6443", cluster, store))
            machine.check(f"mkdir -p {KUBERNETES}/pki/etcd")
            if machine is not self.machines[0]:
                self.share(machine)
            phases = ["certs all", "kubeconfig all", "etcd local"] + (["control-plane all"] if machine is self.machines[0] else [])
            machine.check("\n".join(["set -e", "export PATH=/run/programs/kubernetes:$PATH",
                                     *(f"kubeadm init phase {phase} --config /root/kubeadm.yaml" for phase in phases)]))
            if older:
                self.rewrite(machine)
            self.kubelets.append(Kubelet(machine, programs / "kubernetes/kubectl"))
        for kubelet in self.kubelets:
            kubelet.start()
        self.api = Api(f"{addresses[0]}:6443", self.machines[0].read(f"{KUBERNETES}/super-admin.conf"))

    def share(self, machine: Machine) -> None:
        first, other = (pathlib.Path(f"/proc/{each.pid}/root{KUBERNETES}/pki") for each in (self.machines[0], machine))
        for name in SHARED:
            shutil.copyfile(first / name, other / name)

    def rewrite(self, machine: Machine) -> None:
        path = f"{KUBERNETES}/manifests/etcd.yaml"
        text = machine.read(path)
        for new, old in FOR_3_5.items():
            if new not in text:
                raise Failed(f"kubeadm's etcd pod has no {new} any more")
            text = text.replace(new, old)
        machine.write(path, text)

    def wait_ready(self) -> None:
        for kubelet in self.kubelets:
            kubelet.wait_ready("etcd")
        self.kubelets[0].wait_ready("kube-apiserver", "kube-controller-manager", "kube-scheduler")
        # Pods can't be created before this service account exists.
        until_served(lambda: self.api.get("/api/v1/namespaces/default/serviceaccounts/default"), missing=True)

    def grant_admin(self) -> None:
        """Grants the administrator its permissions, the last such step of `kubeadm init`."""
        self.api.call("POST", "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings", {
            "metadata": {"name": "kubeadm:cluster-admins"},
            "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "cluster-admin"},
            "subjects": [{"apiGroup": "rbac.authorization.k8s.io", "kind": "Group", "name": "kubeadm:cluster-admins"}]})

    def as_joined(self) -> None:
        """Rewrites the manifests as if kubeadm had added the members one by one: each lists only itself and the earlier members."""
        for number, kubelet in enumerate(self.kubelets):
            text = kubelet.pods["etcd"].text
            flag, _, cluster = re.findall(r"(    - (--initial-cluster)=(.*)\n)", text)[0]
            known = ",".join(cluster.split(",")[:number + 1])
            state = "    - --initial-cluster-state=existing\n" if number else ""
            kubelet.rewrite("etcd", text.replace(flag, f"    - --initial-cluster={known}\n{state}"))

    def close(self) -> None:
        for kubelet in self.kubelets:
            kubelet.stopped.set()
        for machine in self.machines:
            machine.close()
        for kubelet in self.kubelets:
            kubelet.join()


def configuration(machine: Machine, endpoint: str, cluster: str, store: dict[str, str]) -> str:
    """Input for kubeadm."""
    def flags(**values: str) -> list[dict[str, str]]:
        return [{"name": name.replace("_", "-"), "value": value} for name, value in values.items()]
    documents: list[dict[str, Any]] = [
        {"kind": "InitConfiguration", "localAPIEndpoint": {"advertiseAddress": machine.addresses[0]},
         "nodeRegistration": {"name": machine.name, "criSocket": "unix:///run/none.sock"}},
        {"kind": "ClusterConfiguration", "kubernetesVersion": "v1.34.3", "controlPlaneEndpoint": endpoint,
         "etcd": {"local": {"extraArgs": flags(initial_cluster=cluster)}},
         "apiServer": {"extraArgs": flags(**store)}},
    ]
    return "\n---\n".join(json.dumps({"apiVersion": "kubeadm.k8s.io/v1beta4", **document}) for document in documents)
