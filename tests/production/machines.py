"""Debian machines with systemd on one bridge, and the shell of their operator. The caller must be in namespaces of its own."""

import os
import re
import shutil
import subprocess
import uuid
from contextlib import ExitStack
from pathlib import Path

from harness import CACHE, Word, attempt, check, eventually, output, retry

CHECKOUT = Path(__file__).resolve().parents[2]
OPERATOR = "10.0.0.100"
# Stand-ins for the two commands, which enter the machine's namespaces. MACHINES has a link to its first process under each address.
SSH = """#!/bin/bash
pid=$(basename "$(readlink "$MACHINES/${1#root@}")")
exec nsenter -t "$pid" -a -r -w env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin sh -c "cd /root; ${*:2}"
"""
SCP = r"""#!/bin/bash
mapfile -t words < <(printf '%s\n' "$@" | sed -E "s|:$|:/root|; s|^root@([^:]*):|$MACHINES/\1/root|")
exec cp "${words[@]}"
"""


class Machines(ExitStack):
    """Machine N has the addresses 10.0.0.N and fd00::N, and the name hostN.test."""

    def __init__(self, ours: Path, folder: Path) -> None:
        super().__init__()
        self.ours = ours
        self.folder = folder
        self.pids: dict[int, int] = {}
        path = f"{folder}/bin:{ours}:{os.environ['PATH']}"
        self.variables = {"PATH": path, "HOME": str(folder), "MACHINES": f"{folder}/machines", "PYTHONDONTWRITEBYTECODE": "1"}
        sections = re.split(r"(?m)^## ", (CHECKOUT / "docs/production.md").read_text())[1:]
        sections = [text for text in sections if "```sh" in text]
        self.unread = {text.split("\n")[0]: "".join(re.findall(r"(?ms)^```sh\n(.*?)^```", text)) for text in sections}

    def prepare(self) -> None:
        (self.folder / "shell").touch()
        (self.folder / "hosts").write_text("127.0.0.1 localhost\n" + "".join(f"10.0.0.{n} host{n}.test\n" for n in (1, 2, 3)))
        self.sh(f"""mkdir bin machines cgroups
            mount --bind hosts /etc/hosts
            ip link set lo up
            ip link add lan address 02:00:00:00:00:01 up type bridge
            ip address add {OPERATOR}/24 dev lan
            mount -t cgroup -o none,name=systemd cgroup cgroups""")
        self.callback(self.sh, "umount cgroups /etc/hosts")
        for name, text in ("ssh", SSH), ("scp", SCP):
            (self.folder / "bin" / name).write_text(text)
            (self.folder / "bin" / name).chmod(0o755)
        # Each machine keeps the packages and their files in memory.
        self.sh(f"mkdir programs; for name in etcd etcdctl etcdutl; do strip -o programs/$name '{self.ours}'/$name; done")
        variables = {**os.environ, "QUORATE_GZIP_LEVEL": "0"}
        output(attempt(CHECKOUT / "packaging/build", self.folder / "programs", self.folder / "packages", "deb", variables=variables))

    def sh(self, script: str, status: int = 0) -> str:
        """Runs commands with the functions that the page has defined so far."""
        done = attempt("bash", "-euo", "pipefail", "-c", f". ./shell\n{script}", variables=self.variables, cwd=self.folder)
        return output(done, status)

    def follow(self, heading: str) -> str:
        """Runs the blocks of a section of the page."""
        return self.sh(self.unread.pop(heading) + "[ $? = 0 ]\n(declare -f; export -p) > shell.new; mv shell.new shell")

    def on(self, number: int, command: str, status: int = 0) -> str:
        return output(attempt("ssh", f"10.0.0.{number}", command, variables=self.variables), status)

    def start(self, name: str, *words: Word) -> subprocess.Popen[bytes]:
        """Its output goes to NAME.log."""
        with open(self.folder / f"{name}.log", "ab") as log:
            command = list(map(str, words))
            process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=self.folder, env=self.variables)
        self.callback(process.wait)
        self.callback(process.kill)
        return process

    def boot(self, number: int) -> None:
        # Each systemd needs its own cgroup, because all have a unit of the same name.
        group = f"cgroups/quorate-{uuid.uuid4().hex}"
        self.sh(f"mkdir {group} disk{number}")
        self.callback(retry, "the machine ends", lambda: self.sh(f"find {group} -type d -delete") == "")
        enter = f'echo 0 > {group}/cgroup.procs; exec unshare --cgroup --mount --pid --uts --ipc --net --fork --kill-child "$@"'
        boot = [CHECKOUT / "tests/packages/boot", CACHE / "debian-root", self.folder / f"disk{number}"]
        outer = self.start(f"machine{number}", "sh", "-ec", enter, "sh", *boot)
        pid = self.pids[number] = int(retry("the machine starts", lambda: self.sh(f"pgrep -x systemd -P {outer.pid}")))
        (self.folder / f"machines/10.0.0.{number}").symlink_to(f"/proc/{pid}")
        self.sh(f"""ip link add port{number} up master lan type veth peer name eth0 netns {pid}
            nsenter -t {pid} -n sh -ec 'ip address add 10.0.0.{number}/24 dev eth0; ip link set eth0 up'""")
        shutil.copytree(self.folder / "packages", f"/proc/{pid}/root/root", dirs_exist_ok=True)
        retry("systemd is up", lambda: self.on(number, "systemctl is-system-running --wait"))

    def add_ipv6(self) -> None:
        self.sh("ip address add fd00::100/64 dev lan nodad")
        for number, pid in self.pids.items():
            self.sh(f"nsenter -t {pid} -n ip address add fd00::{number}/64 dev eth0 nodad")

    def start_bucket(self) -> None:
        account, secret = "operator", "a&secret"
        settings = [f"MINIO_ROOT_USER={account}", f"MINIO_ROOT_PASSWORD={secret}", "MINIO_BROWSER=off", "MINIO_UPDATE=off"]
        self.start("minio", "env", *settings, CACHE / "minio/bin/minio", "server", "--quiet", "--address", f"{OPERATOR}:9000", "minio")
        create = f"curl -sSf -X PUT --aws-sigv4 aws:amz:us-east-1:s3 --user '{account}:{secret}'"
        create += " -H 'x-amz-content-sha256: UNSIGNED-PAYLOAD'"
        retry("the bucket", lambda: self.sh(f"{create} http://{OPERATOR}:9000/backups") == "")
        lines = f"AWS_ACCESS_KEY_ID={account}\nAWS_SECRET_ACCESS_KEY={secret}\nAWS_ENDPOINT=http://{OPERATOR}:9000\n"
        (self.folder / "archive.env").write_text(lines)

    def refuses(self, script: str, status: int, reason: str) -> None:
        text = self.sh(script, status)
        check(reason in text, f"{script}: {reason!r} is not in {text}")

    def await_log(self, name: str, text: str) -> None:
        eventually(f"{name} prints {text}", lambda: text in (self.folder / f"{name}.log").read_text())
