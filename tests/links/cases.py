"""The cases of run.py. Each gets fresh machines, and notes its figures with their limits."""

import filecmp
import json
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from network import FAR, NEAR, SERVERS, Link, host
from systems import KIB, MIB, PEERS, CityHall, Etcd, Failure, PrkDB, Process, Raft, Site
from systems import end, megabytes_of, random_file, seconds_of, until

BYTES_PER_BYTE = 1.15  # 1.1, and the headers of IP and TCP
START_SECONDS = 0.3  # of a client program


@dataclass
class Trial:
    site: Site
    etcd: Path | None
    released: Path | None
    notes: list[str] = field(default_factory=list)
    has_failed: bool = False

    def at_most(self, what: str, value: float, limit: float) -> None:
        self.notes.append(f"{what} {value:.3g}" + (f" ABOVE {limit:.3g}" if value > limit else ""))
        self.has_failed |= value > limit

    def like_tcp(self, seconds: float, to: int, size: int, link: Link, factor: float = 2) -> None:
        plain = self.site.plain_tcp(1, to, size)
        self.at_most("seconds", seconds, factor * plain + 6 * link.round_trip + START_SECONDS)
        self.notes.append(f"plain TCP {plain:.3g}")


def burst_of(count: int, size: int) -> str:
    """bench first writes all its keys at once. It then reads one, and removes them."""
    one_read = "--reads 100 --rate 1 --duration 1ms"
    return f"--timeout 60s bench --clients {count} --keys {count} --value-size {size} {one_read}"


def writes(link: Link, count: int, size: int, trial: Trial) -> None:
    site = trial.site
    site.shape(SERVERS, link)
    group = Raft(site)
    request = f"put large --file {random_file(size)}" if count == 1 else burst_of(count, size)
    before = {node: site.bytes_to(node) for node in SERVERS}
    seconds = seconds_of(lambda: site.run(NEAR, f"{group.at_leader} {request}"))
    received = max(site.bytes_to(node) - before[node] for node in SERVERS)
    trial.at_most("elections", group.elections(), 0)
    trial.at_most("bytes per byte", received / (count * size), BYTES_PER_BYTE)
    for process in group.processes.values():
        end(process)
    trial.like_tcp(seconds, 2, count * size, link)
    if trial.etcd and not site.encrypts:
        trial.notes.append("etcd " + Etcd(site, trial.etcd).burst(count, size))


def shards(link: Link, count: int, size: int, trial: Trial) -> None:
    site, program = trial.site, f"sharded_kv --machines {PEERS}"
    site.shape(SERVERS, link)
    for node in SERVERS:
        site.start(node, f"{program} node --id {node} --shards 4 --threads 2")

    def leaders() -> list[tuple[int, int]]:
        return [site.leader_of(f"--cluster 'sharded_kv in 4 shards' --group {shard}") for shard in range(4)]

    until("the leaders are spread", lambda: [node for node, _ in leaders()] == [1, 2, 3, 1])
    before = leaders()
    seconds = seconds_of(lambda: site.run(NEAR, f"{program} {burst_of(count, size)}"))
    until("all members are ready", leaders)
    trial.at_most("groups with elections", sum(a != b for a, b in zip(before, leaders())), 0)
    trial.like_tcp(seconds, 2, count * size, link)


def start_live_files(site: Site) -> Callable[[], tuple[int, int]]:
    leader = partial(site.leader_of, "--cluster live_files")
    for node in SERVERS:
        site.start(node, f"live_node --id {node} --listen {host(node)}:7101 --peer {PEERS} --folder files{node}")
    until("all nodes are ready", lambda: leader()[0])
    return leader


def save_files(author: int, count: int, size: int) -> float:
    """Returns the seconds until all nodes have them."""
    for name in range(count):
        Path(random_file(size)).rename(f"files{author}/{name}")
    copies = [Path(f"files{node}/{name}") for node in SERVERS for name in range(count)]
    return seconds_of(lambda: until("all have the files", lambda: all(map(Path.exists, copies))))


def files(link: Link, count: int, size: int, trial: Trial) -> None:
    site = trial.site
    site.shape(SERVERS, link)
    leader = start_live_files(site)
    author, term = leader()
    before = site.bytes_from(author)
    seconds = save_files(author, count, size)
    sent = site.bytes_from(author) - before
    trial.at_most("bytes per byte", sent / (2 * count * size), BYTES_PER_BYTE)
    until("all nodes are ready", leader)
    trial.at_most("elections", leader()[1] - term, 0)
    trial.like_tcp(seconds, 2, count * size, link)


