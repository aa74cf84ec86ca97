"""Converts between Python's values and a service's bytes, along a shape (docs/formats.md, "Values")."""

import contextlib
import math
import re
import struct
from collections import UserString
from collections.abc import Mapping, Sequence, Set
from typing import Any, NamedTuple

from . import caller, plain, times
from .shapes import Mismatch, Shape

_NUMBERS = {
    kind: struct.Struct("<" + code)
    for kind, code in zip("bool char u8 u16 u32 u64 i8 i16 i32 i64 f32 f64".split(), "?BBHIQbhiqfd")
}
_COUNT = _NUMBERS["u32"]
_BYTES = ("u8", "char")

NO_FIELDS: Mapping[str, Any] = {}  # of a call that names only its request. Unlike an explicit {}, it may be a mistake


def _is_duration(shape: Shape) -> bool:
    return shape.kind == "ns" or "/" in shape.kind


def _duration_in(shape: Shape) -> Shape | None:
    """The type that has the unit of a duration or a time. None if the count is no number."""
    duration = shape.parts[0] if shape.kind == "time" else shape
    return duration if _is_duration(duration) and duration.parts[0].kind in _NUMBERS else None


def _is_scalar(shape: Shape) -> bool:
    return shape.kind in _NUMBERS or shape.kind in ("string", "time") or _is_duration(shape)


def _labels(shape: Shape) -> list[str]:
    """The keys of a struct's fields or a variant's alternatives: a unique name, or else the position."""
    return [name if name and shape.names.count(name) == 1 else str(at) for at, name in enumerate(shape.names)]


def _length(shape: Shape) -> int | None:
    return int(shape.kind.removeprefix("array")) if shape.kind.startswith("array") else None


def _row_format(kind: str, count: int) -> str:
    return f"<{count}{_NUMBERS[kind].format[1:]}"


def encode(shape: Shape, value: Any, path: str = "the value", sorts: bool = True) -> bytes:
    """Raises Mismatch, or warns; both name the wrong part. Unless it `sorts`, sets and maps keep their order."""
    encoder = _Encoder(sorts)
    try:
        pieces, _ = (encoder.request if shape.kind == "struct" else encoder.value)(shape, value, path)
    except RecursionError:
        raise Mismatch(f"{path} is nested too deeply") from None
    for text in encoder.warnings.values():
        caller.warn(text)
    return b"".join(pieces)


class Decoding(NamedTuple):
    as_bytes: bool = False  # strings, and lists and arrays of bytes, become `bytes`
    units: bool = False  # durations and times become a Duration or a Time


def decode(shape: Shape, data: bytes | memoryview, how: Decoding = Decoding()) -> tuple[Any, bool]:
    """Returns the value, and whether it has fields that `shape` lacks. Raises Mismatch."""
    decoder = _Decoder(memoryview(data), how)
    try:
        value = decoder.fields(shape) if shape.kind == "struct" else decoder.value(shape)
    except RecursionError:
        raise Mismatch("the value is nested too deeply") from None
    if decoder.left():
        raise Mismatch(f"{decoder.left()} bytes follow the value")
    return value, decoder.has_skipped


# The bytes of a value, in pieces that encode() joins once, and a key for _comparable().
_Encoded = tuple[list[bytes | memoryview], Any]


def _joined(prefix: bytes, parts: list[_Encoded]) -> _Encoded:
    return [prefix, *[piece for pieces, _ in parts for piece in pieces]], [key for _, key in parts]


def _comparable(key: Any) -> Any:
    """Compares as the value does in C++."""
    if isinstance(key, list):
        return tuple(map(_comparable, key))
    if isinstance(key, memoryview):
        return tuple(key) if key.format == "b" else bytes(key)
    return key


def _wrong(path: str, wanted: str, value: Any) -> Mismatch:
    shown = type(value).__name__
    with contextlib.suppress(ValueError):  # an int may have too many digits
        shown = f"{value!r:.60}"
    return Mismatch(f"{path} must be {wanted}, not {shown}")


