"""Encodes one request by the announced types, sends it, and decodes its answer."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from . import values
from .connection import printable
from .errors import AnswerLost, Refused, Rejected
from .process import Parts
from .route import ANY_SHAPE, PROPOSE, SHAPE, STALE_READ, NotInShape
from .shapes import Mismatch, Request, Service, Shape
from .wire import MAX_PAYLOAD_BYTES, Bytes

_ANSWERED, _UNKNOWN_REQUEST, _REJECTED = b"\0", b"\1", b"\2"
_MAX_REQUEST_BYTES = MAX_PAYLOAD_BYTES - 12 - 25  # the prefixes of a call and of a command


@dataclass(frozen=True)
class Reading:
    answer: Any
    index: int  # the answer reflects every change up to this record


@dataclass
class Invocation:
    parts: Parts
    method: int
    wanted: str | int | type
    value: Any
    deadline: float

    def perform(self) -> Reading:
        service = self.parts.announced.last
        refused: dict[tuple[int, bytes], NotInShape] = {}
        # A refusal changes nothing. The types may be outdated, or a set or map may have its own order.
        for is_fresh, sorts in ((False, True), (True, True), (True, False)):
            if is_fresh and sorts:
                service = self.parts.announced.fetch(ANY_SHAPE if self.method == STALE_READ else SHAPE, self.deadline)
            if service is None:
                continue
            try:
                request, data = self._encode(service, sorts)
            except Mismatch as error:
                if is_fresh:
                    raise ValueError(str(error)) from None
                continue
            if refused and (request.number, data) in refused:
                continue
            try:
                result, index = self._send(bytes([request.number]), data)
                return Reading(self._answer_of(service, request, result), index)
            except NotInShape as refusal:
                refused[request.number, data] = refusal
        raise Refused(str(next(iter(refused.values()))))

    def _encode(self, service: Service, sorts: bool) -> tuple[Request, bytes]:
        name = _name_in(service, self.wanted.__name__) if isinstance(self.wanted, type) else self.wanted
        request = service.find("apply" if self.method == PROPOSE else "read", name)
        try:
            return request, values.encode(request.value, self.value, str(name), sorts)
        except Mismatch as error:
            if str(error).startswith(f"{name} has no field 'timeout'"):
                raise Mismatch(f"{error}. For a time limit, write with_timeout(seconds).{request.use}(...)") from None
            raise

    def _send(self, number: bytes, data: bytes) -> tuple[Bytes, int]:
        if (size := len(number) + len(data)) > _MAX_REQUEST_BYTES:
            raise Refused(f"the request has {size} bytes, of {_MAX_REQUEST_BYTES} allowed")
        if self.method == PROPOSE:
            result, index = self.parts.session.apply(number, data, self.deadline), 0
        else:
            answer = self.parts.route.ask(self.method, (number, data), self.deadline)
            result, index = answer.result, answer.index
        if result[:1] == _UNKNOWN_REQUEST:  # a leader of 0.2 also answers a command so
            raise NotInShape("a member cannot decode the request")
        return result, index

    def _answer_of(self, service: Service, request: Request, result: Bytes) -> Any:
        def decode(part: Callable[[Service], Shape | None], data: Bytes) -> Any:
            return self.parts.announced.decode(service, part, data, self.deadline)

        try:
            if result[:1] == _REJECTED:
                end = 6 + int.from_bytes(result[2:6], "little")
                reason = decode(lambda it: it.rejection, result[6:end]) if result[1:2] != b"\0" else None
                raise Rejected(printable(result[end:]), reason)
            if result[:1] != _ANSWERED:
                raise Mismatch("its first byte is unknown")
            return decode(lambda it: it.find(request.use, request.number).answer, result[1:])
        except Mismatch as error:
            if request.use == "apply":
                raise AnswerLost(f"the command was applied, but its answer cannot be decoded: {error}") from None
            raise Refused(f"the answer cannot be decoded: {error}") from None


def _name_in(service: Service, class_name: str) -> str:
    """The class `EndedSessions` also stands for the struct `ended_sessions`."""
    alike = {each.name for each in service.requests if each.name.replace("_", "").lower() == class_name.lower()}
    return alike.pop() if len(alike) == 1 else class_name
