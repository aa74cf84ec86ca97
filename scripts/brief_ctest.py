#!/usr/bin/env python3
"""Runs ctest with these arguments, and has its exit status. Prints progress, each failure with its output, and the
summary, instead of two lines for each test."""

import re
import signal
import subprocess
import sys
import time
from collections.abc import Iterable, Iterator

RESULT = re.compile(r" *(\d+)/(\d+) Test +#\d+: ")
GOOD_END = re.compile(r"( Passed|\*\*\*Skipped|\*\*\*Not Run \(Disabled\)) +[\d.]+ sec$")
NOISE = re.compile(r" +Start +\d+: |Label Time Summary:$|\S+ += +[\d.]+ sec\*proc ")
PROGRESS_SECONDS = 15


def shorten(lines: Iterable[str]) -> Iterator[str]:
    began = reported = time.monotonic()
    failed = 0
    for line in lines:
        result = RESULT.match(line)
        if not result:
            if not NOISE.match(line):
                yield line
        elif not GOOD_END.search(line):
            failed += 1
            yield line
        elif time.monotonic() - reported >= PROGRESS_SECONDS:
            reported = time.monotonic()
            yield f"{result[1]} of {result[2]} tests after {reported - began:.0f} s, {failed} failed\n"


def main() -> int:
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    command = ["ctest", *sys.argv[1:]]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, encoding="latin-1") as ctest:
        assert ctest.stdout
        for line in shorten(ctest.stdout):
            sys.stdout.buffer.write(line.encode("latin-1"))  # a test may print any bytes
            sys.stdout.buffer.flush()
    return ctest.returncode if ctest.returncode >= 0 else 128 - ctest.returncode


if __name__ == "__main__":
    sys.exit(main())
