"""The commands, in each topology."""

import json
import os
import pty
import signal
import subprocess
import unittest

from nodes import BIN, Node, Test, elected, new_address, until


class Commands(Test):
    def test_records_are_written_read_scanned_watched_and_removed(self):
        leader = self.leader()
        follower = self.follower(leader)
        watch = self.spawn(BIN / "prkdb", "watch", "order", "--since", "0", "--limit", "3", "--addr", follower.address)
        first = leader.cli("put", "order", "10", '{"cents": 1}')
        second = leader.cli("put", "order", "9", "-", given='\ufeff{\r\n"n":123456789012345678901234567890}\r\n')
        self.assertEqual(follower.cli("get", "order", "10", "--after", second, "--timeout", "0"), '{"cents": 1}')
        self.assertEqual(follower.cli("scan", "order"), '9\t{"n":123456789012345678901234567890}\n10\t{"cents": 1}')
        self.assertEqual(json.loads(follower.cli("scan", "order", "--from", "10", "-o", "json"))["version"], 2)
        self.assertIn("exists with version 2", leader.cli("del", "order", "10", "--if-version", "1", code=1))
        follower.kill()
        third = leader.cli("del", "order", "10", "--if-version", "2")
        follower.start()
        self.assertIn("does not exist", follower.cli("get", "order", "10", "--after", third, code=1))
        self.assertIn("copy is", follower.cli("get", "order", "10", code=1))
        self.assertEqual(watch.wait(60), 0)
        self.assertEqual([line.split("\t")[0] for line in watch.stdout], [first, second, third])
        self.assertIn(leader.address, follower.cli("put", "order", "1", "{}", code=3))

    def test_a_watch_reports_an_outage_and_its_end(self):
        leader, log = self.leader(), self.root / "watch.log"
        leader.cli("put", "order", "1", "{}")
        words = "watch", "order", "--since", "0", "--limit", "2", "--addr", leader.address
        watch = self.spawn(BIN / "prkdb", *words, log=log)
        self.assertIn("{}", watch.stdout.readline())
        leader.kill()
        until(lambda: "; retrying" in log.read_text())
        leader.start()
        leader.cli("put", "order", "2", "{}")
        self.assertEqual(watch.wait(60), 0)
        self.assertIn("the watch has resumed", log.read_text())

    def test_mistakes_have_their_exit_codes(self):
        leader = self.leader("--collection", "order")
        other = Node(self, "other")
        self.assertIn("not JSON", leader.cli("put", "order", "1", "{", code=2))
        self.assertIn("registered: order", leader.cli("get", "odrer", "1", code=2))
        self.assertIn("--after", leader.cli("get", "order", "1", "--after", "x", code=2))
        self.assertIn(other.address, other.cli("get", "order", "1", code=3))
        self.assertIn("--data-dir", self.cli("leader", code=2))
        self.assertIn("NAME=HOST:PORT", self.cli(*other.command("leader", "--follower", "x"), code=2))
        self.assertFalse(other.data.exists())
        self.cli("leader", "--storage", "memory", "--listen", leader.address, code=5)
        self.cli("leader", "--data-dir", leader.data, "--listen", other.address, code=6)

    def test_bench_measures_and_leaves_the_records_as_they_were(self):
        leader = self.leader("--collection", "order")
        leader.cli("put", "order", "bench/0", "{}")
        self.assertIn("registered: order", leader.cli("bench", code=2))
        self.assertIn("--value-size", leader.cli("bench", "--value-size", "7", code=2))
        flags = ("--collection", "order", "--duration", "300ms", "--keys", "20", "-o", "json")
        result = json.loads(leader.cli("bench", *flags))
        self.assertGreater(min(result["put"]["count"], result["get"]["count"]), 0)
        self.assertEqual((result["errors"], result["misses"]), (0, 0))
        self.assertEqual(leader.cli("scan", "order"), "bench/0\t{}")
        written = leader.cli("watch", "order", "--since", "0", "--limit", "2").splitlines()[1]
        self.assertEqual(len(written.split("\t")[2]), result["value_bytes"])
        self.assertIn(leader.address, self.follower(leader).cli("bench", *flags, code=3))

    def test_a_terminal_gets_no_control_characters(self):
        leader = self.leader()
        leader.cli("put", "order", "\x1b[2J", '{"note": "\u009b2J"}')
        screen, terminal = pty.openpty()
        subprocess.run([BIN / "prkdb", "scan", "order", "--addr", leader.address], stdout=terminal, check=True)
        self.assertEqual(os.read(screen, 1000).strip(), b'\\x1b[2J\t{"note":"\\u009b2J"}')

    def test_after_a_promotion_the_old_leader_follows_and_saves_what_only_it_had(self):
        old = self.leader()
        new = self.follower(old)
        new.records(after=old.put(1))
        new.stop()
        old.put(2, note="only here")
        old.kill()
        self.assertRegex(new.start().cli("promote"), "Role: +leader")
        self.assertIn("promoted with a possible loss", new.log.read_text())
        written = new.put(3)
        self.assertEqual(list(old.start().records(after=written)), ["1", "3"])
        self.assertIn(new.address, old.cli("put", "order", "4", "{}", code=3))
        self.assertEqual((old.metric("fenced"), old.metric("split_brain_total")), (0, 1))
        old.stop()
        self.assertEqual(list(old.start("follower", "--leader", new.address).records(after=written)), ["1", "3"])
        (saved,) = old.data.glob("lost-*.jsonl")
        self.assertEqual(json.loads(saved.read_text())["value"], {"note": "only here"})
        self.assertIn("the last record in common with the leader is 2", old.log.read_text())

    def test_a_cluster_replaces_a_frozen_leader(self):
        members = self.cluster()
        everywhere = ("--addr", ",".join(each.address for each in members), "--timeout", "60s")
        self.cli("put", "order", "1", "{}", *everywhere)
        old = elected(members)
        old.process.send_signal(signal.SIGSTOP)
        written = self.cli("put", "order", "2", "{}", *everywhere)
        old.process.send_signal(signal.SIGCONT)
        self.assertEqual(list(old.records(after=written)), ["1", "2"])
        self.assertIn(elected(members).address, old.cli("put", "order", "3", "{}", code=3))
        self.assertIn("elects", old.cli("promote", code=2))

    def test_regions_merge_field_by_field(self):
        east, west = Node(self, "east"), Node(self, "west")
        for one, other in (east, west), (west, east):
            one.start("leader", "--region", f"{other.name}={other.address}", "--collection", "order=field_by_field")
        east.put(1, cents=1, status="new")
        until(west.records)
        west.stop()
        east.put(1, cents=2, status="new")
        east.stop()
        west.start().put(1, cents=1, status="paid")
        east.start()
        until(lambda: east.records() == west.records() == {"1": {"cents": 2, "status": "paid"}})
        self.assertLess(east.metric("region_lag_seconds", 'region="west"'), 60)

    def test_the_settings_are_shown_and_changed(self):
        leader = self.leader("--collection", "order=last_write", "--region", f"west={new_address()}")
        changes = ("--collection", "order=field_by_field", "--region", "west=none")
        expected = {"strategies": {"order": "field_by_field"}, "regions": {}, "history": True}
        self.assertEqual(json.loads(leader.cli("settings", *changes, "-o", "json")), expected)
        leader.stop()
        self.assertEqual(json.loads(leader.start().cli("settings", "-o", "json")), expected)
        until(lambda: "has the strategy field_by_field, not last_write" in leader.log.read_text())
        self.assertIn("north is not a region", leader.cli("settings", "--region", "north=none", code=1))
        other = Node(self, "other")
        self.assertIn("itself", self.cli(*other.command("leader", "--region", f"west={other.address}"), code=2))

    def test_every_answer_has_the_same_version_after_a_restart(self):
        leader = self.leader()
        leader.stop()
        version = json.loads(leader.start().cli("put", "order", "1", "{}", "-o", "json"))["version"]
        self.assertTrue(10**15 < version < 2**53)
        self.assertEqual(leader.http("GET", "/collections/order/1").headers["Prkdb-Version"], str(version))
        for path in "/collections/order", "/replication/changes", "/replication/snapshot":
            self.assertIn(f'"version":{version},', leader.http("GET", path).text)
        removed = leader.http("DELETE", f"/collections/order/1?if_version={version}")
        self.assertEqual(removed.json()["version"], version + 1)

    def test_the_files_of_a_killed_node_in_memory_are_removed_by_the_next(self):
        def start():
            command = (BIN / "prkdb", "leader", "--storage", "memory", "--listen", new_address())
            process = self.spawn("env", f"TMPDIR={self.root}", *command)
            process.stdout.readline()
            return process, set(self.root.glob("prkdb-*"))

        _, running = start()
        killed, both = start()
        killed.kill()
        killed.wait()
        _, now = start()
        self.assertEqual((len(both), len(now), both & now), (2, 2, running))

    def test_partitions_are_one_collection_for_the_commands(self):
        parts = [Node(self, f"part-{index}").start("leader", "--partition", f"{index}/2") for index in (0, 1)]
        both = ("--addr", parts[0].address, "--addr", parts[1].address)
        for key in "123456":
            self.cli("put", "order", key, "{}", *both)
        self.assertEqual(self.cli("scan", "order", "--limit", "5", *both).split()[::2], list("12345"))
        spaced = f"{parts[0].address} , {parts[0].address} {parts[1].address}"
        self.assertEqual(len(self.cli("scan", "order", "--addr", spaced).splitlines()), 6)
        self.assertEqual(parts[0].http("PUT", f"/collections/order/{min(parts[1].records())}", "{}").status, 421)
        self.assertIn("name all partitions", parts[0].cli("scan", "order", code=2))


if __name__ == "__main__":
    unittest.main()
