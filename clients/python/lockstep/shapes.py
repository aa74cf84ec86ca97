"""Parses the text in which a service describes its types (docs/formats.md, "Services")."""

import re
from collections.abc import Hashable
from dataclasses import dataclass, field

_WORD = re.compile(r"[^{}<>,: \n]*")
_ATOM = re.compile(r"bool|char|string|void|[iu](8|16|32|64)|f(32|64)")
_WITH_ONE_PART = re.compile(r"optional|list|set|time|ns|[1-9]\d*/[1-9]\d*s|array\d+")


class Mismatch(ValueError):
    """A request or a value does not fit the types. Another ValueError may be from a signal handler."""


@dataclass(eq=False)
class Shape:
    """A type. One that contains itself is among its own parts."""

    kind: str
    names: list[str] = field(default_factory=list)  # of the parts; may be empty
    parts: list[Shape] = field(default_factory=list, repr=False)


@dataclass(frozen=True)
class Request:
    use: str  # "apply" or "read"
    number: int
    name: str
    value: Shape
    answer: Shape


class _Parser:
    def __init__(self, text: str) -> None:
        self._text = text
        self._at = 0

    def whole(self) -> tuple[str, Shape]:
        found = self._named([])
        self._require(self._at == len(self._text))
        return found

    def _named(self, around: list[Shape]) -> tuple[str, Shape]:
        name, kind = "", self._word()
        if self._takes(":"):
            name, kind = kind, self._word()
        if re.fullmatch(r"up\d+", kind):
            self._require(0 < int(kind[2:]) <= len(around))
            return name, around[-int(kind[2:])]
        shape = Shape(kind or "struct")
        if _ATOM.fullmatch(kind):
            return name, shape
        opening, closing = ("<", ">") if kind else ("{", "}")
        self._require(self._takes(opening) and len(around) < 256)
        while not self._takes(closing):
            self._require(not shape.parts or self._takes(","))
            part_name, part = self._named([*around, shape])
            shape.names.append(part_name)
            shape.parts.append(part)
        count = 2 if kind == "map" else 1 if _WITH_ONE_PART.fullmatch(kind) else None
        self._require(len(shape.parts) == count or kind in ("", "tuple", "variant"))
        return name, shape

    def _word(self) -> str:
        found = _WORD.match(self._text, self._at)
        assert found
        self._at = found.end()
        return found.group()

    def _takes(self, sign: str) -> bool:
        is_there = self._text.startswith(sign, self._at)
        self._at += is_there
        return is_there

    def _require(self, holds: bool) -> None:
        if not holds:
            raise ValueError(f"cannot read the type {self._text!r} at character {self._at}")


def parse_shape(text: str) -> Shape:
    return _Parser(text).whole()[1]


class Service:
    """The types of a service that a client needs."""

    def __init__(self, text: str) -> None:
        self.text = text
        self.requests: list[Request] = []
        self._found: dict[tuple[str, str | int], Request] = {}
        self.change: Shape | None = None
        self.rejection: Shape | None = None
        for line in text.split("\n"):
            match line.split(" "):
                case ["change", value]:
                    self.change = parse_shape(value)
                case ["rejection", value]:
                    self.rejection = parse_shape(value)
                case ["apply" | "read" as use, number, value, answer]:
                    name, shape = _Parser(value).whole()
                    self.requests.append(Request(use, int(number), name, shape, parse_shape(answer)))

    def find(self, use: str, wanted: str | int) -> Request:
        """Finds a request by its name or number. Raises Mismatch unless there is exactly one."""
        if wanted is None or isinstance(wanted, bool) or not isinstance(wanted, Hashable):  # True would equal 1
            raise Mismatch(f"a request has a name or a number, not {wanted!r}")
        if (use, wanted) not in self._found:
            self._found[use, wanted] = self._search(use, wanted)
        return self._found[use, wanted]

    def _search(self, use: str, wanted: str | int) -> Request:
        named = [each for each in self.requests if wanted in (each.name or None, each.number)]
        found = [each for each in named if each.use == use]
        if len(found) == 1:
            return found[0]
        if found:
            raise Mismatch(f"several requests are called {wanted!r}: use a number of {[it.number for it in found]}")
        if named:
            raise Mismatch(f"the request {wanted!r} is for {named[0].use}(), not for {use}()")
        known = ", ".join(each.name or str(each.number) for each in self.requests if each.use == use)
        raise Mismatch(f"the service has no request {wanted!r} for {use}(); it has: {known or 'none'}")
