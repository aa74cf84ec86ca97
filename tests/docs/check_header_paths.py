#!/usr/bin/env python3
"""Checks that every header that a C++ comment or a Markdown page names exists.

usage: check_header_paths.py FILE...    (all C++ and Markdown files, relative to the repository's root)

A name may be relative to its file, or the end of a header's path, such as log/cursor.hpp. The forwarders in
tests/headers/moved.txt have no contract to read, so only the changelog may name them.
"""

import os
import re
import sys
from collections.abc import Iterator
from pathlib import Path

HEADER = re.compile(r"(?<![\w./*>-])[\w./-]*\w\.hpp\b")
THIRD_PARTY = re.compile(r"asio[./]")


def named_headers(file: Path) -> Iterator[tuple[int, str]]:
    """Yields the line number and the name of each header in the file's prose."""
    for number, line in enumerate(file.read_text(encoding="utf-8").split("\n"), 1):
        prose = line if file.suffix == ".md" else line.partition("//")[2]
        for name in HEADER.findall(re.sub(r"https?://\S+", "", prose)):
            if not THIRD_PARTY.match(name) and name.islower():  # capitals mark a placeholder
                yield number, name


def path_endings(files: set[Path]) -> set[str]:
    return {"/".join(file.parts[first:]) for file in files for first in range(len(file.parts))}


def main() -> int:
    files = {Path(name) for name in sys.argv[1:]}
    if not files:
        sys.exit(__doc__)
    moved = re.findall(r"^lockstep/\S+", Path("tests/headers/moved.txt").read_text(), re.M)
    forwarders = {Path("include", name) for name in moved}
    current, old = path_endings(files - forwarders), path_endings(forwarders)
    status = 0
    for file in sorted(files):
        for number, name in named_headers(file):
            readings = {name, os.path.normpath(file.parent / name)}
            if readings & current or (readings & old and file.name == "CHANGELOG.md"):
                continue
            fault = "has moved: see tests/headers/moved.txt" if readings & old else "does not exist"
            print(f"{file}:{number}: {name} {fault}", file=sys.stderr)
            status = 1
    return status


if __name__ == "__main__":
    sys.exit(main())
