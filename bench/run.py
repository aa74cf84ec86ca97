#!/usr/bin/env python3
"""Runs the benchmarks as pairs, a limit and lockstep, and reports their ratios.

usage: run.py BIN-DIR [append|ship] [--quick] [--filter REGEX] [--rounds N] [--list] [--out DIR]

A benchmark is named <what>/<variant>/limit, .../lockstep or .../peer. Each measurement runs in its own process. Every
round measures every pair, and the two sides swap order from round to round, so a temporary slowdown affects both sides
and all pairs alike. The ratio is the limit's time divided by lockstep's for the same work: 1 matches the limit, and
higher is better. The table shows the median and the range over the rounds.

Writes report.json to BIN-DIR/../bench-report, and without a part also ratios.png and ratios.svg. Exits 1 when something
could not run, never because of a ratio. docs/benchmarks.md defines the limits.
"""

import argparse
import datetime
import json
import os
import platform
import re
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Callable
from typing import Any

Row = dict[str, Any]  # one row of a benchmark's JSON
Rates = tuple[float, float]

PROGRAMS = ("lockstep_bench", "lockstep_bench_peers")
PARTS = {  # each has a program of its own, and these rows by default
    "append": r"append/(100B|1KiB)/|durable/(1|64|512)/offloaded",
    "ship": r"ship/(live|memory|sealed|follower_log|raft_member)/1KiB",
}
PERCENTILES = ("p50_us", "p99_us")
SIDES = ("limit", "peer", "lockstep", "direct")  # only manual.py measures the last, a limit with O_DIRECT
# For these pairs, one run of a separate program measures both sides. An entry has the program and its arguments, and
# how to get the rates from the printed row.
RAFT = ["lockstep_bench_raft", "--bytes=256", "--rounds=1", "--output=json"]
SEQUENCER = ["lockstep_bench_sequencer", "--seconds=1", "--rounds=1", "--output=json"]


def against_limit(row: Row) -> Rates:
    return row["limit_per_second"], row["per_second"]


GROUPS: dict[str, tuple[list[str], Callable[[Row], Rates]]] = {
    "raft/two_trips/1": ([*RAFT, "--clients=1"], lambda row: (1e6 / row["limit_p50_us"], 1e6 / row["p50_us"])),
    "raft/sync/64": ([*RAFT, "--clients=64", "--sync"], against_limit),
    "raft/sync/1024": ([*RAFT, "--clients=1024", "--sync"], against_limit),
    "sequencer/echo/64": ([*SEQUENCER, "--clients=64"], against_limit),
    "sequencer/sync/64": ([*SEQUENCER, "--clients=64", "--sync"], against_limit),
    "sequencer/sync/1000": ([*SEQUENCER, "--clients=1000", "--sync"], against_limit),
}
DEADLINE_S = 120


class Side:
    """One benchmark in one program."""

    def __init__(self, program: str, full_name: str) -> None:
        self.program = program
        self.full_name = full_name
        self.error: str | None = None
        self.row: Row = {}  # of the last measurement

    def measure(self, scratch: str) -> tuple[float, str] | None:
        """Returns (rate, unit): work per second."""
        command = [self.program, "--benchmark_filter=^" + re.escape(self.full_name) + "$", "--benchmark_format=json"]
        environment = dict(os.environ, LOCKSTEP_BENCH_DIR=scratch)
        try:
            done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=DEADLINE_S)
            found = json.loads(done.stdout)["benchmarks"][0] if done.returncode == 0 else None
        except subprocess.TimeoutExpired:
            self.error = f"took longer than {DEADLINE_S} s"
            return None
        except (ValueError, KeyError, IndexError) as error:
            self.error = f"its output is not understood: {error!r}"
            return None
        if found is None:
            self.error = f"ended with {done.returncode}: {done.stderr.strip()[-300:]}"
            return None
        if found.get("error_occurred"):
            self.error = found.get("error_message", "failed")
            return None
        self.row = found
        for key, unit in (("items_per_second", "/s"), ("bytes_per_second", "B/s")):
            if found.get(key):
                return found[key], unit
        seconds = found["real_time"] * {"ns": 1e-9, "us": 1e-6, "ms": 1e-3, "s": 1}[found["time_unit"]]
        return 1 / seconds, "run/s"


