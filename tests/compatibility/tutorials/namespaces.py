"""Simulated machines: namespaces joined by a bridge, each with an overlay on the host's file system."""

import subprocess
import tempfile

from process import TIMEOUT, Failed, Process, Result
from unit import Service

# Creates the machine: an in-memory overlay, with separate PID and network namespaces. The machine lives as long as its first process, which
# waits until the runner's end of the pipe closes. So nothing is left behind, even if the runner is killed.
BOOT = r"""
set -e
programs=$1
read -r machine _ </proc/self/stat
mount --make-rprivate /
mount -t tmpfs -o mode=755 tmpfs /mnt
mkdir /mnt/changes /mnt/scratch /mnt/root
mount -t overlay overlay -o lowerdir=/,upperdir=/mnt/changes,workdir=/mnt/scratch /mnt/root
cd /mnt/root
mount -t proc proc proc
mount --rbind /dev dev
mount -t sysfs sysfs sys
for each in tmp run root var/tmp; do mount -t tmpfs -o mode=755 tmpfs $each; done
chmod 1777 tmp var/tmp
mkdir run/programs
mount --bind "$programs" run/programs
hostname "$2"
ip link set lo up
rm -rf etc/etcd etc/default/etcd etc/profile.d/etc* usr/local/etcd* usr/local/go var/lib/etcd usr/bin/etcd* data soft opt/etcd
rm -f etc/hosts etc/resolv.conf etc/ld.so.preload
echo "127.0.0.1 localhost" >etc/hosts
# On a terminal, curl shows no progress meter.
printf 'silent\nshow-error\n' >root/.curlrc
exec chroot . /bin/bash -c 'userdel etcd 2>/dev/null; echo "$0"; while read -r _; do :; done' "$machine"
"""

# A terminal keeps its directory and variables from one command to the next.
TERMINAL = r"""
[ ! -e /run/terminal ] || . /run/terminal
eval "$0"
status=$?
{ declare -p | grep -Ev '^declare -([^ ]*r[^ ]*|[^ ]+ (BASH|FUNC|DIRS|GROUPS|PIPE|RANDOM|SECONDS|LINENO|SHLVL|EPOCH|SRANDOM|COMP|_=))'
  printf 'cd %q\n' "$PWD"; } >/run/terminal
exit $status
"""


class Network:
    """A bridge that connects all machines."""

    def __init__(self):
        self.ports = 0
        self.child = subprocess.Popen(["unshare", "--net", "sh", "-c", "ip link add name switch type bridge && "
                                       "ip link set switch up && echo up && exec cat"], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        if self.child.stdout.readline() != b"up\n":
            raise Failed("no network namespace could be created")

    def ip(self, *words):
        subprocess.run(["nsenter", "-t", str(self.child.pid), "-n", "ip", *words], check=True)

    def join(self, machine):
        self.ports += 1
        port = f"port{self.ports}"
        self.ip("link", "add", "name", port, "type", "veth", "peer", "name", "eth0", "netns", str(machine))
        self.ip("link", "set", port, "master", "switch", "up")

    def close(self):
        self.child.stdin.close()
        self.child.wait()


class Machine:
    """A machine of a tutorial, with the addresses it has there. It reaches the other machines on the same network."""

    def __init__(self, programs, network, *addresses, name="machine"):
        self.name = name
        self.addresses = []
        self.processes = []
        self.child = subprocess.Popen(["unshare", "--mount", "--net", "--pid", "--uts", "--ipc", "--fork", "--kill-child", "bash", "-c",
                                       BOOT, "boot", str(programs), name], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        said = self.child.stdout.readline()
        if not said:
            raise Failed(f"the machine {name} could not be created")
        self.pid = int(said)
        network.join(self.pid)
        # All addresses are on the same link, regardless of their subnets.
        self.run("ip link set eth0 up && ip route add default dev eth0")
        for address in addresses:
            self.address(address)

    def enter(self, *words):
        return ["nsenter", "-t", str(self.pid), "-m", "-n", "-p", "-u", "-i", "-r", "-w", *words]

    def environment(self, more=None):
        return {"PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME": "/root", "USER": "root",
                "LANG": "C.UTF-8", **(more or {})}

    def run(self, command, env=None, stdin=None, timeout=TIMEOUT, shell=("bash", "-c")):
        """Runs a command and waits until it exits. Its background processes keep running."""
        given = {"stdin": subprocess.DEVNULL} if stdin is None else {"input": stdin.encode() if isinstance(stdin, str) else stdin}
        with tempfile.TemporaryFile("w+") as out, tempfile.TemporaryFile("w+") as err:
            # Not pipes, which something in the background would hold open.
            try:
                done = subprocess.run(self.enter("env", "--chdir=/root", *shell, command), env=self.environment(env),
                                      stdout=out, stderr=err, timeout=timeout, **given)
                status = done.returncode
            except subprocess.TimeoutExpired:
                status = None
            out.seek(0), err.seek(0)
            result = Result(command, out.read(), err.read(), status)
        if status is None:
            raise Failed(f"timed out after {timeout}s: {result}")
        return result

    def address(self, address):
        """Adds an address to the machine."""
        if address not in self.addresses:
            self.addresses.append(address)
            self.check(f"ip address add {address}/32 dev eth0")

    def check(self, command, **options):
        """Runs a command that is not part of the tutorial. It must succeed."""
        result = self.run(command, **options)
        if result.status != 0:
            raise Failed(str(result))
        return result.stdout

    def sh(self, command, env=None, stdin=None, timeout=TIMEOUT):
        """Runs a command line as printed, in the machine's terminal."""
        return self.run(command, env, stdin, timeout, ("bash", "--login", "-c", TERMINAL))

    def login(self):
        """Opens a new terminal: reads /etc/profile, and resets the directory and variables."""
        self.check("rm -f /run/terminal")

    def start(self, command, env=None):
        """Starts a command line as printed in a second terminal, with the variables and directory of the first. Does not wait for it."""
        words = self.enter("env", "--chdir=/root", "bash", "--login", "-c",
                           '[ ! -e /run/terminal ] || . /run/terminal; eval "$0"', command)
        self.processes.append(Process(command, words, self.environment(env)))
        return self.processes[-1]

    def write(self, path, text):
        self.check(f'mkdir -p "$(dirname {path})" && cat >{path}', stdin=text)

    def read(self, path):
        return self.check(f"cat {path}")

    def unit(self, path, wait=True):
        """Checks a unit file with systemd-analyze and starts the service as systemd would."""
        service = Service(self, path)
        self.processes.append(service)
        if wait:
            service.wait_ready()
        return service

    def close(self):
        self.child.stdin.close()
        self.child.wait()
