"""Parses the metric families of a page in Prometheus's text format."""

import re

SAMPLE = re.compile(r'^([a-zA-Z_:][\w:]*)(?:\{(.*)\})? (\S+)$')
LABEL = re.compile(r'(\w+)="((?:[^"\\]|\\.)*)"')


class Family:
    def __init__(self, kind):
        self.kind, self.labels, self.bounds = kind, set(), set()

    def __repr__(self):
        bounds = f", {len(self.bounds)} bounds {min(self.bounds)} to {max(self.bounds - {float('inf')})}" if self.bounds else ""
        return f"{self.kind}, labels {sorted(self.labels)}{bounds}"

    def __eq__(self, other):
        return other is not None and (self.kind, self.labels, self.bounds) == (other.kind, other.labels, other.bounds)


def families(text):
    """Returns the type, label names and bucket bounds of each family, by name."""
    found = {}
    for line in text.splitlines():
        if line.startswith("# TYPE "):
            _, _, name, kind = line.split(" ")
            family = found[name] = Family(kind)
        elif line and not line.startswith("#"):
            match = SAMPLE.match(line)
            assert match and match[1].startswith(name), f"{line!r} under {name}"
            labels = dict(LABEL.findall(match[2] or ""))
            if "le" in labels:
                family.bounds.add(float(labels.pop("le")))
            family.labels |= set(labels)
    return found
