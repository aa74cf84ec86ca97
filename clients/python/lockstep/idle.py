"""The connections that wait for the next call."""

from .calls import take
from .connection import Connection


class IdleConnections:
    """Thread-safe."""

    def __init__(self) -> None:
        self._all: list[Connection] = []
        self._is_closed = False

    def close(self) -> None:
        self._is_closed = True
        while connection := self.take():
            connection.close()

    def add(self, connection: Connection) -> None:
        self._all.append(connection)
        if self._is_closed:
            self.close()

    def take(self) -> Connection | None:
        return take(self._all)