def _count(count: int, path: str) -> bytes:
    if count >> 32:
        raise Mismatch(f"{path} is too large")
    return _COUNT.pack(count)


def _sequence(value: Any, path: str, length: int | None = None) -> Sequence[Any]:
    items = value
    if plain.is_numpy(value, "ndarray") and value.ndim:
        items = list(value) if value.dtype.kind in "mM" else value.tolist()  # which drops the unit of a time
    elif isinstance(value, memoryview):
        items = value.tolist()
    if not isinstance(items, Sequence) or isinstance(items, (str, UserString)) or length not in (None, len(items)):
        raise _wrong(path, "a list" if length is None else f"a list of {length}", value)
    return items


def _is_binary(value: Any) -> bool:
    return isinstance(value, (bytes, bytearray)) or (isinstance(value, memoryview) and value.format == "B")


def _byte_row(kind: str, value: Any) -> memoryview | None:
    """The memory of `value`, if that is the encoding of its elements."""
    if kind == "i8" and (view := plain.row_of(value, ("B",) if _is_binary(value) else ("b",))):
        return view.cast("b")
    return plain.row_of(value, ("B", "c")) if kind in _BYTES else None


def _elements(shape: Shape, value: Any, path: str, length: int | None = None) -> Sequence[Any]:
    if _is_binary(value) and any(part.kind not in (*_BYTES, "i8") for part in shape.parts):
        raise _wrong(path, "a list", value)  # or each byte would become a number
    return _sequence(value, path, length)


def _number(kind: str, value: Any, path: str) -> _Encoded:
    number = plain.scalar_of(value)
    is_unfit = type(number) not in (int, float) and (plain.is_numpy_time(number) or plain.is_numpy(number, "ndarray"))
    if isinstance(number, bool) == (kind == "bool") and not is_unfit:
        try:
            data = _NUMBERS[kind].pack(number)
            (packed,) = _NUMBERS[kind].unpack(data)
            if not math.isinf(packed) or packed == number:  # a Decimal overflows silently
                return [data], packed
        except (struct.error, OverflowError, TypeError):
            pass
    raise _wrong(path, f"of the type {kind}", value)


def _numbers(kind: str, items: Sequence[Any], path: str) -> _Encoded:
    """Visits each element only if one has an unusual type, or does not fit."""
    row = struct.Struct(_row_format(kind, len(items)))
    data = None
    usual: set[type] = {bool} if kind == "bool" else {int, float}
    if set(map(type, items)) <= usual:
        with contextlib.suppress(struct.error, OverflowError):
            data = row.pack(*items)
    if data is None:
        items = [_number(kind, item, f"{path}[{at}]")[1] for at, item in enumerate(items)]
        data = row.pack(*items)
    return [data], data if kind in _BYTES else list(items)


def _string(value: Any, path: str) -> _Encoded:
    text = value if isinstance(value, (str, bytes)) else plain.scalar_of(value)
    data: bytes | memoryview | None
    try:
        if isinstance(text, str):
            data = text.encode("utf-8", "surrogateescape")
        else:
            view = text if isinstance(text, memoryview) else plain.bytes_of(text)
            data = None if view is None else plain.flat(view)
    except UnicodeError:
        data = None
    if data is None:
        raise _wrong(path, "a str or bytes", value)
    return [_count(len(data), path), data], data


