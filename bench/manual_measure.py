"""The sections of manual.py. Each measures one round with the other scripts of bench/, and yields named samples."""

import json
import os
import platform
import random
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

BENCH = Path(__file__).resolve().parent
sys.path += [str(BENCH / folder) for folder in ("live_files", "peers", "prkdb")]

import manual_results as rows
import run
from live_files import compare as live
from live_files import synchronizers
from peers.contests import HEADLINE_SECONDS, LATENCY_SECONDS, Load, Measured, RaftNodes, Setting, output_of
from peers.device_writes import RECYCLING_PUTS, count_device_writes
from peers.instructions import count_instructions
from peers.workloads import WORKLOADS, LoadedEtcd, LoadedStore, rate_under
from prkdb import compare as databases
from prkdb.systems import until

Samples = Iterator[tuple[str, float]]


@dataclass
class Round:
    programs: Path
    peers: Path
    seconds: float
    number: int  # from 0

    @property
    def setting(self) -> Setting:
        return Setting(self.programs, self.peers, self.seconds)

    def lasting(self, least_seconds: float) -> Setting:
        return Setting(self.programs, self.peers, max(self.seconds, least_seconds))

    def in_turns[Item](self, sides: Iterable[Item]) -> list[Item]:
        """Reverses the order in every second round, so that no side always follows the other."""
        return list(sides)[:: -1 if self.number % 2 else 1]

    def output(self, program: str, *arguments: str, directory: str | None = None) -> str:
        with tempfile.TemporaryDirectory(dir=directory) as scratch:
            environment = dict(os.environ, LOCKSTEP_BENCH_DIR=scratch)
            return subprocess.check_output([self.programs / program, *arguments], env=environment, text=True)

    def json_rows(self, program: str, *arguments: str) -> Any:
        os.sync()
        common = f"--seconds={self.seconds}", "--rounds=1", "--output=json"
        return json.loads(self.output(program, *common, *arguments))["rows"]


def numbers(pattern: str, text: str) -> list[float]:
    """Returns the numbers that stand in `text` where `pattern` has a #."""
    if found := re.search(pattern.replace("#", r"([\d.]+)"), text, re.DOTALL):
        return [float(each) for each in found.groups()]
    raise RuntimeError(f"this output is not understood:\n{text}")


def limits(now: Round) -> Samples:
    pairs = {pair.name: pair for pair in run.find_pairs(str(now.programs), "")[0]}
    with tempfile.TemporaryDirectory() as scratch:
        for name in *rows.LIMITS, *rows.UNCACHED:
            for label, side in now.in_turns(pairs[name].sides.items()):
                measured = side.measure(scratch)
                if measured is None:
                    raise RuntimeError(f"{name}/{label}: {side.error}")
                yield f"{name}/{label}", measured[0]


def peers(now: Round) -> Samples:
    of = now.lasting(HEADLINE_SECONDS)
    contests: dict[str, tuple[Callable[[], float], Callable[[], float]]] = {
        "hashicorp": (partial(of.raft_block, 64), partial(of.hashicorp, 64)),
    }
    for name, pair in ("rocksdb", "peers/rocksdb_sync/64"), ("leveldb", "peers/leveldb/100B"):
        contests[name] = partial(of.log, pair, "lockstep"), partial(of.log, pair, "peer")
    for name, sides in contests.items():
        for label, measure in now.in_turns(zip(("lockstep", "peer"), sides)):
            yield f"peers/{name}/{label}", measure()


def remote(now: Round) -> Samples:
    of, loads = now.lasting(HEADLINE_SECONDS), [Load(each) for each in rows.IN_FLIGHT]

    def in_leader(rate: Callable[[int], float]) -> Callable[[list[Load]], list[Measured]]:
        return lambda chosen: [{"rate": rate(each.in_flight)} for each in chosen]

    systems: dict[str, Callable[[list[Load]], list[Measured]]] = {
        "etcd": of.etcd,
        "raft_node": of.raft_node,
        "Aeron Cluster": of.aeron,
        "empty service": of.empty_service,
        "Raft block": in_leader(of.raft_block),
        "dragonboat": in_leader(of.dragonboat),
    }
    for name, measure in now.in_turns(systems.items()):
        yield from ((f"remote/{name}/{load.in_flight}", each["rate"]) for load, each in zip(loads, measure(loads)))


