"""One connection to a member, with one call or stream at a time (docs/formats.md, "Calls")."""

import math
import ssl
import struct
import time
from collections.abc import Callable
from typing import Any

from . import wire
from .calls import CHECK_SECONDS, check_cancellation
from .names import Names
from .stream import Expired, Silent, Stream, time_left
from .wire import Bytes, Frame, Hello, Malformed, Pieces

KEEPALIVE, REQUEST, REPLY, FAILURE, ITEM, END, CANCEL, CREDIT, GOODBYE = range(9)
HANDLER, UNKNOWN_METHOD, OVERLOADED, CLOSING, INTERRUPTED = range(1, 6)

SILENCE_SECONDS = 2.0
BROKEN = (ConnectionError, Expired, Malformed)  # not OSError: a signal handler may raise TimeoutError

_CHUNK_BYTES = 1 << 16
_PROBE_METHOD = 0xFFFFFFFF
_PROBE_SLOT = 1
_PROBE_SECONDS = 0.5
_POLL_SLOT = 2
_POLL_SECONDS = 1.0
_PASSING_REFUSALS = (4, 6)  # of a handshake: overloaded, closing
_RESULT_TOO_LARGE = b"result exceeds the size limit"  # part of the protocol (docs/formats.md)


class NotAdmitted(Exception):
    """The member and this client do not accept each other. A retry will not change that."""


class Failure(Exception):
    """The member has ended a call with a failure."""

    def __init__(self, payload: Bytes) -> None:
        if len(payload) < 8:
            raise Malformed("a failure is malformed")
        self.cause: int = payload[0]
        self.code = int.from_bytes(payload[4:8], "little")
        self.is_result_too_large = bytes(payload[8:]).startswith(_RESULT_TOO_LARGE)
        causes = {UNKNOWN_METHOD: "unknown method", OVERLOADED: "it is overloaded", CLOSING: "it is stopping"}
        super().__init__(printable(payload[8:]) or causes.get(self.cause, "the call was interrupted"))


def printable(text: Bytes) -> str:
    """A peer's text for an error message, in which a terminal finds no commands."""
    return "".join(each if each.isprintable() else ascii(each)[1:-1] for each in str(text, "utf-8", "replace"))


def parse_address(text: str) -> str | tuple[str, int]:
    """Returns the path of `unix:PATH`, or the host and the port. Raises ValueError."""
    if text.startswith("unix:") and text != "unix:":
        return text.removeprefix("unix:")
    host, _, port = text.rpartition(":")
    is_bracketed = host.startswith("[") and host.endswith("]")
    host = host[1:-1] if is_bracketed else host
    if not host or (":" in host and not is_bracketed) or not port.isdecimal() or not 0 < int(port) < 65536:
        raise ValueError(f"{text!r} is no address: write HOST:PORT, [IPV6]:PORT or unix:PATH")
    host.encode("idna")  # or the resolver raises this error later
    return host, int(port)


