"""The Python client and lockstep-ctl call a service under the sequencer, and under a leader with followers."""

import json
import shutil

from group import GroupCase, main, until
from harness import HOST, PORTS
import lockstep


class Engines(GroupCase):
    def begin(self, engine: str) -> None:
        self.found(3, engine, tls=True)
        until(lambda: self.attempt(*self.ctl_command("status")).returncode == 0)
        self.caller = self.client(tls=self.tls("ann"))
        self.watch = self.caller.watch()
        next(self.watch)
        self.add(1)
        self.assertEqual(self.watch.poll(60).value, {"now": 1})
        self.assertEqual(json.loads(self.ctl("read", "get", '{"who": "ann"}')), 1)
        self.assertIn("the same state", self.ctl("verify"))
        self.assertEqual(self.ctl("snapshot").count("has a snapshot"), 3)
        self.expect_refusal("members are fixed", "remove", "2")
        self.expect_refusal("members are fixed", "add", "4", "unix:absent.socket")
        self.expect_refusal("members are fixed", "replace", "2", "4", "unix:absent.socket")

    def ctl(self, *arguments: str) -> str:
        return str(self.output(*self.ctl_command("--timeout", "60s", *arguments)))

    def add(self, expected: int) -> None:
        self.assertEqual(self.caller.apply("add", who="ann", amount=1), {"now": expected})

    def expect_refusal(self, reason: str, *arguments: str) -> None:
        done = self.attempt(*self.ctl_command(*arguments))
        self.assertEqual(done.returncode, 1, done.stderr)
        self.assertIn(reason, done.stderr)

    def test_the_sequencer_fails_over_without_a_gap(self) -> None:
        self.begin("sequencer")
        self.expect_refusal("takes no transfers", "transfer", "1")
        self.kill(self.leader())
        self.add(2)
        self.assertEqual(self.watch.poll(60).value, {"now": 2})

    def test_a_promotion_without_the_leader_gives_a_gap(self) -> None:
        self.begin("shipping")
        self.assertIn("node 2 leads term 2", self.ctl("transfer", "2"))
        self.add(2)
        self.assertEqual(self.watch.poll(60).value, {"now": 2})
        self.ctl("verify")
        self.kill(2)
        self.assertIn("writes that only it has are missing", self.ctl("transfer", "3"))
        self.assertIsInstance(self.watch.poll(60), lockstep.Gap)
        self.assertEqual(self.caller.read("get", who="ann"), 2)
        self.add(3)
        self.assertEqual(self.watch.poll(60).value, {"now": 3})
        self.assertIn("node 1 leads term 4; all sessions have ended", self.ctl("transfer", "1", "--force"))

    def replaces_a_member_at_another_address(self, engine: str) -> None:
        self.begin(engine)
        self.kill(2)
        shutil.rmtree(self.root / "sample-2")
        self.addresses[1] = f"{HOST}:{next(PORTS)}"
        for node in 1, 3:
            self.kill(node)
            self.start(node, engine)
        self.start(2, engine)
        until(lambda: self.attempt(*self.ctl_command("status", at=self.addresses[0])).returncode == 0)
        self.caller = self.client(tls=self.tls("ann"))
        self.add(2)
        self.assertIn("the same state", self.ctl("verify"))

    def test_a_new_machine_of_the_sequencer_may_have_another_address(self) -> None:
        self.replaces_a_member_at_another_address("sequencer")

    def test_a_new_follower_may_have_another_address(self) -> None:
        self.replaces_a_member_at_another_address("shipping")

    def test_status_advises_a_transfer_after_the_leader_was_emptied(self) -> None:
        self.begin("shipping")
        self.kill(1)
        shutil.rmtree(self.root / "sample-1")
        self.start(1, "shipping")
        until(lambda: "use `transfer ID`" in self.attempt(*self.ctl_command("status")).stderr)
        self.ctl("transfer", "2")
        until(lambda: self.attempt(*self.ctl_command("status")).returncode == 0)


if __name__ == "__main__":
    main()
