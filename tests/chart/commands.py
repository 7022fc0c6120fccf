"""Running programs, and checking what they say."""

import json
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from harness import CACHE, Failed, Word

Object = dict[str, Any]
ROOT = Path(__file__).resolve().parents[2]
CHART = ROOT / "packaging/chart"
HELM = {major: CACHE / f"helm-{major}/bin/helm" for major in (3, 4)}


def run(*words: Word, stdin: str = "", variables: Mapping[str, str] | None = None) -> str:
    """The output of a command that must succeed."""
    command = list(map(str, words))
    done = subprocess.run(command, input=stdin, capture_output=True, text=True, env=variables, cwd=ROOT, timeout=900)
    if done.returncode != 0:
        raise Failed(f"{' '.join(command)}:\n{done.stdout[-2000:]}{done.stderr[-3000:]}")
    return done.stdout


def refused(reason: str, *words: Word, stdin: str = "") -> None:
    """The command must fail and print this reason."""
    done = subprocess.run(list(map(str, words)), input=stdin, capture_output=True, text=True, timeout=900)
    if done.returncode == 0 or reason not in done.stderr:
        raise Failed(f"{words} was not refused with {reason!r}: exit code {done.returncode}, {done.stderr}")


def start(log: Path, *words: Word, variables: Mapping[str, str] | None = None) -> subprocess.Popen[bytes]:
    with open(log, "ab") as file:
        return subprocess.Popen(list(map(str, words)), stdin=subprocess.DEVNULL, stdout=file, stderr=file, env=variables)


def expect(what: str, actual: object, expected: object) -> None:
    if actual != expected:
        raise Failed(f"{what}: {actual!r}, but expected {expected!r}")


def voters(member_list: str) -> dict[str, int]:
    """The IDs by name, from the JSON of `etcdctl member list`. All members must have started, and must vote."""
    members = json.loads(member_list)["members"]
    ids = {member["name"]: member["ID"] for member in members if member.get("name") and not member.get("isLearner")}
    expect(f"the number of voters in {members}", len(ids), len(members))
    return ids
