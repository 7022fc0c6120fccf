"""Faults that a look at who is up would miss: of requests, of the last quarter of an hour, and of the next start."""

import json
import shutil
import signal
import time
import urllib.error
from contextlib import suppress
from functools import partial
from pathlib import Path

from cluster import Finding
from diagnosed import DiagnosedCluster
from faults import fault, on_slow_disk, put, with_slow_disk
from harness import check, encoded, eventually, fetch, output, retry
from production import Part


def is_healthy(c: DiagnosedCluster, member: int, path: str) -> bool:
    try:
        return bool(c.servers[member].http.fetch(path.removeprefix("/")))
    except (urllib.error.HTTPError, TimeoutError):
        return False


def drop_large_packets(c: DiagnosedCluster) -> None:
    ports = ",".join(str(c.port(member, 1)) for member in c.servers)
    c.filter(f"from-port={ports} large", f"to-port={ports} large")


def with_peer_tls(c: DiagnosedCluster) -> list[str]:
    """The flags with which the short form has TLS between the members too."""
    if c.has(Part.PEER_TLS):
        return []
    c.peer_scheme = "https"
    return ["--peer-auto-tls"]


def stop_writes(c: DiagnosedCluster) -> None:
    c.attempt(*c.command("put", "large", "v" * 5000))
    check(c.attempt(*c.command("endpoint", "health")).returncode == 1, "`endpoint health` passes although nothing commits")


@fault
def large_packets_are_lost(c: DiagnosedCluster) -> None:
    # Here new connections work. The next scenario has TLS, with which they don't.
    c.leave_out(Part.PEER_TLS)
    c.start()
    drop_large_packets(c)
    c.expect("large-packets", "from m1 to m2")
    check("no connection with each other" in c.ctl("member", "can-stop", "m2", status=1), "m2 may stop")
    stop_writes(c)
    findings = c.expect_symptom("Writes fail at m1")
    check([each["kind"] for each in findings if each["level"] == "critical"] == ["large-packets"], findings)
    eventually("/health fails", lambda: not is_healthy(c, 1, "/health"))
    check(c.attempt(*c.command("member", "can-stop", "m2")).returncode != 0, "a member may stop although nothing commits")
    c.unblock()
    c.expect("stalled", "m1", secs=60)


@fault
def large_packets_of_handshakes_are_lost(c: DiagnosedCluster) -> None:
    def is_the_only_finding(findings: list[Finding]) -> bool:
        return [each["kind"] for each in findings if not each["past"]] == ["large-packets"]

    c.start(*with_peer_tls(c))
    c.servers[2].freeze()
    c.without_console.add(2)
    c.expect("member-unreachable", "m2 cannot be reached")
    check("large-packets" not in [each["kind"] for each in c.doctor(1)], "a frozen member seems to lose large packets")
    c.servers[2].process.send_signal(signal.SIGCONT)
    c.without_console.clear()
    c.expect_nothing()
    drop_large_packets(c)
    # No member gets the facts of another, so each console knows only the links of its own member.
    finding = c.expect("large-packets", "Small requests get a response")
    check("from m1 to m2" in json.dumps(finding), finding)
    c.await_all("no link counts as broken", is_the_only_finding, 15 * c.slack, 1)
    check("large packets" in c.ctl("member", "can-stop", "m2", status=1), "m2 may stop")
    stop_writes(c)
    c.expect("large-packets", "Small requests get a response")
    c.unblock()


@fault
def large_packets_miss_one_member(c: DiagnosedCluster) -> None:
    """Its reads get their index, and then wait for an entry that never arrives."""
    c.filter(tracked=3)
    c.start()
    sides = ("from-port", "to-port")
    to_leader = [f"opened-by={c.port(3)} {side}={c.port(1, 1)} large" for side in sides]
    from_others = [f"{side}={c.port(3, 1)} large" for side in sides]
    c.filter(*to_leader, *from_others, tracked=3)
    c.ctl("put", "large", "v" * 5000)
    health = partial(c.curl, 3, "health", "--max-time", "60")
    eventually("/health answers with a failure", lambda: '"health":"false"' in output(health()))
    c.unblock()


