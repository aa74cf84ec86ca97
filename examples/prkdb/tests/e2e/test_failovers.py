"""A leader with followers under kills, promotions and edits.

SEED chooses another random run, and ROUNDS makes it longer. A seed fixes the random choices, but not the timing.
"""

import http.client
import itertools
import json
import os
import random
import shutil
import signal
import subprocess
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor

from nodes import BIN, Node, Test, until

SEED = int(os.environ.get("SEED", "1"))
ROUNDS = int(os.environ.get("ROUNDS", "12"))
BRIEF = ("--request-timeout", "500ms")
MOST_NODES = 4


def attempt(node, *arguments):
    """Runs a command that may be refused."""
    command = [BIN / "prkdb", *arguments, "--endpoints", node.address]
    done = subprocess.run(command, capture_output=True, text=True, timeout=90)
    assert done.returncode in (0, 1, 3, 4), done.stdout + done.stderr
    return done


def warnings(done):
    """Without their timestamps."""
    return [line.partition(" warning ")[2] for line in done.stderr.splitlines() if " warning " in line]


def promote(node):
    """Returns the warnings of a promotion that must succeed."""
    done = attempt(node, "promote")
    assert done.returncode == 0, done.stderr
    return warnings(done)


def members(node):
    """The names of those that count; None if the node cannot tell now."""
    done = attempt(node, "members", "-o", "json")
    return None if done.returncode else {each["name"] for each in json.loads(done.stdout)["members"]}


def healthy(*nodes):
    return all(each.status()["healthy"] for each in nodes)


def put_at_all(key, leader, *followers):
    """Waits until the followers have stored the write. They show it earlier, and a kill would then take it from them."""
    written = leader.put(key)
    for each in followers:
        each.records(after=written)
        until(lambda: leader.status()["followers"][each.name]["pending"] == 0)


class Unnamed(Node):
    """Runs with the default --id."""

    def command(self, role, *flags):
        words = super().command(role, *flags)
        at = words.index("--id")
        return words[:at] + words[at + 2 :]


class Clients:
    """A writer and a reader for each node, so that a frozen node stalls only its own clients."""

    def __init__(self):
        self.acknowledged, self.shown = set(), set()
        self.attempts = 0
        self.keys = itertools.count(1)
        self.lock, self.ending = threading.Lock(), threading.Event()
        self.threads, self.jobs = ThreadPoolExecutor(2 * (ROUNDS + MOST_NODES)), []

    def use(self, node):
        self.jobs += [self.threads.submit(self.repeat, work, node) for work in (self.write, self.read)]

    def repeat(self, work, node):
        while not self.ending.wait(0.03) and not node.is_retired:
            try:
                work(node)
            except OSError, http.client.HTTPException:
                pass  # the node is down

    def write(self, node):
        """Returns the answer if the write was acknowledged."""
        with self.lock:
            key = str(next(self.keys))
            self.attempts += 1
        answer = node.http("PUT", f"/collections/order/{key}", "{}")
        assert answer.status in (200, 421, 503, 504), answer.text
        if answer.status != 200:
            return None
        with self.lock:
            self.acknowledged.add(key)
        return answer.json()

    def read(self, node):
        answer = node.http("GET", f"/collections/order?from={max(node.newest_shown - 50, 0)}&limit=10000")
        assert answer.status in (200, 503), answer.text
        keys = {each["key"] for each in answer.json()["records"]} if answer.status == 200 else set()
        node.newest_shown = max(map(int, keys), default=node.newest_shown)
        with self.lock:
            self.shown |= keys

    def so_far(self):
        with self.lock:
            return set(self.acknowledged), set(self.shown)

    def go_on(self):
        """Waits for some more attempts to write. The group may be unable to acknowledge them."""
        enough = self.attempts + 20
        until(lambda: self.attempts >= enough)

    def end(self):
        self.ending.set()
        self.threads.shutdown()


