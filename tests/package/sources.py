#!/usr/bin/env python3
"""Finds what would break in another project's build, by reading the installed sources. It needs no compiler.

qt.sh and shared_libraries.sh build such projects.
"""

import re
import sys
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
SOURCES = ("include/**/*.hpp", "components/**/*.hpp", "examples/prkdb/*.hpp", "examples/prkdb/core/*.hpp",
           "examples/prkdb/node/*.hpp", "examples/prkdb/http/*.hpp")

FOREIGN_MACROS = {
    "Qt": "emit signals slots foreach forever",
    "X11": "None Status Bool True False Success Always Above Below Complex Expose",
    "Apple's headers": "nil Nil YES NO TRUE FALSE",
    "-std=gnu++20": "linux unix",
}

VISIBLE, SHARED = "LOCKSTEP_VISIBLE", "LOCKSTEP_PROCESS_WIDE"

# Variables of which each shared library may have a copy, and why.
PER_LIBRARY = {
    ("block_cache.hpp", "at_exit"): "one library opens a thread's cache, and closes it",
    ("disk_region.hpp", "pool"): "any pool takes any address space back",
    ("disk_region.hpp", "value"): "it belongs to the pool",
    ("member.hpp", "none"): "it has no state",
    ("shape_of.hpp", "unique_to"): "its address is compared only within one call",
}

Fault = tuple[int, str]  # the offset in the code, and the message


def code_of(path: Path) -> str:
    """The file without comments and literals, except the arguments of pragmas."""
    skipped = r"""(_macro\("\w+"\))|//[^\n]*|/\*.*?\*/|"(?:\\.|[^"\\\n])*"|'\\?.'|#include[^\n]*"""
    return re.sub(skipped, lambda found: found[1] or "\n" * found[0].count("\n"), path.read_text(), flags=re.S)


def foreign_macros(code: str) -> Iterator[Fault]:
    for owner, names in FOREIGN_MACROS.items():
        guarded_or_bare = r'push_macro\("({0})"\)\s*#undef \1\b.*?pop_macro\("\1"\)|\b({0})\b'
        for found in re.finditer(guarded_or_bare.format("|".join(names.split())), code, re.S):
            if found[2]:
                yield found.start(), f"`{found[2]}` is a macro with {owner}"


def enclosing_line(code: str, offset: int, indent: str) -> str:
    openers = (line for line in reversed(code[:offset].splitlines()) if line.endswith("{"))
    return next((line for line in openers if not line.startswith(indent)), "")


def hidden_variables(file: str, code: str) -> Iterator[Fault]:
    categories = re.findall(r"(\w+)(?: final)? : (?:public )?[\w:]*error_category", code)
    begin = r"^( *)((?:const\w* )?(?:static|inline|thread_local) (?:<[^=;{\n]*>(?= \w+(?: =[^()\n]*)?;)|[^=(;{\n])*?)"
    name = r"(?:\(\*(\w+)\)\(.*\)|\b(\w+)(?:\[\w*\])?)(?: =|\{|;)"
    for found in re.finditer(begin + name, code, re.M):
        words, variable = re.findall(r"\w+|\*", found[2]), found[3] or found[4]
        is_constant = "constexpr" in words or ("const" in words and "*" not in words)
        has_identity = not is_constant or any(word in words for word in ["thread_local", *categories])
        if has_identity and (file, variable) not in PER_LIBRARY:
            if not re.search(f"{VISIBLE}|{SHARED}", enclosing_line(code, found.start(), found[1])):
                yield found.start(), f"each shared library has its own `{variable}`: mark it or its function {SHARED}"


def hidden_types(code: str) -> Iterator[Fault]:
    """libc++ compares types by address, so it would not catch or find these across libraries."""
    bases = r"[\w:]*(?:error|exception|invalid_argument|out_of_range|rejected|execution_context::service)\b"
    for found in re.finditer(rf"(?:class|struct) (\w+)(?: final)?\s+: (?:public )?{bases}", code):
        yield found.start(), f"each shared library has its own type `{found[1]}`: mark it {VISIBLE}"


def missing_includes(path: Path, code: str) -> Iterator[Fault]:
    """The check that compiles each header alone is too slow for CI."""
    for macro, header in (VISIBLE, "linkage.hpp"), (SHARED, "process_wide.hpp"):
        if macro in code and path.name != header and not re.search(f"#include .*/{header}", path.read_text()):
            yield code.index(macro), f"include lockstep/base/detail/{header} for {macro}"


def main() -> int:
    paths = sorted(path for pattern in SOURCES for path in ROOT.glob(pattern))
    faults = []
    for path in paths:
        code = code_of(path)
        hidden = *hidden_variables(path.name, code), *hidden_types(code)
        for offset, message in (*foreign_macros(code), *hidden, *missing_includes(path, code)):
            line = code.count("\n", 0, offset) + 1
            faults.append(f"{path.relative_to(ROOT)}:{line}: {message}")
    print(*faults, f"{len(faults)} faults in {len(paths)} headers", sep="\n")
    return 1 if faults or not paths else 0


if __name__ == "__main__":
    sys.exit(main())
