"""Numbers commands, so that the group applies each one once (docs/formats.md, "Commands and sessions")."""

import contextlib
import functools
import itertools
import secrets
import struct
import time
from dataclasses import dataclass

from .calls import Bell, Call, Claims, Job, Line, start_thread
from .connection import SILENCE_SECONDS
from .errors import AnswerLost, Error, OutcomeUnknown, Refused, Unavailable
from .route import PROPOSE, Route
from .wire import Bytes

_OPEN, _COMMAND, _KEEP_ALIVE, _CLOSE = 1, 2, 3, 4
_DONE, _UNKNOWN_SESSION, _FORGOTTEN, _OUTSIDE_WINDOW = b"\0", b"\1", b"\2", b"\3"

_WINDOW = 1024
_CLOSE_SECONDS = SILENCE_SECONDS + 2.0  # so that it outlasts a silent former leader
_WAKE_SECONDS = 1.0  # a wait stands still while the machine sleeps, so the keeper looks at the clock this often


def _now() -> float:
    """Unlike time.monotonic(), it goes on while the machine sleeps, as the group's clock does."""
    return time.clock_gettime(getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC))  # the latter on macOS


def encode_command(session: int, sequence: int, acknowledged: int, command: bytes) -> bytes:
    return struct.pack("<BQQQ", _COMMAND, session, sequence, acknowledged) + command


@dataclass
class _Lease:
    id: int = 0  # 0 once it is lost
    confirmed: float = 0.0  # by _now(), when the last request began that the group has applied in the session

    def note(self, status: Bytes, began: float) -> None:
        if status == _UNKNOWN_SESSION:
            self.id = 0
        else:
            self.confirmed = max(self.confirmed, began)


class Session:
    """Opens a session for the first command, and another one if that is lost. Thread-safe."""

    def __init__(self, route: Route, expiry: float) -> None:
        self._route = route
        self._expiry = expiry
        self._lease = _Lease()
        self._opening = Line()
        self._issued = 0xA5 << 56 | secrets.randbits(55)  # tells this client from another one with its session id
        self._sequences = itertools.count(self._issued + 1)  # always above _issued
        self._unfinished: Claims[int] = Claims()  # the highest number that each call allows to be acknowledged
        self._is_closed = False
        self._has_keeper = False
        self._stopping = Bell()

    def id(self) -> int:
        """0 if there is none, or the group may have ended it. A session that was reported as lost stays lost."""
        lease = self._lease
        if self._is_closed:
            return 0
        if _now() >= lease.confirmed + self._expiry:
            lease.id = 0
        return lease.id

    def close(self) -> None:
        """Also closes the route. A second call finishes what an interrupt has left."""
        self._is_closed = True
        self._stopping.ring()
        if session := self._lease.id:
            with contextlib.suppress(Error):  # it expires then
                self._route.ask(PROPOSE, struct.pack("<BQ", _CLOSE, session), time.monotonic() + _CLOSE_SECONDS)
        self._route.close()

    def apply(self, number: bytes, value: bytes, deadline: float) -> Bytes:
        """Needs a running Call. The command consists of the request's number and its value."""
        sequence, trouble = self._next_sequence(), "the call's time was over before its command was sent"
        while time.monotonic() < deadline:
            if self._is_closed:
                raise Refused("the client is closed")
            lease, began = self._lease, _now()
            if not (session := lease.id):
                self._open(deadline)
                continue
            prefix = encode_command(session, sequence, self._acknowledged(), number)
            answer = self._route.ask(PROPOSE, (prefix, value), deadline, has_effect=True)
            status = answer.result[:1]
            lease.note(status, began)
            if status == _DONE:
                return answer.result[1:]
            if status == _FORGOTTEN:
                raise AnswerLost("the command was applied, but its answer was lost, and is too long to be kept")
            if answer.was_doubtful or status not in (_UNKNOWN_SESSION, _OUTSIDE_WINDOW):
                raise OutcomeUnknown("the session has ended; outcome unknown")
            trouble = "the group has forgotten the session, or earlier commands of this client are unfinished"
            time.sleep(0.005)
        raise Unavailable(trouble)

    def _next_sequence(self) -> int:
        call = Call.current()
        self._unfinished[call] = self._issued  # first, so that no other thread acknowledges the new number
        self._issued = sequence = next(self._sequences)
        self._unfinished[call] = sequence - 1
        return sequence

    def _acknowledged(self) -> int:
        issued = self._issued  # first: each number up to this one has made its claim
        return min([issued] + [allowed for _, allowed in self._unfinished.valid()])

    def _open(self, deadline: float) -> None:
        with self._opening.turn(lambda: deadline - time.monotonic()) as is_in_time:
            if not is_in_time:
                raise Unavailable("no member has opened a session in time")
            if self._lease.id:
                return
            began = _now()
            request = struct.pack("<BQIII", _OPEN, int(self._expiry * 1e9), 1024, _WINDOW, 4096)
            result = self._route.ask(PROPOSE, request, deadline).result
            if len(result) != 9 or result[:1] != _DONE:
                raise Unavailable("the leader has opened no session")
            self._has_keeper = self._has_keeper or start_thread(functools.partial(self._keep, began))
            if not self._lease.id:  # a signal handler may have opened one meanwhile
                self._lease = _Lease(int.from_bytes(result[1:], "little"), began)

    # They may overlap: one that waits behind a long record is slow, not lost.
    def _send_keepalive(self) -> None:
        lease, began = self._lease, _now()
        if session := lease.id:
            request = struct.pack("<BQQ", _KEEP_ALIVE, session, self._acknowledged())
            with contextlib.suppress(Error):
                lease.note(self._route.ask(PROPOSE, request, time.monotonic() + self._expiry).result[:1], began)

    def _keep(self, tried: float) -> None:
        pause = self._expiry / 3
        while not self._stopping.wait(min(max(self._lease.confirmed, tried) + pause - _now(), _WAKE_SECONDS)):
            if self._route.is_inherited():
                break
            if _now() >= max(self._lease.confirmed, tried) + pause:
                tried = _now()
                Job(self._send_keepalive).start()
        self._stopping.ring()  # after an interrupt there may be a second keeper
