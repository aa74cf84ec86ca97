"""Finds the numbers, bytes and fields in the types that programs use. Each function looks at one level only."""

import dataclasses
import sys
from collections.abc import Mapping
from enum import Enum
from typing import Any


def is_numpy(value: Any, type_name: str) -> bool:
    """A program that has a value of NumPy has imported it."""
    return isinstance(value, getattr(sys.modules.get("numpy"), type_name, ()))


def is_numpy_time(value: Any) -> bool:
    return is_numpy(value, "generic") and value.dtype.kind in "mM"


def scalar_of(value: Any) -> Any:
    """Unwraps a member of an enumeration or a scalar of NumPy, except for a time, which would lose its unit."""
    if type(value) in (int, str, float, bool):
        return value
    if isinstance(value, Enum) and not isinstance(value, (int, str)):
        value = value.value
    if is_numpy(value, "ndarray") and value.ndim == 0:
        value = value[()]
    return value.item() if is_numpy(value, "generic") and not is_numpy_time(value) else value


def bytes_of(value: Any) -> memoryview | None:
    """A view of an array of single bytes. None for other values, even if they expose their memory."""
    if (masks := sys.modules.get("numpy.ma")) and masks.is_masked(value):
        return None
    try:
        view = memoryview(value)
    except (TypeError, ValueError):
        return None
    return view if view.ndim and view.itemsize == 1 and not is_numpy_time(value) else None


def row_of(value: Any, formats: tuple[str, ...]) -> memoryview | None:
    """As bytes_of(), for one dimension and these formats of `struct`."""
    view = bytes_of(value)
    return flat(view) if view is not None and view.ndim == 1 and view.format.lstrip("@=<>!") in formats else None


def flat(view: memoryview) -> memoryview:
    """Copies only memory that has gaps."""
    return view.cast("B") if view.c_contiguous and view.nbytes else memoryview(view.tobytes())


def fields_of(value: Any) -> Mapping[Any, Any] | None:
    """The fields of a dict, a dataclass or a named tuple."""
    if isinstance(value, Mapping):
        return value
    if dataclasses.is_dataclass(type(value)):
        return {each.name: getattr(value, each.name) for each in dataclasses.fields(value)}
    if isinstance(value, tuple) and hasattr(value, "_fields"):
        return dict(zip(value._fields, value))
    return None