def copy_files(count: int, size: int, trial: Trial) -> None:
    site, link, ctl = trial.site, Link(100, 150), f"live_ctl --endpoints {host(1)}:7101"
    start_live_files(site)
    save_files(1, count, size)
    index = json.loads(site.run(NEAR, f"{ctl} status -o json"))[0]["applied"]
    site.shape([FAR], link)
    seconds = seconds_of(lambda: site.run(FAR, f"{ctl} restore --at {index} --to copy"))
    site.run(NEAR, "diff -r files1 copy")
    trial.like_tcp(seconds, FAR, count * size, link)


def slow_shard_reader(trial: Trial) -> None:
    """Small answers come first, so the server does not expect the large ones."""
    site, program = trial.site, f"sharded_kv --machines {PEERS} --timeout 60s"
    site.shape(SERVERS, Link(1000, 100))
    server, *_ = [site.start(node, f"{program} node --id {node} --shards 1 --threads 2") for node in SERVERS]
    until("machine 1 leads", lambda: site.leader_of("--cluster 'sharded_kv in 1 shards' --group 0")[0] == 1)
    until("the shard takes writes", lambda: site.run(NEAR, f"{program} put first 1"))
    idle = megabytes_of(server, "VmHWM")
    site.shape([FAR], Link(20, 20))
    site.start(FAR, f"{program} bench --clients 256 --keys 1 --value-size 1MiB --reads 100")
    until("eight answers have arrived", lambda: site.bytes_to(FAR) > 8 * MIB)
    trial.at_most("MB more memory", megabytes_of(server, "VmHWM") - idle, 40)


def slow_answer(trial: Trial) -> None:
    site, link, size = trial.site, Link(8, 20), 3 * MIB
    group, value = Raft(site), random_file(size)
    site.run(NEAR, f"{group.CLIENT} put large --file {value}")
    site.shape([FAR], link)
    seconds = seconds_of(lambda: site.run(FAR, f"{group.CLIENT} get large --file answer"))
    if not filecmp.cmp(value, "answer", shallow=False):
        raise Failure("the answer differs from the value")
    trial.at_most("bytes per byte", site.bytes_to(FAR) / size, BYTES_PER_BYTE)
    trial.like_tcp(seconds, FAR, size, link)


def through_follower(trial: Trial) -> None:
    """The value crosses a slow link to the leader, and again on its way back."""
    site, link, size = trial.site, Link(4, 20), 1280 * KIB
    site.shape(SERVERS, link)
    group = Raft(site)
    follower, before = group.leader % len(SERVERS) + 1, site.bytes_to(group.leader)
    site.run(NEAR, f"raft_ctl --endpoints {host(follower)}:7101 put large --file {random_file(size)}")
    trial.at_most("bytes per byte", (site.bytes_to(group.leader) - before) / size, BYTES_PER_BYTE)
    trial.at_most("elections", group.elections(), 0)


def overload(times: float, trial: Trial) -> None:
    site, link, size = trial.site, Link(8, 20), 64 * KIB
    site.shape(SERVERS, link)
    group, capacity = Raft(site), 1 / link.seconds_for(size)
    load = f"--rate {round(times * capacity)} --clients 512 --keys 1 --value-size {size} --reads 0 --duration 12s"
    result = json.loads(site.run(NEAR, f"{group.at_leader} --timeout 2s -o json bench {load}", codes=(0, 3, 4)))
    unknown = sum(each["count"] for each in result["error_kinds"] if each["exit_code"] == 4)
    trial.at_most("% of the link unused", 100 - 100 * result["ops_per_second"] / capacity, 10)
    trial.at_most("% unknown", 100 * unknown / (result["operations"] + result["errors"]), 1)
    trial.at_most("seconds of the next write", seconds_of(lambda: site.run(NEAR, f"{group.CLIENT} put next 1")), 2)
    trial.at_most("elections", group.elections(), 0)


