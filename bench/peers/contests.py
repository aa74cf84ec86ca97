"""The rows of compare.py: what each side runs. Every measurement starts its own processes, with empty directories."""

import json
import os
import re
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from run import find_pairs
from systems import ALL, PORTS, System, until

VALUE_BYTES = 256
KEYS = 10_000
SNAPSHOT_BYTES = 64 << 20  # raft_node's default
HEADLINE_SECONDS = 10
LATENCY_SECONDS = 12  # the members compare their states every 10 s
ROUND_TRIP_MS = 30  # between distant nodes
JAVA = """java --add-opens java.base/jdk.internal.misc=ALL-UNNAMED --add-opens java.base/java.util.zip=ALL-UNNAMED
    -Xmx512m -XX:+UseSerialGC -XX:-UsePerfData -Djava.net.preferIPv4Stack=true -Dagrona.disable.bounds.checks=true""".split()


Measured = dict[str, float]  # writes a second as "rate", and "p50", "p99" and "p999" in microseconds


@dataclass(frozen=True)
class Load:
    in_flight: int
    rate: int = 0  # writes a second, on a schedule; 0: as fast as they are answered


@dataclass
class Contest:
    name: str  # the first three cells of its row
    ours: Callable[[], float]  # each returns writes a second
    theirs: Callable[[], float]


def output_of(*command: object) -> Any:
    return json.loads(subprocess.check_output(list(map(str, command)), timeout=600))


def addresses(ports: list[int]) -> list[str]:
    return [f"127.0.0.1:{each}" for each in ports]


class RaftNodes(System):
    elects = True

    def command(self, port: int) -> list[str]:
        peers = ",".join(f"{each}=127.0.0.1:{each}" for each in self.ports)
        flags = f"--id {port} --listen 127.0.0.1:{port} --peer {peers} --data-dir {port} --no-shell"
        return [str(self.programs / "raft_node"), *flags.split()]

    def ctl(self, *arguments: object) -> Any:
        endpoints = ",".join(addresses(self.ports))
        return output_of(self.programs / "raft_ctl", "--endpoints", endpoints, "--timeout=30s", "-ojson", *arguments)

    def await_leader(self) -> None:
        until(lambda: self.ctl("put", "ready", "yes"))

    def measure(self, load: Load, keys: int, seconds: float) -> Measured:
        flags = f"--clients {load.in_flight} --reads 0 --value-size {VALUE_BYTES} --keys {keys}"
        flags += f" --duration={seconds * 1000:.0f}ms" + f" --rate {load.rate}" * (load.rate != 0)
        report = self.ctl("bench", *flags.split())
        return {"rate": report["ops_per_second"], **report["put"]["latency_us"]}


class DistantRaftNodes(RaftNodes):
    """A founder must listen at its own address. So a fourth node founds the group, adds the three, and leaves."""

    def command(self, port: int) -> list[str]:
        role = "--join" if port in self.ports else f"--peer {port}=127.0.0.1:{port}"
        flags = f"--id {port} --listen 127.0.0.1:{port} {role} --data-dir {port} --no-shell"
        return [str(self.programs / "raft_node"), *flags.split()]

    def open(self) -> None:
        self.start(founder := next(PORTS))
        super().open()

        def change(*words: object) -> None:
            until(lambda: output_of(self.programs / "raft_ctl", "--endpoints", *addresses([founder]), "-ojson", *words))

        for port in self.ports:
            change("add", port, *addresses([port + self.relay_offset]))
            change("promote", port)
        change("remove", founder)
        self.stop(founder)


class EmptyService(System):
    elects = True

    def program(self, *arguments: object) -> list[str]:
        return [str(self.programs / "lockstep_bench_empty_service"), *addresses(self.ports), *map(str, arguments)]

    def command(self, port: int) -> list[str]:
        return self.program(self.ports.index(port) + 1)


