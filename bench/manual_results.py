"""bench/results.json: the measurements from which the manual's figures are rendered."""

import hashlib
import json
import statistics
from dataclasses import asdict, dataclass, field
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
PATH = ROOT / "bench" / "results.json"


@dataclass
class Section:
    date: str
    seconds: float  # of each load
    busy_before: float  # the share of the machine's processors that other programs used before the run
    rounds: int = 0
    samples: dict[str, list[float]] = field(default_factory=dict)  # mostly one value for each round


@dataclass
class Ratio:
    """The ratio of two medians, and the least and greatest ratio in one round."""

    middle: float
    least: float
    greatest: float


@dataclass
class Results:
    machine: dict[str, str]
    versions: dict[str, str] = field(default_factory=dict)
    sections: dict[str, Section] = field(default_factory=dict)
    missing: set[str] = field(default_factory=set)  # the figures that a page has asked for in vain

    @staticmethod
    def load() -> Results:
        saved = json.loads(PATH.read_text())
        sections = {name: Section(**each) for name, each in saved["sections"].items()}
        return Results(saved["machine"], saved["versions"], sections)

    def text(self) -> str:
        sections = {name: asdict(each) for name, each in self.sections.items()}
        lines = json.dumps({"machine": self.machine, "versions": self.versions, "sections": sections}, indent=1)
        # The samples of one figure share a line.
        return lines.replace(",\n     ", ", ").replace("[\n     ", "[").replace("\n    ]", "]") + "\n"

    def save(self) -> None:
        unfinished = PATH.with_suffix(".new")
        unfinished.write_text(self.text())
        unfinished.replace(PATH)

    def digest(self) -> str:
        return hashlib.sha256(self.text().encode()).hexdigest()[:16]

    def samples(self, name: str) -> list[float]:
        """Returns NaN as the only sample of a figure that was not measured."""
        for section in self.sections.values():
            if name in section.samples:
                return section.samples[name]
        self.missing.add(name)
        return [float("nan")]

    def rows_of(self, section: str) -> list[str]:
        """Returns each ROW of the figures SECTION/ROW/SIDE, in the order in which they were measured."""
        if section not in self.sections:
            self.missing.add(section)
            return []
        return list(dict.fromkeys(name.split("/")[1] for name in self.sections[section].samples))

    def median(self, name: str) -> float:
        return statistics.median(self.samples(name))

    def ratio(self, ours: str, theirs: str) -> Ratio:
        rounds = [a / b for a, b in zip(self.samples(ours), self.samples(theirs))]
        return Ratio(self.median(ours) / self.median(theirs), min(rounds), max(rounds))


# The rows that are both measured and shown.

LIMITS = {  # the pairs of run.py, with their unit
    "frame/echo/64B": "/s",
    "frame/pipelined/100B": "/s",
    "append/100B/recycled": "/s",
    "append/1KiB/new": "/s",
    "durable/1/inline": "/s",
    "durable/1/offloaded": "/s",
    "durable/64/offloaded": "/s",
    "durable/64/offloaded_new": "/s",
    "durable/512/offloaded": "/s",
    "durable/512/offloaded_new": "/s",
    "recovery/scan/1KiB": "B/s",
    "ship/memory/1KiB": "B/s",
    "ship/sealed/1KiB": "B/s",
    "ship/follower_log/1KiB": "B/s",
    "ship/raft_member/1KiB": "B/s",
}
UNCACHED = {  # further pairs, whose limit reads from the page cache
    "uncached/restart/1KiB": "a restart scans its last segment",
    "uncached/follower/1KiB": "a leader reads records for a follower",
}
IN_FLIGHT = [1, 64, 1024]
FIXED_RATES = [1000, 4000, 16_000, 64_000]
PERCENTILES = {"p50": "p50", "p99": "p99", "p999": "p99.9"}
DISTANT_IN_FLIGHT = [1, 1024]
SEQUENCER_CLIENTS = [1, 64, 1000]
SYNCHRONIZERS = ["live_node", "Syncthing", "lsyncd"]
LARGE_MEBIBYTES, SMALL_FILES = 64, 300
DATABASES = {
    "prkdb": "PrkDB, one follower",
    "redis": "Redis",
    "postgres": "PostgreSQL",
    "prkdb-cluster": "PrkDB, three nodes",
    "etcd": "etcd",
    "nats": "NATS JetStream",
}
DATABASE_LOADS = {"1 client": 1, "64 clients": 64}
BUSY_GROUPS = {  # the layout and the flags of lockstep_bench_groups
    "1,024, off | one member": ("one member", ""),
    "1,024, off | three processes": ("three processes", ""),
    "1,024, journal | three processes": ("three processes", "--sync"),
    "64, journal | three processes": ("three processes", "--clients=64 --sync"),
    "64, separate syncs | three processes": ("three processes", "--clients=64 --separate-syncs"),
}
GROUP_SHAPES = ["one group", "16 groups, 1 thread", "16 groups, 2 threads"]
SCENARIOS = ["log", "rpc", "catchup", "cityhall", "raft", "sequencer"]
