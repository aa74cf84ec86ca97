"""docs/benchmarks.svg: lockstep's rate as a multiple of other systems' and of its limits."""

import math
from pathlib import Path
from typing import Any

import manual_pages as pages
import manual_results as rows
from manual_results import ROOT, Ratio, Results

PATH = ROOT / "docs" / "benchmarks.svg"
FASTER, SLOWER, LINES = "#2a7f62", "#c8752e", "#1b1b1b"


def stamp(of: Results) -> str:
    return f"Drawn from bench/results.json, {of.digest()}"


def shows(plot: Path, of: Results) -> bool:
    """Compares the stamp, since the drawing differs between versions of matplotlib."""
    return plot.exists() and stamp(of) in plot.read_text()


def draw_panel(axes: Any, title: str, ratios: dict[str, Ratio]) -> None:
    """Draws bars that start at 1, on a logarithmic axis."""
    ratios = {name: each for name, each in ratios.items() if not math.isnan(each.middle)}
    for row, each in enumerate(ratios.values()):
        axes.barh(row, each.middle - 1, left=1, height=0.6, color=FASTER if each.middle >= 1 else SLOWER)
        axes.plot([each.least, each.greatest], [row, row], color=LINES, linewidth=1)
        axes.annotate(pages.number(each.middle, 2), (max(each.greatest, 1), row), xytext=(5, 0),
                      textcoords="offset points", va="center")
    least = min([0.5, *(each.least for each in ratios.values())]) / 1.2
    greatest = max([1.5, *(each.greatest for each in ratios.values())]) * 1.5
    ticks = [2.0**power for power in range(-8, 12) if least <= 2.0**power <= greatest]
    axes.set_xscale("log")
    axes.set_xlim(least, greatest)
    axes.set_xticks(ticks, [f"{each:g}×" for each in ticks])
    axes.set_yticks(range(len(ratios)), list(ratios))
    axes.minorticks_off()
    axes.invert_yaxis()
    axes.axvline(1, color=LINES, linewidth=0.8)
    axes.grid(axis="x", color="#dddddd")
    axes.set_axisbelow(True)
    axes.tick_params(axis="y", length=0)
    axes.spines[["top", "right", "left"]].set_visible(False)
    axes.set_title(title, loc="left", fontweight="bold")


def draw(of: Results) -> None:
    import matplotlib

    matplotlib.use("Agg")
    from matplotlib import pyplot

    systems = {
        f"{ours} : {theirs}, {count:,} in flight": pages.against_remote(of, ours, theirs, count)
        for ours, theirs in pages.HEADLINE_PEERS
        for count in (1, 1024)
    }
    for name, (ours, theirs, load) in pages.PEERS.items():
        systems[f"{ours} : {theirs}{', no sync' * ('no sync' in load)}"] = pages.against_peer(of, name)
    for ours, theirs in pages.DATABASE_PEERS:
        systems[f"{rows.DATABASES[ours]} : {rows.DATABASES[theirs]}"] = pages.against_database(of, ours, theirs)
    limits = {name: pages.against_limit(of, name) for name in rows.LIMITS}

    matplotlib.rcParams.update({"font.size": 9, "svg.hashsalt": "lockstep"})  # the salt keeps the ids the same
    figure, (upper, lower) = pyplot.subplots(2, figsize=(8.5, 8.4), height_ratios=[len(systems), len(limits)])
    draw_panel(upper, "Against other systems", systems)
    draw_panel(lower, "Against the limits", limits)
    lower.set_xlabel("lockstep's rate divided by the other's; the thin line is the range of the rounds")
    figure.tight_layout()
    figure.savefig(PATH, metadata={"Date": None, "Creator": None, "Description": stamp(of)})
