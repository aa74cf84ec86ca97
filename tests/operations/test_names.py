"""The programs still offer the names of tests/released/names.txt. `--write` adds the new ones to that file."""

import atexit
import json
import re
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import log_calls
import page
from harness import Case, main, until
from systems import Chat, CityHall, Live, Prkdb, PrkdbCluster, Raft, Sharded, System

PINNED = page.SOURCE / "tests/released/names.txt"
WRITES = sys.argv[1:] == ["--write"]
PROGRAMS = """chat_client_tui chat_load chat_log chat_node cityhall live_ctl live_node lockstep-ctl lockstep-log prkdb
    raft_ctl raft_node sharded_kv""".split()
# The commands that print JSON, with places for the nodes' addresses.
QUERIES: dict[type[System], list[str]] = {
    CityHall: ["cityhall client --addr {node} -o json " + each for each in ("status", "get key", "put key 1", "scan")],
    Chat: [],
    Raft: [
        "raft_ctl --endpoints {nodes} -o json " + each
        for each in ("status", "members", "get key", "put other 1", "cas other 1 2", "keys", "del other")
    ]
    + ["lockstep-ctl --cluster raft_replication --endpoints {nodes} -o json " + each for each in ("status", "members")],
    Prkdb: [f"prkdb {each} --addr {{node}} -o json" for each in ("state", "health", "get order key")],
    PrkdbCluster: ["prkdb members --addr {nodes} -o json"],
    Live: [f"live_ctl --endpoints {{nodes}} {each} -o json" for each in ("status", "members", "history")],
    Sharded: ["sharded_kv --machines {peers} status -o json"],
}
offered: dict[str, set[str]] = {}


def pinned() -> dict[str, set[str]]:
    lines = (line.split(":", 1) for line in PINNED.read_text().splitlines() if not line.startswith("#"))
    return {place: set(names.split()) for place, names in lines}


def documents_in(text: str) -> Iterator[object]:
    while text := text.lstrip():
        value, end = json.JSONDecoder().raw_decode(text)
        yield value
        text = text[end:]


def keys_in(value: object, above: str = "") -> Iterator[str]:
    if isinstance(value, list):
        for each in value:
            yield from keys_in(each, above)
    elif isinstance(value, dict):
        for key, each in value.items():
            path = above + (key if re.fullmatch("[a-z_][a-z_0-9]*", key) else "*")  # an id or an address
            yield path
            yield from keys_in(each, path + ".")


def method_numbers(source: str) -> Iterator[str]:
    source = re.sub("//.*", "", source)
    for body in re.findall(r"enum (?:class )?\w*method : std::uint32_t \{(.*?)\}", source, re.S):
        number = -1
        for name, given in re.findall(r"(\w+)(?: = (\w+))?", body):
            number = int(given, 0) if given else number + 1
            yield f"{name}={number}"
    for name, given in re.findall(r"constexpr (?:std::uint32_t|rpc_\w*method<.*>) (\w+_method)(?: = |\{)(\d+)", source):
        yield f"{name}={given}"


class Names(Case):
    def expect(self, kind: str, look: Callable[[], dict[str, set[str]]]) -> None:
        """Looks until it has seen each pinned name, since some appear only after an election."""
        seen: dict[str, set[str]] = {}

        def missing() -> set[str]:
            wanted = {place: names for place, names in pinned().items() if place.startswith(f"{kind} ")}
            return {f"{place}: {name}" for place, names in wanted.items() for name in names - seen.get(place, set())}

        def has_all() -> bool:
            for place, names in look().items():
                seen.setdefault(f"{kind} {place}", set()).update(names)
            return not missing()

        try:
            until(has_all)
        finally:
            self.assertEqual(missing(), set())
        if WRITES:
            offered.update(seen)
        else:
            self.assertTrue(seen.keys() & pinned().keys(), "nothing is pinned")

    def flags_of(self, command: str) -> dict[str, set[str]]:
        text = self.output(*command.split(), "--help").partition("\nUsage:")[2]
        flags = re.findall(r"^  (-[-\w,]+)", text, re.M)
        found = {command: {*",".join(flags).split(","), *re.findall(r"Env:(\w+)", text)}}
        for each in re.findall(r"^  ([a-z][-\w]*)", text.partition("\nCommands:")[2].partition("\n\n")[0], re.M):
            inner = self.flags_of(f"{command} {each}")
            found |= {place: names - found[command] for place, names in inner.items()}
            found[command].add(each)
        return found

    def output_of(self, system: System) -> dict[str, set[str]]:
        found: dict[str, set[str]] = {"ready": set(), "/metrics": set(), "/status": set()}
        for node in system.running:
            printed = (self.root / f"{system.name}-{node}.out").read_text()
            found["ready"].update(re.findall(r"(\w+)=", re.findall("^ready:.*", printed, re.M)[0]))
            found["/metrics"].update(re.findall(r"^# TYPE (\w+)", system.fetch(node, "/metrics")[1], re.M))
            status, body = system.fetch(node, "/status")
            found["/status"].update(keys_in(json.loads(body)) if status == 200 else ())
        for query in QUERIES[type(system)]:
            printed = self.answer_to(query.format(node=system.address(1), nodes=system.nodes(), peers=system.peers()))
            name = re.sub(r" (--\S+|-o) \S+", "", query)
            found[name] = set(keys_in(list(documents_in(printed))))
        return found

    def answer_to(self, line: str) -> str:
        return until(lambda: done.stdout if (done := self.attempt(*line.split())).returncode == 0 else "")

    def test_commands_flags_and_variables(self) -> None:
        self.expect("flags", lambda: {at: names for each in PROGRAMS for at, names in self.flags_of(each).items()})

    def test_method_numbers(self) -> None:
        calls = Path("lockstep/service/group_calls.hpp")
        headers = [*log_calls.program_files(page.SOURCE, "*.hpp"), (calls, page.SOURCE / "include" / calls)]
        found: dict[str, set[str]] = {}
        for name, header in headers:
            owner = name.parts[1] if name.parts[0] == "kit" else name.parts[0]
            found.setdefault(owner, set()).update(method_numbers(header.read_text()))
        self.expect("methods", lambda: found)

    def test_ready_lines_metrics_and_json_keys(self) -> None:
        for kind in QUERIES:
            system = kind(self)
            system.start()
            system.put("key")
            system.expect("key")
            self.expect(kind.__name__, lambda: self.output_of(system))
            system.stop()


def write_offered() -> None:
    merged = pinned() | offered  # what is offered includes what was pinned
    heading = PINNED.read_text().partition("\n")[0]
    lines = [f"{place}: {' '.join(sorted(names))}" for place, names in sorted(merged.items()) if names]
    PINNED.write_text("\n".join([heading, *lines, ""]))


if __name__ == "__main__":
    if WRITES:
        del sys.argv[1:]
        atexit.register(write_offered)
    main()