def released_client(trial: Trial) -> None:
    """It repeats each call after 2 s."""
    if not trial.released or not (trial.released / "raft_ctl").exists():
        raise Failure("--released must name a folder with raft_ctl")
    site = trial.site
    site.shape(SERVERS, Link(8, 20))
    group = Raft(site)
    old = site.start(FAR, f"{group.at_leader} {burst_of(64, 64 * KIB)}", trial.released)
    waits: list[float] = []

    def has_ended() -> bool:
        waits.append(seconds_of(lambda: site.start(NEAR, f"{group.CLIENT} put small 1").wait()))
        return old.poll() is not None

    trial.at_most("seconds", seconds_of(lambda: until("the burst ends", has_ended, 30)), 15)
    trial.at_most("exit code", abs(old.returncode), 0)
    trial.at_most("longest write of another client", max(waits), 2)
    trial.at_most("elections", group.elections(), 0)


def slow_reader(trial: Trial) -> None:
    site = trial.site
    leader = CityHall(site).processes[1]
    idle = megabytes_of(leader, "VmHWM")
    site.shape([FAR], Link(20, 20))
    site.start(FAR, f"{CityHall.CLIENT} --timeout 60s bench --clients 256 --keys 1 --value-size 2MiB --reads 100")
    until("four answers have arrived", lambda: site.bytes_to(FAR) > 8 * MIB)
    trial.at_most("MB more memory", megabytes_of(leader, "VmHWM") - idle, 40)


def backup(trial: Trial) -> None:
    site, link = trial.site, Link(200, 100)
    group = Raft(site)
    for key in range(12):
        site.run(NEAR, f"{group.CLIENT} put {key} --file {random_file(2 * MIB)}")
    site.shape([FAR], link)
    line = f"lockstep-ctl --cluster raft_replication --endpoints {host(group.leader)}:7101 backup copy"
    trial.like_tcp(seconds_of(lambda: site.run(FAR, line)), FAR, 24 * MIB, link, factor=1.3)


def backup_with_cuts(trial: Trial) -> None:
    site, count = trial.site, 8
    group = Raft(site)
    for key in range(count):
        site.run(NEAR, f"{group.CLIENT} put {key} --file {random_file(MIB)}")
    site.shape([FAR], Link(16, 20))
    copying = site.start(FAR, f"lockstep-ctl --cluster raft_replication --endpoints {host(2)}:7101 backup copy")
    for received in 3 * MIB, 6 * MIB:
        until("the backup flows", lambda: site.bytes_to(FAR) > received)
        site.cut(FAR)
    trial.at_most("exit code", abs(copying.wait(60)), 0)
    trial.at_most("bytes per byte", site.bytes_to(FAR) / (count * MIB), 1.3)


def snapshot_with_cuts(trial: Trial) -> None:
    site, count = trial.site, 8
    store = CityHall(site, f"--snapshot-every {count + 1} --retain-bytes 1 --log-segment-bytes 1MiB")
    first_segment = min(Path("CityHall1").rglob("*.seg"))
    for key in range(count):
        site.run(NEAR, f"{store.CLIENT} put {key} --file {random_file(MIB)}")
    site.run(NEAR, f"{store.CLIENT} put last 1")
    until("the leader has compacted its log", lambda: not first_segment.exists())
    site.shape([2], Link(16, 20))
    store.start(2)
    for received in 3 * MIB, 6 * MIB:
        until("the snapshot flows", lambda: site.bytes_to(2) > received)
        site.cut(2)
    until("the replica has caught up", lambda: site.run(NEAR, f"{store.AT_REPLICA} get last"))
    trial.at_most("bytes per byte", site.bytes_to(2) / (count * MIB), 1.3)  # a cut loses what is under way


