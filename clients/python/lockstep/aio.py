"""The client for asyncio. Other threads run the blocking client's code, including its encoding and decoding."""

import asyncio
import contextlib
import functools
import math
import time
from collections.abc import Callable
from typing import Any

from . import caller
from .admission import BEHIND_OTHERS
from .calls import Job
from .client import NO_VALUE, BaseClient
from .errors import Overloaded
from .invocation import Reading
from .process import this_process
from .route import ANY_SHAPE, PROPOSE, READ, STALE_READ
from .times import checked_seconds
from .watch import Change, Gap, Watch


class AsyncClient(BaseClient):
    """Like Client, with calls that are awaited. Tasks and event loops may share it.

    A cancelled call is not sent again. If it was an apply(), its outcome is unknown.
    """

    async def __aenter__(self) -> AsyncClient:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """As Client.close(). It continues if it is cancelled."""
        await _wait(Job(self._parts().close).start())

    async def shape(self) -> str:
        """As Client.shape()."""
        announced, deadline = self._parts().announced, time.monotonic() + self.timeout
        return await self._run(ANY_SHAPE, lambda: announced.fetch(ANY_SHAPE, deadline).text, deadline)

    async def apply(self, request: object, value: Any = NO_VALUE, /, **fields: Any) -> Any:
        """As Client.apply()."""
        return (await self._call(PROPOSE, request, value, fields)).answer

    async def read(self, request: object, value: Any = NO_VALUE, /, **fields: Any) -> Any:
        """As Client.read()."""
        return (await self._call(READ, request, value, fields)).answer

    async def read_at(self, request: object, value: Any = NO_VALUE, /, **fields: Any) -> Reading:
        """As Client.read_at()."""
        return self._note(await self._call(READ, request, value, fields))

    async def read_stale(self, request: object, value: Any = NO_VALUE, /, **fields: Any) -> Reading:
        """As Client.read_stale()."""
        return self._note(await self._call(STALE_READ, request, value, fields))

    def watch(self, topic: str = "", after: int | None = None) -> AsyncWatch:
        """As Client.watch(), for `async for`."""
        return AsyncWatch(self._watch(topic, after))

    async def _call(self, method: int, request: object, value: Any, fields: dict[str, Any]) -> Reading:
        invocation = self._prepare(method, request, value, fields)
        line = caller.calling_line()

        def perform() -> Reading:
            caller.on_behalf_of.set(line)
            return invocation.perform()

        return await self._run(method, perform, invocation.deadline)

    async def _run[T](self, method: int, work: Callable[[], T], deadline: float) -> T:
        job = Job(work)
        try:
            self._parts().workers[method].submit(job)
            await _wait(job, 0.9 * (deadline - time.monotonic()))  # a later start would risk an unknown outcome
            if job.withdraw():
                raise Overloaded(BEHIND_OTHERS)
            if not job.is_done:
                await _wait(job)
        finally:
            job.cancel()
        return job.result()


class AsyncWatch:
    """Like Watch. A cancelled wait loses no change. Use it in one event loop at a time."""

    def __init__(self, watch: Watch) -> None:
        self._watch = watch
        self._fetches: dict[object, Job[None]] = {}  # by process, since no thread survives a fork

    def __aiter__(self) -> AsyncWatch:
        return self

    async def __anext__(self) -> Change | Gap:
        found = await self.poll(math.inf)
        if found is None:
            raise StopAsyncIteration
        return found

    async def __aenter__(self) -> AsyncWatch:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Ends the iteration, also in another task."""
        self._watch.close()

    async def poll(self, timeout: float) -> Change | Gap | None:
        """As Watch.poll(). The thread only fetches changes. One is removed after the last suspension."""
        deadline, process, is_late = time.monotonic() + checked_seconds("timeout", timeout), this_process(), False
        await asyncio.sleep(0)  # a backlog must not starve other tasks
        while not self._watch._feed.is_closed():
            fetch = self._fetches.get(process)
            if fetch and fetch.is_done:
                self._fetches.pop(process).result()
                if not self._watch._has_decoded():
                    self._watch._report_outage()
            elif not fetch and self._watch._has_decoded():
                return self._watch.poll(0)
            elif is_late:
                return None
            else:
                left = deadline - time.monotonic()
                if not fetch:
                    self._fetches[process] = Job(functools.partial(self._watch._prefetch, left)).start()
                await _wait(self._fetches[process], left if fetch else math.inf)  # its own fetch ends in time
                is_late = time.monotonic() >= deadline
        self._watch.close()
        return None


async def _wait(job: Job[Any], seconds: float = math.inf) -> None:
    """Always lets other tasks run."""
    loop, woken = asyncio.get_running_loop(), asyncio.Event()

    def wake() -> None:
        with contextlib.suppress(RuntimeError):  # the loop is closed
            loop.call_soon_threadsafe(woken.set)

    job.when_done(wake)
    timer = loop.call_later(seconds, woken.set) if seconds < math.inf else None
    try:
        await woken.wait()
    finally:
        if timer:
            timer.cancel()
