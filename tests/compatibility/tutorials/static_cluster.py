"""A static cluster of three; a member is removed, added again and started with an empty directory. v2 client."""

from lib import Machine, add_member, contains, expect, install, retry, row

MACHINES = {"etcd1": "192.168.2.210", "etcd2": "192.168.2.211", "etcd3": "192.168.2.212"}
CONF = "/opt/etcd/config/etcd.conf"
TEXT = """\
ETCD_NAME=NAME
ETCD_DATA_DIR="/var/lib/etcd/NAME"
ETCD_LISTEN_PEER_URLS="http://ADDRESS:2380"
ETCD_LISTEN_CLIENT_URLS="http://ADDRESS:2379,http://ADDRESS:4001"
ETCD_INITIAL_ADVERTISE_PEER_URLS="http://ADDRESS:2380"
ETCD_INITIAL_CLUSTER="etcd1=http://192.168.2.210:2380,etcd2=http://192.168.2.211:2380,etcd3=http://192.168.2.212:2380"
ETCD_INITIAL_CLUSTER_STATE="new"
ETCD_INITIAL_CLUSTER_TOKEN="hilinux-etcd-cluster"
ETCD_ADVERTISE_CLIENT_URLS="http://ADDRESS:2379,http://ADDRESS:4001"
"""
UNIT = "/usr/lib/systemd/system/etcd.service"
LIST = 'etcdctl --endpoints "http://192.168.2.210:2379" member list'


def conf(machine):
    return TEXT.replace("NAME=NAME", f"NAME={machine.name}").replace("/NAME", f"/{machine.name}").replace("ADDRESS", MACHINES[machine.name])


def started(name, member, leads=False):
    """A member's line in `member list`."""
    address = MACHINES[name]
    return (f"{member}: name={name} peerURLs=http://{address}:2380 clientURLs=http://{address}:2379,http://{address}:4001 "
            f"isLeader={str(leads).lower()}")


def run():
    machines = [Machine(address, name=name) for name, address in MACHINES.items()]
    for machine in machines:
        install(machine, CONF)
    with row(2):
        for machine in machines:
            machine.write(CONF, conf(machine))
    settings(machines[0])
    with row(5):
        services = [machine.unit(UNIT, wait=False) for machine in machines]
        for service in services:
            service.wait_ready()
    members(machines[0])
    removed(machines[0], services[0])
    added(machines[0])


def settings(machine):
    """Checks the documented names, defaults and precedence of parameters, on a server outside the cluster."""
    def logged(command, *said):
        server = machine.start(command)
        text = server.wait_for("ready to serve client requests")
        for each in said:
            contains(text, each)
        server.stop()
    with row(3):
        logged("ETCD_SNAPSHOT_COUNTER=5000 ETCD_NAME=one etcd --name two", "unrecognized environment variable", '"name":"two"')
    with row(4):
        logged("etcd", '"name":"default","data-dir":"default.etcd"', '"heartbeat-interval":"100ms","election-timeout":"1s"',
               '"local-member-id":"8e9e05c52164694d","cluster-id":"cdf818194e3a8c32"')
        # The --initial flags apply only to the first start.
        logged("etcd --initial-cluster-token=another --initial-cluster=default=http://localhost:2380",
               '"cluster-id":"cdf818194e3a8c32","local-member-id":"8e9e05c52164694d"')
        expect(machine.sh("etcd --eletion-timeout 1000"), "flag provided but not defined: -eletion-timeout\nUsage",
               {"Usage": "(?s:Usage.*)"}, status=2)


