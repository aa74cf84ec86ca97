"""The generated parts of the pages: each name of a <!-- figure NAME --> marker, and its text."""

import math
import re
import statistics
import sys
from collections.abc import Iterable
from pathlib import Path

import manual_results as rows
from manual_results import ROOT, Ratio, Results

PAGES = ["README.md", "docs/benchmarks.md", "docs/groups.md", "docs/simulation.md"]
MARKED = re.compile(r"<!-- figure (\S+) -->.*?<!-- end -->", re.DOTALL)
QUIET = 0.1  # the share of the processors that other programs may use without a remark

PEERS = {  # lockstep's side, the other side, and the load
    "hashicorp": ("Raft block, three nodes", "hashicorp/raft with BoltDB", "64 clients"),
    "rocksdb": ("log", "RocksDB", "64 writers"),
    "leveldb": ("log", "LevelDB's log", "1 writer, no sync"),
}
HEADLINE_PEERS = [("raft_node", "etcd"), ("raft_node", "Aeron Cluster"), ("Raft block", "dragonboat")]
REMOTE_PEERS = [*HEADLINE_PEERS, ("empty service", "Aeron Cluster"), ("raft_node", "Raft block")]
IN_FLIGHT_HEADING = " | ".join(f"{each:,} in flight" for each in rows.IN_FLIGHT)
DATABASE_PEERS = [("prkdb-cluster", "nats"), ("prkdb", "redis")]


def number(value: float, digits: int = 3) -> str:
    """Rounds to significant digits."""
    if math.isnan(value):
        return "?"
    rounded = float(f"{value:.{digits}g}")
    decimals = max(digits - 1 - math.floor(math.log10(rounded)), 0) if rounded else 0
    return f"{rounded:,.{decimals}f}"


def times(ratio: Ratio) -> str:
    ends = "" if ratio.least >= ratio.greatest else f" ({number(ratio.least, 2)}–{number(ratio.greatest, 2)})"
    return number(ratio.middle, 2) + ends


def with_range(of: Results, name: str) -> str:
    samples = of.samples(name)
    return number(of.median(name)) + (f" ({number(min(samples))}–{number(max(samples))})" if len(samples) > 1 else "")


def table(heading: str, lines: Iterable[Iterable[object]]) -> str:
    body = "".join(f"| {' | '.join(map(str, cells))} |\n" for cells in lines)
    return f"\n| {heading} |\n{'|---' * (heading.count('|') + 1)}|\n{body}"


def setting(of: Results) -> str:
    """Describes the machine and the run, and each section that was measured in another way."""
    runs: dict[str, list[str]] = {}
    usual_rounds = statistics.mode(each.rounds for each in of.sections.values())
    dates = {each.date for each in of.sections.values()}
    for name, each in of.sections.items():
        rounds = usual_rounds if name in ("idle-groups", "instructions") else each.rounds  # these run once
        text = f"on {each.date}, " * (len(dates) > 1)
        text += f"in {rounds} round{'s' * (rounds != 1)} with `--seconds {each.seconds:g}`"
        if each.busy_before > QUIET:
            text += f", **while other programs used {100 * each.busy_before:.0f} % of the processors**"
        runs.setdefault(text, []).append(f"`{name}`")
    usual, *others = sorted(runs, key=lambda text: -len(runs[text]))
    day = f"on {min(dates)}, " * (len(dates) == 1)
    here = of.machine
    kind = "processors" if here["hypervisor"] == "unknown" else "virtual processors"
    return (
        f"\nMeasured {day}{usual}{''.join('; ' + ', '.join(runs[text]) + ' ' + text for text in others)}. "
        f"The machine has {here['processors']} {kind} ({here['processor']}), {here['system']}, {here['file system']} "
        f"and {here['compiler']}. The other systems are {', '.join(map(' '.join, of.versions.items()))}.\n"
    )


def against_peer(of: Results, name: str) -> Ratio:
    return of.ratio(f"peers/{name}/lockstep", f"peers/{name}/peer")


def against_remote(of: Results, ours: str, theirs: str, in_flight: int) -> Ratio:
    return of.ratio(f"remote/{ours}/{in_flight}", f"remote/{theirs}/{in_flight}")


def against_database(of: Results, ours: str, theirs: str) -> Ratio:
    return of.ratio(f"prkdb/{ours}/64 clients", f"prkdb/{theirs}/64 clients")


def against_limit(of: Results, name: str) -> Ratio:
    return of.ratio(f"{name}/lockstep", f"{name}/limit")


def peers(of: Results) -> str:
    lines = []
    for name, cells in PEERS.items():
        lines.append([*cells, number(of.median(f"peers/{name}/peer")), times(against_peer(of, name))])
    return table("lockstep | other system | load | other, a second | ratio", lines)