class Peer(Node):
    """A node of the random run."""

    def __init__(self, test, name):
        super().__init__(test, name)
        self.is_frozen = self.is_retired = False
        self.newest_shown = 0

    def is_down(self):
        return self.process.returncode is not None

    def answers(self):
        return not self.is_down() and not self.is_frozen

    def freeze(self):
        self.process.send_signal(signal.SIGSTOP)
        self.is_frozen = True

    def thaw(self):
        self.process.send_signal(signal.SIGCONT)
        self.is_frozen = False

    def without_min_followers(self):
        """Its command line without that flag, which comes last."""
        return self.arguments[:-2] if "--min-followers" in self.arguments else self.arguments

    def versions(self, up_to):
        """The keys that were written no later than the write `up_to`, with their versions."""
        answer = self.http("GET", "/replication/snapshot?wait=50s", headers={"Prkdb-After": up_to["token"]})
        assert answer.status == 200, answer.text
        records = map(json.loads, answer.text.splitlines())
        return {each["key"]: each["version"] for each in records if each["version"] <= up_to["version"]}


class RandomRun(Test):
    """Each round begins with a healthy group, takes one step, and ends with `recover()`."""

    def test_kills_promotions_and_edits_lose_no_write(self):
        self.random = random.Random(SEED)
        self.names = (f"p{number}" for number in itertools.count(1))
        self.nodes, self.story, self.clients = [], [], Clients()
        try:
            self.found_group()
            self.recover()
            for step in itertools.islice(self.steps(), ROUNDS):
                self.tell(f"-- {step.__name__}: {len(self.nodes)} nodes, --min-followers {self.min_followers}")
                self.clients.go_on()
                step()
                self.recover()
        except Exception as failure:
            failure.add_note("\n".join([f"SEED={SEED} ROUNDS={ROUNDS}", *self.story[-40:]]))
            for each in self.nodes:
                failure.add_note("\n".join([f"The log of {each.name}:", *each.log.read_text().splitlines()[-20:]]))
            raise
        finally:
            for each in self.nodes:
                each.thaw()
            self.clients.end()

    def steps(self):
        """Shuffled rather than drawn, so that a short run takes each kind of step."""
        while True:
            deck = [self.faults, self.faults, self.hand_over, self.fail_over]
            deck += [self.edit_min_followers, self.add_follower, self.empty_follower, self.retire_follower]
            self.random.shuffle(deck)
            yield from deck

    def found_group(self):
        size = self.random.randint(2, MOST_NODES)
        self.min_followers = self.random.randint(1, min(2, size - 1))
        self.leading = self.new_node("leader", *BRIEF, "--min-followers", str(self.min_followers))
        for _ in range(size - 1):
            self.new_node(*self.as_follower())

    # The steps.

    def faults(self):
        for _ in range(self.random.randint(2, 4)):
            self.random.choice([self.take_out_any, self.take_out_any, self.resume_any, self.promote_any])()
            self.clients.go_on()

    def hand_over(self):
        self.promote_any()

    def fail_over(self):
        """The successor may have missed the last writes."""
        successor = self.random.choice(self.followers())
        if self.random.random() < 0.5:
            self.take_out(successor)
            self.clients.go_on()
        self.replace_leader_by(successor)

    def edit_min_followers(self):
        others = [each for each in range(1, len(self.nodes)) if each != self.min_followers]
        if not others:
            return self.add_follower()
        wanted = self.random.choice(others)
        # Only a raise may be missed: a lowering without enough members is forced.
        if wanted > self.min_followers and self.random.random() < 0.5:
            absent = self.random.choice(self.followers())
            self.shut_down(absent)
            self.restart_leader_with(wanted)
            self.clients.go_on()
            self.replace_leader_by(absent)
            self.recover()
        # A node with an outdated flag would undo the edit when it leads.
        for each in self.followers():
            if each.arguments != each.without_min_followers():
                self.shut_down(each)
                self.start(each, *each.without_min_followers())
                self.recover()
        self.restart_leader_with(wanted)
        self.min_followers = wanted

    def add_follower(self):
        """Another follower misses the addition, and may be promoted next."""
        if len(self.nodes) == MOST_NODES:
            return self.retire_follower()
        absent = self.random.choice(self.followers())
        can_store_it = len(self.followers()) > self.min_followers
        self.shut_down(absent)
        new = self.new_node(*self.as_follower())
        if can_store_it:
            until(lambda: healthy(new))
        self.clients.go_on()
        if self.random.random() < 0.7:
            self.replace_leader_by(absent)

    def empty_follower(self):
        follower = self.random.choice(self.followers())
        self.shut_down(follower)
        self.tell(f"empty {follower.name}")
        shutil.rmtree(follower.data)
        self.start(follower, *self.as_follower())

    def retire_follower(self):
        """Adds a replacement first if the follower is needed."""
        follower = self.random.choice(self.followers())

        def is_removed():
            return attempt(self.leading, "members", "remove", follower.name).returncode == 0

        self.assertFalse(is_removed(), "a connected follower was removed")
        self.shut_down(follower)
        self.tell(f"retire {follower.name}")
        if len(self.followers()) == self.min_followers:
            until(lambda: not self.leading.status()["followers"].get(follower.name, {}).get("connected"))
            self.assertFalse(is_removed(), "fewer than --min-followers followers remain")
            if len(self.nodes) == MOST_NODES:
                return
            self.new_node(*self.as_follower())
            self.recover()
            self.shut_down(follower)
        # A removal that has timed out may have been stored.
        until(lambda: is_removed() or follower.name not in (members(self.leading) or {follower.name}))
        follower.is_retired = True
        self.nodes.remove(follower)
        if self.random.random() < 0.5:
            self.recover()
            self.fail_over()

    # What the steps are made of.

    def tell(self, event):
        self.story.append(event)

    def followers(self):
        return [each for each in self.nodes if each is not self.leading]

    def as_follower(self):
        mode = self.random.choice(["pull", "long_poll", "push"])
        return "follower", "--leader", self.leading.address, "--mode", mode, *BRIEF

    def new_node(self, *arguments):
        node = Peer(self, next(self.names))
        self.start(node, *arguments)
        self.nodes.append(node)
        self.clients.use(node)
        return node

    def start(self, node, *arguments):
        self.tell(" ".join(["start", node.name, *arguments]))
        node.start(*arguments)

    def shut_down(self, node):
        how = self.random.choice([node.kill, node.stop])
        self.tell(f"{how.__name__} {node.name}")
        how()

    def take_out(self, node):
        if self.random.random() < 0.7:
            return self.shut_down(node)
        self.tell(f"freeze {node.name}")
        node.freeze()

    def resume(self, node):
        if node.is_down():
            self.start(node)
        elif node.is_frozen:
            self.tell(f"thaw {node.name}")
            node.thaw()

    def resume_all(self):
        absent = [each for each in self.nodes if not each.answers()]
        self.random.shuffle(absent)
        for each in absent:
            self.resume(each)

    def take_out_any(self):
        """Leaves one node, whose clients go on."""
        if len(running := [each for each in self.nodes if each.answers()]) > 1:
            self.take_out(self.random.choice(running))

    def resume_any(self):
        if absent := [each for each in self.nodes if not each.answers()]:
            self.resume(self.random.choice(absent))

    def promote_any(self):
        if running := [each for each in self.followers() if each.answers()]:
            self.make_leader(self.random.choice(running))

    def restart_leader_with(self, min_followers):
        self.shut_down(self.leading)
        self.start(self.leading, *self.leading.without_min_followers(), "--min-followers", str(min_followers))

    def replace_leader_by(self, successor):
        """Other nodes may fail with the leader, so that the successor cannot learn from them what it has missed."""
        self.take_out(self.leading)
        for each in self.followers():
            if each is not successor and each.answers() and self.random.random() < 0.5:
                self.take_out(each)
        self.resume(successor)
        self.make_leader(successor)
        self.clients.go_on()

    def make_leader(self, node):
        def accepted():
            done = attempt(node, "promote")
            self.tell(f"promote {node.name}: exit code {done.returncode} {done.stderr.strip()}")
            if done.returncode == 0:
                return done
            self.resume_all()  # too few members may have answered
            return None

        answer = warnings(until(accepted))
        self.leading = node
        self.check_answers(answer, promote(node))

    # The checks.

    def check_answers(self, first, repeated):
        self.assertEqual(first, [], "a promotion without force has warned")
        self.assertEqual(repeated, [], "a repeated promotion has warned")

    def check_members(self):
        until(lambda: members(self.leading) == {each.name for each in self.nodes})

    def write_in_healthy_group(self):
        """Returns None unless all nodes are healthy and follow one leader, which acknowledges a write."""
        states = {each: each.status() for each in self.nodes}
        leaders = [each for each, state in states.items() if state["role"] == "leader"]
        if len(leaders) != 1:
            return None
        if not all(state["healthy"] and state["leader_address"] == leaders[0].address for state in states.values()):
            return None
        self.leading = leaders[0]
        return self.clients.write(self.leading)

    def recover(self):
        """Brings all nodes back, waits until the group is healthy, and compares the copies."""
        self.resume_all()
        acknowledged, shown = self.clients.so_far()
        self.tell("wait for a healthy group")
        last = until(self.write_in_healthy_group)
        copies = {each.name: each.versions(up_to=last) for each in self.nodes}
        for name, copy in copies.items():
            self.assertEqual(sorted(acknowledged - copy.keys()), [], f"{name} lacks acknowledged writes")
            self.assertEqual(sorted(shown - copy.keys()), [], f"{name} lacks keys that a reader has seen")
            self.assertEqual(copy, copies[self.leading.name], f"{name} differs from the leader")
        self.check_members()
        for job in self.clients.jobs:
            if job.done():
                job.result()


