"""The commands of the Compose file and of the chart, run as processes that form clusters."""

import base64
import json
import secrets
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from commands import TLS_FLAG, Object, expect, refused, render, run, voters
from harness import CACHE, Failed, eventually
from processes import Container, cut_off, from_template, run_jobs, running

DOMAIN = "db-headless.shop.svc.cluster.local"
# All flags that the chart can set, except the archive's URL.
ALL_FLAGS = [
    TLS_FLAG,
    "--set=tls.client.requireCertificates=true,auth.secret=given,auth.jwt.secret=given,archive.keySecret=given",
    "--set=console.enabled=true,console.write=true,autopilot.liftNospace=true,extraArgs={--bcrypt-cost=4}",
]


def pod(programs: Path, folder: Path, objects: dict[str, Object], number: int) -> Container:
    return from_template(programs, folder, objects, "StatefulSet/db", number)[0]


@contextmanager
def release(programs: Path, folder: Path, objects: dict[str, Object], count: int, awaited: int | None = None) -> Iterator[list[Container]]:
    """Runs the first pods of the StatefulSet, and waits until all or the first `awaited` pass their probes. The Service leads to pod 0."""
    members = [pod(programs, folder, objects, number) for number in range(count)]
    host_names = [f"db-{number}.{DOMAIN} {DOMAIN}" for number in range(count)]
    host_names[0] += " db.shop.svc.cluster.local"
    container = objects["StatefulSet/db"]["spec"]["template"]["spec"]["containers"][0]
    ports = {port["name"]: port["containerPort"] for port in container["ports"]}
    with running(members, host_names, folder):
        for member in members[:awaited]:
            for probe in (container[f"{kind}Probe"]["httpGet"] for kind in ("startup", "liveness", "readiness")):
                member.await_page(ports[probe["port"]], probe["path"])
        yield members


def secret_entries(objects: dict[str, Object]) -> dict[str, Object]:
    """The Secrets that `ALL_FLAGS` need. A later rendering must get the same ones."""
    entries = {"password": "secret\r\n", "key": secrets.token_hex(32), "jwt-token.pem": run("openssl", "genrsa")}
    given = {"kind": "Secret", "data": {key: base64.b64encode(text.encode()) for key, text in entries.items()}}
    return {name: each for name, each in objects.items() if each["kind"] == "Secret"} | {"Secret/given": given}


def voter_names(member: Container) -> list[str]:
    return sorted(voters(member.run("etcdctl", "member", "list", "-w=json")))


def setting(member: Container, name: str) -> str:
    return member.run("etcdctl", "get", f"/quorate/cluster/{name}", "--print-value-only").strip()


def compose(programs: Path, folder: Path) -> None:
    services = json.loads(run(CACHE / "helm-4/bin/docker-compose", "-f", "packaging/compose.yaml", "config", "--format=json"))["services"]
    published = [f"{port['host_ip']}:{port['published']}" for service in services.values() for port in service["ports"]]
    expect("the published ports", published, ["127.0.0.1:2379", "127.0.0.1:22379", "127.0.0.1:32379"])
    members = [
        Container(programs, folder / name, number, service["command"], service["environment"] | {"ETCDCTL_ENDPOINTS": "127.0.0.1:2379"})
        for number, (name, service) in enumerate(services.items())
    ]
    with running(members, list(services), folder):
        for member, service in zip(members, services.values()):
            member.await_page(2379, "/readyz")
            member.run(*service["healthcheck"]["test"][1:])
        expect("the voters", voter_names(members[0]), list(services))


def all_flags(programs: Path, folder: Path) -> None:
    """The members found a cluster, the hooks shrink it, and its archive restores."""
    archive = f"file://{folder}/archive"
    objects = render(*ALL_FLAGS, f"--set=archive.url={archive}")
    entries = secret_entries(objects)
    with release(programs, folder, objects | entries, 3) as (first, *_):
        expect("authentication", json.loads(first.run("etcdctl", "auth", "status", "-w=json")).get("enabled"), True)
        expect("the voters", voter_names(first), ["db-0", "db-1", "db-2"])
        first.await_page(2383, "/")
        revision = json.loads(first.run("etcdctl", "put", "a", "b", "-w=json"))["header"]["revision"]
        first.run("etcdctl", "archive", "status", "--wait=1m")
        later = render(*ALL_FLAGS, f"--set=replicas=1,restore.url={archive},restore.toRevision={revision}") | entries
        run_jobs(programs, folder, later, "pre-upgrade")
        expect("the voters after the hook", voter_names(first), ["db-0"])
        run_jobs(programs, folder / "restored", later, "pre-install")


