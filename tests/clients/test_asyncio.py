"""The Python client's calls and watches are awaited, and cancelled."""

import _thread
import asyncio
import contextlib
import functools
import gc
import math
import os
import random
import re
import socket
import unittest
from collections.abc import Awaitable, Callable
from typing import Any
from unittest import mock

from group import SOURCE, GroupCase, until
from harness import HOST, PORTS
import lockstep


def with_client(test: Callable[[Any, Any], Awaitable[None]]) -> Callable[[Any], None]:
    """Also requires that no thread or descriptor is left."""

    async def run(case: GroupCase) -> None:
        async with lockstep.AsyncClient("sample", case.addresses, timeout=math.inf) as client:
            await test(case, client)

    def check(case: GroupCase) -> None:
        case.found(1)
        descriptors = len(os.listdir("/proc/self/fd"))
        asyncio.run(run(case))
        until(lambda: _thread._count() == 0 and len(os.listdir("/proc/self/fd")) <= descriptors)

    return check


class Asyncio(GroupCase):
    @with_client
    async def test_hundreds_of_calls_overlap(self, client: Any) -> None:
        seen = await client.read_at("get", who="ann")
        answers = await asyncio.gather(*[client.apply("add", who="ann", amount=1) for _ in range(500)])
        self.assertEqual(sorted(each["now"] for each in answers), list(range(1, 501)))
        self.assertEqual((await client.read_stale("get", who="ann")).answer, 500)
        with self.assertRaises(lockstep.Rejected):
            await client.apply("add", who="bob", amount=-1)
        changes = []
        async with client.watch(after=seen.index) as watch:
            async for change in watch:
                changes.append(change.value["now"])
                if len(changes) == 500:
                    await watch.close()
        self.assertEqual(changes, list(range(1, 501)))

    @with_client
    async def test_a_backlog_needs_no_thread_and_no_wait(self, client: Any) -> None:
        watch = client.watch(after=(await client.read_at("get", who="ann")).index)
        added = [await client.apply("add", who="ann", amount=1) for _ in range(50)]
        with mock.patch("_thread.start_new_thread", wraps=_thread.start_new_thread) as start:
            changes = [await anext(watch)]
            start.reset_mock()
            changes += [await watch.poll(0) for _ in added[1:]]
        self.assertEqual(([each.value for each in changes], start.call_count), (added, 0))
        await watch.close()

    @with_client
    async def test_a_cancelled_wait_loses_no_change(self, client: Any) -> None:
        watch, draw = client.watch(), random.Random(1)
        await anext(watch)
        self.assertIsNone(await watch.poll(0.01))
        for _ in range(100):
            waiting = asyncio.ensure_future(anext(watch))
            asyncio.get_running_loop().call_later(draw.choice([0, 0.001, 0.002]), waiting.cancel)
            added = await client.apply("add", who="ann", amount=1)
            await asyncio.wait([waiting])
            change = await watch.poll(60) if waiting.cancelled() else waiting.result()
            self.assertEqual(change.value, added)
        await client.close()
        self.assertEqual([each async for each in watch], [])

    @with_client
    async def test_cancelled_calls_stop_and_limits_hold_behind_them(self, client: Any) -> None:
        add = functools.partial(client.apply, "add", {"who": "ann", "amount": 1})
        await add()
        self.kill(1)
        calls = [asyncio.create_task(add()) for _ in range(100)]
        await asyncio.sleep(0)
        with self.assertRaises(lockstep.Overloaded):
            await add(timeout=0.2)
        with self.assertRaises(lockstep.Unavailable):
            await anext(client.with_timeout(0.1).watch())
        with self.assertRaises(asyncio.TimeoutError):
            await asyncio.wait_for(asyncio.gather(*calls), 0.01)
        await asyncio.wait(calls)
        until(lambda: _thread._count() == 1)  # the keeper of the session
        self.start(1)
        self.assertEqual((await add())["now"], 2)

    @with_client
    async def test_a_warning_names_the_line_that_awaits(self, client: Any) -> None:
        with self.assertWarns(lockstep.ValueWarning) as warned:
            await client.read("get")
        self.assertEqual(warned.filename, __file__)

    @with_client
    async def test_a_dropped_client_ends_its_session_after_a_failed_call(self, _: Any) -> None:
        gc.disable()
        self.addCleanup(gc.enable)
        dropped = lockstep.AsyncClient("sample", self.addresses, timeout=60)
        with contextlib.suppress(lockstep.Rejected):
            await dropped.apply("add", who="ann", amount=-1)
        session = dropped.session
        del dropped
        with self.client() as observer:
            until(lambda: observer.read("ended_sessions") == [session])

    def test_impatient_callers_leave_a_silent_member(self) -> None:
        def has_answer() -> bool:
            with contextlib.suppress(asyncio.TimeoutError):
                return bool(asyncio.run(asyncio.wait_for(client.shape(), 0.5)))
            return False

        self.found(1)
        with socket.create_server((HOST, next(PORTS))) as silent:
            client = lockstep.AsyncClient("sample", ["%s:%d" % silent.getsockname(), *self.addresses])
            until(has_answer)
            asyncio.run(client.close())

    def test_ctrl_c_ends_the_example_of_the_readme_and_its_session(self) -> None:
        self.found(1)
        blocks = re.findall(r"```python\n(.*?)```", (SOURCE / "clients/python/README.md").read_text(), re.S)
        (example,) = [each for each in blocks if "AsyncClient" in each]
        script = f"""
import asyncio, lockstep, os, signal, threading
signal.signal(signal.SIGINT, signal.default_int_handler)
members, lockstep.session._CLOSE_SECONDS = {self.addresses}, 60
def print(change):
    threading.Timer(0.1, os.kill, (os.getpid(), signal.SIGINT)).start()
{example.replace('"bank"', '"sample"')}
async def both():
    await asyncio.gather(main(), lockstep.AsyncClient('sample', 'unix:missing', timeout=10**6).shape())
try:
    asyncio.run(both())
except KeyboardInterrupt:
    os.write(1, b'interrupted')
"""
        self.assertEqual(self.python(script), "interrupted")
        self.assertEqual(len(self.client().read("ended_sessions")), 1)


if __name__ == "__main__":
    unittest.main()  # one at a time, because they count the threads
