"""A simulated worker node: reports its pods as running without starting containers."""

import threading
import time

from api import BROKEN, Api, Object, ApiError, until_served

LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"


def now() -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime())


def condition(kind: str) -> Object:
    return {"type": kind, "status": "True", "reason": "Test", "message": "", "lastTransitionTime": now() + "Z"}


class Worker:
    """Joins the cluster, renews its lease as a kubelet does, and follows its pods with a watch."""

    def __init__(self, api: Api, name: str) -> None:
        self.api, self.name = api, name
        self.stopped = threading.Event()
        until_served(self.register)
        self.threads = [threading.Thread(target=self.renew, daemon=True), threading.Thread(target=self.follow, daemon=True)]
        for thread in self.threads:
            thread.start()

    def register(self) -> None:
        try:
            self.api.call("POST", "/api/v1/nodes", {"metadata": {"name": self.name}})
        except ApiError as error:
            if error.status != 409:
                raise
        capacity = {"cpu": "64", "memory": "256Gi", "pods": "500"}
        self.api.merge(f"/api/v1/nodes/{self.name}/status",
                       {"status": {"capacity": capacity, "allocatable": capacity, "conditions": [condition("Ready")]}})

    def renew(self) -> None:
        spec = lambda: {"holderIdentity": self.name, "leaseDurationSeconds": 40, "renewTime": now() + ".000000Z"}  # noqa: E731
        while not self.stopped.wait(2):
            try:
                self.api.merge(f"{LEASES}/{self.name}", {"spec": spec()})
            except ApiError as error:
                if error.status == 404:
                    self.api.call("POST", LEASES, {"metadata": {"name": self.name}, "spec": spec()})
            except BROKEN:
                # A kubelet tries again, too; the lease lasts longer than any restart here.
                pass

    def follow(self) -> None:
        while not self.stopped.is_set():
            try:
                pods = self.api.get("/api/v1/pods")
                for pod in pods["items"]:
                    self.reconcile(pod)
                for event in self.api.watch("/api/v1/pods", pods["metadata"]["resourceVersion"]):
                    if event["type"] in ("ADDED", "MODIFIED"):
                        self.reconcile(event["object"])
                    if event["type"] == "ERROR" or self.stopped.is_set():
                        break
            except (*BROKEN, ApiError):
                # List all pods again, as at the start.
                self.stopped.wait(0.1)

    def reconcile(self, pod: Object) -> None:
        where = f"/api/v1/namespaces/{pod['metadata']['namespace']}/pods/{pod['metadata']['name']}"
        if pod["spec"].get("nodeName") != self.name:
            return
        try:
            if "deletionTimestamp" in pod["metadata"]:
                self.api.call("DELETE", where, {"gracePeriodSeconds": 0, "preconditions": {"uid": pod["metadata"]["uid"]}})
            elif pod.get("status", {}).get("phase") != "Running":
                self.api.merge(f"{where}/status", {"status": running(pod)})
        except ApiError as error:
            # The pod was deleted, or replaced by one with the same name.
            if error.status not in (404, 409):
                raise

    def close(self) -> None:
        self.stopped.set()


def running(pod: Object) -> Object:
    return {
        "phase": "Running", "startTime": now() + "Z", "podIP": "10.1.0.1", "podIPs": [{"ip": "10.1.0.1"}],
        "conditions": [condition(kind) for kind in ("PodScheduled", "Initialized", "ContainersReady", "Ready")],
        "containerStatuses": [{"name": each["name"], "image": each["image"], "imageID": each["image"], "ready": True, "restartCount": 0,
                               "started": True, "state": {"running": {"startedAt": now() + "Z"}}} for each in pod["spec"]["containers"]],
    }
