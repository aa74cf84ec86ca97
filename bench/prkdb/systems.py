"""The systems of compare.py on loopback. Each leader syncs a write to disk before it acknowledges it."""

import itertools
import json
import os
import signal
import socket
import subprocess
import time
from collections.abc import Callable
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

PORTS = itertools.count(21000, 10)


def until(condition: Callable[[], Any]) -> Any:
    deadline = time.monotonic() + 900
    while time.monotonic() < deadline:
        try:
            if result := condition():
                return result
        except (OSError, LookupError, subprocess.CalledProcessError):
            pass  # it is still starting
        time.sleep(0.05)
    raise TimeoutError("a system has not become ready")


def fetch(port: int, path: str, body: str | None = None) -> Any:
    with closing(HTTPConnection("127.0.0.1", port, timeout=10)) as connection:
        connection.request("POST" if body else "GET", path, body)
        return json.load(connection.getresponse())


class System:
    """A node's port is for clients; the next two are for its peers and its status."""

    protocol = ""
    elects = False
    stop_signal: signal.Signals = signal.SIGTERM
    user: str | None = None
    relay_offset = 0  # the nodes reach each other so many ports higher

    def __init__(self, programs: Path, root: Path) -> None:
        self.programs, self.root = programs, root
        self.ports = [next(PORTS) for _ in range(3 if self.elects else 2)]
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        self.unused_keys = itertools.count(1_000_000, 1_000_000)
        for port in self.ports:
            socket.create_server(("127.0.0.1", port)).close()  # fails rather than write to another server

    def command(self, port: int) -> list[str]:
        raise NotImplementedError

    def leads(self, port: int) -> bool:
        return port == self.ports[0]

    def open(self) -> None:
        for port in self.ports:
            self.start(port)

    def start(self, port: int) -> None:
        with open(self.root / "output", "ab") as output:
            self.processes[port] = subprocess.Popen(
                self.command(port), cwd=self.root, user=self.user, stdout=output, stderr=output
            )

    def stop(self, port: int) -> None:
        process = self.processes.pop(port)
        process.send_signal(self.stop_signal)
        try:
            process.wait(30 if len(self.processes) == len(self.ports) - 1 else 1)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()

    def close(self) -> None:
        for port in list(self.processes):
            if self.elects:
                self.processes[port].kill()  # a clean stop would wait to hand its leadership over
            self.stop(port)

    def client(self, action: str, *arguments: object) -> Any:
        command = [self.programs / "prkdb_load", action, self.protocol, *arguments]
        return json.loads(subprocess.check_output(list(map(str, command))))

    def mark(self, leader: int) -> int:
        self.client("put", leader, "--key", key := next(self.unused_keys))
        return key

    def wait_for(self, key: int, follower: int) -> None:
        self.client("find", follower, "--key", key)

    def settle(self) -> list[int]:
        """Waits until all nodes are in sync, and returns their ports, the leader's first."""
        leader = until(lambda: [port for port in self.ports if self.leads(port)][0])
        followers = [port for port in self.ports if port != leader]
        key = self.mark(leader)
        for each in followers:
            self.wait_for(key, each)
        return [leader, *followers]


class Prkdb(System):
    protocol = "prkdb"

    def role(self, port: int) -> str:
        return "leader" if self.leads(port) else f"follower --mode push --leader 127.0.0.1:{self.ports[0]}"

    def command(self, port: int) -> list[str]:
        flags = f"{self.role(port)} --id n{port} --listen 127.0.0.1:{port} --data-dir {port} --metrics {port + 2}"
        return [str(self.programs / "prkdb"), *flags.split()]


class PrkdbOnLoop(Prkdb):
    def command(self, port: int) -> list[str]:
        return [*super().command(port), "--sync-on", "loop"]


class PrkdbCluster(Prkdb):
    elects = True

    def role(self, port: int) -> str:
        return "member --peer " + ",".join(f"n{each}=127.0.0.1:{each}" for each in self.ports)

    def leads(self, port: int) -> bool:
        return bool(fetch(port + 2, "/status")["nodes"][0]["role"] == "leader")


class Redis(System):
    protocol = "redis"

    def command(self, port: int) -> list[str]:
        (self.root / str(port)).mkdir(exist_ok=True)
        follows = "" if self.leads(port) else f"--replicaof 127.0.0.1 {self.ports[0]}"
        return [
            *f"""redis-server --bind 127.0.0.1 --port {port} --dir {port} --appendonly yes --appendfsync always
                     --repl-backlog-size 256mb --repl-diskless-sync-delay 0 {follows} --save""".split(),
            "",
        ]


