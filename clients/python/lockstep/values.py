"""Converts between Python's values and a service's bytes, along a shape (docs/formats.md, "Values")."""

from __future__ import annotations

import struct
from collections.abc import Mapping, Sequence, Set
from datetime import datetime, timedelta, timezone
from fractions import Fraction
from typing import Any

from .shapes import Shape

_NUMBERS = {
    kind: struct.Struct("<" + code)
    for kind, code in zip("bool char u8 u16 u32 u64 i8 i16 i32 i64 f32 f64".split(), "?BBHIQbhiqfd")
}
_COUNT = _NUMBERS["u32"]
_EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc)


def _is_duration(shape: Shape) -> bool:
    return shape.kind == "ns" or "/" in shape.kind


def _is_scalar(shape: Shape) -> bool:
    return shape.kind in _NUMBERS or shape.kind in ("string", "time") or _is_duration(shape)


def _labels(shape: Shape) -> list[str]:
    """The keys of a struct's fields or a variant's alternatives: a unique name, or else the position."""
    return [name if name and shape.names.count(name) == 1 else str(at) for at, name in enumerate(shape.names)]


def encode(shape: Shape, value: Any, path: str = "the value", sorts: bool = True) -> bytes:
    """Raises ValueError, which names the wrong part. Unless it `sorts`, sets and maps keep their order."""
    try:
        encoder = _Encoder(sorts)
        return (encoder.fields if shape.kind == "struct" else encoder.value)(shape, value, path)[0]
    except RecursionError:
        raise ValueError(f"{path} is nested too deeply") from None


def decode(shape: Shape, data: bytes) -> tuple[Any, bool]:
    """Returns the value, and whether it has fields that `shape` lacks. Raises ValueError."""
    decoder = _Decoder(data)
    try:
        value = decoder.fields(shape) if shape.kind == "struct" else decoder.value(shape)
    except RecursionError:
        raise ValueError("the value is nested too deeply") from None
    if decoder.left():
        raise ValueError(f"{decoder.left()} bytes follow the value")
    return value, decoder.has_skipped


# The bytes of a value, and a key that compares as the value does in C++.
_Encoded = tuple[bytes, Any]


def _joined(prefix: bytes, parts: list[_Encoded]) -> _Encoded:
    return prefix + b"".join(data for data, _ in parts), [key for _, key in parts]


def _wrong(path: str, wanted: str, value: Any) -> ValueError:
    return ValueError(f"{path} must be {wanted}, not {value!r:.60}")


def _sequence(value: Any, path: str, length: int | None = None) -> Sequence[Any]:
    if not isinstance(value, Sequence) or isinstance(value, str) or length not in (None, len(value)):
        raise _wrong(path, "a list" if length is None else f"a list of {length}", value)
    return value


