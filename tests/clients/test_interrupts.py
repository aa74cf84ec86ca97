"""An exception interrupts the Python client at its instructions: a seeded sample, or all with LOCKSTEP_SHARE=1."""

import contextlib
import dis
import gc
import itertools
import linecache
import math
import os
import random
import signal
import sys
import time
import unittest
from collections.abc import Callable
from types import FrameType
from typing import Any
from unittest import mock

from group import GroupCase, until
from lockstep import Unavailable
from lockstep.route import ANY_SHAPE
from lockstep.stream import Expired

SHARE = float(os.environ.get("LOCKSTEP_SHARE", 0.1))
_STATELESS = ("values", "shapes", "plain", "times", "wire")


def is_in_client(frame: FrameType) -> bool:
    package, _, module = frame.f_globals.get("__name__", "").partition(".")
    return package == "lockstep" and module not in _STATELESS


def has_handed_over(frame: FrameType) -> bool:
    """A watch has removed its change, and only returns it. Python runs no signal handler there."""
    if "; return found" not in linecache.getline(frame.f_code.co_filename, frame.f_lineno or 0):
        return False
    return any(it.opname == "DELETE_SUBSCR" and it.offset < frame.f_lasti for it in dis.get_instructions(frame.f_code))


class Interrupter:
    """Decides once for each instruction whether to raise before it."""

    def __init__(self, share: float = SHARE) -> None:
        self.count = 0
        self._share = share
        self._random = random.Random(1)
        self._seen: set[object] = set()

    def interrupts(self, work: Callable[[], object]) -> bool:
        sys._getframe().f_trace_opcodes = True  # Python 3.12 needs that first
        gc.disable()  # a finalizer would swallow the interrupt
        sys.settrace(self._enter)
        try:
            work()
        except KeyboardInterrupt:
            self.count += 1
            return True
        finally:
            sys.settrace(None)
            gc.enable()
        return False

    def _enter(self, frame: FrameType, *_: object) -> Any:
        if not is_in_client(frame):
            return None
        frame.f_trace, frame.f_trace_opcodes, frame.f_trace_lines = self._step, True, False
        return self._step

    def _step(self, frame: FrameType, event: str, _: object) -> Any:
        if event == "opcode" and (place := (id(frame.f_code), frame.f_lasti)) not in self._seen:
            self._seen.add(place)
            if self._random.random() < self._share and not has_handed_over(frame):
                raise KeyboardInterrupt
        return self._step


