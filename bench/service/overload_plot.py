#!/usr/bin/env python3
"""Draws the table of lockstep_bench_overload, which comes on standard input: overload_plot.py FILE"""

import csv
import itertools
import sys

from matplotlib import pyplot

COLOURS = ("#2a7f62", "#4a5fa5", "#c8752e", "#8c4a8c")


def main() -> None:
    pyplot.rcParams.update({"svg.fonttype": "none", "svg.hashsalt": "lockstep"})
    figure, axes = pyplot.subplots(figsize=(7, 3.3))
    limits = itertools.groupby(csv.DictReader(sys.stdin), lambda row: row["limit"])
    for colour, (name, rows) in zip(COLOURS, limits):
        points = [(float(row["offered"]) / 100, float(row["useful"])) for row in rows]
        axes.plot(*zip(*points), "o-", color=colour, markersize=4, label=name)
    ticks = (0.25, 0.5, 1, 1.3, 2, 4, 10)
    axes.set_xscale("log")
    axes.set_xticks(ticks, [f"{each:g}" for each in ticks])
    axes.minorticks_off()
    axes.set_ylim(0, 105)
    axes.set_xlabel("offered load, in multiples of the capacity")
    axes.set_ylabel("calls that succeed, % of the capacity")
    axes.grid(color="#dddddd")
    axes.spines[["top", "right"]].set_visible(False)
    axes.legend(frameon=False, loc="lower right", title="slowest resource")
    figure.tight_layout()
    figure.savefig(sys.argv[1], metadata={"Date": None, "Creator": None})


if __name__ == "__main__":
    main()
