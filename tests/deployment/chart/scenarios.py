"""What an operator does with the chart, always under a writer."""

import json
import os
import re
import secrets
from pathlib import Path

from commands import HELM, ROOT, Object, expect, refused, run, start, voters
from harness import CACHE, Failed, eventually
from node import ADDRESS, STATE
from release import PASSWORD, Release
from writer import Writer

IMAGE, NEXT_IMAGE = "localhost/quorate:1", "localhost/quorate:2"
MINIO = f"{ADDRESS}:9000"


def prepare(logs: Path) -> None:
    """Starts MinIO, and creates the Secrets. From here on the API server refuses pods with privileges."""
    account, key = "tester", secrets.token_hex()
    variables = {"MINIO_ROOT_USER": account, "MINIO_ROOT_PASSWORD": key, "MINIO_BROWSER": "off", "MINIO_UPDATE": "off", **os.environ}
    start(logs / "minio.log", CACHE / "minio/bin/minio", "server", "--address", MINIO, STATE / "minio", variables=variables)
    create = ["curl", "-sSf", "-X", "PUT", "--aws-sigv4", "aws:amz:us-east-1:s3", "--user", f"{account}:{key}"]
    create += ["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD", f"http://{MINIO}/backups"]
    eventually("MinIO", lambda: run(*create) == "", tolerated=(Failed,))
    for name, *entries in (
        ("root", f"password={PASSWORD}"),
        ("archive-key", f"key={secrets.token_hex(32)}"),
        ("bucket", f"AWS_ACCESS_KEY_ID={account}", f"AWS_SECRET_ACCESS_KEY={key}"),
    ):
        run("kubectl", "create", "secret", "generic", name, *(f"--from-literal={entry}" for entry in entries))
    run("kubectl", "label", "namespace", "default", "pod-security.kubernetes.io/enforce=restricted")


def values(archive: str) -> Object:
    url = f"s3://backups/{archive}?endpoint=http://{MINIO}&region=us-east-1"
    return {
        "image": IMAGE,
        "auth": {"secret": "root"},
        "tls": {"client": {"enabled": True}, "peer": {"enabled": True}},
        "archive": {"url": url, "credentialsSecret": "bucket", "keySecret": "archive-key"},
        "console": {"enabled": True},
        "networkPolicy": {"enabled": True},
    }


def install(release: Release, settings: Object) -> Writer:
    release.install(settings)
    anonymous = ["curl", "-sk", "-d", '{"key": "YQ=="}', f"https://{release.pods()[0]['status']['podIP']}:2379/v3/kv/range"]
    expect("a read without a user", json.loads(run(*anonymous)).get("message"), "etcdserver: user name is empty")
    return release.start_writer(release.client_tls("ca.crt"))


def uninstall(release: Release, writer: Writer) -> None:
    writer.stop()
    run(release.helm, "uninstall", release.name)
    eventually("the pods are gone", lambda: not release.pods())


def scale() -> None:
    release = Release(HELM[4], "etcd")
    writer = install(release, values("scale"))
    release.check("install", 3, writer)
    first, certificate = release.containers()[0], release.client_tls("tls.crt")
    for size in (5, 3, 1, 3):
        release.upgrade(f"replicas={size}")
        release.check(f"scale to {size}", size, writer)
    run(release.helm, "rollback", release.name, "--wait")
    release.check("roll back to 1", 1, writer)
    expect("the first container, which scaling must not restart", release.containers()[0], first)
    expect("the certificate", release.client_tls("tls.crt"), certificate)
    authority = release.client_tls("ca.crt")
    uninstall(release, writer)

    # The volumes have the size 1, and the client still trusts the first authority.
    release.install(values("scale"))
    release.expect_keys(set(writer.acknowledged), 2)
    writer = release.start_writer(authority)
    release.check("install again with 3", 3, writer)
    uninstall(release, writer)


