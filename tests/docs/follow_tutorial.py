#!/usr/bin/env python3
"""Follows docs/tutorial.md from its first command to its last, and the pages that continue with its project.

usage: follow_tutorial.py           does so in a copy of this checkout, with an empty compiler cache: it takes minutes
       follow_tutorial.py --edits   only makes the page's edits, and compares the result with examples/small/tutorial

reader.py says how the commands are run. A `cpp` block is an edit, and its first line says where it goes.
"""

import difflib
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

sys.dont_write_bytecode = True

from reader import Reader, blocks, commands, environment, exit_on_sigterm  # noqa: E402

SOURCE = Path(__file__).resolve().parents[2]
TUTORIAL = SOURCE / "docs/tutorial.md"

# The operator's exercise on a new project. Each section continues with the group that the one before has left.
EXERCISE = [
    ("machines.md", "A group to practise on"),
    ("machines.md", "Replacing a Raft member"),
    ("backups.md", "Restoring a Raft group with other members"),
    ("machines.md", "A majority is lost"),
]

# The page names both at its top: the commands to repeat, and what may differ from its outputs.
REPEATABLE = re.compile(r"(ctl status|ctl shape|cat)\b")
VARYING = [
    r"(leader|voter) +\d+ +\d+ +[0-9a-f]{8}",
    r"\b(term|record|seed) \d+",
    r"(\d+\.\d{6} s +ended sessions\n *)?\d+\.\d{6} s",
    r"\b(visitor|member)\d",
    r"\d+ seeds, [1-9]\d* failed",
    r"\d+ of \d+ faults.*(\n +fault .*)*",
    r"(?<=tries again after: ).*(?=outcome unknown)",
]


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
        path = f"examples/small/tutorial/{name}"
        finished, edited = (file.read_text().splitlines(keepends=True) for file in (SOURCE / path, project / name))
        if finished != edited:
            sys.exit("".join(difflib.unified_diff(finished, edited, path, "the template with the tutorial's edits")))


def check_edits(project: Path) -> None:
    subprocess.run([SOURCE / "dev", "new", project], check=True)
    for language, block in blocks(TUTORIAL):
        if language == "cpp":
            edit(project, block)
    compare_with_finished(project)


def copy_checkout(copy: Path) -> None:
    """Copies the files as they are now. The copy of a clone is a clone with one commit, and otherwise an archive."""
    ignored = shutil.ignore_patterns(".git", *(line.strip("/") for line in (SOURCE / ".gitignore").read_text().split()))
    shutil.copytree(SOURCE, copy, ignore=lambda folder, names: ignored(folder, names) if Path(folder) == SOURCE else [])
    if (SOURCE / ".git").exists():
        commit = "git init -qb main && git add . && git -c user.name=test -c user.email=test@localhost commit -qm Copy"
        subprocess.run(["sh", "-c", commit], cwd=copy, env=environment(copy.parent), check=True)


def follow_with_edits(reader: Reader, project: Path, page: Path, section: str = "") -> None:
    for language, block in blocks(page, section):
        if language == "cpp":
            edit(project, block)
        for command, shown in commands(language, block):
            reader.check(command, shown, "|".join(VARYING), may_repeat=bool(REPEATABLE.match(command)))


def renew_project(reader: Reader, project: Path) -> None:
    """Replaces the shop with a new project. That keeps the build directory, so that the library compiles only once."""
    finished = project.rename(project.with_name("finished"))
    reader.check("./dev new ~/shop && cd ~/shop")
    (finished / "build").rename(project / "build")


def follow_pages(home: Path) -> None:
    checkout, project = home / "lockstep", home / "shop"
    copy_checkout(checkout)
    with Reader(checkout, environment(home)) as reader:
        follow_with_edits(reader, project, TUTORIAL)
        compare_with_finished(project)
        follow_with_edits(reader, project, SOURCE / "docs/engines.md", "Trying another engine")
    with Reader(checkout, environment(home)) as reader:
        renew_project(reader, project)
        reader.follow(project / "README.md")
    for directory in project.glob("shop-[0-9]"):  # as the next page asks
        shutil.rmtree(directory)
    with Reader(project, environment(home, checkout / "build/release/bin")) as reader:
        for page, section in EXERCISE:
            reader.follow(SOURCE / "docs" / page, section)


def main() -> None:
    if sys.argv[1:] not in ([], ["--edits"]):
        sys.exit(__doc__)
    exit_on_sigterm()
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as scratch:
        project = Path(scratch, "shop")
        try:
            if sys.argv[1:]:
                check_edits(project)
            else:
                follow_pages(Path(scratch))
        except SystemExit as failure:
            for log in sorted(project.glob("*.log")):
                print(f"--- {log.name}\n{log.read_text(errors='replace')}", end="", flush=True)
            sys.exit(f"{failure.code}\n0 passed, 1 failed")
    print("1 passed, 0 failed")


if __name__ == "__main__":
    main()