def latency(now: Round) -> Samples:
    of = now.lasting(LATENCY_SECONDS)
    loads = [Load(1024, each) for each in rows.FIXED_RATES]
    systems: dict[str, Callable[[list[Load]], list[Measured]]] = {
        "etcd": of.etcd,
        "raft_node": lambda chosen: [of.raft_node_with_snapshot(each) for each in chosen],
        "Aeron Cluster": of.aeron,
    }
    for name, measure in now.in_turns(systems.items()):
        for load, each in zip(loads, measure(loads)):
            yield from ((f"latency/{name}/{load.rate}/{key}", each[key]) for key in ("rate", *rows.PERCENTILES))


def workloads(now: Round) -> Samples:
    for name, load in WORKLOADS.items():
        for label, kind in now.in_turns({"lockstep": LoadedStore, "peer": LoadedEtcd}.items()):
            yield f"workloads/{name}/{label}", rate_under(load, kind, now.lasting(HEADLINE_SECONDS))


def device_writes(now: Round) -> Samples:
    for name, earlier_puts in ("growing", 0), ("recycled", RECYCLING_PUTS):
        counted = count_device_writes(now.lasting(HEADLINE_SECONDS), earlier_puts)
        yield from ((f"device/{name}/bytes", counted.amplification), (f"device/{name}/requests", counted.per_second))


def distant(now: Round) -> Samples:
    of, loads = now.setting, [Load(each) for each in rows.DISTANT_IN_FLIGHT]
    for name, measure in now.in_turns({"raft_node": of.raft_node, "etcd": of.etcd}.items()):
        for load, each in zip(loads, measure(loads, True)):
            yield from ((f"distant/{name}/{load.in_flight}/{key}", each[key]) for key in ("rate", "p50"))


def instructions(now: Round) -> Samples:
    client, leader, *followers = count_instructions(now.programs)
    yield from (("instructions/client", client), ("instructions/leader", leader))
    yield "instructions/follower", sum(followers) / len(followers)


def group_rates(block: str, clients: list[int], flags: list[str], now: Round) -> Samples:
    load = ["--clients=" + ",".join(map(str, clients)), *flags]
    for sync, words in ("off", load), ("on", [*load, "--sync"]):
        for row in now.json_rows(f"lockstep_bench_{block}", *words):
            for key in ["per_second", "p50_us", "p99_us"] + ["limit_per_second"] * (sync == "on"):
                yield f"{block}/{sync}/{row['clients']}/{key}", row[key]


def raft_failover(now: Round, how: signal.Signals) -> float:
    """Returns the milliseconds from the leader's failure until a put through a follower has succeeded."""
    with now.setting.running(RaftNodes) as group:

        def ctl(port: int, *words: str) -> Any:
            flags = f"--endpoints=127.0.0.1:{port}", "--timeout=30s", "-ojson"
            return output_of(now.programs / "raft_ctl", *flags, *words)

        group.await_leader()
        leader = until(lambda: [port for port in group.ports if ctl(port, "status")[0]["role"] == "leader"])[0]
        follower = next(port for port in group.ports if port != leader)
        ctl(follower, "put", "ready", "again")
        began = time.monotonic()
        group.processes[leader].send_signal(how)
        ctl(follower, "put", "after", "failover")
        return 1000 * (time.monotonic() - began)


def failover(now: Round) -> Samples:
    for name, how in ("killed", signal.SIGKILL), ("stopped", signal.SIGSTOP):
        yield f"failover/raft/{name}", raft_failover(now, how)
        yield f"failover/sequencer/{name}", now.json_rows("lockstep_bench_sequencer", f"--failover={name}")[0]["ms"]


