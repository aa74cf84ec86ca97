"""Keeps a watch's stream open at some member."""

import contextlib
import math
import struct
import time
from collections.abc import Callable
from dataclasses import dataclass, replace

from . import values
from .calls import CHECK_SECONDS, Job, take
from .connection import BROKEN, CREDIT, FAILURE, HANDLER, ITEM, UNKNOWN_METHOD, Connection, Failure, NotAdmitted
from .errors import Refused, Unavailable
from .process import Parts
from .route import ANY_SHAPE, POSITION_BYTES, RESUME_WATCH, WATCH, Attempts
from .shapes import parse_shape
from .stream import Expired
from .wire import HEADER_BYTES, Bytes, Frame

_REQUEST = parse_shape("{topic:string,after:optional<u64>}")
_FINAL_CODES = (1, 4)  # malformed, invalid
_CREDIT_BYTES = 16 << 20  # a watch has its own connection, so TCP holds back what is not read
_SILENCE_SECONDS = 5.0
_TRIAL_SECONDS = 3.0  # a member that cannot catch up fails a new stream within this time
_ENDINGS = BROKEN + (NotAdmitted, Failure)


@dataclass(frozen=True)
class Position:
    topic: str
    after: int | None  # the last record that was received
    group: int  # where that record is from; 0: not known

    def encode(self) -> bytes:
        return values.encode(_REQUEST, {"topic": self.topic, "after": self.after}, "watch")


class _Subscription:
    def __init__(self, connection: Connection, method: int, start: Position) -> None:
        self.connection = connection
        self._id = connection.request(method, start.encode(), math.inf, _CREDIT_BYTES)
        self._first = self._receive(time.monotonic() + _TRIAL_SECONDS)

    def deliver(self, add: Callable[[Bytes, int], None], deadline: float) -> bool:
        item, self._first = self._first or self._receive(deadline), None
        if item is not None:
            add(item, self.connection.group)
            self.connection.send(Frame(CREDIT, self._id, struct.pack("<I", len(item) + HEADER_BYTES)), math.inf)
        return item is not None

    def _receive(self, deadline: float) -> Bytes | None:
        try:
            frame = self.connection.receive(deadline)
        except Expired:
            return None
        if frame.kind != ITEM:
            raise Failure(frame.payload) if frame.kind == FAILURE else ConnectionResetError("it has ended the watch")
        return frame.payload


class Feed:
    """Searches for a member on another thread, so that the search outlasts short polls without prolonging them."""

    def __init__(self, parts: Parts) -> None:
        self.parts = parts
        self._route = parts.route
        self._search: Job[_Subscription | None] | None = None
        self._idle: list[_Subscription] = []  # at most one, and none while it is read: an interrupt may tear a frame
        self._attempts = Attempts(self._route.known)  # since a stream has last worked
        self._lost_at = 0.0  # when the search began, or was last reported
        self._trials: set[str] = set()  # the members that were asked for a stream since then
        self._is_hopeful = False  # during a member's first trial
        self._next: str | None = None  # the address to try, once the first has failed
        self._has_met_older = False  # a member without RESUME_WATCH
        self._is_closed = False
        parts.close_with_client(self)

    def is_closed(self) -> bool:
        return self._is_closed or self._route.is_closed

    def close(self) -> None:
        self._is_closed = True
        if subscription := take(self._idle):
            subscription.connection.close()
        if search := self._search:
            _abandon(search)

    def advance(self, start: Position, add: Callable[[Bytes, int], None], deadline: float, timeout: float) -> None:
        """Passes the item after `start` and its group to `add`, if it comes by `deadline`."""
        subscription = take(self._idle) or self._await_search(start, deadline, timeout)
        if not subscription:
            return
        connection = subscription.connection
        try:
            if subscription.deliver(add, deadline):
                self._route.note_service(connection.group)
        except BaseException as error:
            connection.close()
            if not isinstance(error, _ENDINGS):
                raise
            if isinstance(error, BROKEN):
                self._route.addresses.fail(connection.address)
            self._leave(connection.address, error)
        else:
            self._attempts = Attempts(self._route.known)
            self._idle.append(subscription)
            if self.is_closed():  # by another thread, which found no subscription
                self.close()

    def report_outage(self, timeout: float) -> None:
        """Raises Unavailable if the search is overdue. The search goes on, so that no report is of a past outage."""
        if (search := self._search) and not search.is_done and not self._is_hopeful and not self.is_closed():
            self._raise_if_overdue(timeout)

    def _raise_if_overdue(self, timeout: float) -> None:
        if time.monotonic() >= self._lost_at + timeout and self._attempts.has_tried_all():
            attempts, self._attempts = self._attempts, Attempts(self._route.known)
            self._lost_at, self._trials = time.monotonic(), set()
            hint = self._route.addresses.unreached_leader()
            raise Unavailable(f"the watch has reached no member in time ({attempts}){hint}")

    def _await_search(self, start: Position, deadline: float, timeout: float) -> _Subscription | None:
        if not self._search:
            self._lost_at, self._trials = time.monotonic(), set()
            self._search = Job(lambda: self._find(start, timeout)).start()
            if start.after is None and not self._next:  # even a short first poll fixes where the watch begins
                deadline = max(deadline, time.monotonic() + CHECK_SECONDS)
        if not self._search.wait(deadline) or self.is_closed():
            return None
        search, self._search = self._search, None
        return search.result()

    def _find(self, start: Position, timeout: float) -> _Subscription | None:
        while self._attempts.pause(math.inf) and not self.is_closed() and not self._route.is_inherited():
            if not self._search:  # it has got no thread of its own
                self._raise_if_overdue(timeout)
            address = self._next or self._route.given[0]
            try:
                return self._subscribe(self._route.connect(address, math.inf), start)
            except _ENDINGS as error:
                self._leave(address, error)
        return None

    def _subscribe(self, connection: Connection, start: Position) -> _Subscription:
        try:
            self._route.learn_members(connection, math.inf)
            if connection.lacks_group:
                raise ConnectionRefusedError("it belongs to no group yet")
            if not connection.has_leader:
                raise ConnectionRefusedError("it has no leader")
            if not self.parts.announced.last:
                with contextlib.suppress(Failure, Refused):  # the first change reports it
                    self.parts.announced.adopt(connection.call(ANY_SHAPE, b"", math.inf)[POSITION_BYTES:])
            connection.patience = _SILENCE_SECONDS
            if start.group and connection.group not in (0, start.group):
                start = replace(start, after=None)
            resumes = 0 != start.group == connection.group and not self._has_met_older
            self._is_hopeful = connection.address not in self._trials
            self._trials.add(connection.address)
            return _Subscription(connection, RESUME_WATCH if resumes else WATCH, start)
        except BaseException:
            connection.close()
            raise

    def _leave(self, address: str, why: Exception) -> None:
        if isinstance(why, Failure) and why.cause == HANDLER and why.code in _FINAL_CODES:
            raise Refused(str(why)) from None
        self._has_met_older |= isinstance(why, Failure) and why.cause == UNKNOWN_METHOD
        self._next = self._route.addresses.after(address)
        self._is_hopeful = False
        self._attempts.failed(address, why)


def _abandon(search: Job[_Subscription | None]) -> None:
    def disconnect() -> None:
        if not search.has_failed and (subscription := search.result()):
            subscription.connection.close()

    search.cancel()
    search.when_done(disconnect)
