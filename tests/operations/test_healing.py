"""A node that has lost or damaged files rejoins its group in one start, and says so."""

import itertools
import shutil

from harness import Case, main, until
from systems import Chat, CityHall, Live, Prkdb, PrkdbCluster, Raft, Sharded, System

REFILLS = "the group refills this node"


def damage(system: System, node: int, key: str) -> None:
    text = f"value-of-{key}".encode()
    (path,) = (each for each in system.data(node).glob("**/log*/*.seg") if text in each.read_bytes())
    with open(path, "r+b") as file:
        file.seek(path.read_bytes().index(text))
        file.write(b"#")


class Healing(Case):
    def heals(self, system: System, lost: str) -> None:
        system.start()
        system.put("before")
        system.expect("before")
        system.stop(3)
        (folder,) = system.data(3).glob(lost)
        shutil.rmtree(folder)
        system.put("between")
        system.start(3)
        until(lambda: REFILLS in system.log(3))
        system.put("after")
        for key in "before", "between", "after":
            system.expect(key, 3)
        system.stop()

    def write_one_for_each(self, system: System) -> list[str]:
        system.start()
        keys = [f"key{node}" for node in system.founders]
        for key in *keys, "last":
            system.put(key)
            system.expect(key)
        return keys

    def test_all_members_are_damaged_while_they_are_stopped(self) -> None:
        for system in Raft(self), Chat(self, "--election", "raft"), PrkdbCluster(self):
            keys = self.write_one_for_each(system)
            system.stop()
            for node, key in zip(system.founders, keys):
                damage(system, node, key)
            system.start()
            system.put("after")
            for key in *keys, "after":
                system.expect(key)
            for node in system.founders:
                until(lambda: "the log is repaired from" in system.log(node))
                self.assertEqual(system.metric(node, "lockstep_repairs_total"), 1)
            system.stop()

    def test_all_members_are_damaged_while_they_run(self) -> None:
        system = Raft(self)
        for node, key in zip(system.founders, self.write_one_for_each(system)):
            damage(system, node, key)
        for node in system.founders:
            until(lambda: "is repaired from node" in system.log(node))
            self.assertEqual(system.metric(node, "lockstep_repairs_total"), 1)
        system.stop()
        for node in system.founders:
            self.output("lockstep-log", "verify", str(system.data(node) / "log"))

    def test_all_chat_nodes_are_damaged_while_they_are_stopped(self) -> None:
        system = Chat(self, "--majority-gate", "--quorum-acks")
        keys = self.write_one_for_each(system)
        system.stop()
        for node, key in zip(system.founders, keys):
            damage(system, node, key)
        system.start()
        system.put("after")
        system.expect("after")
        for node in system.founders:
            self.assertIn("is repaired from node", system.log(node))
            self.assertEqual(system.metric(node, "lockstep_repairs_total"), 1)

    def test_a_follower_is_damaged_while_it_is_stopped(self) -> None:
        for system in CityHall(self), Prkdb(self):
            keys = self.write_one_for_each(system)
            system.stop(2)
            damage(system, 2, keys[0])
            system.start(2)
            self.assertIn("is repaired from", system.log(2))
            system.stop(2)
            (segment,) = system.data(2).glob("log/*.seg")
            segment.write_bytes(b"")
            system.start(2)
            self.assertIn("the damaged files are moved to", system.log(2))
            self.assertTrue((system.data(2) / "damaged-1/log" / segment.name).exists())
            system.expect(keys[0], 2)
            self.assertEqual(system.metric(2, "lockstep_repairs_total"), 1)
            system.stop()

    def test_a_fixed_leader_is_damaged_while_it_is_stopped(self) -> None:
        for system in CityHall(self), Prkdb(self):
            keys = self.write_one_for_each(system)
            system.stop(1)
            damage(system, 1, keys[0])
            system.start(1)
            self.assertIn("is repaired from", system.log(1))
            self.assertEqual(system.metric(1, "lockstep_repairs_total"), 1)
            system.put("after")
            for key in *keys, "after":
                system.expect(key)
            system.stop()

    def test_all_members_move(self) -> None:
        for system in Chat(self, "--election", "raft"), PrkdbCluster(self), Live(self):
            self.write_one_for_each(system)
            system.stop()
            system.port.clear()
            system.start()
            system.put("after")
            system.expect("after")
            until(lambda: system.obeys("status"))  # it asks each member at the address that the group has
            system.stop()

    def test_a_follower_returns_with_an_empty_disk(self) -> None:
        for system in Raft(self), Chat(self, "--election", "raft"), PrkdbCluster(self), Live(self), Sharded(self):
            group = ["--group", "1"] if isinstance(system, Sharded) else []
            keys = self.write_one_for_each(system)
            until(lambda: system.obeys(*group, "transfer", "1"))
            system.lose(3)
            system.start(3)
            system.put("after")
            for key in *keys, "after":
                system.expect(key, 3)
            until(lambda: system.obeys(*group, "status"))
            system.stop()

    def test_a_new_follower_passes_a_damaged_record_of_its_leader(self) -> None:
        for system, has_copy in itertools.product((CityHall, Prkdb), (True, False)):
            self.passes_damage(system(self), has_copy)

    def passes_damage(self, system: System, has_copy: bool) -> None:
        keys = self.write_one_for_each(system)
        system.stop(1)
        system.start(1)  # it no longer has the records in memory
        system.put("restarted")
        system.expect("restarted")
        if not has_copy:
            system.stop(2)
        damage(system, 1, keys[0])
        system.start(3)
        for key in keys:
            system.expect(key, 3)
        self.assertIn("is repaired from" if has_copy else "no connected member has it", system.log(1))
        system.stop()

    def test_raft_cluster(self) -> None:
        self.heals(Raft(self), "log")

    def test_chat(self) -> None:
        self.heals(Chat(self, "--election", "raft"), "**/log")

    def test_chat_with_the_sequencer(self) -> None:
        for flags in (), ("--majority-gate", "--quorum-acks"):
            self.heals(Chat(self, *flags), "**/log")

    def test_prkdb(self) -> None:
        self.heals(PrkdbCluster(self), "raft/log")

    def test_live_files(self) -> None:
        self.heals(Live(self), "**/log")

    def test_sharded_kv(self) -> None:
        self.heals(Sharded(self), "group-1")


if __name__ == "__main__":
    main()