@dataclass
class Setting:
    programs: Path
    peers: Path
    seconds: float

    @contextmanager
    def running(self, kind: Callable[[Path, Path], System], distant: bool = False) -> Iterator[Any]:
        with tempfile.TemporaryDirectory() as root, closing(kind(self.programs, Path(root))) as system:
            os.sync()
            if distant:
                self.add_relays(system)
            system.open()
            yield system

    def add_relays(self, between: System) -> None:
        between.relay_offset = 4
        for port in (each + offset for each in between.ports for offset in (0, 1)):
            relay = f"-delay={ROUND_TRIP_MS / 2}ms", "relay", *addresses([port + between.relay_offset, port])
            between.processes[port + between.relay_offset] = subprocess.Popen([self.peers / "peers", *relay])

    def go_program(self, clients: int) -> list[str]:
        return [str(self.peers / "peers"), f"-clients={clients}", f"-bytes={VALUE_BYTES}", f"-seconds={self.seconds}"]

    def raft_node(self, loads: list[Load], distant: bool = False) -> list[Measured]:
        keys_a_client = 10 if distant else 1000  # the load writes and removes each key too
        with self.running(DistantRaftNodes if distant else RaftNodes, distant) as group:
            group.await_leader()
            return [group.measure(each, min(KEYS, each.in_flight * keys_a_client), self.seconds) for each in loads]

    def raft_node_with_snapshot(self, load: Load) -> Measured:
        """Lowers the distance between snapshots if the load's rate is too low to cover the default one."""
        distance = min(SNAPSHOT_BYTES, round(load.rate * self.seconds * VALUE_BYTES))

        class Members(RaftNodes):
            def command(self, port: int) -> list[str]:
                return [*super().command(port), f"--snapshot-bytes={distance}"]

        with self.running(Members) as group:
            group.await_leader()
            return dict(group.measure(load, KEYS, self.seconds))

    def empty_service(self, loads: list[Load]) -> list[Measured]:
        with self.running(EmptyService) as group:
            lasts = round(self.seconds * 1000)
            return [output_of(*group.program(0, each.in_flight, VALUE_BYTES, lasts)) for each in loads]

    def etcd(self, loads: list[Load], distant: bool = False) -> list[Measured]:
        with self.running(ALL["etcd"], distant) as group:
            words = "etcd", *addresses(group.ports)
            return [output_of(*self.go_program(each.in_flight), f"-rate={each.rate}", *words) for each in loads]

    def raft_block(self, clients: int) -> float:
        load = f"--sync --clients={clients} --bytes={VALUE_BYTES} --seconds={self.seconds} --rounds=1 --output=json"
        with tempfile.TemporaryDirectory() as root:
            command = ["env", f"LOCKSTEP_BENCH_DIR={root}", self.programs / "lockstep_bench_raft", *load.split()]
            return float(output_of(*command)["rows"][0]["per_second"])

    def hashicorp(self, clients: int) -> float:
        program = self.go_program(clients)

        class Members(System):
            elects = True

            def command(self, port: int) -> list[str]:
                return [*program, "raft", str(port), *addresses([port, *self.ports])]

        return self.rate_of_leader(Members, "hashicorp/raft")

    def dragonboat(self, clients: int) -> float:
        program, load = str(self.peers / "dragonboat"), [str(clients), str(VALUE_BYTES), str(self.seconds)]

        class Members(System):
            elects = True

            def command(self, port: int) -> list[str]:
                return [program, str(self.ports.index(port) + 1), ",".join(addresses(self.ports)), str(port), *load]

        return self.rate_of_leader(Members, "dragonboat")

    def rate_of_leader(self, kind: Callable[[Path, Path], System], name: str) -> float:
        """For a group whose leader runs the clients, prints their rate and exits."""
        with self.running(kind) as group:
            until(lambda: any(each.poll() is not None for each in group.processes.values()))
            printed = (group.root / "output").read_text()
        if found := re.search(r'^\{.*"rate".*', printed, re.MULTILINE):
            return float(json.loads(found[0])["rate"])
        raise RuntimeError(f"{name} has failed:\n{printed}")

    def aeron(self, loads: list[Load]) -> list[Measured]:
        """Aeron expects a core for each thread. Without them, its best way to idle depends on the load."""

        def best(load: Load, runs: tuple[Measured, ...]) -> Measured:
            rate = max(each["rate"] for each in runs)
            fast = [each for each in runs if each["rate"] >= 0.95 * min(rate, load.rate or rate)]
            return {key: min(each[key] for each in fast) for key in fast[0]} | {"rate": rate}

        by_load = zip(*(self.aeron_idling(loads, how) for how in ("backoff", "sleep", "yield")))
        return list(map(best, loads, by_load))

    def aeron_idling(self, loads: list[Load], how: str) -> list[Measured]:
        classes, listed = self.peers / "aeron", ",".join(f"{each.in_flight}:{each.rate}" for each in loads)

        def program(role: object, ports: list[int]) -> list[str]:
            load = role, ",".join(map(str, ports)), buffers, listed, VALUE_BYTES, self.seconds, how
            return [*JAVA, "-cp", f"{classes}:{classes}/*", "AeronPeer", *map(str, load)]

        class Members(System):
            elects = True

            def command(self, port: int) -> list[str]:
                return program(self.ports.index(port), self.ports)

        with tempfile.TemporaryDirectory(dir="/dev/shm") as buffers, self.running(Members) as group:
            return list(output_of(*program("client", group.ports)))

    def database(self, name: str, clients: int) -> float:
        with self.running(ALL[name]) as system:
            load = "--clients", clients, "--seconds", self.seconds
            return float(system.client("load", system.settle()[0], *load)["rate"])

    def log(self, pair_name: str, side_name: str) -> float:
        pairs, problems = find_pairs(str(self.programs), f"^{pair_name}$")
        if not pairs:
            raise RuntimeError(f"{pair_name} was not built: {problems}")
        side = pairs[0].sides[side_name]
        with tempfile.TemporaryDirectory() as root:
            if measured := side.measure(root):
                return float(measured[0])
        raise RuntimeError(f"{pair_name}: {side.error}")