def members(machine):
    def listed():
        machine.lead("a3ba19408fd4c829")
        expect(machine.sh(LIST), "\n".join([started("etcd3", "a3ba19408fd4c829", True), started("etcd1", "a8589aa8629b731b"),
                                            started("etcd2", "e4a3e95f72ced4a7")]))
    with row(6):
        retry(listed)
    with row(7):
        expect(machine.sh("etcdctl member list"), """
            Error:  client: etcd cluster is unavailable or misconfigured; error #0: dial tcp 127.0.0.1:4001: getsockopt: connection refused
            ; error #1: dial tcp 127.0.0.1:2379: getsockopt: connection refused

            error #0: dial tcp 127.0.0.1:4001: getsockopt: connection refused
            error #1: dial tcp 127.0.0.1:2379: getsockopt: connection refused
            """, {"4001": "4001|2379", "2379": "4001|2379"}, status=2)
    with row(8):
        retry(lambda: expect(machine.sh('etcdctl --endpoints "http://192.168.2.210:2379"  cluster-health'), """
            member a3ba19408fd4c829 is healthy: got healthy result from http://192.168.2.212:2379
            member a8589aa8629b731b is healthy: got healthy result from http://192.168.2.210:2379
            member e4a3e95f72ced4a7 is healthy: got healthy result from http://192.168.2.211:2379
            cluster is healthy"""))
    with row(9):
        retry(listed)


def removed(machine, service):
    with row(10):
        expect(machine.sh('etcdctl --endpoints "http://192.168.2.210:2379" member update a8589aa8629b731b http://192.168.2.210:2380'),
               "Updated member with ID a8589aa8629b731b in cluster")
    with row(11):
        # Members are changed only after all have been connected for five seconds.
        retry(lambda: expect(machine.sh('etcdctl --endpoints "http://192.168.2.210:2379" member remove a8589aa8629b731b'),
                                  "Removed member a8589aa8629b731b from cluster"))
        service.wait()

    def listed():
        machine.lead("e4a3e95f72ced4a7")
        expect(machine.sh('etcdctl --endpoints "http://192.168.2.211:2379" member list'),
               started("etcd3", "a3ba19408fd4c829") + "\n" + started("etcd2", "e4a3e95f72ced4a7", True))
    with row(12):
        retry(listed)


def added(machine):
    """The new member's ID depends on the second in which it is added, and with it the order of all lists."""
    members = {"etcd3": "a3ba19408fd4c829", "etcd2": "e4a3e95f72ced4a7"}
    with row(13):
        new = add_member(machine, 'etcdctl --endpoints "http://192.168.2.211:2379" member add etcd1 http://192.168.2.210:2380', """
            Added member named etcd1 with ID baab0aae8b58c802 to cluster

            ETCD_NAME="etcd1"
            ETCD_INITIAL_CLUSTER="etcd3=http://192.168.2.212:2380,etcd1=http://192.168.2.210:2380,etcd2=http://192.168.2.211:2380"
            ETCD_INITIAL_CLUSTER_STATE="existing"
            """, "baab0aae8b58c802", members)
    members["etcd1"] = new
    names = sorted(members, key=lambda name: int(members[name], 16))
    with row(14):
        lines = {name: started(name, member, leads=name == "etcd2") for name, member in members.items()}
        lines["etcd1"] = f"{new}[unstarted]: peerURLs=http://192.168.2.210:2380"
        retry(lambda: expect(machine.sh('etcdctl --endpoints "http://192.168.2.211:2379" member list'),
                                  "\n".join(lines[name] for name in names)))
    with row(15):
        machine.sh("rm -rf /var/lib/etcd/etcd1")
    with row(16):
        # As the tutorial says, the log reports mismatched IDs if the file still has `new`.
        retry(lambda: contains(machine.unit(UNIT, wait=False).wait().stdout, "ID mismatch"))
        machine.check("rm -rf /var/lib/etcd/etcd1")
        machine.write(CONF, conf(machine).replace('STATE="new"', 'STATE="existing"'))
    with row(17):
        machine.unit(UNIT)
        lines["etcd1"] = started("etcd1", new)
        retry(lambda: expect(machine.sh(LIST), "\n".join(lines[name] for name in names)))
