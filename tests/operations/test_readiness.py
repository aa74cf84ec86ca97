"""A node that is not ready gives the reason in its status, at /readyz and in its log."""

import shutil

from harness import Case, main, until
from systems import Chat, Live, PrkdbCluster, Raft, Sharded, System

DIVERGED = "knows to be committed"
UNFILLED = "does not vote until a leader has filled it"


def status(system: System, node: int) -> str:
    where = system.address(node)
    if isinstance(system, Sharded):
        return system.answer(f"sharded_kv --endpoints {node}={where} status")
    commands = {
        Chat: f"chat_node health --endpoints {where}",
        Live: f"live_ctl --endpoints {where} status",
        PrkdbCluster: f"prkdb health --addr {where}",
        Raft: f"raft_ctl --endpoints {where} status",
    }
    return system.answer(commands[type(system)])


class Readiness(Case):
    def expect_reason(self, system: System, node: int, reason: str) -> None:
        until(lambda: reason in system.fetch(node, "/readyz")[1])
        until(lambda: reason in status(system, node))
        until(lambda: any("is not ready: " in line and reason in line for line in system.log(node).splitlines()))

    def begin(self, system: System) -> None:
        system.start()
        for node in system.running:  # each shard has its group's id then
            until(lambda: system.fetch(node, "/readyz")[0] == 200)
        system.put("saved")
        system.expect("saved")

    def empty_two_nodes(self, system: System) -> None:
        self.begin(system)
        system.lose(1, 2)
        system.stop(3)  # as their leader it would fill them
        system.start(3)
        system.start(1, 2)
        self.expect_reason(system, 3, f"node 2 {UNFILLED}")
        self.assertIn("no leader: ", system.fetch(3, "/readyz")[1])

    def restore_old_copies(self, system: System, *nodes: int) -> None:
        """Afterwards only the other node has the last writes."""
        system.stop(*nodes)
        for node in nodes:
            shutil.copytree(system.data(node), self.root / f"old-{node}")
        system.start(*nodes)
        for number in range(8):
            system.put(f"forgotten-{number}")
        system.expect("forgotten-7")
        system.stop()
        for node in nodes:
            shutil.rmtree(system.data(node))
            (self.root / f"old-{node}").rename(system.data(node))
        for _ in range(3):  # a later term than the other node's
            system.start(*nodes)
            system.await_leaders()
            until(lambda: system.fetch(nodes[0], "/readyz")[0] == 200)
            system.stop()
        system.start(*nodes)
        for number in range(16):
            system.put(f"instead-{number}")
        system.expect("instead-15")

    def keep_the_good_copy(self, system: System) -> None:
        self.begin(system)
        self.restore_old_copies(system, 1, 3)
        system.start(2)
        self.expect_reason(system, 2, DIVERGED)

    def test_sharded_kv_that_survives_two_emptied_machines(self) -> None:
        self.empty_two_nodes(Sharded(self))

    def test_raft_that_survives_two_emptied_nodes(self) -> None:
        self.empty_two_nodes(Raft(self))

    def test_chat_on_raft_that_survives_two_emptied_nodes(self) -> None:
        self.empty_two_nodes(Chat(self, "--election", "raft"))

    def test_sharded_kv_with_the_good_copy(self) -> None:
        self.keep_the_good_copy(Sharded(self))

    def test_prkdb_cluster_with_the_good_copy(self) -> None:
        self.keep_the_good_copy(PrkdbCluster(self))

    def test_live_files_learner_whose_voter_was_restored(self) -> None:
        system = Live(self)
        system.founders, system.joining = (1,), {2}
        system.start(1, 2)
        until(lambda: system.succeeds(f"live_ctl --endpoints {system.address(1)} add 2 {system.address(2)}"))
        system.put("saved")
        system.expect("saved")
        self.restore_old_copies(system, 1)
        system.start(2)
        self.expect_reason(system, 2, DIVERGED)

    def test_emptied_sharded_kv_with_other_shards_is_refused_and_then_takes_the_right_number(self) -> None:
        system = Sharded(self)
        self.begin(system)
        for node in 1, 3:  # only a lower id dials
            system.lose(node)
            system.await_leaders()
            refused = self.attempt(*" ".join(system.command(node)).replace("--shards 2", "--shards 5").split())
            self.assertEqual(refused.returncode, 3)
            self.assertIn("has --shards 2, not 5", refused.stderr)
            system.start(node)
            until(lambda: system.fetch(node, "/readyz")[0] == 200)

    def test_new_sharded_kv_waits_until_another_machine_has_its_number_of_shards(self) -> None:
        system = Sharded(self)
        system.start(3)
        other = self.spawn("other", *" ".join(system.command(1)).replace("--shards 2", "--shards 5").split())
        self.expect_reason(system, 3, "machine 1 has --shards 5, not 2")
        other.terminate()
        self.assertEqual(other.wait(60), 0)
        system.start(1)
        system.put("saved")
        until(lambda: "this node is ready" in system.log(3))

    def test_sharded_kv_names_a_machine_of_another_store(self) -> None:
        system, other = Sharded(self), Sharded(self, "--cluster", "other")
        self.begin(system)
        system.stop()
        other.port = system.port
        other.start(2)
        system.start(1)
        self.expect_reason(system, 1, "belongs to cluster 'other")
        until(lambda: "Refused a connection of" in other.log(2))


if __name__ == "__main__":
    main()
