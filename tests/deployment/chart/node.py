"""A Kubernetes of one node: the real control plane, kubelet, kube-proxy and containerd. dnsmasq stands in for CoreDNS."""

import hashlib
import json
import os
import re
import signal
import subprocess
import tarfile
import tempfile
import threading
from pathlib import Path

from api import Api
from cluster import Server
from commands import Object, run, start
from harness import CACHE, Failed, Word, eventually
from isolation import replace_file

ADDRESS = "10.1.0.1"
PODS = "10.1.0.0/24"
SERVICES = "10.96.0.0/24"
STATE = Path("/var/lib/node")
KUBECONFIG = STATE / "super-admin.conf"
SOCKET = STATE / "containerd.sock"
RUNTIME = CACHE / "containerd/usr"
VOLUMES = 20
CONTROLLERS = "statefulset,job,endpointslice,disruption,garbagecollector,serviceaccount,persistentvolume-binder,pvc-protection"
CONTAINERD = f"""
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
grpc.address = "{SOCKET}"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:1"
restrict_oom_score_adj = true
disable_apparmor = true
cni = {{ bin_dir = "{RUNTIME}/lib/cni", conf_dir = "{STATE}/cni" }}
"""
NETWORK = {"type": "bridge", "bridge": "pods", "ipam": {"type": "host-local", "subnet": PODS, "routes": [{"dst": SERVICES}]}}
KUBELET = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "authentication": {"x509": {"clientCAFile": f"{STATE}/ca.crt"}},
    "authorization": {"mode": "AlwaysAllow"},
    "containerRuntimeEndpoint": f"unix://{SOCKET}",
    "clusterDNS": [ADDRESS],
    "clusterDomain": "cluster.local",
    "volumePluginDir": f"{STATE}/plugins",
    "failSwapOn": False,
    "oomScoreAdj": 0,
    "makeIPTablesUtilChains": False,
    "localStorageCapacityIsolation": False,
    "evictionHard": {"memory.available": "1Mi"},
    "imageGCHighThresholdPercent": 100,
}


