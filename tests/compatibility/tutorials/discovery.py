"""Members that find each other: under a URL of a cluster, in the public discovery service behind a proxy, and by DNS. v3 client."""

import re

import internet
from lib import Machine, Result, contains, expect, expect_status, retry, row

MACHINES = {"etcd1": "172.19.19.122", "etcd2": "172.19.19.123", "etcd3": "172.19.19.124"}
CONF = "/etc/etcd/conf.yml"
# The blank at the end of a line is in the document.
BY_URL = """\
name: NAME
initial-advertise-peer-urls: http://ADDRESS:2380
listen-peer-urls: http://ADDRESS:2380
listen-client-urls: http://ADDRESS:2379,http://127.0.0.1:2379 
advertise-client-urls: http://ADDRESS:2379,http://127.0.0.1:2379
"""
UUID = "0d8c6714-b4b1-4cc1-8ff4-d276f96d247f"
# Of the first member.
LOG = """
Loading server configuration from "/etc/etcd/conf.yml"
no data-dir provided, using default data-dir ./etcd2.etcd
listening for peers on http://172.19.19.123:2380
listening for client requests on 127.0.0.1:2379
found self 7421510307215dd2 in the cluster
found 1 peer(s), waiting for 1 more
"""
PROXY = "192.168.59.241"
TOKEN = "982846b900d7c377a7716564aae3d19e"
DNS = "/etc/etcd/conf-discovery-dns.yml"
BY_DNS = """\
name: NAME
discovery-srv: hi-etcd.com
initial-advertise-peer-urls: http://NAME.hi-etcd.com:2380
initial-cluster-token: etcd-cluster-1
initial-cluster-state: new
listen-client-urls: http://ADDRESS:2379,http://127.0.0.1:2379
listen-peer-urls: http://ADDRESS:2380
discovery-proxy: 
advertise-client-urls: http://NAME.hi-etcd.com:2379,http://127.0.0.1:2379
"""
# What systemctl does on a machine without a running systemd.
SYSTEMCTL = """#!/bin/sh
[ "$*" = "restart dnsmasq" ] && exec dnsmasq --user=root --conf-file=/etc/dnsmasq.conf
"""
COLUMNS = ["ENDPOINT", "ID", "VERSION", "DB SIZE", "IS LEADER", "RAFT TERM", "RAFT INDEX"]


def run():
    etcd1, etcd2, etcd3 = machines = [Machine(address, name=name) for name, address in MACHINES.items()]
    for machine in machines:
        machine.check("ln -s /run/programs/etcd* /usr/bin")
    by_url(etcd1, etcd2, etcd3)
    by_service(machines)
    by_dns(machines)


def conf(machine, text):
    return text.replace("NAME", machine.name).replace("ADDRESS", MACHINES[machine.name])


def start(machines, path):
    """Starts a member on each machine, and waits for it before starting the next. Returns the members."""
    servers = []
    for machine in machines:
        servers.append(machine.start(f"etcd --config-file={path}"))
        servers[-1].wait_for("found self")
    for server in servers:
        server.wait_for("ready to serve client requests")
    return servers


def stop(machines, servers):
    """Stops the members and deletes their data."""
    for server in servers:
        server.send(15)
    for machine, server in zip(machines, servers):
        server.wait()
        machine.check("rm -rf /root/*.etcd")


def listed(member, name, host):
    """A line of `member list`."""
    urls = ",".join(sorted([f"http://{host}:2379", "http://127.0.0.1:2379"]))
    return f"{member}, started, {name}, http://{host}:2380, {urls}\n"


