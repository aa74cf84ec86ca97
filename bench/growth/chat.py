"""The chat: three nodes with the default election."""

import json
import re
import shutil

from lab import Lab, Process, free_addresses, memory_bytes, port_of, processor_seconds
from tables import Figure, Figures

MESSAGES_A_SECOND = 20_000  # chat_load takes a count, not a duration


class Group:
    """Node 3 leads, because it has the highest id."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.addresses = dict(enumerate(free_addresses(3), 1))
        seeds = "".join(f"  {number}: {address}\n" for number, address in self.addresses.items())
        for number, address in self.addresses.items():
            (lab.root / f"{number}.yml").write_text(
                f"node_id: {number}\nhost: 127.0.0.1\nport: {port_of(address)}\nlog_dir: node{number}\n"
                f"seed_nodes:\n{seeds}"
            )
        self.nodes = {number: self.start(number) for number in self.addresses}
        lab.until(lambda: all("leader=node_3" in self.health(number) for number in self.nodes))

    def start(self, number: int) -> Process:
        return self.lab.start("chat_node", "--config", f"{number}.yml")

    def health(self, number: int) -> str:
        return self.lab.output("chat_node", "health", "--addr", self.addresses[number]).decode()

    def wait_for(self, number: int, messages: int) -> None:
        self.lab.until(lambda: int(re.findall(r"last_seq=(\d+)", self.health(number))[0]) >= messages)

    def send(self, messages: int, clients: int) -> tuple[float, float]:
        """Sends through the leader. Returns the seconds that it took, and the processor time of all nodes."""
        before = processor_seconds(*self.nodes.values())
        sizes = ["--count", messages, "--clients", clients, "--size", 100]
        report = json.loads(self.lab.output("chat_load", "--nodes", self.addresses[3], "-o", "json", *sizes))
        for number in self.nodes:
            self.wait_for(number, messages)
        return report["seconds"], processor_seconds(*self.nodes.values()) - before


def stored(lab: Lab, messages: int) -> Figures:
    group = Group(lab)
    seconds, processor = group.send(messages, clients=16)
    yield Figure("`chat_load`, 16 clients", seconds, "s")
    yield Figure("`chat_load`, CPU of all nodes", processor, "s")
    yield Figure("leader's memory", memory_bytes(group.nodes[3]), "B")
    yield Figure("leader's disk", lab.disk_bytes("node3"), "B")
    for name, count in ("100", 100), ("of all", messages):
        port = port_of(group.addresses[3])
        cost = lab.cost("chat_client_tui", "--port", port, typed=f"/history {count}\n", lines=min(count, messages))
        yield Figure(f"`/history` {name}, client's CPU", cost.processor_seconds, "s")
    yield Figure("`/history` of all, client's memory", cost.peak_bytes, "B")
    for row, is_new in ("start of a follower, CPU", False), ("a node that joins with nothing, CPU", True):
        lab.stop(group.nodes[1])
        if is_new:
            shutil.rmtree(lab.root / "node1")
        group.nodes[1] = group.start(1)
        group.wait_for(1, messages)
        yield Figure(row, processor_seconds(group.nodes[1]), "s")
    for node in group.nodes.values():
        lab.stop(node)
    files = lab.root.glob("node*/*.jsonl")
    yield Figure("`chat_log verify`, CPU", lab.cost("chat_log", "verify", *files).processor_seconds, "s")


def clients(lab: Lab, count: int) -> Figures:
    messages = max(round(MESSAGES_A_SECOND * lab.load_seconds), count)
    yield Figure("chat, 64 messages in flight each", Group(lab).send(messages, count)[1] / messages, "s")
