"""One member, then three (v3_commands_cluster.py), and nearly every command of the v3 client."""

import re

import internet
from v3_commands_cluster import AND, PROMPTS, USAGE, start, use
from lib import Failed, Machine, Result, contains, expect, retry, row

V2_COMMANDS = """backup cluster-health mk mkdir rm rmdir get ls set setdir update updatedir watch exec-watch member user role auth help"""
COMMANDS = """alarm disarm, alarm list, auth disable, auth enable, auth status, check datascale, check perf, compaction, defrag, del, elect,
    endpoint hashkv, endpoint health, endpoint status, get, lease grant, lease keep-alive, lease list, lease revoke,
    lease timetolive, lock, make-mirror, member add, member list, member promote, member remove, member update, move-leader, put,
    role add, role delete, role get, role grant-permission, role list, role revoke-permission, snapshot restore, snapshot save,
    snapshot status, txn, user add, user delete, user get, user grant-role, user list, user passwd, user revoke-role, version, watch"""
OPTIONS = """--cacert="" --cert="" --command-timeout=5s --debug[=false] --dial-timeout=2s --discovery-srv="" --discovery-srv-name=""
    --endpoints=[127.0.0.1:2379] --help[=false] --hex[=false] --insecure-discovery[=true] --insecure-skip-tls-verify[=false]
    --insecure-transport[=true] --keepalive-time=2s --keepalive-timeout=6s --key="" --password="" --user="" --write-out="simple" """
GET_OPTIONS = """--consistency="l" --count-only[=false] --from-key[=false] --help[=false] --keys-only[=false] --limit=0 --order=""
    --prefix[=false] --print-value-only[=false] --rev=0 --sort-by="" """
VERSION = {"N": r"3\.\d+\.\d+", "BUILD": r"[\d.]+ \(commit \S+\)"}
# Log messages, some with their fields.
LOG = """
"msg":"Running: "
"msg":"'data-dir' was empty; using default","data-dir":"default.etcd"
"msg":"configuring peer listeners"
"msg":"configuring client listeners"
"msg":"starting an etcd server"
"msg":"opened backend db"
"msg":"starting local member","local-member-id":"8e9e05c52164694d","cluster-id":"cdf818194e3a8c32"
"msg":"8e9e05c52164694d switched to configuration voters=()"
"msg":"8e9e05c52164694d became follower at term 0"
"msg":"newRaft 8e9e05c52164694d [peers: [], term: 0, commit: 0, applied: 0, lastindex: 0, lastterm: 0]"
"msg":"8e9e05c52164694d became follower at term 1"
"msg":"8e9e05c52164694d switched to configuration voters=(8e9e05c52164694d)"
"msg":"simple token is not cryptographically signed"
"msg":"kvstore restored"
"msg":"enabled backend quota with default value"
"msg":"starting etcd server"
"cluster-version":"to_be_decided"
"msg":"now serving peer/client/metrics"
"msg":"started as single-node; fast-forwarding election ticks"
"msg":"serving peer traffic"
"msg":"cmux::serve"
"msg":"added member"
"msg":"8e9e05c52164694d is starting a new election at term 1"
"msg":"8e9e05c52164694d became pre-candidate at term 1"
"msg":"8e9e05c52164694d received MsgPreVoteResp from 8e9e05c52164694d at term 1"
"msg":"8e9e05c52164694d became candidate at term 2"
"msg":"8e9e05c52164694d received MsgVoteResp from 8e9e05c52164694d at term 2"
"msg":"8e9e05c52164694d became leader at term 2"
"msg":"raft.node: 8e9e05c52164694d elected leader 8e9e05c52164694d at term 2"
"msg":"setting up initial cluster version using v2 API"
"msg":"set initial cluster version"
"msg":"enabled capabilities for version"
"msg":"cluster version is updated"
"msg":"published local member to cluster through raft"
"request-path":"/0/members/8e9e05c52164694d/attributes"
"publish-timeout":"7s"
"msg":"ready to serve client requests"
"msg":"serving client traffic insecurely; this is strongly discouraged!"
"msg":"notifying init daemon"
"msg":"successfully notified init daemon"
"""


def run():
    one = Machine("10.1.2.61", name="one")
    one.check("ln -s /run/programs/etcd* /usr/bin")
    revisions(one)
    download(one)
    first_start(one)
    by_http(one)
    usage_errors(one)
    machines, servers = start()
    parameters(one)
    use(machines, servers)
    settings(one)
    maintenance(one)
    with row(73):
        contains(machines[0].sh("curl http://192.168.175.131:2379/metrics").stdout, "\netcd_server_has_leader 1\n")


def served(machine, command, names=None):
    """Starts a server and waits until it is ready."""
    server = machine.start(command, names)
    server.wait_for("ready to serve client requests")
    return server


