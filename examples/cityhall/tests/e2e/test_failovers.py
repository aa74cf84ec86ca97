"""A leader with replicas under kills, promotions and edits.

SEED chooses another random run, and ROUNDS makes it longer. A seed fixes the random choices, but not the timing.
"""

import itertools
import json
import os
import random
import shutil
import signal
import subprocess
import tempfile
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

BIN = Path(os.environ.get("CITYHALL_BIN", Path(__file__).resolve().parents[4] / "build/release/bin")).resolve()
SEED = int(os.environ.get("SEED", "1"))
ROUNDS = int(os.environ.get("ROUNDS", "14"))
# A host for each test process, so that a node can come back on its ports.
HOST = f"127.20.{os.getpid() // 250 % 250}.{os.getpid() % 250 + 1}"
PORTS = itertools.count(12000)
MOST_NODES = 4


def until(condition, seconds=90):
    deadline = time.monotonic() + seconds
    while not (result := condition()):
        assert time.monotonic() < deadline, "the condition has not come true"
        time.sleep(0.02)
    return result


def cityhall(*arguments, codes=(0,)):
    done = subprocess.run([BIN / "cityhall", *arguments], capture_output=True, text=True, timeout=90)
    assert done.returncode in codes, done.stdout + done.stderr
    return done


class Node:
    def __init__(self, test, number):
        self.test, self.number, self.name = test, number, f"node-{number}"
        self.port, self.replication_port = str(next(PORTS)), str(next(PORTS))
        self.data = test.root / self.name
        self.log = test.root / f"{self.name}.log"

    def as_replica_of(self, nodes):
        others = ",".join(f"{HOST}:{each.replication_port}" for each in nodes if each is not self)
        return "replica", "--id", str(self.number + 1), "--leader", others  # 1 is the id of `cityhall leader`

    def start(self, *arguments):
        """Without arguments: as the last time."""
        self.arguments = arguments or self.arguments
        ports = "--host", HOST, "--port", self.port, "--replication-port", self.replication_port
        command = [BIN / "cityhall", *self.arguments, *ports, "--data-dir", self.data]
        with open(self.log, "a") as errors:
            self.process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=errors, text=True)
        self.test.addCleanup(self.test.end, self.process, self.log)
        assert self.process.stdout.readline().startswith("ready: "), self.log.read_text()
        return self

    def kill(self):
        self.process.kill()
        self.process.wait()

    def stop(self):
        self.process.terminate()
        assert self.process.wait(60) == 0, self.log.read_text()

    def is_down(self):
        return self.process.returncode is not None

    def client(self, *arguments, **options):
        return cityhall("client", "--endpoints", f"{HOST}:{self.port}", "-o", "json", *arguments, **options)

    def put(self, key):
        """Whether the write was acknowledged."""
        return self.client("put", key, "value", codes=(0, 3, 4)).returncode == 0

    def keys(self):
        return {json.loads(line)["key"] for line in self.client("scan").stdout.splitlines()}

    def healthy_role(self):
        done = self.client("status", codes=(0, 1, 3))
        return None if done.returncode else json.loads(done.stdout)["role"]

    def promote(self):
        """Returns the warning, or None."""
        return json.loads(self.client("promote").stdout)["possible_loss"]

    def saved_bytes(self):
        """The records that it has given up."""
        patterns = "log/diverged-*", "log/diverged-*/**", "set-aside-*/**"
        files = (each for pattern in patterns for each in self.data.glob(pattern))
        return b"".join(each.read_bytes() for each in files if each.is_file())


class Writer:
    """Writes new keys to one node until it refuses, and then to the next."""

    def __init__(self, nodes):
        self.nodes = nodes
        self.acknowledged = {}  # by which node, for each key
        self.pause, self.ending = threading.Lock(), threading.Event()
        self.thread = ThreadPoolExecutor(1)
        self.job = self.thread.submit(self.run)

    def run(self):
        turn = 0
        for number in itertools.count():
            if self.ending.wait(0.02):
                return
            key, node = f"key-{number:08}", self.nodes[turn % len(self.nodes)]
            with self.pause:
                if node.put(key):
                    self.acknowledged[key] = node
                else:
                    turn += 1

    def go_on(self):
        """Waits until some more writes are acknowledged."""
        enough = len(self.acknowledged) + 5
        until(lambda: len(self.acknowledged) >= enough or self.job.done() and self.job.result())

    def end(self):
        self.ending.set()
        self.thread.shutdown()


