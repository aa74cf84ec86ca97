"""CityHall: a leader, and replicas that join it."""

import json
import time
from typing import Any

import puts
from lab import Lab, cost_of, free_addresses, memory_bytes, port_of, processor_seconds
from puts import Data, Server, disturbance
from tables import Figure, Figures

INSPECTIONS = {
    "cityhall verify": ["cityhall", "verify", "leader", "replica"],
    "lockstep-log verify": ["lockstep-log", "verify", "leader/log"],
    "lockstep-log verify --quick": ["lockstep-log", "verify", "--quick", "leader/log"],
    "lockstep-log diff --verify": ["lockstep-log", "diff", "--verify", "leader/log", "replica/log"],
    "lockstep-log dump": ["lockstep-log", "dump", "leader/log"],
    "lockstep-log dump -o json": ["lockstep-log", "dump", "-o", "json", "leader/log"],
}


class Node(Server):
    def __init__(self, lab: Lab, role: str, name: str, address: str, *flags: object) -> None:
        process = lab.start("cityhall", role, "--data-dir", name, "--port", port_of(address), *flags)
        super().__init__(lab, process, "cityhall", "client", "--addr", address, "--timeout", "60s")
        lab.until(self.status)

    def status(self) -> Any:
        return json.loads(self.ask("status"))

    def applied(self) -> int:
        return int(self.status()["position"]["index"])


class Leader(Node):
    def __init__(self, lab: Lab, *flags: object) -> None:
        clients, self.replication = free_addresses(2)
        super().__init__(lab, "leader", "leader", clients, "--replication-port", port_of(self.replication), *flags)

    def fill(self, data: Data) -> None:
        """`bench` writes each key once and then overwrites them. It is killed, because it would remove them."""
        reads = ["--reads", 100 if data.puts == data.keys else 0]
        sizes = ["--keys", data.keys, "--value-size", data.value_bytes]
        load = self.lab.start(self.program, *self.flags, "bench", "--clients", 64, "--duration", "1d", *reads, *sizes)
        self.lab.until(lambda: self.status()["total_entries"] >= data.puts)
        self.lab.kill(load)

    def add_replica(self, name: str) -> Node:
        """Returns when the replica has all that the leader had before."""
        wanted = self.applied()
        replica = Node(self.lab, "replica", name, free_addresses(1)[0], "--leader", self.replication)
        self.lab.until(lambda: replica.applied() >= wanted)
        return replica

    def wait_for_next_snapshot(self) -> None:
        path = self.lab.root / "leader" / "snapshot"
        before = path.stat().st_mtime_ns if path.exists() else 0
        self.lab.until(lambda: path.stat().st_mtime_ns != before)


def stored(lab: Lab, data: Data) -> Figures:
    leader = Leader(lab, *data.log_flags())
    began = time.monotonic()
    with cost_of(leader.process) as writing:
        leader.fill(data)
    yield Figure("writing", time.monotonic() - began, "s")
    yield Figure("writing, CPU", writing.processor_seconds, "s")
    yield Figure("disk", lab.disk_bytes("leader"), "B")
    yield Figure("`scan`, CPU", lab.cost("cityhall", *leader.flags, "scan", lines=data.keys).processor_seconds, "s")
    replica = leader.add_replica("replica")
    yield Figure("new replica, CPU", processor_seconds(replica.process), "s")
    yield Figure("new replica, memory", memory_bytes(replica.process), "B")
    lab.stop(replica.process)
    lab.stop(leader.process)
    for name, words in INSPECTIONS.items():
        yield Figure(f"`{name}`, CPU", lab.cost(*words).processor_seconds, "s")

    leader = Leader(lab, *data.log_flags())
    yield Figure("start, CPU", processor_seconds(leader.process), "s")
    yield from puts.at_rest(leader)
    lab.stop(leader.process)
    yield from snapshots(lab, data)


def snapshots(lab: Lab, data: Data) -> Figures:
    figures: list[Figure] = []
    leader = Leader(lab, *data.log_flags(), "--snapshot-every", 100, "--retain-bytes", 1)
    with disturbance(leader, "during a snapshot", figures):
        leader.wait_for_next_snapshot()  # it may have begun before the puts
        leader.wait_for_next_snapshot()
    lab.stop(leader.process)

    leader = Leader(lab, *data.log_flags())
    yield Figure("start from a snapshot, CPU", processor_seconds(leader.process), "s")
    with disturbance(leader, "while a replica joins by snapshot", figures):
        leader.add_replica("late")
    yield from figures


def clients(lab: Lab, count: int) -> Figures:
    leader = Leader(lab)
    yield Figure("cityhall", puts.seconds_per_put(leader, [leader.process], count, count), "s")


def requests(lab: Lab, count: int) -> Figures:
    leader = Leader(lab)
    yield Figure("cityhall", puts.seconds_per_put(leader, [leader.process], count, puts.CONNECTIONS), "s")


def watches(lab: Lab, count: int) -> Figures:
    yield Figure("cityhall", puts.seconds_per_watched_put(Leader(lab), count), "s")
