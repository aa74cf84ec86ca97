#!/usr/bin/env python3
"""Types the commands of a page into bash, as its reader does.

usage: reader.py PAGE BIN    follows PAGE in an empty directory, with the built programs of BIN

The test of a page may differ from a reader only in these ways:

- HOME is a scratch directory. PATH and LANG are Debian's defaults, and no other variable is inherited.
- If the page expects built programs on PATH, their folder is there.
- 127.0.0.1 becomes a loopback address of the test's own, so that tests can use the same ports at once.
- Where the page tells its reader to wait or to repeat a command, the test does so.

An `sh` block has commands. A comment such as "# 5" or "# prints 5, because" is a command's output. A `console` block
has commands after "$ ", each followed by its output, in which `...` matches anything. Each command must succeed, also
within a loop or a list, unless its comment says "exits with N".
"""

import itertools
import os
import re
import select
import shlex
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

STANDARD_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
HOST = f"127.{64 + (os.getpid() >> 16)}.{os.getpid() >> 8 & 255}.{os.getpid() & 255}"
COMMAND_LIMIT_S = 1800  # a first build on a busy machine
REPEAT_LIMIT_S = 90
JOB_NOTICE = re.compile(r"(?m)^\w+: line \d+: +\d+ (Killed|Terminated) .*\n")  # may come with any later command


def environment(home: Path, *programs: Path) -> dict[str, str]:
    return {"HOME": str(home), "PATH": ":".join([*map(str, programs), STANDARD_PATH]), "LANG": "C.UTF-8"}


def blocks(page: Path, section: str = "") -> list[tuple[str, str]]:
    """Returns the language and the text of each code block of the page, or of the section with that title."""
    text = page.read_text().split(f"\n## {section}\n")[1].split("\n## ")[0] if section else page.read_text()
    return re.findall(r"^```(\w*)\n(.*?)^```$", text, re.M | re.S)


def is_complete(command: str) -> bool:
    parsed = subprocess.run(["bash", "-n"], input=command, text=True, capture_output=True)
    return parsed.returncode == 0 and not parsed.stderr and not command.endswith("\\\n")


def commands(language: str, block: str) -> Iterator[tuple[str, str]]:
    """Yields each command with its shown output."""
    if language == "console":
        for part in re.split(r"(?m)^\$ ", block)[1:]:
            command, shown = part.split("\n", 1)
            yield command, shown
    elif language == "sh":
        command = ""
        for line in block.splitlines(keepends=True):
            command += line
            if command.strip() and is_complete(command):
                number = re.search(r"  # (?:prints )?(\d+)(,.*)?$", line)
                yield command.strip(), number[1] if number else "..."
                command = ""
        if command.strip():
            sys.exit(f"this command is incomplete:\n{command}")


def matches(shown: str, printed: str) -> bool:
    shown, printed = (re.sub(r"(?m)^ +| +(?= )", "", each) for each in (shown, printed))
    lines = (
        r"(?:.*\n)*" if line == "..." else ".*".join(map(re.escape, line.split("..."))) + "\n"
        for line in shown.splitlines()
    )
    return re.fullmatch("".join(lines), printed) is not None


class Reader:
    """One bash session that begins in `directory`. Leaving its `with` block kills what the session has started."""

    def __init__(self, directory: Path, variables: dict[str, str]) -> None:
        self._outputs = tempfile.TemporaryDirectory()
        self._numbers = itertools.count()
        self._bash = subprocess.Popen(
            "bash", stdin=subprocess.PIPE, stdout=subprocess.PIPE, cwd=directory, env=variables, start_new_session=True
        )
        self._send("trap 'first_failure=${first_failure:-$?}' ERR")

    def __enter__(self) -> Reader:
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        if not failure:  # so that the jobs' files can be removed
            self._send("exec 2>/dev/null")
            self._run("kill -9 $(jobs -p); wait")
        os.killpg(self._bash.pid, signal.SIGKILL)
        self._bash.communicate()
        self._outputs.cleanup()

    def follow(self, page: Path, section: str = "") -> None:
        typed = [each for language, block in blocks(page, section) for each in commands(language, block)]
        if not typed:
            sys.exit(f"{page} has no commands" + (f' under "{section}"' if section else ""))
        for command, shown in typed:
            self.check(command, shown)

    def check(self, command: str, shown: str = "...", varying: str = "(?!)", may_repeat: bool = False) -> None:
        """Exits unless the command ends as shown. What the pattern `varying` matches is not compared."""
        command, shown = (each.replace("127.0.0.1", HOST) for each in (command, shown))
        print("$", command, flush=True)
        expected_status = int(command.partition("# exits with ")[2] or 0)
        deadline = time.monotonic() + (REPEAT_LIMIT_S if may_repeat else 0)
        while True:
            status, printed = self._run(command)
            print(printed, end="", flush=True)
            if status == expected_status and matches(re.sub(varying, "_", shown), re.sub(varying, "_", printed)):
                return
            if time.monotonic() >= deadline:
                sys.exit(f"`{command}` exited with {status}. The page shows {expected_status}, and:\n{shown}")
            time.sleep(0.5)

    def _send(self, text: str) -> None:
        assert self._bash.stdin
        self._bash.stdin.write(f"{text}\n".encode())
        self._bash.stdin.flush()

    def _run(self, command: str) -> tuple[int, str]:
        assert self._bash.stdout
        output = Path(self._outputs.name, str(next(self._numbers)))  # a background job keeps writing to its own
        self._send(f"first_failure=; {{ {command}\n}} </dev/null &>{shlex.quote(str(output))}")
        self._send("echo ${first_failure:-$?}")
        has_ended = select.select([self._bash.stdout], [], [], COMMAND_LIMIT_S)[0]
        status = self._bash.stdout.readline() if has_ended else b""
        printed = JOB_NOTICE.sub("", output.read_text(errors="replace")) if output.exists() else ""
        if not status:
            sys.exit(f"{printed}`{command}` has {'ended the shell' if has_ended else 'not ended'}")
        return int(status), printed if printed.endswith("\n") or not printed else printed + "\n"


def exit_on_sigterm() -> None:
    """So that `with` blocks clean up."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    exit_on_sigterm()
    page, programs = (Path(each).resolve() for each in sys.argv[1:])
    with tempfile.TemporaryDirectory() as home, Reader(Path(home), environment(Path(home), programs)) as reader:
        reader.follow(page)


if __name__ == "__main__":
    main()
