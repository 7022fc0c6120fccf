"""Programs of others find a service, and drop an instance that fails while the leader is killed."""

import json
import signal
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from subprocess import Popen, run

from cluster import Server
from harness import CACHE, Failed, eventually, fetch
from world import FAST, World, dig, put_all, scenario

# The interval times the threshold of FAST, and a second.
BOUND_SECS = 3
# Prometheus applies a new list only every 5 s, which no setting shortens. So it is held to its next such moment after `http_sd`.
PROMETHEUS_DELAY_SECS = 5.5
HOSTS = ["127.0.0.2", "127.0.0.3"]
Finder = Callable[[], set[str]]


def written(w: World, name: str, text: str) -> Path:
    (w.folder / name).write_text(text)
    return w.folder / name


def coredns(w: World, member: Server, zone: str, program: Path = CACHE / "coredns/bin/coredns") -> tuple[int, Popen[str]]:
    """Returns its port and its process."""
    config = written(w, "Corefile", f"{zone}:{w.other_port(0)} {{\n bind 127.0.0.1\n etcd {{\n  endpoint {member.client}\n }}\n}}\n")
    return w.other_port(0), w.spawn(program, "-conf", config)


def glibc_behind_dnsmasq(w: World, dns_port: int) -> Finder:
    flags = ["--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--bind-interfaces", "--listen-address=127.0.0.9"]
    w.spawn("dnsmasq", "--no-daemon", *flags, f"--server=/quorate/127.0.0.1#{dns_port}")
    config = written(w, "resolv.conf", "nameserver 127.0.0.9\n")
    words = ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/resolv.conf && getent hosts web.service.quorate', str(config)]
    return lambda: {line.split()[0] for line in run(words, capture_output=True, text=True, check=False).stdout.splitlines()}


def haproxy(w: World, dns_port: int) -> Finder:
    config = f"""
resolvers quorate
  nameserver one 127.0.0.1:{dns_port}
  accepted_payload_size 1232
  timeout resolve 100ms
  hold obsolete 100ms
listen web
  mode http
  timeout connect 5s
  timeout client 5s
  timeout server 5s
  bind 127.0.0.1:{w.other_port(1)}
  server-template web 4 _web._tcp.service.quorate resolvers quorate init-addr none
"""
    w.spawn(CACHE / "haproxy/bin/haproxy", "-db", "-f", written(w, "haproxy.cfg", config))
    return lambda: {fetch(f"http://127.0.0.1:{w.other_port(1)}/") for _ in range(6)}


def http_sd(member: Server) -> Finder:
    url = f"{member.client}/v3/quorate/service/http_sd?service=web"
    return lambda: {target.split(":")[0] for group in json.loads(fetch(url)) for target in group["targets"]}


def prometheus(w: World, member: Server) -> Finder:
    discovery = {"url": f"{member.client}/v3/quorate/service/http_sd?service=web", "refresh_interval": "200ms"}
    config = written(w, "prometheus.yml", json.dumps({"scrape_configs": [{"job_name": "web", "http_sd_configs": [discovery]}]}))
    flags = [f"--config.file={config}", f"--storage.tsdb.path={w.folder}/tsdb", f"--web.listen-address=127.0.0.1:{w.other_port(2)}"]
    w.spawn(CACHE / "prometheus/usr/bin/prometheus", *flags)

    def find() -> set[str]:
        targets = json.loads(fetch(f"http://127.0.0.1:{w.other_port(2)}/api/v1/targets"))["data"]["activeTargets"]
        return {target["discoveredLabels"]["__meta_consul_service_address"] for target in targets}

    return find


def grpc_client(w: World, member: Server) -> Finder:
    client = w.spawn(CACHE / "bin/grpc-backend", "call", member.client, "services/cart", is_piped=True)

    def find() -> set[str]:
        assert client.stdin and client.stdout
        print(file=client.stdin, flush=True)
        return {address.split(":")[0] for address in client.stdout.readline().split()}

    return find


