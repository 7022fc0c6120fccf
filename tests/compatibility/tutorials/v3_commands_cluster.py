"""The cluster of the longest tutorial: keys, watches, leases, locks, snapshots; a member is removed and another one added."""

import re

from lib import HEX, Failed, Machine, Result, contains, eventually, expect, expect_status, flat, retry, row

IDS = {"machine-3": "ad95b4df960b7def", "machine-4": "8a15b60d72acb219", "machine-5": "6d8e4e127db7ab6c"}
HOSTS = {"machine-3": "192.168.175.131", "machine-4": "192.168.175.132", "machine-5": "192.168.175.148"}
COLUMNS = ["ENDPOINT", "ID", "VERSION", "DB SIZE", "IS LEADER", "IS LEARNER", "RAFT TERM", "RAFT INDEX", "RAFT APPLIED INDEX", "ERRORS"]
SERVE = ("nohup etcd --data-dir=data.etcd --name ${THIS_NAME} --initial-advertise-peer-urls http://${THIS_IP}:2380 "
         "--listen-peer-urls http://${THIS_IP}:2380 --advertise-client-urls http://${THIS_IP}:2379 --listen-client-urls http://0.0.0.0:2379 "
         "--initial-cluster ${CLUSTER} --initial-cluster-state ${CLUSTER_STATE} --initial-cluster-token ${TOKEN} &")
VARIABLES = ("TOKEN=token-01 CLUSTER_STATE=new NAME_1=machine-3 NAME_2=machine-4 NAME_3=machine-5 HOST_1=192.168.175.131 "
             "HOST_2=192.168.175.132 HOST_3=192.168.175.148 CLUSTER=${NAME_1}=http://${HOST_1}:2380,${NAME_2}=http://${HOST_2}:2380,"
             "${NAME_3}=http://${HOST_3}:2380")
# Matches the rest of the output, which is a help text.
USAGE = {"...": "(?s:.*)"}
# At the end of a command line, this lets the test continue without waiting for the command.
AND = {" &": ""}
PROMPTS = "compares:\nsuccess requests (get, put, delete):\nfailure requests (get, put, delete):\n"
ALL = "ENDPOINTS=$HOST_1:2379,$HOST_2:2379,$HOST_3:2379"
RESTORING = "Deprecated: Use `etcdutl snapshot restore` instead."
# The document's dashes are typographic ones.
MEANT = {"-–prefix": "--prefix", "–prefix": "--prefix"}


def plain(result):
    """Removes log lines from a command's output."""
    return Result(result.command, result.stdout, re.sub(r"(?m)^(\{|\d{4}-\d\d-\d\dT).*\n", "", result.stderr), result.status)


def serve(machine, number):
    expect(machine.sh("THIS_NAME=${NAME_i} THIS_IP=${HOST_i}", {"_i": f"_{number}"}), "")
    return machine.start(SERVE, AND)


def start():
    """Three machines with a member on each."""
    machines = [Machine(address, name=name) for name, address in HOSTS.items()]
    for machine in machines:
        machine.check("ln -s /run/programs/etcd* /usr/bin")
    with row(35):
        for machine in machines:
            expect(machine.sh(VARIABLES), "")
    with row(36):
        servers = [serve(machine, number) for number, machine in enumerate(machines, 1)]
        for server, member in zip(servers, IDS.values()):
            contains(server.wait_for("ready to serve client requests"), f'"local-member-id":"{member}","cluster-id":"7e6769581016e8e2"')
    return machines, servers


def use(machines, servers):
    """Runs the tutorial's commands for the cluster on the first machine."""
    first = machines[0]
    with row(38):
        for command in ("export ETCDCTL_API=3", ALL):
            expect(first.sh(command), "")
        retry(lambda: expect_members(first.sh("etcdctl --write-out=table --endpoints=$ENDPOINTS member list"), IDS))
    keys(first)
    changes(first)
    watches(first, machines)
    leases(first)
    locks(first)
    status(first)
    restore(Machine("10.0.0.1", "10.0.0.2", "10.0.0.3", name="hosts"))
    by_id(first)
    removed(first, machines[2], servers[2])
    added(first, machines[2])


def expect_members(result, members):
    # In the order of the numbers: the ID of a member that was added may have fewer digits.
    lines = [f"{member}, started, {name}, http://{HOSTS[name]}:2380, http://{HOSTS[name]}:2379, false"
             for name, member in sorted(members.items(), key=lambda each: int(each[1], 16))]
    expect(flat(plain(result)), "\n".join(["ID, STATUS, NAME, PEER ADDRS, CLIENT ADDRS, IS LEARNER", *lines]))


