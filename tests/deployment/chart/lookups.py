"""What the chart decides from the objects that exist. A real API server and controllers run, but no kubelet, so no pod gets ready."""

import base64
import json
import os
import re
import secrets
import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from cluster import Server
from commands import CHART, HELM, IMAGE_FLAG, KUBERNETES, ROOT, TLS_FLAG, Object, expect, parent_chart, refused, run, start
from harness import Failed, Word, eventually


@contextmanager
def control_plane(programs: Path, folder: Path) -> Iterator[None]:
    """Starts it without waiting for it. From here on `kubectl` and Helm use it."""
    token, key, kubeconfig = secrets.token_hex(), folder / "accounts.key", folder / "kubeconfig"
    run("openssl", "genrsa", "-out", key)
    (folder / "tokens").write_text(f"{token},tester,tester,system:masters\n")
    config = {
        "clusters": [{"name": "test", "cluster": {"server": "https://127.0.0.1:6443", "insecure-skip-tls-verify": True}}],
        "users": [{"name": "test", "user": {"token": token}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
    }
    kubeconfig.write_text(json.dumps({"apiVersion": "v1", "kind": "Config", "current-context": "test", **config}))
    kubeconfig.chmod(0o600)
    os.environ.update(HOME=str(folder), KUBECONFIG=str(kubeconfig), PATH=f"{KUBERNETES}:{os.environ['PATH']}")
    store = Server(programs / "etcd", "store", folder, 12379, 12380, "--unsafe-no-fsync").ready()
    flags = [f"--etcd-servers={store.client}", f"--cert-dir={folder}", f"--token-auth-file={folder}/tokens"]
    flags += ["--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none"]
    flags += [f"--service-account-key-file={key}", f"--service-account-signing-key-file={key}", "--service-account-issuer=test"]
    # Both plugins need a controller of their own.
    flags += ["--service-cluster-ip-range=10.96.0.0/24", "--disable-admission-plugins=ServiceAccount,StorageObjectInUseProtection"]
    server = start(folder / "kube-apiserver.log", "kube-apiserver", *flags)
    try:
        yield
    finally:
        server.kill()
        server.wait()
        store.stop()


@contextmanager
def controllers(folder: Path) -> Iterator[None]:
    flags = [f"--kubeconfig={os.environ['KUBECONFIG']}", "--leader-elect=false", "--secure-port=0"]
    flags += ["--controllers=statefulset,garbagecollector", f"--flex-volume-plugin-dir={folder}"]
    manager = start(folder / "controllers.log", "kube-controller-manager", *flags)
    try:
        yield
    finally:
        manager.kill()
        manager.wait()


class Namespace:
    """A new namespace for the release `etcd`. No hook runs there, because no Job could end."""

    def __init__(self, folder: Path, major: int, chart: Path = CHART) -> None:
        self.name, self.major, self.chart = folder.name.replace("_", "-"), major, chart
        eventually("the API server", lambda: run("kubectl", "get", "--raw=/readyz"), tolerated=(Failed,))
        run("kubectl", "create", "namespace", self.name)

    def helm(self, verb: str, *flags: str) -> list[Word]:
        chart = [] if verb == "uninstall" else [self.chart]
        return [HELM[self.major], verb, "etcd", *chart, f"--namespace={self.name}", "--no-hooks", *flags]

    def upgrade(self, setting: str) -> list[Word]:
        return self.helm("upgrade", "--reset-then-reuse-values", f"--set={setting}")

    def kubectl(self, *words: str, stdin: str = "") -> str:
        return run("kubectl", f"--namespace={self.name}", *words, stdin=stdin)

    def get(self, kind: str) -> dict[str, Object]:
        return {each["metadata"]["name"]: each for each in json.loads(self.kubectl("get", kind, "-o=json"))["items"]}

    def images(self) -> list[str]:
        return [pod["spec"]["containers"][0]["image"] for pod in self.get("pods").values()]


def manual_commands(heading: str, blocks: int = 1) -> list[list[str]]:
    """The words of each command in the first blocks of a section of the manual."""
    section = (ROOT / "docs/helm.md").read_text().partition(f"# {heading}\n")[2]
    example = "".join(re.findall(r"```sh\n(.*?)```", section, re.DOTALL)[:blocks])
    if not example:
        raise Failed(f"the manual has no example under {heading!r}")
    return [shlex.split(line, comments=True) for line in example.splitlines()]


def fixed_values(_programs: Path, folder: Path) -> None:
    """An upgrade that Kubernetes would refuse halfway, or that would lose the cluster, changes nothing."""
    space = Namespace(folder, 3)
    run(*space.helm("install", IMAGE_FLAG, "--set=storage.size=1.5Gi"))
    for setting in ("storage.size=2Gi", "storage.className=fast", "nameOverride=a", "fullnameOverride=a", "clusterDomain=a.example"):
        refused(setting.partition("=")[0], *space.upgrade(f"{setting},replicas=5"))
    expect("the size", space.get("configmaps")["etcd-size"]["data"], {"ETCD_CLUSTER_SIZE": "3"})
    # The API server has stored this size as 1536Mi.
    run(*space.upgrade("storage.size=1.50Gi"))


def stalled_upgrade(_programs: Path, folder: Path) -> None:
    """If no pod is ready, Helm's notes and the manual give the command that finishes an upgrade."""
    space = Namespace(folder, 4)
    with controllers(folder):
        expect("a warning at the installation", "NOT FINISHED" in run(*space.helm("install", "--set=image=wrong:1")), False)
        eventually("the pods", lambda: space.images() == 3 * ["wrong:1"])
        notes = run(*space.upgrade("image=right:1"))
        eventually("the stall", lambda: space.images() == ["wrong:1", "wrong:1", "right:1"])
        advice = re.search(r"NOT FINISHED.*?(kubectl [^\n]*)", notes, re.DOTALL)
        if not advice:
            raise Failed(f"the notes don't say that the upgrade stalls: {notes}")
        run(*advice[1].split())
        eventually("the new image", lambda: space.images() == 3 * ["right:1"])
        expect("the command in the manual", manual_commands("When no pod is ready")[1][1:], advice[1].split()[3:])


def hooks_of_upgrades(_programs: Path, folder: Path) -> None:
    """The check follows the resize only in a scale-down. If the manual's command skips it, the next upgrade has it again."""

    def weight_of_check() -> list[str]:
        hooks = run(HELM[4], "get", "hooks", "etcd", f"--namespace={space.name}")
        return re.findall(r'name: "etcd-check".*?hook-weight: "(-?\d+)"', hooks, re.DOTALL)

    space = Namespace(folder, 4)
    run(*space.helm("install", IMAGE_FLAG, "--set=replicas=1"))
    ((_, *skipping),) = manual_commands("Upgrade while a member is down")
    run(HELM[4], *skipping, f"--namespace={space.name}")
    for replicas, weight in ((3, "-1"), (1, "1")):
        notes = run(*space.upgrade(f"replicas={replicas}"))
        expect(f"the check before scaling to {replicas}", (weight_of_check(), "IS OFF" in notes), ([weight], False))
    for allows_unchecked in (False, True):
        if allows_unchecked:
            space.kubectl("annotate", "statefulset/etcd", "quorate/checks-all-")
        run(*space.upgrade("replicas=3"))
        hooks = run(HELM[4], "get", "hooks", "etcd", f"--namespace={space.name}")
        expect("only members of an old release may stay unchecked", "--allow-unchecked" in hooks, allows_unchecked)
    expect("a warning without the check", "IS OFF" in run(*space.upgrade("hooks.check=false")), True)


def claims_of_a_recovery(_programs: Path, folder: Path) -> None:
    """Each old claim must be a source or be gone. The manual's commands get to an installation."""
    space = Namespace(folder, 4)
    run(*space.helm("install", IMAGE_FLAG))
    claim = space.get("statefulsets")["etcd"]["spec"]["volumeClaimTemplates"][0]
    space.kubectl("create", "-f-", stdin="".join(json.dumps(claim | {"metadata": {"name": f"data-etcd-{number}"}}) for number in range(3)))
    values = folder / "running.yaml"
    saving, uninstalling, deleting, installing, _ = (words[1:] for words in manual_commands("Lost majority", 3))
    values.write_text(run(HELM[4], *saving[:-1], f"--namespace={space.name}"))
    run(HELM[4], *uninstalling, f"--namespace={space.name}")
    installing = [str(values) if word == values.name else word for word in installing] + [f"--namespace={space.name}", "--no-hooks"]
    refused("the claim data-etcd-1 exists", *space.helm("install", IMAGE_FLAG, "--set=restore.claims={data-etcd-0}"))
    space.kubectl(*deleting)
    refused("which does not exist", *space.helm("install", IMAGE_FLAG, "--set=restore.claims={data-etcd-0,typo}"))
    run(HELM[4], *installing)
    expect("the size during a recovery", space.get("configmaps")["etcd-size"].get("data"), None)
    run(*space.helm("upgrade", "--reset-then-reuse-values", "--set-json=restore.claims=[]"))
    expect("the size afterwards", space.get("configmaps")["etcd-size"]["data"], {"ETCD_CLUSTER_SIZE": "3"})


def old_volumes(_programs: Path, folder: Path) -> None:
    """Only an installation over old claims gets the Job that stores the size. One that can't get a majority is refused."""
    space = Namespace(folder, 4)
    run(*space.helm("install", IMAGE_FLAG))
    expect("the Jobs of a new release", space.get("jobs"), {})
    claim = space.get("statefulsets")["etcd"]["spec"]["volumeClaimTemplates"][0]
    claims = [claim | {"metadata": {"name": f"data-etcd-{number}"}} for number in (1, 2, 3)]
    space.kubectl("create", "-f-", stdin="".join(map(json.dumps, claims)))
    run(*space.helm("uninstall"))
    refused("install with replicas=4", *space.helm("install", IMAGE_FLAG, "--set=replicas=2"))
    run(*space.helm("install", IMAGE_FLAG, "--set=replicas=5"))
    jobs = [job["spec"]["template"]["spec"]["containers"][0]["args"][:4] for job in space.get("jobs").values()]
    expect("the Jobs", jobs, [["autopilot", "set-size", "5", "--keep=etcd-0,etcd-1,etcd-2,etcd-3,etcd-4"]])


def kept_authorities(_programs: Path, folder: Path) -> None:
    """Clients still trust a release that was uninstalled and installed again."""

    def certificates() -> list[Object]:
        return [each["data"] for each in space.get("secrets").values() if each["type"] == "kubernetes.io/tls"]

    space = Namespace(folder, 3)
    run(*space.helm("install", IMAGE_FLAG, TLS_FLAG))
    first = certificates()
    expect("the number of certificates", len(first), 2)
    for space.major in HELM:
        run(*space.helm("uninstall"))
        run(*space.helm("install", IMAGE_FLAG, TLS_FLAG))
        expect(f"Helm {space.major} has kept the certificates", certificates() == first, True)
        authority = base64.b64decode(space.get("secrets")["etcd-client-tls"]["data"]["ca.crt"]).decode()
        expect("what applications get", space.get("configmaps")["etcd-ca"]["data"], {"ca.crt": authority})


def running_subchart(_programs: Path, folder: Path) -> None:
    """A subchart that runs under the name of its release keeps that name without a value for it."""
    space = Namespace(folder, 4, parent_chart(folder))
    refused("a subchart needs fullnameOverride", *space.helm("install"))
    run(*space.helm("install", "--set=quorate.fullnameOverride=etcd"))
    before = space.get("statefulsets")["etcd"]["metadata"]["uid"]
    run(*space.helm("upgrade", "--reset-values"))
    expect("the StatefulSets", [each["metadata"]["uid"] for each in space.get("statefulsets").values()], [before])


def larger_volumes(_programs: Path, folder: Path) -> None:
    """The commands of the manual enlarge the claims and their template, and keep the pods."""
    space = Namespace(folder, 4)
    growing = {"metadata": {"name": "growing"}, "provisioner": "example.org/none", "allowVolumeExpansion": True}
    space.kubectl("create", "-f-", stdin=json.dumps({"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", **growing}))
    with controllers(folder):
        run(*space.helm("install", IMAGE_FLAG, "--set=storage.className=growing"))
        eventually("the pods", lambda: len(space.images()) == 3)
        pods = [pod["metadata"]["uid"] for pod in space.get("pods").values()]
        # Only a bound claim can grow.
        space.kubectl("patch", "pvc", *space.get("pvc"), "--subresource=status", "--type=merge", '-p={"status": {"phase": "Bound"}}')
        for program, *words in manual_commands("Larger volumes"):
            if program == "helm":
                run(HELM[4], *words, f"--namespace={space.name}", "--no-hooks")
            else:
                space.kubectl(*words)
        claims = [*space.get("pvc").values(), *space.get("statefulsets")["etcd"]["spec"]["volumeClaimTemplates"]]
        expect("the sizes", [claim["spec"]["resources"]["requests"]["storage"] for claim in claims], 4 * ["20Gi"])
        eventually("the new owner of the pods", lambda: space.get("statefulsets")["etcd"]["status"].get("updatedReplicas") == 3)
        expect("the pods", [pod["metadata"]["uid"] for pod in space.get("pods").values()], pods)


CHECKS = (
    fixed_values,
    hooks_of_upgrades,
    claims_of_a_recovery,
    old_volumes,
    kept_authorities,
    running_subchart,
    stalled_upgrade,
    larger_volumes,
)
