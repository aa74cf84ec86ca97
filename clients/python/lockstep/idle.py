"""The connections that wait for the next call."""

from __future__ import annotations

import contextlib
import time

from .calls import Bell, start_thread, take
from .connection import BROKEN, KEEPALIVE_SECONDS, Connection


class IdleConnections:
    """A thread keeps the last used one alive, since some members end a silent connection. Thread-safe."""

    def __init__(self) -> None:
        self._all: list[Connection] = []
        self._is_closed = False
        self._has_keeper = False
        self._is_with_keeper = False
        self._stopping = Bell()

    def close(self) -> None:
        self._is_closed = True
        self._stopping.ring()
        while connection := take(self._all):
            connection.close()

    def add(self, connection: Connection) -> None:
        self._all.append(connection)
        if self._is_closed:
            self.close()
        elif not self._has_keeper:
            self._has_keeper = start_thread(self._keep)

    def take(self) -> Connection | None:
        patience_ends = time.monotonic() + 0.05
        while not self._all and self._is_with_keeper and time.monotonic() < patience_ends:
            time.sleep(0.001)
        return take(self._all)

    def _keep(self) -> None:
        while not self._stopping.wait(KEEPALIVE_SECONDS):
            self._is_with_keeper = True
            if connection := take(self._all):
                if _survives(connection):
                    self.add(connection)
                else:
                    connection.close()
            self._is_with_keeper = False
        self._stopping.ring()  # after an interrupt or a race there may be a second keeper


def _survives(connection: Connection) -> bool:
    with contextlib.suppress(*BROKEN):
        connection.keep_alive()
        return connection.is_reusable()
    return False
