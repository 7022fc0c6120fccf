"""The commands, the JSON calls, and permissions."""

import base64
import json
import shutil
import signal
import subprocess
import urllib.error

from harness import CACHE, Failed, eventually, fetch
from world import World, contains, dig, metrics, same, scenario


def status_of(url: str, body: object = None, user: str = "") -> int:
    try:
        fetch(url, body, {"Authorization": f"Basic {base64.b64encode(user.encode()).decode()}"} if user else {})
    except urllib.error.HTTPError as error:
        return error.code
    return 200


@scenario
def instances_come_and_go(w: World) -> None:
    w.start()
    same(w.ctl("service", "register", "web", "127.0.0.1:80", "--tag=v2", "--meta=a=b,c"), "web 127-0-0-1-80 passing 127.0.0.1:80\n")
    watch = w.spawn(*w.command("service", "watch", "web"), is_piped=True)
    assert watch.stdout
    same(watch.stdout.readline(), "web 127-0-0-1-80 passing 127.0.0.1:80\n")
    revision = w.revision()
    w.ctl("service", "register", "web", "127.0.0.1:80", "--tag=v2", "--meta=a=b,c")
    same(w.revision(), revision)
    same(w.listed()["127-0-0-1-80"]["meta"], {"a": "b,c"})
    for form, part in [("simple", "127.0.0.1:80  passing  v2"), ("table", " passing "), ("fields", '"Tag" : "v2"')]:
        contains(w.ctl("service", "list", f"-w{form}"), part)
    contains(subprocess.check_output(w.command("service", "list", "-wprotobuf")).decode("latin1"), "\x12\x0c127-0-0-1-80")
    w.ctl("service", "maintenance", "web", "127.0.0.1:80", "--reason=new \x1b[2J")
    contains(w.ctl("service", "get", "web"), "Reason:   new \\x1b[2J\n")
    w.ctl("service", "maintenance", "web", "127-0-0-1-80", "--end")
    w.ctl("service", "deregister", "web", "127.0.0.1:80")
    same([watch.stdout.readline().split()[2] for _ in range(3)], ["maintenance", "passing", "removed"])
    call = f"{w.servers[0].client}/v3/quorate/service"
    fetch(f"{call}/register", {"instance": {"service": "db", "id": "a", "address": "::1", "port": 5432}})
    same(json.loads(fetch(f"{call}/list", {"service": "db"}))["instances"][0]["status"], "passing")
    eventually("the address", lambda: dig(w.dns_port(), "+short", "db.service.quorate", "AAAA") == "::1\n")
    same(status_of(f"{call}/register", {"instance": {"service": "db", "address": "::1"}}), 400)
    same(status_of(f"{call}/register", {"instance": {"service": "db", "address": "::1", "port": 1, "chek": {}}}), 400)
    same([status_of(f"{call}/http_sd?{name}=") for name in ["service", "tag"]], [400, 400])
    exported = [*w.listed().values(), {"service": "cache", "address": "::1", "port": 1}]
    same([line.split()[0] for line in w.ctl("service", "register", "--file=-", text=json.dumps(exported)).splitlines()], ["db", "cache"])
    for port, tags in enumerate([["V2", "eu"], ["v2"]], 1):
        fetch(f"{call}/register", {"instance": {"service": "web", "address": "::1", "port": port, "tags": tags}})
    for query, ports in [("service=db&service=none&service=web&service=db", [5432, 1, 2]), ("tag=v2", [1, 2]), ("tag=v2&tag=eu", [1])]:
        same([group["targets"] for group in json.loads(fetch(f"{call}/http_sd?{query}"))], [[f"[::1]:{port}"] for port in ports])
    same(json.loads(w.ctl("service", "list", "-wjson"))["header"]["revision"], w.revision())
    same(status_of(f"{call}/deregister", {"service": "cache", "id": "[::1]:1"}), 200)