@fault
def etcd_commits_nothing(c: DiagnosedCluster) -> None:
    def last_index() -> int:
        return max(each["Status"]["raftIndex"] for each in json.loads(c.ctl("endpoint", "status", "-w", "json")))

    # The writes must fail without a visible cause. With TLS, the members would also lose their connections.
    c.leave_out(Part.PEER_TLS)
    c.start(programs=c.reference)
    retry("all are ready", lambda: c.ctl("member", "ready", "--allow-unchecked"))
    check("add --allow-unchecked" in c.ctl("member", "can-stop", "m2", status=1), "etcd counts as checked")
    before = last_index()
    c.ctl("member", "can-stop", "m2", "--allow-unchecked")
    check(last_index() > before, "no write has probed the disks")
    drop_large_packets(c)
    stop_writes(c)
    c.expect("writes-fail", in_metric=False)
    c.unblock()


@fault
def etcd_has_different_revisions(c: DiagnosedCluster) -> None:
    c.start(size=1, programs=c.reference)
    for name in ("old", "new"):
        put(c)
        c.ctl("snapshot", "save", f"{c.folder}/{name}.db")

    def restore(*files: str) -> None:
        for member in list(c.servers):
            c.servers[member].wipe()
        for member, file in enumerate(files, 1):
            c.etcdutl("snapshot", "restore", f"{file}.db", *c.identity(member, [1, 2, 3]), "--bump-revision=0")
            c.launch(member, programs=c.reference)

    restore("old", "new", "new")
    c.expect("data-differs", "m1 is at revision 2", in_metric=False)
    restore("new", "new", "new")


@fault
def etcd_has_different_keys_at_one_revision(c: DiagnosedCluster) -> None:
    c.start(programs=c.reference)
    put(c, "k", "the right value")
    eventually("m3 has it", lambda: c.call(3, "kv/range", key=encoded("k")).get("kvs"))
    c.servers[3].stop()
    file = c.folder / "m3/member/snap/db"
    for old, new in (b"the right value", b"the wrong value"), (b"the wrong value", b"the right value"):
        file.write_bytes(file.read_bytes().replace(old, new))
        c.servers[3].start()
        if new == b"the wrong value":
            c.follow(c.expect("data-differs", "m3 differ", in_metric=False))
            c.servers[3].stop()


@fault
def large_packets_are_lost_at_a_client_port(c: DiagnosedCluster) -> None:
    # The read must be the first large packet. With TLS, the handshake would fail before it.
    c.leave_out_client_security()
    c.start()
    c.filter(f"to-port={c.port(3)} large")
    c.without_console = {1, 2, 3}
    c.expect_symptom("Linearizable reads fail at m3")
    c.unblock()


@fault
def learner_with_a_hanging_disk_is_not_promoted(c: DiagnosedCluster) -> None:
    # The autopilot would promote it before its disk hangs.
    c.leave_out(Part.AUTOPILOT)
    c.start(size=1)
    millis = c.folder / "millis"
    c.ctl("member", "add", "m2", "--learner", f"--peer-urls={c.peer_url(2)}")
    c.launch(2, "--initial-cluster-state=existing", size=2, before=on_slow_disk(c)).ready()
    promotion = c.expect("learner", "m2")
    millis.write_text("1000000")
    findings = c.doctor(1)
    check(promotion["commands"] and not any(each["commands"] for each in findings), findings)
    millis.unlink()
    c.ctl("member", "remove", c.listed_id(2))
    c.servers.pop(2).stop()


@fault
def commit_of_the_database_hangs(c: DiagnosedCluster) -> None:
    millis = with_slow_disk(c, "--only /snap/db")
    millis.write_text("1000000")
    c.ctl("put", "needs", "a commit")
    c.expect("disk-slow", "A write of its database has not ended", secs=25)
    health = c.attempt(*c.command("endpoint", "health", at=[3]))
    check(health.returncode == 1 and "unhealthy" in health.stderr, health)
    check(is_healthy(c, 3, "/health") and not is_healthy(c, 3, "/readyz"), "a member that commits writes would be restarted")
    millis.unlink()
    retry("m3 is healthy", lambda: c.ctl("endpoint", "health", at=[3]) is not None)


@fault
def client_url_leads_nowhere(c: DiagnosedCluster) -> None:
    c.start()
    c.restart(2, f"--advertise-client-urls={c.client_scheme}://127.0.0.1:{c.port(2, 5)}")
    c.without_console = {1, 2, 3}
    c.expect("client-url-unusable", "m2", in_metric=False)
    c.restart(2)


