#!/usr/bin/env python3
"""Measures lockstep and the systems that it replaces in turns, with the same durability, and prints the ratios."""

import argparse
import os
import re
import statistics
import sys
from collections.abc import Callable
from pathlib import Path

BENCH = Path(__file__).resolve().parent.parent
sys.path += [str(BENCH), str(BENCH / "prkdb")]

from contests import HEADLINE_SECONDS, Contest, Setting, contests
from device_writes import device_writes_text
from instructions import count_instructions, counts_text
from run import regex, three_digits
from workloads import workloads


def spread(ratios: list[float]) -> str:
    return f"{three_digits(statistics.median(ratios))} ({three_digits(min(ratios))}–{three_digits(max(ratios))})"


def measure(contest: Contest, turn: int) -> tuple[float, float]:
    """Returns our rate and the peer's. The two go first in turns."""
    if turn % 2 == 0:
        return contest.ours(), contest.theirs()
    theirs = contest.theirs()
    return contest.ours(), theirs


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=Path, help="the folder with lockstep's programs and benchmarks")
    parser.add_argument("peers", type=Path, help="the folder with the other systems' programs")
    parser.add_argument("--filter", type=regex, default="", help="a regex of rows, `instructions` or `device writes`")
    parser.add_argument("--rounds", type=int, default=3, metavar="N")
    parser.add_argument("--seconds", type=float, default=HEADLINE_SECONDS, help="of each measurement of a group")
    given = parser.parse_args()
    if not (given.rounds > 0 and given.seconds > 0):
        parser.error("--rounds and --seconds must be above 0")

    os.environ["PATH"] = f"{given.peers.resolve()}{os.pathsep}{os.environ['PATH']}"
    setting = Setting(given.programs.resolve(), given.peers.resolve(), given.seconds)
    rows = *contests(setting), *workloads(setting)
    chosen = [each for each in rows if re.search(given.filter, each.name)]
    costs: dict[str, Callable[[], str]] = {
        "instructions": lambda: counts_text(count_instructions(setting.programs)),
        "device writes": lambda: device_writes_text(setting),
    }
    counts = [count for name, count in costs.items() if re.search(given.filter, name)]
    if not chosen and not counts:
        parser.error("\n  ".join(["--filter matches no row of these:", *(each.name for each in rows), *costs]))
    rates: dict[str, list[tuple[float, float]]] = {each.name: [] for each in chosen}
    for turn in range(given.rounds):
        for each in chosen:
            ours, theirs = measure(each, turn)
            print(f"round {turn + 1}: {each.name}: {ours:,.0f} and {theirs:,.0f} a second", file=sys.stderr)
            rates[each.name].append((ours, theirs))

    for count in counts:
        print("\n" + count())
    if chosen:
        print("\n| lockstep | peer | load | lockstep, a second | peer, a second | ratio |\n|---|---|---|---|---|---|")
    for each in chosen:
        ours, theirs = (statistics.median(side) for side in zip(*rates[each.name]))
        print(f"| {each.name} | {ours:,.0f} | {theirs:,.0f} | {spread([a / b for a, b in rates[each.name]])} |")


if __name__ == "__main__":
    main()
