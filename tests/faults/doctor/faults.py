"""The faults. Each brings one about, expects its finding, and fixes it; the caller then expects no finding."""

import json
import os
import resource
import shutil
import signal
import socket
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Literal

from cluster import Finding
from diagnosed import DiagnosedCluster
from harness import NETWORK_ERRORS, Failed, check, compile_fault_tool, encoded, eventually
from production import Part

Fault = Callable[[DiagnosedCluster], None]
FAULTS: list[Fault] = []
QUOTA = "--quota-backend-bytes=16000000"
VALUE = "v" * 250_000


def fault(function: Fault) -> Fault:
    FAULTS.append(function)
    return function


@contextmanager
def repeating(action: Callable[[], object], pause_secs: float = 0.05) -> Iterator[None]:
    """Repeats an action in the background, whether it fails or not."""
    ended = threading.Event()

    def repeat() -> None:
        while not ended.wait(pause_secs):
            with suppress(Failed, *NETWORK_ERRORS):
                action()

    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()


def put(c: DiagnosedCluster, key: str = "k", value: str = "v") -> None:
    c.call(1, "kv/put", key=encoded(key), value=encoded(value))


def file_bytes(c: DiagnosedCluster) -> int:
    return int(c.status(1)["dbSize"])


def fill(c: DiagnosedCluster, key: Callable[[int], str], megabytes: int) -> None:
    """Writes this much, or stops at the quota. Only what is in the file counts for that, so the values don't run far ahead of it.

    The amount is counted here, because the size of a file lags behind the writes and differs between the members.
    """
    with suppress(OSError):
        for number in range(megabytes * 1_000_000 // len(VALUE)):
            put(c, key(number), VALUE)
            eventually("the file grows", partial(lambda least: file_bytes(c) > least, (number - 3) * len(VALUE)))


def on_slow_disk(c: DiagnosedCluster, options: str = "") -> str:
    """A value for `before`. The member's syncs then pause for the milliseconds in the cluster's file `millis`."""
    return f"wrapper='{compile_fault_tool('slow-disk', c.folder)} {c.folder}/millis {options}'"


def with_slow_disk(c: DiagnosedCluster, options: str = "") -> Path:
    """Starts the cluster. The result is the file for the milliseconds that the syncs of m3 pause."""
    c.start(before={3: on_slow_disk(c, options)})
    return c.folder / "millis"


@fault
def follower_killed(c: DiagnosedCluster) -> None:
    c.start()
    c.kill(3)
    c.expect("member-unreachable", "m3 cannot be reached")
    c.revive(3)
    c.expect("member-crashed", "m3")


@fault
def leader_killed(c: DiagnosedCluster) -> None:
    c.start()
    c.kill(1)
    c.expect("member-unreachable", "m1 cannot be reached", asked=2)
    c.revive(1)


@fault
def member_frozen(c: DiagnosedCluster) -> None:
    c.start()
    c.servers[2].freeze()
    c.without_console.add(2)
    c.expect("member-unreachable", "m2 cannot be reached")
    c.servers[2].process.send_signal(signal.SIGCONT)
    c.without_console.clear()


def remove_as_advised(c: DiagnosedCluster, finding: Finding) -> None:
    """The removal is in the text, so that nobody pastes it together with the check."""
    c.ctl(*finding["remedy"].split("`")[1].split()[1:])


@fault
def member_lost_for_good(c: DiagnosedCluster) -> None:
    # The advice alone must promote the learner.
    c.leave_out(Part.AUTOPILOT)
    c.start()
    c.kill(3)
    shutil.rmtree(c.servers[3].dir)
    finding = c.expect("member-unreachable", "m3")
    (look,) = finding["commands"]
    check(f"{c.urls(3)} is unhealthy" in c.attempt("bash", "-c", look).stderr, "the command does not show that m3 is down")
    remove_as_advised(c, finding)
    c.expect("even-voters")
    eventually("the addition", lambda: c.ctl("member", "add", "m3", "--learner", f"--peer-urls={c.peer_url(3)}"), tolerated=(Failed,))
    c.expect("member-not-started")
    c.launch(3, "--initial-cluster-state=existing").ready()
    c.follow(c.expect("learner", "m3"))


@fault
def member_added_by_mistake(c: DiagnosedCluster) -> None:
    c.start()
    eventually("the addition", lambda: c.ctl("member", "add", "m4", f"--peer-urls={c.peer_url(4)}"), tolerated=(Failed,))
    finding = c.expect("member-not-started")
    c.follow(finding)
    check(c.peer_url(4) in c.ctl("member", "list"), "the commands have removed the member")
    remove_as_advised(c, finding)


@fault
def member_replaced_by_another_cluster(c: DiagnosedCluster) -> None:
    c.start()
    c.kill(3)
    # A new cluster can't continue the archive of another.
    with c.without(Part.ARCHIVE):
        c.launch(3, f"--data-dir={c.folder}/other", f"--initial-cluster=m3={c.peer_url(3)}").ready()
    c.without_console.add(3)
    c.expect("member-unreachable", "another cluster")
    c.restart(3)


@fault
def majority_killed(c: DiagnosedCluster) -> None:
    c.start()
    for member in (2, 3):
        c.kill(member)
    if "etcdutl recover" not in c.expect("no-leader", "1 of 3")["remedy"] or any(each["commands"] for each in c.doctor(1)):
        raise Failed(f"the advice needs a majority: {c.doctor(1)}")
    for member in (2, 3):
        c.revive(member)


@fault
def majority_killed_with_users(c: DiagnosedCluster) -> None:
    c.leave_out_client_security()
    c.start()
    c.ctl_flags = [c.enable_auth()]
    c.without_console = {1, 2, 3}
    for member in (2, 3):
        c.kill(member)
    c.expect("no-leader", "1 of 3")
    for member in (2, 3):
        c.servers[member].start()


@fault
def follower_cut_off(c: DiagnosedCluster) -> None:
    c.start()
    c.block((2, 1), (2, 3), (1, 2), (3, 2))
    c.expect("member-cut-off", "m2 is cut off", in_metric=False)
    c.unblock()


@fault
def leader_cut_off(c: DiagnosedCluster) -> None:
    c.start()
    c.block((1, 2), (1, 3), (2, 1), (3, 1))
    c.expect("member-cut-off", "m1 is cut off", in_metric=False)
    c.unblock()


@fault
def all_cut_off(c: DiagnosedCluster) -> None:
    c.start()
    c.block(*((source, target) for source in c.servers for target in c.servers if source != target))
    c.expect("no-leader", "3 of 3")
    c.unblock()


@fault
def link_works_one_way(c: DiagnosedCluster) -> None:
    c.start()
    c.block((3, 2))
    c.expect("link-broken", "m3 cannot connect to m2")
    check("no connection with each other" in c.ctl("member", "can-stop", "m1", status=1), "m1 may stop")
    check(json.loads(c.attempt(*c.command("doctor", "-w", "json")).stdout)["failures_tolerated"] == 0, "one may fail")
    # m3 can't ask m2 for its state, so the answer must come from another member.
    check("not checked" not in c.ctl("member", "can-stop", "m3", "--wait=1m", at=[3]), "m2 counts as ready without a check")
    c.unblock()


class Relay:
    """Stands before the peer port of m3, which must not have started yet."""

    def __init__(self, c: DiagnosedCluster) -> None:
        self.delay_secs = 0.0
        # What happens to the large request with which members check their links.
        self.large_request: Literal["passes", "vanishes", "closes the connection"] = "passes"
        # A connection is closed once it has carried 500 kB in one direction.
        self.cuts_long_transfers = False
        self._listener = socket.create_server(("127.0.0.1", c.port(3, 5)))
        threading.Thread(target=self._accept, args=[c.port(3, 1)], daemon=True).start()
        c.callback(self._listener.close)
        c.peer_urls[3] = f"{c.peer_scheme}://127.0.0.1:{c.port(3, 5)}"

    def _accept(self, port: int) -> None:
        while self._listener.fileno() >= 0:
            with suppress(OSError):
                ends = self._listener.accept()[0], socket.create_connection(("127.0.0.1", port))
                for pair in ends, ends[::-1]:
                    threading.Thread(target=self._copy, args=pair, daemon=True).start()

    def _copy(self, source: socket.socket, target: socket.socket) -> None:
        carried = 0
        with suppress(OSError):
            while data := source.recv(1 << 16):
                time.sleep(self.delay_secs)
                carried += len(data)
                if self.cuts_long_transfers and carried > 500_000:
                    break
                # That request has 12 kB, and arrives in one piece. With TLS, only its size shows.
                if self.large_request == "passes" or len(data) < 12_000:
                    target.sendall(data)
                elif self.large_request == "closes the connection":
                    break
            target.shutdown(socket.SHUT_RDWR)


@fault
def link_slow(c: DiagnosedCluster) -> None:
    relay = Relay(c)
    c.start()
    relay.delay_secs = 0.075
    c.expect("link-slow", "to m3 is slow")
    relay.delay_secs = 0


@fault
def slow_link_loses_large_packets(c: DiagnosedCluster) -> None:
    def kinds() -> set[str]:
        return {finding["kind"] for finding in c.doctor(1) if not finding["past"]}

    relay = Relay(c)
    c.start()
    relay.delay_secs = 0.15
    eventually("the link is only slow", lambda: kinds() & {"link-slow", "link-broken", "large-packets"} == {"link-slow"}, 60, (Failed,))
    relay.large_request = "vanishes"
    eventually("large-packets is named", lambda: "large-packets" in kinds(), 60, (Failed,))
    relay.delay_secs, relay.large_request = 0, "passes"


@fault
def large_packets_close_the_connection(c: DiagnosedCluster) -> None:
    relay = Relay(c)
    c.start()
    relay.large_request = "closes the connection"
    c.expect("large-packets", "from m1 to m3")
    relay.large_request = "passes"


@fault
def firewall_cuts_only_the_largest_writes(c: DiagnosedCluster) -> None:
    relay = Relay(c)
    c.start()
    c.ctl("member", "can-stop", "m2", "--wait=1m")
    relay.cuts_long_transfers = True
    eventually("m2 must stay", lambda: "no connection with each other" in c.attempt(*c.command("member", "can-stop", "m2")).stderr)
    check("large-packets" in {finding["kind"] for finding in c.doctor(1)}, "doctor misses what can-stop sees")
    relay.cuts_long_transfers = False
    c.ctl("member", "can-stop", "m2", "--wait=1m")


@fault
def archive_directory_is_not_shared(c: DiagnosedCluster) -> None:
    def has_failing_status(member: int) -> bool:
        return "don't share" in c.attempt(*c.command("archive", "status", at=[member])).stderr

    share = c.folder / "share"
    share.mkdir()
    # The fault exists from the beginning, so `start` must not expect a healthy cluster.
    for member in (1, 2, 3):
        c.launch(member, f"--archive-to={share}/archive", before=f"mount -t tmpfs none {share}" if member == 3 else "")
    c.await_ready()
    c.move_leader(1)
    c.expect("archive-failing", "don't share the archive", secs=75)
    for member in (1, 2, 3):
        eventually(f"m{member} knows it", partial(has_failing_status, member))
    c.kill(3)
    c.launch(3, f"--archive-to={share}/archive").ready()


@fault
def member_behind(c: DiagnosedCluster) -> None:
    c.start(before={3: f"export GOFAIL_HTTP=127.0.0.1:{c.port(3, 5)}"})
    point = f"http://127.0.0.1:{c.port(3, 5)}/beforeWritebackBuf"
    subprocess.run(["curl", "-fs", "-XPUT", point, "-d", 'sleep("100s")'], check=True)
    put(c)
    # After ten seconds, the commit that hangs is named as the cause.
    c.expect_symptom("m3 is behind")
    c.kill(3)
    c.revive(3)


@fault
def disk_slow(c: DiagnosedCluster) -> None:
    millis = with_slow_disk(c)
    millis.write_text("200")
    with repeating(lambda: put(c)):
        c.expect("disk-slow", "m3 is slow")
    millis.unlink()


@fault
def disk_hangs(c: DiagnosedCluster) -> None:
    millis = with_slow_disk(c)
    millis.write_text("1000000")
    check("m3: " in c.ctl("member", "can-stop", "m2", status=1), "an idle disk that hangs counts as ready")
    c.expect("disk-slow", "m3 hangs")
    # Its read waits for an entry that it can't apply, so a probe would time out.
    readiness = partial(c.curl, 3, "readyz")
    eventually("/readyz does not wait for its read", lambda: "linearizable_read failed: entries have waited" in readiness().stdout)
    c.ctl("member", "can-stop", "m3", "--wait=1m")
    findings = [each for each in c.doctor(1) if each["level"] == "critical"]
    check(len(findings) == 1 and "Writes fail at m3" in findings[0]["consequence"], findings)
    millis.unlink()


@fault
def disk_full(c: DiagnosedCluster) -> None:
    c.start(before={2: f"mkdir -p {c.folder}/m2; mount -t tmpfs -o size=512M,mode=700 none {c.folder}/m2"})
    filler = Path(f"/proc/{c.servers[2].process.pid}/root{c.folder}/m2/other")
    with filler.open("w") as file:
        os.posix_fallocate(file.fileno(), 0, 200 << 20)
    c.expect("disk-full", "m2")
    filler.unlink()


@fault
def clock_wrong(c: DiagnosedCluster) -> None:
    library, millis = compile_fault_tool("wrong-clock", c.folder, "-shared", "-fPIC"), c.folder / "millis"
    c.start(before={3: f"export LD_PRELOAD={library} WRONG_CLOCK_FILE={millis}"})
    millis.write_text("-30000")
    c.expect("clock", "m3 differs It is 30 s behind")
    millis.unlink()


@fault
def history_fills_the_database(c: DiagnosedCluster) -> None:
    c.start(QUOTA)
    for number in range(4):
        put(c, f"/innocent/{number}", VALUE)
    fill(c, lambda _: "/hot/state", 32)
    c.follow(c.expect("no-space", "under /hot/"))
    put(c)


@fault
def keys_fill_the_database(c: DiagnosedCluster) -> None:
    c.start(QUOTA)
    fill(c, lambda number: f"/many/{number}", 32)
    c.follow(c.expect("no-space"))
    c.ctl("del", "--prefix", "/many/")
    c.follow(c.expect("no-space", "under /many/"))
    put(c)


@fault
def database_nearly_full(c: DiagnosedCluster) -> None:
    c.start(QUOTA, "--auto-compaction-retention=1h")
    # This is just above the 80 % at which doctor warns, so that each member's free pages fit below the quota.
    fill(c, lambda _: "/hot/state", 13)
    c.follow(c.expect("space-low", "under /hot/"))


@fault
def nobody_compacts(c: DiagnosedCluster) -> None:
    c.start(QUOTA, "--auto-compaction-retention=0")
    fill(c, lambda _: "/hot/state", 7)
    c.follow(c.expect("no-compaction", "under /hot/"))


@fault
def member_corrupt(c: DiagnosedCluster) -> None:
    c.start()
    c.await_metric(3, "quorate_data_equal_members", 2)
    c.call(1, "maintenance/alarm", action="ACTIVATE", memberID=int(c.listed_id(3), 16), alarm="CORRUPT")
    finding = c.expect("corrupt", "m3")
    if any("remove" in command for command in finding["commands"]):
        raise Failed(f"doctor advises to remove a member whose data equals that of all others: {finding}")
    c.follow(finding)


@fault
def certificate_ends(c: DiagnosedCluster) -> None:
    c.leave_out_client_security()
    c.start(f"--cert-file={c.certify('own')}", f"--key-file={c.folder}/own.key")
    c.certify("own", 5)
    c.expect("certificate", "own.crt ends in 4 days")
    c.certify("own")


@fault
def authority_ends(c: DiagnosedCluster) -> None:
    # The peer certificates are its own.
    c.leave_out(Part.PEER_TLS)
    own = [f"--peer-cert-file={c.certify('own')}", f"--peer-key-file={c.folder}/own.key"]
    bundle, lasting = c.folder / "bundle.crt", c.certify("lasting").read_text()
    bundle.write_text(lasting)
    c.start(*own, f"--peer-trusted-ca-file={bundle}")
    bundle.write_text(lasting + c.certify("ending", 20).read_text())
    c.expect("certificate", '"ending"')
    bundle.write_text(lasting)


@fault
def settings_differ(c: DiagnosedCluster) -> None:
    c.start()
    c.restart(2, "--election-timeout=3000")
    c.expect("settings-differ", "1000 ms on m1, m3; 3000 ms on m2")
    c.restart(2)


@fault
def upgrade_unfinished(c: DiagnosedCluster) -> None:
    c.start(programs=c.reference)
    c.restart(1)
    c.expect("versions-differ", "3.6 on m2, m3")
    for member in (2, 3):
        c.restart(member)


@fault
def etcd_loses_its_majority(c: DiagnosedCluster) -> None:
    c.start(programs=c.reference)
    for member, kind in (3, "member-unreachable"), (2, "no-leader"):
        c.kill(member)
        c.expect(kind, in_metric=False)
    for member in (2, 3):
        c.servers[member].start()


@fault
def etcd_is_full(c: DiagnosedCluster) -> None:
    c.start(QUOTA, programs=c.reference)
    fill(c, lambda _: "/hot/state", 32)
    c.follow(c.expect("no-space", in_metric=False))
    put(c)


@fault
def archive_unwritable(c: DiagnosedCluster) -> None:
    share = c.folder / "share"
    c.start(f"--archive-to={share}/etcd")
    share.rename(c.folder / "away")
    share.write_text("no folder")
    put(c)
    c.expect("archive-failing", secs=75)
    share.unlink()
    (c.folder / "away").rename(share)


@fault
def archive_loses_objects(c: DiagnosedCluster) -> None:
    c.start(f"--archive-to={c.folder}/archive")
    shutil.rmtree(c.folder / "archive/parts")
    c.expect("archive-lost", secs=75)


@fault
def audit_log_unwritable(c: DiagnosedCluster) -> None:
    logs = c.folder / "logs"
    c.start(before={member: f"export ETCD_AUDIT_LOG={logs if member == 1 else c.folder}/audit{member}.log" for member in (1, 2, 3)})
    shutil.rmtree(logs)
    logs.write_text("no folder")
    put(c)
    c.expect("audit-failing", "m1")
    logs.unlink()
    eventually("the line of the put", lambda: '"Put"' in (logs / "audit1.log").read_text(), tolerated=(OSError,))


@fault
def caller_at_its_limit(c: DiagnosedCluster) -> None:
    c.start()
    caller = "root" if c.has(Part.USERS) else "127.0.0.1"
    put(c, f"/quorate/limits/users/{caller}", '{"writes_per_second": 1, "when_exceeded": "refuse"}')
    with repeating(lambda: put(c)):
        c.follow(c.expect("caller-limited", caller))


@fault
def prefix_at_its_quota(c: DiagnosedCluster) -> None:
    c.start()
    c.ctl("limit", "set", "quota", "/team/", "--keys=1")
    put(c, "/team/1")
    with repeating(lambda: put(c, "/team/2")):
        c.follow(c.expect("quota-full", "/team/"))


@fault
def service_fails(c: DiagnosedCluster) -> None:
    c.start("--service-check-networks=none")
    c.ctl("service", "register", "job", "127.0.0.1:1", "--check=ttl:1s")
    put(c, "/quorate/services/job/typo", "{")
    c.follow(c.expect("service-down", "job"))
    c.follow(c.expect("service-invalid", "/quorate/services/job/typo"))
    c.ctl("service", "register", "job", "127.0.0.1:1", "--check=ttl:1h")
    c.ctl("service", "heartbeat", "job", "127.0.0.1:1")
    c.ctl("service", "deregister", "job", "typo")


@fault
def connections_leak(c: DiagnosedCluster) -> None:
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    c.start(before={2: "ulimit -n 300"})
    leaked: list[socket.socket] = []
    with repeating(lambda: leaked.extend(socket.create_connection(("127.0.0.1", c.port(2)), 5, ("127.0.0.2", 0)) for _ in range(20)), 0.2):
        c.follow(c.expect("connections-short", "127.0.0.2"))
    for connection in leaked:
        connection.close()