@fault
def volumes_are_swapped(c: DiagnosedCluster) -> None:
    def swap() -> None:
        for member in (2, 3):
            c.servers[member].stop()
        for old, new in ("m2", "moved"), ("m3", "m2"), ("moved", "m3"):
            (c.folder / old).rename(c.folder / new)
        for member in (2, 3):
            c.servers[member].start()

    c.start()
    swap()
    c.without_console = {2, 3}

    # Once such a member answers, it looks like one that has moved.
    def names_the_swap(finding: Finding) -> bool:
        return "is mixed up" in finding["evidence"] or "each other's data directories" in finding["remedy"]

    c.await_all("the swap is named", lambda findings: any(map(names_the_swap, findings)), 15 * c.slack, 1)
    swap()
    c.without_console = set()


@fault
def token_keys_differ(c: DiagnosedCluster) -> None:
    flags = {}
    for name in ("common", "other"):
        (c.folder / name).write_text(name)
        flags[name] = f"--auth-token=jwt,sign-method=HS256,priv-key={c.folder}/{name}"
    c.start(flags["common"], "--bcrypt-cost=4")
    c.ctl_flags = [c.enable_auth()]
    c.restart(3, flags["other"])
    c.without_console = {1, 2, 3}
    c.expect("token-refused", "m3 refuses the tokens of m1, m2", in_metric=False)
    c.restart(3, flags["common"])
    c.without_console = {1, 2, 3}


@fault
def voters_are_missing(c: DiagnosedCluster) -> None:
    c.start("--autopilot", size=1)
    c.ctl("autopilot", "set-size", "3")
    c.expect("too-few-voters", "1 voter of 3")
    c.ctl("autopilot", "set-size", "1")
    c.ctl("member", "add", "m2", "--learner", f"--peer-urls={c.peer_url(2)}")
    # It is a spare, and so no finding.
    c.launch(2, "--autopilot", "--initial-cluster-state=existing", size=2).ready()


def leader_of(c: DiagnosedCluster, member: int) -> int:
    return int(c.status(member).get("leader", 0))


@fault
def leaders_keep_failing(c: DiagnosedCluster) -> None:
    c.start()
    numbers = {int(c.listed_id(member), 16): member for member in c.servers}
    for _ in range(3):
        old = eventually("a leader", lambda: leader_of(c, 1))
        witness = numbers[old] % 3 + 1
        c.servers[numbers[old]].freeze()
        eventually("an election", lambda: leader_of(c, witness) not in (0, old))
        c.servers[numbers[old]].process.send_signal(signal.SIGCONT)
        c.expect_nothing()
        # Members look at their terms once a second.
        time.sleep(1.5)
    c.expect("elections", "in 15 minutes")


@fault
def clean_restarts_and_handovers_are_no_findings(c: DiagnosedCluster) -> None:
    c.start()
    for member in (1, 2, 3):
        c.restart(member)
        c.move_leader(member)
        c.expect_nothing()
        time.sleep(1.5)
    # A busy test machine may really pause a member.
    findings = [each for each in c.doctor(1) if each["kind"] in ("elections", "member-crashed", "restart-loop")]
    check(not findings, findings)


@fault
def member_pauses(c: DiagnosedCluster) -> None:
    c.start()
    c.servers[3].freeze()
    time.sleep(6)
    c.servers[3].process.send_signal(signal.SIGCONT)
    c.expect("member-paused", "m3")
    if c.is_long_form:
        c.await_all("it is over", lambda findings: "seems to be over" in json.dumps(findings), 65, 1)
        c.await_all("it is forgotten", lambda findings: not findings, 14 * 60 + 5, 1)


@fault
def one_sync_takes_seconds(c: DiagnosedCluster) -> None:
    millis = with_slow_disk(c)
    millis.write_text("1000000")
    put(c)
    eventually("/readyz fails, as in etcd", lambda: not is_healthy(c, 3, "/readyz"))
    check(is_healthy(c, 3, "/livez") and is_healthy(c, 1, "/readyz"), "more fails than the slow member's readiness")
    millis.unlink()
    c.expect("disk-slow", "m3 was slow")


@fault
def certificate_is_renewed_without_its_key(c: DiagnosedCluster) -> None:
    # The peer certificates are its own.
    c.leave_out(Part.PEER_TLS)
    own = c.certify("own")
    c.start(f"--peer-cert-file={own}", f"--peer-key-file={c.folder}/own.key", size=1)
    c.certify("own", 2)
    c.servers[1].restart().ready()
    shutil.copy(c.certify("new"), own)
    c.expect("certificate", "private key does not match")
    c.expect("certificate", "own.crt ends in 47 hours")
    shutil.copy(c.folder / "new.key", c.folder / "own.key")


