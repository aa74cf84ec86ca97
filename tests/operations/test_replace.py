"""The page's steps replace a lost machine. Afterwards the group needs the new node for its majority."""

from harness import Case, main, until
from systems import Chat, CityHall, Live, Prkdb, PrkdbCluster, Raft, Sharded, System


class Replace(Case):
    def lose(self, system: System, node: int) -> None:
        system.start()
        system.put("before")
        system.expect("before")
        system.lose(node)

    def check(self, system: System) -> None:
        system.put("after")
        system.expect("before")
        system.expect("after")

    def test_cityhall_leader_and_replica(self) -> None:
        system = CityHall(self)
        self.lose(system, 1)
        system.stop(2)
        system.leader = 2
        system.start(2, 3)
        self.check(system)

    def test_prkdb_leader_and_follower(self) -> None:
        system = Prkdb(self)
        self.lose(system, 1)
        self.output("prkdb", "promote", "--addr", system.address(2))
        system.leader = 2
        system.start(3)
        self.check(system)

    def test_chat(self) -> None:
        system = Chat(self)
        self.lose(system, 3)
        system.start(3)
        self.check(system)

    def test_chat_with_quorum(self) -> None:
        system = Chat(self, "--majority-gate", "--quorum-acks")
        self.lose(system, 3)
        system.await_leaders()
        system.start(3)
        system.expect("before")
        system.lose(1)
        self.check(system)

    def test_sharded_kv(self) -> None:
        system = Sharded(self)
        self.lose(system, 3)
        system.await_leaders()
        system.start(3)
        for shard in "group-0", "group-1":  # node 3 may refill a shard in `log.1`, and does not vote until then
            diff = f"lockstep-log diff {system.data(2)}/{shard}/log"
            until(lambda: any(system.succeeds(f"{diff} {log}") for log in system.data(3).glob(f"{shard}/log*")))
        system.lose(1)
        self.check(system)

    def change_members(self, system: System, block: str, prefix: str = "") -> None:
        self.lose(system, 3)
        system.await_leaders()
        survivors = system.nodes()
        config = system.config(1) if isinstance(system, Chat) else ""
        system.joining.add(4)
        system.start(4)
        old, new = f"{prefix}3", f"{prefix}4"
        self.follow(block, nodes=survivors, config=config, old=old, new=new, address=system.address(4))
        system.lose(1)
        self.check(system)

    def restore_with_changed_members(self, system: System) -> None:
        system.stop(4)  # its directory stands for the backup
        system.lose(2)
        system.joining.add(2)
        system.recover(4)
        system.start(4, 2)
        system.put("restored")
        system.expect("before")
        system.expect("restored")

    def test_raft(self) -> None:
        self.change_members(Raft(self), "raft-replace")

    def test_prkdb_cluster(self) -> None:
        system = PrkdbCluster(self)
        self.change_members(system, "prkdb-replace", "node-")
        self.restore_with_changed_members(system)

    def test_live_files(self) -> None:
        self.change_members(Live(self), "live-replace")

    def test_chat_on_raft(self) -> None:
        system = Chat(self, "--election", "raft")
        self.change_members(system, "chat-replace")
        self.restore_with_changed_members(system)


if __name__ == "__main__":
    main()