class Connection:
    """Its functions raise one of BROKEN. Only Expired from receive() leaves it usable."""

    def __init__(
        self, address: str, cluster: bytes, tls: ssl.SSLContext | None, deadline: float, names: Names | None = None
    ) -> None:
        self.patience = SILENCE_SECONDS  # the seconds of silence after which it fails
        self.node = 0  # the member's id
        self.may_lead = self.has_leader = True  # unless it has said otherwise
        self.address = address
        self.group = 0  # the member's group id, once the route has asked for it
        self.lacks_group = False  # rather than being of a release that does not name it
        self._received = bytearray()
        self._quiet = 0.0  # the seconds since the last sign of life
        self._has_probed = False  # in that time
        self._checked = time.monotonic()
        self._generation = 0
        self._is_ending = False
        self._poll: tuple[int, Callable[[Bytes], None]] | None = None
        self._next_poll = math.inf  # also while one is unanswered
        where, names = parse_address(address), names or Names()
        self._stream = Stream(names.endpoints(where, deadline))
        try:
            self._stream.connect(self.patience, deadline)
            if tls:
                self._stream.encrypt(tls, None if isinstance(where, str) else where[0], self.patience, deadline)
            self._shake_hands(cluster, deadline)
            names.prefer(self._stream.endpoint)
        except BaseException as error:
            self.close()
            names.avoid(self._stream.endpoint)
            cause = error.__cause__
            is_alert = isinstance(cause, ssl.SSLError) and "ALERT" in (getattr(cause, "reason", None) or "")
            if is_alert or isinstance(cause, ssl.SSLCertVerificationError) or isinstance(error, Malformed):
                raise NotAdmitted(str(error)) from None
            raise

    def close(self) -> None:
        self._stream.close()

    def keep_polling(self, method: int, on_reply: Callable[[Bytes], None]) -> None:
        """Repeats a request beside later calls and streams, which do not wait for its reply."""
        self._poll, self._next_poll = (method, on_reply), time.monotonic() + _POLL_SECONDS

    def is_reusable(self) -> bool:
        """Between calls a member sends only signs of life. The end of the connection may follow many of them."""
        try:
            while self._take_answer() is None and not self._is_ending:
                if not self._read_some(0):
                    return True
        except BROKEN:
            pass
        return False

    def call(self, method: int, arguments: bytes, deadline: float) -> Bytes:
        return self.reply(self.request(method, arguments, deadline), deadline)

    def reply(self, call_id: int, deadline: float) -> Bytes:
        """Also raises Failure, which leaves the connection usable."""
        frame = self.receive(deadline)
        if frame.id != call_id or frame.kind not in (REPLY, FAILURE):
            raise Malformed("an answer belongs to no call")
        if frame.kind == FAILURE:
            raise Failure(frame.payload)
        return frame.payload

    def request(self, method: int, arguments: Pieces, deadline: float, credit: int = 0, slot: int = 0) -> int:
        """Returns the id. With `credit` it opens a stream. If it raises, the member has no whole request."""
        self._generation += 1
        call_id = self._generation << 16 | slot
        left_ms = time_left(deadline) * 1000
        limit_ms = max(1, int(left_ms)) if left_ms < 0xFFFFFFFF else 0
        payload = (struct.pack("<III", method, limit_ms, credit), *wire.pieces_of(arguments))
        *prefixes, last = wire.encode_header(REQUEST, call_id, *payload), *payload
        self._write(b"".join([*prefixes, last[:_CHUNK_BYTES]]), deadline)
        if len(last) > _CHUNK_BYTES:
            self._write(memoryview(last)[_CHUNK_BYTES:], deadline)
        return call_id

    def send(self, frame: Frame, deadline: float) -> None:
        self._write(wire.encode_frame(frame), deadline)

    def receive(self, deadline: float) -> Frame:
        if self._has_probed:  # the time between two polls counts in full, since the answer would be waiting
            before, self._checked = self._checked, time.monotonic()
            self._quiet += self._checked - before
        while (frame := self._take_answer()) is None:
            if self._quiet >= _PROBE_SECONDS and not self._has_probed:  # a live member answers, however busy it is
                self._has_probed = True
                self.request(_PROBE_METHOD, b"", math.inf, slot=_PROBE_SLOT)
            elif self._poll and time.monotonic() >= self._next_poll and not self._is_ending:
                self._next_poll = math.inf
                self.request(self._poll[0], b"", math.inf, slot=_POLL_SLOT)
            else:
                self._wait_for_bytes(deadline)
        return frame

    def _take_answer(self) -> Frame | None:
        while frame := self._take_frame():
            if frame.kind == GOODBYE:
                self._is_ending = True
            elif self._poll and frame.kind in (REPLY, FAILURE) and frame.id & 0xFFFF == _POLL_SLOT:
                self._next_poll = time.monotonic() + _POLL_SECONDS
                if frame.kind == REPLY:
                    self._poll[1](frame.payload)
            elif frame.kind != KEEPALIVE and frame.id & 0xFFFF != _PROBE_SLOT:  # a receipt is a keepalive
                break
        return frame

    def _take_frame(self) -> Frame | None:
        size = wire.frame_size(self._received)
        if size > len(self._received):
            return None
        if size <= _CHUNK_BYTES:
            return wire.take_frame(self._received)
        whole, self._received = self._received, self._received[size:]  # a large frame keeps the buffer
        return wire.decode_frame(memoryview(whole)[:size])

    def _shake_hands(self, cluster: bytes, deadline: float) -> None:
        for step in (wire.OFFER, wire.ACCEPTANCE):
            try:
                self._write(wire.encode_hello(Hello(step, cluster, b"client")), deadline)
            except ConnectionError:
                pass  # the reason may be waiting to be read
            while (theirs := wire.take_hello(self._received)) is None:
                self._wait_for_bytes(deadline)
            self.node = theirs.node
            if theirs.step == wire.REFUSAL:
                is_passing = theirs.cause in _PASSING_REFUSALS
                raise (ConnectionRefusedError if is_passing else NotAdmitted)(printable(theirs.reason))
            if theirs.step != step:
                raise Malformed("its handshake is out of order")
            if theirs.cluster != cluster:
                raise NotAdmitted(f"it belongs to the cluster '{printable(theirs.cluster)}'")
            if (certificate := self._stream.certificate()) is not None:
                _require_name(certificate, f"node-{theirs.node}")

    def _write(self, data: Bytes, deadline: float) -> None:
        rest = memoryview(data)
        while rest:
            check_cancellation()
            if sent := self._stream.send(rest[:_CHUNK_BYTES], min(CHECK_SECONDS, time_left(deadline))):
                rest = rest[sent:]
                if rest:  # the system takes a short message even if the member is gone
                    self._quiet = 0.0
            elif not self._read_some(0):  # receipts
                self._note_silence()

    def _wait_for_bytes(self, deadline: float) -> None:
        check_cancellation()
        if not self._read_some(min(CHECK_SECONDS, time_left(deadline))):
            self._note_silence()

    def _read_some(self, wait: float) -> bool:
        more = self._stream.receive(_CHUNK_BYTES, wait)
        if more is None:
            return False
        if not more:
            raise ConnectionResetError("it has closed the connection")
        self._received += more
        self._quiet, self._has_probed, self._checked = 0.0, False, time.monotonic()
        return True

    # A long gap counts little, so that a process that was itself stopped does not blame the member.
    def _note_silence(self) -> None:
        before, self._checked = self._checked, time.monotonic()
        self._quiet += min(self._checked - before, _PROBE_SECONDS)
        if self._quiet >= self.patience:
            raise Silent("timed out")


def _require_name(certificate: dict[str, Any], name: str) -> None:
    entries = [each for part in certificate.get("subject", ()) for each in part]
    entries += certificate.get("subjectAltName", ())
    if name not in [value.lower() for kind, value in entries if kind in ("commonName", "DNS")]:
        raise NotAdmitted(f"its certificate does not name {name}")
