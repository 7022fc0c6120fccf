"""Namespaces and cgroups in which a kubelet can't see or change the rest of the machine."""

import os
import signal
import subprocess
import sys
import uuid
from pathlib import Path

from commands import run
from harness import eventually

CGROUPS = Path("/sys/fs/cgroup")
HAS_ONLY_VERSION_2 = (CGROUPS / "cgroup.controllers").exists()
KUBELET_CONTROLLERS = {"cpu", "cpuset", "memory", "pids"}
INSIDE = "QUORATE_CHART_ISOLATED"
# A kubelet sets these for the whole kernel unless they have these values. It gets plain files in their place.
KERNEL_SETTINGS = {
    "vm/overcommit_memory": 1,
    "vm/panic_on_oom": 0,
    "kernel/panic": 10,
    "kernel/panic_on_oops": 1,
    "kernel/keys/root_maxkeys": 1_000_000,
    "kernel/keys/root_maxbytes": 25_000_000,
}


def enter_namespaces() -> None:
    """Starts this script again in new namespaces, and returns only there. All its processes and mounts end with it."""
    if INSIDE not in os.environ:
        os.execvp("unshare", _restart_command())
    run("ip", "link", "set", "lo", "up")


def enter_node() -> None:
    """The same, and below new cgroups that look like the root, with empty folders for the state of a node."""
    if INSIDE not in os.environ:
        if not (parents := _parents()):
            print(f"SKIPPED: no cgroup gives its children {sorted(KUBELET_CONTROLLERS)}; a container needs --cgroupns=host")
            sys.exit()
        sys.exit(_restart_in_cgroups(parents))
    enter_namespaces()
    _mount_cgroups()
    for folder in ("/run", "/var/lib", "/var/log"):
        run("mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", folder)
    for folder in ("/proc/sys/vm", "/proc/sys/kernel", "/proc/sys/fs", "/sys/module"):
        run("mount", "--bind", "-o", "ro", folder, folder)
    for name, value in KERNEL_SETTINGS.items():
        replace_file(f"/proc/sys/{name}", f"{value}\n", Path("/run"))
    # `unshare` has made all mounts private, so they are shared only with the containers.
    run("mount", "--make-rshared", "/")
    run("hostname", "node")


def replace_file(path: str, text: str, folder: Path) -> None:
    """Shows the processes of this namespace another text, which is kept in `folder`."""
    substitute = folder / Path(path).name
    substitute.write_text(text)
    run("mount", "--bind", substitute, path)


def _restart_command() -> list[str]:
    namespaces = ["--net", "--mount", "--uts", "--ipc", "--pid", "--fork", "--kill-child", "--mount-proc"]
    # The shell stays as the first process, and collects orphans.
    return ["unshare", *namespaces, "bash", "-c", f'{INSIDE}=1 "$@"; exit', "-", sys.executable, *sys.argv]


def _hierarchies() -> list[tuple[Path, str, str]]:
    """The mount point, the controllers (none in version 2) and our cgroup, for each mounted hierarchy."""
    lines = [line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines()]
    if HAS_ONLY_VERSION_2:
        return [(CGROUPS, "", path.lstrip("/")) for _, names, path in lines if not names]
    found = [(CGROUPS / (names.removeprefix("name=") or "unified"), names, path.lstrip("/")) for _, names, path in lines]
    return [hierarchy for hierarchy in found if hierarchy[0].exists()]


def _parents() -> list[Path]:
    """The cgroups below which the node can get its own, one in each hierarchy."""
    own = [mount / path for mount, _, path in _hierarchies()]
    if not HAS_ONLY_VERSION_2:
        return own
    # A cgroup with processes can't pass controllers on, so it is the nearest ancestor that does.
    controls = [folder / "cgroup.subtree_control" for folder in (own[0], *own[0].parents)]
    return [file.parent for file in controls if file.exists() and KUBELET_CONTROLLERS <= set(file.read_text().split())][:1]


def _restart_in_cgroups(parents: list[Path]) -> int:
    name = f"quorate-chart-{uuid.uuid4().hex[:8]}"
    groups = [parent / name for parent in parents]
    command = ["unshare", "--cgroup"]
    if HAS_ONLY_VERSION_2:
        # The new root must be without processes, so that the kubelet can pass its controllers on to the pods.
        command += ["sh", "-ec", 'mkdir "$0"; echo 0 >"$0/cgroup.procs"; exec "$@"', str(groups[0] / "node")]

    def join() -> None:
        for group in groups:
            (group / "cgroup.procs").write_text("0")

    signal.signal(signal.SIGTERM, lambda *_: sys.exit("ended"))
    try:
        for group in groups:
            _create(group)
        return subprocess.run(command + _restart_command(), preexec_fn=join, check=False).returncode
    finally:
        eventually("the cgroups are empty", lambda: all(map(_remove, groups)), tolerated=(OSError,))


def _create(group: Path) -> None:
    group.mkdir()
    if (group / "cpuset.mem_exclusive").exists():
        for name in ("cpuset.cpus", "cpuset.mems"):
            (group / name).write_text((group.parent / name).read_text())
    # `nice` has no effect across cgroups. The node weighs as much as four processes with our priority.
    for name, process_weight in ("cpu.shares", 1024), ("cpu.weight", 100):
        if (group / name).exists():
            (group / name).write_text(str(int(4 * process_weight / 1.25 ** os.nice(0))))


def _remove(group: Path) -> bool:
    for folder, _, _ in os.walk(group, topdown=False):
        os.rmdir(folder)
    return not group.exists()


def _mount_cgroups() -> None:
    hierarchies = _hierarchies()
    run("umount", "--lazy", "/sys")
    run("mount", "-t", "sysfs", "sysfs", "/sys")
    if not HAS_ONLY_VERSION_2:
        run("mount", "-t", "tmpfs", "tmpfs", CGROUPS)
    for mount, names, _ in hierarchies:
        mount.mkdir(exist_ok=True)
        run("mount", *(["-t", "cgroup", "-o", names] if names else ["-t", "cgroup2"]), "cgroup", mount)