def logged(machine, command, *said):
    """Starts a server, checks that its log contains the given strings, and stops it."""
    server = served(machine, command)
    for each in said:
        contains(server.text, each)
    server.stop()


def revisions(one):
    """Tests transactions and key versions. Creates the key at the revision that the tutorial uses."""
    server = served(one, "etcd")
    one.check("for i in $(seq 2 46); do etcdctl put filler $i; done; etcdctl put key 47")
    with row(9):
        for compare, outcome in (('create("key") = "47"', "SUCCESS\n\nkey\n47"), ('mod("key") < "47"', "FAILURE\n\nfiller\n46")):
            expect(one.sh("etcdctl txn -i", stdin=f"{compare}\n\nget key\n\nget filler\n\n"), PROMPTS + outcome)
    with row(10):
        expect(one.sh("etcdctl get key -w josn"), "Error: unsupported output format", status=4)
        expect(one.sh("etcdctl get key -w json"), '{"header":{"cluster_id":14841639068965178418,"member_id":10276657743932975437,'
               '"revision":47,"raft_term":2},"kvs":[{"key":"a2V5","create_revision":47,"mod_revision":47,"version":1,"value":"NDc="}],"count":1}')
        expect(one.sh("etcdctl get key --rev=47"), "key\n47")
    server.stop()
    with row(11):
        contains(server.text, '"heartbeat-interval":"100ms","election-timeout":"1s"')
        # A single member holds an election at each start.
        contains(served(one, "etcd").stop().stdout, "8e9e05c52164694d became leader at term 3")
    with row(20):
        for command in ("etcd --snapshot-count=5000", "ETCD_SNAPSHOT_COUNT=5000 etcd"):
            logged(one, command, '"snapshot-count":5000')


def download(one):
    world = Machine("192.0.2.1", name="world")
    internet.found(world, "github.com", [one])
    world.archive("3.5.1")
    releases = "/srv/etcd-io/etcd/releases/download/v3.5.1"
    world.check(f"mkdir -p {releases} && mv etcd-v3.5.1-linux-amd64.tar.gz {releases}")
    internet.run(world, "site", "/srv").wait_for("serving")
    one.check("echo 192.0.2.1 github.com >>/etc/hosts; rm /usr/bin/etcd*")
    with row(21):
        for command in ("mkdir /soft", "cd /soft"):
            expect(one.sh(command), "")
        contains(one.sh("wget https://github.com/etcd-io/etcd/releases/download/v3.5.1/etcd-v3.5.1-linux-amd64.tar.gz").stderr,
                 "‘etcd-v3.5.1-linux-amd64.tar.gz’ saved")
        for command in ("tar -zxf etcd-v3.5.1-linux-amd64.tar.gz", "mv etcd-v3.5.1-linux-amd64 etcd", "cd etcd", "mkdir bin",
                        "cp etcd* ./bin/", 'echo "export PATH=${PATH}:`pwd`/bin" >>/etc/profile', "source /etc/profile"):
            expect(one.sh(command), "")
        expect(one.sh("ls"), "README.md\nbin\ndocs\netcd\netcdctl\netcdutl")


def first_start(one):
    with row(22):
        server = one.start("nohup ./etcd &", AND)
        text = server.wait_for("successfully notified init daemon")
        server.wait_for("cluster version is updated")
        for piece in LOG.strip().splitlines():
            contains(server.text, piece)
    with row(23):
        for piece in ('"name":"default","data-dir":"default.etcd"', '"listen-peer-urls":["http://localhost:2380"]',
                      '"listen-client-urls":["http://localhost:2379"]', '"heartbeat-interval":"100ms","election-timeout":"1s"',
                      '"snapshot-count":10000'):
            contains(text, piece)
    server.stop()
    with row(24):
        expect(one.sh("etcd --endpoint http://10.199.205.229:2379"), "flag provided but not defined: -endpoint\n...", USAGE, status=2)


