"""Bounds the bytes that a client has in flight, so that further calls wait at the client."""

from __future__ import annotations

import contextlib
import math
import threading
import time
from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass

from .errors import Overloaded

_LEAST_COST = 8 << 10  # of a call, so that the number of small calls is bounded too
_LEAST_WINDOW, _MOST_WINDOW = 128 << 10, 32 << 20


@dataclass
class Ticket:
    """The caller fills it in once it has an answer."""

    seconds: float | None = None  # of the last attempt
    answer_bytes: int = 0


class Admission:
    """A window that keeps a call's time near twice the shortest one, plus 200 ms. Thread-safe."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._waiting: deque[threading.Condition] = deque()
        self._window: float = _LEAST_WINDOW
        self._in_flight = 0
        self._shortest = math.inf
        self._last_seconds = 0.0
        self._usual_seconds = 0.0  # the shorter of two rounds of calls, because a pause may delay all of one
        self._last_answer_bytes = 0

    @contextlib.contextmanager
    def enter(self, request_bytes: int, deadline: float) -> Iterator[Ticket]:
        """Waits for the call's turn. Raises Overloaded once it could no longer finish."""
        ticket = Ticket()
        with self._lock:
            if self._waiting or self._in_flight >= self._window:
                self._wait(deadline)
            cost = max(request_bytes + self._last_answer_bytes, _LEAST_COST)
            self._in_flight += cost
            load, round_before = self._in_flight, self._last_seconds
        try:
            yield ticket
        finally:
            with self._lock:
                self._in_flight -= cost
                if ticket.seconds is not None:
                    self._last_answer_bytes = ticket.answer_bytes
                    self._usual_seconds = min(ticket.seconds, round_before)
                    self._learn(load, ticket.seconds)
                self._wake_next()

    def _wait(self, deadline: float) -> None:
        limit = deadline - time.monotonic()
        mine = threading.Condition(self._lock)
        self._waiting.append(mine)
        try:
            while (left := deadline - time.monotonic() - min(2 * self._usual_seconds, limit * 0.9)) > 0:
                if self._waiting[0] is mine and self._in_flight < self._window:
                    return
                mine.wait(min(left, threading.TIMEOUT_MAX))
            raise Overloaded("the earlier calls of this client take too long; nothing was changed")
        finally:
            self._waiting.remove(mine)
            self._wake_next()

    def _wake_next(self) -> None:
        if self._waiting:
            self._waiting[0].notify()

    def _learn(self, load: int, seconds: float) -> None:
        self._last_seconds = seconds
        self._shortest = min(self._shortest, seconds)
        target = 2 * self._shortest + 0.2
        fitting = min(max(load * target / max(seconds, target / 2), _LEAST_WINDOW), _MOST_WINDOW)
        self._window = min(self._window, fitting) if seconds > target else max(self._window, fitting)