class Pair:
    def __init__(self, name: str) -> None:
        self.name = name
        self.sides: dict[str, Side] = {}
        self.rates: dict[str, list[float]] = {}  # for each side, one rate per round
        self.latencies: dict[str, list[float]] = {}  # lockstep's, for each percentile that it reports
        self.unit = ""

    @property
    def reference(self) -> str:
        return "peer" if "peer" in self.sides else "limit"

    @property
    def complete(self) -> bool:
        return "lockstep" in self.sides and self.reference in self.sides

    @property
    def error(self) -> str | None:
        return next((f"{name}: {side.error}" for name, side in self.sides.items() if side.error), None)

    def measure(self, scratch: str, turned: bool) -> None:
        got: dict[str, float] = {}
        order = [self.reference, "lockstep"]
        for side in reversed(order) if turned else order:
            measured = self.sides[side].measure(scratch)
            if measured is None:
                return
            got[side], self.unit = measured
        for side, rate in got.items():
            self.rates.setdefault(side, []).append(rate)
        self.note_latencies(self.sides["lockstep"].row)

    def note_latencies(self, row: Row) -> None:
        for key in row.keys() & PERCENTILES:
            self.latencies.setdefault(key, []).append(row[key])

    def latency_text(self, key: str) -> str:
        return f"{statistics.median(self.latencies[key]):,.0f} µs" if key in self.latencies else ""

    @property
    def ratios(self) -> list[float]:
        return [ours / theirs for ours, theirs in zip(self.rates["lockstep"], self.rates[self.reference])]


class GroupPair(Pair):
    def __init__(self, name: str, bin_dir: str) -> None:
        super().__init__(name)
        self.failure: str | None = None
        self.unit = "/s"
        (program, *arguments), self.rates_of = GROUPS[name]
        self.command = [os.path.join(bin_dir, program), *arguments]

    @property
    def complete(self) -> bool:
        return True

    @property
    def error(self) -> str | None:
        return self.failure

    def measure(self, scratch: str, turned: bool) -> None:
        environment = dict(os.environ, LOCKSTEP_BENCH_DIR=scratch)
        try:
            done = subprocess.run(self.command, env=environment, capture_output=True, text=True, timeout=DEADLINE_S)
            if done.returncode != 0:
                self.failure = f"ended with {done.returncode}: {done.stderr.strip()[-300:]}"
                return
            row = json.loads(done.stdout)["rows"][0]
            theirs, ours = self.rates_of(row)
        except subprocess.TimeoutExpired:
            self.failure = f"took longer than {DEADLINE_S} s"
            return
        except (ValueError, KeyError, IndexError) as error:
            self.failure = f"its output is not understood: {error!r}"
            return
        self.rates.setdefault("limit", []).append(theirs)
        self.rates.setdefault("lockstep", []).append(ours)
        self.note_latencies(row)


def find_pairs(bin_dir: str, pattern: str, part: str | None = None) -> tuple[list[Pair], list[str]]:
    pairs: dict[str, Pair] = {}
    problems: list[str] = []
    for program in (os.path.join(bin_dir, name) for name in ([f"lockstep_bench_{part}"] if part else PROGRAMS)):
        if not os.path.exists(program):
            if not program.endswith("_peers"):
                problems.append(f"{program} is not there: build the preset `release` first")
            continue
        listed = subprocess.run([program, "--benchmark_list_tests"], capture_output=True, text=True)
        if listed.returncode != 0:
            problems.append(f"{program} cannot list its benchmarks: {listed.stderr.strip()[-300:]}")
            continue
        for full_name in listed.stdout.split():
            # Google Benchmark appends its settings to the name: /iterations:3/manual_time.
            found = re.fullmatch(r"(.+?)/(" + "|".join(SIDES) + r")(/[a-z_]+(:[^/]*)?)*", full_name)
            if not found:
                problems.append(f"{full_name} names no side of a pair")
            elif re.search(pattern, found[1]):
                pair = pairs.setdefault(found[1], Pair(found[1]))
                pair.sides[found[2]] = Side(program, full_name)
    for group in (GroupPair(name, bin_dir) for name in GROUPS if not part and re.search(pattern, name)):
        if os.path.exists(group.command[0]):
            pairs[group.name] = group
        else:
            problems.append(f"{group.command[0]} is not there: build the preset `release` first")
    for pair in [pair for pair in pairs.values() if not pair.complete]:
        problems.append(f"{pair.name} has only the side {', '.join(pair.sides)}")
        del pairs[pair.name]
    return list(pairs.values()), problems


