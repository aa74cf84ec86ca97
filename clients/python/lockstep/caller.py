"""Points a warning at the program's line that has called the client."""

import sys
import warnings
from contextvars import ContextVar
from typing import Any, NamedTuple


class ValueWarning(UserWarning):
    """A request has a value that was probably not meant."""


class Line(NamedTuple):
    file: str
    number: int
    module: dict[str, Any]  # its globals


# For a thread that makes a call on behalf of another one.
on_behalf_of: ContextVar[Line | None] = ContextVar("on_behalf_of", default=None)


def calling_line() -> Line:
    """The innermost line outside this package. For a call that is a task of its own, that line runs the event loop."""
    frame = sys._getframe()
    while frame.f_back and frame.f_globals.get("__package__") in (__package__, "asyncio", "uvloop"):
        frame = frame.f_back
    return Line(frame.f_code.co_filename, frame.f_lineno, frame.f_globals)


def warn(text: str) -> None:
    file, number, module = on_behalf_of.get() or calling_line()
    shown = module.setdefault("__warningregistry__", {})
    warnings.warn_explicit(text, ValueWarning, file, number, module.get("__name__", "<string>"), shown)