class Test(unittest.TestCase):
    def setUp(self):
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def end(self, process, log):
        """Also checks that the process has not crashed, and stops in order."""
        process.terminate()
        try:
            process.communicate(timeout=60)
        finally:
            process.kill()
        self.assertIn(process.returncode, (0, -signal.SIGKILL), log.read_text()[-5000:])


class RandomRun(Test):
    """Each round begins with a healthy group, takes one step, and ends with `recover()`."""

    def test_only_a_dead_leader_loses_writes_and_it_saves_them(self):
        self.random = random.Random(SEED)
        self.planned = [Node(self, number) for number in range(1, MOST_NODES + 1)]
        self.leader = self.planned[0].start("leader")
        self.nodes, self.story = [self.leader], []
        self.writer = Writer(self.nodes)
        try:
            self.add_replica()
            self.recover()
            for step in itertools.islice(self.steps(), ROUNDS):
                self.tell(f"-- {step.__name__}: {len(self.nodes)} nodes")
                step()
                self.recover()
        except Exception as failure:
            failure.add_note("\n".join([f"SEED={SEED} ROUNDS={ROUNDS}", *self.story[-40:]]))
            for each in self.nodes:
                failure.add_note("\n".join([f"The log of {each.name}:", *each.log.read_text().splitlines()[-20:]]))
            raise
        finally:
            self.writer.end()

    def steps(self):
        """Shuffled rather than drawn, so that a short run takes each kind of step."""
        while True:
            deck = [self.restart_some, self.restart_some, self.hand_over, self.fail_over, self.fail_over]
            deck += [self.add_replica, self.empty_replica]
            self.random.shuffle(deck)
            yield from deck

    # The steps.

    def restart_some(self):
        for each in self.random.sample(self.nodes, self.random.randint(1, len(self.nodes))):
            if not self.leader.is_down():
                self.writer.go_on()
            self.shut_down(each)

    def hand_over(self):
        successor = self.random.choice(self.replicas())
        self.let_some_replicas_lag()
        self.resume(successor)
        self.assertIsNone(self.make_leader(successor), "a handover has warned")

    def fail_over(self):
        old, successor = self.leader, self.random.choice(self.replicas())
        self.let_some_replicas_lag()
        self.shut_down(old)
        self.resume(successor)
        reachable = set().union(*(each.keys() for each in self.replicas() if not each.is_down()))
        self.assertIsNotNone(self.make_leader(successor), "a promotion without the leader has not warned")
        kept = successor.keys()
        self.assertEqual(sorted(reachable - kept), [], "writes that a reachable replica had are lost")

        with self.writer.pause:
            lost = {key for key, node in self.writer.acknowledged.items() if node is old and key not in kept}
            self.assertEqual(sorted(lost & self.replicated), [], "writes that all nodes had are lost")
            for key in lost:
                del self.writer.acknowledged[key]
        self.tell(f"{len(lost)} acknowledged writes are lost")
        self.recover()
        saved = old.saved_bytes()
        self.assertEqual(sorted(key for key in lost if key.encode() not in saved), [], "lost writes were not saved")

    def add_replica(self):
        if len(self.nodes) == MOST_NODES:
            return self.hand_over()
        new = self.planned[len(self.nodes)]
        self.tell(f"add {new.name}")
        self.nodes.append(new.start(*new.as_replica_of(self.planned)))

    def empty_replica(self):
        replica = self.random.choice(self.replicas())
        self.shut_down(replica)
        self.tell(f"empty and start {replica.name}")
        shutil.rmtree(replica.data)
        replica.start(*replica.as_replica_of(self.planned))

    # What the steps are made of.

    def tell(self, event):
        self.story.append(event)

    def replicas(self):
        return [each for each in self.nodes if each is not self.leader]

    def shut_down(self, node):
        how = self.random.choice([node.kill, node.stop])
        self.tell(f"{how.__name__} {node.name}")
        how()

    def resume(self, node):
        if node.is_down():
            self.tell(f"start {node.name}")
            node.start()

    def let_some_replicas_lag(self):
        share = self.random.choice([0.4, 1])  # with all of them down, only the leader has the last writes
        for each in self.replicas():
            if self.random.random() < share:
                self.shut_down(each)
        self.writer.go_on()

    def make_leader(self, node):
        """Returns the warning, or None."""
        self.tell(f"promote {node.name}")
        warning = node.promote()
        self.leader = node
        self.assertEqual(node.promote(), warning, "a repeated promotion has another answer")
        self.writer.go_on()
        return warning

    def recover(self):
        """Brings all nodes back, waits until the group is healthy, and compares the copies."""
        for each in self.random.sample(self.nodes, len(self.nodes)):
            self.resume(each)
        self.tell("wait for a healthy group")
        self.writer.go_on()
        until(lambda: self.leader.healthy_role() == "leader")
        until(lambda: all(each.healthy_role() == "replica" for each in self.replicas()))
        with self.writer.pause:
            for each in self.replicas():
                until(lambda: cityhall("verify", self.leader.data, each.data, codes=(0, 1)).returncode == 0)
                until(lambda: each.keys() == self.leader.keys())
            self.replicated = self.leader.keys()
            missing = self.writer.acknowledged.keys() - self.replicated
        self.assertEqual(sorted(missing), [], "acknowledged writes are missing")