def headline(of: Results) -> str:
    lines = [
        [as_cell(ours), theirs, *(number(against_remote(of, ours, theirs, each).middle, 2) for each in rows.IN_FLIGHT)]
        for ours, theirs in HEADLINE_PEERS
    ]
    lines.append([*PEERS["rocksdb"][:2], "", number(against_peer(of, "rocksdb").middle, 2), ""])
    for ours, theirs in DATABASE_PEERS:
        ratios = (of.ratio(f"prkdb/{ours}/{load}", f"prkdb/{theirs}/{load}") for load in rows.DATABASE_LOADS)
        lines.append([rows.DATABASES[ours], rows.DATABASES[theirs], *(number(each.middle, 2) for each in ratios), ""])
    return table(f"lockstep | compared with | {IN_FLIGHT_HEADING}", lines)


def as_cell(system: str) -> str:
    return f"`{system}`" if "_" in system else system


def remote(of: Results) -> str:
    lines = [
        [as_cell(name), *(number(of.median(f"remote/{name}/{each}")) for each in rows.IN_FLIGHT)]
        for name in ("raft_node", "empty service", "Aeron Cluster", "etcd", "dragonboat")
    ]
    for ours, theirs in REMOTE_PEERS:
        ratios = (times(against_remote(of, ours, theirs, each)) for each in rows.IN_FLIGHT)
        lines.append([f"**{as_cell(ours)} : {theirs}**", *ratios])
    return table(f"writes a second | {IN_FLIGHT_HEADING}", lines)


def sustained_rates(of: Results, system: str) -> list[int]:
    return [each for each in rows.FIXED_RATES if of.median(f"latency/{system}/{each}/rate") >= 0.95 * each]


def workloads(of: Results) -> str:
    lines = []
    for name in of.rows_of("workloads"):
        sides = f"workloads/{name}/lockstep", f"workloads/{name}/peer"
        lines.append([name, *(number(of.median(each)) for each in sides), times(of.ratio(*sides))])
    return table("load | typed store, calls a second | etcd, calls a second | ratio", lines)


def device_writes(of: Results) -> str:
    lines = [
        [title, *(number(of.median(f"device/{logs}/{key}"), 2) for logs in ("growing", "recycled"))]
        for key, title in (("bytes", "bytes for each byte of a value and member"), ("requests", "requests a second"))
    ]
    return table("the disk writes | while the logs grow | once they reuse their segments", lines)


def distant(of: Results) -> str:
    def cells(load: str) -> list[str]:
        return [number(of.median(f"{load}/rate")), number(of.median(f"{load}/p50") / 1000)]

    lines = [
        [f"{each:,}", *cells(f"distant/raft_node/{each}"), *cells(f"distant/etcd/{each}")]
        for each in rows.DISTANT_IN_FLIGHT
    ]
    return table("in flight | `raft_node`: a second | p50 ms | etcd: a second | p50 ms", lines)


def instructions(of: Results) -> str:
    client, leader, follower = (of.median(f"instructions/{each}") for each in ("client", "leader", "follower"))
    parts = f"{number(client)} in the client, {number(leader)} in the leader and {number(follower)} in each follower"
    return f"{number(client + leader + 2 * follower)} user instructions: {parts}"


def limits(of: Results) -> str:
    def rate(name: str, side: str) -> str:
        value = of.median(f"{name}/{side}")
        return f"{number(value / 2**30)} GiB" if rows.LIMITS[name] == "B/s" else number(value)

    def against_direct(name: str) -> str:
        return times(of.ratio(f"{name}/lockstep", f"{name}/direct")) if name.startswith("durable/") else ""

    lines = [
        [f"`{name}`", rate(name, "lockstep"), rate(name, "limit"), times(against_limit(of, name)), against_direct(name)]
        for name in rows.LIMITS
    ]
    return table("name | lockstep, a second | limit, a second | ratio | to a direct limit", lines)


def uncached(of: Results) -> str:
    lines = [
        [title, *(number(of.median(f"{name}/{side}") / 2**20) for side in ("limit", "lockstep"))]
        for name, title in rows.UNCACHED.items()
    ]
    return table("MiB a second | from the page cache | from the disk", lines)


def group_rates(of: Results, block: str, counts: list[int]) -> str:
    def cells(load: str) -> list[str]:
        return [with_range(of, f"{load}/per_second"), *(number(of.median(f"{load}/{p}_us")) for p in ("p50", "p99"))]

    lines = []
    for clients in counts:
        off, on = f"{block}/off/{clients}", f"{block}/on/{clients}"
        share = of.ratio(f"{on}/per_second", f"{on}/limit_per_second").middle
        lines.append([f"{clients:,}", *cells(off), *cells(on), number(share, 2)])
    columns = "a second | p50 µs | p99 µs"
    return table(f"clients | sync off: {columns} | sync on: {columns} | of the sync limit", lines)


