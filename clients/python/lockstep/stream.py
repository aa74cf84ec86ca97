"""A socket to the first of several addresses that accepts, with or without TLS."""

import errno
import os
import select
import selectors
import socket
import ssl
import time
import weakref
from collections.abc import Callable, Iterable
from selectors import EVENT_READ, EVENT_WRITE
from typing import Any

from .calls import CHECK_SECONDS, check_cancellation
from .tls import current_context

Endpoint = tuple[int, Any]  # a family, and an address of it

_streams: set[weakref.ref[Stream]] = set()


class Expired(TimeoutError):
    """The caller's deadline has passed."""


class Silent(ConnectionError):
    """The member has neither sent nor taken a byte for too long."""


def time_left(deadline: float) -> float:
    left = deadline - time.monotonic()
    if left <= 0:
        raise Expired("timed out")
    return left


class Stream:
    """Raises each error of the system as the cause of a ConnectionError."""

    _socket: socket.socket

    def __init__(self, endpoints: list[Endpoint]) -> None:
        self.endpoint = endpoints[0]  # in the end, the one that has accepted
        self._untried = list(endpoints)
        self._open: dict[socket.socket, Endpoint] = {}
        _streams.add(weakref.ref(self, _streams.discard))

    def close(self) -> None:
        """Sends nothing, so a forked process may close its parent's stream."""
        for each in list(self._open):
            each.close()

    def connect(self, patience: float, deadline: float) -> None:
        """Adds the next address whenever one has failed, or none has accepted for a moment."""
        while True:
            check_cancellation()
            wait = min(CHECK_SECONDS, time_left(deadline))
            try:
                if self._untried:
                    patience_ends = time.monotonic() + patience
                    self._dial(self._untried.pop(0))
                if ready := _ready(self._open, EVENT_WRITE, wait):
                    return self._choose(ready[0])
            except OSError as error:
                failure = _from_system(error)
                if not self._untried and not self._open:
                    raise failure from error
            if time.monotonic() >= patience_ends and not self._untried:
                raise Silent("timed out")

    def encrypt(self, tls: ssl.SSLContext, host: str | None, patience: float, deadline: float) -> None:
        context = current_context(tls)
        try:
            secure = context.wrap_socket(self._socket, server_hostname=host, do_handshake_on_connect=False)
        except OSError as error:
            raise _from_system(error) from error
        self._socket, self._open = secure, {secure: self.endpoint}

        def shake_hands() -> bool:
            secure.do_handshake()
            return True

        patience_ends = time.monotonic() + patience
        while not self._perform(shake_hands, EVENT_READ, min(CHECK_SECONDS, time_left(deadline))):
            check_cancellation()
            if time.monotonic() >= patience_ends:
                raise Silent("timed out")

    def certificate(self) -> dict[str, Any] | None:
        """The peer's. None without TLS."""
        if not isinstance(self._socket, ssl.SSLSocket):
            return None
        return self._perform(self._socket.getpeercert, EVENT_READ, 0) or {}

    def send(self, data: memoryview, wait: float) -> int | None:
        """None if the system has taken nothing within `wait` seconds."""
        return self._perform(lambda: self._socket.send(data), EVENT_WRITE, wait)

    def receive(self, most: int, wait: float) -> bytes | None:
        """None if nothing has come within `wait` seconds, and empty at the end."""
        return self._perform(lambda: self._socket.recv(most), EVENT_READ, wait)

    def _dial(self, endpoint: Endpoint) -> None:
        family, address = endpoint
        made = socket.socket(family)
        try:
            made.setblocking(False)
            if not isinstance(address, str):
                made.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            code = made.connect_ex(address)
            is_pending = code in (errno.EINPROGRESS, errno.EWOULDBLOCK) and not isinstance(address, str)
            if code and not is_pending:
                raise OSError(code, os.strerror(code))
        except BaseException:
            made.close()
            raise
        self._open[made] = endpoint

    def _choose(self, ready: socket.socket) -> None:
        endpoint = self._open.pop(ready)
        if code := ready.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
            ready.close()
            raise OSError(code, os.strerror(code))
        self.close()
        self._socket, self.endpoint, self._open = ready, endpoint, {ready: endpoint}

    def _perform[T](self, operation: Callable[[], T], event: int, wait: float) -> T | None:
        until = time.monotonic() + wait
        while True:
            try:
                return operation()
            except BlockingIOError:
                pass
            except ssl.SSLWantReadError:
                event = EVENT_READ
            except ssl.SSLWantWriteError:
                event = EVENT_WRITE
            except OSError as error:
                raise _from_system(error) from error
            if wait <= 0 or not _ready([self._socket], event, wait):
                return None
            wait = until - time.monotonic()


def _from_system(error: OSError) -> ConnectionError:
    """An error without a number is from a signal handler, and must reach the caller. Python has one of its own."""
    if error.errno is None and not isinstance(error, ssl.SSLError) and str(error) != "AF_UNIX path too long":
        raise error
    return ConnectionError(str(error))


def _ready(sockets: Iterable[socket.socket], event: int, wait: float) -> list[socket.socket]:
    by_number = {each.fileno(): each for each in sockets}
    if hasattr(select, "poll"):  # much cheaper than a selector
        poller = select.poll()
        for number in by_number:
            poller.register(number, select.POLLIN if event == EVENT_READ else select.POLLOUT)
        return [by_number[number] for number, _ in poller.poll(wait * 1000)]
    with selectors.SelectSelector() as selector:
        for number in by_number:
            selector.register(number, event)
        return [by_number[key.fd] for key, _ in selector.select(wait)]


def close_inherited() -> None:
    """Otherwise a member would keep a connection that the parent has closed, for as long as the child runs."""
    for each in _streams.copy():
        if stream := each():
            stream.close()
