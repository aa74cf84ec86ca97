"""A test case that runs programs and the page's commands in a directory, and on a loopback address, of its own."""

import itertools
import operator
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import unittest
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import page

sys.path.append(str(page.SOURCE / "tests/docs"))

import reader  # noqa: E402

PATIENCE_SECONDS = 60
BIN = Path(os.environ.get("LOCKSTEP_BIN", page.SOURCE / "build/release/bin")).resolve()
os.environ["PATH"] = f"{BIN}:{os.environ['PATH']}"  # for programs that a test starts outside a Case's environment
HOST: str = reader.HOST
PORTS = itertools.count(20000)  # below the ports that the system hands out
WARNING = re.compile(r"^\S+ (?:warning|error) +\[.*?\] (.*)$|^\S+ \S+ - \S+ - (?:WARNING|ERROR) - (.*)$", re.M)


def until[T](condition: Callable[[], T]) -> T:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not (result := condition()):
        if time.monotonic() > deadline:
            raise AssertionError(f"still false after {PATIENCE_SECONDS} s")
        time.sleep(0.05)
    return result


def skip_all(reason: str) -> None:
    print(f"skipped: {reason}")
    sys.exit(77)


class Case(unittest.TestCase):
    def setUp(self) -> None:
        self.root = Path(tempfile.mkdtemp(prefix="operations-"))
        self.processes: list[subprocess.Popen[bytes]] = []
        self.environment: dict[str, str] = reader.environment(self.root, BIN)
        self.addCleanup(shutil.rmtree, self.root)

    def tearDown(self) -> None:
        for process in self.processes:
            process.send_signal(signal.SIGKILL)
        for process in self.processes:
            process.wait()
        logs = {path.name: path.read_text(errors="replace") for path in sorted(self.root.glob("*.log"))}
        for name, text in logs.items():  # ctest shows this only after a failure
            print(f"--- {self.id()}: {name}", *(line[:300] for line in text.splitlines()[-25:]), sep="\n")
        spans = [span for section in page.log_lines().values() for span in section]
        warnings = {"".join(each) for text in logs.values() for each in WARNING.findall(text)}
        unexplained = [line for line in warnings if not any(page.quotes(span, line) for span in spans)]
        self.assertEqual(unexplained, [], "no table of log lines explains these warnings")

    def spawn(self, name: str, *command: str) -> subprocess.Popen[bytes]:
        """Starts a program that logs to NAME.log, and prints to NAME.out."""
        with open(self.root / f"{name}.log", "ab") as log, open(self.root / f"{name}.out", "wb") as out:
            process = subprocess.Popen(
                command, cwd=self.root, env=self.environment, stdin=subprocess.DEVNULL, stdout=out, stderr=log
            )
        self.processes.append(process)
        return process

    def attempt(self, *command: str, text: str = "") -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            command, cwd=self.root, env=self.environment, input=text, capture_output=True, text=True, timeout=120
        )

    def output(self, *command: str) -> str:
        done = self.attempt(*command)
        self.assertEqual(done.returncode, 0, f"{command}\n{done.stdout}{done.stderr}")
        return done.stdout

    def follow(self, block: str, /, **variables: object) -> str:
        """Runs a block of the page, with the variables that its text names."""
        return self.output(*shell(page.block(block), **variables))


def shell(script: str, **variables: object) -> list[str]:
    return ["env", *(f"{name}={value}" for name, value in variables.items()), "bash", "-euo", "pipefail", "-c", script]


class Overlapping(unittest.TestSuite):
    """Runs three tests at a time, since they mostly wait for timers."""

    def run(self, result: unittest.TestResult, debug: bool = False) -> unittest.TestResult:
        with ThreadPoolExecutor(3) as pool:
            list(pool.map(operator.methodcaller("run", result), self))
        return result


def main() -> None:
    loader = unittest.TestLoader()
    loader.suiteClass = Overlapping
    unittest.main(testLoader=loader)
