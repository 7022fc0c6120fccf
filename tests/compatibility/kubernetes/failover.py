"""Kills each member in turn. Only the API server's calls on connections to the killed member may fail."""

import collections
import itertools
import re
import signal
import threading

from api import BROKEN, Api, ApiError
from harness import check, eventually
from kubelet import Kubelet
from load import MAPS
from plane import ControlPlane
from steady_state import total

CLIENTS = 6
# What gRPC itself reports if a connection breaks. A member never sends these texts.
BROKEN_CONNECTION = re.compile(r"code = Unavailable desc = (error reading from server|transport is closing|connection error|write tcp)")
# The log also has the errors of the controllers' requests, and those that the API server hides by a retry.
MEMBER_ERROR = re.compile(r"^.*(?:request timed out|leader changed|no leader|proposal dropped).*$", re.MULTILINE)


class Client(threading.Thread):
    """Creates, reads and deletes ConfigMaps without retries. Each of these requests reaches a member."""

    def __init__(self, api: Api, name: str) -> None:
        super().__init__(name=name, daemon=True)
        self.api = api
        self.stopped = threading.Event()
        self.answers = 0
        self.errors: list[str] = []

    def run(self) -> None:
        for number in itertools.count():
            name = f"{self.name}-{number}"
            requests = [("POST", MAPS, {"metadata": {"name": name}}), ("GET", f"{MAPS}/{name}", None), ("DELETE", f"{MAPS}/{name}", None)]
            for method, path, body in requests:
                try:
                    self.api.call(method, path, body)
                except (*BROKEN, ApiError) as error:
                    self.errors.append(f"{method} of {name}: {error}")
                    break
                self.answers += 1
            # The pause leaves CPU time for the member that starts.
            if self.stopped.wait(0.02):
                return


def kill_each_member(plane: ControlPlane) -> collections.Counter[str]:
    """Begins with the leader, and goes on with its successor. Returns the counts for the report."""
    counts: collections.Counter[str] = collections.Counter()
    remaining = list(plane.kubelets)
    while remaining:
        leader = eventually("a member leads", lambda: next(filter(leads, plane.kubelets), None))
        victim = leader if leader in remaining else remaining[0]
        remaining.remove(victim)
        clients = kill_and_restart(plane, victim)
        counts["killed leaders"] += victim is leader
        counts["requests answered during kills"] += sum(client.answers for client in clients)
        counts["failed with a killed member"] += sum(len(client.errors) for client in clients)
    return counts


def kill_and_restart(plane: ControlPlane, victim: Kubelet) -> list[Client]:
    """Kills one member under load and checks all errors. Returns the clients, which have ended."""
    name, address = victim.machine.name, victim.machine.addresses[0]
    log = plane.kubelets[0].pods["kube-apiserver"].process
    log_offset = len(log.text)
    to_survivors = {connection for connection in connections(plane) if connection[1] != f"{address}:2379"}
    check(to_survivors, f"the API server is connected to no member but {name}")
    pod = victim.pods["etcd"]
    clients = [Client(plane.api, f"failover-{name}-{number}") for number in range(CLIENTS)]
    try:
        for client in clients:
            client.start()
        await_answers(clients)
        # The lock keeps the member down until the others have served all clients.
        with victim.lock:
            starts = pod.starts
            pod.process.stop(signal.SIGKILL)
            await_answers(clients)
        eventually(f"{name} is back", lambda: pod.starts > starts and pod.ready)
        await_answers(clients)
    finally:
        for client in clients:
            client.stopped.set()
    for client in clients:
        client.join()

    # The error of a broken connection may name no address. It belongs to the killed member if all other connections are still open.
    closed = to_survivors - connections(plane)
    check(not closed, f"{name} was killed, and connections to other members were closed: {sorted(closed)}")
    errors = [error for client in clients for error in client.errors if not BROKEN_CONNECTION.search(error)]
    errors += [f"the API server logged: {line}" for line in MEMBER_ERROR.findall(log.text, log_offset)]
    check(not errors, "\n".join([f"{name} was killed, and there were {len(errors)} errors at other members:", *errors[:10]]))
    return clients


def await_answers(clients: list[Client]) -> None:
    """Waits until each client has had a write answered that began after this call."""
    goals = [(client, client.answers + 3) for client in clients]
    eventually("all clients are served", lambda: all(client.answers >= goal for client, goal in goals))


def leads(kubelet: Kubelet) -> bool:
    return total(kubelet.machine.check("curl --fail http://127.0.0.1:2381/metrics"), "etcd_server_is_leader") == 1


def connections(plane: ControlPlane) -> set[tuple[str, str]]:
    """The local and the remote address of each connection from the API server to a member."""
    sockets = plane.machines[0].check("ss --no-header --tcp --numeric --processes state established dport = :2379")
    return set(re.findall(r'(\S+) +(\S+) +users:\(\("kube-apiserver"', sockets))
