"""What an operator changes in a service_program without a new build: its settings, its limits and its address."""

import json
import os
import re
import resource
import shutil
import time
from contextlib import ExitStack, closing

from group import SOURCE, GroupCase, main, until

from harness import HOST, PORTS
from lockstep import connection
from lockstep.connection import Connection

ENGINES = "raft", "sequencer", "shipping"
ANY_SHAPE = 0x4C530002
connection.SILENCE_SECONDS = 60  # a bare connection does not retry


class Settings(GroupCase):
    def setUp(self) -> None:
        super().setUp()
        self.launcher: list[str] = []

    def start(self, node: int, release: str = "raft", *flags: str) -> None:
        peers = ",".join(f"{id}={each}" for id, each in enumerate(self.addresses, 1))
        words = f"sample_service program {release} member {node} --peer {peers}".split()
        self.members[node] = self.spawn(f"node-{node}", *self.launcher, *words, *flags)

    def events(self) -> str:
        return "".join(each.read_text() for each in self.root.glob("node-*.log"))

    def failure_of(self, words: str) -> str:
        done = self.attempt("sample_service", "program", *words.split())
        self.assertEqual(done.returncode, 1, words)
        return str(done.stderr)

    def check_rejected_record(self, engine: str) -> None:
        self.found(1, engine)
        client = self.client()
        client.apply("add", who="ann", amount=1)
        self.spawn("caller", *self.ctl_command("apply", "add", '{"who": "bug", "amount": 1}'))
        self.assertEqual(self.members[1].wait(60), 1)
        record = re.findall(r"cannot apply record (\d+)", self.events())[0]
        self.start(1, engine)
        self.assertEqual(self.members[1].wait(60), 1)
        self.start(1, engine, "--rejected-records", f"1000000,{record}")
        until(lambda: f"record {record} is skipped by --rejected-records" in self.events())
        self.assertEqual(client.apply("add", who="ann", amount=1), {"now": 2})

    def test_raft_passes_a_rejected_record(self) -> None:
        self.check_rejected_record("raft")

    def test_the_sequencer_passes_a_rejected_record(self) -> None:
        self.check_rejected_record("sequencer")

    def test_shipping_passes_a_rejected_record(self) -> None:
        self.check_rejected_record("shipping")

    def test_the_survivor_of_two_members_takes_writes(self) -> None:
        self.environment["LOCKSTEP_MIN_FOLLOWERS"] = "1"
        self.found(2, "shipping")
        client = self.client()
        client.apply("add", who="ann", amount=1)
        for node in 1, 2:
            self.kill(node)
        self.start(2, "shipping", "--min-followers", "0")
        self.assertEqual(self.members[2].wait(60), 1)
        self.assertIn("set lowers_min_followers", self.events())
        self.start(2, "shipping", "--min-followers", "0", "--lowers-min-followers")
        until(lambda: self.attempt(*self.ctl_command("transfer", "2")).returncode == 0)
        self.assertEqual(client.apply("add", who="ann", amount=1), {"now": 2})

    def roles(self, at: str) -> dict[int, str]:
        rows = json.loads(self.attempt(*self.ctl_command("-o", "json", "status", at=at)).stdout or "[]")
        return {row["id"]: row["role"] for row in rows}

    def test_status_lists_the_members_that_count_whatever_the_options_say(self) -> None:
        self.environment["LOCKSTEP_MIN_FOLLOWERS"] = "1"
        self.found(2, "shipping")
        self.client().apply("add", who="ann", amount=1)
        self.addresses.append(f"{HOST}:{next(PORTS)}")
        self.kill(1)
        for node in 1, 3:
            self.start(node, "shipping")
        until(lambda: self.roles(self.addresses[1]) == {1: "leader", 2: "voter", 3: "voter"})
        self.kill(1)
        shutil.rmtree(self.root / "sample-1")
        self.start(1, "shipping")
        until(lambda: self.roles(self.addresses[1]) == {1: "learner", 2: "voter", 3: "voter"})

    def check_clients(self, count: int) -> None:
        """Member 1 answers each of them while all are connected, refuses one more, and still admits an operator."""
        self.leader()
        with ExitStack() as kept:

            def connect() -> Connection:
                made = Connection(self.addresses[0], b"sample", None, time.monotonic() + 60)
                return kept.enter_context(closing(made))

            clients = [connect() for _ in range(count)]
            refused_at = time.monotonic()
            self.assertRaisesRegex(ConnectionError, f"has {count} clients and takes no more", connect)
            until(lambda: f"has {count} clients and takes no more" in self.events())
            self.assertRaises(ConnectionError, connect)
            deadline = time.monotonic() + 240
            calls = [each.request(ANY_SHAPE, b"", deadline) for each in clients]
            for each, call in zip(clients, calls):
                self.assertIn(b"apply 0 add", bytes(each.reply(call, deadline)))
            self.output(*self.ctl_command("members"))
            lines = self.events().count(f"has {count} clients and takes no more")
            self.assertLessEqual(lines, 1 + (time.monotonic() - refused_at) // 10)

    def test_ten_thousand_clients_despite_the_usual_soft_limit(self) -> None:
        hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        if 0 <= hard < 11_000:
            self.skipTest("ulimit -Hn is too low")
        resource.setrlimit(resource.RLIMIT_NOFILE, (11_000, hard))
        self.launcher = ["bash", "-c", 'ulimit -Sn 1024 && exec "$@"', "-"]
        self.environment["LOCKSTEP_MAX_CLIENTS"] = "10000"
        self.found(1, "raft")
        self.check_clients(10_000)
        self.assertNotIn("files and connections", self.events())

    def test_a_low_hard_limit_is_named_and_leaves_room_for_a_member(self) -> None:
        self.launcher = ["bash", "-c", 'ulimit -n 300 && exec "$@"', "-"]
        self.environment["LOCKSTEP_MAX_CLIENTS"] = "10000"
        self.found(1, "sequencer")
        self.check_clients(172)
        self.assertIn("at most 172 clients are served; raise ulimit -Hn or LimitNOFILE to 10128", self.events())

    def test_a_member_listens_on_its_host_name(self) -> None:
        self.environment["LD_PRELOAD"] = os.environ["LOCKSTEP_BIN"] + "/libslow_names.so"
        self.assertRegex(self.failure_of("raft member 1 --peer 1=db1:7101"), "on db1:7101: .*name does not resolve")
        self.assertRegex(self.failure_of("raft member 1 --peer 1=unix:a --http db1:9101"), "db1:9101: .*on 0.0.0.0")
        port = next(PORTS)
        self.found(0)
        self.addresses = [f"{HOST}.invalid:{port}"]
        self.start(1, "raft", "--data-dir", "named")
        self.assertEqual(self.client([f"{HOST}:{port}"]).apply("add", who="ann", amount=1), {"now": 1})
        self.assertIn(f"{HOST}.invalid is {HOST} here, which other machines cannot reach", self.events())

    def test_a_wrong_setting_is_named(self) -> None:
        for engine, flags, text in (
            ("raft", "--max-clients 0", "--max-clients or LOCKSTEP_MAX_CLIENTS: '0': expected a number from 1 to"),
            ("raft", "--rejected-records 6,x", "'x': expected a number"),
            ("raft", "--election-timeout 5", "'5': expected a number and a unit"),
            ("raft", "--election-timeout 10ms", "'10ms': expected 200ms to 1d"),
            ("raft", "--max-response-bytes 4GiB", "'4GiB': too large"),
            ("raft", "--min-followers 1", "unexpected argument '--min-followers'"),
            ("sequencer", "--quorum-acks maybe", "'maybe': expected on or off"),
            ("shipping", "--min-followers 1", "less than the number of members"),
        ):
            self.assertIn(text, self.failure_of(f"{engine} member 1 --peer 1=unix:a {flags}"))
        self.environment["LOCKSTEP_PRIORITY"] = "101"
        self.assertIn("LOCKSTEP_PRIORITY: '101'", self.failure_of("raft member 1 --peer 1=unix:a"))
        self.output("sample_service", "program", "raft", "shape")

    def test_a_flag_of_the_program_replaces_that_of_a_setting(self) -> None:
        for own in "--max-clients", "member --max-clients":
            self.environment["SAMPLE_OWN_FLAG"] = own
            done = self.attempt(*"sample_service program raft member 2 --peer 1=unix:a --max-clients many".split())
            self.assertEqual(done.stdout, "own flag: many\n")
            self.assertIn("node 2 is not a member", done.stderr)

    def test_an_argument_in_brackets_arrives_as_it_is(self) -> None:
        for text in "[[11]]", "[[]]", "[a,b]":
            self.assertEqual(self.output("sample_service", "program", "raft", "echo", text), text)

    def test_each_flag_has_a_variable_and_is_pinned_and_in_the_manual(self) -> None:
        pinned = (SOURCE / "tests/released/names.txt").read_text()
        manual = (SOURCE / "docs/deployment.md").read_text()
        for engine in ENGINES:
            text = self.output("sample_service", "program", engine, "member", "--help")
            found = re.findall(r"^  (--[-\w]+)(?:.*Env:(\w+))?", text, re.M)
            self.assertEqual([flag for flag, variable in found if not variable or f"`{flag}" not in manual], [])
            names = re.findall(f"^service_program {engine}: (.*)", pinned, re.M)[0].split()
            self.assertEqual(sorted(name for pair in found for name in pair), names)


if __name__ == "__main__":
    main()
