"""Durations and times: the counts that a service sends, and the values that carry a unit."""

import functools
import math
import re
import sys
from datetime import UTC, date, datetime, timedelta
from fractions import Fraction
from typing import Any, ClassVar

from .plain import is_numpy

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_UNITS = {name: Fraction(1, 1000**power) for power, name in enumerate("s ms us ns ps fs as".split())}
_UNITS.update(m=Fraction(60), h=Fraction(3600), d=Fraction(86400), w=Fraction(7 * 86400))
_WORDS = {"m": "minute", "h": "hour", "d": "day", "w": "week"}
_TEXT = re.compile(r"(-?[0-9]{1,40}(?:\.[0-9]{1,40})?) *(ns|us|ms|s|m|h|d)")


def checked_seconds(name: str, seconds: float) -> float:
    """For the client's own limits, which are plain numbers, unlike the durations in a request."""
    if not hasattr(seconds, "__float__"):
        raise TypeError(f"{name} must be a number of seconds, not {seconds!r}")
    if math.isnan(seconds):
        raise ValueError(f"{name} must be a number of seconds, not {seconds!r}")
    return seconds


class Count:
    """An int or a float that knows its unit. Arithmetic gives a plain number, since it may have changed the unit."""

    __slots__ = ()
    unit: ClassVar[Fraction]  # in seconds

    def to_timedelta(self) -> timedelta:
        """Rounds to microseconds."""
        return timedelta(microseconds=round(_exact_seconds(self) * 10**6))

    def total_seconds(self: Any) -> float:
        return float(self * self.unit)

    def __reduce__(self: Any) -> tuple[Any, ...]:
        return counted, (self.real, self.kind, isinstance(self, Time))


class Duration(Count):
    """A duration that a service has sent."""

    __slots__ = ()


class Time(Count):
    """A time point that a service has sent. It counts from the epoch of its clock."""

    __slots__ = ()

    def to_datetime(self) -> datetime:
        """In UTC, for a clock that counts from 1970."""
        return _EPOCH + self.to_timedelta()


def counted(number: float, kind: str, is_time: bool) -> Any:
    """`number` as a Duration or a Time in the unit of a shape's `kind`. Stored pickles name this function."""
    return _count_type(isinstance(number, float), kind, is_time)(number)


@functools.cache
def _count_type(is_float: bool, kind: str, is_time: bool) -> type:
    base = Time if is_time else Duration
    members = {"__slots__": (), "kind": kind, "unit": unit_of(kind)}
    return type(base.__name__, (base, float if is_float else int), members)


@functools.cache
def unit_of(kind: str) -> Fraction:
    return _UNITS["ns"] if kind == "ns" else Fraction(kind[:-1])


def name_of(unit: Fraction) -> str:
    return next((f"1 {_WORDS.get(name, name)}" for name, each in _UNITS.items() if each == unit), f"{unit} s")


def seconds_in(value: Any, is_time: bool) -> Fraction | None:
    """The exact length of a duration, or the distance of a time from its epoch. None if `value` states neither."""
    if is_time and isinstance(value, date):
        if not isinstance(value, datetime):
            value = value - _EPOCH.date()
        elif value.tzinfo is not None and value.utcoffset() is not None:
            value = value - _EPOCH
    if isinstance(value, timedelta):
        beyond: int = getattr(value, "nanoseconds", 0)  # as in pandas
        return Fraction(value // timedelta(microseconds=1) * 1000 + beyond, 10**9)
    if isinstance(value, Time if is_time else Duration):
        return _exact_seconds(value)
    if isinstance(value, str) and (found := _TEXT.fullmatch(value)):
        return Fraction(found[1]) * _UNITS[found[2]]
    if is_numpy(value, "timedelta64") or (is_time and is_numpy(value, "datetime64")):
        return _numpy_seconds(value)
    return None


def _exact_seconds(count: Any) -> Fraction:
    """Takes the float 0.1 for a tenth, and not for its binary neighbour."""
    return Fraction(repr(count)) * unit_of(count.kind)


def _numpy_seconds(value: Any) -> Fraction | None:
    name, step = sys.modules["numpy"].datetime_data(value.dtype)
    if name == "generic" or value != value:  # NaT
        return None
    if name in ("Y", "M"):  # their lengths vary
        return _numpy_seconds(value.astype("datetime64[D]")) if is_numpy(value, "datetime64") else None
    return int(value.astype("int64")) * int(step) * _UNITS[name.lower()]