def await_all(finders: dict[str, Finder], hosts: list[str]) -> dict[str, float]:
    """Returns when each has first found just these."""

    def wait(name: str) -> float:
        eventually(f"{name} finds {hosts}", lambda: finders[name]() == set(hosts), 60, (OSError,))
        return time.monotonic()

    with ThreadPoolExecutor(len(finders)) as pool:
        return dict(zip(finders, pool.map(wait, finders)))


@scenario
def the_haproxy_of_the_manual_uses_many_instances_of_one_address(w: World) -> None:
    w.start()
    mocks = [w.mock() for _ in range(32)]
    put_all(w.servers[0], {f"/quorate/services/web/{n}": {"address": each.host, "port": each.server_port} for n, each in enumerate(mocks)})
    manual = (Path(__file__).resolve().parents[3] / "docs/services.md").read_text()
    config = manual.partition("haproxy.cfg <<EOF")[2].partition("EOF")[0].replace(":8600", f":{w.dns_port()}")
    w.spawn(CACHE / "haproxy/bin/haproxy", "-db", "-f", written(w, "haproxy.cfg", config.replace(":8000", f":{w.other_port(1)}")))

    def are_all_used() -> bool:
        for mock in mocks:
            mock.connections = 0
        for _ in range(2 * len(mocks)):
            fetch(f"http://127.0.0.1:{w.other_port(1)}/")
        return all(mock.connections for mock in mocks)

    eventually("all instances are used", are_all_used, 60, (OSError,))


@scenario
def programs_of_others_follow_a_service(w: World) -> None:
    exports = ["--export-services=*", "--export-grpc-prefix=services/", "--export-skydns-prefix=/skydns/test/"]
    w.start("--service-check-networks=127.0.0.0/8", *exports, size=3)
    statuses = [json.loads(fetch(f"{member.client}/v3/maintenance/status", {})) for member in w.servers.values()]
    leads = [status["leader"] == status["header"]["member_id"] for status in statuses].index(True)
    follower, dns_port = w.servers[(leads + 1) % 3], w.dns_port((leads + 1) % 3)
    mocks = [w.mock(host) for host in HOSTS]
    backends = [w.spawn(CACHE / "bin/grpc-backend", "serve", f"{host}:{w.other_port(3)}") for host in HOSTS]
    for mock in mocks:
        w.ctl("service", "register", "web", mock.address, "--check=http:/health", *FAST)
        w.ctl("service", "register", "cart", f"{mock.host}:{w.other_port(3)}", "--check=grpc", *FAST)
    coredns_port, _ = coredns(w, follower, "test")
    finders: dict[str, Finder] = {
        "dig": lambda: set(dig(dns_port, "+short", "web.service.quorate").split()),
        "glibc": glibc_behind_dnsmasq(w, dns_port),
        "HAProxy": haproxy(w, dns_port),
        "http_sd": http_sd(follower),
        "Prometheus": prometheus(w, follower),
        "CoreDNS": lambda: set(dig(coredns_port, "+short", "+time=1", "web.test").split()),
        "gRPC": grpc_client(w, follower),
    }
    await_all(finders, HOSTS)
    # Both go on serving, so only the registry can make clients leave them.
    mocks[0].status, failed = 503, time.monotonic()
    backends[0].send_signal(signal.SIGUSR1)
    w.kill(leads)
    secs = {name: round(found - failed, 1) for name, found in await_all(finders, HOSTS[1:]).items()}
    bounds = {"Prometheus": secs["http_sd"] + PROMETHEUS_DELAY_SECS}
    if w.is_long_form and any(took > bounds.get(name, BOUND_SECS) for name, took in secs.items()):
        raise Failed(f"an instance was used for too long: {secs}")
    print(f"       seconds until the failed instance was dropped: {secs}")
    w.kill((leads + 2) % 3)
    follower.kill()
    follower.start()
    await_all({"dig, on a member that has started without a majority": finders["dig"]}, HOSTS[1:])
