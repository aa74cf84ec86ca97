"""Counts the user instructions of one put with callgrind: in raft_ctl, and in each of three raft_nodes."""

import re
import subprocess
import tempfile
from contextlib import closing
from pathlib import Path

from contests import VALUE_BYTES, RaftNodes, addresses
from systems import until

IN_FLIGHT = 256
WARM_UP_PUTS = 20_000  # fills the change feeds
COUNTED_PUTS = 30_000


def callgrind(output: Path) -> list[str]:
    return ["valgrind", "-q", "--tool=callgrind", f"--callgrind-out-file={output}"]


def control(flag: str, processes: list[subprocess.Popen[bytes]]) -> None:
    commands = [["callgrind_control", flag, str(each.pid)] for each in processes]
    for each in [subprocess.Popen(each, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) for each in commands]:
        each.wait()


def instructions_for_each_call(dump: Path, function: str) -> int:
    """`function` must be called once for each put."""
    text = dump.read_text()
    numbers = {number for number, name in re.findall(r"^c?fn=\((\d+)\) (.*)", text, re.MULTILINE) if function in name}
    calls = re.findall(r"^cfn=\((\d+)\).*\ncalls=(\d+)", text, re.MULTILINE)
    total = int(re.findall(r"^totals: (\d+)", text, re.MULTILINE)[0])
    return total // sum(int(count) for number, count in calls if number in numbers)


class CountedNodes(RaftNodes):
    def command(self, port: int) -> list[str]:
        return [*callgrind(self.root / f"counts-{port}"), *super().command(port), "--election-timeout=10s"]

    def wait_for_puts(self, count: int) -> None:
        def index() -> int:
            return int(self.ctl("put", "mark", "yes")["index"])

        end = until(index) + count
        until(lambda: index() >= end)


def count_instructions(programs: Path) -> list[int]:
    """Returns the counts of the client, the leader and the two followers."""
    with tempfile.TemporaryDirectory() as root, closing(CountedNodes(programs, Path(root))) as group:
        group.open()
        group.wait_for_puts(1)
        load = f"--timeout=60s bench --clients {IN_FLIGHT} --reads 0 --value-size {VALUE_BYTES} --duration 1h"
        command = [str(programs / "raft_ctl"), "--endpoints", ",".join(addresses(group.ports)), *load.split()]
        with subprocess.Popen([*callgrind(group.root / "counts"), *command]) as client:
            try:
                for puts, flag in (WARM_UP_PUTS, "--zero"), (COUNTED_PUTS, "--dump"):
                    group.wait_for_puts(puts)
                    control(flag, [client, *group.processes.values()])
            finally:
                client.kill()
        nodes = [instructions_for_each_call(group.root / f"counts-{each}.1", "table::advance") for each in group.ports]
        return [instructions_for_each_call(group.root / "counts.1", "histogram::record"), *sorted(nodes, reverse=True)]


def counts_text(counts: list[int]) -> str:
    parts = "client {:,}, leader {:,}, followers {:,} and {:,}".format(*counts)
    return f"user instructions for a put, {IN_FLIGHT} in flight: {sum(counts):,} ({parts})"
