"""Three members from the release archive under systemd, whose unit gives each setting twice; a member is replaced. v2 client."""

from lib import HEX, Failed, Machine, add_member, contains, expect, member_id, retry, row

MEMBERS = {"cd-test-001.drcloud.com": "172.16.200.100", "cd-test-002.drcloud.com": "172.16.200.101",
           "cd-test-003.drcloud.com": "172.16.200.102"}
CONF = """\
[member]
ETCD_NAME=cd-test-001.drcloud.com
ETCD_DATA_DIR="/data/lib/etcd/"
ETCD_LISTEN_CLIENT_URLS="http://0.0.0.0:2379"
ETCD_ADVERTISE_CLIENT_URLS="http://0.0.0.0:2379"
ETCD_LISTEN_PEER_URLS="http://0.0.0.0:2380"
ETCD_INITIAL_ADVERTISE_PEER_URLS="http://172.16.200.100:2380"
[cluster]
ETCD_INITIAL_CLUSTER="cd-test-001.drcloud.com=http://172.16.200.100:2380,cd-test-002.drcloud.com=http://172.16.200.101:2380,cd-test-003.drcloud.com=http://172.16.200.102:2380"
ETCD_INITIAL_CLUSTER_STATE="new"
ETCD_INITIAL_CLUSTER_TOKEN="etcd-cluster"
"""
UNIT = "/usr/lib/systemd/system/etcd.service"
SERVICE = r"""[Unit]
Description=Etcd Server
After=network.target
After=network-online.target
Wants=network-online.target
[Service]
Type=notify
WorkingDirectory=/data/lib/etcd/
EnvironmentFile=-/etc/etcd/etcd.conf
User=etcd
ExecStart=/bin/bash -c "GOMAXPROCS=$(nproc) /usr/local/etcd/etcd --name=\"${ETCD_NAME}\" --data-dir=\"${ETCD_DATA_DIR}\" --listen-client-urls=\"${ETCD_LISTEN_CLIENT_URLS}\" --initial-advertise-peer-urls=\"${ETCD_INITIAL_ADVERTISE_PEER_URLS}\" --listen-peer-urls=\"${ETCD_LISTEN_PEER_URLS}\" --initial-cluster=\"${ETCD_INITIAL_CLUSTER}\" --advertise-client-urls=\"${ETCD_ADVERTISE_CLIENT_URLS}\" --initial-cluster-token=\"${ETCD_INITIAL_CLUSTER_TOKEN}\" --initial-cluster-state=\"${ETCD_INITIAL_CLUSTER_STATE}\""
Restart=on-failure
LimitNOFILE=65536
[Install]
WantedBy=multi-user.target
"""
# Like the tutorial's firewall, blocks all incoming traffic that is not explicitly allowed. This is part of the tutorial's machine and
# no fault, so it does not use tests/support/faults/firewall.
FIREWALL = """\
table inet filter {
  chain input {
    type filter hook input priority 0; policy drop;
    iif lo accept
    ct state established,related accept
  }
}
"""
FIREWALL_CMD = """#!/bin/sh
port=${2#--add-port=}
nft add rule inet filter input "${port#*/}" dport "${port%/*}" accept && echo success
"""


def run():
    machines = [Machine(address, name=name) for name, address in MEMBERS.items()]
    for machine in machines:
        install(machine)
    with row(10):
        for machine in machines:
            machine.write("/etc/etcd/etcd.conf", conf(machine.name, MEMBERS[machine.name], MEMBERS))
    tokens(machines[0])
    for machine in machines:
        service(machine)
    start(machines)
    replace(machines)
    health(machines)


def conf(name, address, cluster, advertise="0.0.0.0"):
    """The document's file, for another member or cluster."""
    members = ",".join(f"{each}=http://{where}:2380" for each, where in cluster.items())
    lines = []
    for line in CONF.splitlines():
        key = line.partition("=")[0]
        value = {"ETCD_NAME": name, "ETCD_ADVERTISE_CLIENT_URLS": f'"http://{advertise}:2379"', "ETCD_INITIAL_CLUSTER": f'"{members}"',
                 "ETCD_INITIAL_ADVERTISE_PEER_URLS": f'"http://{address}:2380"'}.get(key)
        lines.append(f"{key}={value}" if value else line)
    return "\n".join(lines) + "\n"


