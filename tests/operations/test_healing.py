"""A Raft member that has lost files rejoins its group in one start, and says so."""

import shutil

from harness import Case, main, until
from systems import Chat, Live, PrkdbCluster, Raft, Sharded, System

REFILLS = "the group refills this node"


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

    def test_raft_cluster(self) -> None:
        self.heals(Raft(self), "log")

    def test_chat(self) -> None:
        self.heals(Chat(self, "--election", "raft"), "**/log")

    def test_prkdb(self) -> None:
        self.heals(PrkdbCluster(self), "raft/log")

    def test_live_files(self) -> None:
        self.heals(Live(self), "**/log")

    def test_sharded_kv(self) -> None:
        self.heals(Sharded(self), "group-1")


if __name__ == "__main__":
    main()