def etcdctl_flags(programs: Path, folder: Path) -> None:
    """In a pod, etcdctl acts as root on the pod's member, unless its flags say otherwise."""
    objects = render(*ALL_FLAGS, "--set=replicas=1")
    with release(programs, folder, objects | secret_entries(objects), 1) as (member,):
        member.run("etcdctl", "user", "add", "alice:hers")
        endpoint = f"https://{DOMAIN}:2379"
        status = member.run("etcdctl", f"--endpoints={endpoint}", "endpoint", "status", "-w=json")
        expect("the endpoints", [each["Endpoint"] for each in json.loads(status)], [endpoint])
        member.run("etcdctl", "--user=root", "user", "list")
        refused("permission denied", *member.words("etcdctl", "--user=alice:hers", "user", "list"))
        # She is asked for her password, and does not get root's.
        refused("permission denied", *member.words("etcdctl", "--user=alice", "user", "list"), stdin="hers\n")
        refused("shadowed", *member.words("ETCDCTL_PREFER_FLAGS=", "etcdctl", "--user=root", "user", "list"))


def upgrade_check(programs: Path, folder: Path) -> None:
    """The hooks refuse an upgrade while a member is cut off, but not the one that raises the quota of a full database."""
    objects = render()
    with release(programs, folder, objects, 3) as (first, second, _):
        eventually("the size", lambda: setting(first, "size") == "3")
        first.run("etcdctl", "member", "can-stop", "db-1", "--wait=1m")
        with cut_off(second):
            eventually("a leader among the others", lambda: first.run("etcdctl", "put", "a", "b"), 60, (Failed,))
            try:
                run_jobs(programs, folder, objects, "pre-upgrade")
            except Failed as error:
                expect(f"the member is named in {error}", "db-1 is not ready" in str(error), True)
            else:
                raise Failed("the hooks have passed a member that is cut off")
        second.await_page(2381, "/readyz")
        first.run("etcdctl", "member", "can-stop", "db-0", "--wait=1m")
        alarm = {"action": "ACTIVATE", "alarm": "NOSPACE", "memberID": voters(first.run("etcdctl", "member", "list", "-w=json"))["db-0"]}
        run("curl", "-sSf", "--noproxy", "*", "-d", json.dumps(alarm), f"http://{first.address}:2379/v3/maintenance/alarm")
        refused("NOSPACE", *first.words("etcdctl", "endpoint", "health"))
        run_jobs(programs, folder, objects, "pre-upgrade")


def later_users(programs: Path, folder: Path) -> None:
    """The first pod of a rolling update that adds users becomes ready, although it does not lead."""
    with release(programs, folder, render(), 3) as members:
        statuses = [json.loads(member.run("etcdctl", "endpoint", "status", "-w=json"))[0]["Status"] for member in members]
        number = next(number for number, status in enumerate(statuses) if status["leader"] != status["header"]["member_id"])
        objects = render("--set=auth.secret=given,tls.peer.enabled=false,extraArgs={--bcrypt-cost=4}")
        objects |= secret_entries(objects)
        run_jobs(programs, folder, objects, "pre-upgrade")
        members[number].kill()
        members[number] = pod(programs, folder, objects, number)
        members[number].start()
        members[number].await_page(2381, "/readyz")
        refused("user name is empty", *members[number - 1].words("etcdctl", "put", "a", "b"))
        members[number - 1].await_page(2381, "/readyz")


