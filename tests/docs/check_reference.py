#!/usr/bin/env python3
"""Checks the API reference, and prints each fault with its file and line.

usage: check_reference.py XML_FOLDER PAGE...    (in the repository's root, after Doxygen)

- Each public class, concept and function has a description, in the headers that a PAGE names and in those that a named
  umbrella includes. Destructors, comparison operators, deleted or defaulted members, and constructors of the form
  `name() {}` need none.
- No description refers to the top of its file, which is another page of the reference.
- No parameter of a declaration that the reference shows has one of the names in NOT_NOUNS.
"""

import re
import sys
from collections.abc import Iterator
from pathlib import Path
from xml.etree import ElementTree
from xml.etree.ElementTree import Element

INCLUDE = Path("include")
NOT_NOUNS = frozenset(
    """about after against ahead around as at before behind between by does each from has have how in into is mine of on
    onto over own per since than that theirs then through to under until upto what when where which who whom why with
    within yes""".split()
)
NEEDS_NO_DESCRIPTION = re.compile(r"~.*|operator ?(==|!=|<=>|<=?|>=?)")
TOP_OF_FILE = re.compile(r"\b(top|head) of (this|the) (file|header)")


def with_included(header: Path) -> set[Path]:
    """Returns the header and, if it is an umbrella, the headers that it stands for."""
    source = header.read_text(encoding="utf-8")
    if re.search(r"^namespace ", source, re.M):
        return {header}
    included = re.findall(r'^#include "(lockstep/.+)"', source, re.M)
    return {header}.union(*(with_included(INCLUDE / name) for name in included))


def named_headers(pages: list[str]) -> set[Path]:
    headers: set[Path] = set()
    for page in pages:
        for name in re.findall(r"\w[\w/]*\.hpp", Path(page).read_text(encoding="utf-8")):
            name = name.removeprefix("include/")
            for header in (INCLUDE / name, INCLUDE / "lockstep" / name):
                if header.is_file():
                    headers |= with_included(header)
    return headers


def declarations(folder: Path) -> Iterator[Element]:
    """Yields the public classes, concepts and members."""
    for file in folder.glob("*.xml"):
        for compound in ElementTree.parse(file).iterfind("compounddef"):
            if compound.get("prot") == "private":
                continue
            if compound.get("kind") in ("class", "struct", "union", "concept"):
                yield compound
            for member in compound.iter("memberdef"):
                if member.get("prot") != "private":
                    yield member


def place_of(declaration: Element) -> tuple[Path, int]:
    location = declaration.findall("location")[0].attrib
    return INCLUDE / location["file"], int(location["line"])


def needs_description(declaration: Element) -> bool:
    if declaration.tag == "compounddef":
        return True
    header, line = place_of(declaration)
    source = header.read_text(encoding="utf-8").split("\n")[line - 1]
    arguments = declaration.findtext("argsstring", "")
    return (
        declaration.get("kind") in ("function", "friend")
        and declaration.get("prot") == "public"
        and arguments.startswith("(")
        and not re.search(r"= ?(delete|default)$", arguments)
        and not re.match(r" *\w+\(\)( noexcept)? \{\}", source)
        and not NEEDS_NO_DESCRIPTION.fullmatch(declaration.findtext("name", ""))
    )


def faults(declaration: Element, is_in_manual: bool) -> Iterator[str]:
    parts = declaration.findall("briefdescription") + declaration.findall("detaileddescription")
    description = " ".join(word for part in parts for text in part.itertext() for word in text.split())
    if not description and is_in_manual and needs_description(declaration):
        yield "has no description"
    if TOP_OF_FILE.search(description):
        yield "refers to the top of its file"
    for parameter in declaration.iterfind("param/declname"):
        if parameter.text in NOT_NOUNS:
            yield f"has the parameter `{parameter.text}`, which is no noun"


def main() -> int:
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    named = named_headers(sys.argv[2:])
    seen: set[Path] = set()
    found: set[tuple[Path, int, str]] = set()
    for declaration in declarations(Path(sys.argv[1])):
        header, line = place_of(declaration)
        seen.add(header)
        name = declaration.findtext("compoundname") or declaration.findtext("name")
        found |= {(header, line, f"{name} {fault}") for fault in faults(declaration, header in named)}
    if not seen & named:
        sys.exit(f"{sys.argv[1]} has no declaration of a header that the pages name")
    for header, line, fault in sorted(found):
        print(f"{header}:{line}: {fault}")
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
