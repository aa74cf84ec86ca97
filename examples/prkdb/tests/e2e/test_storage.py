"""What the directory keeps after kill -9, damage and an upgrade."""

import itertools
import os
import random
import shutil
import subprocess
import unittest
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPException
from pathlib import Path

from nodes import BIN, EXAMPLE, UNSHARE, Node, Test, elected, needs_namespaces, put_at_leader, until


class Storage(Test):
    def check_kills_lose_nothing(self, nodes):
        keys, acknowledged = itertools.count(), []

        def write(to):
            try:
                while True:
                    to.put(key := next(keys), padding="x" * 500)
                    acknowledged.append(str(key))
            except (OSError, HTTPException):
                pass  # killed
            except AssertionError:  # a busy machine has caused an election
                write(elected(nodes))

        for turn in range(1, 4):
            leader = elected(nodes)
            with ThreadPoolExecutor() as pool:
                for _ in range(4):
                    pool.submit(write, leader)
                until(lambda: len(acknowledged) > 150 * turn)
                for each in nodes:
                    each.kill()
            for each in nodes:
                each.start()
        last = put_at_leader(nodes, keys)
        for each in nodes:
            records = each.records(after=last)
            self.assertLessEqual(set(acknowledged), set(records))
            self.assertEqual(each.status()["changes_applied"], len(records))

    def test_kills_lose_and_repeat_nothing_on_disk_or_in_rocksdb(self):
        leader = self.leader("--storage", "rocksdb", "--retain", "64k", "--sync-on", "loop")
        followers = [
            self.follower(leader, "--storage", kind, "--retain", "64k", name=kind) for kind in ("disk", "rocksdb")
        ]
        self.check_kills_lose_nothing([leader, *followers])
        self.assertEqual(self.follower(leader, "--storage", "rocksdb").records(after=leader.put(0)), leader.records())

    def test_kills_lose_and_repeat_nothing_in_a_cluster_on_rocksdb(self):
        self.check_kills_lose_nothing(self.cluster("--storage", "rocksdb", "--retain", "64k"))

    def test_a_member_on_rocksdb_keeps_no_second_copy_and_can_lose_or_leave_it(self):
        nodes = self.cluster("--storage", "rocksdb", "--retain", "64k")
        member = nodes[nodes.index(elected(nodes)) - 1]

        def put_all(keys):
            paddings = {key: random.Random(key).randbytes(2000).hex() for key in keys}
            return [put_at_leader(nodes, itertools.repeat(key), padding=paddings[key]) for key in keys][-1]

        def has_only_a_placeholder():
            try:
                sizes = [each.stat().st_size for each in member.data.glob("raft/snapshots*/*.snap")]
            except FileNotFoundError:  # the node has just replaced it
                return False
            return sizes and max(sizes) < 1000

        self.assertEqual(len(member.records(after=put_all(range(100)))), 100)
        until(has_only_a_placeholder)
        member.stop()
        shutil.rmtree(member.data / "rocksdb")
        self.assertEqual(len(member.start().records(after=put_all([100]))), 101)
        until(has_only_a_placeholder)

        for each in nodes:
            each.stop()
        for each in nodes:
            each.start(*("disk" if word == "rocksdb" else word for word in each.arguments))
        self.assertEqual(len(member.records(after=put_all([101]))), 102)

    def test_a_damaged_or_missing_snapshot_is_reported_and_nothing_is_changed(self):
        leader = self.leader("--retain", "16k")
        for key in range(100):
            leader.put(key, padding="x" * 1000)
        until(lambda: leader.http("GET", "/replication/changes").status == 410)
        leader.stop()
        snapshot = leader.data / "snapshot"
        whole = snapshot.read_bytes()
        for damaged in whole[:-1], whole[:500] + b"!" + whole[501:], b"":
            snapshot.write_bytes(damaged)
            self.assertIn(str(snapshot), self.cli(*leader.command("leader"), code=7))
        snapshot.unlink()
        self.assertIn("is missing", self.cli(*leader.command("leader"), code=7))
        snapshot.write_bytes(whole)
        self.assertEqual(len(leader.start().records()), 100)

    def test_a_leader_without_its_log_keeps_its_records_and_does_not_start(self):
        leader = self.leader("--storage", "rocksdb")
        leader.put(1)
        leader.stop()
        (leader.data / "log").rename(self.root / "away")
        command = leader.command("leader", "--storage", "rocksdb")
        self.assertIn("log is missing or empty", self.cli(*command, code=7))
        (leader.data / "parts").unlink()  # as an earlier release has left it
        self.assertIn("log is missing or empty", self.cli(*command, code=7))
        (self.root / "away").rename(leader.data / "log")
        self.assertEqual(len(leader.start().records()), 1)
        leader.stop()
        os.truncate(leader.data / "layout", 20)
        self.assertIn("write the text", self.cli(*command, code=7))
        (leader.data / "layout").unlink()
        self.assertIn("layout is missing", self.cli(*command, code=7))

    def test_a_follower_without_its_log_is_repaired(self):
        leader = self.leader()
        follower = self.follower(leader, "--storage", "rocksdb")
        last = leader.put(1)
        follower.records(after=last)
        follower.stop()
        shutil.rmtree(follower.data / "log")
        self.assertEqual(len(follower.start().records(after=last)), 1)
        self.assertIn("damaged files", follower.log.read_text())

    def test_members_without_their_raft_folders_found_no_second_cluster(self):
        members = self.cluster("--storage", "rocksdb")
        last = put_at_leader(members, itertools.count())
        for each in members:
            each.records(after=last)
        for each in members:
            each.stop()
        shutil.rmtree(members[0].data / "raft")
        for each in members:
            each.start()
        self.assertEqual(len(members[0].records(after=last)), 1)
        self.assertIn("raft is missing or empty", members[0].log.read_text())
        for each in members:
            each.stop()
        for each in members[:2]:
            shutil.rmtree(each.data / "raft")
            each.start()
        members[0].complains("has lost records")

    def test_the_storage_can_be_changed_at_a_start(self):
        leader = self.leader()
        for key, kind in enumerate(("rocksdb", "disk", "rocksdb")):
            leader.put(key)
            leader.stop()
            self.assertEqual(len(leader.start("leader", "--storage", kind).records()), key + 1)

    def test_a_database_in_memory_leaves_nothing_behind_also_when_it_is_not_closed(self):
        (temporary := self.root / "temporary").mkdir()
        for http, code in ("0", 0), (self.leader().api, 5):
            done = subprocess.run(
                [BIN / "prkdb", "demo", "--once", "--port", "0", "--http", http, "--metrics", "0"],
                env={**os.environ, "TMPDIR": str(temporary)},
                capture_output=True,
                text=True,
            )
            self.assertEqual((done.returncode, os.listdir(temporary)), (code, []), done.stderr)

    @needs_namespaces
    def test_a_follower_with_a_full_disk_says_so_and_skips_nothing(self):
        leader = self.leader()
        for kind in "disk", "rocksdb":
            follower = Node(self, kind)
            small = f'mkdir {kind} && mount -t tmpfs -o size=100m none {kind} && exec "$@"'
            follower.start(
                "follower",
                "--leader",
                leader.address,
                "--storage",
                kind,
                "--retain",
                "256k",
                under=(*UNSHARE, "--mount", "sh", "-c", small, "sh"),
            )
            follower.records(after=leader.put(0))
            ballast = Path(f"/proc/{follower.process.pid}/root{follower.data}/ballast")
            self.assertRaises(OSError, ballast.write_bytes, bytes(100 << 20))
            os.truncate(ballast, ballast.stat().st_size - 200_000)
            for key in range(2000):
                last = leader.put(f"{kind}-{key}", padding=random.Random(key).randbytes(20_000).hex())
                if key < 99:
                    continue
                if "No space left" in (follower.status()["error"] or ""):
                    break
                # A snapshot or a flush that was under way has made room since.
                with self.assertRaises(OSError), ballast.open("ab") as more:
                    more.write(bytes(100 << 20))
            follower.complains("No space left")
            self.assertGreater(follower.metric("sync_errors_total", "apply_failed"), 0)
            ballast.unlink()
            self.assertTrue(follower.records(after=last) == leader.records())

    @needs_namespaces
    def test_removals_free_a_disk_that_rocksdb_has_filled(self):
        small = 'mkdir full && mount -t tmpfs -o size=16m none full && exec "$@"'
        under = (*UNSHARE, "--mount", "sh", "-c", small, "sh")
        leader = Node(self, "full").start("leader", "--storage", "rocksdb", under=under)

        def takes(key):
            value = '{"padding": "%s"}' % random.Random(key).randbytes(200_000).hex()
            command = [BIN / "prkdb", "put", "order", str(key), "-", "--addr", leader.address]
            return subprocess.run(command, input=value, text=True, capture_output=True).returncode == 0

        count = next(key for key in range(100) if not takes(key))
        self.assertIn("padding", leader.cli("get", "order", "0"))
        for key in range(count):
            leader.cli("del", "order", str(key))
        for key in range(count - 2):  # how many fit depends a little on the moments of the compactions
            until(lambda: takes(count + key))

    def test_a_directory_of_format_1_opens(self):
        shutil.unpack_archive(EXAMPLE.parents[1] / "tests/released/prkdb-1.tar.xz", self.root)
        records = Node(self, "lead").start("leader").records()
        self.assertEqual(records, {str(key): {"padding": "x" * 100 * key} for key in range(1, 60)})


if __name__ == "__main__":
    unittest.main()