def lost_majority(programs: Path, folder: Path) -> None:
    """A release of the same name goes on with the data of the one volume that is left, and keeps that volume until it is replaced."""
    with release(programs, folder, render(), 3) as (first, *lost):
        first.run("etcdctl", "put", "a", "b")
    for member in lost:
        shutil.rmtree(member.root)
    objects = render("--set=restore.claims={data-db-0}")
    run_jobs(programs, folder, objects, "pre-install")
    with release(programs, folder, objects, 3, awaited=0) as (old, *new):
        for member in new:
            member.await_page(2381, "/readyz")
        expect("the key", new[1].run("etcdctl", "get", "a", "--print-value-only"), "b\n")
        refused("503", "curl", "-sSf", "--noproxy", "*", f"http://{old.address}:2381/readyz")
        old.kill()
        shutil.rmtree(old.root / "var/lib/etcd/data")
        old.start()
        old.await_page(2381, "/readyz")
        expect("the voters", voter_names(old), ["db-0", "db-1", "db-2"])


def newer_archive(programs: Path, folder: Path) -> None:
    """A recovery keeps the writes that only the archive has."""
    archive = f"file://{folder}/archive"
    with release(programs, folder, render(f"--set=archive.url={archive}"), 3) as (behind, *lost):
        behind.kill()
        eventually("a write", lambda: lost[0].run("etcdctl", "put", "a", "b"), tolerated=(Failed,))
        lost[0].run("etcdctl", f"--endpoints={lost[0].address}:2379,{lost[1].address}:2379", "archive", "status", "--wait=1m")
    for member in lost:
        shutil.rmtree(member.root)
    objects = render(f"--set=restore.claims={{data-db-0}},restore.url={archive}")
    run_jobs(programs, folder, objects, "pre-install")
    with release(programs, folder, objects, 3, awaited=0) as (_, first, _):
        first.await_page(2381, "/readyz")
        expect("the key", first.run("etcdctl", "get", "a", "--print-value-only"), "b\n")


def pending_pods(programs: Path, folder: Path) -> None:
    """The hooks take back a scale-up, also if they can't see the running release. `lookups.hooks_of_upgrades` checks those that can."""
    for count in (1, 2, 3):
        objects, place = render(f"--set=replicas={count}"), folder / str(count)
        place.mkdir()
        with release(programs, place, objects, count) as (first, *_):
            eventually("the size", lambda: setting(first, "size"))
            run_jobs(programs, place, render("--set=replicas=5"), "pre-upgrade")
            expect("the size after the scale-up", setting(first, "size"), "5")
            run_jobs(programs, place, objects, "pre-upgrade")
            expect("the size", setting(first, "size"), str(count))


def reinstall(programs: Path, folder: Path) -> None:
    """An installation over old volumes has as many voters as replicas."""
    with release(programs, folder, render("--set=replicas=1"), 1) as (first,):
        eventually("the size", lambda: setting(first, "size") == "1")
    objects = render("--set=replicas=2")
    with release(programs, folder, objects, 2, awaited=1) as (first, second):
        run_jobs(programs, folder, objects, "")
        expect("the size", setting(first, "size"), "2")
        second.await_page(2381, "/readyz")
        expect("the voters", voter_names(first), ["db-0", "db-1"])


def restored_token(programs: Path, folder: Path) -> None:
    """A restored release has its own token and size, and refuses a pod of another release."""
    archive = f"file://{folder}/archive"
    with release(programs, folder, render(f"--set=replicas=1,archive.url={archive}"), 1) as (first,):
        eventually("the settings", lambda: setting(first, "size") and setting(first, "id"))
        old_id = setting(first, "id")
        first.run("etcdctl", "archive", "status", "--wait=1m")
    folder /= "restored"
    objects = render(f"--set=replicas=2,restore.url={archive}")
    run_jobs(programs, folder, objects, "pre-install")
    with release(programs, folder, objects, 1) as (first,):
        run_jobs(programs, folder, objects, "")
        eventually("the settings of the new cluster", lambda: setting(first, "id") != old_id, 30)
        expect("the token and the size", (setting(first, "token"), setting(first, "size")), ("db.shop", "2"))
        stranger = pod(programs, folder, objects, 1)
        refused("has the token", "timeout", 30, *stranger.words(*stranger.command, "--initial-cluster-token=db.other"))
        expect("the voters", voter_names(first), ["db-0"])


CHECKS = (
    compose,
    all_flags,
    etcdctl_flags,
    upgrade_check,
    later_users,
    lost_majority,
    newer_archive,
    pending_pods,
    reinstall,
    restored_token,
)
