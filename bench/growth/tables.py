"""Figures, and the Markdown tables that show how they grow."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Literal

HIGHEST_RATIO = 12  # for ten times the work

Unit = Literal["s", "B"]
PREFIXES: dict[Unit, list[tuple[float, str]]] = {
    "s": [(1, "s"), (1e-3, "ms"), (1e-6, "µs")],
    "B": [(1e9, "GB"), (1e6, "MB"), (1e3, "kB")],
}


@dataclass(frozen=True)
class Figure:
    row: str
    value: float
    unit: Unit

    def __str__(self) -> str:
        rounded = float(f"{self.value:.3g}")
        scale, name = next((each for each in PREFIXES[self.unit] if rounded >= each[0]), PREFIXES[self.unit][-1])
        return f"{rounded / scale:g} {name}"


Figures = Iterator[Figure]


def step(before: Figure, after: Figure) -> str:
    if before.value == 0:
        return str(after)
    ratio = round(after.value / before.value, 1)
    return f"{after} (**{ratio}x** !)" if ratio > HIGHEST_RATIO else f"{after} ({ratio}x)"


def cell(series: list[Figure]) -> str:
    return " → ".join([*map(str, series[:1]), *map(step, series, series[1:])])


def table(title: str, columns: dict[str, list[Figure]]) -> str:
    """A column has the figures of all its sizes, those of the smallest first."""
    rows = dict.fromkeys(figure.row for figures in columns.values() for figure in figures)
    lines = [[title, *columns]]
    for row in rows:
        lines.append([row, *(cell([each for each in figures if each.row == row]) for figures in columns.values())])
    widths = [max(map(len, column)) for column in zip(*lines)]
    lines.insert(1, ["-" * width for width in widths])
    return "".join("| " + " | ".join(map(str.ljust, line, widths)) + " |\n" for line in lines)
