"""Clients that outlive their group, or meet another one of the same name."""

import json
import shutil
import signal
import struct
import time
from typing import Any
from unittest import mock

from group import GroupCase, main, until
import lockstep
from lockstep.route import PROPOSE, Route


class Identity(GroupCase):
    def ctl(self, *arguments: str) -> Any:
        return json.loads(self.output(*self.ctl_command("-o", "json", *arguments)))

    def replace_group(self, backup: str | None) -> None:
        self.kill(1)
        shutil.rmtree(self.root / "sample-1")
        if backup:
            self.ctl("restore", backup, "1", self.addresses[0], "sample-1")
        self.start(1)

    def test_no_history_repeats_a_session_id(self) -> None:
        self.found(1)
        self.leader()
        self.client().apply("add", who="first", amount=1)
        self.ctl("backup", "b")
        route = Route(b"sample", self.addresses, None)
        self.addCleanup(route.close)
        opening = struct.pack("<BQIII", 1, 10**12, 1024, 64, 4096)
        old: list[int] = []
        for backup in ("b", "b", None, None, None):
            deadline = time.monotonic() + 60
            new = [int.from_bytes(route.ask(PROPOSE, opening, deadline).result[1:], "little") for _ in range(6)]
            for session in old:
                self.assertEqual(route.ask(PROPOSE, struct.pack("<BQQ", 3, session, 0), deadline).result, b"\1")
            old += new
            self.replace_group(backup)

    def test_a_recovery_loses_sessions_without_ending_them(self) -> None:
        self.found(1)
        client = self.client()
        client.apply("add", who="ann", amount=1)
        before = client.session
        self.assertGreater(self.ctl("snapshot")[0]["snapshot"], 0)
        client.apply("add", who="ann", amount=1)
        self.kill(1)
        made = self.ctl("recover", "1", self.addresses[0], "sample-1")
        self.assertEqual((made["lacking"], len(made["left"])), (0, 2))
        self.start(1)
        self.assertEqual(client.read("get", who="ann"), 2)
        self.assertEqual(client.apply("add", who="ann", amount=1)["now"], 3)
        self.assertGreater(client.session, before)
        self.assertEqual(client.read("ended_sessions"), [])
        (row,) = self.ctl("status")
        self.assertEqual((row["group"], row["version"]), (made["group"], 0))

    def test_a_client_does_not_return_to_the_group_before_a_recovery(self) -> None:
        self.found(1)
        client = self.client()
        with mock.patch("lockstep.route._group_at", return_value=(0, 1)):  # as just before the group has an id
            client.apply("add", who="ann", amount=0)
        client.apply("add", who="ann", amount=1)
        self.kill(1)
        shutil.copytree(self.root / "sample-1", self.root / "old")
        self.ctl("recover", "1", self.addresses[0], "sample-1")
        self.start(1)
        self.assertEqual(client.read("get", who="ann"), 1)
        self.kill(1)
        shutil.rmtree(self.root / "sample-1")
        (self.root / "old").rename(self.root / "sample-1")
        self.start(1)
        self.assertEqual(self.client().read("get", who="ann"), 1)
        with self.assertRaisesRegex(ConnectionRefusedError, "another group"):
            client._parts().route.connect(self.addresses[0], time.monotonic() + 60)

    def test_a_watch_gets_a_gap_only_in_another_group(self) -> None:
        self.found(1)
        client = self.client()
        client.apply("add", who="ann", amount=1)
        self.ctl("backup", "b")
        watch = client.watch()
        index = next(watch).index
        for backup in (None, "b"):
            self.replace_group(backup)
            writer = self.client()
            for _ in range(30 if backup else 10):
                writer.apply("add", who="ann", amount=1)
            self.assertIsInstance(next(watch), lockstep.Gap)
        self.assertIsInstance(next(client.watch(after=index + 5)), lockstep.Gap)  # as a released client resumes
        self.kill(1)
        self.start(1)
        writer.apply("add", who="ann", amount=1)
        self.assertIsInstance(next(watch), lockstep.Change)

    def test_the_cpp_watch_gets_a_gap_in_a_group_that_is_founded_anew(self) -> None:
        self.found(1)
        self.client().apply("add", who="ann", amount=1)
        watcher = self.spawn("watch", *self.ctl_command("watch"))
        printed = self.root / "watch.out"
        until(lambda: printed.read_text().count("\n") == 1)
        watcher.send_signal(signal.SIGSTOP)
        self.replace_group(None)
        writer = self.client()
        for _ in range(20):
            writer.apply("add", who="ann", amount=1)
        watcher.send_signal(signal.SIGCONT)
        until(lambda: printed.read_text().count("\n") > 1)
        self.assertIn("gap", json.loads(printed.read_text().splitlines()[1]))

    def test_a_learned_address_of_another_group_is_refused(self) -> None:
        self.found(2)
        near, far = self.addresses
        self.client().apply("add", who="ann", amount=1)
        self.kill(2)
        (self.root / "other").mkdir()
        self.spawn("other", "env", "-C", "other", "sample_service", "new", "1", far)
        other = self.client([far])
        other.apply("add", who="ann", amount=5)
        with self.assertRaises(lockstep.Error):
            self.client([near], timeout=4).apply("add", who="ann", amount=1)
        add = ("--timeout", "4s", "apply", "add", '{"who": "ann", "amount": 1}')
        self.assertNotEqual(self.attempt(*self.ctl_command(*add, at=near)).returncode, 0)
        self.assertEqual(other.read("get", who="ann"), 5)
        status = self.attempt(*self.ctl_command("status", at=near))
        self.assertEqual(status.returncode, 1)
        self.assertIn("belongs to group", status.stdout)


if __name__ == "__main__":
    main()