def three_digits(value: float) -> str:
    """Rounds to three significant digits, without an exponent from 1,000 on."""
    return f"{float(f'{value:.3g}'):g}"


def with_prefix(value: float, unit: str) -> str:
    if unit == "B/s":
        for size, binary in ((2**30, "Gi"), (2**20, "Mi"), (2**10, "Ki")):
            if value >= size:
                return f"{three_digits(value / size)} {binary}{unit}"
    for factor, prefix in ((1e9, "G"), (1e6, "M"), (1e3, "k")):
        if value >= factor:
            return f"{three_digits(value / factor)} {prefix}{unit}"
    return f"{three_digits(value)} {unit}"


def number(value: float) -> str:
    return f"{value:.2f}" if value < 10 else f"{value:.1f}"


def print_table(pairs: list[Pair]) -> None:
    has_peers = any(pair.reference == "peer" for pair in pairs)
    beside, ratio = ("limit or peer", "ratio") if has_peers else ("limit", "share")
    rows = [["what", "lockstep", "p50", "p99", beside, ratio, "(min-max)", ""]]
    for pair in pairs:
        if pair.error or not pair.rates:
            rows.append([pair.name, *[""] * 6, f"could not run: {pair.error}"])
            continue
        ratios = pair.ratios
        rows.append([
            pair.name,
            with_prefix(statistics.median(pair.rates["lockstep"]), pair.unit),
            *map(pair.latency_text, PERCENTILES),
            with_prefix(statistics.median(pair.rates[pair.reference]), pair.unit),
            number(statistics.median(ratios)),
            f"({number(min(ratios))}-{number(max(ratios))})",
            "",
        ])
    widths = [max(len(row[i]) for row in rows) for i in range(len(rows[0]) - 1)]
    for row in rows:
        left = row[0].ljust(widths[0])
        middle = "  ".join(cell.rjust(width) for cell, width in zip(row[1:-1], widths[1:]))
        print(f"{left}  {middle}  {row[-1]}".rstrip())


def machine() -> dict[str, Any]:
    model = platform.processor() or platform.machine()
    try:
        with open("/proc/cpuinfo") as info:
            model = next((line.split(":")[1].strip() for line in info if line.startswith("model name")), model)
    except OSError:
        pass
    return {"processor": model, "processors": os.cpu_count(), "kernel": platform.release(), "load": os.getloadavg()}


def write_json(pairs: list[Pair], problems: list[str], path: str, settings: dict[str, Any]) -> None:
    report = {
        "date": datetime.datetime.now().isoformat(timespec="seconds"),
        "machine": machine(),
        "settings": settings,
        "problems": problems,
        "pairs": [
            {
                "name": pair.name,
                "beside": pair.reference,
                "unit": pair.unit,
                "rates": pair.rates,
                "latencies": pair.latencies,
                "ratios": pair.ratios if pair.rates else [],
                "ratio": statistics.median(pair.ratios) if pair.rates else None,
                "error": pair.error,
            }
            for pair in pairs
        ],
    }
    with open(path, "w") as to:
        json.dump(report, to, indent=1)


