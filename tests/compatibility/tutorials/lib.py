"""Helpers of the tutorial tests: machines, rows, comparison of output.

    def run():
        one, two = Machine("192.168.1.201", name="one"), Machine("192.168.1.202", name="two")
        with row(8):
            expect(one.sh('etcdctl set hello "world"'), "world")

A test runs each command of commands.txt in its row, and the runner checks at the end that none is missing. If a tutorial can't be followed,
deviations.json gives the reason. It lists skipped rows, text substitutions (in commands, files and results), and variables for all
terminals of a tutorial. It also lists the rows that another suite runs, with file and test.
"""

import functools
import hashlib
import io
import re
import tarfile

import rows
import namespaces
from process import TIMEOUT, Failed, Process, Result, eventually  # noqa: F401
from rows import contains, expect, row  # noqa: F401

HEX = "[0-9a-f]+"
programs = None
network = None
machines = []


class Machine(namespaces.Machine):
    """A machine of the current tutorial. It is removed when the tutorial ends."""

    def __init__(self, *addresses, name="machine"):
        global network
        network = network or namespaces.Network()
        super().__init__(programs, network, *addresses, name=name)
        machines.append(self)

    def environment(self, more=None):
        settings = {name: setting["value"] for name, setting in rows.running.settings.items()}
        return super().environment({**settings, **(more or {})})

    def printed(self, command, names):
        """Records a command as the tutorial prints it, and returns it with the deviations applied."""
        rows.running.did(command)
        command = rows.running.here(command)
        for name, value in (names or {}).items():
            command = command.replace(name, value)
        return command

    def sh(self, command, names=None, **options):
        """`names` are the parts of the printed command that vary between runs, such as the ID of an added member."""
        return super().sh(self.printed(command, names), **options)

    def start(self, command, names=None, **options):
        return super().start(self.printed(command, names), **options)

    def lead(self, member):
        """Transfers the leadership to this member to match the tutorial, because the winner of an election is random."""
        # Only the current leader accepts the call. Skip members that are not listening.
        addresses = " ".join(machine.addresses[0] for machine in machines)
        self.run(f"for each in {addresses}; do : 3<>/dev/tcp/$each/2379 && "
                 f"ETCDCTL_API=3 etcdctl --endpoints $each:2379 move-leader {member} && break; done", shell=("bash", "--login", "-c"))

    def write(self, path, text):
        rows.running.did(f"vim {path}")
        super().write(path, rows.running.here(text))

    def archive(self, version):
        """Puts a release archive with this version's name and Quorate's programs into the home directory."""
        name = f"etcd-v{version}-linux-amd64"
        self.check(f"cat >/root/{name}.tar.gz", stdin=packed(name))

    def unit(self, path, wait=True):
        rows.running.did(f"systemctl start {path.rpartition('/')[2].removesuffix('.service')}")
        return super().unit(path, wait)


@functools.cache
def packed(name):
    """A release archive; packaging/build makes those that we ship."""
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w:gz", compresslevel=0) as files:
        for path in ("etcd", "etcdctl", "etcdutl"):
            files.add(programs / path, f"{name}/{path}")
        for path in ("README.md", "docs"):
            files.add(rows.ROOT / path, f"{name}/{path}")
    return archive.getvalue()


def install(machine, conf="/etc/etcd/etcd.conf"):
    """Installs the files of the packages; tests/deployment/packages tests the real packages. `conf` is the file with the service's settings."""
    machine.check("cp /run/programs/etcd* /usr/bin && useradd -r -d /var/lib/etcd -s /sbin/nologin etcd")
    machine.check("install -d -o etcd -g etcd -m 700 /var/lib/etcd")
    service = (rows.ROOT / "packaging/systemd/etcd.service").read_text()
    machine.check("cat >/usr/lib/systemd/system/etcd.service", stdin=service.replace("/etc/etcd/etcd.conf", conf))


def member_id(peer_url, token):
    """The ID of an initial member of a cluster."""
    return hashlib.sha1(f"{peer_url}{token}".encode()).hexdigest()[:16].lstrip("0")


def add_member(machine, command, text, shown, others):
    """Runs `member add` of the v2 client. The new ID, `shown` in the document, depends on the second, and with it the order of
    ETCD_INITIAL_CLUSTER: `others` has the IDs of the other members by name. Returns the new ID."""
    cluster = re.search('ETCD_INITIAL_CLUSTER="(.*)"', text)[1]
    # Members are changed only after all have been connected for five seconds.
    found = retry(lambda: expect(machine.sh(command), text, {shown: HEX, cluster: ".*"}))

    def number(member):
        return int(others.get(member.partition("=")[0], found[shown]), 16)
    in_order = ",".join(sorted(cluster.split(","), key=number))
    if found[cluster] != in_order:
        raise Failed(f"{found[cluster]} and not {in_order}")
    return found[shown]


def flat(result, *columns):
    """Converts a printed table to comma-separated lines. If columns are given, the rows keep only those."""
    header, *lines = [[cell.strip() for cell in line.strip("│").split("│")] for line in result.stdout.splitlines() if line.startswith("│")]
    lines = [[cells[header.index(column)] for column in columns or header] for cells in lines]
    return Result(result.command, "\n".join(", ".join(cells) for cells in [header, *lines]), result.stderr, result.status)


def expect_status(result, columns, endpoints):
    """Compares the table of `endpoint status`, of which a document shows these columns; `endpoints` has each with its member's ID."""
    shown = {"VERSION": "3.N.N", "DB SIZE": "N kB", "IS LEADER": "true|false", "IS LEARNER": "false", "ERRORS": ""}
    patterns = [shown.get(column, "N") for column in columns[2:]]
    # The numbers and the leader vary between runs.
    lines = [f"{endpoint}, {member}" + "".join(f", <{number}.{place}>" for place in range(len(patterns)))
             for number, (endpoint, member) in enumerate(endpoints.items())]
    names = {f"<{number}.{place}>": pattern.replace(".", r"\.").replace("N", r"\d+") for number in range(len(endpoints))
             for place, pattern in enumerate(patterns)}
    expect(flat(result, *columns), "\n".join([", ".join(columns), *lines]), names)


def retry(check):
    """Retries a comparison until it succeeds, for results that depend on an election or on replication."""
    return eventually("a comparison succeeds", lambda: [check()], tolerated=(Failed,))[0]


def close():
    """Stops all machines and their processes."""
    global network
    for machine in machines:
        machine.close()
    machines.clear()
    if network:
        network.close()
        network = None