@fault
def peer_certificates_are_refused(c: DiagnosedCluster) -> None:
    # The peer certificates are its own.
    c.leave_out(Part.PEER_TLS)
    for authority in ("ca", "foreign"):
        c.certify(authority)
    for member in (1, 2, 3):
        c.certify(f"p{member}", issuer="ca", address="127.0.0.1")
        shutil.copy(c.folder / "ca.crt", c.folder / f"trusted{member}.crt")
        c.peer_urls[member] = f"https://127.0.0.1:{c.port(member, 1)}"
    for member in (1, 2, 3):
        files = {"cert": f"p{member}.crt", "key": f"p{member}.key", "trusted-ca": f"trusted{member}.crt"}
        flags = [f"--peer-{flag}-file={c.folder}/{file}" for flag, file in files.items()]
        c.launch(member, *flags, f"--listen-peer-urls={c.peer_url(member)}")
    c.expect_nothing()

    def expect_only(words: str) -> None:
        for asked in (1, 3):
            c.expect("peer-certificate", words, asked=asked, in_metric=asked not in c.without_console)
        findings = [each for each in c.doctor(3) if each["level"] == "critical"]
        check(len(findings) == 1 and not findings[0]["commands"], findings)

    for authority, address in ("foreign", "127.0.0.1"), ("ca", "127.0.0.9"):
        c.certify("p3", issuer=authority, address=address)
        # For a wrong address, the others close the connection and tell m3 no reason.
        c.without_console = {3} if authority == "ca" else set()
        expect_only("The peer certificate of m3 is refused by m1, m2")
        check("connections that are open already" in c.ctl("member", "can-stop", "m3", status=1), "m3 may stop")
        c.certify("p3", issuer="ca", address="127.0.0.1")
        c.without_console = set()
        c.expect_nothing()
    shutil.copy(c.folder / "foreign.crt", c.folder / "trusted3.crt")
    expect_only("m3 refuses the peer certificates of m1, m2")
    shutil.copy(c.folder / "ca.crt", c.folder / "trusted3.crt")


@fault
def configuration_names_a_certificate_that_the_others_refuse(c: DiagnosedCluster) -> None:
    def files(name: str) -> dict[str, str]:
        return {"cert-file": f"{c.folder}/{name}.crt", "key-file": f"{c.folder}/{name}.key", "trusted-ca-file": f"{c.folder}/ca.crt"}

    def configure(name: str) -> None:
        file.write_text(json.dumps(settings | {"peer-transport-security": files(name)}))

    # A member with a configuration file ignores its flags.
    c.leave_out(*Part)
    for authority in ("ca", "foreign"):
        c.certify(authority)
    for name, authority in ("old", "ca"), ("renewed", "ca"), ("untrusted", "foreign"):
        c.certify(name, issuer=authority, address="127.0.0.1")
    c.peer_urls = {member: f"https://127.0.0.1:{c.port(member, 1)}" for member in (1, 2, 3)}
    file = c.folder / "etcd.yaml"
    settings: dict[str, object] = {"name": "m1", "data-dir": f"{c.folder}/m1", "initial-cluster": c.initial_cluster([1, 2, 3])}
    settings |= dict.fromkeys(("listen-client-urls", "advertise-client-urls"), c.urls(1))
    settings |= dict.fromkeys(("listen-peer-urls", "initial-advertise-peer-urls"), c.peer_url(1))
    configure("old")
    c.launch(1, f"--config-file={file}")
    c.without_console = {1}
    for member in (2, 3):
        c.launch(member, *(f"--peer-{flag}={path}" for flag, path in files("old").items()), f"--listen-peer-urls={c.peer_url(member)}")
    configure("renewed")
    retry("m1 can stop", lambda: c.ctl("member", "can-stop", "m1"))
    configure("untrusted")
    check("with its TLS settings for peers" in c.ctl("member", "can-stop", "m1", status=1), "m1 may stop")
    configure("old")


@fault
def inodes_run_out(c: DiagnosedCluster) -> None:
    c.start(size=1, before={1: f"mkdir -p {c.folder}/m1; mount -t tmpfs -o size=1G,nr_inodes=100,mode=700 none {c.folder}/m1"})
    others = Path(f"/proc/{c.servers[1].process.pid}/root{c.folder}/m1/others")
    others.mkdir()
    with suppress(OSError):
        for number in range(100):
            (others / str(number)).touch()
    c.expect("disk-full", "inodes")
    check("m1: in memory" in c.attempt(*c.command("doctor")).stdout, "doctor does not say that the only copy is in memory")
    shutil.rmtree(others)


