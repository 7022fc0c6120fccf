"""Checks what the panels of Quorate's dashboard show."""

import itertools
import json
import pathlib
import re
import subprocess

from harness import Failed, check, eventually
from prometheus import expressions

PATH = pathlib.Path(__file__).resolve().parents[3] / "contrib/monitoring/grafana/quorate.json"
DASHBOARD = json.loads(PATH.read_text())
PANELS = {panel["title"]: panel for panel in DASHBOARD["panels"] if panel["type"] != "row"}
UNKNOWN_COLOR = "purple"


def check_form():
    """Panels explain themselves, don't overlap, and show neither an old value nor a good color if they have no data."""
    everything = DASHBOARD["panels"]
    check(len({panel["id"] for panel in everything}) == len(everything), "panels share an ID")
    check(len(PANELS) == sum(panel["type"] != "row" for panel in everything), "panels share a title")
    taken = set()
    for panel in everything:
        x, y, width, height = (panel["gridPos"][key] for key in "xywh")
        cells = set(itertools.product(range(x, x + width), range(y, y + height)))
        check(x + width <= 24 and not cells & taken, f"{panel['title']} has no room")
        taken |= cells
    for title, panel in PANELS.items():
        defaults = panel["fieldConfig"]["defaults"]
        check(panel.get("description") and defaults.get("unit"), f"{title} lacks a description or a unit")
        if panel["type"] != "timeseries":
            check(all(target.get("instant") for target in panel["targets"]), f"{title} would keep showing its last value")
        if panel["type"] == "stat":
            # Grafana gives a missing value the color of the first step.
            check(defaults["thresholds"]["steps"][0]["color"] == UNKNOWN_COLOR, f"{title} has another color without data")
            check("unknown" in defaults["noValue"].lower(), f"{title} does not say that it has no data")


def words(panel):
    """The words that a panel shows in place of numbers."""
    mappings = panel["fieldConfig"]["defaults"].get("mappings", [])
    return {float(value): result["text"] for mapping in mappings for value, result in mapping["options"].items()}


def legend(target, labels):
    return re.sub(r"\{\{(\w+)\}\}", lambda match: labels.get(match[1], ""), target["legendFormat"]).strip()


def shown(prometheus, title, cluster="etcd"):
    """The current values of a panel, by their legends."""
    panel, values = PANELS[title], {}
    for target in panel["targets"]:
        for labels, value in prometheus.series(*expressions(target, cluster)):
            name = legend(target, labels)
            check(name not in values, f"{title} has two series with the legend {name}")
            values[name] = words(panel).get(value, value)
    return values


def await_panels(prometheus, wanted):
    """For each title, `wanted` has all values by their legends, the only value, or a function that judges the values."""
    for title, expected in wanted.items():

        def matches(title=title, expected=expected):
            values = shown(prometheus, title)
            if callable(expected):
                is_right = values and expected(values)
            else:
                is_right = values == expected if isinstance(expected, dict) else list(values.values()) == [expected]
            check(is_right, f"it shows {values}")
            return True

        eventually(f"the panel {title} is right", matches, tolerated=(Failed,))


def check_without_data(prometheus):
    """No panel takes values from another cluster, or makes up a zero."""
    placeholders = {"Current findings": {"unknown": 0}, "Leader": {"None or unknown": 0}}
    for title in PANELS:
        values = shown(prometheus, title, cluster="missing")
        check(values == placeholders.get(title, {}), f"without data, {title} shows {values}")


SOUND = {
    "up": 1,
    "etcd_server_is_leader": 0,
    "quorate_failures_tolerated": 1,
    "quorate_data_verified": 1,
    "quorate_data_damaged": 0,
    "quorate_data_log_damaged": 0,
    "quorate_data_differing_members": 0,
    "quorate_data_recent_repairs": 0,
    "quorate_autopilot_enabled": 1,
    "quorate_autopilot_paused": 0,
    "quorate_autopilot_stopped_steps": 0,
    "quorate_membership_differs": 0,
    "quorate_join_other_cluster": 0,
}
# States that a cluster takes long to reach, or that depend on the machine. Each has a panel, the metrics in which the members a and b differ
# from SOUND, and the values that the panel must show, by their labels.
A, B = '{instance="a"}', '{instance="b"}'
STATES = [
    ("Current findings", {}, {}, {'{level="none"}': 2}),
    ("Failures tolerated", {"quorate_failures_tolerated": 0}, {"etcd_server_is_leader": 1}, {"{}": 1}),
    ("Failures tolerated", {"quorate_failures_tolerated": 0}, {}, {"{}": 0}),
    ("Data of each member", {"quorate_data_verified": 0}, {"quorate_data_log_damaged": 1}, {A: "Unverified", B: "Log damaged"}),
    (
        "Data of each member",
        {"quorate_data_damaged": 1, "quorate_data_log_damaged": 1, "quorate_data_differing_members": 1},
        {"quorate_data_log_damaged": 1, "quorate_data_differing_members": 2},
        {A: "Database damaged", B: "Differs from a member"},
    ),
    # The member b runs etcd.
    ("Data of each member", {}, {name: None for name in SOUND if name.startswith("quorate_")}, {A: "Verified", B: "Unknown"}),
    ("Repairs in the last day", {"quorate_data_recent_repairs": 2}, {"quorate_data_recent_repairs": 1}, {"{}": 3}),
    ("State of the autopilot", {"quorate_autopilot_enabled": 0}, {"quorate_autopilot_enabled": 0}, {"{}": "Off"}),
    ("State of the autopilot", {"quorate_autopilot_enabled": 0}, {}, {"{}": "On some members"}),
    ("State of the autopilot", {"quorate_autopilot_stopped_steps": 2}, {"quorate_autopilot_paused": 1}, {"{}": "Gave up a step"}),
    ("Conflicts", {"quorate_membership_differs": 1}, {}, {"{}": "Member lists differ"}),
    ("Conflicts", {"quorate_membership_differs": 1}, {"quorate_join_other_cluster": 1}, {"{}": "Two clusters"}),
]


def check_states(promtool, directory):
    """promtool evaluates the panels of STATES on made-up series."""
    tests = []
    for title, a, b, wanted in STATES:
        numbers = {word: number for number, word in words(PANELS[title]).items()}
        series = [
            {"series": f'{name}{{job="etcd",instance="{instance}"}}', "values": str(value)}
            for instance, changes in (("a", a), ("b", b))
            for name, value in (SOUND | changes).items()
            if value is not None
        ]
        (expression,) = expressions(PANELS[title])
        samples = [{"labels": labels, "value": numbers.get(value, value)} for labels, value in wanted.items()]
        tests.append({"interval": "1m", "input_series": series, "promql_expr_test": [{"expr": expression, "exp_samples": samples}]})
    path = pathlib.Path(directory) / "states.json"
    path.write_text(json.dumps({"tests": tests}))
    done = subprocess.run([promtool, "test", "rules", path], capture_output=True, text=True, check=False)
    check(done.returncode == 0, done.stdout + done.stderr)
