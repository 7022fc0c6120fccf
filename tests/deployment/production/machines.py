"""Debian machines with systemd and sshd on one bridge, and the shell of their operator. The caller must be in namespaces of its own."""

import itertools
import os
import re
import shlex
import shutil
import subprocess
import threading
import uuid
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

from harness import CACHE, Word, attempt, check, eventually, output, retry

CHECKOUT = Path(__file__).resolve().parents[3]
OPERATOR = "10.0.0.100"
MEMBERS = (1, 2, 3)
# Machine 3 takes root. On the others, the operator has sudo, and a shell that prints something at each login.
SSH_CONFIG = """Host 10.0.0.3
  User root
Host *
  User admin
  IdentityFile {folder}/key
  IdentitiesOnly yes
  BatchMode yes
  StrictHostKeyChecking no
  UserKnownHostsFile /dev/null
  LogLevel ERROR
"""
ACCOUNTS = """useradd -m -s /bin/bash -p '*' admin
echo 'admin ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/admin
echo '[ -z "${BASH_EXECUTION_STRING##*sudo -n*}" ] && printf Welcome' >/home/admin/.bashrc
for home in /root /home/admin; do install -D -m 644 /root/key.pub $home/.ssh/authorized_keys; done"""
# ssh finds its configuration in the home of the real user, whatever HOME is.
SSH = """#!/bin/sh
exec ${{INTERRUPT_AT:+python3 {here}/interrupt.py}} /usr/bin/ssh -F {folder}/ssh_config "$@"
"""
SCP = """#!/bin/sh
exec /usr/bin/scp -F {folder}/ssh_config "$@"
"""


def interrupted(at: str, action: str, command: str) -> str:
    """The command, with an action before the request `HOST OPERATION`."""
    return f"(export INTERRUPT_AT='{at}' INTERRUPT_WITH={shlex.quote(action)}; {command})"


def blocks_by_heading(page: str, mark: str) -> dict[str, list[str]]:
    """The code blocks with this mark, for each section that has any."""
    sections = re.split(r"(?m)^## ", (CHECKOUT / page).read_text())[1:]
    found = {text.split("\n")[0]: re.findall(rf"(?ms)^```{mark}\n(.*?)^```", text) for text in sections}
    return {heading: blocks for heading, blocks in found.items() if blocks}


