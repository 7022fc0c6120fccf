"""Running programs, and checking what they say."""

import json
import shutil
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from harness import CACHE, Failed, Word

Object = dict[str, Any]
ROOT = Path(__file__).resolve().parents[3]
CHART = ROOT / "packaging/chart"
HELM = {major: CACHE / f"helm-{major}/bin/helm" for major in (3, 4)}
KUBERNETES = CACHE / "kubernetes/bin"
IMAGE_FLAG = "--set=image=localhost/quorate:1"
TLS_FLAG = "--set=tls.client.enabled=true,tls.peer.enabled=true"


def run(*words: Word, stdin: str = "", variables: Mapping[str, str] | None = None) -> str:
    """The output of a command that must succeed."""
    command = list(map(str, words))
    done = subprocess.run(command, input=stdin, capture_output=True, text=True, env=variables, cwd=ROOT, timeout=900, check=False)
    if done.returncode != 0:
        raise Failed(f"{' '.join(command)}:\n{done.stdout[-2000:]}{done.stderr[-3000:]}")
    return done.stdout


def refused(reason: str, *words: Word, stdin: str = "") -> None:
    """The command must fail and print this reason."""
    done = subprocess.run(list(map(str, words)), input=stdin, capture_output=True, text=True, timeout=900, check=False)
    if done.returncode == 0 or reason not in done.stderr:
        raise Failed(f"{words} was not refused with {reason!r}: exit code {done.returncode}, {done.stderr}")


def render(*flags: str, major: int = 4, chart: Path = CHART) -> dict[str, Object]:
    """The objects of the release `db` in the namespace `shop`, by kind and name."""
    text = run(HELM[major], "template", "db", chart, "--namespace=shop", IMAGE_FLAG, *flags)
    # kubectl reads YAML for us.
    lines = run(KUBERNETES / "kubectl", "patch", "--local", "-f-", "--type=merge", "-p={}", '-o=jsonpath={@}{"\\n"}', stdin=text)
    return {f"{each['kind']}/{each['metadata']['name']}": each for each in map(json.loads, lines.splitlines())}


def parent_chart(folder: Path) -> Path:
    """Creates an application that has our chart as a subchart."""
    parent = folder / "application"
    shutil.copytree(CHART, parent / "charts/quorate")
    (parent / "Chart.yaml").write_text("{apiVersion: v2, name: application, version: 1.0.0}")
    (parent / "values.yaml").write_text("quorate: {image: 'localhost/quorate:1'}")
    return parent


def start(log: Path, *words: Word, variables: Mapping[str, str] | None = None, group: int | None = None) -> subprocess.Popen[bytes]:
    with open(log, "ab") as file:
        return subprocess.Popen(list(map(str, words)), stdin=subprocess.DEVNULL, stdout=file, stderr=file, env=variables, group=group)


def expect(what: str, actual: object, expected: object) -> None:
    if actual != expected:
        raise Failed(f"{what}: {actual!r}, but expected {expected!r}")


def voters(member_list: str) -> dict[str, int]:
    """The IDs by name, from the JSON of `etcdctl member list`. All members must have started, and must vote."""
    members = json.loads(member_list)["members"]
    ids = {member["name"]: member["ID"] for member in members if member.get("name") and not member.get("isLearner")}
    expect(f"the number of voters in {members}", len(ids), len(members))
    return ids
