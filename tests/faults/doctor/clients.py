"""Faults in which the cluster works, and its clients still don't get their work done."""

import signal
import socket
import ssl
import subprocess
import time
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from diagnosed import DiagnosedCluster
from faults import fault, on_slow_disk, put, repeating
from harness import check, cpu_seconds, encoded, eventually, retry, stat_fields
from production import Part


def run(stack: ExitStack, c: DiagnosedCluster, *words: str) -> None:
    command = [f"{c.ours}/etcdctl", f"--endpoints={c.urls(1)}", *c.tls_flags(), *words]
    process = stack.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL))
    stack.callback(process.kill)


def watch_until_cut(c: DiagnosedCluster) -> None:
    http = c.servers[1].http
    with http.connect() as connection:
        http.send(connection, "v3/watch", {"create_request": {"key": encoded("quiet")}})
        connection.recv(1000)
        # This is the timeout of a load balancer.
        time.sleep(3)


@fault
def clients_are_refused_or_miss_events(c: DiagnosedCluster) -> None:
    c.start("--max-request-bytes=1000", size=1)
    with ExitStack() as stack:
        stack.enter_context(repeating(partial(put, c, "k", "v" * 2000), 0.3))
        for _ in range(4):
            stack.enter_context(repeating(partial(watch_until_cut, c)))
        run(stack, c, "watch", "--rev=500", "k")
        c.expect("calls-refused", "request is too large")
        c.expect("watchers-ahead", "revision 500")
        c.expect("watches-cut", "m1")


@fault
def lock_is_never_released(c: DiagnosedCluster) -> None:
    c.start(size=1)
    with ExitStack() as stack:
        for _ in range(6):
            run(stack, c, "lock", "--ttl=5", "/deploy")
            run(stack, c, "elect", "/standbys", "me")
        c.follow(c.expect("lock-contended", "/deploy/", secs=35))


@fault
def most_keys_are_deleted(c: DiagnosedCluster) -> None:
    c.start(size=1)
    filled = int(c.status(1)["header"]["revision"]) + 10
    for batch in range(10):
        c.call(1, "kv/txn", success=[{"request_put": {"key": encoded(f"/routes/{batch}/{key}")}} for key in range(120)])
    # Members count their keys once a second.
    time.sleep(3)
    c.ctl("del", "--prefix", "/routes/")
    c.expect("keys-deleted", f"after revision {filled}")
    check(len(c.ctl("get", f"--rev={filled}", "--prefix", "--keys-only", "/routes/").split()) == 1200, "the advice brings no keys")


@fault
def liveness_probe_keeps_failing(c: DiagnosedCluster) -> None:
    c.start(size=1)
    for _ in range(6):
        c.servers[1].restart().ready()
    c.expect("restart-loop", "m1")


@fault
def member_starts_as_a_new_cluster(c: DiagnosedCluster) -> None:
    c.start()
    c.servers[3].wipe()
    # A new cluster can't continue the archive of another.
    with c.without(Part.ARCHIVE):
        c.add(3, c.ours / "etcd", among=[3]).ready()
    done = eventually("doctor examines both", lambda: c.attempt(*c.command("doctor", at=[1, 2, 3])).stdout)
    check("CRITICAL: There are two clusters at the addresses of one" in done, done)
    c.servers[3].wipe()
    retry("m3 is removed", lambda: c.ctl("member", "remove", c.listed_id(3)))
    retry("m3 is added", lambda: c.ctl("member", "add", "m3", f"--peer-urls={c.peer_url(3)}"))
    c.launch(3, "--initial-cluster-state=existing").ready()


@fault
def client_certificate_is_refused(c: DiagnosedCluster) -> None:
    c.leave_out_client_security()
    own = c.certify("own")
    listeners = f"--listen-client-urls={c.urls(1)},https://127.0.0.1:{c.port(1, 5)}"
    c.start(listeners, f"--cert-file={own}", f"--key-file={c.folder}/own.key", f"--trusted-ca-file={own}", size=1)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    context.load_cert_chain(c.certify("application"), c.folder / "application.key")

    def connect() -> None:
        with context.wrap_socket(socket.create_connection(("127.0.0.1", c.port(1, 5)), 5)) as connection:
            connection.recv(1)

    with repeating(connect, 0.5):
        c.expect("client-certificate", 'as "application": tls: failed to verify certificate', in_metric=False)


@fault
def renewals_do_not_reach_the_leader(c: DiagnosedCluster) -> None:
    c.start()
    lease = c.call(1, "lease/grant", TTL=600)["ID"]
    # Otherwise m2 would take over.
    c.ctl("autopilot", "pause")
    c.block((3, 1))
    with repeating(lambda: c.call(3, "lease/keepalive", ID=lease)):
        findings = c.expect_symptom("Renewals of leases fail at m3")
        c.unblock()
    c.ctl("autopilot", "resume")
    check("renewals-fail" not in [each["kind"] for each in findings], findings)
    check("critical" in [each["level"] for each in findings], findings)


def wants_cpu(pid: int) -> bool:
    return any(stat_fields(task)[0] == "R" for task in Path(f"/proc/{pid}/task").iterdir())


@fault
def leader_lacks_cpu_time(c: DiagnosedCluster) -> None:
    quota_secs = 0.04

    def starve() -> None:
        pid = c.servers[1].process.pid
        c.servers[1].freeze()
        limit = cpu_seconds(pid) + quota_secs
        # This is the pause that a CPU limit imposes.
        time.sleep(0.35)
        c.servers[1].process.send_signal(signal.SIGCONT)
        time.sleep(quota_secs)
        # As with such a limit, the time in which the member waits for a busy machine does not use up its quota.
        while wants_cpu(pid) and cpu_seconds(pid) < limit:
            time.sleep(0.005)

    # m1 must stay the leader, also if a busy machine gives it no time between several pauses.
    c.start("--election-timeout=5000")
    c.ctl("autopilot", "pause")
    c.without_console = {1, 2, 3}
    with ExitStack() as stack:
        stack.enter_context(repeating(starve, 0))
        for _ in range(3):
            stack.enter_context(repeating(lambda: c.call(2, "kv/put", key=encoded("k")), 0.1))
        c.expect_symptom("Calls of clients take long at m2", asked=2)
    c.ctl("autopilot", "resume")


@fault
def logins_wait_for_the_disk(c: DiagnosedCluster) -> None:
    c.leave_out_client_security()
    millis = c.folder / "millis"
    c.start(size=1, before={1: on_slow_disk(c)})
    c.ctl_flags = [c.enable_auth(), "--dial-timeout=1s"]
    c.without_console = {1}
    millis.write_text("1200")
    c.expect("disk-slow", "m1", in_metric=False)
    millis.write_text("1000000")
    c.expect("writes-fail", "the login has timed out; the member's metrics have the findings disk-slow", in_metric=False)
    millis.unlink()