class Failovers(Test):
    def diverge(self, old, new):
        """Each leads while the other is down, and takes a write. The old leader goes on running."""
        old.kill()
        new.promote()
        until(lambda: new.put("of-new"))
        new.kill()
        old.start()
        until(lambda: old.put("of-old"))

    def test_a_repeated_promotion_repeats_its_warning(self):
        old, new = Node(self, 1).start("leader"), Node(self, 2)
        new.start(*new.as_replica_of([old]))
        until(lambda: old.put("key") and new.healthy_role())
        old.kill()
        first = new.promote()
        self.assertIsNotNone(first)
        self.assertEqual(new.promote(), first)
        for end in new.stop, new.kill:
            end()
            new.start()
            until(lambda: new.put("key"))
            self.assertEqual(new.promote(), first, f"after a {end.__name__} and a restart")

    def test_an_old_leader_that_has_gone_on_keeps_its_writes_once_it_is_promoted(self):
        old, new = Node(self, 1).start("leader"), Node(self, 2)
        new.start(*new.as_replica_of([old]))
        until(lambda: old.put("both") and new.healthy_role() and new.keys())
        self.diverge(old, new)
        new.start()
        until(lambda: "two histories" in old.log.read_text())
        new.kill()
        old.stop()
        first = old.start().promote()
        self.assertIn("has other writes", first)
        old.stop()
        old.start()
        new.start()
        until(lambda: new.healthy_role() and new.keys() == {"both", "of-old"})
        self.assertEqual(old.keys(), {"both", "of-old"})
        self.assertEqual(old.promote(), first)

    def test_a_replica_that_takes_over_during_a_conflict_names_the_other_side_and_keeps_its_own(self):
        old, new, third = nodes = [Node(self, number) for number in (1, 2, 3)]
        old.start("leader")
        for each in new, third:
            each.start(*each.as_replica_of(nodes))
        until(lambda: old.put("both") and all(each.healthy_role() and each.keys() for each in (new, third)))
        third.kill()
        self.diverge(old, new)
        third.start()
        until(lambda: "of-old" in third.keys())
        new.start()
        until(lambda: "two histories" in old.log.read_text())
        new.kill()
        self.assertIn(f":{new.port} has other writes", third.promote())
        new.start()
        until(lambda: new.healthy_role() and new.keys() == {"both", "of-old"})
        self.assertEqual(third.keys(), {"both", "of-old"})

    def test_the_promotion_of_an_emptied_leader_names_the_replica_that_has_its_keys(self):
        leader, replica = Node(self, 1).start("leader"), Node(self, 2)
        replica.start(*replica.as_replica_of([leader]))
        until(lambda: leader.put("key") and replica.healthy_role() and replica.keys())
        leader.kill()
        shutil.rmtree(leader.data)
        leader.start()
        self.assertIn("has another database", until(leader.promote))


if __name__ == "__main__":
    unittest.main()
