"""Health checks of mock services, and the rule for the networks that they may call."""

import json
import socket
from functools import partial

from harness import Failed, eventually
from world import FAST, Mock, World, contains, dig, metrics, same, scenario


def register(w: World, id: str, address: str, check: str, *flags: str) -> None:
    w.ctl("service", "register", "web", address, f"--id={id}", f"--check={check}", *FAST, *flags)


def await_calls(mock: Mock, count: int) -> None:
    eventually(f"{count} more calls", partial(lambda wanted: mock.connections >= wanted, mock.connections + count))


@scenario
def each_kind_of_check_passes_and_fails(w: World) -> None:
    w.certify("mock", address="127.0.0.1")
    w.start("--service-check-networks=127.0.0.0/8", f"--service-check-trusted-ca-file={w.folder}/mock.crt")
    plain, secured, misnamed = w.mock(), w.mock("127.0.0.1", w.folder / "mock.crt"), w.mock("127.0.0.2", w.folder / "mock.crt")
    silent, member = w.enter_context(socket.create_server(("127.0.0.1", 0))), f"127.0.0.1:{w.port(0)}"
    cases = [
        ("http", plain.address, "http:/health", "passing", "HTTP 200 OK"),
        ("redirect", plain.address, "http:/to//health", "passing", "HTTP 200 OK"),
        ("circle", plain.address, f"http:{'/to/' * 6}/health", "critical", "more than 5 redirects"),
        ("tcp", plain.address, "tcp", "passing", "connected"),
        ("https", secured.address, "https:/health", "passing", "HTTP 200 OK"),
        ("misnamed", misnamed.address, "https:/health", "critical", "certificate is valid for 127.0.0.1"),
        ("silent", f"127.0.0.1:{silent.getsockname()[1]}", "http", "critical", "no response within 500ms"),
        ("other", plain.address, "grpc", "critical", "no valid response of gRPC"),
        ("odd", plain.address, "http:/odd", "passing", "HTTP 200 OK"),
        ("grpc", member, "grpc", "passing", "SERVING"),
        ("unknown", member, "grpc:/no.Such", "critical", "gRPC status 5"),
    ]
    for id, address, check, _, _ in cases:
        # Only one of them is about time.
        register(w, id, address, check, *([] if id == "silent" else ["--check-interval=5s", "--check-timeout=5s"]))
    register(w, "unverified", misnamed.address, "https:/health", "--check-tls-skip-verify")
    for id, _, _, status, output in cases:
        contains(w.await_status(id, status), output)
    w.await_status("unverified", "passing")
    # So many failures stop the removal, until none of them is left.
    for id in [id for id, _, _, status, _ in cases if status == "critical"]:
        w.ctl("service", "deregister", "web", id)
    ending = w.mock()
    register(w, "ending", ending.address, "http:/health", "--deregister-after=3s")
    w.await_status("ending", "passing")
    ending.status, ending.text = 503, "<b>\x1b[2Jfull"
    eventually("the failure", lambda: w.servers[0].logged("Service Unavailable: <b>.u001b.2Jfull"))
    w.await_status("ending", None)


@scenario
def heartbeats_write_nothing(w: World) -> None:
    w.start("--service-check-networks=none")
    w.ctl("service", "register", "job", "127.0.0.1:1", "--id=a", "--check=ttl:1h")
    same(w.ctl("service", "heartbeat", "job", "a"), "job a passing 127.0.0.1:1\n")
    w.await_status("a", "passing")
    same(len(w.listed()["a"]["changes"]), 1)
    revision = w.revision()
    w.ctl("service", "heartbeat", "job", "a")
    same(w.revision(), revision)
    # A heartbeat counts only for its own address and TTL.
    for address, ttl, is_kept in [("127.0.0.1:1", "1h", True), ("127.0.0.1:2", "1h", False), ("127.0.0.1:2", "2h", False)]:
        w.ctl("service", "heartbeat", "job", "a")
        w.ctl("service", "register", "job", address, "--id=a", f"--check=ttl:{ttl}")
        same(bool(w.ctl("get", "/quorate/services/job/a/heartbeat")), is_kept)
        same(w.listed()["a"]["status"], "passing" if is_kept else "pending")
    w.ctl("service", "register", "job", "127.0.0.1:1", "--id=a", "--check=ttl:2s")
    w.ctl("service", "heartbeat", "job", "a")
    eventually("the TTL ends", lambda: [change["status"] for change in w.listed()["a"]["changes"]][:2] == ["critical", "passing"])
    # An import brings the key of a heartbeat without its lease.
    w.ctl("put", "/quorate/services/job/b/heartbeat", "1")
    w.ctl("service", "register", "job", "127.0.0.1:1", "--id=b", "--check=ttl:1s")
    w.await_status("b", "critical")


