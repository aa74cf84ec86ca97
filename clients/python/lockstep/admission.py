"""Bounds the bytes that a client has in flight, so that further calls wait at the client."""

import contextlib
import math
import time
from collections.abc import Iterator
from dataclasses import dataclass

from .calls import Call, Claims, Line
from .errors import Overloaded

BEHIND_OTHERS = "the earlier calls of this client take too long; nothing was changed"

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
        self._waiting = Line()
        self._window: float = _LEAST_WINDOW
        self._in_flight: Claims[int] = Claims()
        self._shortest = math.inf
        self._last_seconds = 0.0
        self._usual_seconds = 0.0  # the shorter of two rounds of calls, because a pause may delay all of one
        self._last_answer_bytes = 0

    @contextlib.contextmanager
    def enter(self, request_bytes: int, deadline: float) -> Iterator[Ticket]:
        """Waits for the call's turn. Raises Overloaded once it could no longer finish."""
        ticket, call = Ticket(), Call.current()
        if self._waiting or not self._has_room():
            with self._turn(deadline) as is_in_time:
                if not is_in_time:
                    raise Overloaded(BEHIND_OTHERS)
                self._in_flight[call] = self._cost(request_bytes)
        else:
            self._in_flight[call] = self._cost(request_bytes)
        load, round_before = self._load_of_others() + self._cost(request_bytes), self._last_seconds
        try:
            yield ticket
        finally:
            if ticket.seconds is not None:
                self._last_answer_bytes = ticket.answer_bytes
                self._usual_seconds = min(ticket.seconds, round_before)
                self._learn(load, ticket.seconds)
            self._in_flight.pop(call, None)
            self._waiting.wake_first()

    def _turn(self, deadline: float) -> contextlib.AbstractContextManager[bool]:
        limit = deadline - time.monotonic()
        return self._waiting.turn(
            lambda: deadline - time.monotonic() - min(2 * self._usual_seconds, limit * 0.9), self._has_room
        )

    def _cost(self, request_bytes: int) -> int:
        return max(request_bytes + self._last_answer_bytes, _LEAST_COST)

    def _load_of_others(self) -> int:
        return sum([cost for call, cost in self._in_flight.valid() if not call.is_on_this_thread()])

    def _has_room(self) -> bool:
        return self._load_of_others() < self._window

    def _learn(self, load: int, seconds: float) -> None:
        self._last_seconds = seconds
        self._shortest = min(self._shortest, seconds)
        target = 2 * self._shortest + 0.2
        fitting = min(max(load * target / max(seconds, target / 2), _LEAST_WINDOW), _MOST_WINDOW)
        self._window = min(self._window, fitting) if seconds > target else max(self._window, fitting)