def records(mode: str, over_http: bool, count: int, size: int, trial: Trial) -> None:
    """With default options, although it takes longer than each of their times."""
    site, link = trial.site, Link(1, 300)
    site.shape(SERVERS, link)
    database, file = PrkDB(site, mode), PrkDB.record_file(size)

    def write() -> None:
        if over_http:
            database.put_over_http(count, file)
        elif count == 1:
            database.at(database.leader, f"put order 1 --file {file}")
        else:
            database.at(database.leader, burst_of(count, size).removeprefix("--timeout 60s"))
        database.at(database.leader, "put order last {}")
        until("all nodes have it", lambda: all(database.at(node, "get order last") for node in SERVERS))

    trial.at_most("seconds", seconds_of(write), 2 * link.seconds_for(count * size * 3 // 4))


def start_chat(site: Site, flags: str = "", **times: int) -> dict[int, Process]:
    """Machine 3 leads."""
    seeds, nodes = {node: f"{host(node)}:5001" for node in SERVERS}, {}
    for node in reversed(SERVERS):
        settings = dict(node_id=node, host=host(node), port=5001, seed_nodes=seeds, log_dir=f"chat{node}")
        Path(f"{node}.yml").write_text(json.dumps({**settings, **times}))
        nodes[node] = site.start(node, f"chat_node --config {node}.yml {flags}")
    until("the chat takes messages", lambda: site.run(NEAR, f"chat_load --nodes {','.join(seeds.values())} --count 3"))
    return nodes


def sequencer(link: Link, kills_leader: bool, trial: Trial) -> None:
    """The chat with a majority and the library's timeouts, which are shorter than its own."""
    site = trial.site
    site.shape(SERVERS, link)
    nodes = start_chat(site, "--majority-gate --quorum-acks", heartbeat_interval_ms=100, leader_timeout_ms=1000)

    def epochs() -> int:
        return sum(each.read_text().count("Becoming coordinator") for each in Path().glob("chat_node-*.log"))

    before = epochs()
    load = site.start(NEAR, f"chat_load --nodes {host(1)}:5001,{host(2)}:5001 --count 96 --size 16000 --clients 2")
    if kills_leader:
        until("the burst flows", lambda: site.bytes_from(3) > MIB)
        end(nodes[3])
    trial.at_most("exit code", abs(load.wait(90)), 0)
    trial.at_most("elections", epochs() - before, int(kills_leader))


def chat(trial: Trial) -> None:
    site, count, size = trial.site, 96, 16_000
    start_chat(site)
    site.shape([FAR], Link(2, 20))
    site.run(FAR, f"chat_load --nodes {host(3)}:5001 --count {count} --size {size} --clients 2")
    # The client also acknowledges the messages that it reads.
    trial.at_most("bytes per byte", site.bytes_from(FAR) / (count * size), BYTES_PER_BYTE + 0.1)


CASES: dict[str, Callable[[Trial], None]] = {
    "value_4mbit": partial(writes, Link(4, 20), 1, MIB),
    "value_16mbit": partial(writes, Link(16, 20), 1, 3 * MIB),
    "value_150ms": partial(writes, Link(100, 150), 1, 2 * MIB),
    "value_300ms": partial(writes, Link(100, 300), 1, 512 * KIB),
    "burst_8mbit": partial(writes, Link(8, 20), 64, 64 * KIB),
    "burst_100mbit": partial(writes, Link(100, 20), 200, 256 * KIB),
    "shards_4mbit": partial(shards, Link(4, 20), 2, MIB),
    "shards_300ms": partial(shards, Link(100, 300), 64, 256 * KIB),
    "files_1mbit": partial(files, Link(1, 300), 1, 2 * MIB),
    "small_files_1mbit": partial(files, Link(1, 300), 16, 100_000),
    "files_4mbit": partial(files, Link(4, 20), 1, 2 * MIB),
    "files_300ms": partial(files, Link(100, 300), 1, 24 * MIB),
    "copy_file": partial(copy_files, 1, 24 * MIB),
    "copy_files": partial(copy_files, 200, 50_000),
    "overload_1.3": partial(overload, 1.3),
    "overload_10": partial(overload, 10),
    "slow_answer": slow_answer,
    "through_follower": through_follower,
    "released_client": released_client,
    "slow_reader": slow_reader,
    "slow_shard_reader": slow_shard_reader,
    "backup": backup,
    "backup_with_cuts": backup_with_cuts,
    "snapshot_with_cuts": snapshot_with_cuts,
    "prkdb_value": partial(records, "pull", False, 1, 4 * MIB),
    "prkdb_http_burst": partial(records, "push", True, 48, 64 * KIB),
    "prkdb_cluster": partial(records, "cluster", False, 48, 64 * KIB),
    "prkdb_regions": partial(records, "regions", True, 1, 3 * MIB),
    "chat": chat,
    "sequencer_300ms": partial(sequencer, Link(1, 300), False),
    "sequencer_failover": partial(sequencer, Link(1, 100), True),
}