class _Encoder:
    def __init__(self, sorts: bool) -> None:
        self._sorts = sorts

    def value(self, shape: Shape, value: Any, path: str) -> _Encoded:
        kind = shape.kind
        if kind in _NUMBERS:
            return self._number(kind, value, path), value
        if kind == "string":
            return self._string(value, path)
        if kind == "struct":
            data, key = self.fields(shape, value, path)
            return _COUNT.pack(len(data)) + data, key
        if kind == "void":
            if value is not None:
                raise _wrong(path, "None", value)
            return b"", 0
        if kind == "optional":
            return self._optional(shape.parts[0], value, path)
        if kind == "variant":
            return self._variant(shape, value, path)
        if kind == "time" or _is_duration(shape):
            return self.value(shape.parts[0], self._count_of(shape, value, path), path)
        if kind in ("list", "set", "map"):
            return self._container(shape, value, path)
        length = len(shape.parts) if kind == "tuple" else int(kind.removeprefix("array"))
        items = _sequence(value, path, length)
        return _joined(b"", self._each(shape.parts if kind == "tuple" else shape.parts * length, items, path))

    def fields(self, shape: Shape, value: Any, path: str) -> _Encoded:
        if not isinstance(value, Mapping):
            raise _wrong(path, "a dict", value)
        labels = _labels(shape)
        for name in value:
            if name not in labels:
                raise ValueError(f"{path} has no field {name!r}; it has: {', '.join(labels) or 'none'}")
        given = labels[: len(value)]
        for name in given:
            if name not in value:
                raise ValueError(f"{path}.{name} is missing; only the last fields may be left out")
        return _joined(b"", [self.value(part, value[name], f"{path}.{name}") for name, part in zip(given, shape.parts)])

    def _each(self, shapes: list[Shape], items: Sequence[Any], path: str) -> list[_Encoded]:
        return [self.value(shape, item, f"{path}[{at}]") for at, (shape, item) in enumerate(zip(shapes, items))]

    @staticmethod
    def _number(kind: str, value: Any, path: str) -> bytes:
        if isinstance(value, bool) == (kind == "bool"):
            try:
                return _NUMBERS[kind].pack(value)
            except (struct.error, OverflowError):
                pass
        raise _wrong(path, f"of the type {kind}", value)

    @staticmethod
    def _string(value: Any, path: str) -> _Encoded:
        try:
            data = value.encode("utf-8", "surrogateescape") if isinstance(value, str) else bytes(memoryview(value))
        except (TypeError, UnicodeError):
            raise _wrong(path, "a str or bytes", value) from None
        return _COUNT.pack(len(data)) + data, data

    def _optional(self, inner: Shape, value: Any, path: str) -> _Encoded:
        if value is None:
            return b"\0", []
        if inner.kind == "optional":
            value = _sequence(value, path, 1)[0]
        return _joined(b"\1", [self.value(inner, value, path)])

    def _variant(self, shape: Shape, value: Any, path: str) -> _Encoded:
        labels = _labels(shape)
        if not isinstance(value, Mapping) or len(value) != 1 or next(iter(value)) not in labels:
            raise _wrong(path, f"a dict with one of the keys {labels}", value)
        ((label, inner),) = value.items()
        at = labels.index(label)
        data, key = self.value(shape.parts[at], inner, f"{path}.{label}")
        return bytes([at]) + data, [at, key]

    @staticmethod
    def _count_of(shape: Shape, value: Any, path: str) -> Any:
        if shape.kind == "time":
            if isinstance(value, datetime) and value.utcoffset() is None:
                raise _wrong(path, "a datetime with a time zone", value)
            return value - _EPOCH if isinstance(value, datetime) else value
        if not isinstance(value, timedelta):
            return value
        unit = Fraction(1, 10**9) if shape.kind == "ns" else Fraction(shape.kind[:-1])
        count = Fraction(value // timedelta(microseconds=1), 10**6) / unit
        if shape.parts[0].kind.startswith("f"):
            return float(count)
        if count.denominator != 1:
            raise _wrong(path, f"a multiple of {unit} s", value)
        return count.numerator

    def _container(self, shape: Shape, value: Any, path: str) -> _Encoded:
        if shape.kind == "map":
            pairs = list(value.items()) if isinstance(value, Mapping) else _sequence(value, path)
            parts = self._each([Shape("tuple", shape.names, shape.parts)] * len(pairs), pairs, path)
        else:
            items = list(value) if shape.kind == "set" and isinstance(value, Set) else _sequence(value, path)
            parts = self._each(shape.parts * len(items), items, path)
        if self._sorts and shape.kind != "list":
            parts.sort(key=lambda part: [part[1][0] if shape.kind == "map" else part[1]])
        return _joined(_COUNT.pack(len(parts)), parts)


class _Decoder:
    def __init__(self, data: bytes) -> None:
        self._data = data
        self._at = 0
        self._end = len(data)  # of the innermost struct
        self.has_skipped = False

    def left(self) -> int:
        return self._end - self._at

    def value(self, shape: Shape) -> Any:
        kind = shape.kind
        if kind in _NUMBERS:
            return _NUMBERS[kind].unpack(self._take(_NUMBERS[kind].size))[0]
        if kind == "string":
            return self._take(self._count()).decode("utf-8", "surrogateescape")
        if kind == "struct":
            size = self._count()
            outer, self._end = self._end, self._at + size
            value = self.fields(shape)
            self._end = outer
            return value
        if kind == "void":
            return None
        if kind == "optional":
            if self._choice(2) == 0:
                return None
            inner = self.value(shape.parts[0])
            return [inner] if shape.parts[0].kind == "optional" else inner
        if kind == "variant":
            at = self._choice(len(shape.parts))
            return {_labels(shape)[at]: self.value(shape.parts[at])}
        if kind == "time" or _is_duration(shape):
            return self.value(shape.parts[0])
        if kind == "tuple":
            return [self.value(part) for part in shape.parts]
        if kind == "map":
            pairs = [[self.value(part) for part in shape.parts] for _ in range(self._count())]
            found = {key: mapped for key, mapped in pairs} if _is_scalar(shape.parts[0]) else None
            return found if found is not None and len(found) == len(pairs) else pairs
        count = int(kind.removeprefix("array")) if kind.startswith("array") else self._count()
        return [self.value(shape.parts[0]) for _ in range(count)]

    def fields(self, shape: Shape) -> dict[str, Any]:
        found = {}
        for name, part in zip(_labels(shape), shape.parts):
            if self.left() or part.kind == "void":
                found[name] = self.value(part)
        self.has_skipped |= bool(self._take(self.left()))
        return found

    def _take(self, size: int) -> bytes:
        if size > self.left():
            raise ValueError("the value ends early")
        self._at += size
        return self._data[self._at - size : self._at]

    def _count(self) -> int:
        count = int.from_bytes(self._take(4), "little")
        if count > self.left():
            raise ValueError("the value ends early")
        return count

    def _choice(self, count: int) -> int:
        at = self._take(1)[0]
        if at >= count:
            raise ValueError(f"the alternative {at} is unknown")
        return at