def repair() -> None:
    release = Release(HELM[3], "kept")
    writer = install(release, values("repair"))
    before = release.check("install", 3, writer)

    # The cordon keeps the member down until the guards have been tried.
    run("kubectl", "cordon", "node")
    run("kubectl", "delete", "pvc/data-kept-0", "pod/kept-0")
    run("kubectl", "wait", "pdb/kept", "--for=jsonpath={.status.currentHealthy}=2")
    eviction = json.dumps({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "kept-1"}})
    refused("disruption budget", "kubectl", "create", "--raw", "/api/v1/namespaces/default/pods/kept-1/eviction", "-f-", stdin=eviction)
    refused("kept-check failed", *release.command("upgrade", "--reuse-values", "--set=tolerations[0].operator=Exists"))
    run("kubectl", "uncordon", "node")
    release.await_ready(0)
    after = release.check("a lost volume", 3, writer)
    expect("the members with a new ID", [name for name in after if after[name] != before[name]], ["kept-0"])

    refused("can't change", *release.command("upgrade", "--reuse-values", "--set=tls.peer.enabled=false"))
    refused("only `helm install` restores", *release.command("upgrade", "--reuse-values", "--set=restore.url=file:///old"))
    release.upgrade(f"image={NEXT_IMAGE},tls.client.extraNames={{etcd.example}}")
    expect("the images", [pod["spec"]["containers"][0]["image"] for pod in release.pods()], 3 * [NEXT_IMAGE])
    expect("the members", release.check("upgrade", 3, writer), after)
    names = run("openssl", "x509", "-noout", "-ext", "subjectAltName", stdin=release.client_tls("tls.crt"))
    expect(f"the new name is among {names}", "DNS:etcd.example" in names, True)
    uninstall(release, writer)


def restore() -> None:
    """The new release has another name and size than the archive's keys say."""
    lost = Release(HELM[4], "lost")
    old: Object = values("lost") | {"replicas": 1}
    writer = install(lost, old)
    lost.check("install", 1, writer)
    archived = set(writer.acknowledged)
    lost.etcdctl("archive", "status", "--wait=1m")
    uninstall(lost, writer)

    new = values("restored") | {"restore": {"url": old["archive"]["url"]}}
    refused("the claim data-lost-0 exists", *lost.command("install", "--values=-"), stdin=json.dumps(new))
    release = Release(HELM[4], "restored")
    release.install(new)
    # Before the next writer, which has the same keys.
    for pod in range(3):
        release.expect_keys(archived, pod)
    writer = release.start_writer(release.client_tls("ca.crt"))
    members = release.check("restore", 3, writer)
    expect("the token", release.etcdctl("get", "/quorate/cluster/token", "--print-value-only").strip(), "restored.default")
    release.etcdctl("archive", "status", "--wait=1m")
    release.upgrade("restore.url=")
    expect("the members", release.check("upgrade after a restore", 3, writer), members)
    uninstall(release, writer)


def move() -> None:
    """Runs the commands of the manual on a release of real etcd."""
    release = Release(HELM[4], "my", "my-etcd")
    settings = json.dumps({"password": PASSWORD, "key": run("openssl", "genrsa")})
    run(HELM[3], "install", "my", ROOT / "tests/deployment/chart/previous", "--wait", "--values=-", stdin=settings)
    members = voters(release.etcdctl("member", "list", "-w", "json"))
    release.etcdctl("user", "add", "root", f"--new-user-password={PASSWORD}")
    release.etcdctl("auth", "enable")
    writer = release.start_writer(None)

    section = (ROOT / "docs/helm.md").read_text().split("\n## Move from Bitnami's chart\n")[1].split("\n## ")[0]
    switch, finish = re.findall(r"```sh\n(.*?)```", section, re.DOTALL)
    variables = {**os.environ, "image": IMAGE, "PATH": f"{release.helm.parent}:{os.environ['PATH']}"}
    for commands, version in ((switch, "3.6"), (finish, "3.7")):
        run("bash", "-ec", commands, variables=variables)
        expect("the images", [pod["spec"]["containers"][0]["image"] for pod in release.pods()], 3 * [IMAGE])
        expect("the members", release.check(f"from etcd, as {version}", 3, writer), members)
        expect("the version", json.loads(release.etcdctl("endpoint", "status", "-w", "json"))[0]["Status"]["version"][:3], version)
    uninstall(release, writer)


SCENARIOS = {scenario.__name__: scenario for scenario in (scale, repair, restore, move)}
