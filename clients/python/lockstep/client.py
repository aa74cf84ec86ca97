"""Calls a service's requests by their names."""

import copy
import ssl
import time
from collections.abc import Iterable
from dataclasses import is_dataclass
from typing import Any, Self

from .calls import Call
from .connection import parse_address
from .invocation import Invocation, Reading
from .process import Parts, PerProcess
from .route import ANY_SHAPE, PROPOSE, READ, STALE_READ
from .times import checked_seconds
from .values import NO_FIELDS, Decoding
from .watch import Watch

NO_VALUE: Any = object()


class BaseClient:
    """What Client and AsyncClient share."""

    def __init__(
        self,
        cluster: str,
        members: str | Iterable[str],
        *,
        tls: ssl.SSLContext | None = None,
        timeout: float = 30,
        session_expiry: float = 3600,
        as_bytes: bool = False,
        units: bool = False,
    ) -> None:
        given = [each.strip() for each in (members.split(",") if isinstance(members, str) else members)]
        if len(cluster.encode()) > 64:
            raise ValueError("the name of a cluster has at most 64 bytes")
        if not given:
            raise ValueError("the address of at least one member is needed")
        for each in given:
            parse_address(each)
        if not 0.001 <= _checked_limit(session_expiry, "session_expiry") <= 10**9:
            raise ValueError("session_expiry must be at least 0.001 and at most 10**9 seconds")
        self.timeout = _checked_limit(timeout)
        self._per_process = PerProcess(cluster.encode(), given, tls, session_expiry, Decoding(as_bytes, units))

    @property
    def session(self) -> int:
        """The id of the session: 0 before the first apply(), and once it has ended or may have."""
        return self._parts().session.id()

    def with_timeout(self, timeout: float) -> Self:
        """This client with another time limit. Both have one session, and closing either closes both."""
        made = copy.copy(self)
        made.timeout = _checked_limit(timeout)
        return made

    def _parts(self) -> Parts:
        return self._per_process.parts()

    def _prepare(self, method: int, request: object, value: Any, fields: dict[str, Any]) -> Invocation:
        wanted: Any = request
        if is_dataclass(request) and not isinstance(request, type):
            if value is not NO_VALUE:
                raise TypeError("a dataclass is the request and its value: give no other value")
            wanted, value = type(request), request
        if value is NO_VALUE:
            return Invocation(self._parts(), method, wanted, fields or NO_FIELDS, time.monotonic() + self.timeout)
        limit = fields.pop("timeout", None)
        if fields:
            raise TypeError("give either one value or fields")
        deadline = time.monotonic() + (self.timeout if limit is None else _checked_limit(limit))
        return Invocation(self._parts(), method, wanted, value, deadline)

    def _note(self, reading: Reading) -> Reading:
        self._parts().route.note_read(reading.index)
        return reading

    def _watch(self, topic: str, after: int | None) -> Watch:
        return Watch(self._per_process, lambda: self.timeout, topic, after)


class Client(BaseClient):
    """A client of one service. Threads may share it. A forked process or a pickled copy gets its own session.

    `members` has the addresses of some members, and the client learns the others. A call retries for `timeout` seconds.
    The group ends the session once it has not heard from the client for `session_expiry` seconds.
    With `as_bytes`, a string, and a vector or an array of bytes, arrives as `bytes`. With `units`, a duration or a time
    arrives as a Duration or a Time.
    """

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Ends the session and the watches. That also happens when the client is collected, or the program ends."""
        self._parts().close()

    def shape(self) -> str:
        """The service's requests and types, as text."""
        return self._parts().announced.fetch(ANY_SHAPE, time.monotonic() + self.timeout).text

    def apply(self, request: object, value: Any = NO_VALUE, /, **fields: Any) -> Any:
        """Applies a request exactly once, and returns its answer.

        Give its name or number and then its fields, by name or as one value; or give only a dataclass of its name.
        After a value or a dataclass, `timeout` is this call's limit. Among fields it is a field: see with_timeout().
        """
        return self._call(PROPOSE, request, value, fields).answer

    def read(self, request: object, value: Any = NO_VALUE, /, **fields: Any) -> Any:
        """A linearizable read: it sees every request that was applied before."""
        return self._call(READ, request, value, fields).answer

    def read_at(self, request: object, value: Any = NO_VALUE, /, **fields: Any) -> Reading:
        """Like read(), with the index after which a watch continues."""
        return self._note(self._call(READ, request, value, fields))

    def read_stale(self, request: object, value: Any = NO_VALUE, /, **fields: Any) -> Reading:
        """Like read_at(), from any member that is up, even without a quorum. It may miss any number of requests."""
        return self._note(self._call(STALE_READ, request, value, fields))

    def watch(self, topic: str = "", after: int | None = None) -> Watch:
        """The changes of a topic, or all, after that record. Without `after` it begins with a Gap."""
        return self._watch(topic, after)

    def _call(self, method: int, request: object, value: Any, fields: dict[str, Any]) -> Reading:
        return Call().run(self._prepare(method, request, value, fields).perform)


def _checked_limit(seconds: float, name: str = "timeout") -> float:
    if isinstance(seconds, bool) or checked_seconds(name, seconds) <= 0:
        raise ValueError(f"{name} must be a positive number of seconds, not {seconds!r}")
    return seconds