@scenario
def checks_stay_within_their_networks(w: World) -> None:
    w.start("--service-check-networks=127.0.0.2")
    inside, outside = w.mock("127.0.0.2"), w.mock("127.0.0.1")
    refusal = "127.0.0.1 is outside of --service-check-networks"
    w.refused(refusal, "service", "register", "web", outside.address, "--check=tcp")
    w.refused(refusal, "service", "register", "web", inside.address, f"--check=http://{outside.address}/")
    register(w, "name", f"localhost:{outside.server_port}", "http")
    register(w, "redirect", inside.address, f"http:/to/http://{outside.address}/")
    for id, host in [("key", "127.0.0.1"), ("mapped", "::ffff:127.0.0.1")]:
        w.ctl("put", f"/quorate/services/web/{id}", f'{{"address":"{host}","port":{outside.server_port},"check":{{"target":"tcp"}}}}')
    for id in ["name", "redirect", "key", "mapped"]:
        contains(w.await_status(id, "critical"), refusal)
    same(outside.connections, 0)


@scenario
def a_member_that_reaches_no_service_takes_none_out(w: World) -> None:
    # To the others, a member that may call nothing looks like one that is cut off.
    w.start("--service-check-networks=127.0.0.0/8", size=3, own_flags={2: "--service-check-networks=none"})
    mock, ids = w.mock(), [f"i{n}" for n in range(24)]
    for id in ids:
        check = '{"target":"http:/health","interval":"1s","timeout":"1s"}'
        w.ctl("put", f"/quorate/services/web/{id}", f'{{"address":"127.0.0.1","port":{mock.server_port},"check":{check}}}')
    eventually("all pass", lambda: {each["status"] for each in w.listed().values()} == {"passing"})
    revision = w.revision()
    await_calls(mock, 4 * len(ids))
    same(w.revision(), revision)
    mock.status = 500
    eventually("all fail", lambda: {each["status"] for each in w.listed().values()} == {"critical"})

    def last_outputs() -> set[str]:
        instances = json.loads(w.ctl("service", "get", "web", "-wjson"))["instances"]
        return {(each["last_result"] or {}).get("output", "") for each in instances}

    # Each member has the last results of its own checks. One that may call nothing reports that as its second opinion.
    mock.text = "another cause"
    refusal = "127.0.0.1 is outside of --service-check-networks"
    eventually("the last outputs", lambda: all("another cause" in text or refusal in text for text in last_outputs()))
    contains(w.ctl("service", "get", "web"), " critical: HTTP 500 Internal Server Error: another cause\nChange: ")
    same(w.revision(), revision + len(ids))
    calls, failures = metrics(w.servers[0], "service_checks_total", "service_checks_failed_total")
    same(0 < failures < calls, True)
    gauges = ["service_instances", "service_critical_instances", "services_down"]
    eventually("the gauges", lambda: metrics(w.servers[0], *gauges) == [len(ids), len(ids), 1])


@scenario
def checks_that_are_forbidden_remove_nothing_and_checks_that_are_off_are_reported(w: World) -> None:
    w.start("--service-check-networks=127.0.0.0/8")
    register(w, "a", w.mock().address, "http:/health", "--deregister-after=1s")
    w.await_status("a", "passing")
    w.servers[0].stop()
    w.start("--service-check-networks=10.0.0.0/8")
    eventually("six checks", lambda: metrics(w.servers[0], "service_checks_failed_total")[0] >= 6)
    contains(w.await_status("a", "critical"), "is outside of")
    w.servers[0].stop()
    w.start()
    eventually("the finding", lambda: "No member runs the health checks" in w.attempt(*w.command("doctor")).stdout)