def contests(of: Setting) -> Iterator[Contest]:
    def load(clients: int) -> str:
        return "1 client" if clients == 1 else f"{clients:,} clients"

    def rate(system: Callable[[list[Load]], list[Measured]], clients: int) -> Callable[[], float]:
        return lambda: system([Load(clients)])[0]["rate"]

    for n in 1, 16, 64, 256, 1024:
        yield Contest(f"`raft_node` | etcd | {load(n)}", rate(of.raft_node, n), rate(of.etcd, n))
    for n in 1, 64, 1024:
        yield Contest(f"`raft_node` | Aeron Cluster | {load(n)}", rate(of.raft_node, n), rate(of.aeron, n))
        yield Contest(f"empty service | Aeron Cluster | {load(n)}", rate(of.empty_service, n), rate(of.aeron, n))
        yield Contest(f"`raft_node` | Raft block | {load(n)}", rate(of.raft_node, n), partial(of.raft_block, n))
        yield Contest(f"Raft block | dragonboat | {load(n)}", partial(of.raft_block, n), partial(of.dragonboat, n))
    for n in 1, 16, 64:
        yield Contest(f"Raft block | hashicorp/raft | {load(n)}", partial(of.raft_block, n), partial(of.hashicorp, n))
    for name, ours, theirs in ("PrkDB cluster | NATS", "prkdb-cluster", "nats"), ("PrkDB | Redis", "prkdb", "redis"):
        yield Contest(f"{name} | {load(64)}", partial(of.database, ours, 64), partial(of.database, theirs, 64))
    for name, pair in (
        ("RocksDB | 64 writers", "peers/rocksdb_sync/64"),
        ("LevelDB's log | 1 writer, no sync", "peers/leveldb/100B"),
    ):
        yield Contest(f"log | {name}", partial(of.log, pair, "lockstep"), partial(of.log, pair, "peer"))
