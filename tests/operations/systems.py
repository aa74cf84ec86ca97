"""The systems of the page behind one interface: start and stop node N, write a record, look for it at node N."""

import re
import subprocess
from abc import ABC, abstractmethod
from collections import defaultdict
from pathlib import Path

from harness import HOST, PORTS, Case, until


class System(ABC):
    founders: tuple[int, ...] = (1, 2, 3)
    cluster = ""  # for lockstep-ctl
    raft_folder = ""  # within data(); {} is the node
    writer = 0  # where a client must choose a node; by default the first that runs

    def __init__(self, case: Case, *flags: str) -> None:
        self.case = case
        self.flags = flags
        self.name = f"{type(self).__name__}{next(PORTS)}"
        self.home = case.root / self.name
        self.home.mkdir()
        self.port: dict[int, int] = defaultdict(lambda: next(PORTS))
        self.second_port: dict[int, int] = defaultdict(lambda: next(PORTS))  # HTTP, or CityHall's replication
        self.metrics_port: dict[int, int] = defaultdict(lambda: next(PORTS))
        self.joining: set[int] = set()
        self.running: dict[int, subprocess.Popen[bytes]] = {}

    @abstractmethod
    def command(self, node: int) -> list[str]: ...

    @abstractmethod
    def try_put(self, key: str, value: str) -> bool: ...

    @abstractmethod
    def read(self, node: int, key: str) -> str:
        """Returns a text that contains the key's value, if the node has it."""

    def address(self, node: int) -> str:
        return f"{HOST}:{self.port[node]}"

    def http(self, node: int) -> str:
        return f"{HOST}:{self.second_port[node]}"

    def fetch(self, node: int, path: str) -> tuple[int, str]:
        """Returns the status and the body from the node's port for monitoring."""
        told = self.case.output("curl", "-sS", "-w", "%{http_code}", f"{HOST}:{self.metrics_port[node]}{path}")
        return int(told[-3:]), told[:-3]

    def metric(self, node: int, name: str) -> float:
        (value,) = re.findall(rf"^{name} (\S+)$", self.fetch(node, "/metrics")[1], re.M)
        return float(value)

    def nodes(self) -> str:
        return ",".join(map(self.address, self.running))

    def peers(self, prefix: str = "") -> str:
        return ",".join(f"{prefix}{node}={self.address(node)}" for node in self.founders)

    def membership(self, node: int, prefix: str = "") -> list[str]:
        return ["--join"] if node in self.joining else ["--peer", self.peers(prefix)]

    def data(self, node: int) -> Path:
        return self.home / str(node)

    def log(self, node: int) -> str:
        return (self.case.root / f"{self.name}-{node}.log").read_text(errors="replace")

    def start(self, *nodes: int) -> None:
        for node in nodes or self.founders:
            self.running[node] = self.case.spawn(f"{self.name}-{node}", *self.command(node), *self.flags)
        for node in nodes or self.founders:
            out = self.case.root / f"{self.name}-{node}.out"
            until(lambda: "ready:" in out.read_text(errors="replace") or self.running[node].poll() is not None)
            self.case.assertIsNone(self.running[node].poll(), self.log(node))

    def stop(self, *nodes: int) -> None:
        stopping = [self.running.pop(node) for node in nodes or list(self.running)]
        for process in stopping:
            process.terminate()
        for process in stopping:
            self.case.assertEqual(process.wait(60), 0)

    def lose(self, *nodes: int) -> None:
        """Kills the nodes, and removes their data."""
        for node in nodes or list(self.running):
            process = self.running.pop(node)
            process.kill()
            process.wait()
            self.case.output("rm", "-r", str(self.data(node)))

    def put(self, key: str) -> None:
        until(lambda: self.try_put(key, f"value-of-{key}"))

    def await_leaders(self) -> None:
        self.put("probe")

    def expect(self, key: str, *nodes: int) -> None:
        for node in nodes or self.running:
            until(lambda: f"value-of-{key}" in self.read(node, key))

    def succeeds(self, line: str, text: str = "") -> bool:
        return self.case.attempt(*line.split(), text=text).returncode == 0

    def ctl(self, *words: str) -> subprocess.CompletedProcess[str]:
        endpoints = ["--endpoints", self.nodes()] if self.running else []
        return self.case.attempt("lockstep-ctl", "--cluster", self.cluster, *endpoints, *words)

    def recover(self, node: int) -> None:
        """Founds the group anew from the directory of a stopped node."""
        folder = self.data(node) / self.raft_folder.format(node)
        self.case.follow("recover-group", cluster=self.cluster, id=node, raft=folder)

    def obeys(self, *words: str) -> bool:
        return self.ctl(*words).returncode == 0

    def answer(self, line: str) -> str:
        done = self.case.attempt(*line.split())
        return done.stdout + done.stderr


class CityHall(System):
    founders = (1, 2)
    leader = 1

    def command(self, node: int) -> list[str]:
        role = f"replica --id {node} --leader {self.http(self.leader)}"
        if node == self.leader:
            role = f"leader --replication-port {self.second_port[node]}"
        ports = f"--port {self.port[node]} --http {self.metrics_port[node]}"
        return f"cityhall {role} --host {HOST} {ports} --data-dir {self.data(node)}".split()

    def try_put(self, key: str, value: str) -> bool:
        return self.succeeds(f"cityhall client --addr {self.address(self.leader)} put {key} --file -", value)

    def read(self, node: int, key: str) -> str:
        return self.answer(f"cityhall client --addr {self.address(node)} get {key}")


