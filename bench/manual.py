#!/usr/bin/env python3
"""Measures the manual's figures, saves them in bench/results.json, and renders the pages and the plot from that file.

A page marks each generated part as <!-- figure NAME -->...<!-- end -->; manual_pages.py defines the names.

Each round measures every section, and the file is saved after each. A section that fails keeps its earlier rounds, and
the others go on. SIGINT and SIGTERM end the run, and render what it has. The data goes to TMPDIR, which should be on a
disk. The exit code is 1 if a section has failed, a figure is missing, or --check finds a difference.
"""

import argparse
import datetime
import os
import signal
import sys
import time
import traceback
from pathlib import Path

import manual_latency_plot
import manual_pages
import manual_plot
from manual_results import PATH, ROOT, Results, Section

HANG_SECONDS = 900  # for one round of one section, times --seconds if that is above 1


class Hang(Exception):
    """Not a TimeoutError, which the scripts take for a server that is still starting."""


def raise_hang(*_: object) -> None:
    raise Hang("the round takes too long")


def say(text: str) -> None:
    print(f"manual.py: {text}", file=sys.stderr, flush=True)


def measure(given: argparse.Namespace) -> bool:
    """Returns whether every round of every section has succeeded."""
    import manual_measure as lab  # here, so that --check does not load the other scripts

    programs, peers = given.programs.resolve(), given.peers.resolve()
    os.environ["PATH"] = f"{peers}{os.pathsep}{os.environ['PATH']}"
    if unknown := set(given.only) - set(lab.SECTIONS):
        sys.exit(f"manual.py: --only: there is no section {min(unknown)}, only {', '.join(lab.SECTIONS)}")
    chosen = {name: each for name, each in lab.SECTIONS.items() if not given.only or name in given.only}
    if absent := sorted({program for each in chosen.values() for program in lab.missing_programs(each, programs)}):
        sys.exit(f"manual.py: not found: {', '.join(absent)}; build or install them, or choose sections with --only")
    machine = lab.describe_machine(programs)
    results = Results.load() if given.only and PATH.exists() else Results(machine)
    if results.machine != machine:
        sys.exit(f"manual.py: the other sections come from another machine ({results.machine}); run without --only")
    results.versions.update({name: each for name, each in lab.other_versions().items() if each != "unknown"})

    busy, failed, began = lab.busy_share(), [], time.monotonic()
    if busy > manual_pages.QUIET:
        say(f"other programs use {busy:.0%} of the processors; the pages will say so")
    signal.signal(signal.SIGALRM, raise_hang)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    measured = {name: Section(str(datetime.date.today()), given.seconds, busy) for name in chosen}
    for number in range(given.rounds):
        for name, section in chosen.items():
            if number > 0 and not section.repeats:
                continue
            before = time.monotonic()
            signal.alarm(round(HANG_SECONDS * max(given.seconds, 1)))
            try:
                samples = list(section.measure(lab.Round(programs, peers, given.seconds, number)))
            except KeyboardInterrupt:
                say(f"interrupted in round {number + 1} of {name}")
                return False
            except (Exception, SystemExit):  # some of the scripts report a failure by sys.exit()
                traceback.print_exc()
                failed.append(name)
                say(f"round {number + 1} of {name} has failed")
                continue
            finally:
                signal.alarm(0)
            for figure, value in samples:
                measured[name].samples.setdefault(figure, []).append(float(f"{value:.4g}"))
            measured[name].rounds += 1
            results.sections[name] = measured[name]
            results.save()
            now = time.monotonic()
            say(f"round {number + 1} of {name}: {now - before:.0f} s; {now - began:.0f} s in all")
    if failed:
        say(f"to repeat the sections that have failed, add: --only {' '.join(dict.fromkeys(failed))}")
    return not failed


def render(only_checks: bool) -> bool:
    """Returns whether the pages show all figures of the saved results."""
    results = Results.load()
    stale = {path: text for path, text in manual_pages.rendered(results).items() if text != path.read_text()}
    faults = []
    if results.missing:
        faults.append(f"{PATH.name} lacks {len(results.missing)} figures, such as {min(results.missing)}")
    if only_checks:
        plots = [each for each in (manual_plot.PATH, manual_latency_plot.PATH) if not manual_plot.shows(each, results)]
        for path in [*stale, *plots]:
            faults.append(f"{path.relative_to(ROOT)} differs from {PATH.name}; run bench/manual.py --render")
    else:
        for path, text in stale.items():
            path.write_text(text)
        try:
            manual_plot.draw(results)
            manual_latency_plot.draw(results)
        except ImportError:
            faults.append("no plot: install python3-matplotlib, and run bench/manual.py --render")
    for each in faults:
        say(each)
    return not faults


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("programs", type=Path, nargs="?", help="the folder with lockstep's programs and benchmarks")
    parser.add_argument("peers", type=Path, nargs="?", help="the folder with the programs built from peers/go/")
    parser.add_argument("--only", nargs="+", default=[], metavar="SECTION", help="measure these, and keep the others")
    parser.add_argument("--rounds", type=int, default=3, choices=range(1, 100), metavar="N", help="default: 3")
    parser.add_argument("--seconds", type=float, default=1, help="least duration of each load; default: 1")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--render", action="store_true", help="render the saved results, and measure nothing")
    mode.add_argument("--check", action="store_true", help="fail if a page or the plot differs from the saved results")
    given = parser.parse_args()
    measures = not (given.render or given.check)
    if measures and not given.peers:
        parser.error("give the two folders, or --render or --check")
    if not given.seconds > 0:
        parser.error("--seconds must be above 0")
    complete = measure(given) if measures else True
    if not PATH.exists():
        sys.exit(f"manual.py: there are no results in {PATH}")
    return 0 if render(given.check) and complete else 1


if __name__ == "__main__":
    sys.exit(main())
