"""Calls that may be cancelled, or interrupted between any two instructions, and what they wait for.

A signal handler's exception can skip a `finally`, and the handler may itself use the client. So a caller's thread holds
no lock. Shared state changes by single assignments and single operations of a dict, list or deque, and a claim that a
call has left behind stops counting when the call is over.
"""

import _thread
import contextlib
import contextvars
import threading
import time
from collections.abc import Callable, Generator, Iterator
from typing import Any

CHECK_SECONDS = 0.25  # the longest wait between two checks for a cancellation or an abandoned claim

_current: contextvars.ContextVar[Call | None] = contextvars.ContextVar("lockstep call", default=None)


class Cancelled(BaseException):
    """Unwinds a call whose result is no longer awaited."""


class Call:
    """Runs in a generator, because the interpreter itself records that a generator has ended."""

    def __init__(self) -> None:
        self.is_cancelled = False  # any thread may set it
        self._context = contextvars.copy_context()
        self._thread = threading.get_ident()
        self._body: Any = None  # a generator; the type Generator lacks gi_running

    @staticmethod
    def current() -> Call:
        return _current.get() or Call()

    def run[T](self, work: Callable[[], T]) -> T:
        def perform() -> Generator[T]:
            _current.set(self)
            yield work()

        self._thread = threading.get_ident()
        self._body = body = perform()
        results: list[T] = []
        self._context.copy().run(results.extend, body)
        return results[0]

    def is_over(self) -> bool:
        return self.is_cancelled or (self._body is not None and not self._body.gi_running)

    def is_on_this_thread(self) -> bool:
        """A signal handler must not wait for the call that it has suspended."""
        return self._thread == threading.get_ident()


def check_cancellation() -> None:
    if (call := _current.get()) and call.is_cancelled:
        raise Cancelled


class Claims[T](dict[Call, T]):
    """What each call holds, in the order of arrival."""

    def valid(self) -> list[tuple[Call, T]]:
        if not self:
            return []
        for call in self.copy():
            if call.is_over():
                with contextlib.suppress(KeyError):
                    del self[call]
        return list(self.copy().items())


class Bell:
    """Wakes one waiter. Unlike threading.Event, an interrupt cannot leave it locked."""

    def __init__(self) -> None:
        self._silent = threading.Lock()
        self._silent.acquire()

    def ring(self) -> None:
        try:
            self._silent.release()
        except RuntimeError as error:
            if "release" not in str(error):  # otherwise it has rung already, in the words of Python or of gevent
                raise

    def wait(self, seconds: float) -> bool:
        return self._silent.acquire(timeout=max(0.0, min(seconds, threading.TIMEOUT_MAX)))


class Line(Claims[Bell]):
    """Lets calls through one at a time."""

    @contextlib.contextmanager
    def turn(self, time_left: Callable[[], float], is_open: Callable[[], bool] = lambda: True) -> Iterator[bool]:
        """Waits until the call is the first and the line `is_open`. Yields False if the time is up before."""
        call = Call.current()
        self[call] = bell = Bell()
        try:
            while (left := time_left()) > 0:
                waiting = self.valid()
                check_cancellation()
                if waiting[0][0].is_on_this_thread() and is_open():
                    break
                bell.wait(min(left, CHECK_SECONDS))
            yield left > 0
        finally:
            self.pop(call, None)
            self.wake_first()

    def wake_first(self) -> None:
        for _, bell in self.valid()[:1]:
            bell.ring()


class Job[T]:
    """Work for another thread, where no signal handler runs. It continues when a waiter gives up."""

    def __init__(self, work: Callable[[], T]) -> None:
        self._call = Call()
        self.is_done = self.has_failed = False
        self._error: BaseException | None = None
        self._work = [work]  # until run() or withdraw() takes it
        self._listeners: list[Callable[[], object]] = []
        self._finished = Bell()

    def start(self) -> Job[T]:
        if not start_thread(self.run):
            self.run()
        return self

    def withdraw(self) -> Callable[[], T] | None:
        """Returns the work if it has not begun. It then never does."""
        return take(self._work)

    def cancel(self) -> None:
        """Work that has begun ends at its next wait or write. Other work is never done."""
        self._call.is_cancelled = True
        self.withdraw()

    def run(self) -> None:
        if (work := self.withdraw()) is None:
            return
        try:
            self._result = self._call.run(work)
        except BaseException as error:
            self._error, self.has_failed = error, True
        self.is_done = True
        self._finished.ring()
        self._notify()

    def when_done(self, listener: Callable[[], object]) -> None:
        self._listeners.append(listener)
        if self.is_done:
            self._notify()

    def wait(self, deadline: float) -> bool:
        while not self.is_done and (left := deadline - time.monotonic()) > 0:
            check_cancellation()
            if self._finished.wait(min(left, CHECK_SECONDS)):
                self._finished.ring()  # for the next waiter
        return self.is_done

    def result(self) -> T:
        """Call it once. A kept error would form a cycle with the caller's frames, and keep its client open."""
        try:
            if self._error:
                raise self._error
            return self._result
        finally:
            self._error = None

    def _notify(self) -> None:
        while listener := take(self._listeners):
            listener()


def take[T](shared: list[T]) -> T | None:
    """Removes the last item, which no other thread gets."""
    try:
        return shared.pop()
    except IndexError:
        return None


def start_thread(work: Callable[[], object]) -> bool:
    """Starts a daemon in one step, unlike threading.Thread. Python 3.12 has no new threads for an atexit handler."""
    try:
        _thread.start_new_thread(work, ())
    except RuntimeError as error:
        if "new thread" not in str(error):
            raise
        return False
    return True
