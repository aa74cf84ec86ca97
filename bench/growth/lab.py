"""Runs the built programs in a temporary directory, and reads from /proc what they cost."""

import os
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parent.parent))
from live_files.synchronizers import free_ports  # noqa: E402
from prkdb.systems import until  # noqa: E402

Process = subprocess.Popen[bytes]
counts_kernel = True  # in processor_seconds()


class Failure(Exception):
    """A program has not done what the measurement needs."""


def free_addresses(count: int) -> list[str]:
    return [f"127.0.0.1:{port}" for port in free_ports(count)]


def port_of(address: str) -> str:
    return address.rpartition(":")[2]


def processor_seconds(*processes: Process) -> float:
    """Counts all threads. The clock's id is that of clock_getcpuclockid(3), or its sibling for user space alone."""
    return sum(time.clock_gettime(~each.pid << 3 | (2 if counts_kernel else 1)) for each in processes)


def memory_bytes(process: Process) -> int:
    """Counts anonymous memory only: mapped files are page cache, which the kernel can reclaim."""
    for line in Path(f"/proc/{process.pid}/status").read_text().splitlines():
        if line.startswith("RssAnon:"):
            return 1024 * int(line.split()[1])
    return 0  # it has exited


def has_socket(process: Process) -> bool:
    return any(each.is_socket() for each in Path(f"/proc/{process.pid}/fd").iterdir())


@dataclass
class Cost:
    processor_seconds: float = 0
    peak_bytes: int = 0


@contextmanager
def sampled[Sample](measure: Callable[[], Sample], interval_seconds: float) -> Iterator[list[Sample]]:
    """Measures at once, and then on another thread until the block ends."""
    samples, ended = [measure()], threading.Event()

    def repeat() -> None:
        while not ended.wait(interval_seconds):
            samples.append(measure())

    sampler = threading.Thread(target=repeat)
    sampler.start()
    try:
        yield samples
    finally:
        ended.set()
        sampler.join()


@contextmanager
def cost_of(process: Process) -> Iterator[Cost]:
    """Measures a process until the block ends. The block must not reap it."""
    cost, before = Cost(), processor_seconds(process)
    with sampled(lambda: memory_bytes(process), 0.01) as memory:
        yield cost
    cost.processor_seconds = processor_seconds(process) - before
    cost.peak_bytes = max(memory)


@contextmanager
def bare_syncs(path: Path) -> Iterator[list[float]]:
    """Overwrites and syncs one byte each 5 ms until the block ends. Collects how long each took."""

    def sync(file: int) -> float:
        began = time.monotonic()
        os.pwrite(file, b"x", 0)
        os.fdatasync(file)
        return time.monotonic() - began

    with open(path, "wb") as opened, sampled(lambda: sync(opened.fileno()), 0.005) as seconds:
        yield seconds


class Lab:
    """One measurement's directory and processes. close() kills the processes and removes the directory."""

    def __init__(self, programs: Path, parent: Path | None, load_seconds: float) -> None:
        self.programs, self.load_seconds = programs, load_seconds
        self.directory = tempfile.TemporaryDirectory(prefix="lockstep-growth-", dir=parent)
        self.root = Path(self.directory.name)
        self.running: list[Process] = []

    def close(self) -> None:
        for process in self.running:
            process.kill()
        for process in self.running:
            process.wait()
        self.directory.cleanup()

    def start(
        self, program: str, *words: object, stdin: int = subprocess.DEVNULL, stdout: int = subprocess.DEVNULL
    ) -> Process:
        """Starts a process. until() fails if it exits before stop(), kill() or finish()."""
        with open(self.root / "errors", "ab") as errors:
            process = subprocess.Popen(
                [self.programs / program, *map(str, words)], cwd=self.root, stdin=stdin, stdout=stdout, stderr=errors
            )
        self.running.append(process)
        return process

    def finish(self, process: Process) -> None:
        """Waits until the process exits, which it must do with 0."""
        code = process.wait()
        self.running.remove(process)
        if code != 0:
            raise self.exited(process)

    def stop(self, process: Process) -> None:
        process.terminate()
        self.finish(process)

    def kill(self, process: Process) -> None:
        process.kill()
        process.wait()
        self.running.remove(process)

    def exited(self, process: Process) -> Failure:
        last_lines = (self.root / "errors").read_text(errors="replace").splitlines()[-5:]
        return Failure("\n  ".join([f"exit code {process.returncode} of {process.args!r}", *last_lines]))

    def output(self, program: str, *words: object) -> bytes:
        """Runs a short command. Raises CalledProcessError if it fails."""
        return subprocess.check_output(
            [self.programs / program, *map(str, words)], cwd=self.root, stdin=subprocess.DEVNULL, stderr=subprocess.PIPE
        )

    def cost(self, program: str, *words: object, typed: str = "", lines: int | None = None) -> Cost:
        """Runs a command to its end. It reads `typed`, and must print `lines` lines if that is given."""
        process = self.start(program, *words, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert process.stdin and process.stdout
        with cost_of(process) as cost, process.stdout:
            with process.stdin:
                process.stdin.write(typed.encode())
            printed = sum(1 for _ in process.stdout)
            os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOWAIT)
            from_its_start = processor_seconds(process)
        self.finish(process)
        if lines not in (None, printed):
            raise Failure(f"{program} has printed {printed} lines instead of {lines}")
        return Cost(from_its_start, cost.peak_bytes)

    def until(self, condition: Callable[[], object]) -> None:
        """Polls until the condition holds. A command that fails in it is tried again."""

        def holds() -> object:
            for process in self.running:
                if process.poll() is not None:
                    raise self.exited(process)
            return condition()

        until(holds)

    def until_idle(self) -> None:
        """Waits until the processes have finished their background work, such as snapshots and freeing files."""

        def is_idle() -> bool:
            before, seconds = processor_seconds(*self.running), self.load_seconds / 3
            time.sleep(seconds)
            return processor_seconds(*self.running) - before < seconds / 25

        self.until(is_idle)

    def disk_bytes(self, name: str) -> int:
        # du tolerates files that a running node removes meanwhile.
        return int(subprocess.run(["du", "-sb", self.root / name], capture_output=True).stdout.split()[0])