class Chat(System):
    cluster = "chat"
    raft_folder = "node_{}/raft"
    leader_timeout_ms = 800
    patience = "2s"

    def config(self, node: int) -> Path:
        path = self.case.root / f"{self.name}-{node}.yml"
        seeds = ", ".join(f"{each}: '{self.address(each)}'" for each in sorted({*self.founders, node}))
        path.write_text(
            f"{{node_id: {node}, host: {HOST}, port: {self.port[node]}, seed_nodes: {{{seeds}}},\n"
            f" log_dir: {self.data(node)}, heartbeat_interval_ms: 120, leader_timeout_ms: {self.leader_timeout_ms}}}\n"
        )
        return path

    def command(self, node: int) -> list[str]:
        line = f"chat_node --config {self.config(node)} --http {self.metrics_port[node]}"
        return line.split() + (["--join"] if node in self.joining else [])

    def client(self, node: int) -> str:
        return f"chat_client_tui --host {HOST} --port {self.port[node]} --patience {self.patience}"

    def try_put(self, key: str, value: str) -> bool:
        lines = "".join(f"{value[at:at + 16000]}\n" for at in range(0, len(value), 16000))
        return self.succeeds(self.client(self.writer or min(self.running)), lines)

    def read(self, node: int, key: str) -> str:
        messages = self.data(node) / f"node_{node}_messages.jsonl"
        return messages.read_text() if messages.exists() else ""


class Raft(System):
    cluster = "raft_replication"

    def command(self, node: int) -> list[str]:
        line = f"raft_node --id {node} --listen {self.address(node)} --data-dir {self.data(node)}"
        self.metrics_port = self.second_port
        line += f" --http {self.second_port[node]} --election-timeout 800ms --heartbeat 120ms"
        return line.split() + self.membership(node)

    def try_put(self, key: str, value: str) -> bool:
        return self.succeeds(f"raft_ctl --endpoints {self.nodes()} --timeout 2s put {key} --file -", value)

    def read(self, node: int, key: str) -> str:
        return self.answer(f"raft_ctl --endpoints {self.address(node)} --timeout 2s get --stale {key}")


class Prkdb(System):
    founders: tuple[int, ...] = (1, 2)
    leader = 1

    def role(self, node: int) -> list[str]:
        return ["leader"] if node == self.leader else ["follower", "--leader", self.address(self.leader)]

    def command(self, node: int) -> list[str]:
        line = f"--id node-{node} --listen {self.address(node)} --data-dir {self.data(node)} --http {self.http(node)}"
        line += f" --metrics {HOST}:{self.metrics_port[node]}"
        return ["prkdb", *self.role(node), *line.split(), "--poll-interval=100ms", "--backoff-base=100ms"]

    def try_put(self, key: str, value: str) -> bool:
        return self.succeeds(f"prkdb put --addr {self.nodes()} --timeout 2s order {key} -", f'{{"text": "{value}"}}')

    def read(self, node: int, key: str) -> str:
        return self.answer(f"prkdb get --addr {self.address(node)} --timeout 2s order {key}")


class PrkdbCluster(Prkdb):
    cluster = "prkdb"
    raft_folder = "raft"
    founders = (1, 2, 3)

    def role(self, node: int) -> list[str]:
        return ["member", "--election-timeout", "800ms", *self.membership(node, "node-")]


class Live(System):
    cluster = "live_files"

    def folder(self, node: int) -> Path:
        return self.data(node) / "files"

    def command(self, node: int) -> list[str]:
        line = f"live_node --id {node} --listen {self.address(node)} --folder {self.folder(node)}"
        self.metrics_port = self.second_port
        return [*line.split(), "--http", str(self.second_port[node]), *self.membership(node)]

    def try_put(self, key: str, value: str) -> bool:
        (self.folder(self.writer or min(self.running)) / key).write_text(value)
        return True

    def read(self, node: int, key: str) -> str:
        return self.answer(f"cat {self.folder(node) / key}")


class Sharded(System):
    cluster = "sharded_kv in 2 shards"

    def program(self) -> str:
        return f"sharded_kv --machines {self.peers()} --timeout 2s"

    def command(self, node: int) -> list[str]:
        line = f"{self.program()} node --id {node} --shards 2 --threads 1 --data-dir {self.data(node)}"
        return [*line.split(), "--http", str(self.metrics_port[node])]

    def await_leaders(self) -> None:
        def led() -> int:
            return sum(map(int, re.findall(r"leads (\d+) of", self.answer(f"{self.program()} status"))))

        until(lambda: led() == 2)
        self.put("probe")

    def try_put(self, key: str, value: str) -> bool:
        return self.succeeds(f"{self.program()} put {key} {value}")

    def read(self, node: int, key: str) -> str:
        return self.answer(f"{self.program()} get {key}")  # the shard's leader answers