class Node:
    """Needs `isolation.enter_node`. Afterwards `kubectl` reaches it, and this process resolves the names of Services."""

    def __init__(self, etcd: Path, logs: Path) -> None:
        self.logs = logs
        (STATE / "cni").mkdir(parents=True)
        path = f"{CACHE}/kubernetes/bin:{RUNTIME}/bin:{RUNTIME}/sbin:/usr/sbin:/usr/bin:/sbin:/bin"
        os.environ.clear()
        os.environ.update(PATH=path, HOME=str(STATE), KUBECONFIG=str(KUBECONFIG))
        (logs / "pods").mkdir()
        os.symlink(logs / "pods", "/var/log/pods")
        self.create_network()
        self.start_control_plane(etcd)
        self.start_kubelet()
        self.start_dns()
        self.create_volumes()
        eventually("the node", lambda: run("kubectl", "wait", "--for=condition=Ready", "node/node"), tolerated=(Failed,))

    def start(self, program: str, *flags: Word) -> subprocess.Popen[bytes]:
        return start(self.logs / f"{program}.log", program, *flags)

    def create_network(self) -> None:
        # Without an address of its own, a bridge changes it when pods come and go.
        run("ip", "link", "add", "pods", "address", "02:00:00:00:00:01", "type", "bridge")
        run("ip", "address", "add", f"{ADDRESS}/24", "dev", "pods")
        run("ip", "link", "set", "pods", "up")
        run("ip", "route", "add", SERVICES, "dev", "pods")
        Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
        replace_file("/etc/resolv.conf", f"nameserver {ADDRESS}\n", STATE)

    def start_control_plane(self, etcd: Path) -> None:
        common = [f"--cert-dir={STATE}", f"--apiserver-advertise-address={ADDRESS}"]
        common.append(f"--kubernetes-version={run('kubeadm', 'version', '-o', 'short').strip()}")
        run("kubeadm", "init", "phase", "certs", "all", *common)
        run("kubeadm", "init", "phase", "kubeconfig", "super-admin", f"--kubeconfig-dir={STATE}", *common)
        store = Server(etcd, "store", STATE, 2379, 2380).ready()
        files = {
            "client-ca-file": "ca.crt",
            "tls-cert-file": "apiserver.crt",
            "tls-private-key-file": "apiserver.key",
            "kubelet-client-certificate": "apiserver-kubelet-client.crt",
            "kubelet-client-key": "apiserver-kubelet-client.key",
            "service-account-key-file": "sa.pub",
            "service-account-signing-key-file": "sa.key",
        }
        self.start(
            "kube-apiserver",
            *(f"--{flag}={STATE / name}" for flag, name in files.items()),
            f"--etcd-servers={store.client}",
            f"--advertise-address={ADDRESS}",
            f"--service-cluster-ip-range={SERVICES}",
            "--service-account-issuer=test",
            "--kubelet-preferred-address-types=InternalIP",
            "--disable-admission-plugins=TaintNodesByCondition",
        )
        self.api = Api(f"{ADDRESS}:6443", KUBECONFIG.read_text())
        eventually("the API server", lambda: self.api.text("GET", "/readyz"), 300, (Exception,))
        alone = [f"--kubeconfig={KUBECONFIG}", "--leader-elect=false", "--secure-port=0"]
        self.start("kube-controller-manager", *alone, f"--controllers={CONTROLLERS}", f"--flex-volume-plugin-dir={STATE}/plugins")
        self.start("kube-scheduler", *alone)

    def start_kubelet(self) -> None:
        (STATE / "cni/pods.conf").write_text(json.dumps({"cniVersion": "0.4.0", "name": "pods", **NETWORK}))
        (STATE / "containerd.toml").write_text(CONTAINERD)
        (STATE / "kubelet.json").write_text(json.dumps(KUBELET))
        self.start("containerd", f"--config={STATE}/containerd.toml")
        eventually("containerd", SOCKET.exists)
        import_image(["localhost/pause:1"], [RUNTIME / "bin/catatonit"], ["catatonit", "-P"])
        self.start("kubelet", f"--config={STATE}/kubelet.json", f"--kubeconfig={KUBECONFIG}", f"--node-ip={ADDRESS}")
        # The size of the table of connections is a setting of the whole kernel, and 0 leaves it alone.
        proxy = ["--proxy-mode=nftables", "--masquerade-all", "--conntrack-max-per-core=0", "--oom-score-adj=0"]
        self.start("kube-proxy", f"--kubeconfig={KUBECONFIG}", *proxy)

    def start_dns(self) -> None:
        hosts = STATE / "hosts"
        hosts.touch()
        flags = ["--keep-in-foreground", "--conf-file=/dev/null", "--log-facility=-", "--no-resolv", "--no-hosts", "--local=/#/"]
        dnsmasq = self.start("dnsmasq", *flags, f"--addn-hosts={hosts}")
        eventually("dnsmasq", lambda: f"read {hosts}" in (self.logs / "dnsmasq.log").read_text())

        def follow() -> None:
            while True:
                for _ in self.api.watch("/apis/discovery.k8s.io/v1/endpointslices", "0"):
                    (STATE / "hosts.new").write_text("".join(self.dns_records()))
                    (STATE / "hosts.new").replace(hosts)
                    dnsmasq.send_signal(signal.SIGHUP)

        threading.Thread(target=follow, daemon=True).start()

    def dns_records(self) -> list[str]:
        records = []
        for service in self.api.get("/api/v1/namespaces/default/services")["items"]:
            name, address = service["metadata"]["name"], service["spec"]["clusterIP"]
            domain = f"{name}.default.svc.cluster.local"
            if address != "None":
                records.append(f"{address} {domain}\n")
                continue
            slices = self.api.get(f"/apis/discovery.k8s.io/v1/endpointslices?labelSelector=kubernetes.io/service-name={name}")
            pods = [pod for each in slices["items"] for pod in each["endpoints"] or [] if pod["conditions"]["ready"]]
            records += [f"{pod['addresses'][0]} {pod['hostname']}.{domain} {domain}\n" for pod in pods]
        return records

    def create_volumes(self) -> None:
        """Folders that belong to root, as a new disk does. None is used twice."""
        default = {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}
        storage = {"metadata": default, "provisioner": "kubernetes.io/no-provisioner", "volumeBindingMode": "WaitForFirstConsumer"}
        self.api.call("POST", "/apis/storage.k8s.io/v1/storageclasses", storage)
        any_node = {"nodeSelectorTerms": [{"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}]}
        for number in range(VOLUMES):
            folder = STATE / f"volume-{number}"
            folder.mkdir()
            spec: Object = {"storageClassName": "local", "capacity": {"storage": "8Gi"}, "accessModes": ["ReadWriteOnce"]}
            spec |= {"local": {"path": str(folder)}, "nodeAffinity": {"required": any_node}}
            self.api.call("POST", "/api/v1/persistentvolumes", {"metadata": {"name": folder.name}, "spec": spec})


def import_image(tags: list[str], programs: list[Path], command: list[str]) -> None:
    """Gives containerd an image with nothing but these programs and the libraries that they need."""
    # `ldd` fails for a static program, and then names no library.
    linked = subprocess.run(["ldd", *programs], capture_output=True, text=True, check=False).stdout
    with tempfile.TemporaryDirectory(dir=STATE) as name:
        folder = Path(name)
        with tarfile.open(folder / "layer", "w", dereference=True) as layer:
            for program in programs:
                layer.add(program, f"usr/local/bin/{program.name}")
            # The image has no ld.so.cache, so a library must be in a default folder. The dynamic loader must keep its path,
            # which the programs contain. `ldd` prints `=>` before each library, but not before the loader.
            for arrow, library in set(re.findall(r"(=> )?(/\S+) \(0x", linked)):
                layer.add(library, f"usr/lib/{Path(library).name}" if arrow else library)
        config = {
            "os": "linux",
            "architecture": {"x86_64": "amd64", "aarch64": "arm64"}[os.uname().machine],
            "config": {"Env": ["PATH=/usr/local/bin"], "Cmd": command},
            "rootfs": {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256((folder / 'layer').read_bytes()).hexdigest()}"]},
        }
        (folder / "config").write_text(json.dumps(config))
        (folder / "manifest.json").write_text(json.dumps([{"Config": "config", "RepoTags": tags, "Layers": ["layer"]}]))
        run("tar", "-C", folder, "-cf", folder / "image", "manifest.json", "config", "layer")
        run("ctr", f"--address={SOCKET}", "--namespace=k8s.io", "images", "import", folder / "image")
