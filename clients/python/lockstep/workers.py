"""The threads that perform awaited calls."""

import contextlib
import threading
from collections import deque
from typing import Any

from .calls import Job

_MOST_THREADS = 64


class Workers:
    """Unlike a ThreadPoolExecutor, it keeps no idle thread, delays no exit, and serves an atexit handler."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._queue: deque[Job[Any]] = deque()
        self._threads = 0

    def submit(self, job: Job[Any]) -> None:
        self._queue.append(job)
        if self._threads < _MOST_THREADS:
            Job(self._work).start()

    # Only the workers count themselves, since no interrupt reaches them. One that has left looks at the queue again.
    def _work(self) -> None:
        while self._queue:
            with self._lock:
                if self._threads == _MOST_THREADS:
                    return
                self._threads += 1
            with contextlib.suppress(IndexError):
                while True:
                    self._queue.popleft().run()
            with self._lock:
                self._threads -= 1
