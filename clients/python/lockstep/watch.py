"""Follows the changes that a service publishes (docs/formats.md, "A client of a service")."""

from __future__ import annotations

import math
import struct
import time
from collections import deque
from dataclasses import dataclass
from typing import Any

from . import values
from .announced import Announced
from .connection import CREDIT, FAILURE, HANDLER, ITEM, UNKNOWN_METHOD, Connection, Failure, NotAdmitted
from .errors import Refused
from .route import ANY_SHAPE, RESUME_WATCH, WATCH, Attempts, Route
from .shapes import parse_shape
from .wire import Frame, Malformed

_REQUEST = parse_shape("{topic:string,after:optional<u64>}")
_CHANGE, _GAP, _PROGRESS = range(3)
_FINAL_CODES = (1, 4)  # malformed, invalid
_CREDIT_BYTES = 16 << 20  # a watch has its own connection, so TCP holds back what is not read
_POLL_SECONDS = 1.0  # so that it notices a closed client
_SILENCE_SECONDS = 5.0


@dataclass(frozen=True)
class Change:
    index: int  # of the record, which may have published several
    topic: str
    value: Any


@dataclass(frozen=True)
class Gap:
    """Changes up to `index` may be missing: read the state again."""

    index: int


class Watch:
    """An endless iterator over changes, in log order and each once. Use it on one thread at a time."""

    def __init__(self, client: object, route: Route, announced: Announced, topic: str, after: int | None) -> None:
        self._connection: Connection | None = None
        self._client = client  # which closes itself when it is collected
        self._route = route
        self._announced = announced
        self._topic = topic
        self._after = after  # the last record in what was received
        self._group = route.group_of(after)  # where that record is from; 0: not known
        self._has_met_older = False  # a member without RESUME_WATCH
        self._received: deque[Change | Gap] = deque()  # with undecoded values
        self._attempts = Attempts(route.given)
        self._turn = 0
        self._stream = 0
        self._is_closed = False
        self._arguments()  # refuses a wrong topic or index

    def __iter__(self) -> Watch:
        return self

    def __next__(self) -> Change | Gap:
        found = self.poll(math.inf)
        if found is None:
            raise StopIteration
        return found

    def __enter__(self) -> Watch:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __del__(self) -> None:
        self._disconnect()

    def close(self) -> None:
        """Ends the iteration. Another thread ends it by closing the client."""
        self._is_closed = True
        self._disconnect()

    def poll(self, timeout: float) -> Change | Gap | None:
        """Returns None if nothing has come within `timeout` seconds, or the watch or its client is closed."""
        deadline = time.monotonic() + max(timeout, 0.001)
        while not self._is_closed and not self._route.is_closed:
            if self._received:
                return self._take()
            if time.monotonic() >= deadline:
                return None
            self._advance(deadline)
        self.close()
        return None

    def _take(self) -> Change | Gap:
        found = self._received[0]
        if isinstance(found, Change):
            service = self._announced.last or self._announced.fetch(ANY_SHAPE, math.inf)
            try:
                value = self._announced.decode(service, lambda types: types.change, found.value)
            except ValueError as error:
                raise Refused(f"cannot decode a change of record {found.index}: {error}") from None
            found = Change(found.index, found.topic, value)
        self._received.popleft()
        return found

    def _advance(self, deadline: float) -> None:
        known = self._route.known()
        address = self._connection.address if self._connection else known[self._turn % len(known)]
        try:
            self._receive(self._connection or self._open(address), deadline)
        except (OSError, Malformed, NotAdmitted, Failure) as error:
            self._disconnect()
            if isinstance(error, Failure) and error.cause == HANDLER and error.code in _FINAL_CODES:
                raise Refused(str(error)) from None
            self._has_met_older |= isinstance(error, Failure) and error.cause == UNKNOWN_METHOD
            self._turn += 1
            self._attempts.failed(address, error)
            self._attempts.pause(deadline)
        except BaseException:  # such as KeyboardInterrupt, perhaps in the middle of a frame
            self._disconnect()
            raise

    def _arguments(self) -> bytes:
        return values.encode(_REQUEST, {"topic": self._topic, "after": self._after}, "watch")

    # Not within the caller's deadline: a caller that polls briefly would never connect.
    def _open(self, address: str) -> Connection:
        self._connection = connection = self._route.connect(address, math.inf)
        self._route.learn_members(connection, math.inf)
        if connection.lacks_group:
            raise ConnectionRefusedError("it belongs to no group yet")
        connection.patience = _SILENCE_SECONDS
        if self._group and connection.group not in (0, self._group):
            self._after = None
        method = RESUME_WATCH if 0 != self._group == connection.group and not self._has_met_older else WATCH
        self._stream = connection.request(method, self._arguments(), math.inf, _CREDIT_BYTES)
        return connection

    def _receive(self, connection: Connection, deadline: float) -> None:
        try:
            frame = connection.receive(min(deadline, time.monotonic() + _POLL_SECONDS))
        except TimeoutError:
            return
        if frame.kind == ITEM:
            self._add(frame.payload)
            self._group = connection.group
            self._route.note_service(connection.group)
            self._attempts = Attempts(self._route.given)
            credit = struct.pack("<I", len(frame.payload) + 24)
            connection.send(Frame(CREDIT, self._stream, credit), math.inf)
        else:
            raise Failure(frame.payload) if frame.kind == FAILURE else ConnectionResetError("it has ended the watch")

    def _add(self, item: bytes) -> None:
        found: list[Change | Gap] = []
        at, index = 0, self._after
        try:
            while at < len(item):
                kind, record = struct.unpack_from("<BQ", item, at)
                at, index = at + 9, record
                if kind == _CHANGE:
                    topic, at = _text_at(item, at)
                    body, at = _text_at(item, at)
                    found.append(Change(record, topic.decode("utf-8", "surrogateescape"), body))
                elif kind == _GAP:
                    found.append(Gap(record))
                elif kind != _PROGRESS:
                    raise Malformed("an item of a watch is unknown")
        except struct.error:
            raise Malformed("an item of a watch ends early") from None
        self._received += found
        self._after = index

    def _disconnect(self) -> None:
        if self._connection:
            self._connection.close()
            self._connection = None


def _text_at(item: bytes, at: int) -> tuple[bytes, int]:
    (size,) = struct.unpack_from("<I", item, at)
    return struct.unpack_from(f"{size}s", item, at + 4)[0], at + 4 + size