class Machines(ExitStack):
    """Machine N has the addresses 10.0.0.N and fd00::N, and the name hostN.test."""

    def __init__(self, ours: Path, folder: Path) -> None:
        super().__init__()
        self.ours = ours
        self.folder = folder
        self.pids: dict[int, int] = {}
        self.parents: dict[int, subprocess.Popen[bytes]] = {}
        path = f"{folder}/bin:{ours}:{os.environ['PATH']}"
        self.variables = {"PATH": path, "HOME": str(folder), "PYTHONDONTWRITEBYTECODE": "1"}
        self.unread = blocks_by_heading("docs/production.md", "sh") | blocks_by_heading("docs/restore.md", "sh operator")
        for block in itertools.chain(*self.unread.values()):
            check(not re.search(r"\b(for|until|while|sed|export)\b|\(\)", block), f"the page has a script: {block}")

    def prepare(self) -> None:
        (self.folder / "hosts").write_text("127.0.0.1 localhost\n" + "".join(f"10.0.0.{n} host{n}.test\n" for n in (1, 2, 3)))
        self.sh(f"""mkdir bin cgroups
            ssh-keygen -q -t ed25519 -N '' -f key
            mount --bind hosts /etc/hosts
            ip link set lo up
            ip link add lan address 02:00:00:00:00:01 up type bridge
            ip address add {OPERATOR}/24 dev lan
            mount -t cgroup -o none,name=systemd cgroup cgroups""")
        self.callback(self.sh, "umount cgroups /etc/hosts")
        (self.folder / "ssh_config").write_text(SSH_CONFIG.format(folder=self.folder))
        for name, text in ("ssh", SSH), ("scp", SCP):
            (self.folder / "bin" / name).write_text(text.format(folder=self.folder, here=Path(__file__).parent))
            (self.folder / "bin" / name).chmod(0o755)
        # Each machine keeps the packages and their files in memory.
        self.sh(f"mkdir programs; for name in etcd etcdctl etcdutl; do strip -o programs/$name '{self.ours}'/$name; done")
        variables = {**os.environ, "QUORATE_GZIP_LEVEL": "0"}
        output(attempt(CHECKOUT / "packaging/build", self.folder / "programs", self.folder / "packages", "deb", variables=variables))

    def sh(self, script: str, status: int = 0) -> str:
        done = attempt("bash", "-euo", "pipefail", "-c", script, variables=self.variables, cwd=self.folder, timeout_secs=600)
        return output(done, status)

    def take(self, heading: str) -> str:
        """The next block of a section of the page."""
        return self.unread[heading].pop(0)

    def follow(self, heading: str) -> str:
        """Runs that block."""
        return self.sh(self.take(heading) + "[ $? = 0 ]")

    def on(self, number: int, command: str, status: int = 0) -> str:
        """Works without the machine's network."""
        enter = ["nsenter", "-t", str(self.pids[number]), "-a", "-r", "-w", "env", "-i", "PATH=/usr/sbin:/usr/bin:/sbin:/bin"]
        return output(attempt(*enter, "sh", "-c", f"cd /root; {command}"), status)

    def member_pids(self) -> list[str]:
        return [self.on(number, "systemctl show --property MainPID --value etcd").strip() for number in MEMBERS]

    def state(self, directory: str = "prod") -> list[str]:
        """What a command that changes nothing must leave as it is."""
        listing = "find {} -type f -exec sha256sum {{}} + | sort"
        on_machines = [self.on(number, listing.format("/etc/etcd /etc/systemd/system")) for number in MEMBERS]
        return [self.sh(listing.format(directory)), *on_machines, *self.member_pids()]

    def await_no_finding(self) -> None:
        retry("doctor has no finding", lambda: "3 of 3 up" in self.sh("etcdctl --context prod doctor"))

    @contextmanager
    def writing(self, context: str = "prod") -> Iterator[None]:
        """Meanwhile, each write must succeed. Only one whose member stops at that moment is repeated."""
        ended = threading.Event()
        put = f"etcdctl --context {context} --dial-timeout 30s --command-timeout 30s put /billing/load x"

        def write() -> None:
            while not ended.wait(0.3):
                self.sh(f"{put} || {put}")

        with ThreadPoolExecutor(1) as pool:
            load = pool.submit(write)
            try:
                yield
            finally:
                ended.set()
            load.result()

    def power(self, number: int, is_on: bool) -> None:
        """The machine's disk is in memory, so it only stops its member and answers nobody."""
        self.sh(f"ip link set port{number} {'up' if is_on else 'down'}; ip neighbour flush dev lan")
        self.on(number, "systemctl start --no-block etcd" if is_on else "systemctl stop etcd")

    def destroy(self, number: int) -> None:
        self.sh(f"ip link delete port{number}")
        self.parents[number].kill()
        pid = self.pids.pop(number)
        eventually("the machine has ended", lambda: not Path(f"/proc/{pid}/root/etc").exists())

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
        self.sh(f"mkdir -p {group} disk{number}")
        self.callback(retry, "the machine ends", lambda: self.sh(f"find {group} -type d -delete") == "")
        enter = f'echo 0 > {group}/cgroup.procs; exec unshare --cgroup --mount --pid --uts --ipc --net --fork --kill-child "$@"'
        boot = [CHECKOUT / "tests/deployment/packages/boot", CACHE / "debian-root", self.folder / f"disk{number}"]
        outer = self.parents[number] = self.start(f"machine{number}", "sh", "-ec", enter, "sh", *boot)
        pid = self.pids[number] = int(retry("the machine starts", lambda: self.sh(f"pgrep -x systemd -P {outer.pid}")))
        self.sh(f"""ip link add port{number} up master lan type veth peer name eth0 address 02:00:00:00:01:0{number} netns {pid}
            nsenter -t {pid} -n sh -ec 'ip address add 10.0.0.{number}/24 dev eth0; ip link set eth0 up'""")
        shutil.copytree(self.folder / "packages", f"/proc/{pid}/root/root", dirs_exist_ok=True)
        retry("systemd is up", lambda: self.on(number, "systemctl is-system-running --wait"))
        shutil.copy(self.folder / "key.pub", f"/proc/{pid}/root/root")
        self.on(number, ACCOUNTS)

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