class _Encoder:
    def __init__(self, sorts: bool) -> None:
        self._sorts = sorts
        self.warnings: dict[Shape, str] = {}

    def request(self, shape: Shape, value: Any, path: str) -> _Encoded:
        made = self._fields(shape, value, path)
        if value is NO_FIELDS and any(part.kind != "optional" for part in shape.parts):
            self.warnings[shape] = f"{path} is given no field, so all have their defaults: {', '.join(_labels(shape))}"
        return made

    def value(self, shape: Shape, value: Any, path: str) -> _Encoded:
        kind = shape.kind
        if kind in _NUMBERS:
            return _number(kind, value, path)
        if kind == "string":
            return _string(value, path)
        if kind == "struct":
            pieces, key = self._fields(shape, value, path)
            return [_count(sum(map(len, pieces)), path), *pieces], key
        if kind == "void":
            if value is not None:
                raise _wrong(path, "None", value)
            return [], 0
        if kind == "optional":
            return self._optional(shape.parts[0], value, path)
        if kind == "variant":
            return self._variant(shape, value, path)
        if kind == "time" or _is_duration(shape):
            return self._timed(shape, plain.scalar_of(value), path)
        if kind == "set":
            return self._set(shape, value, path)
        if kind == "map":
            return self._map(shape, value, path)
        if kind == "tuple":
            return _joined(b"", self._each(shape.parts, _elements(shape, value, path, len(shape.parts)), path))
        return self._list(shape, value, path)

    def _fields(self, shape: Shape, value: Any, path: str) -> _Encoded:
        given = plain.fields_of(value)
        if given is None:
            raise _wrong(path, "a dict, a dataclass or a named tuple", value)
        labels = _labels(shape)
        for name in given:
            if name not in labels:
                raise Mismatch(f"{path} has no field {name!r}; it has: {', '.join(labels) or 'none'}")
        while labels and labels[-1] not in given:
            labels.pop()
        parts = []
        for name, part in zip(labels, shape.parts):
            if name not in given and part.kind != "optional":
                raise Mismatch(f"{path}.{name} is missing; only optional fields and the last ones may be left out")
            parts.append(self.value(part, given.get(name), f"{path}.{name}"))
        return _joined(b"", parts)

    def _each(self, shapes: list[Shape], items: Sequence[Any], path: str) -> list[_Encoded]:
        return [self.value(shape, item, f"{path}[{at}]") for at, (shape, item) in enumerate(zip(shapes, items))]

    def _optional(self, inner: Shape, value: Any, path: str) -> _Encoded:
        if value is None:
            return [b"\0"], []
        if inner.kind == "optional":
            value = _sequence(value, path, 1)[0]
        return _joined(b"\1", [self.value(inner, value, path)])

    def _variant(self, shape: Shape, value: Any, path: str) -> _Encoded:
        labels = _labels(shape)
        chosen = value
        if not isinstance(value, Mapping) and plain.fields_of(value) is not None:
            name = type(value).__name__.replace("_", "").lower()
            chosen = {label: value for label in labels if label.replace("_", "").lower() == name}
        if not isinstance(chosen, Mapping) or len(chosen) != 1 or next(iter(chosen)) not in labels:
            raise _wrong(path, f"a dict with one of the keys {labels}, or a dataclass of such a name", value)
        ((label, inner),) = chosen.items()
        at = labels.index(label)
        pieces, key = self.value(shape.parts[at], inner, f"{path}.{label}")
        return [bytes([at]), *pieces], [at, key]

    def _timed(self, shape: Shape, value: Any, path: str) -> _Encoded:
        is_time = shape.kind == "time"
        duration = _duration_in(shape)
        if duration is None:
            return self.value(shape.parts[0], value, path)
        kind, unit = duration.parts[0].kind, times.unit_of(duration.kind)
        if isinstance(value, float) and (math.isinf(value) or (math.isnan(value) and isinstance(value, times.Count))):
            return _number(kind, value, path)  # the same in every unit
        seconds = times.seconds_in(value, is_time)
        if seconds is None:
            wanted = "a datetime with a time zone" if is_time else 'a timedelta, or a text such as "10s"'
            try:
                made = _number(kind, value, path)
            except Mismatch:
                raise _wrong(path, wanted, value) from None
            if value != 0 and shape not in self.warnings:
                field = re.sub(r"\[\d+]", "[]", path)  # Python shows and remembers each distinct text
                self.warnings[shape] = f"{field} has no unit, so 1 means {times.name_of(unit)}: give {wanted}"
            return made
        count = seconds / unit
        if count.denominator != 1 and not kind.startswith("f"):
            raise _wrong(path, f"a multiple of {times.name_of(unit)}", value)
        try:
            return _number(kind, count.numerator if count.denominator == 1 else count, path)
        except Mismatch:
            raise _wrong(path, f"in the range of {kind} at a unit of {times.name_of(unit)}", value) from None

    def _list(self, shape: Shape, value: Any, path: str) -> _Encoded:
        kind, length = shape.parts[0].kind, _length(shape)
        view = _byte_row(kind, value)
        if view is not None and length in (None, len(view)):
            return [_count(len(view), path) if length is None else b"", view], view
        items = _elements(shape, value, path, length)
        prefix = _count(len(items), path) if length is None else b""
        if kind not in _NUMBERS:
            return _joined(prefix, self._each(shape.parts * len(items), items, path))
        pieces, key = _numbers(kind, items, path)
        return [prefix, *pieces], key

    def _set(self, shape: Shape, value: Any, path: str) -> _Encoded:
        items = list(value) if isinstance(value, Set) else _elements(shape, value, path)
        parts = self._each(shape.parts * len(items), items, path)
        if self._sorts:
            parts.sort(key=lambda part: [_comparable(part[1])])
        return _joined(_count(len(parts), path), parts)

    def _map(self, shape: Shape, value: Any, path: str) -> _Encoded:
        pairs = list(value.items()) if isinstance(value, Mapping) else _sequence(value, path)
        parts = self._each([Shape("tuple", shape.names, shape.parts)] * len(pairs), pairs, path)
        keys = [_comparable(key) for _, (key, _) in parts]
        if isinstance(value, Mapping) and len(set(keys)) != len(keys):  # such as "a" and b"a"
            raise _wrong(path, "a dict whose keys also differ in C++", value)
        if self._sorts:
            parts = [parts[at] for at in sorted(range(len(parts)), key=keys.__getitem__)]
        return _joined(_count(len(parts), path), parts)


