"""Checks that each promise of docs/guarantees.md cites evidence, and that the tests, scenarios and mutants exist."""

import re
import sys
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PAGE = "docs/guarantees.md"


def text_of(*patterns: str) -> str:
    return "\n".join(file.read_text() for pattern in patterns for file in ROOT.glob(pattern) if not file.is_symlink())


def faults() -> Iterator[str]:
    sources = text_of("tests/**/*.cpp", "examples/**/*.cpp", "tools/**/*.cpp")
    tests = re.findall(r"TEST(?:_[FP])?\(\s*(\w+),\s*(\w+)\)", sources)
    known = {
        "test": [".".join(each) for each in tests],
        "scenario": re.findall(r'return \{"(\w+)", "', text_of("tests/scenarios/*.cpp")),
        "mutant": re.findall(r'X\(\w+,[\s\\]*"([-\w]+)"', text_of("include/lockstep/mutant/detail/*.hpp")),
    }
    promises = re.findall(r"^- \*\*.*(?:\n  .*)*", text_of(PAGE), re.MULTILINE)
    if not promises:
        yield "no promise was found"
    for promise in promises:
        evidence = promise.partition("- Checked by:")[2]
        cited = re.findall(r"(\w*)\s*`([^`]+)`", evidence)
        if not cited and "](" not in evidence:  # check_readme.sh follows the links
            yield f"this promise cites nothing: {promise.splitlines()[0]}"
        for kind, name in cited:
            if kind not in known:
                yield f"write test, scenario or mutant before `{name}`"
            elif name not in known[kind]:
                yield f"there is no {kind} `{name}`"


if __name__ == "__main__":
    sys.exit("\n".join(f"{PAGE}: {fault}" for fault in faults()) or 0)