@scenario
def bad_input_is_refused_and_bad_keys_hide_only_themselves(w: World) -> None:
    w.start()
    for cause, *words in [
        ("lower-case", "register", "Web", "127.0.0.1:80"),
        ("has no port", "register", "web", "127.0.0.1"),
        ("none of", "register", "web", "127.0.0.1:80", "--check=/health"),
        ("need --check", "register", "web", "127.0.0.1:80", "--check-interval=1s"),
        ("not be empty", "register", "web", "127.0.0.1:80", "--check="),
        ("not be empty", "register", "web", "127.0.0.1:80", "--id="),
        ("checks are off", "register", "web", "127.0.0.1:80", "--check=tcp"),
        ("lease not found", "register", "web", "127.0.0.1:80", "--lease=abc"),
        ("not registered", "deregister", "web", "a"),
        ("not registered", "get", "web"),
        ("service name", "list", ""),
    ]:
        w.refused(cause, "service", *words)
    good = {"service": "web", "address": "127.0.0.1", "port": 80}
    w.refused("instance 2: unknown field `tag`", "service", "register", "--file=-", text=json.dumps([good, good | {"tag": "a"}]))
    w.refused("at least 1", "service", "register", "--file=-", text=json.dumps(good | {"weight": 0}))
    same(w.revision(), 1)
    # More than a page of the list, and more than a datagram.
    many = [good | {"address": f"127.0.1.{n}", "meta": {"text": "x" * 3000}} for n in range(100)]
    w.ctl("service", "register", "--file=-", text=json.dumps(many))
    w.ctl("put", "/quorate/services/web/bad", "{")
    same(len(w.listed()), 100)
    contains(w.ctl("service", "list"), 'The key "/quorate/services/web/bad" is ignored: the value is not an instance')
    same(len(json.loads(fetch(f"{w.servers[0].client}/v3/quorate/service/http_sd"))), 100)
    w.servers[0].await_line("ignored an invalid key of the service registry")
    contains(dig(w.dns_port(), "+noedns", "+ignore", "web.service.quorate"), " aa tc ")
    same(len(dig(w.dns_port(), "+short", "web.service.quorate", "SRV").splitlines()), 100)
    w.ctl("service", "deregister", "web", "127.0.1.0:80")
    eventually("a deletion arrives", lambda: len(dig(w.dns_port(), "+short", "web.service.quorate").splitlines()) == 99)
    contains(dig(w.dns_port(), "+edns=1", "+noednsnegotiation", "web.service.quorate"), "BADVERS")
    contains(dig(w.dns_port(), "+header-only", "web.service.quorate"), "FORMERR")
    requests, truncated, refused = metrics(w.servers[0], "dns_requests_total", "dns_truncated_total", "dns_refused_total")
    same((truncated > 0, refused, requests > truncated + refused), (True, 2, True))
    same(dig(w.dns_port(), "+short", "+subnet=0", "+ednsopt=8:00000000", "quorate", "NS", "ns.dns.quorate"), "ns.dns.quorate.\n127.0.0.1\n")


@scenario
def endpoints_without_a_registry_are_passed_over(w: World) -> None:
    w.start()
    # Like etcd, it speaks gRPC and does not know the calls.
    other = f"127.0.0.1:{w.other_port(3)}"
    w.spawn(CACHE / "bin/grpc-backend", "serve", other)
    command = [str(w.ours / "etcdctl"), "--command-timeout=30s", "service", "register", "web", "127.0.0.1:80"]
    contains(subprocess.run([*command, f"--endpoints={other}"], capture_output=True, text=True, check=False).stderr, "no endpoint that answered")
    for endpoints in [f"{other},{w.servers[0].client}", f"{w.servers[0].client},{other}"] * 2:
        contains(subprocess.run([*command, f"--endpoints={endpoints}"], capture_output=True, text=True, check=True).stdout, "passing")


