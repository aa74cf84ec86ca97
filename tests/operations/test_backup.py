"""Each backup of the page restores its system after all nodes are lost."""

import re

import page
from harness import Case, main, shell, until
from systems import Chat, CityHall, Live, Prkdb, PrkdbCluster, Raft, Sharded, System


class Backup(Case):
    def begin(self, system: System) -> None:
        system.start()
        system.put("saved")
        system.expect("saved")

    def check(self, system: System) -> None:
        system.put("later")
        system.expect("saved")
        system.expect("later")

    def restore_leader_from_copy(self, system: System) -> None:
        self.begin(system)
        system.stop(2)
        self.follow("archive", data=system.data(2), backup="backup")
        system.start(2)
        system.lose()
        self.follow("unpack", data=system.data(1), backup="backup")
        system.start()
        self.check(system)

    def unpack_for_one_node(self, system: System) -> None:
        self.begin(system)
        system.stop(1)  # the lowest id, which wins no bully election
        self.follow("archive", data=system.data(1), backup="backup")
        system.lose()
        self.output("rm", "-r", str(system.data(1)))
        self.follow("unpack", data=system.data(1), backup="backup")

    def restore_raft_group(self, system: System, *group: str) -> None:
        self.unpack_for_one_node(system)
        system.recover(1)
        system.start(1)
        system.start(2, 3)
        self.check(system)
        until(lambda: system.obeys(*group, "transfer", "3"))

    def restore_group_from_one_node(self, system: System) -> None:
        self.unpack_for_one_node(system)
        system.start(1, 2)
        system.await_leaders()
        system.start(3)
        self.check(system)

    def test_cityhall(self) -> None:
        self.restore_leader_from_copy(CityHall(self))

    def test_cityhall_while_it_runs(self) -> None:
        system = CityHall(self)
        self.begin(system)
        readme = (page.SOURCE / "examples/cityhall/README.md").read_text()
        (self.root / "D").symlink_to(system.data(1))
        self.output(*shell(re.findall(r"## Backups\n.*?```sh\n(.*?)```", readme, re.S)[0]))
        system.lose()
        (self.root / "B").rename(system.data(1))
        system.start()
        self.check(system)

    def test_chat(self) -> None:
        self.restore_group_from_one_node(Chat(self))

    def test_chat_with_quorum(self) -> None:
        system = Chat(self, "--majority-gate", "--quorum-acks")
        self.unpack_for_one_node(system)
        system.start(1)
        system.start(2, 3)
        self.check(system)

    def test_chat_on_raft(self) -> None:
        self.restore_raft_group(Chat(self, "--election", "raft"))

    def test_sharded_kv(self) -> None:
        system = Sharded(self)
        self.begin(system)
        keys = [f"key{each}" for each in range(8)]
        for key in keys:
            system.put(key)
        self.follow("sharded-backup", nodes=system.peers(), backup="backup")
        system.lose()

        def expect_refusal(reason: str, node: int = 1) -> None:
            done = self.attempt(*shell(page.block("sharded-restore"), backup="backup", id=node, data=system.data(1)))
            self.assertEqual(done.returncode, 1, done.stderr)
            self.assertIn(reason, done.stderr)

        (self.root / "backup/group-1").rename(self.root / "aside")
        expect_refusal("group-1 holds no backup")
        (self.root / "backup/group-1").symlink_to("group-0")
        expect_refusal("not of 'sharded_kv in 2 shards/1'")
        (self.root / "backup/group-1").unlink()
        (self.root / "aside").rename(self.root / "backup/group-1")
        expect_refusal("node 7 is no voter", node=7)
        for node in system.founders:
            self.follow("sharded-restore", backup="backup", id=node, data=system.data(node))
        expect_refusal("is not empty")
        (system.data(1) / "restoring").touch()
        self.assertIn("unfinished restore", self.attempt(*system.command(1)).stderr)
        (system.data(1) / "restoring").unlink()
        system.start()
        self.check(system)
        for key in keys:
            system.expect(key)

    def test_sharded_kv_from_a_directory(self) -> None:
        self.restore_raft_group(Sharded(self), "--group", "1")

    def test_prkdb(self) -> None:
        self.restore_leader_from_copy(Prkdb(self))

    def test_prkdb_after_a_promotion(self) -> None:
        system = Prkdb(self)
        self.begin(system)
        self.output("prkdb", "promote", "--addr", system.address(2))
        self.check(system)
        system.stop(1)
        self.follow("archive", data=system.data(1), backup="backup")
        system.lose()
        self.output("rm", "-r", str(system.data(1)))
        self.follow("unpack", data=system.data(1), backup="backup")
        for name in "role", "successor":
            (system.data(1) / name).unlink(missing_ok=True)
        self.assertIn("the last leader of this data is node-2", self.attempt(*system.command(1)).stderr)
        system.data(1).rename(system.data(2))
        system.leader = 2
        system.start(2)
        system.start(1)
        system.put("restored")
        for key in "saved", "later", "restored":
            system.expect(key)

    def test_prkdb_cluster(self) -> None:
        self.restore_raft_group(PrkdbCluster(self))

    def test_prkdb_export(self) -> None:
        old, new = PrkdbCluster(self), Prkdb(self)
        self.begin(old)
        odd = ["--", "other", "-clé 1"]
        value = '{"n":18446744073709551615,"text":"é\\n"}'
        self.output("prkdb", "put", "--addr", old.nodes(), *odd, value)
        self.follow("prkdb-export", nodes=old.nodes(), backup="backup")
        old.lose()
        new.start()
        self.follow("prkdb-import", nodes=new.nodes(), backup="backup")
        self.check(new)
        restored = self.output("prkdb", "get", "--addr", new.address(1), *odd)
        self.assertEqual(restored.strip(), value)

    def test_raft(self) -> None:
        system = Raft(self)
        self.begin(system)
        self.follow("raft-export", nodes=system.nodes(), backup="backup")
        system.lose()
        system.start()
        system.await_leaders()
        self.follow("raft-import", nodes=system.nodes(), backup="backup")
        self.check(system)

    def test_live_files(self) -> None:
        system = Live(self)
        self.begin(system)
        self.follow("live-archive", nodes=system.nodes(), folder=system.folder(2), backup="backup")
        system.lose()
        system.start()
        self.follow("live-unpack", folder=system.folder(3), backup="backup")
        self.check(system)


if __name__ == "__main__":
    main()
