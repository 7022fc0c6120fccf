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
        if not (CGROUPS / "memory").is_mount():
            print("SKIPPED: the node can be isolated only with cgroups of version 1")
            sys.exit()
        sys.exit(_restart_in_cgroups())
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
    namespaces = ["--net", "--mount", "--uts", "--ipc", "--cgroup", "--pid", "--fork", "--kill-child", "--mount-proc"]
    # The shell stays as the first process, and collects orphans.
    return ["unshare", *namespaces, "bash", "-c", f'{INSIDE}=1 "$@"; exit', "-", sys.executable, *sys.argv]


def _hierarchies() -> list[tuple[Path, str, str]]:
    """The mount point, the controllers (none in version 2) and our cgroup, for each mounted hierarchy."""
    lines = [line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines()]
    found = [(CGROUPS / (names.removeprefix("name=") or "unified"), names, path.lstrip("/")) for _, names, path in lines]
    return [hierarchy for hierarchy in found if hierarchy[0].exists()]


def _restart_in_cgroups() -> int:
    name = f"quorate-chart-{uuid.uuid4().hex[:8]}"
    groups = [mount / own / name for mount, _, own in _hierarchies()]

    def join() -> None:
        for group in groups:
            (group / "cgroup.procs").write_text("0")

    signal.signal(signal.SIGTERM, lambda *_: sys.exit("ended"))
    try:
        for group in groups:
            _create(group)
        return subprocess.run(_restart_command(), preexec_fn=join).returncode
    finally:
        eventually("the cgroups are empty", lambda: all(map(_remove, groups)), tolerated=(OSError,))


def _create(group: Path) -> None:
    group.mkdir()
    if (group / "cpuset.mem_exclusive").exists():
        for name in ("cpuset.cpus", "cpuset.mems"):
            (group / name).write_text((group.parent / name).read_text())
    if (group / "cpu.shares").exists():
        # `nice` has no effect across cgroups. The node weighs as much as four processes with our priority.
        (group / "cpu.shares").write_text(str(int(4 * 1024 / 1.25 ** os.nice(0))))


def _remove(group: Path) -> bool:
    for folder, _, _ in os.walk(group, topdown=False):
        os.rmdir(folder)
    return not group.exists()


def _mount_cgroups() -> None:
    hierarchies = _hierarchies()
    run("umount", "--lazy", "/sys")
    run("mount", "-t", "sysfs", "sysfs", "/sys")
    run("mount", "-t", "tmpfs", "tmpfs", CGROUPS)
    for mount, names, _ in hierarchies:
        mount.mkdir(exist_ok=True)
        run("mount", *(["-t", "cgroup", "-o", names] if names else ["-t", "cgroup2"]), "cgroup", mount)