def by_url(server, etcd2, etcd3):
    """A directory of any cluster with the v2 API, here of one member."""
    discovery = server.start(f"etcd --name discovery --listen-client-urls http://{MACHINES['etcd1']}:2379 "
                             f"--advertise-client-urls http://{MACHINES['etcd1']}:2379 --enable-v2")
    discovery.wait_for("ready to serve client requests")
    # So that the IDs are the document's.
    server.check("cat >/usr/local/bin/uuidgen && chmod +x /usr/local/bin/uuidgen", stdin=f"#!/bin/sh\necho {UUID}\n")
    with row(2):
        expect(server.sh("UUID=$(uuidgen)"), "")
        expect(server.sh("echo $UUID"), UUID)
    with row(3):
        expect(server.sh("curl -X PUT http://172.19.19.122:2379/v2/keys/discovery/${UUID}/_config/size -d value=2"),
               '{"action":"set","node":{"key":"/_etcd/discovery/0d8c6714-b4b1-4cc1-8ff4-d276f96d247f/_config/size","value":"2",'
               '"modifiedIndex":6,"createdIndex":6}}', {"6,": r"\d+,", "6}": r"\d+}"})
    with row(4):
        contains(server.sh(f"curl http://172.19.19.122:2379/v2/keys/discovery/{UUID}/_config/size").stdout, '"value":"2"')
    with row(5):
        for machine, scheme in ((etcd2, "https"), (etcd3, "http")):
            machine.write(CONF, conf(machine, BY_URL) + f"discovery: {scheme}://172.19.19.122:2379/v2/keys/discovery/{UUID}\n")
    with row(6):
        servers = start([etcd2, etcd3], CONF)
        for said in LOG.strip().splitlines():
            contains(servers[0].text, said)
    lines = [listed("68d21150076963a0", "etcd3", "172.19.19.124"), listed("7421510307215dd2", "etcd2", "172.19.19.123")]
    with row(7):
        retry(lambda: expect(etcd3.sh("etcdctl member list"), "".join(lines)))
    with row(8):
        expect(etcd3.sh("endpoints=172.19.19.124:2379,172.19.19.123:2379"), "")
        expect_status(etcd3.sh("etcdctl --endpoints=$endpoints endpoint status -w table"), COLUMNS,
                      {"172.19.19.124:2379": "68d21150076963a0", "172.19.19.123:2379": "7421510307215dd2"})
    stop([server, etcd2, etcd3], [discovery, *servers])


def by_service(machines):
    """Quorate runs the tutorial's discovery service. Only the proxy can resolve its name."""
    world = Machine(PROXY, name="world")
    internet.found(world, "discovery.etcd.io", machines)
    world.check("echo 127.0.0.1 discovery.etcd.io >>/etc/hosts")
    # A second name server, without records.
    world.check("dnsmasq --user=root --conf-file=/dev/null --no-resolv --no-hosts --local=/com/")
    world.start("/run/programs/etcd --enable-v2").wait_for("ready to serve client requests")
    world.start("/run/programs/etcd discovery start --listen-addr 0.0.0.0:443 --cert-file /run/site.pem --key-file /run/site.key")
    proxy = internet.run(world, "tunnel", "8888")
    proxy.wait_for("serving")
    etcd1, etcd2, etcd3 = machines
    with row(9):
        def token():
            expect(etcd1.sh("curl https://discovery.etcd.io/new?size=3", env={"https_proxy": f"http://{PROXY}:8888"}),
                   f"https://discovery.etcd.io/{TOKEN}", {TOKEN: "[0-9a-f]{32}"})
        retry(token)
    # The machine's shell keeps the variable, and etcdctl would obey it, as etcd's does.
    expect(etcd1.sh("unset https_proxy"), "")
    # So that the IDs are the document's.
    world.check(f"curl -X PUT http://127.0.0.1:2379/v2/keys/_etcd/registry/{TOKEN}/_config/size -d value=3")
    with row(10):
        for machine in machines:
            machine.write(CONF, conf(machine, BY_URL) +
                          f"discovery-proxy: http://{PROXY}:8888\ndiscovery: https://discovery.etcd.io/{TOKEN}\n")
    with row(11):
        servers = start(machines, CONF)
        contains(proxy.text, "CONNECT discovery.etcd.io:443")
        for said in ('discovery: using proxy "http://192.168.59.241:8888"', "found peer 72c1c6de2cd8a18d in the cluster",
                     "found peer 335a21e8bbfde639 in the cluster", "found self c5cd5d147247c226 in the cluster"):
            contains(servers[2].text, said)
    members = {"etcd3": "4ec2e078d2dd79af", "etcd1": "4f3cb37486cdc6d6", "etcd2": "558b1d86dce97a96"}
    with row(12):
        lines = [listed(member, name, MACHINES[name]) for name, member in members.items()]
        retry(lambda: expect(etcd3.sh("etcdctl member list"), "".join(lines), any_order=True))
    with row(13):
        expect(etcd3.sh("endpoints=172.19.19.122:2379,172.19.19.124:2379,172.19.19.123:2379"), "")
        expect_status(etcd3.sh("etcdctl --endpoints=$endpoints  endpoint status -w table"), COLUMNS,
                      {f"{MACHINES[name]}:2379": members[name] for name in ("etcd1", "etcd3", "etcd2")})
    stop(machines, servers)


