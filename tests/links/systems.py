"""The example programs, etcd and curl on the machines of a Network. Their files go to the working directory."""

import base64
import http.client
import json
import os
import shlex
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from network import NEAR, SERVERS, Network, host, on

KIB, MIB = 1 << 10, 1 << 20
ENDPOINTS = ",".join(f"{host(node)}:7101" for node in SERVERS)
PEERS = ",".join(f"{node}={host(node)}:7101" for node in SERVERS)
Process = subprocess.Popen[bytes]


class Failure(Exception):
    pass


def until(what: str, condition: Callable[[], object], seconds: float = 60) -> None:
    """A condition that raises Failure does not hold yet."""
    deadline, reason = time.monotonic() + seconds, ""
    while time.monotonic() < deadline:
        try:
            if condition():
                return
        except Failure as failure:
            reason = f" ({failure})"
        time.sleep(0.25)
    raise Failure(f"not within {seconds:.0f} s: {what}{reason}")


def seconds_of(work: Callable[[], object]) -> float:
    begin = time.monotonic()
    work()
    return time.monotonic() - begin


def random_file(size: int) -> str:
    Path(f"{size}.bytes").write_bytes(os.urandom(size))
    return f"{size}.bytes"


def megabytes_of(process: Process, field: str) -> float:
    """Reads a field of /proc/PID/status."""
    if process.poll() is not None:
        raise Failure(f"{process.args!r} has ended with {process.returncode}")
    words = Path(f"/proc/{process.pid}/status").read_text().split()
    return int(words[words.index(field + ":") + 1]) * KIB / 1e6


def end(process: Process) -> None:
    process.kill()
    process.wait()


class Site(Network):
    """Runs command lines, whose programs it looks for in `programs` first."""

    def __init__(self, programs: Path, encrypts: bool) -> None:
        super().__init__()
        self.programs, self.encrypts = programs, encrypts
        if encrypts:
            request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
            self.run(NEAR, f"{request} -subj /CN=authority -keyout ca.key -out ca.pem")
            request += " -CA ca.pem -CAkey ca.key"
            for name in map(self._holder, (*SERVERS, NEAR)):
                self.run(NEAR, f"{request} -subj /CN={name} -keyout {name}.key -out {name}.pem")

    def start(self, machine: int, line: str, programs: Path | None = None) -> Process:
        with open(f"{line.split()[0]}-{machine}.log", "ab") as log:
            command = self._command(machine, line, programs or self.programs)
            return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def run(self, machine: int, line: str, codes: tuple[int, ...] = (0,)) -> str:
        command = self._command(machine, line, self.programs)
        try:
            done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, timeout=90)
        except subprocess.TimeoutExpired:
            raise Failure(f"`{line}` does not end") from None
        if done.returncode not in codes or (done.returncode != 0 and not done.stdout):
            raise Failure(f"`{line}` ended with {done.returncode}: {done.stderr.decode(errors='replace').strip()}")
        return done.stdout.decode(errors="replace")

    def plain_tcp(self, source: int, to: int, size: int) -> float:
        """The seconds that curl needs for so many bytes."""
        python = Path(sys.executable)
        server = self.start(source, f"{python.name} -m http.server 8000", python.parent)
        url = f"http://{host(source)}:8000/{random_file(size)}"
        until("the HTTP server listens", lambda: self.run(NEAR, f"curl -fsS --head {url}"))
        seconds = float(self.run(to, f"curl -fsS -o /dev/null -w %{{time_total}} {url}"))
        end(server)
        return seconds

    def leader_of(self, group: str) -> tuple[int, int]:
        """Its id and term, if all members are ready. `group` has the flags that name it to lockstep-ctl."""
        told = json.loads(self.run(NEAR, f"lockstep-ctl {group} --endpoints {ENDPOINTS} -o json status"))
        return next(((each["id"], each["term"]) for each in told if each["role"] == "leader"), (0, 0))

    @staticmethod
    def _holder(machine: int) -> str:
        return f"node-{machine}" if machine in SERVERS else "client"

    def _command(self, machine: int, line: str, programs: Path) -> list[str]:
        name = self._holder(machine)
        tls = [f"LOCKSTEP_TLS_CERT={name}.pem", f"LOCKSTEP_TLS_KEY={name}.key", "LOCKSTEP_TLS_CA=ca.pem"]
        environment = [f"PATH={programs}:{os.environ['PATH']}", *(tls if self.encrypts else [])]
        return [*on(machine), "env", "-i", *environment, *shlex.split(line)]


class Raft:
    CLIENT = f"raft_ctl --endpoints {ENDPOINTS}"

    def __init__(self, site: Site, flags: str = "") -> None:
        self.site, self.flags = site, flags
        self.processes: dict[int, Process] = {}
        for node in SERVERS:
            self.start(node)
        until("all nodes are ready", lambda: all(each.get("ready") for each in self.statuses()))
        site.run(NEAR, f"{self.CLIENT} put first 1")
        first = self.statuses()[0]
        self.leader: int = first["leader"]
        self._term: int = first["term"]
        self.at_leader = f"raft_ctl --endpoints {host(self.leader)}:7101"

    def start(self, node: int) -> None:
        line = f"raft_node --id {node} --listen {host(node)}:7101 --peer {PEERS} --data-dir Raft{node} --no-shell"
        self.processes[node] = self.site.start(node, f"{line} {self.flags}")

    def statuses(self) -> list[Any]:
        return list(json.loads(self.site.run(NEAR, f"{self.CLIENT} -o json status", codes=(0, 1))))

    def elections(self) -> int:
        return max(int(each.get("term", 0)) for each in self.statuses()) - self._term


