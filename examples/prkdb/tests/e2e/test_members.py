"""Adding, promoting and removing the members of a cluster."""

import json
import os
import unittest

from nodes import Node, Test, elected, request, until

PATIENT = ("--timeout", "60s")


def roles(node, *flags):
    listed = json.loads(node.cli("members", "-o", "json", *PATIENT, *flags))["members"]
    return {each["name"]: each["role"] for each in listed}


def probes(node):
    """The status codes for liveness and readiness."""
    return tuple(request(node.monitor, "GET", path).status for path in ("/healthz", "/readyz"))


class Members(Test):
    def founder(self, *flags):
        node = Node(self, "node-1")
        return node.start("member", "--peer", f"node-1={node.address}", *flags)

    def join(self, name, at, *flags):
        node = Node(self, name).start("member", "--join", *flags)
        at.cli("members", "add", name, node.address, *PATIENT)
        return node

    def test_a_new_member_gets_a_snapshot_and_outlives_the_founders(self):
        flags = ("--retain", "16k")
        founders = self.cluster(*flags)
        at_founders = ("--addr", ",".join(each.address for each in founders), *PATIENT)
        for key in range(12):
            padded = json.dumps({"padding": os.urandom(8000).hex()})
            self.cli("put", "order", str(key), padded, *at_founders)
        until(lambda: all(each.http("GET", "/replication/changes?since=0").status == 410 for each in founders))

        new = Node(self, "extra-4").start("member", "--join", "--storage", "rocksdb", *flags)
        self.assertEqual((new.status()["role"], probes(new), new.metric("voter")), ("joining", (200, 503), 0))
        self.assertIn("not a member yet", new.cli("get", "order", "1", code=3))
        follower = next(each for each in founders if each is not elected(founders))
        for _ in range(2):
            listed = follower.cli("members", "add", "extra-4", new.address, *PATIENT)
            self.assertRegex(listed, r"extra-4 .* learner  no")
        until(lambda: probes(new) == (200, 200))
        self.assertEqual((new.status()["role"], len(new.records())), ("learner", 12))
        self.assertEqual((new.metric("snapshots_received_total"), new.metric("members", "learner")), (1, 1))
        follower.cli("members", "promote", "extra-4", *PATIENT)

        for each in new, founders[0]:
            each.stop()
            each.start()
            self.assertEqual(roles(each), dict.fromkeys(("node-1", "node-2", "node-3", "extra-4"), "voter"))
        for each in founders:
            until(lambda: all(probes(one) == (200, 200) for one in (new, *founders[founders.index(each) :])))
            new.cli("members", "remove", each.name, *PATIENT)
        self.assertEqual(roles(new), {"extra-4": "voter"})
        until(lambda: founders[0].status()["role"] == "removed")
        self.assertEqual(probes(founders[0]), (200, 503))
        self.assertIn("was removed", founders[0].cli("get", "order", "1", code=3))

        new.cli("members", "add", "node-1", founders[0].address, *PATIENT)
        until(lambda: probes(founders[0]) == (200, 200))
        written = self.cli("put", "order", "new", "{}", *at_founders)
        self.assertIn("new", founders[0].records(after=written))
        self.assertIn(new.address, founders[0].cli("put", "order", "1", "{}", code=3))

    def test_a_leader_hands_over_to_be_removed_and_a_removed_learner_finds_out(self):
        first = self.founder()
        second = self.join("node-2", first)
        first.cli("members", "promote", "node-2", *PATIENT)
        learner = self.join("node-3", first, "--request-timeout", "500ms")
        until(lambda: learner.status()["healthy"])
        old = elected([first, second])
        splits = old.status()["split_brains"]
        self.assertNotIn(old.name, old.cli("members", "remove", old.name, *PATIENT))
        self.assertEqual(old.status()["split_brains"], splits)

        learner.cli("members", "remove", "node-3", *PATIENT)
        learner.complains("was removed")
        elected([first, second]).cli("members", "add", "node-3", learner.address, *PATIENT)
        until(lambda: learner.status()["healthy"])

    def test_changes_that_would_do_harm_are_refused(self):
        first = self.founder()
        second = self.join("node-2", first)
        absent = Node(self, "node-3")
        first.cli("members", "add", "node-3", absent.address)
        for words, *command in (
            ("node-9 is not a member", "promote", "node-9"),
            ("node-2 has that number", "remove", "other-2"),
            ("has that number", "add", "node-2", "localhost:1"),
            ("has that address", "add", "node-9", second.address),
            ("is the last voter", "remove", "node-1"),
            ("it is not connected", "promote", "node-3", "--timeout", "4s"),
        ):
            self.assertIn(words, first.cli("members", *command, code=1))
        first.cli("members", "promote", "node-2", *PATIENT)
        absent.start("member", "--join")
        first.cli("members", "promote", "node-3", *PATIENT)
        absent.kill()
        until(lambda: not elected([first, second]).status()["followers"]["node-3"]["connected"])
        self.assertIn("no quorum", first.cli("members", "remove", "node-2", *PATIENT, code=1))

        second.kill()
        until(lambda: probes(first) == (200, 503))
        self.assertRegex(first.cli("members", "--timeout", "4s", code=3), r"(?s)node-3 .* voter.*out of date")

    def test_wrong_arguments_are_named(self):
        node = Node(self, "node-0")
        for words, *command in (
            ("or --join", *node.command("member")),
            ("above 0", *node.command("member", "--join")),
            ("needs --listen", "member", "--id", "node-4", "--join"),
            ("above 0", "members", "add", "spare", "localhost:1", "--addr", node.address),
            ("the members connect to", "members", "add", "node-4", "0.0.0.0:1", "--addr", node.address),
            ("give it once", "members", "--addr", node.address, "--addr", node.api),
            ("not in a cluster", "members", "promote", "node-2", "--addr", self.leader().address),
        ):
            self.assertIn(words, self.cli(*command, code=2))
        node.cli("members", "remove", "node-1", code=3)

    def test_a_list_needs_the_right_to_read_and_a_change_the_right_to_replicate(self):
        (self.root / "tokens").write_text("read r\nwrite w\nreplicate n\n")
        first = self.founder("--tokens", "tokens")
        self.assertIn("token is required", first.cli("members", code=2))
        add = ("add", "node-2", Node(self, "node-2").address)
        for command in add, ("promote", "node-1"), ("remove", "node-1"):
            self.assertIn("right to replicate", first.cli("members", *command, "--bearer", "w", code=2))
        first.cli("members", *add, "--bearer", "n", *PATIENT)
        self.assertEqual(roles(first, "--bearer", "r"), {"node-1": "voter", "node-2": "learner"})


if __name__ == "__main__":
    unittest.main()
