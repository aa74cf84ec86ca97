#!/usr/bin/env python3
"""Follows docs/tutorial.md as a reader does, and then docs/raft-operations.md with the finished service.

usage: follow_tutorial.py               makes the page's edits, and compares the result with examples/tutorial
       follow_tutorial.py BIN PACKAGE   also runs its commands; BIN has lockstep-ctl, PACKAGE a lockstepConfig.cmake

A `cpp` block is an edit, and its first line says where it goes. A `console` block has commands and their output, in
which `...` matches anything. A command must succeed unless its comment says "exits with N". Other blocks are skipped.
"""

import contextlib
import difflib
import os
import re
import select
import shlex
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Iterator

SOURCE = Path(__file__).resolve().parents[2]
COMMAND_LIMIT_S = 600
REPEAT_LIMIT_S = 90

# These may come before the group is ready for them, since the test types faster than a reader. They are repeated until
# they give the shown output. The shop's own commands never are.
REPEATABLE = re.compile(r"cat |(ready; )?ctl (?!restore)")

# What depends on elections, on timing, or on the simulator's schedule.
VARYING = [
    r"(leader|voter) +\d+ +\d+ +[0-9a-f]{8}",
    r"\b(term|record|seed) \d+",
    r"\d+\.\d{6} s",
    r"\b(visitor|member)\d",
    r"\d+ seeds, [1-9]\d* failed",
    r"\d+ of \d+ faults.*(\n  fault .*)*",
    r"(?<=tries again after: ).*(?=outcome unknown)",
]


def blocks() -> list[tuple[str, str]]:
    """Returns the language and the text of each code block."""
    return re.findall(r"^```(\w*)\n(.*?)^```$", (SOURCE / "docs/tutorial.md").read_text(), re.M | re.S)


def edit(project: Path, block: str) -> None:
    instruction, code = block.split("\n", 1)
    parsed = re.fullmatch(r'// (\S+): (add above|add below|replace the line) "(.+)"', instruction)
    if not parsed:
        sys.exit(f"this code does not say where it goes:\n{block}")
    name, action, start = parsed.groups()
    lines = (project / name).read_text().splitlines(keepends=True)
    found = [number for number, line in enumerate(lines) if line.lstrip().startswith(start)]
    if len(found) != 1:
        sys.exit(f"{instruction}: {len(found)} lines begin like that")
    old = lines[found[0]]
    lines[found[0]] = {"add above": code + old, "add below": old + code, "replace the line": code}[action]
    (project / name).write_text("".join(lines))


def compare_with_finished(project: Path) -> None:
    for name in ("service.hpp", "main.cpp", "simulated.cpp"):
        path = f"examples/tutorial/{name}"
        finished, edited = (file.read_text().splitlines(keepends=True) for file in (SOURCE / path, project / name))
        if finished != edited:
            sys.exit("".join(difflib.unified_diff(finished, edited, path, "the template with the tutorial's edits")))


def matches(shown: str, printed: str) -> bool:
    shown, printed = (re.sub(r"(?m)^ +| +(?= )", "", re.sub("|".join(VARYING), "_", it)) for it in (shown, printed))
    lines = (
        r"(?:.*\n)*" if line == "..." else ".*".join(map(re.escape, line.split("..."))) + "\n"
        for line in shown.splitlines()
    )
    return re.fullmatch("".join(lines), printed) is not None


class Shell:
    """One bash session, which begins in the clone. `scratch` stands for the reader's home."""

    def __init__(self, scratch: Path, programs: str, package: str) -> None:
        environment = {name: value for name, value in os.environ.items() if not name.startswith("LOCKSTEP_")}
        environment.update(
            PATH=f"{programs}:{os.environ['PATH']}", lockstep_ROOT=package, CMAKE_GENERATOR="Unix Makefiles"
        )
        self.scratch = scratch
        self.bash = subprocess.Popen(
            ["bash"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, cwd=SOURCE, env=environment, start_new_session=True
        )

    def close(self) -> None:
        os.killpg(self.bash.pid, signal.SIGKILL)
        self.bash.communicate()

    def run(self, command: str) -> tuple[int, str]:
        assert self.bash.stdin and self.bash.stdout
        home = shlex.quote(f"{self.scratch}/")
        self.bash.stdin.write(f"{{ {command.replace('~/', home)}\n}} </dev/null &>{home}printed; echo $?\n".encode())
        self.bash.stdin.flush()
        if not select.select([self.bash.stdout], [], [], COMMAND_LIMIT_S)[0]:
            sys.exit(f"`{command}` has not ended")
        return int(self.bash.stdout.readline()), (self.scratch / "printed").read_text()

    def check(self, command: str, shown: str) -> None:
        print("$", command, flush=True)
        expected_status = int(command.partition("# exits with ")[2] or 0)
        deadline = time.monotonic() + (REPEAT_LIMIT_S if REPEATABLE.match(command) else 0)
        while True:
            status, printed = self.run(command)
            print(printed, end="", flush=True)
            if status == expected_status and matches(shown, printed):
                return
            if time.monotonic() >= deadline:
                sys.exit(f"`{command}` exited with {status}. The page shows {expected_status}, and:\n{shown}")
            time.sleep(0.5)


def commands(block: str) -> Iterator[tuple[str, str]]:
    """Yields each command with its shown output."""
    for part in re.split(r"(?m)^\$ ", block)[1:]:
        command, shown = part.split("\n", 1)
        yield command, shown


def make_edits(project: Path) -> None:
    subprocess.run([SOURCE / "dev", "new", project], check=True)
    for language, block in blocks():
        if language == "cpp":
            edit(project, block)


def follow(project: Path, shell: Shell) -> None:
    try:
        for language, block in blocks():
            if language == "cpp":
                edit(project, block)
            elif language == "console":
                for command, shown in commands(block):
                    shell.check(command, shown)
    except SystemExit:
        for log in sorted(project.glob("member-*.log")):
            print(log.read_text(), flush=True)
        raise


def main() -> None:
    if len(sys.argv) not in (1, 3):
        sys.exit(__doc__)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    with tempfile.TemporaryDirectory() as scratch:
        project = Path(scratch, "shop")
        if len(sys.argv) == 1:
            make_edits(project)
        else:
            programs, package = (os.path.abspath(each) for each in sys.argv[1:])
            with contextlib.closing(Shell(Path(scratch), programs, package)) as shell:
                follow(project, shell)
            page = SOURCE / "docs/raft-operations.md"
            subprocess.run([SOURCE / "tests/docs/run_page.sh", page, programs, project / "build"], check=True)
        compare_with_finished(project)


if __name__ == "__main__":
    main()