def keys(first):
    with row(39):
        expect(first.sh('etcdctl --endpoints=$ENDPOINTS put foo "Hello World!"'), "OK")
    with row("40a"):
        expect(first.sh("etcdctl --endpoints=$ENDPOINTS get foo"), "foo\nHello World!")
    with row("40b"):
        expect(first.sh('etcdctl --endpoints=$ENDPOINTS --write-out="json" get foo'), '{"header":{"cluster_id":9108364598328092898,'
               '"member_id":MEMBER,"revision":2,"raft_term":TERM},"kvs":[{"key":"Zm9v","create_revision":2,"mod_revision":2,"version":1,'
               '"value":"SGVsbG8gV29ybGQh"}],"count":1}', {"MEMBER": r"\d+", "TERM": r"\d+"})
    first.check("for key in a b c; do etcdctl put $key of-$key; done")
    with row(41):
        # The comment in the text says that c is among them.
        expect(first.sh("etcdctl get a c"), "a\nof-a\nb\nof-b")
    with row("42a"):
        expect(first.sh('etcdctl get --from-key ""'), "a\nof-a\nb\nof-b\nc\nof-c\nfoo\nHello World!")
    with row("42b"):
        expect(first.sh("etcdctl get --from-key c"), "c\nof-c\nfoo\nHello World!")
    with row(43):
        expect(first.sh("etcdctl get --prefix --rev=4 foo"), "foo\nHello World!")
    with row("44a"):
        for number in "123":
            expect(first.sh(f"etcdctl --endpoints=$ENDPOINTS put web{number} value{number}"), "OK")
    with row("44b"):
        command = "etcdctl --endpoints=$ENDPOINTS get web -–prefix"
        expect(first.sh(command), "Error: unknown shorthand flag: 'â' in -–prefix\n...", USAGE, status=1)
        expect(first.sh(command, MEANT), "web1\nvalue1\nweb2\nvalue2\nweb3\nvalue3")
    with row("44c"):
        # A range that ends before it begins.
        expect(first.sh("etcdctl get –prefix /"), "")
        first.check("etcdctl put /a of-a")
        expect(first.sh("etcdctl get –prefix /", MEANT), "/a\nof-a")


def changes(first):
    with row("45a"):
        expect(first.sh("etcdctl --endpoints=$ENDPOINTS put key myvalue"), "OK")
        expect(first.sh("etcdctl --endpoints=$ENDPOINTS del key"), "1")
    with row("45b"):
        for number in "12":
            expect(first.sh(f"etcdctl --endpoints=$ENDPOINTS put k{number} value{number}"), "OK")
        command = "etcdctl --endpoints=$ENDPOINTS del k -–prefix"
        expect(first.sh(command), "Error: unknown shorthand flag: 'â' in -–prefix\n...", USAGE, status=1)
        expect(first.sh(command, MEANT), "2")
    with row("45c"):
        # Ends after two seconds, in which it could be interrupted.
        unwanted = first.start("etcdctl del –prefix /")
    with row(46):
        expect(first.sh("etcdctl --endpoints=$ENDPOINTS put user1 bad"), "OK")
        expect(first.sh("etcdctl --endpoints=$ENDPOINTS txn --interactive", stdin='value("user1") = "bad"\n\ndel user1\n\nput user1 good\n\n'),
               PROMPTS + "SUCCESS\n\n1")
    with row("45c"):
        expect(unwanted.wait(), "0")
        expect(first.sh("etcdctl del –prefix /", MEANT), "1")


def watches(first, machines):
    def watch(command, *puts):
        watcher = first.start(command)
        metrics = "; ".join(f"curl http://{machine.addresses[0]}:2379/metrics" for machine in machines)
        eventually("the key is watched", lambda: "\netcd_debugging_mvcc_watcher_total 1\n" in first.check(metrics))
        said = ""
        for key, value in puts:
            expect(first.sh(f"etcdctl --endpoints=$ENDPOINTS put {key} {value}"), "OK")
            said += f"PUT\n{key}\n{value}\n"
            watcher.wait_for(said)
        watcher.stop()
        eventually("the watch is over", lambda: "\netcd_debugging_mvcc_watcher_total 1\n" not in first.check(metrics))
    with row("47a"):
        watch("etcdctl --endpoints=$ENDPOINTS watch stock1", ("stock1", "1000"))
    with row("47b"):
        watch("etcdctl --endpoints=$ENDPOINTS watch stock --prefix", ("stock1", "10"), ("stock2", "20"))


