"""Runs the scenarios of a suite side by side, each on a new cluster, and reports their results."""

import argparse
import signal
import sys
import time
import traceback
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Any

from cluster import Cluster, interrupt_all
from harness import options


@dataclass
class Case[C: Cluster]:
    """A scenario with its kind of cluster. It fails by an exception."""

    name: str
    scenario: Callable[[C], None]
    new_cluster: Callable[[], C]


def case_options(description: str | None) -> argparse.ArgumentParser:
    parser = options(description)
    parser.add_argument("--only", nargs="+", metavar="NAME", help="some scenarios")
    return parser


def choose(cases: Sequence[Case[Any]], only: Sequence[str] | None) -> list[Case[Any]]:
    names = [case.name for case in cases]
    if unknown := [name for name in only or [] if name not in names]:
        raise SystemExit(f"unknown scenarios: {' '.join(unknown)}\nthere are: {' '.join(names)}")
    return [case for case in cases if not only or case.name in only]


def run_all(cases: Sequence[Case[Any]], at_once: int) -> list[bool]:
    """Prints a line for each case, and returns which have passed."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    pool = ThreadPoolExecutor(at_once)
    try:
        return list(pool.map(_passes, cases))
    except BaseException:
        interrupt_all()
        raise
    finally:
        pool.shutdown(wait=False, cancel_futures=True)


def verdict(passed: Sequence[bool]) -> int:
    """Prints the last line of a suite, and returns its exit code."""
    print(f"{sum(passed)} of {len(passed)} scenarios passed")
    return int(not passed or not all(passed))


def _passes(case: Case[Any]) -> bool:
    began = time.monotonic()
    with case.new_cluster() as cluster:
        try:
            case.scenario(cluster)
        except Exception:  # noqa: BLE001 Any exception fails the scenario.
            logs = "".join(f"== {log.name}\n{log.read_text(errors='replace')[-1000:]}" for log in sorted(cluster.folder.glob("*.log")))
            print(f"{logs}FAILED {case.name}: {traceback.format_exc()}", flush=True)
            return False
    print(f"ok     {case.name} ({time.monotonic() - began:.0f} s)", *cluster.figures, sep="; ", flush=True)
    return True
