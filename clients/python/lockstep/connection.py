"""One connection to a member, with one call or stream at a time (docs/formats.md, "Calls")."""

from __future__ import annotations

import math
import os
import socket
import ssl
import struct
import time
from typing import Any

from . import wire
from .wire import Frame, Hello, Malformed

REQUEST, REPLY, FAILURE, ITEM, END, CANCEL, CREDIT, GOODBYE = range(1, 9)
HANDLER, UNKNOWN_METHOD, OVERLOADED, CLOSING, INTERRUPTED = range(1, 6)

SILENCE_SECONDS = 2.0

_PROBE_METHOD = 0xFFFFFFFF
_PROBE_SLOT = 1
_PROBE_SECONDS = 0.5
_PASSING_REFUSALS = (4, 6)  # of a handshake: overloaded, closing


class NotAdmitted(Exception):
    """The member and this client do not accept each other. A retry will not change that."""


class Silent(ConnectionError):
    """The member has neither sent nor taken a byte for too long."""


class Failure(Exception):
    """The member has ended a call with a failure."""

    def __init__(self, payload: bytes) -> None:
        if len(payload) < 8:
            raise Malformed("a failure is malformed")
        self.cause: int = payload[0]
        self.code = int.from_bytes(payload[4:8], "little")
        causes = {UNKNOWN_METHOD: "unknown method", OVERLOADED: "it is overloaded", CLOSING: "it is stopping"}
        super().__init__(printable(payload[8:]) or causes.get(self.cause, "the call was interrupted"))


def printable(text: bytes) -> str:
    """A peer's text for an error message, in which a terminal finds no commands."""
    return "".join(each if each.isprintable() else ascii(each)[1:-1] for each in text.decode("utf-8", "replace"))


def tls_context(
    certificate: str | os.PathLike[str], key: str | os.PathLike[str], authority: str | os.PathLike[str]
) -> ssl.SSLContext:
    """Loads the three PEM files of docs/tls.md. Raises OSError."""
    for each in (certificate, key, authority):
        os.stat(each)  # the errors of ssl name no file
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.check_hostname = False  # a member's certificate names its node, which the connection checks
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    context.load_cert_chain(certificate, key)
    context.load_verify_locations(authority)
    return context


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


def _time_left(deadline: float) -> float:
    left = deadline - time.monotonic()
    if left <= 0:
        raise TimeoutError("timed out")
    return left


