"""Looks up host names on other threads, since the system's resolver takes no time limit."""

import ipaddress
import math
import socket
import time

from .calls import Job
from .stream import Endpoint, time_left

_WAIT_SECONDS = 0.5  # then a call uses the last answer, or tries another member meanwhile
_REPEAT_SECONDS = 10.0  # a lookup that hangs does not block its name for good


class _Name:
    def __init__(self, where: tuple[str, int]) -> None:
        self._where = where
        self._lookup: Job[None] | None = None
        self._began = -math.inf
        self._found: list[Endpoint] = []
        self._trouble = "the name server has not answered"

    def endpoints(self, deadline: float) -> list[Endpoint]:
        wait, now = min(_WAIT_SECONDS, time_left(deadline) / (2 if self._found else 1)), time.monotonic()
        if not self._lookup or self._lookup.is_done or now >= self._began + _REPEAT_SECONDS:
            self._began = now
            self._lookup = Job(self._look_up).start()
        self._lookup.wait(self._began + wait)
        if found := self._found:
            return found
        raise ConnectionError(self._trouble)

    def _look_up(self) -> None:
        try:
            answer = socket.getaddrinfo(*self._where, 0, socket.SOCK_STREAM)
            self._found = [(family, address) for family, _, _, _, address in answer]
        except OSError as error:
            self._trouble = str(error)
            if error.errno != socket.EAI_AGAIN:
                self._found = []


class Names:
    """Remembers the addresses of each name, and which of them work. Thread-safe."""

    def __init__(self) -> None:
        self._names: dict[tuple[str, int], _Name] = {}
        self._ranks: dict[Endpoint, float] = {}

    def endpoints(self, where: str | tuple[str, int], deadline: float) -> list[Endpoint]:
        """At least one, the most promising first. Raises ConnectionError or Expired."""
        if isinstance(where, str):
            return [(socket.AF_UNIX, where)]
        if family := _family_of(where[0]):
            return [(family, where)]
        found = self._names.setdefault(where, _Name(where)).endpoints(deadline)
        return sorted(found, key=lambda each: self._ranks.get(each, 0))

    def prefer(self, endpoint: Endpoint) -> None:
        self._ranks[endpoint] = -1

    def avoid(self, endpoint: Endpoint) -> None:
        self._ranks[endpoint] = time.monotonic()


def _family_of(host: str) -> int | None:
    """None if `host` needs the resolver: a name, or an address with a zone."""
    try:
        version = ipaddress.ip_address(host).version
    except ValueError:
        return None
    return None if "%" in host else {4: socket.AF_INET, 6: socket.AF_INET6}[version]