@fault
def credentials_of_the_archive_vanish(c: DiagnosedCluster) -> None:
    file = c.folder / "credentials"
    file.write_text("[default]\naws_access_key_id=a\naws_secret_access_key=b\n")
    store = f"--archive-to=s3://bucket/etcd?endpoint=http://127.0.0.1:{c.port(1, 5)}"
    c.launch(1, store, size=1, before=f"export AWS_SHARED_CREDENTIALS_FILE={file}").ready()
    file.unlink()
    c.expect("file-unusable", "AWS_SHARED_CREDENTIALS_FILE")
    check("might not start again" in c.ctl("member", "ready", status=1), "m1 may be restarted")
    c.servers[1].stop()
    c.launch(1, size=1).ready()


@fault
def configuration_and_log_folder_spoil(c: DiagnosedCluster) -> None:
    # A member with a configuration file ignores its flags.
    c.leave_out(*Part)
    logs, file = c.folder / "logs", c.folder / "etcd.yaml"
    logs.mkdir()
    settings: dict[str, object] = {"name": "m1", "data-dir": "m1", "log-outputs": ["stderr", f"{logs}/m1"]}
    settings |= dict.fromkeys(("listen-client-urls", "advertise-client-urls"), c.urls(1))
    settings |= dict.fromkeys(("listen-peer-urls", "initial-advertise-peer-urls"), c.peer_url(1))
    text = json.dumps(settings)
    file.write_text(text)
    c.launch(1, f"--config-file={file}", size=1).ready()
    c.without_console = {1}
    retry("m1 is ready", lambda: c.ctl("member", "ready"))
    retry("m2 is added", lambda: c.ctl("member", "add", "m2", "--learner", f"--peer-urls={c.peer_url(2)}"))
    file.write_text(json.dumps(settings | {"force-new-cluster": True}))
    check("--force-new-cluster" in c.ctl("member", "ready", status=1), "m1 may be restarted")
    c.ctl("member", "remove", c.listed_id(2))
    file.write_text("name: [")
    c.expect("file-unusable", "--config-file: a start would refuse its content")
    for edit in {"data-dir": "elsewhere"}, {"client-transport-security": {"trusted-ca-file": "elsewhere"}}:
        file.write_text(json.dumps(settings | edit))
        check("elsewhere" in c.ctl("member", "ready", status=1), f"m1 may be restarted with {edit}")
    broken = c.folder / "broken"
    broken.write_text("rules: [\n\n]]")
    edits: list[dict[str, object]] = [
        {"client-transport-security": {"cert-file": str(c.certify("one", 9)), "key-file": str(broken)}},
        {"audit-log": f"{logs}/audit", "audit-policy": str(broken)},
        {"root-password-file": str(broken), "enable-auth": True},
    ]
    for spoilt in edits:
        file.write_text(json.dumps(settings | spoilt))
        refusal = c.ctl("member", "ready", status=1)
        check("cannot use" in refusal and file.name not in refusal, f"{spoilt}: {refusal}")
    file.write_text(text)
    shutil.rmtree(logs)
    check("m1: no such file" in c.ctl("member", "ready", status=1), "m1 may be restarted")
    file.write_text(json.dumps(settings | {"log-outputs": ["stdout"]}))


@fault
def certificate_ends_while_its_successor_waits_for_a_start(c: DiagnosedCluster) -> None:
    def configure(name: str, days: int) -> None:
        tls = {"cert-file": str(c.certify(name, days)), "key-file": f"{c.folder}/{name}.key"}
        file.write_text(json.dumps(settings | {"client-transport-security": tls}))

    # A member with a configuration file ignores its flags.
    c.leave_out(*Part)
    file = c.folder / "etcd.yaml"
    settings: dict[str, object] = {"name": "m1", "data-dir": "m1"}
    settings |= dict.fromkeys(("listen-client-urls", "advertise-client-urls"), c.urls(1))
    settings |= dict.fromkeys(("listen-peer-urls", "initial-advertise-peer-urls"), c.peer_url(1))
    configure("old", 5)
    c.launch(1, f"--config-file={file}", size=1).ready()
    c.without_console = {1}
    configure("new", 400)
    c.expect("certificate", "old.crt ends in 4 days")
    c.servers[1].restart()