def by_dns(machines):
    etcd1, etcd2, etcd3 = machines
    with row(14):
        for machine in machines:
            text = f"search 8.8.8.8\nnameserver 172.19.19.124\nnameserver {PROXY}\n"
            machine.write("/etc/resolv.conf", text)
            expect(machine.sh("cat /etc/resolv.conf"), text)
    names(etcd3)
    with row(23):
        for machine in machines:
            machine.write(DNS, conf(machine, BY_DNS))
    with row(24):
        servers = [machine.start(f"etcd --config-file={DNS}") for machine in machines]
        for server in servers:
            server.wait_for("ready to serve client requests")
    members = {"etcd3": "5ee0e04e205fa694", "etcd2": "9a99a7e8e3abdf6a", "etcd1": "efb48b68f151a3b7"}
    with row(25):
        lines = [listed(member, name, f"{name}.hi-etcd.com") for name, member in members.items()]
        retry(lambda: expect(etcd1.sh("etcdctl member list"), "".join(lines)))
    with row(26):
        expect(etcd1.sh("endpoints=etcd1.hi-etcd.com:2379,etcd2.hi-etcd.com:2379,etcd3.hi-etcd.com:2379"), "")
        expect_status(etcd1.sh("etcdctl --endpoints=$endpoints  endpoint status -w table"), COLUMNS,
                      {f"{name}.hi-etcd.com:2379": members[name] for name in MACHINES})


def names(server):
    """Sets up the name server and checks its responses."""
    hosts = "\n".join(f"{MACHINES[name]} {name}.hi-etcd.com" for name in ("etcd3", "etcd2", "etcd1"))

    def records(service, port):
        return "".join(f"srv-host=_{service}._tcp.hi-etcd.com,{name}.hi-etcd.com,{port},0,100\n" for name in MACHINES)
    with row(15):
        server.write("/etc/dnsmasq.conf", records("etcd-server", 2380))
    with row(16):
        server.write("/etc/dnsmasq.conf", records("etcd-server", 2380) + records("etcd-client", 2379))
    with row(17):
        server.write("/etc/hosts", f"127.0.0.1 localhost\n{hosts}\n")
        contains(server.sh("cat /etc/hosts").stdout, hosts)
    server.check("cat >/usr/local/bin/systemctl && chmod +x /usr/local/bin/systemctl", stdin=SYSTEMCTL)
    with row(18):
        expect(server.sh("systemctl restart dnsmasq"), "")
        expect(server.sh("yum install bind-utils -y"), "/usr/bin/dig")
    for number, service, port in ((19, "etcd-server", 2380), (20, "etcd-client", 2379)):
        with row(number):
            answer(server, f"SRV _{service}._tcp.hi-etcd.com", "\n".join(
                f"_{service}._tcp.hi-etcd.com. 0 IN SRV 0 100 {port} {name}.hi-etcd.com." for name in MACHINES))
    with row(22):
        answer(server, "etcd1.hi-etcd.com etcd2.hi-etcd.com etcd3.hi-etcd.com", "\n".join(
            f"{name}.hi-etcd.com. 0 IN A {address}" for name, address in MACHINES.items()))


def answer(machine, question, shown):
    """The output of dig, with one space between the fields."""
    result = machine.sh(f"dig +noall +answer {question}")
    expect(Result(result.command, re.sub("[ \t]+", " ", result.stdout), result.stderr, result.status), shown, any_order=True)