class Connection:
    """Its functions raise OSError or Malformed. Only a TimeoutError of receive() leaves it usable."""

    def __init__(self, address: str, cluster: bytes, tls: ssl.SSLContext | None, deadline: float) -> None:
        self.patience = SILENCE_SECONDS  # the seconds of silence after which it fails
        self.node = 0  # the member's id
        self.may_lead = True  # unless it has said otherwise
        self.address = address
        self.group = 0  # the member's group id, once the route has asked for it
        self.lacks_group = False  # rather than being of a release that does not name it
        self._received = bytearray()
        self._quiet = 0.0  # the seconds since the last sign of life
        self._has_probed = False  # in that time
        self._checked = time.monotonic()
        self._generation = 0
        self._is_ending = False
        where = parse_address(address)
        if isinstance(where, str):
            self._socket = socket.socket(socket.AF_UNIX)
        else:
            self._socket = socket.create_connection(where, min(self.patience, _time_left(deadline)))
        try:
            self._open(where, tls, deadline)
            self._shake_hands(cluster, deadline)
        except BaseException as error:
            self.close()
            is_alert = isinstance(error, ssl.SSLError) and "ALERT" in (getattr(error, "reason", None) or "")
            if is_alert or isinstance(error, (ssl.SSLCertVerificationError, Malformed)):
                raise NotAdmitted(str(error)) from None
            raise

    def close(self) -> None:
        self._socket.close()

    def is_reusable(self) -> bool:
        """Between calls a member sends only late signs of life, or ends the connection."""
        try:
            self._read_some(0)
            return self._take_answer() is None and not self._is_ending and not self._received
        except (OSError, Malformed):
            return False

    def call(self, method: int, arguments: bytes, deadline: float) -> bytes:
        return self.reply(self.request(method, arguments, deadline), deadline)

    def reply(self, call_id: int, deadline: float) -> bytes:
        """Also raises Failure, which leaves the connection usable."""
        frame = self.receive(deadline)
        if frame.id != call_id or frame.kind not in (REPLY, FAILURE):
            raise Malformed("an answer belongs to no call")
        if frame.kind == FAILURE:
            raise Failure(frame.payload)
        return frame.payload

    def request(self, method: int, arguments: bytes, deadline: float, credit: int = 0, slot: int = 0) -> int:
        """Returns the id. With `credit` it opens a stream. If it raises, the member has no whole request."""
        self._generation += 1
        call_id = self._generation << 16 | slot
        left_ms = _time_left(deadline) * 1000
        limit_ms = max(1, int(left_ms)) if left_ms < 0xFFFFFFFF else 0
        self.send(Frame(REQUEST, call_id, struct.pack("<III", method, limit_ms, credit) + arguments), deadline)
        return call_id

    def send(self, frame: Frame, deadline: float) -> None:
        self._write(wire.encode_frame(frame), deadline)

    def receive(self, deadline: float) -> Frame:
        while (frame := self._take_answer()) is None:
            if self._quiet >= _PROBE_SECONDS and not self._has_probed:  # a live member answers, however busy it is
                self._has_probed = True
                self.request(_PROBE_METHOD, b"", math.inf, slot=_PROBE_SLOT)
            else:
                self._wait_for_bytes(deadline)
        return frame

    def _take_answer(self) -> Frame | None:
        while frame := wire.take_frame(self._received):
            if frame.kind == GOODBYE:
                self._is_ending = True
            elif frame.kind != 0 and frame.id & 0xFFFF != _PROBE_SLOT:  # 0: a keepalive or a receipt
                break
        return frame

    def _open(self, where: str | tuple[str, int], tls: ssl.SSLContext | None, deadline: float) -> None:
        self._socket.settimeout(min(self.patience, _time_left(deadline)))
        if isinstance(where, str):
            self._socket.connect(where)
        else:
            self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls:
            self._socket = tls.wrap_socket(self._socket, server_hostname=None if isinstance(where, str) else where[0])

    def _shake_hands(self, cluster: bytes, deadline: float) -> None:
        for step in (wire.OFFER, wire.ACCEPTANCE):
            try:
                self._write(wire.encode_hello(Hello(step, cluster, b"client")), deadline)
            except (ConnectionError, ssl.SSLEOFError):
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
            if isinstance(self._socket, ssl.SSLSocket):
                _require_name(self._socket.getpeercert() or {}, f"node-{theirs.node}")

    def _write(self, data: bytes, deadline: float) -> None:
        rest = memoryview(data)
        while rest:
            self._socket.settimeout(min(_PROBE_SECONDS, _time_left(deadline)))
            try:
                rest = rest[self._socket.send(rest[: 1 << 16]) :]
            except TimeoutError:
                if not self._read_some(0):  # receipts
                    self._note_silence()
                continue
            if rest:  # the system takes a short message even if the member is gone
                self._quiet = 0.0

    def _wait_for_bytes(self, deadline: float) -> None:
        if not self._read_some(min(_PROBE_SECONDS, _time_left(deadline))):
            self._note_silence()

    def _read_some(self, wait: float) -> bool:
        self._socket.settimeout(wait)
        try:
            more = self._socket.recv(1 << 16)
        except (TimeoutError, BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError):
            return False
        if not more:
            raise ConnectionResetError("it has closed the connection")
        self._received += more
        self._quiet, self._has_probed = 0.0, False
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
    if not any(kind in ("commonName", "DNS") and value.lower() == name for kind, value in entries):
        raise NotAdmitted(f"its certificate does not name {name}")
