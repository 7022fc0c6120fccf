"""Checks the API server's log and metrics for storage problems during a period without restarts."""

import re
from types import TracebackType

from plane import ControlPlane
from process import Failed

# Errors about etcd from any component. Excludes requests that a restart interrupted, which may be logged seconds later.
STORAGE_ERROR = re.compile(r"^[EF]\d{4} (?!.*previous leader failure).*"
                     r"(etcd|storage|rpc error|watch chan|cacher|reflector|compact|[Tt]imeout|deadline)", re.M)


def total(metrics: str, pattern: str) -> float:
    """The sum of all series whose line begins with the pattern."""
    return sum(float(value) for value in re.findall(rf"^{pattern}.* (\S+)$", metrics, re.M))


class SteadyState:
    """Fails if the API server logs a storage error during the `with` block, or does not serve reads from its watch cache."""

    def __init__(self, plane: ControlPlane) -> None:
        self.plane = plane

    def counters(self) -> dict[str, float]:
        metrics = self.plane.api.metrics()
        return {
            # The API server has detected RequestWatchProgress: it serves lists from the cache once etcd confirms that it is current.
            "consistent reads from the cache": total(metrics, 'apiserver_watch_cache_consistent_read_total{fallback="false".*success="true"'),
            "progress notifications": total(metrics, "etcd_bookmark_(?:counts|total)"),
            "failed reads from the cache": total(metrics, 'apiserver_watch_cache_consistent_read_total{.*success="false"'),
            "reads that fell back to etcd": total(metrics, 'apiserver_watch_cache_consistent_read_total{fallback="true"'),
        }

    def __enter__(self) -> None:
        self.log = self.plane.kubelets[0].pods["kube-apiserver"].process
        self.log_offset = len(self.log.text)
        self.before = self.counters()

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        if error is not None:
            return
        logged = STORAGE_ERROR.search(self.log.text, self.log_offset)
        if logged:
            raise Failed(f"the API server logged: {self.log.text[logged.start():].partition(chr(10))[0]}")
        after = self.counters()
        grown = {name: after[name] - self.before[name] for name in after}
        for name, count in grown.items():
            expected = name in ("consistent reads from the cache", "progress notifications")
            if (count > 0) != expected:
                raise Failed(f"{name}: {count:.0f} more while nothing restarted")
