"""A service_program under each engine: its flags, probes and operators, and its records in lockstep-log."""

import http.client
import json
import socket
import struct
import time
from collections import defaultdict
from contextlib import closing
from typing import Any

from group import GroupCase, main, until

from harness import HOST, PORTS
from lockstep import wire
from lockstep.connection import Connection, Failure

REFUSED = "is not an operator of this group, and may not "


class Program(GroupCase):
    def setUp(self) -> None:
        super().setUp()
        self.http: dict[int, int] = defaultdict(lambda: int(next(PORTS)))

    def start(self, node: int, release: str = "raft", *flags: str) -> None:
        self.environment["LOCKSTEP_PEERS"] = ",".join(f"{id}={each}" for id, each in enumerate(self.addresses, 1))
        words = f"program {release} member {node} --data-dir data{node} --http {HOST}:{self.http[node]}".split()
        self.members[node] = self.spawn(f"node-{node}", "sample_service", *words, *flags, *self.tls_flags(f"node-{node}"))

    def fetch(self, node: int, path: str) -> tuple[int, str]:
        with closing(http.client.HTTPConnection(HOST, self.http[node], timeout=60)) as connection:
            try:
                connection.request("GET", path)
            except ConnectionError:
                return 0, ""
            answer = connection.getresponse()
            return answer.status, answer.read().decode()

    def await_ready(self) -> None:
        until(lambda: all(self.fetch(node, "/readyz") == (200, "ready\n") for node in self.members))

    def events(self) -> str:
        return "".join(each.read_text() for each in self.root.glob("node-*.log"))

    def expect_failure(self, text: str, *command: str) -> None:
        done = self.attempt(*command)
        self.assertNotEqual(done.returncode, 0)
        self.assertIn(text, done.stderr)

    def test_an_operator_adds_a_member_that_joins(self) -> None:
        self.environment["LOCKSTEP_OPERATORS"] = "bob,ann"
        self.found(1, "raft", tls=True)
        self.await_ready()
        self.addresses.append(f"{HOST}:{next(PORTS)}")
        self.start(2, "raft", "--join")
        until(lambda: self.fetch(2, "/metrics")[0] == 200)
        self.assertEqual([self.fetch(2, path)[0] for path in ("/healthz", "/readyz", "/")], [200, 503, 404])
        self.output(*self.ctl_command("add", "2", self.addresses[1]))
        self.await_ready()
        self.output(*self.ctl_command("backup", "saved"))
        self.assertRegex(self.events(), r"'ann' at \S+ asks to make node 2 a learner at ")
        self.assertRegex(self.events(), r"'ann' at \S+ asks to take a backup")
        self.assertNotIn("no operators are named", self.events())

    def test_a_client_is_no_operator(self) -> None:
        self.found(3, "raft", tls=True)
        self.await_ready()
        other = str(self.leader() % 3 + 1)
        for words in ("remove", other), ("transfer", other), ("backup", "saved"):
            self.expect_failure(REFUSED, *self.ctl_command(*words))
        self.assertRegex(self.events(), rf"'ann' at \S+ {REFUSED}remove node {other}")
        deadline = time.monotonic() + 60
        with closing(Connection(self.addresses[0], b"sample", self.tls("ann"), deadline)) as bare:
            self.assertRaisesRegex(Failure, REFUSED + "change", bare.call, 0x4C530008, struct.pack("<I", 4), deadline)
            bare.request(0x4C530009, struct.pack("<I", 100), deadline, credit=1 << 20)
            self.assertIn(f"{REFUSED}take a backup".encode(), bare.receive(deadline).payload)

    def test_a_member_without_names_warns_and_obeys(self) -> None:
        self.found(0, tls=True)
        self.addresses = [f"{HOST}:{next(PORTS)}"]
        super().start(1)
        self.leader()
        self.output(*self.ctl_command("backup", "saved"))
        self.assertIn("no operators are named", self.events())

    def test_without_tls_an_event_has_the_address(self) -> None:
        self.environment["LOCKSTEP_OPERATORS"] = "ann"
        self.found(1, "raft")
        self.await_ready()
        self.output(*self.ctl_command("backup", "saved"))
        self.assertRegex(self.events(), r"(?s)no effect without TLS.*sample 1: [\d.:]+ asks to take a backup")

    def test_wrong_flags_are_named(self) -> None:
        for words, text in {
            "raft": "a command is required",
            "raft member one": "must be a number",
            "raft member 2 --peer 1=unix:a": "node 2 is not a member",
            "raft member 1 --peer 1=unix:a,1=unix:b": "node 1 is listed twice",
            "raft member 1 --peer 1=unix:a --listen unix:missing/b": "missing/b",
            "shipping member 1 --peer 1=unix:a --join": "Raft",
        }.items():
            self.expect_failure(text, "sample_service", "program", *words.split())

    def records(self, log: str, *flags: str) -> list[Any]:
        lines = map(json.loads, self.output("lockstep-log", "dump", log, "-o", "json", *flags).splitlines())
        return [each["service"] for each in lines if each["kind"] in (0, 4)]

    def check_dump(self, log: str) -> None:
        client = self.client(tls=self.tls("ann"))

        def shows(amount: int, *flags: str) -> bool:
            found = [(each.get("request"), each.get("value")) for each in self.records(log, *flags)]
            return ("add", {"who": "ann", "amount": amount}) in found

        def is_compacted() -> bool:
            client.apply("add", who="x" * 40_000, amount=1)
            self.attempt(*self.ctl_command("snapshot"))
            return all(each["type"] != "upgrade" for each in self.records(log, "--typed"))

        until(lambda: self.events().count("has agreed on the types") == 3)
        client.apply("add", who="ann", amount=-5)
        until(lambda: shows(-5, "--typed"))
        self.assertIn('"request":"add"', self.output("lockstep-log", "dump", log, "--typed"))
        until(is_compacted)
        client.apply("add", who="ann", amount=7)
        until(lambda: shows(7, "--typed"))
        (self.root / "shape.txt").write_text(client.shape().replace("apply 0", "apply 9"))
        self.assertTrue(any("undecoded" in each for each in self.records(log, "--shape", "shape.txt")))

    def check_engine(self, engine: str, log: str, *member_purposes: bytes) -> None:
        self.found(3, engine, tls=True)
        self.await_ready()
        self.assertIn("lockstep_certificate_expiry_seconds", self.fetch(1, "/metrics")[1])
        self.check_dump(log)
        self.assertNotIn(REFUSED, self.events())
        context: Any = self.tls("ann")
        for purpose in member_purposes:
            with context.wrap_socket(socket.create_connection((HOST, int(self.addresses[0].split(":")[1])))) as over:
                over.sendall(wire.encode_hello(wire.Hello(wire.OFFER, b"sample", purpose)))
                until(lambda: f"{REFUSED}connect as a member, for '{purpose.decode()}'" in self.events())
        self.members[1].terminate()
        self.assertEqual(self.members[1].wait(60), 0)

    def check_repair_admits_only_members(self, engine: str, log: str) -> None:
        for node in 2, 3:
            self.kill(node)
        segment = max((self.root / log).glob("*.seg"))
        segment.write_bytes(segment.read_bytes().replace(b"ann", b"###"))
        self.start(1, engine)
        until(lambda: "must name node-N" in self.attempt(*self.ctl_command("members", at=self.addresses[0])).stderr)

    def test_raft(self) -> None:
        self.check_engine("raft", "data1/log")
        self.output("rm", "-r", "data1/log")
        self.start(1)
        self.await_ready()
        self.assertIn("the group refills this node", self.events())

    def test_sequencer(self) -> None:
        self.check_engine("sequencer", "data1/order/log", b"mesh", b"data", b"sequencer", b"checks", b"service")
        self.check_repair_admits_only_members("sequencer", "data1/order/log")

    def test_shipping(self) -> None:
        self.check_engine("shipping", "data1/log", b"follow", b"copies", b"shipping", b"checks", b"service")
        self.check_repair_admits_only_members("shipping", "data1/log")


if __name__ == "__main__":
    main()