class _Decoder:
    def __init__(self, data: memoryview, how: Decoding) -> None:
        self._data = data
        self._how = how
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
            data = self._take(self._count())
            return bytes(data) if self._how.as_bytes else str(data, "utf-8", "surrogateescape")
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
            duration = _duration_in(shape)
            if duration is None or not self._how.units:
                return self.value(shape.parts[0])
            return times.counted(self.value(duration.parts[0]), duration.kind, kind == "time")
        if kind == "tuple":
            return [self.value(part) for part in shape.parts]
        if kind == "map":
            pairs = [[self.value(part) for part in shape.parts] for _ in range(self._count())]
            found = {key: mapped for key, mapped in pairs} if _is_scalar(shape.parts[0]) else None
            return found if found is not None and len(found) == len(pairs) else pairs
        return self._list(shape)

    def fields(self, shape: Shape) -> dict[str, Any]:
        found = {}
        for name, part in zip(_labels(shape), shape.parts):
            if self.left() or part.kind == "void":
                found[name] = self.value(part)
        self.has_skipped |= bool(self._take(self.left()))
        return found

    def _list(self, shape: Shape) -> Any:
        kind, length = shape.parts[0].kind, _length(shape)
        count = self._count() if length is None else length
        if kind not in _NUMBERS:
            return [self.value(shape.parts[0]) for _ in range(count)]
        data = self._take(count * _NUMBERS[kind].size)
        if kind not in _BYTES:
            return list(struct.unpack(_row_format(kind, count), data))
        return bytes(data) if self._how.as_bytes and shape.kind != "set" else data.tolist()

    def _take(self, size: int) -> memoryview:
        if size > self.left():
            raise Mismatch("the value ends early")
        self._at += size
        return self._data[self._at - size : self._at]

    def _count(self) -> int:
        count = int.from_bytes(self._take(4), "little")
        if count > self.left():
            raise Mismatch("the value ends early")
        return count

    def _choice(self, count: int) -> int:
        at = self._take(1)[0]
        if at >= count:
            raise Mismatch(f"the alternative {at} is unknown")
        return at