def failover(of: Results) -> str:
    lines = [
        [title, *(with_range(of, f"failover/{name}/{how}") for how in ("killed", "stopped"))]
        for name, title in (("raft", "`raft_node`"), ("sequencer", "sequencer"))
    ]
    return table("ms until the next write | leader killed | leader stopped", lines)


def live_files(of: Results) -> str:
    bulk = f"a file of {rows.LARGE_MEBIBYTES} MiB", "100 bytes changed in it", f"{rows.SMALL_FILES:,} files of 4 KiB"
    shown = {"an edit": "edit", "the worst edit": "edit", "the worst edit during a copy": "edit during a copy"}
    lines = []
    for title, row in (shown | {each: each for each in bulk}).items():
        names = [f"live/{system}/{row}" for system in rows.SYNCHRONIZERS]
        ours, *others = (max(of.samples(each)) if "worst" in title else of.median(each) for each in names)
        lines.append([title, number(ours), *(f"{number(each)} ({number(each / ours, 2)}×)" for each in others)])
    return table("ms | `live_node` | Syncthing | lsyncd with rsync", lines)


def databases(of: Results, names: list[str]) -> str:
    shown = {f"writes a second, {each}": each for each in rows.DATABASE_LOADS}
    shown |= {each: each for each in ("lag, p50, ms", "lag, p99, ms", "failover, ms")}
    lines = [[title, *(with_range(of, f"prkdb/{name}/{row}") for name in names)] for title, row in shown.items()]
    return table(" | ".join(["", *(rows.DATABASES[name] for name in names)]), lines)


def idle_groups(of: Results) -> str:
    lines = [
        ["processor time of the leaders' host", f"{number(of.median('idle/percent'), 2)} % of a core"],
        ["the same while one machine is down", f"{number(of.median('idle/percent, one down'), 2)} %"],
        ["anonymous resident memory", f"{number(of.median('idle/kib'), 2)} KiB for each group"],
        ["founding them, mostly in syncs", f"{number(of.median('idle/founding'), 2)} s"],
    ]
    return table("1,000 idle groups, each with one command | cost", lines)


def busy_groups(of: Results) -> str:
    lines = []
    for row in rows.BUSY_GROUPS:
        loads = [f"busy/{row}/{shape}" for shape in rows.GROUP_SHAPES]
        cells = [f"{number(of.median(f'{each}/rate'))} ({number(of.median(f'{each}/cores'), 2)})" for each in loads]
        lines.append([row, *cells, times(of.ratio(f"{loads[-1]}/rate", f"{loads[0]}/rate"))])
    return table(" | ".join(["clients, sync", "layout", *rows.GROUP_SHAPES, "ratio"]), lines)


def simulator(of: Results) -> str:
    keys = "seeds_per_minute", "events_per_second", "virtual_seconds_per_second"
    lines = [[f"`{name}`", *(number(of.median(f"sim/{name}/{key}"), 2) for key in keys)] for name in rows.SCENARIOS]
    return table("scenario | seeds a minute | events a second | virtual seconds a second", lines)


def parts(of: Results) -> dict[str, str]:
    """A part that begins with a line break is a block. The others stand within a line, but never at its start."""
    return {
        "setting": setting(of),
        "peers": peers(of),
        "remote": remote(of),
        "workloads": workloads(of),
        "device-writes": device_writes(of),
        "distant": distant(of),
        "instructions": instructions(of),
        "limits": limits(of),
        "uncached": uncached(of),
        "raft": group_rates(of, "raft", rows.IN_FLIGHT),
        "sequencer": group_rates(of, "sequencer", rows.SEQUENCER_CLIENTS),
        "failover": failover(of),
        "live-files": live_files(of),
        "prkdb-follower": databases(of, ["prkdb", "redis", "postgres"]),
        "prkdb-quorum": databases(of, ["prkdb-cluster", "etcd", "nats"]),
        "idle-groups": idle_groups(of),
        "busy-groups": busy_groups(of),
        "simulator": simulator(of),
        # The README's headline figures.
        "headline": headline(of),
        "processors": of.machine["processors"],
    }


def rendered(of: Results) -> dict[Path, str]:
    """Returns each page as it should be."""
    known, pages = parts(of), {}
    for page in PAGES:
        text = (ROOT / page).read_text()
        names = MARKED.findall(text)
        if len(names) != text.count("<!-- figure "):
            sys.exit(f"manual.py: in {page}, a <!-- figure NAME --> lacks its <!-- end -->")
        if unknown := set(names) - set(known):
            sys.exit(f"manual.py: {page} asks for the figure {min(unknown)}, which manual_pages.py does not define")
        pages[ROOT / page] = MARKED.sub(lambda found: f"<!-- figure {found[1]} -->{known[found[1]]}<!-- end -->", text)
    return pages
