"""Waiting for conditions."""

import time
from collections.abc import Callable

PATIENCE_SECONDS = 90


class Failure(Exception):
    """An expectation does not hold."""


class NotYet(Failure):
    """An expectation does not hold, and wait_for() may try again."""


def expect(holds: object, otherwise: str) -> None:
    if not holds:
        raise Failure(otherwise)


def wait_for(what: str, holds: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE_SECONDS
    pause = 0.05
    while True:
        reason = ""
        try:
            if holds():
                return
        except NotYet as error:
            reason = f": {error}"
        expect(time.monotonic() < deadline, f"timed out waiting for {what}{reason}")
        time.sleep(pause)
        pause = min(pause * 1.5, 0.5)