def live_files(now: Round) -> Samples:
    starts: list[live.Start] = [
        partial(synchronizers.lockstep, str(now.programs / "live_node"), "always"),
        partial(synchronizers.syncthing, "syncthing"),
        partial(synchronizers.lsyncd, "rsync"),
    ]
    with ExitStack() as stack:
        started = [stack.enter_context(live.running(each)) for each in starts]
        timers = now.in_turns(zip(rows.SYNCHRONIZERS, started))
        for _ in range(max(round(20 * now.seconds), 1)):
            for name, timer in timers:
                time.sleep(random.uniform(0.1, 0.15))  # Syncthing holds back an edit that closely follows another
                yield f"live/{name}/{live.EDIT}", 1000 * timer.edit()
        for name, timer in timers:
            seconds: live.Samples = defaultdict(list)
            live.measure_large(timer, rows.LARGE_MEBIBYTES, seconds)
            live.measure_many(timer, rows.SMALL_FILES, seconds)
            yield from ((f"live/{name}/{row}", 1000 * max(samples)) for row, samples in seconds.items())


def prkdb(now: Round) -> Samples:
    for name in now.in_turns(rows.DATABASES):
        with databases.running(name, now.programs) as system:
            databases.measure_load(system, now.seconds / 2, clients=64)  # warms up
            for row, clients in rows.DATABASE_LOADS.items():
                seconds = max(now.seconds, HEADLINE_SECONDS)
                yield f"prkdb/{name}/{row}", databases.measure_load(system, seconds, clients)["rate"]
            for row, lag in databases.measure_lag(system, now.seconds, rate=2000):
                yield f"prkdb/{name}/lag, {row}", lag
            yield f"prkdb/{name}/failover, ms", databases.measure_failover(system)


def idle_groups(now: Round) -> Samples:
    printed = now.output("lockstep_bench_groups", "idle", f"--seconds={5 * now.seconds}")
    pattern = r"each in # s.*?host takes # %.*?memory: # KiB.*?host takes # %"
    yield from zip(("idle/founding", "idle/percent", "idle/kib", "idle/percent, one down"), numbers(pattern, printed))


def busy_groups(now: Round) -> Samples:
    for row, (layout, flags) in rows.BUSY_GROUPS.items():
        words = "busy", f"--layout={layout}", f"--seconds={now.seconds / 2}", "--rounds=1", *flags.split()
        printed = now.output("lockstep_bench_groups", *words, directory=None if "sync" in flags else "/dev/shm")
        measured = numbers(layout + 3 * r" +# \(#\)", printed)
        for shape, rate, cores in zip(rows.GROUP_SHAPES, measured[::2], measured[1::2]):
            yield f"busy/{row}/{shape}/rate", rate
            yield f"busy/{row}/{shape}/cores", cores


def simulator(now: Round) -> Samples:
    for name in rows.SCENARIOS:
        seeds = max(round(50 * now.seconds), 2)
        report = json.loads(now.output("sim_run", f"--scenario={name}", f"--seeds={seeds}", "--twice=0", "--json"))
        for key in "seeds_per_minute", "events_per_second", "virtual_seconds_per_second":
            yield f"sim/{name}/{key}", report[key]


@dataclass
class Section:
    measure: Callable[[Round], Samples]
    programs: str  # those that it needs of lockstep
    others: str = ""  # and of other systems
    repeats: bool = True