def install(machine):
    machine.archive("3.2.7")
    with row(3):
        machine.write("/etc/profile.d/go.sh", "export PATH=/usr/local/go/bin/:$PATH\n")
    with row(4):
        expect(machine.sh("tar xf etcd-v3.2.7-linux-amd64.tar.gz -C /usr/local/"), "")
    with row(5):
        expect(machine.sh("ln -sv /usr/local/etcd-v3.2.7-linux-amd64/ /usr/local/etcd"),
               "'/usr/local/etcd' -> '/usr/local/etcd-v3.2.7-linux-amd64/'")
    with row(6):
        machine.write("/etc/profile.d/etcd.sh", "export PATH=/usr/local/etcd/:$PATH\n")
        machine.login()
        expect(machine.sh("command -v etcd etcdctl"), "/usr/local/etcd/etcd\n/usr/local/etcd/etcdctl")
    with row(7):
        expect(machine.sh("useradd -r -s /sbin/nologin etcd"), "")
    with row(8):
        expect(machine.sh("mkdir /data/lib/etcd/ -p"), "")
        expect(machine.sh("chown -R etcd:etcd /data/lib/etcd"), "")


def service(machine):
    with row(12):
        machine.write(UNIT, SERVICE)
    machine.check("nft -f -", stdin=FIREWALL)
    machine.check("cat >/usr/local/bin/firewall-cmd && chmod +x /usr/local/bin/firewall-cmd", stdin=FIREWALL_CMD)
    with row(13):
        expect(machine.sh("firewall-cmd --zone=public --add-port=2379/tcp --permanent"), "success")
        expect(machine.sh("firewall-cmd --zone=public --add-port=2380/tcp --permanent"), "success")


def tokens(machine):
    """A different cluster token gives different IDs for the same configuration."""
    with row(11):
        for number, token in enumerate(("etcd-cluster", "another")):
            server = machine.start(f"etcd --data-dir /tmp/{token} --initial-cluster-token {token}")
            text = server.wait_for("ready to serve client requests")
            if ('"local-member-id":"8e9e05c52164694d","cluster-id":"cdf818194e3a8c32"' in text) != (number == 0):
                raise Failed(f"the IDs don't follow from the token {token}")
            server.stop()


def start(machines):
    """Starts the service on all machines. It is ready when the members have found each other."""
    with row(12):
        services = [machine.unit(UNIT, wait=False) for machine in machines]
        for each in services:
            each.wait_ready()
            # The unit gives it as a flag, too.
            contains(each.text, "recognized environment variable ETCD_NAME, but unused: shadowed by corresponding flag")


def again(machines, cluster, advertise):
    """Starts another cluster on the same machines. Its files differ only in names and addresses."""
    for machine in machines:
        machine.processes[-1].stop()
    for machine, (name, address), advertised in zip(machines, cluster.items(), advertise):
        machine.address(address)
        machine.check("rm -rf /data/lib/etcd/*")
        with row(10):
            machine.write("/etc/etcd/etcd.conf", conf(name, address, cluster, advertised))
    start(machines)


def replace(machines):
    cluster = {"etcd0": "192.168.2.55", "etcd1": "192.168.2.54", "etcd2": "192.168.2.56"}
    members = {name: member_id(f"http://{address}:2380", "etcd-cluster") for name, address in cluster.items()}
    first, _, last = machines
    again(machines, cluster, cluster.values())
    with row(14):
        retry(lambda: expect(first.sh("etcdctl member remove 1609b5a3a078c227", {"1609b5a3a078c227": members["etcd2"]}),
                                  f"Removed member {members['etcd2']} from cluster"))
        last.processes[-1].wait()
    del members["etcd2"]
    with row(15):
        new = add_member(first, "etcdctl member add etcd2 http://192.168.2.56:2380", """
            Added member named etcd2 with ID b7d510356ee2e68b to cluster

            ETCD_NAME="etcd2"
            ETCD_INITIAL_CLUSTER="etcd0=http://192.168.2.55:2380,etcd2=http://192.168.2.56:2380,etcd1=http://192.168.2.54:2380"
            ETCD_INITIAL_CLUSTER_STATE="existing"
            """, "b7d510356ee2e68b", members)
    with row(16):
        last.sh("rm -rf /data/lib/etcd/*")
    with row(17):
        with row(10):
            last.write("/etc/etcd/etcd.conf", conf("etcd2", "192.168.2.56", cluster, "192.168.2.56").replace('"new"', '"existing"'))
        last.unit(UNIT)
        retry(lambda: contains(first.sh("etcdctl cluster-health").stdout, f"member {new} is healthy"))


def health(machines):
    cluster = {"100": "172.16.200.100", "206": "172.16.200.206", "208": "172.16.200.208"}
    again(machines, cluster, ["0.0.0.0", "172.16.200.206", "172.16.200.208"])
    with row(18):
        retry(lambda: expect(machines[1].sh("curl http://172.16.200.206:2379/health"), '{"health": "true"}'))
    with row(19):
        retry(lambda: expect(machines[0].sh("etcdctl cluster-health"), """
            member 37460b828c8625a0 is healthy: got healthy result from http://0.0.0.0:2379
            member 52b98a730bb6d77c is healthy: got healthy result from http://172.16.200.208:2379
            member 7f453c22b9758161 is healthy: got healthy result from http://172.16.200.206:2379
            cluster is healthy""", {"37460b828c8625a0": HEX}, any_order=True))
