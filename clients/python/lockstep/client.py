"""Calls a service's requests by their names."""

from __future__ import annotations

import os
import ssl
import time
import weakref
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from . import values
from .announced import Announced
from .connection import parse_address, printable
from .errors import AnswerLost, Refused, Rejected
from .route import ANY_SHAPE, PROPOSE, READ, SHAPE, STALE_READ, NotInShape, Route
from .session import Session
from .shapes import Request, Service
from .watch import Watch
from .wire import MAX_PAYLOAD_BYTES

_ANSWERED, _UNKNOWN_REQUEST, _REJECTED = b"\0", b"\1", b"\2"
_MAX_REQUEST_BYTES = MAX_PAYLOAD_BYTES - 12 - 25  # the prefixes of a call and of a command
_NO_VALUE: Any = object()


@dataclass(frozen=True)
class Reading:
    answer: Any
    index: int  # the answer reflects every change up to this record


class _Parts:
    def __init__(self, route: Route, session_expiry: float, timeout: float) -> None:
        self.route = route
        self.session = Session(route, session_expiry)
        self.announced = Announced(route, timeout)


class Client:
    """A client of one service. Threads may share it. A forked process gets its own session and connections.

    `members` has the addresses of some members, and the client learns the others. A call retries for `timeout` seconds.
    The group ends the session once it has not heard from the client for `session_expiry` seconds.
    """

    def __init__(
        self,
        cluster: str,
        members: str | Iterable[str],
        *,
        tls: ssl.SSLContext | None = None,
        timeout: float = 30,
        session_expiry: float = 3600,
    ) -> None:
        self._cluster = cluster.encode()
        self._members = [each.strip() for each in (members.split(",") if isinstance(members, str) else members)]
        if len(self._cluster) > 64:
            raise ValueError("the name of a cluster has at most 64 bytes")
        if not self._members:
            raise ValueError("the address of at least one member is needed")
        for each in self._members:
            parse_address(each)
        if not (timeout > 0 and 0 < session_expiry <= 10**9):
            raise ValueError("timeout and session_expiry must be positive, and session_expiry at most 10**9")
        self.timeout = timeout
        self._tls = tls
        self._session_expiry = session_expiry
        self._by_process: dict[int, _Parts] = {}

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Ends the session and the watches. That also happens when the client is collected, or the program ends."""
        self._parts().session.close()

    @property
    def session(self) -> int:
        """The id of the session: 0 before the first apply(), and once it has ended or may have."""
        return self._parts().session.id()

    def shape(self) -> str:
        """The service's requests and types, as text."""
        return self._parts().announced.fetch(ANY_SHAPE, time.monotonic() + self.timeout).text

    def apply(self, request: str | int, value: Any = _NO_VALUE, /, **fields: Any) -> Any:
        """Applies a request exactly once, and returns its answer. Give its fields by name, or all as one value."""
        return self._call(PROPOSE, request, value, fields).answer

    def read(self, request: str | int, value: Any = _NO_VALUE, /, **fields: Any) -> Any:
        """A linearizable read: it sees every request that was applied before."""
        return self._call(READ, request, value, fields).answer

    def read_at(self, request: str | int, value: Any = _NO_VALUE, /, **fields: Any) -> Reading:
        """Like read(), with the index after which a watch continues."""
        return self._note(self._call(READ, request, value, fields))

    def read_stale(self, request: str | int, value: Any = _NO_VALUE, /, **fields: Any) -> Reading:
        """Like read_at(), from any member that is up, even without a quorum. It may miss any number of requests."""
        return self._note(self._call(STALE_READ, request, value, fields))

    def watch(self, topic: str = "", after: int | None = None) -> Watch:
        """The changes of a topic, or all, after that record. Without `after` it begins with a Gap."""
        parts = self._parts()
        return Watch(self, parts.route, parts.announced, topic, after)

    def _note(self, reading: Reading) -> Reading:
        self._parts().route.note_read(reading.index)
        return reading

    def _parts(self) -> _Parts:
        """Two processes that numbered commands in one session would get each other's answers."""
        parts = self._by_process.get(os.getpid())
        if parts is None:
            made = _Parts(Route(self._cluster, self._members, self._tls), self._session_expiry, self.timeout)
            parts = self._by_process.setdefault(os.getpid(), made)
            weakref.finalize(self, _close_own, made.session, os.getpid())
        return parts

    def _call(self, method: int, wanted: str | int, value: Any, fields: dict[str, Any]) -> Reading:
        if value is not _NO_VALUE and fields:
            raise TypeError("give either one value or fields")
        value = fields if value is _NO_VALUE else value
        parts = self._parts()
        deadline = time.monotonic() + self.timeout
        service = parts.announced.last
        refused: dict[bytes, NotInShape] = {}
        # A refusal changes nothing. The types may be outdated, or a set or map may have its own order.
        for is_fresh, sorts in ((False, True), (True, True), (True, False)):
            if is_fresh and sorts:
                service = parts.announced.fetch(ANY_SHAPE if method == STALE_READ else SHAPE, deadline)
            if service is None:
                continue
            try:
                request = service.find("apply" if method == PROPOSE else "read", wanted)
                data = bytes([request.number]) + values.encode(request.value, value, str(wanted), sorts)
            except ValueError:
                if is_fresh:
                    raise
                continue
            try:
                if data not in refused:
                    return _answer_of(parts, service, request, _send(parts, method, data, deadline))
            except NotInShape as refusal:
                refused[data] = refusal
        raise Refused(str(next(iter(refused.values()))))


def _close_own(session: Session, process: int) -> None:
    if os.getpid() == process:
        session.close()


def _send(parts: _Parts, method: int, data: bytes, deadline: float) -> Reading:
    if len(data) > _MAX_REQUEST_BYTES:
        raise Refused(f"the request has {len(data)} bytes, of {_MAX_REQUEST_BYTES} allowed")
    if method == PROPOSE:
        result, index = parts.session.apply(data, deadline), 0
    else:
        answer = parts.route.ask(method, data, deadline)
        result, index = answer.result, answer.index
    if result[:1] == _UNKNOWN_REQUEST:  # a leader of 0.2 also answers a command so
        raise NotInShape("a member cannot decode the request")
    return Reading(result, index)


def _answer_of(parts: _Parts, service: Service, request: Request, got: Reading) -> Reading:
    result: bytes = got.answer
    try:
        if result[:1] == _REJECTED:
            end = 6 + int.from_bytes(result[2:6], "little")
            has_reason = result[1:2] != b"\0"
            reason = parts.announced.decode(service, lambda it: it.rejection, result[6:end]) if has_reason else None
            raise Rejected(printable(result[end:]), reason)
        if result[:1] != _ANSWERED:
            raise ValueError("its first byte is unknown")
        answer = parts.announced.decode(service, lambda it: it.find(request.use, request.number).answer, result[1:])
    except ValueError as error:
        if request.use == "apply":
            raise AnswerLost(f"the command was applied, but its answer cannot be decoded: {error}") from None
        raise Refused(f"the answer cannot be decoded: {error}") from None
    return Reading(answer, got.index)