class CityHall:
    """Machine 1 leads. start(2) adds a replica."""

    CLIENT = f"cityhall client --addr {host(1)}:7878"
    AT_REPLICA = f"cityhall client --addr {host(2)}:7878"

    def __init__(self, site: Site, flags: str = "") -> None:
        self.site, self.flags = site, flags
        self.processes: dict[int, Process] = {}
        self.start(1)
        until("the leader takes writes", lambda: site.run(NEAR, f"{self.CLIENT} put first 1"))

    def start(self, node: int) -> None:
        role = "leader" if node == 1 else f"replica --leader {host(1)}:7879"
        line = f"cityhall {role} --host {host(node)} --port 7878 --data-dir CityHall{node} {self.flags}"
        self.processes[node] = self.site.start(node, line)


class PrkDB:
    """`mode` is cluster, regions, or how the followers of machine 1 fetch."""

    def __init__(self, site: Site, mode: str) -> None:
        self.site = site
        for node in SERVERS:
            if mode == "cluster":
                role = "member --peer " + ",".join(f"node-{each}={host(each)}:7101" for each in SERVERS)
            elif mode == "regions" and node != 3:
                role = f"leader --region other={host(3 - node)}:7101"
            else:
                fetches = "push" if mode == "regions" else mode
                role = "leader --min-followers 1" if node == 1 else f"follower --leader {host(1)}:7101 --mode {fetches}"
            ports = f"--listen {host(node)}:7101 --http {host(node)}:8090"
            site.start(node, f"prkdb {role} --id node-{node} {ports} --data-dir PrkDB{node} --insecure")
        until("all nodes are healthy", lambda: all(self.at(node, "health") for node in SERVERS))
        self.leader = site.leader_of("--cluster prkdb")[0] if mode == "cluster" else 1
        self.at(self.leader, "put order first {}")

    def at(self, node: int, request: str) -> str:
        return self.site.run(NEAR, f"prkdb {request} --addr {host(node)}:7101")

    def put_over_http(self, count: int, file: str) -> None:
        tls = "--insecure --cert client.pem --key client.key https" if self.site.encrypts else "http"
        url = f"{tls}://{host(self.leader)}:8090/collections/order/[1-{count}]"
        at_once = f"--parallel --parallel-immediate --parallel-max {count}"
        self.site.run(NEAR, f"curl -f --no-progress-meter --fail-early {at_once} -X PUT --data-binary @{file} {url}")

    @staticmethod
    def record_file(size: int) -> str:
        """It compresses to three quarters."""
        Path("record.json").write_text(json.dumps({"v": base64.b64encode(os.urandom(size)).decode()[: size - 9]}))
        return "record.json"


class Etcd:
    """Its default election timeout and heartbeat are those of raft_node."""

    def __init__(self, site: Site, programs: Path) -> None:
        peers = ",".join(f"{node}=http://{host(node)}:2380" for node in SERVERS)
        for node in SERVERS:
            url = f"http://{host(node)}"
            line = f"etcd --name {node} --initial-cluster {peers} --max-request-bytes {8 * MIB}"
            line += f" --listen-peer-urls {url}:2380 --initial-advertise-peer-urls {url}:2380"
            site.start(node, f"{line} --listen-client-urls {url}:2379 --advertise-client-urls {url}:2379", programs)
        until("etcd takes writes", lambda: all(self._put(node, 1) for node in SERVERS))

    def burst(self, count: int, size: int) -> str:
        statuses = {node: self._ask(node, "maintenance/status") for node in SERVERS}
        leader = next(node for node, each in statuses.items() if each.get("leader") == each["header"]["member_id"])
        begin = time.monotonic()
        with ThreadPoolExecutor(count) as pool:
            failed = count - sum(pool.map(self._put, [leader] * count, [size] * count))
        seconds = time.monotonic() - begin
        elections = int(self._ask(leader, "maintenance/status")["raftTerm"]) - int(statuses[leader]["raftTerm"])
        return f"{seconds:.2f} s, {failed} failed, {elections} elections"

    def _put(self, node: int, size: int) -> bool:
        key, value = (base64.b64encode(os.urandom(length)).decode() for length in (8, size))
        return "header" in self._ask(node, "kv/put", key=key, value=value)

    @staticmethod
    def _ask(node: int, method: str, **request: str) -> Any:
        connection = http.client.HTTPConnection(host(node), 2379, timeout=30)
        try:
            connection.request("POST", f"/v3/{method}", json.dumps(request))
            return json.load(connection.getresponse())
        except OSError:
            return {}
        finally:
            connection.close()
