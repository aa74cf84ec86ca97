#!/usr/bin/env python3
"""Works on the translation units of a configured build. Run it in the checkout's root.

usage: units.py list BUILD [COMMIT]   print the units, largest first; with COMMIT, those whose own files differ from it
       units.py parse BUILD PATH...   check the syntax of these units or folders, with the build's compiler and flags

A unit's own files are its source and all that this includes from the checkout, except the library's headers.
A file that has only moved does not differ.
"""

import json
import os
import re
import shlex
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import cache
from pathlib import Path

ROOT = Path.cwd()
INCLUDE = re.compile(r'^\s*#\s*include\s*["<]([^">]+)[">]', re.MULTILINE)


@dataclass
class Unit:
    source: Path
    directory: Path
    command: list[str]

    def own_files(self) -> set[Path]:
        folders = [self.directory / word[2:] for word in self.command if word.startswith("-I")]
        found, pending = {self.source.resolve()}, [self.source.resolve()]
        while pending:
            file = pending.pop()
            for name in included_by(file):
                for header in (own_file(folder, name) for folder in (file.parent, *folders)):
                    if header and header not in found:
                        found.add(header)
                        pending.append(header)
        return found

    def parses(self) -> bool:
        return subprocess.run([*self.command, "-fsyntax-only"], cwd=self.directory).returncode == 0


@cache
def included_by(file: Path) -> list[str]:
    return INCLUDE.findall(file.read_text(errors="replace"))


@cache
def own_file(folder: Path, name: str) -> Path | None:
    if name.startswith(("lockstep/", "lockstep.hpp")) or not (folder / name).is_file():
        return None
    file = (folder / name).resolve()
    return file if file.is_relative_to(ROOT) else None


def units_of(build: str) -> list[Unit]:
    return [
        Unit(Path(each["file"]), Path(each["directory"]), shlex.split(each["command"]))
        for each in json.loads(Path(build, "compile_commands.json").read_text())
        if not re.search("/lockstep_units/|/cmake_pch", each["file"])
    ]


def git_files(command: str, *arguments: str) -> set[Path]:
    names = subprocess.check_output(["git", command, "-z", *arguments], text=True)
    return {ROOT / name for name in names.split("\0") if name}


def list_units(build: str, commit: str | None = None) -> None:
    files = {unit.source: unit.own_files() for unit in units_of(build)}
    if commit:
        changed = git_files("diff", "--name-only", "--relative", "--find-renames=100%", "--diff-filter=r", commit, "--")
        changed |= git_files("ls-files", "--others", "--exclude-standard")
        files = {source: own for source, own in files.items() if own & changed}
    for source in sorted(files, key=lambda source: -sum(file.stat().st_size for file in files[source])):
        print(source)


def parse_units(build: str, *paths: str) -> None:
    units: list[Unit] = []
    for path in paths:
        found = [unit for unit in units_of(build) if unit.source.resolve().is_relative_to(ROOT / path)]
        if not found:
            sys.exit(f"{build} has no unit in {path}")
        units += found
    with ThreadPoolExecutor(int(os.environ.get("CMAKE_BUILD_PARALLEL_LEVEL", 2))) as pool:
        good = sum(pool.map(Unit.parses, units))
    print(f"{good} of {len(units)} units compile")
    sys.exit(0 if good == len(units) else 1)


if __name__ == "__main__":
    if sys.argv[1:2] == ["list"] and len(sys.argv) in (3, 4):
        list_units(*sys.argv[2:])
    elif sys.argv[1:2] == ["parse"] and len(sys.argv) >= 4:
        parse_units(*sys.argv[2:])
    else:
        sys.exit(__doc__)
