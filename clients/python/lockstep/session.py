"""Numbers commands, so that the group applies each one once (docs/formats.md, "Commands and sessions")."""

from __future__ import annotations

import contextlib
import secrets
import struct
import threading
import time

from .errors import AnswerLost, Error, OutcomeUnknown, Unavailable
from .route import PROPOSE, Route

_OPEN, _COMMAND, _KEEP_ALIVE, _CLOSE = 1, 2, 3, 4
_DONE, _UNKNOWN_SESSION, _FORGOTTEN, _OUTSIDE_WINDOW = b"\0", b"\1", b"\2", b"\3"

_WINDOW = 1024
_CLOSE_SECONDS = 2.0


def encode_command(session: int, sequence: int, acknowledged: int, command: bytes) -> bytes:
    return struct.pack("<BQQQ", _COMMAND, session, sequence, acknowledged) + command


class Session:
    """Opens a session for the first command, and another one if that is lost. Thread-safe."""

    def __init__(self, route: Route, expiry: float) -> None:
        self._route = route
        self._expiry = expiry
        self._lock = threading.Lock()
        self._opening = threading.Lock()
        self._id = 0
        self._confirmed = 0.0  # when the last request began that the group has applied in the session
        self._last = 0xA5 << 56 | secrets.randbits(55)  # tells this client from another one with its session id
        self._unfinished: set[int] = set()
        self._stopping = threading.Event()
        self._keeper: threading.Thread | None = None

    def id(self) -> int:
        """0 if there is none, or the group may have ended it. A session that was reported as lost stays lost."""
        with self._lock:
            if time.monotonic() >= self._confirmed + self._expiry:
                self._id = 0
            return self._id

    def close(self) -> None:
        """Also closes the route."""
        self._stopping.set()
        if self._keeper is threading.current_thread():  # the garbage collector runs on any thread
            return
        if self._keeper:
            self._keeper.join(_CLOSE_SECONDS + 1)
        self._route.close()

    def apply(self, command: bytes, deadline: float) -> bytes:
        with self._lock:
            self._last += 1
            sequence = self._last
            self._unfinished.add(sequence)
        try:
            return self._apply(sequence, command, deadline)
        finally:
            with self._lock:
                self._unfinished.remove(sequence)

    def _apply(self, sequence: int, command: bytes, deadline: float) -> bytes:
        while time.monotonic() < deadline:
            session = self._id or self._open(deadline)
            began = time.monotonic()
            request = encode_command(session, sequence, self._acknowledged(), command)
            answer = self._route.ask(PROPOSE, request, deadline, has_effect=True)
            status = answer.result[:1]
            self._note(session, status, began)
            if status == _DONE:
                return answer.result[1:]
            if status == _FORGOTTEN:
                raise AnswerLost("the command was applied, but its answer was lost, and is too long to be kept")
            if answer.was_doubtful or status not in (_UNKNOWN_SESSION, _OUTSIDE_WINDOW):
                raise OutcomeUnknown("the session has ended; outcome unknown")
            time.sleep(0.005)
        raise Unavailable("the group has forgotten the session, or earlier commands of this client are unfinished")

    def _acknowledged(self) -> int:
        with self._lock:
            return min(self._unfinished, default=self._last + 1) - 1

    def _note(self, session: int, status: bytes, began: float) -> None:
        with self._lock:
            if session == self._id and status == _UNKNOWN_SESSION:
                self._id = 0
            elif session == self._id:
                self._confirmed = max(self._confirmed, began)

    def _open(self, deadline: float) -> int:
        if not self._opening.acquire(timeout=max(0.0, min(deadline - time.monotonic(), threading.TIMEOUT_MAX))):
            raise Unavailable("no member has opened a session in time")
        try:
            if session := self._id:
                return session
            began = time.monotonic()
            request = struct.pack("<BQIII", _OPEN, int(self._expiry * 1e9), 1024, _WINDOW, 4096)
            result = self._route.ask(PROPOSE, request, deadline).result
            if len(result) != 9 or result[:1] != _DONE:
                raise Unavailable("the leader has opened no session")
            session = int.from_bytes(result[1:], "little")
            with self._lock:
                self._id, self._confirmed = session, began
            if not self._keeper:
                keeper = threading.Thread(target=self._keep, name="lockstep session", daemon=True)
                keeper.start()
                self._keeper = keeper
            return session
        finally:
            self._opening.release()

    # They may overlap: one that waits behind a long record is slow, not lost.
    def _send_keepalive(self, session: int, began: float) -> None:
        request = struct.pack("<BQQ", _KEEP_ALIVE, session, self._acknowledged())
        with contextlib.suppress(Error):
            self._note(session, self._route.ask(PROPOSE, request, began + self._expiry).result[:1], began)

    def _keep(self) -> None:
        pause = self._expiry / 3
        tried = 0.0
        while not self._stopping.wait(max(self._confirmed, tried) + pause - time.monotonic()):
            if time.monotonic() < self._confirmed + pause:
                continue
            tried = time.monotonic()
            if session := self._id:
                with contextlib.suppress(RuntimeError):  # the interpreter is ending
                    threading.Thread(target=self._send_keepalive, args=(session, tried), daemon=True).start()
        session, self._id = self._id, 0
        if session:
            with contextlib.suppress(Error):  # it expires then
                self._route.ask(PROPOSE, struct.pack("<BQ", _CLOSE, session), time.monotonic() + _CLOSE_SECONDS)
        self._route.close()