def leases(first):
    shown = "2be7547fbc6a5afa"
    with row(48):
        lease = expect(first.sh("etcdctl --endpoints=$ENDPOINTS lease grant 300"), f"lease {shown} granted with TTL(300s)",
                       {shown: "[0-9a-f]{16}"})
    with row("49a"):
        expect(first.sh(f"etcdctl --endpoints=$ENDPOINTS put sample value --lease={shown}", lease), "OK")
        expect(first.sh("etcdctl --endpoints=$ENDPOINTS get sample"), "sample\nvalue")
    with row("49b"):
        renewals = first.start(f"etcdctl --endpoints=$ENDPOINTS lease keep-alive {shown}", lease)
        renewals.wait_for(f"lease {lease[shown]} keepalived with TTL(300)")
        renewals.stop()
    with row("49c"):
        expect(first.sh(f"etcdctl --endpoints=$ENDPOINTS lease revoke {shown}", lease), f"lease {lease[shown]} revoked")
        expect(first.sh("etcdctl --endpoints=$ENDPOINTS get sample"), "")


def locks(first):
    with row(50):
        holder = first.start("etcdctl --endpoints=$ENDPOINTS lock mutex1")
        holder.wait_for("mutex1/")
        waiter = first.start("etcdctl --endpoints=$ENDPOINTS lock mutex1")
        eventually("both want the lock", lambda: first.check("etcdctl get --prefix mutex1/ --keys-only").count("mutex1/") == 2)
        if waiter.text:
            raise Failed(f"the second has the lock: {waiter.text}")
        holder.stop()
        waiter.wait_for("mutex1/")
        waiter.stop()


def status(first):
    with row(51):
        expect_members(first.sh("etcdctl --write-out=table --endpoints=$ENDPOINTS member list"), IDS)
        expect_all(first, "etcdctl --write-out=table --endpoints=$ENDPOINTS endpoint status",
                   "etcdctl --write-out=table --endpoints=$ENDPOINTS endpoint health")
    with row(52):
        expect(first.sh("ENDPOINTS=$HOST_1:2379"), "")
        expect(plain(first.sh("etcdctl --endpoints=$ENDPOINTS snapshot save my.db")), "Snapshot saved at my.db")
        contains(first.sh("etcdctl --write-out=table --endpoints=$ENDPOINTS snapshot status my.db").stdout, "HASH")


def expect_all(first, status_command, health_command):
    expect_status(first.sh(status_command), COLUMNS, {f"{HOSTS[name]}:2379": member for name, member in IDS.items()})
    lines = [f"{address}:2379, true, {name}, " for name, address in HOSTS.items()]
    expect(flat(first.sh(health_command)), "\n".join(["ENDPOINT, HEALTH, TOOK, ERROR", *lines]), dict.fromkeys(HOSTS, r"[\d.]+\w+"),
           any_order=True)


def restore(hosts):
    """A new cluster of three, here on one machine with the addresses of three."""
    hosts.check("ln -s /run/programs/etcd* /usr/bin")
    addresses = {f"host{number}": address for number, address in enumerate(hosts.addresses, 1)}
    hosts.check("cat >>/etc/hosts", stdin="".join(f"{address} {name}\n" for name, address in addresses.items()))
    with row(57):
        expect(hosts.sh("ENDPOINT=192.168.175.131:2379"), "")
        expect(plain(hosts.sh("ETCDCTL_API=3 etcdctl --endpoints $ENDPOINT snapshot save snapshot.db")), "Snapshot saved at snapshot.db")
    with row(58):
        # The end of a snapshot file is its hash, which a database does not have.
        hosts.check("head -c -32 snapshot.db >db")
        expect(plain(hosts.sh("etcdctl snapshot restore db --data-dir of-db")),
               f"{RESTORING}\n\nError: snapshot missing hash but --skip-hash-check=false", status=1)
        expect(plain(hosts.sh("etcdctl snapshot restore db --data-dir with-db --skip-hash-check")), RESTORING)
    with row(59):
        for number in "123":
            expect(plain(hosts.sh("ETCDCTL_API=3 etcdctl snapshot restore snapshot.db --name mN --initial-cluster m1=http://host1:2380,"
                                  "m2=http://host2:2380,m3=http://host3:2380 --initial-cluster-token etcd-cluster-1 "
                                  "--initial-advertise-peer-urls http://hostN:2380", {"mN": f"m{number}", "hostN": f"host{number}"})), RESTORING)
        expect(hosts.sh("ls -d m*"), "m1.etcd\nm2.etcd\nm3.etcd")
    with row(60):
        command = ("etcd --name mN --listen-client-urls http://hostN:2379 --advertise-client-urls http://hostN:2379 "
                   "--listen-peer-urls http://hostN:2380 &")
        contains(hosts.sh(command, {"N": "1", **AND}).stderr, "expected IP in URL for binding (http://host1:2380)")
        servers = [hosts.start(command, {"mN": f"m{number}", "hostN": address, **AND}) for number, address in enumerate(hosts.addresses, 1)]
        for server in servers:
            server.wait_for("ready to serve client requests")
        expect(hosts.sh("etcdctl --endpoints 10.0.0.3:2379 get foo"), "foo\nHello World!")