def plot(pairs: list[Pair], out: str, subtitle: str) -> None:
    try:
        import matplotlib
    except ImportError:
        print("no plot: python3-matplotlib is not installed")
        return
    matplotlib.use("Agg")
    import matplotlib.pyplot as pyplot

    pairs = [pair for pair in pairs if pair.rates]
    if not pairs:
        return
    figure, axes = pyplot.subplots(figsize=(10, 1.6 + 0.27 * len(pairs)))
    for row, pair in enumerate(pairs):
        ratios = pair.ratios
        middle = statistics.median(ratios)
        axes.barh(row, middle, color="#5b6b7d", height=0.62, alpha=0.85, zorder=2)
        axes.plot([min(ratios), max(ratios)], [row, row], color="#1b1b1b", linewidth=1, alpha=0.55, zorder=3)
        axes.annotate(number(middle), (max(ratios), row), xytext=(6, 0),
                      textcoords="offset points", va="center", fontsize=8)
    axes.axvline(1, color="#888888", linewidth=1, linestyle="--", zorder=1)
    axes.set_yticks(range(len(pairs)))
    axes.set_yticklabels([pair.name for pair in pairs], fontsize=8)
    axes.invert_yaxis()
    highest = max(max(pair.ratios) for pair in pairs)
    if highest > 4:  # comparisons with peers
        axes.set_xscale("log")
        lowest = min(min(pair.ratios) for pair in pairs)
        axes.set_xlim(min(0.25, lowest * 0.8), highest * 1.6)
        ticks = [tick for tick in (0.1, 0.25, 0.5, 1, 2, 4, 8, 16, 32, 64, 128) if lowest * 0.8 <= tick <= highest * 1.6]
        axes.set_xticks(ticks)
        axes.set_xticklabels([f"{tick:g}" for tick in ticks])
        axes.minorticks_off()
    else:
        axes.set_xlim(0, highest * 1.12)
    axes.grid(axis="x", color="#dddddd", zorder=0)
    axes.set_axisbelow(True)
    for side in ("top", "right"):
        axes.spines[side].set_visible(False)
    axes.set_xlabel("times the limit's rate (1 = the limit; medians, thin line: least to greatest)")
    axes.set_title("lockstep against its limits\n" + subtitle, fontsize=10)
    figure.tight_layout()
    for suffix in ("png", "svg"):
        figure.savefig(os.path.join(out, "ratios." + suffix), dpi=130)
    pyplot.close(figure)


def regex(text: str) -> str:
    try:
        return re.compile(text).pattern
    except re.error as error:
        raise argparse.ArgumentTypeError(f"not a regular expression: {error}") from error


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.split("\n")[0])
    parser.add_argument("bin_dir", help="the directory that contains lockstep_bench")
    parser.add_argument("part", nargs="?", choices=PARTS, help="measure only the main rows of this part")
    parser.add_argument("--quick", action="store_true", help="few rounds, in a third of the time")
    parser.add_argument("--filter", type=regex, default="", metavar="REGEX", help="only pairs whose name it matches")
    parser.add_argument("--rounds", type=int, help="how often each pair is measured (9; of a part: 3)")
    parser.add_argument("--list", action="store_true", help="print the pairs' names, and exit")
    parser.add_argument("--out", metavar="DIR", help="the directory for the report")
    given = parser.parse_intermixed_args()
    if given.rounds is not None and given.rounds < 1:
        parser.error("--rounds must be above 0")

    pairs, problems = find_pairs(given.bin_dir, given.filter or PARTS.get(given.part, ""), given.part)
    if not pairs:
        parser.error("\n".join(dict.fromkeys(problems)) or "--filter matches no name; --list prints them")
    if given.list:
        for pair in pairs:
            print(pair.name)
        return 0
    rounds = given.rounds or (3 if given.part else 9) // (3 if given.quick else 1)
    out = given.out or os.path.join(os.path.abspath(given.bin_dir), os.pardir, "bench-report")
    out = os.path.normpath(out)
    try:
        os.makedirs(out, exist_ok=True)
        files = tempfile.TemporaryDirectory(prefix="scratch-", dir=out)
    except OSError as error:
        parser.error(f"cannot write to the directory {out}: {error.strerror}")
    settings = {"rounds": rounds, "filter": given.filter}
    with files as scratch:
        for turn in range(rounds):
            for at, pair in enumerate(pairs):
                if sys.stderr.isatty():
                    print(f"\r\033[Kround {turn + 1} of {rounds}: {at + 1} of {len(pairs)}, {pair.name}", end="",
                          file=sys.stderr, flush=True)
                if not pair.error:
                    pair.measure(scratch, turned=turn % 2 == 1)
        if sys.stderr.isatty():
            print("\r\033[K", end="", file=sys.stderr, flush=True)

    print_table(pairs)
    here = machine()
    subtitle = (f"{datetime.date.today()}, {here['processors']} x {here['processor']}, Linux {here['kernel']}, "
                f"{rounds} round{'s' if rounds > 1 else ''}")
    problems += [f"{pair.name}: {pair.error}" for pair in pairs if pair.error]
    write_json(pairs, problems, os.path.join(out, "report.json"), settings)
    if given.part:
        print("\nshare: lockstep's rate divided by that of the limit, a bare program that does the same work.")
        print("Only rows in which each record is awaited have a latency. docs/benchmarks.md explains the names.")
    else:
        plot(pairs, out, subtitle)
    print(f"\n{subtitle}\nreport: {out}")
    for problem in problems:
        print("run.py: " + problem, file=sys.stderr)
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