def by_http(one):
    """The v2 API at the document's address."""
    with row(25):
        contains(one.sh("etcd --listen-client-urls http://0.0.0.0:2379").stderr,
                 "--advertise-client-urls is required when --listen-client-urls is set explicitly")
        server = served(one, "etcd --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://10.1.2.61:2379 --enable-v2")
    with row(26):
        expect(one.sh("ETCDCTL_API=2 etcdctl --version"), "etcdctl version: N\nAPI version: 2", VERSION)
        expect(one.sh("ETCDCTL_API=3 etcdctl version"), "etcdctl version: N\nAPI version: 3.5", VERSION)
    with row(27):
        text = one.sh("ETCDCTL_API=2 etcdctl --help").stdout
        found = re.findall("(?m)^   ([a-z-]+)", text.partition("\nCOMMANDS:\n")[2].partition("\nGLOBAL OPTIONS:\n")[0])
        expect(Result("commands of v2", " ".join(found), "", 0), V2_COMMANDS)
    with row(28):
        retry(lambda: expect(one.sh("curl  http://10.1.2.61:2379/v2/members"), '{"members":[{"id":"8e9e05c52164694d","name":"default",'
                                  '"peerURLs":["http://localhost:2380"],"clientURLs":["http://10.1.2.61:2379"]}]}'))
    with row(29):
        expect(one.sh("curl http://10.1.2.61:2379/v2/keys"), '{"action":"get","node":{"dir":true}}')
    node = '"node":{"key":"/_test","value":"","modifiedIndex":INDEX,"createdIndex":INDEX}}'
    with row(30):
        expect(one.sh("curl -fs -X PUT http://10.1.2.61:2379/v2/keys/_test"), '{"action":"set",' + node, {"INDEX": r"\d+"})
    with row(31):
        expect(one.sh("curl -X GET http://10.1.2.61:2379/v2/keys/_test"), '{"action":"get",' + node, {"INDEX": r"\d+"})
    server.stop()


def usage_errors(one):
    """Help texts, and a client's command for the server."""
    with row(32):
        text = one.sh("./etcdctl --help").stdout
        for piece in ("COMMANDS:", "\n  help "):
            contains(text, piece)
        commands = " ".join(COMMANDS.split()).split(", ")
        usage = one.check("cd /soft/etcd; " + "; ".join(f"./etcdctl {command} --help" for command in commands))
        for command in commands:
            contains(usage, f"\n  etcdctl {command}")
        expect_options(OPTIONS, text + one.sh("./etcdctl options").stdout)
    with row(33):
        expect_options(GET_OPTIONS, one.sh("etcdctl get --help").stdout)
    with row(34):
        contains(one.sh('etcd get --from-key ""').stderr, '\\"get\\" is not a valid flag')


def expect_options(shown, text):
    """Checks that a help text lists these options with these defaults. Help texts omit empty defaults."""
    found = dict(re.findall(r"(?m)^ +(?:-\w, )?--([\w-]+).*?(?: \(default (.*)\))?$", text))
    for name, default in re.findall(r"--([\w-]+)\[?=(\S+)", shown):
        default = {'""': "", "0": "", "false]": "", "true]": "true"}.get(default, default)
        if found.get(name) != default:
            raise Failed(f"--{name}={default} is not in:\n{text}")


def parameters(one):
    with row(37):
        logged(one, "etcd --name one --heartbeat-interval=200 --election-timeout=2000",
               '"data-dir":"one.etcd"', '"heartbeat-interval":"200ms","election-timeout":"2s"')
        expect(one.sh("etcd --eletion-timeout=2000"), "flag provided but not defined: -eletion-timeout\n...", USAGE, status=2)


def settings(one):
    """Passes each flag that the tutorial describes to a server, and finds the setting in its log."""
    with row(66):
        expect(one.sh("etcd --snapshot-count"), "flag needs an argument: -snapshot-count\n...", USAGE, status=2)
    with row(67):
        logged(one, "etcd --auto-compaction-retention=1", '"auto-compaction-mode":"periodic","auto-compaction-retention":"1h0m0s"')
    with row(68):
        logged(one, "etcd --auto-compaction-mode=revision --auto-compaction-retention=1000",
               '"auto-compaction-mode":"revision","auto-compaction-retention":"1µs"')
    with row(69):
        for given, meant in (("72h", "72h0m0s"), ("30m", "30m0s"), ("10h", "10h0m0s")):
            logged(one, f"etcd --auto-compaction-mode=periodic --auto-compaction-retention={given}",
                   f'"auto-compaction-mode":"periodic","auto-compaction-retention":"{meant}"')


def maintenance(one):
    """A full database, and how to free space."""
    with row(70):
        server = served(one, "etcd --quota-backend-bytes=$((16*1024*1024))")
        full = one.run("for i in $(seq 20); do head -c 1000000 /dev/zero | tr '\\0' x | /soft/etcd/etcdctl put big$i || break; done")
        contains(full.stderr, "Error: etcdserver: mvcc: database space exceeded")
        contains(one.sh("etcdctl alarm list").stdout, "alarm:NOSPACE")
        expect(one.sh("etcdctl get big1 --keys-only"), "big1")
        expect(one.sh("etcdctl del big1"), "1")
    with row(71):
        expect(one.sh("etcdctl defrag"), "Finished defragmenting etcd member[127.0.0.1:2379]", {"TIME": r"[\d.]+\w+"})
    server.stop()
    with row(72):
        contains(one.sh("etcdctl defrag --data-dir <path-to-etcd-data-dir>", {"<path-to-etcd-data-dir>": "default.etcd"}).stderr,
                 "finished defragmenting directory")
