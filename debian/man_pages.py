#!/usr/bin/env python3
"""Writes a man page for each program in a directory, from its --help and that of all its commands.

Usage: man_pages.py BIN_DIRECTORY MAN_DIRECTORY

help2man does not descend into commands, and most options of these programs belong to one.
"""

import os
import re
import subprocess
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

TEXT_COLUMN = 34  # where --help begins the description of an option


@dataclass
class Help:
    description: str = ""
    usage: str = ""
    sections: dict[str, list[str]] = field(default_factory=dict)


def output_of(*command: str) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, encoding="utf-8").stdout


def read_help(*command: str) -> Help:
    result = Help()
    section: list[str] = []
    for line in output_of(*command, "--help").splitlines():
        if line.startswith("Usage: "):
            result.usage = line.removeprefix("Usage: ")
        elif line.startswith(" "):
            section.append(line)
        elif line.endswith(":"):
            section = result.sections.setdefault(line[:-1], [])
        elif line:
            result.description = f"{result.description} {line}".strip()
    if not result.usage or not result.description:
        sys.exit(f"man_pages.py: `{' '.join(command)} --help` has no usage or no description")
    return result


def entries(lines: list[str]) -> list[tuple[str, str]]:
    """The terms of a section with their descriptions. A long term has its description on the next line."""
    found: list[tuple[str, str]] = []
    for index, line in enumerate(lines):
        described_below = index + 1 < len(lines) and lines[index + 1].startswith(" " * TEXT_COLUMN)
        if line.startswith(" " * TEXT_COLUMN):
            found[-1] = (found[-1][0], f"{found[-1][1]} {line.strip()}".strip())
        elif described_below or line[TEXT_COLUMN - 1 : TEXT_COLUMN] != " ":
            found.append((line.strip(), ""))
        else:
            found.append((line[:TEXT_COLUMN].strip(), line[TEXT_COLUMN:].strip()))
    return found


def roff(text: str) -> str:
    """Text that stays text. Long lists may break after a comma."""
    escaped = text.replace("\\", r"\e").replace("-", r"\-").replace("'", r"\(aq").replace("`", r"\(ga")
    return r"\&" + re.sub(r",(?=\S)", r",\\:", escaped)


def tagged(pairs: list[tuple[str, str]]) -> Iterator[str]:
    for term, text in pairs:
        name, _, value = term.partition(" ")
        yield from (".TP", rf"\fB{roff(name)}\fR {roff(value)}", roff(text))


def options(page: Help, inherited: set[str]) -> Iterator[str]:
    for title, lines in page.sections.items():
        if title not in ("Examples", "Commands", "Exit codes") and not title.startswith("Options of "):
            yield from tagged([each for each in entries(lines) if each[0] not in inherited])


def examples(page: Help) -> Iterator[str]:
    for line in map(str.strip, page.sections.get("Examples", [])):
        if line.startswith("# "):
            yield from (".PP", roff(line[2].upper() + line[3:] + ":"))
        else:
            yield from (".IP", rf"\fB{roff(line)}\fR")


def commands(command: list[str], parent: Help) -> Iterator[str]:
    for name, _ in entries(parent.sections.get("Commands", [])):
        page = read_help(*command, name)
        yield from (f".SS {roff(page.usage)}", roff(page.description))
        yield from options(page, inherited={"-h,--help"})
        yield from examples(page)
        yield from commands([*command, name], page)


def man_page(program: Path, others: list[str]) -> Iterator[str]:
    page = read_help(str(program))
    version = output_of(str(program), "--version").split()[1]
    date = time.strftime("%Y-%m-%d", time.gmtime(int(os.environ.get("SOURCE_DATE_EPOCH", time.time()))))
    summary = page.description.split(". ")[0].rstrip(".")
    yield from (f'.TH {program.name.upper()} 1 {date} "lockstep {version}" "User Commands"', ".nh", ".ad l")
    yield from (".SH NAME", rf"{program.name} \- {summary[0].lower()}{summary[1:]}")
    yield from (".SH SYNOPSIS", roff(page.usage), ".SH DESCRIPTION", roff(page.description))
    yield from (".SH OPTIONS", *options(page, inherited=set()))
    if "Commands" in page.sections:
        yield from (".SH COMMANDS", *commands([str(program)], page))
    codes = [line.strip().partition(" ") for line in page.sections["Exit codes"]]
    yield from (".SH EXIT STATUS", *tagged([(code, text.strip()) for code, _, text in codes]))
    yield from (".SH EXAMPLES", *examples(page))
    yield from (".SH SEE ALSO", ", ".join(rf"\fB{roff(name)}\fR(1)" for name in others))
    yield from (".PP", "The pages in /usr/share/doc/lockstep\\-tools describe the systemd units and operations.")


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    programs = sorted(Path(sys.argv[1]).resolve().iterdir())
    output = Path(sys.argv[2])
    output.mkdir(parents=True, exist_ok=True)
    for program in programs:
        lines = man_page(program, [each.name for each in programs if each != program])
        (output / f"{program.name}.1").write_text("\n".join(lines) + "\n", encoding="utf-8")


if __name__ == "__main__":
    main()