SECTIONS = {
    "limits": Section(limits, "lockstep_bench"),
    "peers": Section(peers, "lockstep_bench_raft lockstep_bench_peers", "peers"),
    "remote": Section(
        remote, "raft_node raft_ctl lockstep_bench_raft lockstep_bench_empty_service", "peers etcd dragonboat java"
    ),
    "latency": Section(latency, "raft_node raft_ctl", "peers etcd java"),
    "workloads": Section(workloads, "lockstep_bench_store", "peers etcd openssl"),
    "device-writes": Section(device_writes, "raft_node raft_ctl"),
    "distant": Section(distant, "raft_node raft_ctl", "peers etcd"),
    "raft": Section(partial(group_rates, "raft", rows.IN_FLIGHT, ["--bytes=256"]), "lockstep_bench_raft"),
    "sequencer": Section(partial(group_rates, "sequencer", rows.SEQUENCER_CLIENTS, []), "lockstep_bench_sequencer"),
    "failover": Section(failover, "raft_node raft_ctl lockstep_bench_sequencer"),
    "live-files": Section(live_files, "live_node", "syncthing lsyncd rsync"),
    "prkdb": Section(prkdb, "prkdb prkdb_load", "redis-server psql etcd nats-server"),
    "busy-groups": Section(busy_groups, "lockstep_bench_groups"),
    "simulator": Section(simulator, "sim_run"),
    "idle-groups": Section(idle_groups, "lockstep_bench_groups", repeats=False),
    "instructions": Section(instructions, "raft_node raft_ctl", "valgrind", repeats=False),
}


def missing_programs(section: Section, programs: Path) -> list[str]:
    ours = [str(programs / each) for each in section.programs.split()]
    return [each for each in ours + section.others.split() if not shutil.which(each)]


def first_match(pattern: str, *command: str) -> str:
    try:
        found = re.search(pattern, subprocess.run(command, capture_output=True, text=True).stdout, re.MULTILINE)
    except OSError:
        found = None
    return found[1] if found else "unknown"


def describe_machine(programs: Path) -> dict[str, str]:
    here = run.machine()
    compiler = first_match(r"^CMAKE_CXX_COMPILER:\w+=(.*)", "cat", str(programs.parent / "CMakeCache.txt"))
    family = "clang" if "clang" in first_match("(.*)", compiler, "--version") else "g++"
    return {
        "processors": str(here["processors"]),
        "processor": here["processor"],
        "hypervisor": first_match(r"^Hypervisor vendor: *(.*)", "env", "LC_ALL=C", "lscpu"),
        "system": "Linux " + ".".join(platform.release().split(".")[:2]),
        "file system": first_match(r"\n(\S+)", "df", "--output=fstype", tempfile.gettempdir()),
        "compiler": family + " " + first_match(r"(\d+\.\d+)", compiler, "--version"),
    }


def other_versions() -> dict[str, str]:
    commands = {
        "etcd": ["etcd", "--version"],
        "Aeron": ["grep", "-A1", "aeron-all", str(BENCH / "peers/aeron/pom.xml")],
        "dragonboat": ["grep", "require.*dragonboat", str(BENCH / "peers/dragonboat/go.mod")],
        "hashicorp/raft": ["grep", "hashicorp/raft ", str(BENCH / "peers/go/go.mod")],
        "NATS": ["nats-server", "--version"],
        "Redis": ["redis-server", "--version"],
        "PostgreSQL": ["psql", "--version"],
        "RocksDB": ["dpkg-query", "-W", "librocksdb-dev"],
        "LevelDB": ["dpkg-query", "-W", "libleveldb-dev"],
        "Syncthing": ["syncthing", "--version"],
        "lsyncd": ["lsyncd", "-version"],
    }
    return {name: first_match(r"(\d+(\.\d+)+)", *command) for name, command in commands.items()}


def busy_share() -> float:
    """Returns the share of the processors that is in use, over one second."""

    def ticks() -> tuple[int, int]:
        counts = [int(each) for each in Path("/proc/stat").read_text().split()[1:9]]
        return counts[3] + counts[4], sum(counts)

    idle_before, all_before = ticks()
    time.sleep(1)
    idle_after, all_after = ticks()
    return round(1 - (idle_after - idle_before) / (all_after - all_before), 2)
