"""docs/latency.svg: latency against a fixed rate of writes."""

import manual_pages as pages
import manual_results as rows
from manual_plot import stamp
from manual_results import ROOT, Results

PATH = ROOT / "docs" / "latency.svg"
COLOURS = {"raft_node": "#2a7f62", "Aeron Cluster": "#c8752e", "etcd": "#4a5fa5"}


def draw(of: Results) -> None:
    from matplotlib import pyplot, ticker

    figure, panels = pyplot.subplots(1, len(rows.PERCENTILES), figsize=(8.5, 3.3), sharey=True)
    for axes, (percentile, title) in zip(panels, rows.PERCENTILES.items()):
        for system, colour in COLOURS.items():
            rates = pages.sustained_rates(of, system)
            names = [f"latency/{system}/{rate}/{percentile}" for rate in rates]
            axes.plot(rates, [of.median(each) / 1000 for each in names], "o-", color=colour, markersize=4, label=system)
            ends = ([end(of.samples(each)) / 1000 for each in names] for end in (min, max))
            axes.fill_between(rates, *ends, color=colour, alpha=0.15, linewidth=0)
        axes.set_xscale("log")
        axes.set_yscale("log")
        axes.set_xticks(rows.FIXED_RATES, [f"{each // 1000}" for each in rows.FIXED_RATES])
        axes.yaxis.set_major_formatter(ticker.FormatStrFormatter("%g"))
        axes.tick_params(axis="x", which="minor", length=0)
        axes.grid(color="#dddddd")
        axes.spines[["top", "right"]].set_visible(False)
        axes.set_title(title, loc="left", fontweight="bold")
    panels[0].set_ylabel("ms from the planned time")
    panels[0].legend(frameon=False)
    panels[1].set_xlabel("thousand writes a second; the band is the range of the rounds")
    figure.tight_layout()
    figure.savefig(PATH, metadata={"Date": None, "Creator": None, "Description": stamp(of)})
