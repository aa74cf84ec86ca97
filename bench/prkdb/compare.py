#!/usr/bin/env python3
"""Measures PrkDB beside Redis and PostgreSQL (asynchronous), and beside etcd and NATS JetStream (quorum)."""

import argparse
import os
import statistics
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

from systems import ALL, System

Figures = Iterator[tuple[str, float]]


def measure_load(system: System, seconds: float, clients: int, pipeline: int = 1) -> Any:
    return system.client("load", system.settle()[0], "--clients", clients, "--pipeline", pipeline, "--seconds", seconds)


def measure_lag(system: System, seconds: float, rate: float) -> Figures:
    load = "--seconds", seconds, "--rate", rate, "--key", next(system.unused_keys)
    lags = sorted(system.client("load", *system.settle()[:2], *load)["lags"])
    for percent in 50, 99:
        yield f"p{percent}, ms", 1000 * lags[len(lags) * percent // 100]


def measure_failover(system: System) -> float:
    """Kills the leader. Returns the milliseconds until the next write succeeds."""
    leader, *followers = system.settle()
    promotion = [] if system.elects else ["--promote"]
    return 1000 * float(system.client("put", *followers, "--kill", system.processes[leader].pid, *promotion))


def measure_round(system: System, seconds: float) -> Figures:
    measure_load(system, 1, clients=64)  # warms up
    for row, clients, pipeline in ("1 client", 1, 1), ("1 client, 64 at once", 1, 64), ("64 clients", 64, 1):
        full = measure_load(system, seconds, clients, pipeline)
        yield f"writes a second, {row}", full["rate"]
    yield "processors that the 64 clients take", full["processors"]
    for row, rate in ("half load", full["rate"] / 2), ("2,000 writes a second", 2000):
        for percentile, lag in measure_lag(system, seconds, rate):
            yield f"lag at {row}, {percentile}", lag
    yield "failover, ms", measure_failover(system)


def measure_catch_up(system: System, changes: int) -> Figures:
    leader, follower, *_ = system.settle()
    system.stop(follower)
    system.client("load", leader, "--count", changes, *(["--clients", 4, "--pipeline", 128] if system.elects else []))
    last = system.mark(leader)
    began = time.monotonic()
    system.start(follower)
    system.wait_for(last, follower)
    yield f"catch-up after {changes:,} changes, s", time.monotonic() - began


@contextmanager
def running(name: str, programs: Path) -> Iterator[System]:
    with tempfile.TemporaryDirectory() as root, closing(ALL[name](programs, Path(root))) as system:
        system.open()
        os.sync()
        yield system


def cell(samples: list[float]) -> str:
    middle, least, most = (
        f"{each:,.{0 if each >= 100 else 1 if each >= 10 else 2}f}"
        for each in (statistics.median(samples), min(samples), max(samples))
    )
    return middle if len(samples) == 1 else f"{middle} ({least}–{most})"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=Path, help="the folder with prkdb and prkdb_load")
    parser.add_argument("--systems", nargs="+", choices=ALL, default=list(ALL))
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=3, help="duration of each measurement")
    parser.add_argument("--changes", type=int, default=1_000_000, help="size of the one catch-up run; 0 skips it")
    given = parser.parse_args()

    rows: dict[str, dict[str, list[float]]] = defaultdict(lambda: defaultdict(list))
    for turn in range(given.rounds + (given.changes > 0)):
        for name in given.systems:
            with running(name, given.programs.resolve()) as system:
                is_round = turn < given.rounds
                for row, figure in (
                    measure_round(system, given.seconds) if is_round else measure_catch_up(system, given.changes)
                ):
                    print(f"{name}: {row}: {cell([figure])}", file=sys.stderr)
                    rows[row][name].append(figure)

    for title, elects in ("asynchronous", False), ("quorum", True):
        if names := [name for name in given.systems if ALL[name].elects == elects]:
            print(f"\n| {title} | {' | '.join(names)} |\n|{'---|' * (len(names) + 1)}")
            for row, samples in rows.items():
                print(f"| {row} | {' | '.join(cell(samples[name]) for name in names)} |")


if __name__ == "__main__":
    main()
