#!/usr/bin/env python3
"""Runs raft_node processes through kills, pauses, partitions, new machines, new disks, damaged files and restores under
concurrent clients, and gives the history to Porcupine. Some clients are raft_ctl, and one sends batches (batched.cpp).
Each node has a network namespace, inside one that this script makes.

usage: run.py PROGRAMS CHECKER [ROUNDS [SEED]]
"""

import itertools
import json
import os
import random
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

KEYS = 8
CLIENTS = 4
Operation = dict[str, object]


def until(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 60
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(what)
        time.sleep(0.05)


def ip(line: str) -> None:
    subprocess.run(["ip", *line.split()], check=True)


def host(node: int) -> str:
    return f"10.0.0.{node + 1}"


def address(node: int) -> str:
    return f"{host(node)}:7000"


class Group:
    def __init__(self, programs: Path, home: Path) -> None:
        self.programs, self.home = programs, home
        self.members = [1, 2, 3]
        self.founders = {node: [1, 2, 3] for node in self.members}  # each node's --peer; the others use --join
        self.outsiders: list[int] = []  # running nodes that are no members; clients call them too
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        for line in "link set lo up", "link add switch type bridge", "addr add 10.0.0.1/24 dev switch":
            ip(line)
        ip("link set switch up")
        for node in self.members:
            self.connect(node)

    def connect(self, node: int) -> None:
        ip(f"netns add n{node}")
        ip(f"link add port{node} type veth peer name eth0 netns n{node}")
        ip(f"link set port{node} master switch up")
        for line in f"addr add {host(node)}/24 dev eth0", "link set eth0 up", "link set lo up":
            ip(f"-n n{node} {line}")

    def start(self, node: int) -> None:
        founders = ",".join(f"{each}={address(each)}" for each in self.founders.get(node, []))
        line = f"--id {node} --listen {address(node)} --data-dir {node} --no-shell --snapshot-bytes 16KiB"
        line += " --log-segment-bytes 16KiB " + (f"--peer {founders}" if founders else "--join")
        with open(self.home / f"{node}.log", "ab") as log:
            command = ["ip", "netns", "exec", f"n{node}", str(self.programs / "raft_node"), *line.split()]
            self.processes[node] = subprocess.Popen(command, cwd=self.home, stdout=log, stderr=log)

    def kill(self, *nodes: int) -> None:
        for node in nodes:
            self.processes[node].kill()
        for node in nodes:
            self.processes.pop(node).wait()

    def ask(self, *words: str, nodes: list[int] | None = None) -> subprocess.CompletedProcess[str]:
        endpoints = ",".join(map(address, nodes or self.members))
        command = [str(self.programs / "raft_ctl"), "--endpoints", endpoints, "--timeout", "4s", *words]
        return subprocess.run(command, capture_output=True, text=True)

    def insist(self, *words: str) -> None:
        until(" ".join(words), lambda: self.ask(*words).returncode == 0)

    def operate(self, *words: str) -> bool:
        command = [str(self.programs / "lockstep-ctl"), "--cluster", "raft_replication"]
        command += ["--endpoints", ",".join(map(address, self.members)), *words]
        return subprocess.run(command, cwd=self.home, stdout=subprocess.DEVNULL).returncode == 0

    def change(self, *words: str) -> None:
        until(words[0], lambda: self.ask(*words).returncode in (0, 1))  # 1: an earlier attempt did it

    def remove(self, node: int) -> None:
        self.members = [each for each in self.members if each != node]
        self.change("remove", str(node))

    def add(self, node: int) -> None:
        self.change("add", str(node), address(node))
        self.insist("promote", str(node))
        self.members = [*self.members, node]

    def empty(self, *nodes: int) -> None:
        self.kill(*nodes)
        for node in nodes:
            shutil.rmtree(self.home / str(node))

    def statuses(self) -> list[dict[str, object]]:
        told = json.loads(self.ask("-o", "json", "status").stdout or "[]")
        return told if isinstance(told, list) else [told]

    def await_all(self, key: str) -> None:
        """Writes a record, and waits until every member is ready and has it."""
        self.insist("put", key, key)
        for node in self.members:
            until(f"node {node} has {key}", lambda: self.ask("get", "--stale", key, nodes=[node]).returncode == 0)
        until("all are ready", lambda: sum(each.get("ready") is True for each in self.statuses()) == len(self.members))

    def damage(self, node: int, text: str) -> None:
        for path in (self.home / str(node)).glob("log*/*.seg"):
            if (offset := path.read_bytes().find(text.encode())) >= 0:
                with open(path, "r+b") as file:
                    file.seek(offset)
                    file.write(b"#")


class Faults:
    """Each method is one fault, and ends it. Unless it hits all nodes, the others must keep serving meanwhile."""

    def __init__(self, group: Group, dice: random.Random, history: list[Operation]) -> None:
        self.group, self.dice, self.history = group, dice, history
        self.names = (f"mark-{number}-" for number in itertools.count())

    def serves_without(self, node: int) -> None:
        others = [each for each in self.group.members if each != node]
        for _ in range(10):
            until("the majority serves", lambda: self.group.ask("put", "probe", "x", nodes=others).returncode == 0)

    def kill(self, node: int) -> None:
        self.group.kill(node)
        self.serves_without(node)
        self.group.start(node)

    def pause(self, node: int) -> None:
        self.group.processes[node].send_signal(signal.SIGSTOP)
        self.serves_without(node)
        self.group.processes[node].send_signal(signal.SIGCONT)

    def partition(self, node: int) -> None:
        others = [each for each in self.group.members if each != node]
        cuts = [(node, each) for each in others] + random.choice([[], [(each, node) for each in others]])
        for source, target in cuts:
            ip(f"-n n{source} route add blackhole {host(target)}")
        self.serves_without(node)
        for source, target in cuts:
            ip(f"-n n{source} route del blackhole {host(target)}")

    def replace(self, node: int) -> None:
        new = max(self.group.members) + 1
        self.group.kill(node)
        self.group.connect(new)
        self.group.start(new)
        self.group.remove(node)
        self.group.add(new)

    def new_disk(self, node: int) -> None:
        """The node keeps its id and its flags."""
        self.group.empty(node)
        self.group.remove(node)
        self.group.start(node)
        self.serves_without(node)
        self.group.add(node)

    def new_disk_beside_removed(self, node: int) -> None:
        """The removed node has missed its removal, and would have a majority with the empty one."""
        removed = self.dice.choice([each for each in self.group.members if each != node])
        self.replace(removed)
        self.group.await_all(next(self.names))
        self.group.start(removed)
        self.group.empty(node)
        self.group.remove(node)
        self.group.start(node)
        self.group.outsiders = [removed, node]
        key = next(self.names)
        is_acknowledged = self.group.ask("put", key, key, nodes=self.group.outsiders).returncode == 0
        self.serves_without(node)
        if is_acknowledged and self.group.ask("get", key).returncode == 1:
            raise RuntimeError(f"nodes {removed} and {node} have acknowledged a write that the group lacks")
        self.group.add(node)
        self.group.outsiders = []
        self.group.kill(removed)

    def restore(self, node: int) -> None:
        """All disks are lost some writes after a backup. The clients keep running."""
        backup, others = next(self.names), [each for each in self.group.members if each != node]
        with self.recorded("backup"):
            until("backup", lambda: self.group.operate("backup", backup))
        self.serves_without(node)
        with self.recorded("restore"):
            self.group.empty(*self.group.members)
            if not self.group.operate("restore", backup, str(node), address(node), str(node)):
                raise RuntimeError(f"{backup} cannot be restored")
        self.group.members, self.group.founders = [node], {node: [node]}
        self.group.start(node)
        for other in others:
            self.group.start(other)
            self.group.add(other)

    @contextmanager
    def recorded(self, kind: str) -> Iterator[None]:
        begin = time.monotonic_ns()
        yield
        end = time.monotonic_ns()
        self.history.extend(dict(kind=kind, key=f"k{key}", begin=begin, end=end) for key in range(KEYS))

    def damage(self, *nodes: int) -> None:
        marks = {node: next(self.names) for node in nodes}
        for mark in marks.values():
            self.group.await_all(mark)
        self.group.kill(*nodes)
        for node, mark in marks.items():
            self.group.damage(node, mark)
            self.group.start(node)

    def damage_all(self, _: int) -> None:
        self.damage(*self.group.members)


def use(group: Group, client: int, stop: threading.Event) -> list[Operation]:
    history: list[Operation] = []
    seen: dict[str, str] = {}
    for number in itertools.takewhile(lambda _: not stop.is_set(), itertools.count()):
        kind, key = random.choice(["get", "get", "put", "cas"]), f"k{random.randrange(KEYS)}"
        value, expected = f"{client}.{number}", seen.get(key, "")
        swap = [key, expected, value] if expected else ["--absent", key, value]
        words = {"get": [key], "put": [key, value], "cas": swap}[kind]
        members = list({*group.members, *group.outsiders})
        begin = time.monotonic_ns()
        done = group.ask(kind, *words, nodes=random.sample(members, len(members)))
        end = None if done.returncode == 4 else time.monotonic_ns()
        if done.returncode == 3 or (kind == "get" and end is None):
            continue
        if done.returncode not in (0, 1, 4):
            raise RuntimeError(f"{kind} ended with {done.returncode}: {done.stderr}")
        if kind == "get":
            seen[key] = value = done.stdout.strip() if done.returncode == 0 else ""
        swapped = done.returncode == 0
        history.append(dict(kind=kind, key=key, value=value, expected=expected, swapped=swapped, begin=begin, end=end))
    return history


@contextmanager
def batched_client(group: Group, name: str, history: list[Operation]) -> Iterator[None]:
    command = [str(group.programs / "batched_clients"), name, *map(address, group.members)]
    with open(group.home / "batched.json", "w+") as lines, subprocess.Popen(command, stdout=lines) as process:
        try:
            until("the batched client has begun", lambda: os.path.getsize(lines.name))
            yield
        finally:
            process.terminate()
        if process.wait() != 0:
            raise RuntimeError(f"the batched client ended with {process.returncode}")
        lines.seek(0)
        history += map(json.loads, lines)


def disturb(group: Group, rounds: int, dice: random.Random, history: list[Operation]) -> Counter[str]:
    faults = Faults(group, dice, history)
    kinds: list[Callable[[int], None]] = [faults.kill, faults.pause, faults.partition, faults.replace]
    kinds += [faults.damage, faults.damage_all, faults.new_disk, faults.new_disk_beside_removed, faults.restore]
    done: Counter[str] = Counter()
    for number in range(rounds):
        group.await_all(f"round-{number}")
        leaders = [each.get("leader") for each in group.statuses()]
        aimed = [node for node in group.members if node in leaders] * 2
        fault = kinds[number % len(kinds)] if number < len(kinds) else dice.choice(kinds)
        with batched_client(group, f"batched-{number}", history):
            fault(dice.choice(group.members + aimed))
        done[fault.__name__] += 1
    group.await_all("end")
    return done


def is_linearizable(checker: str, history: list[Operation]) -> bool:
    lines = "".join(json.dumps(each) + "\n" for each in history)
    return subprocess.run([checker], input=lines, text=True, stdout=subprocess.DEVNULL).returncode == 0


def run(programs: Path, checker: str, rounds: int, seed: int, home: Path) -> None:
    group, stop = Group(programs, home), threading.Event()
    batched: list[Operation] = []
    with ThreadPoolExecutor(CLIENTS) as pool:
        try:
            for node in group.members:
                group.start(node)
            clients = [pool.submit(use, group, client, stop) for client in range(CLIENTS)]
            faults = disturb(group, rounds, random.Random(seed), batched)
            stop.set()
            history = batched + [operation for client in clients for operation in client.result()]
        finally:
            stop.set()
            group.kill(*group.processes)
    (home / "history.json").write_text(json.dumps(history))
    if not is_linearizable(checker, history):
        sys.exit("the history is not linearizable")
    last_read = next(each for each in reversed(history) if each["kind"] == "get" and each["value"])
    last_read["value"] = ""
    if is_linearizable(checker, history):
        sys.exit("the checker has accepted a lost write")
    unknown = sum(each["end"] is None for each in history)
    in_batches = sum(each["kind"] not in ("backup", "restore") for each in batched)
    counts = f"{len(history)} operations, {in_batches} of the batched client, {unknown} with an unknown outcome"
    print(f"linearizable: {counts}; faults: {dict(faults)}")


def main() -> None:
    if not 3 <= len(sys.argv) <= 5:
        sys.exit(__doc__)
    if "LOCKSTEP_IN_NAMESPACE" not in os.environ:
        os.environ["LOCKSTEP_IN_NAMESPACE"] = "1"
        inside = 'mount -t tmpfs run /run && exec "$@"'
        os.execvp("unshare", ["unshare", "-rnm", "sh", "-c", inside, "sh", sys.executable, *sys.argv])
    rounds = int(sys.argv[3]) if len(sys.argv) > 3 else 60
    seed = int(sys.argv[4]) if len(sys.argv) > 4 else 1
    home = Path(tempfile.mkdtemp(prefix="lockstep-histories-"))
    print(f"seed {seed}; after a failure the logs and the history stay in {home}", flush=True)
    run(Path(sys.argv[1]).resolve(), sys.argv[2], rounds, seed, home)
    subprocess.run(["rm", "-r", str(home)], check=True)


if __name__ == "__main__":
    main()
