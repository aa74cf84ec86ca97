"""Reads the operator's pages: their commands, and the log lines that they explain."""

import re
from pathlib import Path

SOURCE = Path(__file__).resolve().parents[2]
PAGES = ("operations", "backups", "full-disks", "repair", "machines")
OPERATIONS = (SOURCE / "docs/operations.md").read_text()
TEXT = "\n".join((SOURCE / f"docs/{name}.md").read_text() for name in PAGES)


def block(name: str) -> str:
    """Returns the code block after the comment `<!-- test: NAME -->`."""
    found = re.search(rf"<!-- test: {name} -->\n```\w+\n(.*?)```", TEXT, re.S)
    if not found:
        raise LookupError(f"none of the pages {PAGES} has a block '{name}'")
    return found[1]


def log_lines() -> dict[str, list[str]]:
    """Returns, for each heading under "Log lines", the code spans in the first column of its table."""
    sections = OPERATIONS.partition("\n## Log lines\n")[2].split("\n### ")[1:]
    return {
        section.partition("\n")[0]: re.findall(r"`([^`]+)`", "".join(re.findall(r"^\|([^|]*)\|", section, re.M)))
        for section in sections
    }


def quotes(span: str, text: str) -> bool:
    """Whether `span` is a part of `text`. An ellipsis in the span stands for anything."""
    return re.search(".*".join(map(re.escape, span.split("…"))), text) is not None
