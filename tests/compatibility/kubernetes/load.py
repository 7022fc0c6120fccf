"""Continuous writes, a watch that must see each of them exactly once, and paginated lists that must be consistent."""

import collections
import threading

from api import BROKEN, Api, Object, ApiError, until_served

MAPS = "/api/v1/namespaces/default/configmaps"
KINDS = {"ADDED": "created", "MODIFIED": "updated", "DELETED": "deleted"}
Change = tuple[str, str]


class Load:
    """Creates, updates and deletes uniquely named ConfigMaps, and watches them from the start."""

    def __init__(self, api: Api, name: str) -> None:
        self.api, self.name = api, name
        self.stopped = threading.Event()
        # Acknowledged changes with their revisions (a deletion has none), and changes with an unknown outcome.
        self.done: dict[Change, int | None] = {}
        self.unknown: set[Change] = set()
        self.seen: list[tuple[Change, int]] = []
        self.lists = 0
        since = until_served(lambda: api.get(MAPS))["metadata"]["resourceVersion"]
        self.last = int(since)
        self.watcher = threading.Thread(target=self.watch, daemon=True)
        self.writers = [threading.Thread(target=self.write, args=(number,), daemon=True) for number in range(2)]
        for thread in (self.watcher, *self.writers):
            thread.start()

    def write(self, writer: int) -> None:
        number = 0
        while not self.stopped.wait(0.01):
            number += 1
            name = f"load-{self.name}-{writer}-{number}"
            if self.change("created", name, "POST", MAPS, {"metadata": {"name": name}, "data": {"round": "1"}}):
                self.change("updated", name, "PUT", f"{MAPS}/{name}", {"metadata": {"name": name}, "data": {"round": "2"}})
                if number % 2:
                    self.change("deleted", name, "DELETE", f"{MAPS}/{name}")

    def change(self, kind: str, name: str, method: str, path: str, body: Object | None = None) -> bool:
        try:
            answer = self.api.call(method, path, body)
        except (*BROKEN, ApiError):
            self.unknown.add((kind, name))
            # Back off while a member is down.
            self.stopped.wait(0.1)
            return False
        self.done[kind, name] = int(answer["metadata"]["resourceVersion"]) if kind != "deleted" else None
        return True

    def watch(self) -> None:
        """Resumes the watch at the last revision whenever a request ends, as clients do."""
        while True:
            try:
                for event in self.api.watch(MAPS, str(self.last)):
                    if event["type"] == "ERROR":
                        raise ApiError(event["object"].get("code", 0), str(event))
                    about = event["object"]["metadata"]
                    self.last = int(about["resourceVersion"])
                    if event["type"] in KINDS and about["name"].startswith("load-"):
                        self.seen.append(((KINDS[event["type"]], about["name"]), self.last))
                    if event["type"] != "BOOKMARK" and about["name"] == "end":
                        return
            except BROKEN:
                self.stopped.wait(0.1)
            except ApiError as error:
                if error.status == 410:
                    self.lists += 1
                    return
                self.stopped.wait(0.1)

    def end(self) -> list[str]:
        """Stops the writers, waits until the watch has seen the last change, and returns the violations."""
        self.stopped.set()
        for thread in self.writers:
            thread.join()
        until_served(lambda: self.api.call("POST", MAPS, {"metadata": {"name": "end"}}))
        self.watcher.join(60)
        until_served(lambda: self.api.call("DELETE", f"{MAPS}/end"))
        if self.watcher.is_alive() or self.lists:
            return [f"the watch did not reach the end: {'its revision was compacted' if self.lists else 'it hangs'}"]
        return list(self.faults())

    def faults(self) -> collections.abc.Iterator[str]:
        times = collections.Counter(change for change, _ in self.seen)
        revisions = dict(self.seen)
        if [revision for _, revision in self.seen] != sorted({revision for _, revision in self.seen}):
            yield "the watch went back, or reported a revision twice"
        for change, count in times.items():
            if count > 1:
                yield f"{change} came {count} times"
            if change not in self.done and change not in self.unknown:
                yield f"{change} was never requested"
        for change, revision in self.done.items():
            if change not in times:
                yield f"{change} was acknowledged, and the watch did not see it"
            elif revision not in (None, revisions[change]):
                yield f"{change} was acknowledged with {revision} and seen with {revisions[change]}"


def fill(api: Api, count: int) -> None:
    """Creates permanent ConfigMaps, so that lists have many pages."""
    for number in range(count):
        api.call("POST", MAPS, {"metadata": {"name": f"page-{number:04}"}, "data": {"text": "x" * 500}})


def pages(api: Api, size: int, kept: int) -> int:
    """Reads a paginated list during writes and checks that it is a consistent snapshot. Returns the number of pages."""
    while True:
        try:
            return pages_once(api, size, kept)
        except ApiError as error:
            # On a busy machine, a compaction may happen between two pages. Clients then start over.
            if error.status != 410:
                raise


def pages_once(api: Api, size: int, kept: int) -> int:
    names: list[str] = []
    revisions, token, count = set(), "", 0
    while count == 0 or token:
        page = api.get(f"{MAPS}?limit={size}&continue={token}")
        names += [each["metadata"]["name"] for each in page["items"]]
        revisions.add(page["metadata"]["resourceVersion"])
        token, count = page["metadata"].get("continue", ""), count + 1
    assert len(revisions) == 1, f"pages from different revisions: {revisions}"
    whole = api.get(f"{MAPS}?resourceVersionMatch=Exact&resourceVersion={revisions.pop()}")
    expected = [each["metadata"]["name"] for each in whole["items"]]
    assert names == expected, f"{len(names)} in pages, {len(expected)} at once"
    assert sum(name.startswith("page-") for name in names) == kept, f"{len(names)} in the list, but permanent ones are missing"
    return count
