"""Measurements that CityHall and raft_node share. Their load comes from the `bench` command of each client."""

import json
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from lab import Lab, Process, bare_syncs, cost_of, has_socket, processor_seconds
from tables import Figure, Figures

KEYS = 100
CONNECTIONS = 40  # where many requests are in flight


@dataclass(frozen=True)
class Data:
    """`puts` puts of `value_bytes` each, over `keys` keys."""

    puts: int
    keys: int
    value_bytes: int

    def log_flags(self) -> list[object]:
        """Shrinks the log's files with the data, so that a snapshot can compact the log of a small run too."""
        return ["--log-segment-bytes", min(max(self.puts * self.value_bytes // 8, 16 << 10), 64 << 20)]


class Server:
    """A node, as its command-line client reaches it."""

    def __init__(self, lab: Lab, process: Process, program: str, *flags: object) -> None:
        self.lab, self.process, self.program, self.flags = lab, process, program, flags

    def applied(self) -> int:
        """The index of the last record that the node has applied."""
        raise NotImplementedError

    def ask(self, *words: object) -> bytes:
        return self.lab.output(self.program, *self.flags, "-o", "json", *words)

    def start_puts(self, *flags: object) -> Process:
        words = [*self.flags, "-o", "json", "bench", "--reads", 0, *flags]
        return self.lab.start(self.program, *words, stdout=subprocess.PIPE)

    def count_and_worst_seconds(self, puts: Process) -> tuple[int, float]:
        """Waits for the end of start_puts()."""
        report = puts.communicate()[0]
        self.lab.finish(puts)
        measured = json.loads(report)["put"]
        return measured["count"], measured["latency_us"]["max"] / 1e6


@contextmanager
def disturbance(leader: Server, when: str, into: list[Figure]) -> Iterator[None]:
    """One client puts without a pause while the block runs. Adds its worst put, the disk's worst sync, and memory."""
    before = leader.applied()
    puts = leader.start_puts("--clients", 1, "--keys", 1, "--duration", "1d")
    leader.lab.until(lambda: leader.applied() > before + 5)
    with cost_of(leader.process) as cost, bare_syncs(leader.lab.root / "synced") as syncs:
        yield
    puts.terminate()
    into.append(Figure(f"worst put {when}", leader.count_and_worst_seconds(puts)[1], "s"))
    into.append(Figure(f"worst bare sync {when}", max(syncs), "s"))
    into.append(Figure(f"leader's memory {when}", cost.peak_bytes, "B"))


def at_rest(leader: Server) -> Figures:
    """The baseline for disturbance(): what the disk and the scheduler cause by themselves."""
    figures: list[Figure] = []
    with disturbance(leader, "at rest", figures):
        time.sleep(leader.lab.load_seconds)
    yield from figures


def seconds_per_put(server: Server, nodes: list[Process], clients: int, connections: int) -> float:
    """The processor time that `nodes` take for a put."""
    before = processor_seconds(*nodes)
    duration = f"{round(1000 * server.lab.load_seconds)}ms"
    puts = server.start_puts("--clients", clients, "--connections", connections, "--keys", KEYS, "--duration", duration)
    count, _ = server.count_and_worst_seconds(puts)
    return (processor_seconds(*nodes) - before) / (count + 2 * KEYS)  # it also writes and removes each key once


def seconds_per_watched_put(leader: Server, watches: int) -> float:
    """The leader's processor time for a put, while each of `watches` clients watches another key."""
    at_once = 50  # more could time out while they compete for the processor
    for first in range(0, watches, at_once):
        numbers = range(first, min(first + at_once, watches))
        started = [leader.lab.start(leader.program, *leader.flags, "watch", f"watched/{each}") for each in numbers]
        leader.lab.until(lambda: all(map(has_socket, started)))
    return seconds_per_put(leader, [leader.process], clients=64, connections=1)