class Failovers(Test):
    def trio(self, *flags):
        """A leader and two followers, which know each other and have one write."""
        nodes = [Node(self, f"p{number}") for number in (1, 2, 3)]
        nodes[0].start("leader", *flags, *BRIEF)
        for each in nodes[1:]:
            each.start("follower", "--leader", nodes[0].address, *BRIEF)
        until(lambda: healthy(*nodes) and all(members(each) == {"p1", "p2", "p3"} for each in nodes))
        put_at_all(0, *nodes)
        return nodes

    def test_a_second_follower_with_the_same_id_is_refused(self):
        leader = self.leader("--min-followers", "1", *BRIEF)
        first = Unnamed(self, "first").start("follower", "--leader", leader.address, *BRIEF)
        until(lambda: healthy(leader, first))
        second = Unnamed(self, "second").start("follower", "--leader", leader.address, *BRIEF)
        second.complains("has this id")
        self.assertFalse(healthy(second))
        self.assertNotEqual(attempt(second, "promote").returncode, 0)

        until(lambda: healthy(leader, first))
        second.stop()
        written = leader.put("paid")
        leader.kill()
        self.assertNotEqual(attempt(second.start(), "promote").returncode, 0)
        self.assertEqual(promote(first), [])
        leader.start()
        self.assertIn("paid", first.records(after=written))

    def test_a_follower_that_is_no_longer_listed_does_not_block_a_promotion(self):
        p1, p2, p3, p4 = (Node(self, f"p{number}") for number in (1, 2, 3, 4))

        def start_leader(*followers):
            listed = ",".join(f"{each.name}={each.address}" for each in followers)
            p1.start("leader", "--min-followers", "1", "--follower", listed, *BRIEF)

        start_leader(p2, p3)
        for each in p2, p3:
            each.start("follower", "--leader", p1.address, *BRIEF)
        until(lambda: healthy(p1, p2, p3))
        self.assertEqual(members(p1), {"p1", "p2", "p3"})

        p3.stop()
        p1.stop()
        start_leader(p2, p4)
        p4.start("follower", "--leader", p1.address, *BRIEF)
        until(lambda: healthy(p1, p2, p4) and members(p1) == {"p1", "p2", "p4"})
        written = p1.put(1)
        for each in p2, p4:
            self.assertIn("1", each.records(after=written))

        p1.kill()
        self.assertEqual(promote(p2), [])
        until(lambda: p2.http("PUT", "/collections/order/2", "{}").status == 200)
        self.assertEqual(list(p2.records()), ["1", "2"])
        self.assertEqual(members(p2), {"p1", "p2", "p4"})

    def test_a_repeated_promotion_repeats_its_warning(self):
        old = self.leader(*BRIEF)
        new = self.follower(old, *BRIEF)
        self.assertIn("1", new.records(after=old.put(1)))
        old.kill()
        first = promote(new)
        self.assertIn("may have lost writes", "".join(first))
        self.assertEqual(promote(new), first)
        loss = json.loads(attempt(new, "promote", "-o", "json").stdout)["possible_loss"]
        self.assertTrue(loss and loss in "".join(first), loss)
        for end in new.stop, new.kill:
            end()
            new.start()
            until(lambda: new.http("PUT", "/collections/order/2", "{}").status == 200)
            self.assertEqual(promote(new), first, f"after a {end.__name__} and a restart")

    def test_the_warning_outlasts_an_epoch_in_which_the_new_leader_has_fetched_more(self):
        p1, p2, p3 = self.trio()
        p2.kill()
        put_at_all(1, p1, p3)
        p3.kill()
        p1.put(2)
        p1.kill()
        first = promote(p2.start())
        self.assertIn("may have lost writes", "".join(first))
        p2.stop()
        p2.start()
        p3.start()
        until(lambda: healthy(p2, p3) and list(p2.records()) == ["0", "1"])
        self.assertEqual(promote(p2), first)

    def conflict(self):
        """Two leaders of one epoch with a write each. The promotion of the first has lost nothing."""
        p1, p2, p3 = self.trio()
        p3.kill()
        self.assertEqual(promote(p2), [])
        p2.put("of-2")
        p1.kill()
        p2.kill()
        promote(p3.start())
        p3.put("of-3")
        p2.start().complains("two histories")
        return p2, p3

    def test_the_warning_of_a_promotion_that_has_ended_a_conflict_is_repeated_without_force(self):
        kept, other = self.conflict()
        forced = warnings(attempt(kept, "promote", "--force"))
        self.assertIn("p3 has other writes", "".join(forced))
        epoch = kept.status()["epoch"]
        until(lambda: healthy(kept, other))
        self.assertEqual(promote(kept), forced)
        self.assertEqual(kept.status()["epoch"], epoch)

    def test_a_promotion_names_the_other_side_of_a_conflict_that_is_down(self):
        kept, other = self.conflict()
        other.kill()
        first = promote(kept)
        self.assertIn("p3 has other writes", "".join(first))
        self.assertEqual(promote(kept), first)

    def test_an_old_leader_that_has_gone_on_keeps_its_writes_once_it_is_promoted(self):
        old = self.leader(*BRIEF)
        new = self.follower(old, *BRIEF)
        new.records(after=old.put("both"))
        old.kill()
        promote(new)
        new.put("of-new")
        new.kill()
        old.start()
        until(lambda: old.http("PUT", "/collections/order/of-old", "{}").status == 200)
        new.start()
        until(lambda: "two histories" in old.log.read_text())
        new.kill()
        old.stop()
        first = promote(old.start())
        self.assertIn(f"{new.name} has other writes", "".join(first))
        old.stop()
        new.start()
        old.start()
        until(lambda: healthy(old, new) and list(new.records()) == ["both", "of-old"])
        self.assertEqual(list(old.records()), ["both", "of-old"])
        self.assertEqual(promote(old), first)

    def test_a_refused_namesake_does_not_hide_a_follower_from_a_promotion(self):
        leader = self.leader(*BRIEF)
        laggard = self.follower(leader, *BRIEF)
        first = Unnamed(self, "first").start("follower", "--leader", leader.address, *BRIEF)
        until(lambda: healthy(leader, first, laggard) and len(members(laggard)) == 3)
        second = Unnamed(self, "second").start("follower", "--leader", leader.address, *BRIEF)
        second.complains("has this id")
        second.stop()
        listed = attempt(leader, "members").stdout
        self.assertIn(first.address, listed)
        laggard.kill()
        first.records(after=leader.put("paid"))
        leader.kill()
        promote(laggard.start())
        self.assertIn("paid", laggard.records())

    def test_a_leader_on_a_copy_stops_when_a_follower_shows_the_conflict(self):
        p1, p2, p3 = self.trio("--min-followers", "1")
        p3.stop()
        p1.stop()
        copy = p1.data.with_name("copy")
        shutil.copytree(p1.data, copy, ignore=shutil.ignore_patterns("role", "successor"))
        p1.start()
        until(lambda: p1.http("PUT", "/collections/order/1", "{}").status == 200)
        p2.kill()
        p1.kill()
        shutil.rmtree(p1.data)
        copy.rename(p1.data)
        p1.start()
        p3.start()
        until(lambda: p1.http("PUT", "/collections/order/2", "{}").status == 200)
        p2.start()
        p1.complains("two histories")
        self.assertFalse(healthy(p1))
        self.assertIn("p2 has other writes", "".join(warnings(attempt(p1, "promote", "--force"))))
        until(lambda: healthy(p1, p2, p3))

    def test_the_promotion_of_a_second_database_names_the_first(self):
        leader = self.leader(*BRIEF)
        follower = self.follower(leader, *BRIEF)
        follower.records(after=leader.put(1))
        leader.kill()
        shutil.rmtree(leader.data)
        leader.start().complains(f"{follower.name} has another database")
        first = promote(leader)
        self.assertIn(f"{follower.name} has another database", "".join(first))
        self.assertEqual(promote(leader), first)


if __name__ == "__main__":
    unittest.main()
