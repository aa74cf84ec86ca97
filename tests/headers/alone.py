#!/usr/bin/env python3
"""Checks that each file compiles alone, included twice, without a warning. check.sh calls it.

    alone.py INCLUDE_DIRECTORY CLANG [FLAG...] < FILES

FILES has one path a line, absolute or relative to INCLUDE_DIRECTORY.

Parsing Asio and the lower floors again for each file would take most of the time. So some of FILES are precompiled as
bases. A file starts from a base only if it includes that base before its own first declaration, and thus gets nothing
that it lacks. Bases are not built on each other, because clang crashes on chained precompiled headers.
"""

import functools
import re
import subprocess
import sys
import tempfile
from pathlib import Path

INCLUDE = re.compile(r'^#include ["<](.+?)[">]', re.M)
PREAMBLE = re.compile(r"(?:(?://.*|#pragma once|#include .*|)\n)*")  # ends at the first #if or declaration
FOREIGN_HEADER_BYTES = 30_000  # the weight of a standard or Asio header, when bases are compared
WRITING_COST = 0.5  # of a precompiled header, as a share of parsing it


class IncludeGraph:
    def __init__(self, directory: Path) -> None:
        self.directory = directory

    @functools.cache
    def text(self, name: str) -> str:
        """The file's content; empty for another library's header."""
        path = self.directory / name
        return path.read_text(encoding="utf-8") if path.is_file() else ""

    @functools.cache
    def includes(self, name: str, preamble_only: bool) -> list[str]:
        text = self.text(name)
        preamble = PREAMBLE.match(text)
        return INCLUDE.findall(preamble[0] if preamble and preamble_only else text)

    @functools.cache
    def reachable(self, name: str, preamble_only: bool) -> set[str]:
        found: set[str] = set()
        pending = [name]
        while pending:
            new = set(self.includes(pending.pop(), preamble_only)) - found
            found |= new
            pending += new
        return found

    @functools.cache
    def weight(self, name: str) -> int:
        return sum(len(self.text(each)) or FOREIGN_HEADER_BYTES for each in self.reachable(name, False) | {name})

    def can_start_from(self, name: str, base: str) -> bool:
        # In a cycle of includes, the file would already be part of its base.
        return base in self.reachable(name, True) and name not in self.reachable(base, False)


def choose_bases(graph: IncludeGraph, names: list[str]) -> dict[str, str]:
    """Maps files to their bases. Adds the base that saves the most parsing, until none saves any."""
    users = {base: [name for name in names if graph.can_start_from(name, base)] for base in names}
    base_of: dict[str, str] = {}
    bases: set[str] = set()

    def saved(name: str) -> int:
        return graph.weight(base_of[name]) if name in base_of else 0

    def gainers(base: str) -> list[str]:
        return [name for name in users[base] if name not in bases and saved(name) < graph.weight(base)]

    def gain(base: str) -> float:
        cost = saved(base) + WRITING_COST * graph.weight(base)
        return sum(graph.weight(base) - saved(name) for name in gainers(base)) - cost

    while gain(best := max(names, key=gain)) > 0:
        base_of.update(dict.fromkeys(gainers(best), best))
        base_of.pop(best, None)
        bases.add(best)
    return base_of


def compiles(name: str, command: list[str], unit: Path) -> bool:
    unit.write_text(f'#include "{name}"\n' * 2, encoding="utf-8")
    passed = subprocess.run([*command, "-x", "c++-header", unit], check=False).returncode == 0
    if not passed:
        print(f"{name} does not compile alone", file=sys.stderr)
    return passed


def check(name: str, users: list[str], command: list[str]) -> bool:
    """Compiles the file from scratch, and then the files that have it as their base."""
    with tempfile.TemporaryDirectory() as scratch:
        precompiled = f"{scratch}/base.pch"
        output = ["-fpch-instantiate-templates", "-o", precompiled] if users else ["-fsyntax-only"]
        if not compiles(name, command + output, Path(scratch, "base.hpp")):
            return False
        from_base = [*command, "-include-pch", precompiled, "-fsyntax-only"]
        passed = [compiles(user, from_base, Path(scratch, "user.hpp")) for user in users]
        return all(passed)


def main() -> int:
    names = sys.stdin.read().splitlines()
    if len(sys.argv) < 3 or not names:
        print(__doc__, file=sys.stderr)
        return 2
    base_of = choose_bases(IncludeGraph(Path(sys.argv[1])), names)
    passed = [
        check(name, [user for user, base in base_of.items() if base == name], sys.argv[2:])
        for name in names
        if name not in base_of
    ]
    if not all(passed):
        return 1
    print(f"{len(names)} files compile alone")
    return 0


if __name__ == "__main__":
    sys.exit(main())
