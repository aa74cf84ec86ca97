"""raft_node: a group of three."""

import json
import subprocess
import time
from typing import Any

import puts
from lab import Lab, cost_of, free_addresses, processor_seconds
from puts import Data, Server, disturbance
from tables import Figure, Figures


class Node(Server):
    def __init__(self, lab: Lab, number: int, address: str, *flags: object) -> None:
        self.command = ["--id", number, "--listen", address, "--data-dir", f"node{number}", "--no-shell", *flags]
        self.number = number
        process = lab.start("raft_node", *self.command)
        super().__init__(lab, process, "raft_ctl", "--endpoints", address, "--timeout", "5m")

    def start_again(self) -> None:
        self.process = self.lab.start("raft_node", *self.command)

    def status(self) -> Any:
        # Without --timeout, raft_ctl does not wait for a node that is down.
        return json.loads(self.lab.output(self.program, *self.flags[:2], "-o", "json", "status"))[0]

    def applied(self) -> int:
        return int(self.status()["applied"])

    def wait_for(self, other: Node) -> None:
        wanted = other.applied()
        self.lab.until(lambda: self.applied() >= wanted)

    def fill(self, data: Data) -> None:
        load = self.lab.start(self.program, *self.flags, "import", stdin=subprocess.PIPE)
        assert load.stdin
        value = b"v" * data.value_bytes
        try:
            with load.stdin:
                load.stdin.writelines(b'{"key":"%d","value":"%s"}\n' % (n % data.keys, value) for n in range(data.puts))
        except BrokenPipeError:
            pass  # finish() reports why
        self.lab.finish(load)


class Group:
    def __init__(self, lab: Lab, *flags: object) -> None:
        addresses = dict(enumerate(free_addresses(3), 1))
        peers = ",".join(f"{number}={address}" for number, address in addresses.items())
        self.lab = lab
        self.nodes = [Node(lab, number, address, "--peer", peers, *flags) for number, address in addresses.items()]

    def settle(self) -> list[Node]:
        """Waits until all nodes are in sync, and returns them, the leader first."""
        self.lab.until(lambda: all(node.status()["ready"] for node in self.nodes))
        leader, *followers = sorted(self.nodes, key=lambda node: bool(node.status()["role"] != "leader"))
        for each in followers:
            each.wait_for(leader)
        return [leader, *followers]

    def processor_seconds(self) -> float:
        return processor_seconds(*(node.process for node in self.nodes))


def stored(lab: Lab, data: Data) -> Figures:
    flags = [*data.log_flags(), "--keep-log-bytes", data.log_flags()[1]]
    group = Group(lab, *flags)
    leader = group.settle()[0]
    figures: list[Figure] = []
    with disturbance(leader, "while writing", figures):
        began, before = time.monotonic(), group.processor_seconds()
        leader.fill(data)
        yield Figure("writing", time.monotonic() - began, "s")
        yield Figure("writing, CPU of all nodes", group.processor_seconds() - before, "s")
    leader = group.settle()[0]
    yield Figure("leader's disk", lab.disk_bytes(f"node{leader.number}"), "B")
    leader.ask("snapshot")  # so that the next one replaces a snapshot of the same size
    lab.until_idle()
    yield from puts.at_rest(leader)
    with disturbance(leader, "during a snapshot", figures):
        leader.ask("snapshot")

    lab.until_idle()
    address = free_addresses(1)[0]
    joining = Node(lab, 4, address, "--join", *flags)
    with disturbance(leader, "while a member joins by snapshot", figures):
        leader.ask("add", 4, address)
        joining.wait_for(leader)
    yield from figures
    yield Figure("new member, CPU", processor_seconds(joining.process), "s")

    leader, follower, _ = group.settle()
    lab.stop(follower.process)
    follower.start_again()
    follower.wait_for(leader)
    yield Figure("start of a follower, CPU", processor_seconds(follower.process), "s")

    lab.stop(follower.process)
    leader.fill(Data(max(data.puts // 2, 1), data.keys, data.value_bytes))
    with cost_of(leader.process) as sending:
        follower.start_again()
        follower.wait_for(leader)
    yield Figure("follower back after half as much again, CPU", processor_seconds(follower.process), "s")
    yield Figure("leader's memory meanwhile", sending.peak_bytes, "B")


def clients(lab: Lab, count: int) -> Figures:
    nodes = Group(lab).settle()
    processes = [node.process for node in nodes]
    for role, node in zip(["the leader", "a follower"], nodes):
        yield Figure(f"raft_node through {role}", puts.seconds_per_put(node, processes, count, count), "s")


def requests(lab: Lab, count: int) -> Figures:
    nodes = Group(lab).settle()
    processes = [node.process for node in nodes]
    for role, node in zip(["the leader", "a follower"], nodes):
        yield Figure(f"raft_node through {role}", puts.seconds_per_put(node, processes, count, puts.CONNECTIONS), "s")


def watches(lab: Lab, count: int) -> Figures:
    yield Figure("raft_node", puts.seconds_per_watched_put(Group(lab).settle()[0], count), "s")