@scenario
def a_command_is_registered_while_it_runs(w: World) -> None:
    w.start()
    run = w.command("service", "run", "job", "127.0.0.1:1", "--id=a", "--ttl=2s", "--")
    same(subprocess.run([*run, "sh", "-c", "exit 7"], check=False).returncode, 7)
    w.refused("not found in $PATH", *run[3:], "no-such-program")
    same(w.listed(), {})
    # It also ends when the scenario does.
    program = "import signal, sys; signal.signal(signal.SIGHUP, lambda *_: print('HUP')); print('ready'); sys.stdin.read()"
    process = w.spawn(*run, "python3", "-uc", program, is_piped=True)
    assert process.stdout
    same(process.stdout.readline(), "ready\n")
    w.await_status("a", "passing")
    process.send_signal(signal.SIGHUP)
    same(process.stdout.readline(), "HUP\n")
    # A second run replaces the instance, and removes it when it fails.
    same(subprocess.run([*run, "false"], check=False).returncode, 1)
    w.await_status("a", "passing")
    w.ctl("service", "maintenance", "job", "a")
    lease = w.listed()["a"]["lease"]
    w.ctl("lease", "revoke", lease)
    eventually("it is registered again", lambda: w.listed().get("a", {}).get("lease", lease) != lease)
    same(w.listed()["a"]["status"], "maintenance")
    # As after a restore from an old snapshot: the key is gone, and no watch tells of it.
    w.kill(0)
    shutil.rmtree(w.folder / "m0")
    w.servers[0].start()
    w.await_status("a", "maintenance")
    process.terminate()
    same((process.wait(), w.listed()), (143, {}))


@scenario
def roles_restrict_services(w: World) -> None:
    w.start("--service-check-networks=none", "--export-services=web", "--export-grpc-prefix=grpc", "--dns-services=web")
    w.ctl("service", "register", "db", "127.0.0.1:1", "--id=hidden")
    for words in ["user add root:r", "user add ann:a", "role add web", "role grant-permission web --prefix readwrite /quorate/services/web/"]:
        w.ctl(*words.split())
    w.ctl("user", "grant-role", "ann", "web")
    w.ctl("user", "grant-role", "root", "root")
    w.ctl("auth", "enable")
    ann, root = "--user=ann:a", "--user=root:r"
    w.ctl(ann, "service", "register", "web", "127.0.0.1:1", "--id=own", "--check=ttl:1h")
    w.ctl(ann, "service", "heartbeat", "web", "own")
    w.await_status("own", "passing", ann)
    eventually("the copy", lambda: "127.0.0.1:1" in w.ctl(root, "get", "grpc/web/own"))
    same((list(w.listed(ann)), list(w.listed(root))), (["own"], ["hidden", "own"]))
    for words in ["register db 127.0.0.1:2", "list db", "deregister db hidden", "maintenance db hidden", "heartbeat db hidden"]:
        w.refused("permission denied", ann, "service", *words.split())
    w.refused("name the one to watch", ann, "service", "watch")
    url = f"{w.servers[0].client}/v3/quorate/service/http_sd"
    asked = [("", ""), ("", "ann:wrong"), ("?service=db", "ann:a"), ("?servce=web", "ann:a"), ("?service=web", "ann:a")]
    same([status_of(url + query, user=user) for query, user in asked], [401, 401, 403, 400, 200])
    same(status_of(f"{url}?service=web&service=zoo", user="ann:a"), 403)
    if "hidden" in fetch(url, headers={"Authorization": f"Basic {base64.b64encode(b'ann:a').decode()}"}):
        raise Failed("http_sd shows a service to a user without the permission")
    contains(dig(w.dns_port(), "db.service.quorate"), "NXDOMAIN")
    w.ctl(root, "put", "grpc/web/own", "of another program")
    w.servers[0].await_line("an instance is not exported, since somebody else has written its key")
    w.ctl(root, "del", "grpc/web/own")
    w.ctl(ann, "service", "deregister", "web", "own")
    eventually("no key is left", lambda: not w.ctl(root, "get", "--prefix", "grpc/") + w.ctl(ann, "get", "--prefix", "/quorate/services/web/"))
