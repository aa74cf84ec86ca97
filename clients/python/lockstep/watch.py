"""Follows the changes that a service publishes (docs/formats.md, "A client of a service")."""

import contextlib
import math
import struct
import time
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from .errors import Error, Refused
from .feed import Feed, Position
from .process import PerProcess
from .route import ANY_SHAPE
from .shapes import Mismatch
from .times import checked_seconds
from .wire import Bytes, Malformed

_CHANGE, _GAP, _PROGRESS = range(3)
_POLL_SECONDS = 0.5  # so that it notices a closed client


@dataclass(frozen=True)
class Change:
    """A watch that starts after `resume_after` may repeat changes of this record, but misses none."""

    index: int  # of the record, which may have published several
    topic: str
    value: Any
    resume_after: int = field(default=0, compare=False, repr=False)  # index - 1 while the record has further changes


@dataclass(frozen=True)
class Gap:
    """Changes up to `index` may be missing: read the state again."""

    index: int

    @property
    def resume_after(self) -> int:
        """As in Change. Store it once the state is read."""
        return self.index


@dataclass(frozen=True)
class _Undecoded:
    index: int
    topic: str
    data: Bytes
    resume_after: int


@dataclass(frozen=True)
class _Batch:
    """One assignment replaces both, so that an interrupt or a fork never finds one without the other."""

    end: Position
    events: deque[Change | Gap | _Undecoded] = field(default_factory=deque)  # not yet returned


class Watch:
    """An endless iterator over changes, in log order and each once. Use it on one thread at a time.

    It raises Unavailable whenever it has reached no member for its client's `timeout`, and can be used again then.
    """

    def __init__(self, client: PerProcess, timeout: Callable[[], float], topic: str, after: int | None) -> None:
        self._client = client  # which closes itself when it is collected
        self._timeout = timeout
        parts = client.parts()
        self._feed = Feed(parts)
        self._batch = _Batch(Position(topic, after, parts.route.group_of(after)))
        self._batch.end.encode()  # refuses a wrong topic or index

    def __iter__(self) -> Watch:
        return self

    def __next__(self) -> Change | Gap:
        found = self._peek(math.inf)
        if found is None:
            raise StopIteration
        del self._batch.events[0]; return found  # no call in between, after which Python would run a signal handler

    def __enter__(self) -> Watch:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __del__(self) -> None:
        if hasattr(self, "_feed"):
            self.close()

    def __reduce__(self) -> str:
        raise TypeError("a watch cannot be pickled: pass its client and the last resume_after")

    def close(self) -> None:
        """Ends the iteration, also on another thread."""
        self._feed.close()

    def poll(self, timeout: float) -> Change | Gap | None:
        """Returns None if nothing has come within `timeout` seconds, or the watch or its client is closed."""
        found = self._peek(checked_seconds("timeout", timeout))
        if found is None:
            return None
        del self._batch.events[0]; return found  # as in __next__()

    def _peek(self, timeout: float) -> Change | Gap | None:
        deadline = time.monotonic() + max(timeout, 0.001)
        while not self._feed.is_closed():
            self._follow_fork()
            if self._batch.events:
                return self._decoded(0)
            if time.monotonic() >= deadline:
                return None
            self._advance(deadline)
            self._report_outage()
        self.close()
        return None

    def _prefetch(self, timeout: float) -> None:
        """Waits briefly, and decodes all that has arrived, so that an AsyncWatch needs one thread for many changes."""
        self._follow_fork()
        if not self._batch.events:
            self._advance(time.monotonic() + max(timeout, 0.001))
        if self._batch.events:
            self._decoded(0)
            with contextlib.suppress(Error):  # it recurs after the changes before it
                while self._advance(0):
                    pass
                for at in range(len(self._batch.events)):
                    self._decoded(at)

    def _has_decoded(self) -> bool:
        return bool(self._batch.events) and not isinstance(self._batch.events[0], _Undecoded)

    def _follow_fork(self) -> None:
        if self._feed.parts is not (parts := self._client.parts()):
            self._feed = Feed(parts)

    def _advance(self, deadline: float) -> bool:
        """Returns whether an item has come."""
        before = self._batch
        self._feed.advance(before.end, self._add, min(deadline, time.monotonic() + _POLL_SECONDS), self._timeout())
        return self._batch is not before

    def _report_outage(self) -> None:
        self._feed.report_outage(self._timeout())

    def _decoded(self, at: int) -> Change | Gap:
        event = self._batch.events[at]
        self._batch.events[at] = found = self._decode(event) if isinstance(event, _Undecoded) else event
        return found

    def _decode(self, change: _Undecoded) -> Change:
        announced, deadline = self._feed.parts.announced, time.monotonic() + self._timeout()
        service = announced.last or announced.fetch(ANY_SHAPE, deadline)
        try:
            value = announced.decode(service, lambda types: types.change, change.data, deadline)
        except Mismatch as error:
            raise Refused(f"cannot decode a change of record {change.index}: {error}") from None
        return Change(change.index, change.topic, value, change.resume_after)

    def _add(self, item: Bytes, group: int) -> None:
        found = self._batch.events.copy()
        at, index = 0, self._batch.end.after
        try:
            while at < len(item):
                kind, record = struct.unpack_from("<BQ", item, at)
                at, index = at + 9, record
                if kind == _CHANGE:
                    topic, at = _text_at(item, at)
                    body, at = _text_at(item, at)
                    has_more = item[at : at + 9] == struct.pack("<BQ", _CHANGE, record)
                    resume_after = record - 1 if has_more else record
                    found.append(_Undecoded(record, str(topic, "utf-8", "surrogateescape"), body, resume_after))
                elif kind == _GAP:
                    found.append(Gap(record))
                elif kind != _PROGRESS:
                    raise Malformed("an item of a watch is unknown")
        except struct.error:
            raise Malformed("an item of a watch ends early") from None
        self._batch = _Batch(Position(self._batch.end.topic, index, group), found)


def _text_at(item: Bytes, at: int) -> tuple[Bytes, int]:
    end = at + 4 + struct.unpack_from("<I", item, at)[0]
    if end > len(item):
        raise struct.error
    return item[at + 4 : end], end
