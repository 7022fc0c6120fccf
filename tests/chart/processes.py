"""Runs the commands of containers as plain processes, each on a loopback address of its own."""

import base64
import re
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from commands import Object, run, start
from harness import Failed, eventually
from isolation import replace_file


@dataclass
class Container:
    programs: Path
    root: Path
    number: int
    command: list[str]
    variables: dict[str, str]

    @property
    def address(self) -> str:
        return f"127.0.1.{self.number + 1}"

    def words(self, *command: str) -> list[str]:
        """The command with its variables, and with the paths and addresses of this machine."""
        words = [*(f"{name}={value}" for name, value in self.variables.items()), *command]
        words = [re.sub(r"\$\((\w+)\)", lambda match: self.variables[match[1]], word) for word in words]
        words = [re.sub(r"0\.0\.0\.0|127\.0\.0\.1", self.address, word) for word in words]
        words = [re.sub(r"=(/var/lib/etcd|/etc/quorate)", rf"={self.root}\1", word) for word in words]
        return ["env", "-i", f"PATH={self.programs}", *words]

    def run(self, *command: str) -> str:
        return run(*self.words(*(command or self.command)))

    def await_page(self, port: int, path: str) -> None:
        url = f"http://{self.address}:{port}{path}"
        eventually(url, lambda: run("curl", "-sS", "--noproxy", "*", "--max-time", 10, "--fail-with-body", url), 60, (Failed,))


def from_template(programs: Path, folder: Path, objects: dict[str, Object], owner: str, number: int = 0) -> Container:
    """The first container of a StatefulSet or a Job, with the files and variables that a kubelet would give it."""

    def entry(secret: str, key: str) -> str:
        return base64.b64decode(objects[f"Secret/{secret}"]["data"][key]).decode()

    name = f"{objects[owner]['metadata']['name']}-{number}"
    pod = objects[owner]["spec"]["template"]["spec"]
    container = pod["containers"][0]
    mounts = {mount["name"]: folder / name / mount["mountPath"].lstrip("/") for mount in container["volumeMounts"]}
    for mount in mounts.values():
        mount.mkdir(parents=True)
    for volume in pod.get("volumes", []):
        for item in volume.get("secret", {}).get("items", []):
            (mounts[volume["name"]] / item["path"]).write_text(entry(volume["secret"]["secretName"], item["key"]))
    # The others come from the pod's name or UID.
    variables = {each["name"]: each.get("value", name) for each in container["env"]}
    for source in container.get("envFrom", []):
        variables |= objects[f"ConfigMap/{source['configMapRef']['name']}"]["data"]
    return Container(programs, folder / name, number, container["command"] + container["args"], variables)


@contextmanager
def running(members: list[Container], host_names: list[str], folder: Path) -> Iterator[None]:
    replace_file("/etc/hosts", "".join(f"{member.address} {names}\n" for member, names in zip(members, host_names)), folder)
    replace_file("/etc/host.conf", "multi on\n", folder)
    logs = [folder / f"{member.number}.log" for member in members]
    processes = [start(log, *member.words(*member.command)) for log, member in zip(logs, members)]
    try:
        yield
    except Failed as error:
        raise Failed("\n".join([*(f"== {log.name}\n{log.read_text()[-3000:]}" for log in logs), str(error)])) from None
    finally:
        for process in processes:
            process.kill()
            process.wait()
        run("umount", "/etc/hosts", "/etc/host.conf")
