"""One connection to a member, with one call or stream at a time (docs/formats.md, "Calls")."""

from __future__ import annotations

import os
import socket
import ssl
import struct
import time
from collections.abc import Callable
from typing import Any, TypeVar

from . import wire
from .wire import Frame, Hello, Malformed

REQUEST, REPLY, FAILURE, ITEM, END, CANCEL, CREDIT, GOODBYE = range(1, 9)
HANDLER, UNKNOWN_METHOD, OVERLOADED, CLOSING, INTERRUPTED = range(1, 6)

_PROBE_METHOD = 0xFFFFFFFF
_PASSING_REFUSALS = (4, 6)  # of a handshake: overloaded, closing

_Message = TypeVar("_Message")


class NotAdmitted(Exception):
    """The member and this client do not accept each other. A retry will not change that."""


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
        self.address = address
        self.group = 0  # the member's group id, once the route has asked for it
        self.lacks_group = False  # rather than being of a release that does not name it
        self._received = bytearray()
        self._generation = 0
        self._is_ending = False
        where = parse_address(address)
        if isinstance(where, str):
            self._socket = socket.socket(socket.AF_UNIX)
        else:
            self._socket = socket.create_connection(where, _time_left(deadline))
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
        """Between calls a member sends only to end the connection."""
        self._socket.setblocking(False)
        try:
            self._socket.recv(1)
        except (BlockingIOError, ssl.SSLWantReadError):
            return not self._is_ending and not self._received
        except OSError:
            pass
        return False

    def call(self, method: int, arguments: bytes, deadline: float) -> bytes:
        """Also raises Failure, which leaves the connection usable."""
        call_id = self.request(method, arguments, deadline)
        frame = self.receive(deadline)
        if frame.id != call_id or frame.kind not in (REPLY, FAILURE):
            raise Malformed("an answer belongs to no call")
        if frame.kind == FAILURE:
            raise Failure(frame.payload)
        return frame.payload

    def request(self, method: int, arguments: bytes, deadline: float, credit: int = 0, slot: int = 0) -> int:
        """Returns the id. With `credit` it opens a stream, and the deadline holds only for sending."""
        self._generation += 1
        call_id = self._generation << 16 | slot
        limit_ms = 0 if credit else max(1, int(_time_left(deadline) * 1000))
        self.send(Frame(REQUEST, call_id, struct.pack("<III", method, limit_ms, credit) + arguments), deadline)
        return call_id

    def probe(self, deadline: float) -> None:
        """A member that is alive answers with a failure, also while a stream is open."""
        self.request(_PROBE_METHOD, b"", deadline, slot=1)

    def send(self, frame: Frame, deadline: float) -> None:
        self._write(wire.encode_frame(frame), deadline)

    def receive(self, deadline: float) -> Frame:
        while True:
            frame = self._read(wire.take_frame, deadline)
            if frame.kind == GOODBYE:
                self._is_ending = True
            elif frame.kind != 0:  # a keepalive
                return frame

    def _open(self, where: str | tuple[str, int], tls: ssl.SSLContext | None, deadline: float) -> None:
        self._socket.settimeout(_time_left(deadline))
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
            theirs = self._read(wire.take_hello, deadline)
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
        self._socket.settimeout(_time_left(deadline))
        self._socket.sendall(data)

    def _read(self, take: Callable[[bytearray], _Message | None], deadline: float) -> _Message:
        while (message := take(self._received)) is None:
            self._socket.settimeout(_time_left(deadline))
            more = self._socket.recv(1 << 16)
            if not more:
                raise ConnectionResetError("it has closed the connection")
            self._received += more
        return message


def _require_name(certificate: dict[str, Any], name: str) -> None:
    entries = [each for part in certificate.get("subject", ()) for each in part]
    entries += certificate.get("subjectAltName", ())
    if not any(kind in ("commonName", "DNS") and value.lower() == name for kind, value in entries):
        raise NotAdmitted(f"its certificate does not name {name}")