def by_id(first):
    """Members are named by their IDs; the text has placeholders."""
    with row("61a"):
        expect(first.sh(ALL), "")
        expect_members(first.sh("etcdctl --endpoints=$ENDPOINTS --write-out=table member list"), IDS)
        expect_all(first, "etcdctl --endpoints=$ENDPOINTS --write-out=table endpoint status",
                   "etcdctl --endpoints=$ENDPOINTS --write-out=table endpoint health")
    member = IDS["machine-3"]
    with row("61b"):
        contains(first.sh("etcdctl member list").stdout, f"{member}, started, machine-3")
        command = "etcdctl member update memberID http://ip:2380"
        expect(first.sh(command), "Error: member ID is not provided", status=128)
        expect(first.sh(command, {"memberID": member, "http://ip": "--peer-urls=http://192.168.175.131"}),
               f"Member {member} updated in cluster 7e6769581016e8e2")
    with row("61c"):
        expect(first.sh("etcdctl member remove memberID"),
               'Error: bad member ID arg (strconv.ParseUint: parsing "memberID": invalid syntax), expecting ID in Hex', status=128)
        contains(first.sh("etcdctl member list").stdout, f"{member}, started, machine-3")
        contains(first.sh("ps -ef|grep etcd").stdout, "etcd --data-dir=data.etcd --name machine-3")


def removed(first, machine, server):
    with row(62):
        expect_members(first.sh("etcdctl --endpoints=$ENDPOINTS --write-out=table member list"), IDS)
        # Members are changed only after all have been connected for five seconds.
        retry(lambda: expect(first.sh("etcdctl --endpoints=$ENDPOINTS member remove 6d8e4e127db7ab6c"),
                                  "Member 6d8e4e127db7ab6c removed from cluster 7e6769581016e8e2"))
        server.wait()
        expect_members(first.sh("etcdctl --endpoints=$ENDPOINTS --write-out=table member list"), {n: IDS[n] for n in ("machine-3", "machine-4")})
    with row(63):
        again = machine.start(SERVE, AND).wait()
        for piece in ('"msg":"server error","error":"the member has been permanently removed from the cluster"',
                      '"msg":"data-dir used by this member must be removed"'):
            contains(again.stdout, piece)
        if again.status != 0:
            raise Failed(str(again))


def added(first, machine):
    shown = "6eb8fc8f1b2e6002"
    with row(64):
        expect(first.sh("ENDPOINTS=${HOST_1}:2379,${HOST_2}:2379"), "")
        found = retry(lambda: expect(first.sh("etcdctl --endpoints=$ENDPOINTS member add {NAME_3} --peer-urls=http://${HOST_3}:2380"), f"""
            Member {shown} added to cluster 7e6769581016e8e2

            ETCD_NAME="{{NAME_3}}"
            ETCD_INITIAL_CLUSTER="CLUSTER"
            ETCD_INITIAL_ADVERTISE_PEER_URLS="http://192.168.175.148:2380"
            ETCD_INITIAL_CLUSTER_STATE="existing"
            """, {shown: f" *{HEX}", '"CLUSTER"': '".*"'}))
        members = ["{NAME_3}=http://192.168.175.148:2380", "machine-4=http://192.168.175.132:2380", "machine-3=http://192.168.175.131:2380"]
        expect(Result("ETCD_INITIAL_CLUSTER", found['"CLUSTER"'].strip('"').replace(",", "\n"), "", 0), "\n".join(members), any_order=True)
    with row(65):
        machine.check("rm -rf /root/data.etcd")
        expect(machine.sh(VARIABLES, {"CLUSTER_STATE=new": "CLUSTER_STATE=existing"}), "")
        expect(machine.sh("THIS_NAME=${NAME_3}"), "")
        expect(machine.sh("THIS_IP=${HOST_3}"), "")
        machine.start(SERVE, AND).wait_for("ready to serve client requests")
        retry(lambda: expect_members(first.sh("etcdctl --endpoints=$ENDPOINTS --write-out=table member list"),
                                          {**IDS, "machine-5": found[shown].strip()}))