@scenario
def a_result_that_nobody_refreshes_is_unchecked_and_stays_in_dns(w: World) -> None:
    w.start(size=3, own_flags={2: "--service-check-networks=127.0.0.0/8"})
    w.ctl("service", "register", "web", w.mock().address, "--id=a", "--check=tcp", at=[2])
    eventually("a member without checks shows the result", lambda: w.ctl("service", "list", at=[0]).split()[-1] == "passing")
    w.servers[2].stop()
    eventually("the doubt", lambda: " unchecked " in w.ctl("service", "list", at=[0]), 60, (Failed,))
    contains(w.ctl("service", "list", at=[0]), "was passing; clients still get it")
    eventually("the address", lambda: dig(w.dns_port(), "+short", "web.service.quorate") == "127.0.0.1\n")


@scenario
def a_mass_failure_and_a_pause_remove_nothing(w: World) -> None:
    w.start("--service-check-networks=127.0.0.0/8")
    mock, recovering = w.mock(), w.mock()
    for id, server in [("a", mock), ("b", mock), ("c", recovering)]:
        register(w, id, server.address, "http:/health", "--deregister-after=3s")
    mock.status = recovering.status = 503
    eventually("the finding", lambda: "Health checks fail, and no instance is removed" in w.attempt(*w.command("doctor")).stdout)
    await_calls(mock, 2 * 7)
    w.ctl("autopilot", "pause")
    recovering.status = 200
    w.await_status("c", "passing")
    await_calls(mock, 2 * 7)
    same(sorted(w.listed()), ["a", "b", "c"])
    w.ctl("autopilot", "resume")
    eventually("the removal", lambda: list(w.listed()) == ["c"])


@scenario
def checks_follow_the_hosts_file_and_pass_a_silent_address(w: World) -> None:
    hosts = w.folder / "hosts"
    hosts.write_text("127.0.0.1 localhost\n")
    with_hosts = ["unshare", "-m", "sh", "-c", f'mount --bind {hosts} /etc/hosts && exec "$@"', "sh"]
    w.start("--service-check-networks=127.0.0.0/8", wrapper=with_hosts)
    mock = w.mock("127.0.0.3")
    # With a full backlog, it drops the packets of new connections.
    w.enter_context(socket.create_server(("127.0.0.2", mock.server_port), backlog=0))
    w.enter_context(socket.create_connection(("127.0.0.2", mock.server_port)))
    hosts.write_text("127.0.0.1 web.test\n")
    register(w, "a", f"web.test:{mock.server_port}", 'http:/a?b="c"', "--check-interval=2s", "--check-timeout=2s")
    w.await_status("a", "critical")
    hosts.write_text("127.0.0.2 web.test\n127.0.0.3 web.test\n")
    w.await_status("a", "passing")
    w.refused("can't be checked", "service", "register", "web", "web-.test:443", "--check=https")


@scenario
def a_wildcard_address_answers_from_the_address_that_was_asked(w: World) -> None:
    ports = [w.other_port(1), w.other_port(2)]
    w.start(f"--listen-dns-urls=udp://0.0.0.0:{ports[0]},udp://[::]:{ports[1]}")
    w.ctl("service", "register", "web", "10.0.0.1:80")
    for port in ports:
        command = ["dig", "@127.0.0.9", "-b", "127.0.0.1", "-p", str(port), "+short", "+tries=1", "web.service.quorate"]
        eventually("an answer", partial(lambda words: w.attempt(*words).stdout == "10.0.0.1\n", command))


@scenario
def exported_keys_are_deleted_while_the_database_is_full(w: World) -> None:
    w.start("--export-services=web", "--export-grpc-prefix=out/")
    w.ctl("service", "register", "web", "10.0.0.1:80", "--id=a")
    eventually("the export", lambda: "out/web/a" in w.ctl("get", "--prefix", "out/"))
    member = w.servers[0].call("maintenance/status", {})["header"]["member_id"]
    w.servers[0].call("maintenance/alarm", {"action": "ACTIVATE", "alarm": "NOSPACE", "memberID": member})
    w.ctl("service", "deregister", "web", "a")
    eventually("the deletion", lambda: not w.ctl("get", "--prefix", "out/"))