@fault
def flags_of_an_emergency_stay(c: DiagnosedCluster) -> None:
    c.start(size=1)
    c.servers[1].stop()
    c.launch(1, "--force-new-cluster", "--unsafe-no-fsync", size=1).ready()
    c.expect("no-syncs", in_metric=False)
    retry("m2 is added", lambda: c.ctl("member", "add", "m2", "--learner", f"--peer-urls={c.peer_url(2)}"))
    c.expect("force-new-cluster", "m1", in_metric=False)
    c.servers[1].await_line("--force-new-cluster is still set")
    c.ctl("member", "remove", c.listed_id(2))
    c.servers[1].stop()
    c.launch(1, size=1).ready()


@fault
def etcd_has_stored_an_empty_password(c: DiagnosedCluster) -> None:
    def post(call: str) -> str:
        return fetch(f"{c.servers[1].client}/v3/auth/{call}", {"name": "ann"})

    c.leave_out_client_security()
    c.launch(1, size=1, programs=c.reference).ready()
    post("user/add")
    c.servers[1].stop()
    c.launch(1, size=1).ready()
    c.expect("empty-password", "ann")
    for command in "user add root:secret", "auth enable":
        c.ctl(*command.split())
    check('"token"' in post("authenticate"), "the stored password works until it is changed")
    c.ctl("--user=root:secret", "auth", "disable")
    c.ctl("user", "passwd", "ann", "--interactive=false", text="new\n")


@fault
def password_for_joining_is_stale(c: DiagnosedCluster) -> None:
    c.leave_out_client_security()
    file = c.folder / "password"
    file.write_text("old\n")
    joining = [f"--join={c.urls(1)}", "--cluster-size=1", "--enable-auth", f"--root-password-file={file}"]
    c.add(1, c.ours / "etcd", *joining, among=[]).ready().await_line("switched authentication on")
    c.without_console = {1}
    c.ctl_flags = ["--user=root:old"]
    c.expect_nothing()
    c.ctl("user", "passwd", "root", "--interactive=false", text="new\n")
    c.ctl_flags = ["--user=root:new"]
    c.expect("join-password", "m1", in_metric=False)
    file.write_text("new\n")


@fault
def clients_get_into_the_peer_port(c: DiagnosedCluster) -> None:
    def issue(name: str, issuer: str) -> Path:
        return c.certify(name, issuer=issuer, address="127.0.0.1")

    def restart(*flags: str) -> None:
        if c.servers:
            c.servers[1].stop()
        files = ["--cert-file=root.crt", "--key-file=root.key", "--trusted-ca-file=clients.crt", "--client-cert-auth"]
        c.add(1, c.ours / "etcd", *files, "--peer-cert-file=peer.crt", "--peer-key-file=peer.key", *flags, among=[1]).ready()

    # The certificates and the users are its own.
    c.leave_out(Part.CLIENT_TLS, Part.PEER_TLS, Part.USERS)
    company = c.certify("company").read_text()
    clients, members = (issue(name, "company").read_text() for name in ("clients", "members"))
    issue("peer", "members")
    c.client_scheme = c.peer_scheme = "https"
    c.without_console = {1}
    c.ctl_flags = [f"--cacert={c.folder}/clients.crt", f"--cert={issue('root', 'clients')}", f"--key={c.folder}/root.key"]
    trusted = c.folder / "trusted.crt"
    trusted.write_text(members + clients)
    restart(f"--peer-trusted-ca-file={trusted}")
    c.expect_nothing()
    for command in "user add root:secret", "auth enable":
        c.ctl(*command.split())
    c.expect("peer-port-open", "the CA 'clients'", in_metric=False)
    trusted.write_text(members)
    c.expect_nothing()
    # A client can send the certificate of its CA along.
    trusted.write_text(members + company)
    c.expect("peer-port-open", "the CA 'clients'", in_metric=False)
    for names in "--peer-cert-allowed-cn=peer", "--peer-cert-allowed-hostname=peer.example":
        restart(f"--peer-trusted-ca-file={trusted}", names)
        c.expect_nothing()
    restart(f"--listen-peer-urls=https://0.0.0.0:{c.port(1, 1)}")
    c.expect("peer-port-open", "asks for no certificate", in_metric=False)
    c.ctl_flags.append("--user=root:secret")
    restart(f"--listen-peer-urls=https://0.0.0.0:{c.port(1, 1)}", "--trusted-ca-file=", "--client-cert-auth=false")
    c.expect("peer-port-open", "asks for no certificate", in_metric=False)
    restart()
