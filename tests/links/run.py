#!/usr/bin/env python3
"""Runs the example programs over slow links and the kernel's TCP, beside etcd and curl. cases.py has the limits."""

import argparse
import fnmatch
import os
import shutil
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from cases import CASES, Trial
from network import is_isolated, isolated
from systems import Failure, Site

NAMES = [name + ending for name in CASES for ending in ("", "+tls")]


def folder(text: str) -> Path:
    return Path(text).resolve()


def passes(name: str, given: argparse.Namespace) -> bool:
    home = tempfile.mkdtemp(prefix="lockstep-links-")
    os.chdir(home)
    trial = Trial(Site(given.programs, encrypts=name.endswith("+tls")), given.etcd, given.released)
    try:
        CASES[name.removesuffix("+tls")](trial)
    except Failure as failure:
        trial.notes.append(str(failure))
        trial.has_failed = True
    if trial.has_failed:
        trial.notes.append(f"the logs are in {home}")
    else:
        shutil.rmtree(home, ignore_errors=True)
    print(f"{'FAIL' if trial.has_failed else 'ok':5}{name:23}{'; '.join(trial.notes)}")
    return not trial.has_failed


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, epilog=f"cases, each also as NAME+tls: {', '.join(CASES)}")
    parser.add_argument("programs", type=folder, help="the folder of the example programs")
    parser.add_argument("cases", nargs="*", default=["*"], help="names or patterns, such as 'value*'; default: all")
    parser.add_argument("--etcd", type=folder, help="the folder of etcd, whose times are then shown too")
    parser.add_argument("--released", type=folder, help="the folder of a raft_ctl that repeats its calls after 2 s")
    parser.add_argument("--jobs", type=int, default=2, help="cases at once (2)")
    parser.add_argument("--inside", help=argparse.SUPPRESS)
    given = parser.parse_intermixed_args()
    if is_isolated():
        return 0 if passes(given.inside, given) else 1
    chosen: list[str] = []
    for pattern in given.cases:
        if not (matches := fnmatch.filter(NAMES, pattern)):
            parser.error(f"no case matches {pattern}; --help lists them")
        chosen += matches
    with ThreadPoolExecutor(given.jobs) as pool:
        codes = list(pool.map(lambda name: subprocess.call(isolated(*sys.argv[1:], "--inside", name)), chosen))
    print(f"{codes.count(0)} of {len(codes)} cases passed")
    return 1 if any(codes) else 0


if __name__ == "__main__":
    sys.exit(main())
