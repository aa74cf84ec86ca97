"""Gives each process its own session and connections, and ends them with that process."""

import asyncio
import atexit
import multiprocessing
import multiprocessing.util
import os
import ssl
import sys
import threading
import weakref
from typing import Any, Protocol

from .announced import Announced
from .calls import Call, Job
from .route import ANY_SHAPE, PROPOSE, READ, STALE_READ, Learned, Route
from .session import Session
from .stream import close_inherited
from .values import Decoding
from .workers import Workers

_forks = 0
_unclosed: set[Parts] = set()


def this_process() -> object:
    """A process may get the id of an ancestor that has ended."""
    return os.getpid(), _forks


class Closable(Protocol):
    def close(self) -> None: ...


class Parts:
    def __init__(self, route: Route, session_expiry: float, decoding: Decoding) -> None:
        self.route = route
        self.session = Session(route, session_expiry)
        self.announced = Announced(route, decoding)
        # Separate, so that commands without a quorum hold up no stale read.
        self.workers = {method: Workers() for method in (PROPOSE, READ, STALE_READ, ANY_SHAPE)}
        self._process = this_process()
        self._watches: set[weakref.ref[Closable]] = set()  # a WeakSet cannot be copied while another thread adds
        _unclosed.add(self)

    def close_with_client(self, watch: Closable) -> None:
        self._watches.add(weakref.ref(watch, self._watches.discard))

    def close(self) -> None:
        if self._process == this_process():
            Call().run(self.session.close)  # its own call: the garbage collector may run within a cancelled one
            for each in self._watches.copy():
                if watch := each():
                    watch.close()
        _unclosed.discard(self)


class PerProcess:
    """Two processes that numbered commands in one session would get each other's answers."""

    def __init__(
        self, cluster: bytes, members: list[str], tls: ssl.SSLContext | None, session_expiry: float, decoding: Decoding
    ) -> None:
        self._parts: dict[object, Parts] = {}
        self._group = (cluster, members, tls)
        self._options = (session_expiry, decoding)
        self._unpickled: Learned | None = None
        weakref.finalize(self, _close_collected, self._parts).atexit = False

    def __reduce__(self) -> tuple[Any, ...]:
        return PerProcess, (*self._group, *self._options), {"_unpickled": self._learned()}

    def _learned(self) -> Learned | None:
        used = list(self._parts.values())
        return used[-1].route.learned() if used else self._unpickled

    def parts(self) -> Parts:
        process = this_process()
        if process not in self._parts:
            route = Route(*self._group)
            if learned := self._learned():
                route.inherit(learned)
            made = Parts(route, *self._options)
            if self._parts.setdefault(process, made) is not made:
                made.close()
        return self._parts[process]


def _close_collected(by_process: dict[object, Parts]) -> None:
    parts = by_process.get(this_process())
    if parts and parts in _unclosed:
        if asyncio._get_running_loop() is None:
            parts.close()
        else:
            Job(parts.close).start()


def _close_all() -> None:
    for each in _unclosed.copy():
        each.close()


class _AfterExitHandlers:
    """atexit releases its handlers' arguments once all have run, including those registered before this import."""

    def __del__(self) -> None:
        _close_all()


def _other_threads() -> list[threading.Thread]:
    own = (threading.main_thread(), threading.current_thread())
    return [each for each in threading.enumerate() if not each.daemon and each not in own and each.is_alive()]


def _close_after_threads() -> None:
    while others := _other_threads():
        others[0].join()
    _close_all()


def _end_worker() -> None:
    if _other_threads():  # older Pythons stop and join them only after the finalizers
        threading.Thread(target=_close_after_threads, daemon=False).start()
    else:
        _close_all()


def _begin_worker(_: object = None) -> None:
    """A forked worker of multiprocessing ends by os._exit(), without the handlers of atexit."""
    if multiprocessing.parent_process() and multiprocessing.get_start_method(allow_none=True) != "spawn":
        multiprocessing.util.Finalize(None, _end_worker, exitpriority=-sys.maxsize)


def _begin_child() -> None:
    global _forks
    _forks += 1
    close_inherited()


atexit.register(id, _AfterExitHandlers())
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_begin_child)
multiprocessing.util.register_after_fork(PerProcess, _begin_worker)
_begin_worker()  # a worker may be the first to import this
