"""Reads the operator's pages: their commands, and the log lines that they explain."""

import re
from pathlib import Path

SOURCE = Path(__file__).resolve().parents[2]
PAGES = ("operations", "backups", "full-disks", "repair", "machines")
GUIDES = {
    "CityHall": "examples/cityhall/README.md",
    "Chat": "examples/chat/README.md",
    "Raft cluster": "examples/raft_replication/README.md",
    "PrkDB": "examples/prkdb/README.md",
    "Live files": "examples/live_files/README.md",
    "lockstep-ctl": "docs/lockstep-ctl.md",
}


def section_of(path: str, heading: str) -> str:
    return (SOURCE / path).read_text().split(f"\n## {heading}\n")[1].partition("\n## ")[0]


OPERATIONS = (SOURCE / "docs/operations.md").read_text()
OWN_LINES = {program: section_of(path, "Log lines") for program, path in GUIDES.items()}
TEXT = "\n".join([*((SOURCE / f"docs/{name}.md").read_text() for name in PAGES), *OWN_LINES.values()])


def block(name: str) -> str:
    """Returns the code block after the comment `<!-- test: NAME -->`."""
    found = re.search(rf"<!-- test: {name} -->\n```\w+\n(.*?)```", TEXT, re.S)
    if not found:
        raise LookupError(f"none of the pages {PAGES} has a block '{name}'")
    return found[1]


def first_column(section: str) -> list[str]:
    return re.findall(r"`([^`]+)`", "".join(re.findall(r"^\|([^|]*)\|", section, re.M)))


def log_lines() -> dict[str, list[str]]:
    """Returns the code spans in the first column of each table of log lines, by its heading or its program."""
    shared = OPERATIONS.partition("\n## Log lines\n")[2].split("\n### ")[1:]
    sections = {section.partition("\n")[0]: section for section in shared} | OWN_LINES
    return {name: first_column(section) for name, section in sections.items()}


def quotes(span: str, text: str) -> bool:
    """Whether `span` is a part of `text`. An ellipsis in the span stands for anything."""
    return re.search(".*".join(map(re.escape, span.split("…"))), text) is not None
