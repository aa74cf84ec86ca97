"""The types that a group announces. They change when the service is upgraded."""

import contextlib
from collections.abc import Callable
from typing import Any

from . import values
from .errors import Error, Refused
from .route import ANY_SHAPE, Route
from .shapes import Mismatch, Service, Shape
from .wire import Bytes


class Announced:
    """Remembers the last announcement. Thread-safe."""

    def __init__(self, route: Route, decoding: values.Decoding) -> None:
        self._route = route
        self._decoding = decoding
        self.last: Service | None = None

    def fetch(self, method: int, deadline: float) -> Service:
        return self.adopt(self._route.ask(method, b"", deadline).result)

    def adopt(self, text: Bytes) -> Service:
        if not text:
            raise Refused("the group runs no service, so it announces no types")
        try:
            self.last = found = Service(str(text, "utf-8"))
        except ValueError as error:
            raise Refused(f"the group's types need a later version of this client: {error}") from None
        return found

    def decode(self, service: Service, part: Callable[[Service], Shape | None], data: Bytes, deadline: float) -> Any:
        """Asks for the types again if `data` has more than `service` describes. Raises Mismatch."""
        with contextlib.suppress(Mismatch):
            value, has_more = self._decode(part(service), data)
            if not has_more:
                return value
        with contextlib.suppress(Error):
            service = self.fetch(ANY_SHAPE, deadline)
        return self._decode(part(service), data)[0]

    def _decode(self, shape: Shape | None, data: Bytes) -> tuple[Any, bool]:
        if shape is None:
            raise Mismatch("the service announces no type for it")
        return values.decode(shape, data, self._decoding)
