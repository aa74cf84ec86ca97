"""The manual's backup and restore of a service under each engine, while a writer and a watcher stay connected."""

import shutil

from group import GroupCase, main, until
import lockstep


class Backup(GroupCase):
    def await_health(self) -> None:
        until(lambda: self.attempt(*self.ctl_command("status")).returncode == 0)

    def restore(self, engine: str, order: list[int]) -> None:
        for node in order:
            self.kill(node)
            shutil.rmtree(self.root / f"sample-{node}")
        for node in order:
            self.follow("service-restore", cluster="sample", backup="backup", id=node, data=f"sample-{node}")
        for node in order:
            self.start(node, engine)
            until(lambda: self.attempt(*self.ctl_command("members", at=self.addresses[node - 1])).returncode == 0)
        self.await_health()

    def survive_two_restores(self, engine: str) -> None:
        self.found(3, engine)
        self.await_health()
        writer, watcher = self.client(), self.client()
        watch = watcher.watch()
        next(watch)

        def add(amount: int, expected: int) -> None:
            self.assertEqual(writer.apply("add", who="ann", amount=amount), {"now": expected})
            self.assertEqual(watch.poll(60).value, {"now": expected})

        add(1, 1)
        self.follow("service-backup", cluster="sample", nodes=",".join(self.addresses), backup="backup")
        add(10, 11)
        for order in [2, 3, 1], [1, 3, 2]:
            before = writer.session
            self.restore(engine, order)
            self.assertIsInstance(watch.poll(60), lockstep.Gap)
            self.assertEqual(writer.read("get", who="ann"), 1)
            add(100, 101)
            self.assertNotEqual(writer.session, before)
        self.assertIn("the same state", self.output(*self.ctl_command("--timeout", "60s", "verify")))
        self.expect_refusal("not of 'other'", "--cluster", "other", "restore", "backup", "1", "other-1")
        self.output("lockstep-ctl", "--cluster", "other", "restore", "--force", "backup", "1", "other-1")

    def expect_refusal(self, reason: str, *arguments: str) -> None:
        done = self.attempt("lockstep-ctl", *arguments)
        self.assertNotEqual(done.returncode, 0)
        self.assertIn(reason, done.stderr)

    def expect_fixed_members(self, engine: str) -> None:
        self.expect_refusal("members are fixed", "--cluster", "sample", "restore", "backup", "1", "db1:7101", "alone")
        self.expect_refusal(f"under {engine}, not to", "--cluster", "other", "recover-group", "1", "other-1")

    def test_raft(self) -> None:
        self.survive_two_restores("old")
        self.expect_refusal("DIR is required", "--cluster", "sample", "restore", "backup", "1", "db1:7101")
        self.expect_refusal("node 4 is no voter", "--cluster", "sample", "restore", "backup", "4", "sample-4")

    def test_sequencer(self) -> None:
        self.survive_two_restores("sequencer")
        self.expect_fixed_members("the sequencer")

    def test_shipping(self) -> None:
        self.survive_two_restores("shipping")
        self.expect_fixed_members("a leader with followers")


if __name__ == "__main__":
    main()
