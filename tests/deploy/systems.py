"""How a client writes to each system and reads one node's copy."""

import json
from typing import Protocol

from container import Container
from waiting import wait_for


class System(Protocol):
    def write(self, at: Container, nodes: list[str], key: str) -> None:
        """Returns once the system has acknowledged `key`. `nodes` begins with the address of `at`."""

    def keys(self, at: Container, node: str) -> set[str]:
        """Returns the keys in the copy of the node in `at`, whose address is `node`."""


class CityHall:
    def write(self, at: Container, nodes: list[str], key: str) -> None:
        at.execute(["cityhall", "client", "--addr", nodes[0], "put", key, "value"])

    def keys(self, at: Container, node: str) -> set[str]:
        return set(at.execute(["cityhall", "client", "--addr", node, "scan"]).split())


class Chat:
    @staticmethod
    def _client(node: str) -> list[str]:
        host, port = node.split(":")
        return ["chat_client_tui", "--host", host, "--port", port]

    def write(self, at: Container, nodes: list[str], key: str) -> None:
        at.execute(self._client(nodes[0]), key + "\n")

    def keys(self, at: Container, node: str) -> set[str]:
        return set(at.execute([*self._client(node), "--history", "1000"]).split())


class Raft:
    def write(self, at: Container, nodes: list[str], key: str) -> None:
        at.execute(["raft_ctl", "--endpoints", nodes[0], "put", key, "value"])

    def keys(self, at: Container, node: str) -> set[str]:
        lines = at.execute(["raft_ctl", "--endpoints", node, "export", "--stale"]).splitlines()
        return {json.loads(each)["key"] for each in lines}


class PrkDB:
    def write(self, at: Container, nodes: list[str], key: str) -> None:
        at.execute(["prkdb", "put", "test", key, "{}", "--addr", ",".join(nodes)])

    def keys(self, at: Container, node: str) -> set[str]:
        lines = at.execute(["prkdb", "scan", "test", "--addr", node, "-o", "json"]).splitlines()
        return {json.loads(each)["key"] for each in lines}


class LiveFiles:
    def write(self, at: Container, nodes: list[str], key: str) -> None:
        """A file counts as acknowledged once it is in the history, which lists committed changes."""
        at.execute(["sh", "-ec", 'mkdir -p /data/files/keys; echo "$0" >"/data/files/keys/$0"', key])
        wait_for(f"{key} to be committed", lambda: key in at.execute(["live_ctl", "--endpoints", nodes[0], "history"]))

    def keys(self, at: Container, node: str) -> set[str]:
        return set(at.execute(["sh", "-c", "cat /data/files/keys/*"]).split())


SYSTEMS: dict[str, System] = {
    "cityhall": CityHall(), "chat": Chat(), "raft": Raft(), "prkdb": PrkDB(), "live": LiveFiles()}


class Ledger:
    """Remembers the acknowledged writes."""

    def __init__(self, system: str) -> None:
        self._system = SYSTEMS[system]
        self._acknowledged: set[str] = set()

    def write(self, at: Container, nodes: list[str]) -> None:
        key = f"key-{len(self._acknowledged):03}"

        def attempt() -> bool:
            self._system.write(at, nodes, key)
            return True

        wait_for(f"{at.spec.name} to accept {key}", attempt)
        self._acknowledged.add(key)

    def expect_all(self, at: Container, node: str) -> None:
        wait_for(f"{at.spec.name} to have all of {sorted(self._acknowledged)}",
                 lambda: self._acknowledged <= self._system.keys(at, node))
