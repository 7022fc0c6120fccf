"""Faults of one member or one link that the cluster works around, or of which it tells its clients."""

from diagnosed import DiagnosedCluster
from faults import fault, put, repeating, with_slow_disk
from harness import check, encoded, eventually


def leader(c: DiagnosedCluster, member: int) -> str:
    return f"{int(c.status(member).get('leader', 0)):x}"


@fault
def leadership_moves_around_a_broken_link(c: DiagnosedCluster) -> None:
    c.start()
    lease, second = c.call(1, "lease/grant", TTL=600)["ID"], c.listed_id(2)
    c.block((3, 1))
    eventually("m2 leads", lambda: leader(c, 3) == second)
    put(c)
    check(c.call(3, "lease/keepalive", ID=lease)["result"]["TTL"] == "600", "the renewal at m3 fails")
    c.expect("link-broken", "m3 cannot connect to m1")
    c.unblock()


@fault
def watch_that_requires_a_leader_leaves_a_hanging_disk(c: DiagnosedCluster) -> None:
    millis = with_slow_disk(c)
    http = c.servers[3].http
    with http.connect(120) as connection, connection.makefile() as lines:
        http.send(connection, "v3/watch", {"create_request": {"key": encoded("quiet")}}, {"Grpc-Metadata-Hasleader": "true"})
        check(any("created" in line for line in lines), "there is no watch")
        millis.write_text("1000000")
        with repeating(lambda: put(c), 1):
            check(any("no leader" in line for line in lines), "the watch ends without its reason")
    c.call(3, "kv/range", key=encoded("k"), serializable=True)
    saved = c.attempt(*c.command("snapshot", "save", f"{c.folder}/left-behind.db", at=[3]))
    check(saved.returncode == 1 and "may be old" in saved.stderr, saved.stderr)
    c.etcdutl("snapshot", "restore", "left-behind.db", "--data-dir=restored")
    millis.unlink()
