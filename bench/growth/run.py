#!/usr/bin/env python3
"""Measures how the cost of CityHall, raft_node and the chat grows with ten times the work."""

import argparse
import re
import resource
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import closing
from dataclasses import dataclass
from functools import partial
from itertools import groupby
from pathlib import Path

import chat
import cityhall
import lab as laboratory
import raft
from lab import Failure, Lab
from puts import CONNECTIONS, Data
from tables import HIGHEST_RATIO, Figure, Figures, table


@dataclass(frozen=True)
class Experiment:
    """Runs once for each size, on new nodes. Experiments with the same table and heading share a column."""

    name: str
    table: str
    sizes: list[int]
    counted: str
    measure: Callable[[Lab, int], Figures]

    def heading(self) -> str:
        return " → ".join(f"{size:,}" for size in self.sizes) + " " + self.counted


def with_keys(stored: Callable[[Lab, Data], Figures], value_bytes: int, lab: Lab, count: int) -> Figures:
    return stored(lab, Data(count, count, value_bytes))


def with_overwrites(stored: Callable[[Lab, Data], Figures], keys: int, lab: Lab, count: int) -> Figures:
    return stored(lab, Data(count, keys, 100))


def experiments(divisor: int) -> Iterator[Experiment]:
    def tenfold(size: int) -> list[int]:
        return [factor * max(size // divisor, 1) for factor in (1, 10)]

    keys = min(tenfold(100_000)[0], 1000)
    for name, title, stored in ("cityhall", "cityhall", cityhall.stored), ("raft", "raft_node, 3 nodes", raft.stored):
        small, large = partial(with_keys, stored, 100), partial(with_keys, stored, 10 << 10)
        yield Experiment(f"{name}/small", title, tenfold(100_000), "keys of 100 B", small)
        yield Experiment(f"{name}/large", title, tenfold(10_000), "keys of 10 KiB", large)
        overwrite = partial(with_overwrites, stored, keys)
        yield Experiment(f"{name}/overwrites", title, tenfold(100_000), f"puts to {keys:,} keys", overwrite)
    counts = [count for count in (1, 10, 100, 1000) if count <= max(1000 // divisor, 10)]
    for name, clients in ("cityhall", cityhall.clients), ("raft", raft.clients), ("chat", chat.clients):
        yield Experiment(f"clients/{name}", "CPU of all nodes for a put or message", counts, "clients", clients)
    in_flight = [max(count // divisor, CONNECTIONS) for count in (1000, 10_000)]
    for name, requests in ("cityhall", cityhall.requests), ("raft", raft.requests):
        yield Experiment(f"requests/{name}", "CPU of all nodes for a put", in_flight, "requests in flight", requests)
    for name, watches in ("cityhall", cityhall.watches), ("raft", raft.watches):
        yield Experiment(f"watches/{name}", "leader's CPU for a put", counts, "watches of other keys", watches)
    yield Experiment("chat/messages", "chat, 3 nodes", tenfold(100_000), "messages of 100 B", chat.stored)


def measure(experiment: Experiment, new_lab: Callable[[], Lab], into: list[Figure]) -> bool:
    """Returns whether all sizes were measured. The figures before a failure are kept."""
    for size in experiment.sizes:
        print(f"{experiment.name}: {size:,} {experiment.counted}", file=sys.stderr)
        try:
            with closing(new_lab()) as lab:
                for figure in experiment.measure(lab, size):
                    into.append(figure)
        except (Failure, OSError, subprocess.CalledProcessError) as error:
            said = error.stderr.decode(errors="replace") if isinstance(error, subprocess.CalledProcessError) else ""
            print(f"growth: {experiment.name} has failed at {size:,}: {error}\n{said}", file=sys.stderr)
            return False
    return True


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=Path, help="the folder of the built programs")
    parser.add_argument("--quick", type=int, nargs="?", const=10, default=1, choices=[10, 100, 1000], metavar="DIVISOR",
                        help="divide the sizes by 10, or by 100 or 1000")
    parser.add_argument("--filter", default="", metavar="REGEX", help="only the experiments whose name matches")
    parser.add_argument("--user-time", action="store_true", help="leave the kernel's time out of the CPU figures")
    parser.add_argument("--list", action="store_true", help="print the names and sizes, and measure nothing")
    parser.add_argument("--directory", type=Path, help="where the nodes keep their data; by default TMPDIR")
    arguments = parser.parse_args()
    try:
        arguments.chosen = [each for each in experiments(arguments.quick) if re.search(arguments.filter, each.name)]
    except re.error as error:
        parser.error(f"--filter: {error}")
    if not arguments.chosen:
        parser.error("--filter matches no experiment; --list prints their names")
    return arguments


def main() -> int:
    arguments = parse_arguments()
    chosen: list[Experiment] = arguments.chosen
    if arguments.list:
        print("\n".join(f"{each.name:20} {each.heading()}" for each in chosen))
        return 0
    for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
        signal.signal(number, lambda received, _: sys.exit(128 + received))  # unwinds, and so closes the Lab
    most_files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    laboratory.counts_kernel = not arguments.user_time
    new_lab = partial(Lab, arguments.programs.resolve(), arguments.directory, {1: 3, 10: 1}.get(arguments.quick, 0.1))

    print(f"Each step is ten times the work, so 10x is linear. ! marks a ratio above {HIGHEST_RATIO}.\n", flush=True)
    complete = True
    for title, group in groupby(chosen, lambda each: each.table):
        columns: dict[str, list[Figure]] = {}
        for experiment in group:
            complete &= measure(experiment, new_lab, columns.setdefault(experiment.heading(), []))
        print(table(title, columns), flush=True)
    return 0 if complete else 1


if __name__ == "__main__":
    sys.exit(main())
