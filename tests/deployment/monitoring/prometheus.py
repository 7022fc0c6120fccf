"""Starts and queries a Prometheus server."""

import json
import math
import pathlib
import re
import subprocess
import urllib.parse
import urllib.request

from harness import Failed, eventually

# Grafana chooses this interval.
RATE_INTERVAL = "1m"
SELECTOR = re.compile(r"([a-z_][a-z0-9_]*)(\{[^}]*\})")


def expressions(tree, cluster="etcd"):
    """Every `expr` somewhere in a dashboard, with its variables filled in."""
    if isinstance(tree, dict):
        if isinstance(tree.get("expr"), str):
            yield tree["expr"].replace("$cluster", cluster).replace("$__rate_interval", RATE_INTERVAL)
        tree = list(tree.values())
    if isinstance(tree, list):
        for part in tree:
            yield from expressions(part, cluster)


def selectors(expression):
    """The series that an expression reads."""
    return sorted({name + labels for name, labels in SELECTOR.findall(expression)})


class Prometheus:
    def __init__(self, programs, directory, port, config):
        self.url = f"http://127.0.0.1:{port}"
        path = pathlib.Path(directory) / "prometheus.yml"
        path.write_text(config)
        self.log = pathlib.Path(directory) / "prometheus.log"
        with self.log.open("wb") as log:
            self.process = subprocess.Popen(
                [f"{programs}/prometheus", f"--config.file={path}", f"--storage.tsdb.path={directory}/series",
                 f"--web.listen-address=127.0.0.1:{port}", "--log.level=warn"], stdout=log, stderr=subprocess.STDOUT)
        eventually("Prometheus is ready", lambda: self.reaches("/-/ready"))

    def reaches(self, path):
        if self.process.poll() is not None:
            raise Failed(f"Prometheus has ended:\n{self.log.read_text()}")
        try:
            return urllib.request.urlopen(self.url + path, timeout=30).read()
        except OSError:
            return None

    def get(self, path, **parameters):
        url = f"{self.url}/api/v1/{path}?{urllib.parse.urlencode(parameters)}"
        try:
            answer = json.load(urllib.request.urlopen(url, timeout=60))
        except urllib.error.HTTPError as error:
            raise Failed(f"{path} {parameters}: {error.read().decode()}") from error
        return answer["data"]

    def series(self, expression):
        """The labels and values of an expression at this moment."""
        return [(row["metric"], float(row["value"][1])) for row in self.get("query", query=expression)["result"]]

    def ask(self, expression):
        """The values of an expression at this moment."""
        return [value for _, value in self.series(expression)]

    def numbers(self, expression):
        return [value for value in self.ask(expression) if not math.isnan(value)]

    def rules(self):
        return [rule for group in self.get("rules")["groups"] for rule in group["rules"]]

    def stop(self):
        self.process.terminate()
        self.process.wait(30)
