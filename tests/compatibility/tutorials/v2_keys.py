"""Three members from a package; keys, directories and watches by the v2 client and by curl."""

from lib import Machine, eventually, expect, install, retry, row

MACHINES = {"master": "192.168.1.201", "node1": "192.168.56.3", "node2": "192.168.56.4"}
CONF = """\
#[Member]
#ETCD_CORS=""
ETCD_DATA_DIR="/var/lib/etcd/default.etcd"
#ETCD_WAL_DIR=""
ETCD_LISTEN_PEER_URLS="http://ADDRESS:2380"
ETCD_LISTEN_CLIENT_URLS="http://ADDRESS:2379,http://127.0.0.1:2379"
#ETCD_MAX_SNAPSHOTS="5"
#ETCD_MAX_WALS="5"
ETCD_NAME="NAME"
#ETCD_SNAPSHOT_COUNT="100000"
#ETCD_HEARTBEAT_INTERVAL="100"
#ETCD_ELECTION_TIMEOUT="1000"
#ETCD_QUOTA_BACKEND_BYTES="0"
#ETCD_MAX_REQUEST_BYTES="1572864"
#ETCD_GRPC_KEEPALIVE_MIN_TIME="5s"
#ETCD_GRPC_KEEPALIVE_INTERVAL="2h0m0s"
#ETCD_GRPC_KEEPALIVE_TIMEOUT="20s"
#
#[Clustering]
ETCD_INITIAL_ADVERTISE_PEER_URLS="http://ADDRESS:2380"
ETCD_ADVERTISE_CLIENT_URLS="http://ADDRESS:2379"
#ETCD_DISCOVERY=""
#ETCD_DISCOVERY_FALLBACK="proxy"
#ETCD_DISCOVERY_PROXY=""
#ETCD_DISCOVERY_SRV=""
ETCD_INITIAL_CLUSTER="master=http://192.168.1.201:2380,node1=http://192.168.56.3:2380,node2=http://192.168.56.4:2380"
ETCD_INITIAL_CLUSTER_TOKEN="etcd-cluster"
ETCD_INITIAL_CLUSTER_STATE="new"
#ETCD_STRICT_RECONFIG_CHECK="true"
#ETCD_ENABLE_V2="true"
"""


def run():
    machines = [Machine(address, name=name) for name, address in MACHINES.items()]
    master, node1, node2 = machines
    for machine in machines:
        install(machine)
    with row(5):
        for machine in machines:
            text = CONF.replace("NAME", machine.name, 1).replace("ADDRESS", MACHINES[machine.name])
            machine.write("/etc/etcd/etcd.conf", text)
            expect(machine.sh("cat /etc/etcd/etcd.conf"), text)
    with row(6):
        for service in [machine.unit("/usr/lib/systemd/system/etcd.service", wait=False) for machine in machines]:
            service.wait_ready()
    members(master)
    keys(master, node1, node2)
    directories(master)
    watch(master, node1, node2)
    by_curl(master)


def members(master):
    with row(7):
        def listed():
            master.lead("b4b07e4c725567ef")
            expect(master.sh("etcdctl member list"), """
                b4b07e4c725567ef: name=master peerURLs=http://192.168.1.201:2380 clientURLs=http://192.168.1.201:2379 isLeader=true
                de5365f8233167d3: name=node2 peerURLs=http://192.168.56.4:2380 clientURLs=http://192.168.56.4:2379 isLeader=false
                f6e21250ef798b6d: name=node1 peerURLs=http://192.168.56.3:2380 clientURLs=http://192.168.56.3:2379 isLeader=false""")
        retry(listed)


def keys(master, node1, node2):
    with row(8):
        expect(master.sh('etcdctl set hello "world"'), "world")
    with row(9):
        for machine in (node1, node2):
            expect(machine.sh("etcdctl get hello"), "world")
    with row(10):
        retry(lambda: expect(master.sh("etcdctl cluster-health"), """
            member b4b07e4c725567ef is healthy: got healthy result from http://192.168.1.201:2379
            member de5365f8233167d3 is healthy: got healthy result from http://192.168.56.4:2379
            member f6e21250ef798b6d is healthy: got healthy result from http://192.168.56.3:2379
            cluster is healthy"""))
    with row(11):
        retry(lambda: expect(node1.sh("curl http://192.168.56.3:2379/health"), '{"health":"true"}'))
    with row(12):
        expect(master.sh("etcdctl rm hello"), "PrevNode.Value: world")


def directories(master):
    with row(13):
        expect(master.sh("etcdctl mkdir testdir"), "")
    with row(14):
        expect(master.sh("etcdctl set testdir/test1 test1"), "test1")
        expect(master.sh("etcdctl set testdir/test2 test2"), "test2")
    with row(15):
        expect(master.sh("etcdctl ls testdir"), "/testdir/test2\n/testdir/test1", any_order=True)
    with row(16):
        expect(master.sh("etcdctl rmdir testdir"), "Error:  108: Directory not empty (/testdir) [N]", {"[N]": r"\[\d+\]"}, status=4)


def watch(master, node1, node2):
    with row(17):
        # In the tutorial's order of commands, row 12 has already deleted the key.
        expect(node1.sh('etcdctl update hello "shijie"'), "Error:  100: Key not found (/hello) [N]", {"[N]": r"\[\d+\]"}, status=4)
        expect(master.sh('etcdctl set hello "world"'), "world")
        watcher = master.start("etcdctl watch hello")
        # At whichever member the client has chosen.
        eventually("the key is watched", lambda: any("\netcd_debugging_store_watchers 1" in machine.check("curl http://127.0.0.1:2379/metrics")
                          for machine in (master, node1, node2)))
        expect(node1.sh('etcdctl update hello "shijie"'), "shijie")
        expect(watcher.wait(), "shijie")


def by_curl(master):
    index = {"INDEX": r"\d+"}
    with row(18):
        expect(master.sh('curl http://127.0.0.1:2379/v2/keys/message -XPUT -d value="Hello world"'),
               '{"action":"set","node":{"key":"/message","value":"Hello world","modifiedIndex":INDEX,"createdIndex":INDEX}}', index)
    with row(19):
        expect(master.sh("curl http://127.0.0.1:2379/v2/keys/message -XDELETE"),
               '{"action":"delete","node":{"key":"/message","modifiedIndex":NEXT,"createdIndex":INDEX},'
               '"prevNode":{"key":"/message","value":"Hello world","modifiedIndex":INDEX,"createdIndex":INDEX}}', {"NEXT": r"\d+", **index})
    with row(20):
        expect(master.sh("curl http://127.0.0.1:2379/v2/keys/message"),
               '{"errorCode":100,"message":"Key not found","cause":"/message","index":INDEX}', index)
    with row(21):
        # The response includes the old value only if there is one.
        expect(master.sh('curl http://127.0.0.1:2379/v2/keys/message -XPUT -d value="Hello etcd"'),
               '{"action":"set","node":{"key":"/message","value":"Hello etcd","modifiedIndex":INDEX,"createdIndex":INDEX}}', index)
        expect(master.sh('curl http://127.0.0.1:2379/v2/keys/message -XPUT -d value="Hello etcd"'),
               '{"action":"set","node":{"key":"/message","value":"Hello etcd","modifiedIndex":NEXT,"createdIndex":NEXT},'
               '"prevNode":{"key":"/message","value":"Hello etcd","modifiedIndex":INDEX,"createdIndex":INDEX}}', {"NEXT": r"\d+", **index})
