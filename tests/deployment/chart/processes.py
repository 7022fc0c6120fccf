"""Runs the commands of containers as plain processes, each on a loopback address of its own."""

import base64
import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from commands import Object, run, start
from harness import Failed, eventually, firewall
from isolation import replace_file


@dataclass
class Container:
    programs: Path
    root: Path
    number: int
    command: list[str]
    variables: dict[str, str]
    process: subprocess.Popen[bytes] | None = None

    @property
    def address(self) -> str:
        return f"127.0.1.{self.number + 1}"

    @property
    def group(self) -> int:
        """All connections on loopback have the same source address, so a packet filter tells the members apart by their group."""
        return 60_000 + self.number

    @property
    def log(self) -> Path:
        return self.root.parent / f"{self.root.name}.log"

    def start(self) -> None:
        self.process = start(self.log, *self.words(*self.command), group=self.group)

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()

    def words(self, *command: str) -> list[str]:
        """The command with its variables, and with the paths and addresses of this machine."""
        words = [*(f"{name}={value}" for name, value in self.variables.items()), *command]
        words = [re.sub(r"\$\((\w+)\)", lambda match: self.variables[match[1]], word) for word in words]
        words = [re.sub(r"0\.0\.0\.0|127\.0\.0\.1", self.address, word) for word in words]
        words = [re.sub(r"(^|=)(/var/lib/etcd|/etc/quorate)", rf"\1{self.root}\2", word) for word in words]
        return ["env", "-i", f"PATH={self.programs}", *words]

    def run(self, *command: str) -> str:
        return run(*self.words(*(command or self.command)))

    def await_page(self, port: int, path: str) -> None:
        url = f"http://{self.address}:{port}{path}"
        eventually(url, lambda: run("curl", "-sS", "--noproxy", "*", "--max-time", 10, "--fail-with-body", url), 60, (Failed,))


def from_template(programs: Path, folder: Path, objects: dict[str, Object], owner: str, number: int = 0) -> list[Container]:
    """The containers of a pod of a StatefulSet or a Job, with the files and variables that a kubelet would give them."""

    def entry(secret: str, key: str) -> str:
        return base64.b64decode(objects[f"Secret/{secret}"]["data"][key]).decode()

    name = f"{objects[owner]['metadata']['name']}-{number}"
    pod = objects[owner]["spec"]["template"]["spec"]
    volumes = pod.get("volumes", [])
    # A Job with the claim of a member works in that member's folder.
    claims = {volume["name"]: volume["persistentVolumeClaim"]["claimName"] for volume in volumes if "persistentVolumeClaim" in volume}
    root = folder / claims.pop("data", name).removeprefix("data-")
    containers = []
    for container in pod["containers"]:
        mounts = {mount["name"]: root / mount["mountPath"].lstrip("/") for mount in container["volumeMounts"]}
        for volume_name, claim in claims.items():
            mounts[volume_name].parent.mkdir(parents=True, exist_ok=True)
            mounts[volume_name].symlink_to(folder / claim.removeprefix("data-") / "var/lib/etcd")
        for mount in mounts.values():
            mount.mkdir(parents=True, exist_ok=True)
        for volume in volumes:
            for item in volume.get("secret", {}).get("items", []):
                (mounts[volume["name"]] / item["path"]).write_text(entry(volume["secret"]["secretName"], item["key"]))
        # The others come from the pod's name or UID.
        variables = {each["name"]: each.get("value", name) for each in container["env"]}
        for source in container.get("envFrom", []):
            variables |= objects[f"ConfigMap/{source['configMapRef']['name']}"].get("data", {})
        containers.append(Container(programs, root, number, container["command"] + container["args"], variables))
    return containers


def run_jobs(programs: Path, folder: Path, objects: dict[str, Object], event: str) -> None:
    """Runs the Jobs that are hooks of this event, in Helm's order. The empty event stands for those that are no hooks."""
    jobs = {name: each["metadata"].get("annotations", {}) for name, each in objects.items() if each["kind"] == "Job"}
    for name in sorted(jobs, key=lambda name: int(jobs[name].get("helm.sh/hook-weight", 0))):
        if event in jobs[name].get("helm.sh/hook", "").split(","):
            for container in from_template(programs, folder, objects, name):
                container.run()


@contextmanager
def running(members: list[Container], host_names: list[str], folder: Path) -> Iterator[None]:
    replace_file("/etc/hosts", "".join(f"{member.address} {names}\n" for member, names in zip(members, host_names)), folder)
    replace_file("/etc/host.conf", "multi on\n", folder)
    for member in members:
        member.start()
    try:
        yield
    except Failed as error:
        raise Failed("\n".join([*(f"== {member.log.name}\n{member.log.read_text()[-3000:]}" for member in members), str(error)])) from None
    finally:
        for member in members:
            member.kill()
        run("umount", "/etc/hosts", "/etc/host.conf")


@contextmanager
def cut_off(member: Container) -> Iterator[None]:
    """Meanwhile the member and its peers can't reach each other. Clients still reach all."""
    firewall("--reset", "set", "cut", f"group={member.group} to-port=2380", f"to={member.address} to-port=2380")
    try:
        yield
    finally:
        firewall("remove", "cut")