class Interrupts(GroupCase):
    def setUp(self) -> None:
        super().setUp()
        self.found(1)
        self.it = self.client(timeout=math.inf)  # so no deadline cleans up
        self.names = map(str, itertools.count())

    def check_add(self, client: Any, interrupts: Callable[[Callable[[], object]], bool]) -> bool:
        """An interrupted command counts at most once, and leaves nothing behind."""
        who = next(self.names)
        was_interrupted = interrupts(lambda: client.apply("add", who=who, amount=1))
        now = client.apply("add", who=who, amount=10)["now"]
        self.assertIn(now, (10, 11) if was_interrupted else (11,))
        interrupts(lambda: self.assertEqual(client.read("get", who=who), now))
        parts = client._parts()
        self.assertEqual(parts.session._acknowledged(), parts.session._issued)
        self.assertEqual([it for each in parts.route._admissions.values() for it in each._in_flight.valid()], [])
        return was_interrupted

    def test_calls(self) -> None:
        interrupter = Interrupter()
        self.it.apply("add", who="ann", amount=1)
        while self.check_add(self.it, interrupter.interrupts):
            pass
        self.assertGreater(interrupter.count, 300 * SHARE)

    @mock.patch("lockstep.session._CLOSE_SECONDS", 60)  # for a stalled machine
    def test_the_first_call_and_close(self) -> None:
        opening, closing, sessions = Interrupter(SHARE**1.5), Interrupter(), set()
        goes_on = True
        while goes_on:
            client = self.client(timeout=math.inf)
            goes_on = self.check_add(client, opening.interrupts)
            sessions.add(client.session)
            closing.interrupts(client.close)
            client.close()
        until(lambda: set(self.it.read("ended_sessions")) == sessions)
        self.assertGreater(min(opening.count, closing.count), 50 * SHARE)

    def test_a_watch(self) -> None:
        watch, interrupter = self.it.watch(after=self.it.read_at("get", who="ann").index), Interrupter()
        for take in watch.__next__, lambda: watch.poll(60):
            goes_on = True
            while goes_on:
                added, seen = self.it.apply("add", who="ann", amount=1), []
                if goes_on := interrupter.interrupts(lambda: seen.append(take())):
                    seen.append(watch.poll(60))
                self.assertEqual([each.value for each in seen], [added])
        self.assertIsNone(watch.poll(0.1))
        self.assertGreater(interrupter.count, 300 * SHARE)

    def set_alarm(self, handler: Callable[[int, Any], object]) -> None:
        signal.signal(signal.SIGALRM, handler)
        self.addCleanup(signal.setitimer, signal.ITIMER_REAL, 0)

    def test_bursts_of_signals_also_interrupt_the_cleanup_and_long_frames(self) -> None:
        draw = random.Random(1)

        def handler(_: int, frame: FrameType) -> None:
            is_armed = signal.getitimer(signal.ITIMER_REAL)[1]  # a signal that another thread took may come late
            if is_armed and frame and is_in_client(frame):
                raise KeyboardInterrupt

        def interrupts(work: Callable[[], object]) -> bool:
            signal.setitimer(signal.ITIMER_REAL, draw.uniform(1e-6, 4e-4), 1e-4)
            try:
                work()
            except KeyboardInterrupt:
                return True
            finally:
                signal.setitimer(signal.ITIMER_REAL, 0)
            return False

        self.set_alarm(handler)
        watch, memo = self.it.watch("ann"), "m" * 70_000
        next(watch)
        for _ in range(int(500 * SHARE)):
            interrupts(lambda: self.it.read("get", who=memo * 3))
            self.check_add(self.it, interrupts)
            added, seen = self.it.apply("add", who="ann", amount=1, memo=memo), []
            if interrupts(lambda: seen.append(watch.poll(60))):
                seen.append(watch.poll(60))
            self.assertEqual([each.value for each in seen], [added])

    def test_the_timeout_error_of_a_handler_reaches_the_caller(self) -> None:
        def handler(*_: object) -> None:
            raise TimeoutError("of the program")

        self.set_alarm(handler)
        client = self.client()
        watch = client.watch()
        next(watch)
        self.members[1].send_signal(signal.SIGSTOP)
        for work in lambda: watch.poll(60), client.shape:
            with self.assertRaisesRegex(TimeoutError, "of the program"):
                signal.setitimer(signal.ITIMER_REAL, 0.1)
                work()

    def test_calls_that_give_up_leave_a_member_only_once_their_waits_add_up(self) -> None:
        def give_up(*_: object) -> None:
            clock.monotonic.return_value += 0.2
            raise ending

        def stays_after(calls: int) -> bool:
            route = client._parts().route
            with mock.patch.object(route, "_borrow", give_up):
                for _ in range(calls):
                    self.assertRaises((KeyboardInterrupt, Unavailable), route.ask, ANY_SHAPE, b"", 0)
            return bool(route._current == self.addresses[0])

        for ending in KeyboardInterrupt, Expired:
            client = self.client([*self.addresses, "unix:missing"])
            with self.subTest(ending), mock.patch("lockstep.route.time", wraps=time) as clock:
                clock.monotonic.return_value = 0
                for _ in range(2):
                    client.shape()
                    self.assertTrue(stays_after(3))
                self.assertFalse(stays_after(1))

    def test_other_errors_of_a_handler_are_not_taken_for_the_clients_own(self) -> None:
        self.it.shape()
        places = {"lockstep.values.encode": ValueError, "lockstep.values.decode": ValueError}
        for place, kind in [*places.items(), ("socket.socket.send", OSError)]:
            with self.subTest(place), mock.patch(place, side_effect=[kind("of the program"), AssertionError]):
                self.assertRaisesRegex(kind, "of the program", self.it.read, "get", who="ann")
        self.assertRaises(Unavailable, self.client(["unix:" + "long" * 99], timeout=0.1).shape)

    def test_a_handler_may_call_the_client_that_it_has_suspended(self) -> None:
        seen, answers = set(), []

        def handler(frame: FrameType, *_: object) -> Any:
            if is_in_client(frame) and (place := (frame.f_code, frame.f_lineno)) not in seen:
                seen.add(place)
                answers.append(self.it.apply("add", who="ann", amount=1)["now"])
            return handler

        self.it.apply("add", who="bob", amount=1)
        with contextlib.ExitStack() as stack:
            stack.callback(sys.settrace, None)
            sys.settrace(handler)
            answers.append(self.it.apply("add", who="ann", amount=1, memo="m" * 200_000)["now"])
        self.assertEqual(sorted(answers), list(range(1, len(seen) + 2)))


if __name__ == "__main__":
    unittest.main(warnings="ignore")  # on the main thread, for signals. The collector closes some interrupted sockets
