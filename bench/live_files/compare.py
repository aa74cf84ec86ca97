#!/usr/bin/env python3
"""Times live_node beside Syncthing, lsyncd and Unison: from a save in one folder until both others can read it."""

import argparse
import ctypes
import filecmp
import math
import os
import random
import select
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from pathlib import Path

import synchronizers
from synchronizers import Group

Start = Callable[[Group], None]
Samples = dict[str, list[float]]
LIBC = ctypes.CDLL(None)
CLOSE_WRITE_OR_MOVED_TO = 0x88
EDIT, EDIT_DURING_COPY = "edit", "edit during a copy"


class Timer:
    """Sleeps on inotify until the other folders change, so that it takes no CPU from the measured system."""

    def __init__(self, group: Group) -> None:
        self.group = group
        self.source, *self.targets = group.folders
        self.events = int(LIBC.inotify_init())
        for target in self.targets:
            LIBC.inotify_add_watch(self.events, bytes(target), CLOSE_WRITE_OR_MOVED_TO)

    def close(self) -> None:
        os.close(self.events)

    def has(self, name: str, size: int, offset: int, marker: bytes) -> bool:
        try:
            for target in self.targets:
                with open(target / name, "rb", buffering=0) as file:
                    if os.pread(file.fileno(), len(marker), offset) != marker or file.seek(0, os.SEEK_END) != size:
                        return False
        except FileNotFoundError:
            return False
        return True

    def wait(self, name: str, size: int, offset: int = 0, marker: bytes = b"") -> None:
        deadline = time.monotonic() + 300
        while not self.has(name, size, offset, marker):
            if time.monotonic() > deadline:
                sys.exit(f"{name} did not arrive in 300 s:\n{(self.group.root / 'output').read_text()[-2000:]}")
            if select.select([self.events], [], [], 0.01)[0]:
                os.read(self.events, 1 << 16)

    def write(self, name: str, offset: int, count: int) -> float:
        marker = random.randbytes(count)
        file = os.open(self.source / name, os.O_WRONLY | os.O_CREAT, 0o644)
        os.pwrite(file, marker, offset)
        size = os.fstat(file).st_size
        began = time.perf_counter()
        os.close(file)
        self.wait(name, size, offset, marker)
        return time.perf_counter() - began

    def edit(self) -> float:
        # Each edit changes the size: rsync misses a change that keeps the size within one second.
        size = (self.source / "edited").stat().st_size if (self.source / "edited").exists() else 1023
        return self.write("edited", 0, size + 1)

    def move_in(self, name: str, mebibytes: int) -> float:
        """Returns the start time."""
        with open(self.group.root / name, "wb") as file:
            for _ in range(mebibytes):
                file.write(os.urandom(1 << 20))
        os.utime(self.group.root / name, (1e9, 1e9))
        os.sync()
        (self.group.root / name).rename(self.source / name)
        return time.perf_counter()

    def check(self, names: list[str]) -> None:
        for target in self.targets:
            if filecmp.cmpfiles(self.source, target, names, shallow=False)[0] != names:
                sys.exit(f"{target} differs from {self.source}")


@contextmanager
def running(start: Start) -> Iterator[Timer]:
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as root, closing(Group(Path(root))) as group:
        start(group)
        with closing(Timer(group)) as timer:
            for _ in range(3):  # until all are connected
                timer.edit()
            yield timer


def measure_large(timer: Timer, mebibytes: int, into: Samples) -> None:
    size = mebibytes << 20
    began = timer.move_in("big", mebibytes)
    timer.wait("big", size)
    into[f"a file of {mebibytes} MiB"].append(time.perf_counter() - began)
    os.sync()
    into["100 bytes changed in it"].append(timer.write("big", size // 2, 100))
    timer.check(["big"])
    timer.move_in("second", mebibytes)
    while True:
        time.sleep(0.01)
        into[EDIT_DURING_COPY].append(timer.edit())
        if timer.has("second", size, 0, b""):
            return


def measure_many(timer: Timer, count: int, into: Samples) -> None:
    root = timer.group.root
    names = [f"many/{n // 100}/{n}" for n in range(count)]
    for name in names:
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_bytes(os.urandom(4096))
    subprocess.run(["tar", "cf", "many.tar", "many"], cwd=root, check=True)
    os.sync()
    began = time.perf_counter()
    subprocess.run(["tar", "xf", root / "many.tar"], cwd=timer.source, check=True)
    for name in names:
        timer.wait(name, 4096)
    into[f"{count:,} files of 4 KiB"].append(time.perf_counter() - began)
    timer.check(names)


def figures(samples: Samples) -> dict[str, float]:
    rows = {}
    for name, times in samples.items():
        if name not in (EDIT, EDIT_DURING_COPY):
            rows[name] = statistics.median(times)
            continue
        for label, share in (("p50", 0.5), ("p99", 0.99), ("worst", 1.0)):
            rows[f"{name}, {label}"] = sorted(times)[math.ceil(share * len(times)) - 1]
    return rows


def print_table(results: dict[str, Samples]) -> None:
    first, *others = [figures(samples) for samples in results.values()]
    print("| ms (ratio to the first column) | " + " | ".join(results) + " |\n" + "|---" * (len(results) + 1) + "|")
    for row, base in first.items():
        cells = [f"{base * 1000:,.1f}"] + [f"{each[row] * 1000:,.1f} ({each[row] / base:.1f}×)" for each in others]
        print(f"| {row} | " + " | ".join(cells) + " |")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--live-node", default="build/release/bin/live_node")
    parser.add_argument("--syncthing", default="syncthing", help="version 1.30; Debian 12's 1.19 waits at least 1 s")
    parser.add_argument("--only", default="", help="only the systems with this in their name")
    for flag, default in (("--edits", 200), ("--files", 5000), ("--mebibytes", 256), ("--rounds", 3)):
        parser.add_argument(flag, type=int, default=default, help=f"default: {default}")
    given = parser.parse_args()
    known: list[tuple[str, str, Start]] = [
        ("lockstep", given.live_node, partial(synchronizers.lockstep, given.live_node, "always")),
        ("lockstep, no sync", given.live_node, partial(synchronizers.lockstep, given.live_node, "never")),
        ("Syncthing", given.syncthing, partial(synchronizers.syncthing, given.syncthing)),
        ("lsyncd, rsync", "lsyncd", partial(synchronizers.lsyncd, "rsync")),
        ("lsyncd, cp", "lsyncd", partial(synchronizers.lsyncd, "direct")),
        ("Unison", "unison", synchronizers.unison)]
    chosen = {name: start for name, _, start in known if given.only in name}
    missing = sorted({program for name, program, _ in known if name in chosen and not shutil.which(program)})
    if missing or not chosen:
        sys.exit(f"not found: {', '.join(missing) or given.only}; install it, or choose systems with --only")

    random.seed(1)
    results: dict[str, Samples] = {name: defaultdict(list) for name in chosen}
    with ExitStack() as stack:
        timers = [(name, stack.enter_context(running(start))) for name, start in chosen.items()]
        for _ in range(given.edits):
            for name, timer in random.sample(timers, len(timers)):
                time.sleep(random.uniform(0.02, 0.08))
                results[name][EDIT].append(timer.edit())
    for turn in range(given.rounds):
        for name, start in chosen.items():
            print(f"round {turn + 1}: {name}", file=sys.stderr)
            with running(start) as timer:
                measure_large(timer, given.mebibytes, results[name])
                measure_many(timer, given.files, results[name])
    print_table(results)


if __name__ == "__main__":
    main()
