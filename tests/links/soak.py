#!/usr/bin/env python3
"""Keeps raft_node and CityHall under a paced load with bursts, slow readers, short-lived clients, cuts and restarts.
Memory, disk and descriptors must stay bounded, and each node must have every acknowledged write in the end."""

import argparse
import contextlib
import itertools
import os
import random
import re
import shutil
import signal
import sys
import tempfile
import threading
import time
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from network import FAR, NEAR, SERVERS, Link, host, is_isolated, isolated
from systems import KIB, MIB, CityHall, Failure, Raft, Site, end, megabytes_of, random_file, until

Store = Raft | CityHall
# For each resource: the most ever, and the most by which the last third's lowest may exceed the first third's highest.
BOUNDS = {"MB of memory": (150, 8), "MB of disk": (100, 10), "descriptors": (100, 2)}


def disk_megabytes(directory: str) -> float:
    blocks = 0
    for parent, _, names in os.walk(directory):
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                blocks += Path(parent, name).stat().st_blocks
    return blocks * 512 / 1e6


class Soak:
    def __init__(self, store: Store, listings: list[str]) -> None:
        """`listings` has a command for each node that prints its own keys."""
        self.store, self.site, self.listings, self.name = store, store.site, listings, type(store).__name__
        self.dice = random.Random(1)
        self.attempts = 0
        self.acknowledged: set[str] = set()
        self.samples: dict[tuple[int, str], list[float]] = defaultdict(list)
        self.value = random_file(256 * KIB)
        self.site.run(NEAR, f"{store.CLIENT} put large --file {random_file(MIB)}")

    def keep_writing(self, stop: threading.Event) -> None:
        while not stop.wait(0.3):
            self.attempts += 1
            with contextlib.suppress(Failure):
                self.site.run(NEAR, f"{self.store.CLIENT} put kept-{self.attempts} 1")
                self.acknowledged.add(f"kept-{self.attempts}")

    def paced_load(self) -> None:
        self.site.run(NEAR, f"{self.store.CLIENT} bench --rate 100 --duration 4s --keys 16 --value-size 4KiB")

    def burst(self) -> None:
        self.site.run(NEAR, f"{self.store.CLIENT} bench --clients 64 --keys 64 --value-size 64KiB --duration 1ms")

    def slow_readers(self) -> None:
        """One has stopped, and the others leave in the middle of their answers."""
        before = self.site.bytes_to(FAR)
        readers = [self.site.start(FAR, f"{self.store.CLIENT} watch busy")]
        readers += [self.site.start(FAR, f"{self.store.CLIENT} get large --file answer{n}") for n in range(4)]
        until("the answers flow", lambda: self.site.bytes_to(FAR) > before + 256 * KIB)
        readers[0].send_signal(signal.SIGSTOP)
        for _ in range(8):
            self.site.run(NEAR, f"{self.store.CLIENT} put busy --file {self.value}")
        for each in readers:
            end(each)

    def cut(self) -> None:
        self.site.cut(self.dice.choice(list(self.store.processes)))

    def restart(self) -> None:
        """Spares node 1, so that a leak can add up. In a Raft group, that node leads between the restarts."""
        node = self.dice.choice(list(self.store.processes)[1:])
        if self.dice.random() < 0.5:
            self.let_lead(node)
        end(self.store.processes[node])
        self.store.start(node)
        self.let_lead(1)

    def let_lead(self, node: int) -> None:
        if isinstance(self.store, Raft):
            until(f"node {node} leads", lambda: self.site.run(NEAR, f"{Raft.CLIENT} transfer {node}"))

    def sample(self) -> None:
        for node, process in self.store.processes.items():
            memory, descriptors = megabytes_of(process, "RssAnon"), len(os.listdir(f"/proc/{process.pid}/fd"))
            for what, value in zip(BOUNDS, (memory, disk_megabytes(f"{self.name}{node}"), descriptors)):
                self.samples[node, what].append(value)
                if value > BOUNDS[what][0]:
                    raise Failure(f"{self.name} node {node} has {value:.0f} {what}")

    def keys_of(self, listing: str) -> set[str]:
        return set(re.findall(r"kept-\d+", self.site.run(NEAR, listing)))

    def judge(self) -> None:
        print(f"{self.name}: {len(self.acknowledged)} of {self.attempts} single writes were acknowledged")
        if len(self.acknowledged) <= 0.9 * self.attempts:
            raise Failure("too many writes have failed")
        for line in self.listings:
            until(f"`{line}` has them", lambda: self.acknowledged <= self.keys_of(line))
        for (node, what), values in self.samples.items():
            third = len(values) // 3 + 1
            early, late = max(values[:third]), values[-third:]
            print(f"  node {node}, {what}: up to {early:.0f} at first, {min(late):.0f} to {max(late):.0f} at last")
            if min(late) > early + BOUNDS[what][1]:
                raise Failure(f"{self.name} node {node} keeps growing in {what}")


def run(site: Site, minutes: float) -> None:
    site.shape(SERVERS, Link(50, 10))
    site.shape([FAR], Link(2, 50))
    group = Raft(site, "--snapshot-bytes 4MiB --keep-log-bytes 4MiB --log-segment-bytes 4MiB")
    pair = CityHall(site, "--snapshot-every 300 --retain-bytes 4MiB --log-segment-bytes 4MiB")
    pair.start(2)
    soaks = [
        Soak(group, [f"raft_ctl --endpoints {host(node)}:7101 export --stale kept-" for node in SERVERS]),
        Soak(pair, [f"{client} scan kept-" for client in (pair.CLIENT, pair.AT_REPLICA)]),
    ]
    steps = [Soak.paced_load, Soak.burst, Soak.slow_readers, Soak.cut, Soak.restart]
    deadline, stop = time.monotonic() + 60 * minutes, threading.Event()
    with ThreadPoolExecutor() as pool:
        writers = [pool.submit(each.keep_writing, stop) for each in soaks]
        try:
            while time.monotonic() < deadline:
                for step, each in itertools.product(steps, soaks):
                    step(each)
                    time.sleep(0.5)  # the pace
                    each.sample()
        finally:
            stop.set()
    for each, writer in zip(soaks, writers):
        writer.result()
        each.judge()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=Path, help="the folder of the example programs")
    parser.add_argument("minutes", type=float, nargs="?", default=20)
    parser.add_argument("--tls", action="store_true")
    given = parser.parse_args()
    if not is_isolated():
        os.execvp("unshare", isolated(*sys.argv[1:]))
    programs, home = given.programs.resolve(), tempfile.mkdtemp(prefix="lockstep-soak-")
    os.chdir(home)
    try:
        run(Site(programs, given.tls), given.minutes)
    except Failure as failure:
        sys.exit(f"soak: {failure}; the logs are in {home}")
    shutil.rmtree(home, ignore_errors=True)


if __name__ == "__main__":
    main()