class Postgres(System):
    protocol = "postgres"
    stop_signal = signal.SIGINT
    user = "postgres" if os.getuid() == 0 else None

    def tool(self, name: str) -> str:
        return str(max(Path("/usr/lib/postgresql").glob(f"*/bin/{name}")))

    def run(self, name: str, *arguments: str) -> bytes:
        return subprocess.check_output(
            [self.tool(name), *arguments], cwd=self.root, user=self.user, stderr=subprocess.STDOUT
        )

    def sql(self, port: int, statement: str) -> None:
        until(lambda: self.run("psql", f"host=127.0.0.1 port={port} user=postgres", "-c", statement))

    def command(self, port: int) -> list[str]:
        return [
            self.tool("postgres"),
            *f"""-D {port} -h 127.0.0.1 -p {port} --unix_socket_directories=
                --wal_level=logical --shared_buffers=512MB --wal_retrieve_retry_interval=100ms""".split(),
        ]

    def open(self) -> None:
        self.root.chmod(0o1777)
        for port in self.ports:
            self.run("initdb", "--no-sync", "--username=postgres", str(port))
            self.start(port)
            self.sql(port, "CREATE TABLE kv (id bigint PRIMARY KEY, value text)")
        self.sql(self.ports[0], "CREATE PUBLICATION kv FOR TABLE kv")
        self.sql(
            self.ports[1],
            f"CREATE SUBSCRIPTION kv CONNECTION 'host=127.0.0.1 port={self.ports[0]} user=postgres'"
            " PUBLICATION kv WITH (copy_data = false)",
        )


class Etcd(System):
    protocol = "etcd"
    elects = True

    def command(self, port: int) -> list[str]:
        clients, peers = f"http://127.0.0.1:{port}", f"http://127.0.0.1:{port + 1}"
        known_as = {each: f"http://127.0.0.1:{each + 1 + self.relay_offset}" for each in self.ports}
        members = ",".join(f"{each}={url}" for each, url in known_as.items())
        return f"""etcd --name {port} --listen-client-urls {clients} --advertise-client-urls {clients}
                   --listen-peer-urls {peers} --initial-advertise-peer-urls {known_as[port]}
                   --initial-cluster {members}""".split()

    def leads(self, port: int) -> bool:
        status = fetch(port, "/v3/maintenance/status", "{}")
        return bool(status["leader"] == status["header"]["member_id"])


class Nats(System):
    protocol = "nats"
    elects = True

    def command(self, port: int) -> list[str]:
        routes = [f"nats://127.0.0.1:{each + 1}" for each in self.ports if each != port]
        (self.root / f"{port}.conf").write_text(
            json.dumps(
                {
                    "server_name": f"n{port}",
                    "listen": f"127.0.0.1:{port}",
                    "http": f"127.0.0.1:{port + 2}",
                    "jetstream": {"store_dir": f"./{port}", "sync_interval": "always"},
                    "cluster": {"name": "kv", "listen": f"127.0.0.1:{port + 1}", "routes": routes},
                },
                indent=1,
            )
        )
        return ["nats-server", "-c", f"{port}.conf"]

    def create_bucket(self) -> bool:
        bucket = json.dumps(
            {
                "name": "KV_kv",
                "subjects": ["$KV.kv.>"],
                "num_replicas": 3,
                "storage": "file",
                "max_msgs_per_subject": 1,
                "discard": "new",
                "allow_direct": True,
            }
        )
        with socket.create_connection(("127.0.0.1", self.ports[0]), timeout=2) as server:
            server.sendall(
                f"CONNECT {{}}\r\nSUB answer 1\r\nPUB $JS.API.STREAM.CREATE.KV_kv answer {len(bucket)}\r\n"
                f"{bucket}\r\n".encode()
            )
            return "error" not in next(json.loads(line) for line in server.makefile() if line.startswith("{"))

    def open(self) -> None:
        subprocess.check_output([*self.command(self.ports[0]), "-t"], cwd=self.root)  # 2.9 cannot sync each write
        super().open()
        until(self.create_bucket)

    def stream(self, port: int) -> Any:
        return fetch(port + 2, "/jsz?streams=true")["account_details"][0]["stream_detail"][0]

    def leads(self, port: int) -> bool:
        return bool(self.stream(port)["cluster"]["leader"] == f"n{port}")

    # Compares sequence numbers, because another replica answers the reads of a lagging one.
    def mark(self, leader: int) -> int:
        super().mark(leader)
        return int(self.stream(leader)["state"]["last_seq"])

    def wait_for(self, key: int, follower: int) -> None:
        until(lambda: self.stream(follower)["state"]["last_seq"] >= key)


ALL: dict[str, type[System]] = {
    "prkdb": Prkdb,
    "prkdb-loop": PrkdbOnLoop,
    "redis": Redis,
    "postgres": Postgres,
    "prkdb-cluster": PrkdbCluster,
    "etcd": Etcd,
    "nats": Nats,
}
