"""Node 1 of each system has a small disk that runs full. It shows what the page says, and recovers."""

import base64
import itertools
import os
import random
import shutil
import subprocess
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import Case, main, skip_all, until
from systems import Chat, CityHall, Live, Prkdb, PrkdbCluster, Raft, Sharded, System

NO_SPACE = "No space left on device"
DISK_BYTES = 48 << 20
STEP = 150_000  # with more at once, a busy machine outlasts a client's patience, try after try


def noise(size: int) -> str:
    return base64.b64encode(random.randbytes(size * 3 // 4), b"_.").decode()


class FullDisk(Case):
    acknowledged = "before"  # the last such write before there is room again

    def mount(self, disk: Path, size: int) -> None:
        disk.mkdir()
        self.output("mount", "-t", "tmpfs", "-o", f"size={size}", "none", str(disk))
        self.addCleanup(self.output, "umount", "--lazy", str(disk))

    def fill(self, system: System) -> None:
        disk = system.data(1)
        self.mount(disk, DISK_BYTES)
        system.start()
        system.put("before")
        system.expect("before")
        self.follow("reserve", size="28M", reserve=disk / "reserve")
        self.assertIn(NO_SPACE, self.attempt("dd", "if=/dev/zero", f"of={disk}/filling", "bs=1M").stderr)

    def write_until(self, system: System, symptom: Callable[[], bool], size: int = STEP) -> None:
        """Uses up the space that the log has reserved."""
        keys = (f"large-{number}" for number in itertools.count())

        def write() -> bool:
            key = next(keys)
            if system.try_put(key, f"value-of-{key}-{noise(size)}"):
                self.acknowledged = key
            return self.acknowledged == key

        for _ in range(DISK_BYTES // size):
            until(lambda: write() or symptom())
            if symptom():
                return
        self.fail("a full disk took as much again")

    def make_room(self, system: System, restart: bool = False) -> None:
        (system.data(1) / "reserve").unlink()
        if restart:
            system.start(1)
        system.put("after")
        for key in "before", self.acknowledged, "after":
            system.expect(key)
        self.assertIsNone(system.running[1].poll())

    def test_cityhall(self) -> None:
        system = CityHall(self)
        self.fill(system)
        status = f"cityhall client --addr {system.address(1)} status"
        self.write_until(system, lambda: "disk full" in system.answer(status))
        self.make_room(system)

    def test_concurrent_deletions_free_the_disk_of_cityhall(self) -> None:
        system = CityHall(self)
        self.mount(system.data(1), 16 << 20)
        system.start()
        keys = [f"{number:0600}" for number in range(40)]  # two in one record would exceed what a full leader takes
        stored = list(itertools.takewhile(lambda key: system.try_put(key, noise(512 << 10)), keys))
        client = f"cityhall client --addr {system.address(1)} --timeout 30s".split()
        with ThreadPoolExecutor(len(stored)) as pool:
            list(pool.map(lambda key: self.output(*client, "del", key), stored))
        for key in stored[: len(stored) // 2]:
            until(lambda: system.try_put(key, noise(512 << 10)))

    def patient_chat(self, *flags: str) -> Chat:
        """No leader fails here. On a busy machine, each try that is given up adds to the load of the next one."""
        system = Chat(self, *flags)
        system.leader_timeout_ms, system.patience = 4000, "30s"
        return system

    def test_chat(self) -> None:
        system = self.patient_chat()
        self.fill(system)
        system.writer = 3
        self.write_until(system, lambda: NO_SPACE in system.log(1))
        system.put("meanwhile")
        self.make_room(system)

    def test_chat_on_raft(self) -> None:
        system = self.patient_chat("--election", "raft")
        self.fill(system)
        system.writer = 3
        for _ in range(30):
            until(lambda: system.try_put("large", noise(STEP)))
        until(lambda: "are added when writing works again" in system.log(1))
        system.put("meanwhile")
        self.make_room(system)

    def test_raft(self) -> None:
        system = Raft(self)
        self.fill(system)
        self.write_until(system, lambda: NO_SPACE in system.log(1))
        self.make_room(system)

    def test_raft_with_all_disks_full(self) -> None:
        system = Raft(self)
        for node in system.founders:
            self.mount(system.data(node), 16 << 20)
        system.start()
        system.put("before")
        ctl = f"raft_ctl --endpoints {system.nodes()} --timeout 30s".split()
        value = self.root / "value"
        value.write_text(noise(512 << 10))
        for number in itertools.count():
            put = self.attempt(*ctl, "put", f"large-{number}", "--file", str(value))
            if put.returncode != 0:
                break
        self.assertRegex(put.stderr, f"{NO_SPACE}.*nothing was changed")
        for node in system.founders:
            system.running[node].kill()
            system.running[node].wait()
        system.start()
        self.assertIn("before", self.output(*ctl, "get", "before"))
        until(lambda: all(system.fetch(node, "/readyz")[0] == 200 for node in system.founders))

        snapshot = f"lockstep-ctl --cluster {system.cluster} --endpoints {system.nodes()} snapshot".split()
        self.output(*snapshot)
        for deleted in range(number):
            self.output(*ctl, "del", f"large-{deleted}")
        self.output(*snapshot)
        for _ in range(number):
            self.output(*ctl, "put", "large", "--file", str(value))

    def prkdb(self, system: System) -> None:
        self.fill(system)
        self.write_until(system, lambda: NO_SPACE in system.answer(f"prkdb health --addr {system.address(1)}"))
        self.make_room(system)

    def test_prkdb(self) -> None:
        self.prkdb(Prkdb(self))

    def test_prkdb_cluster(self) -> None:
        self.prkdb(PrkdbCluster(self))

    def test_live_files(self) -> None:
        system = Live(self)
        self.fill(system)
        system.writer = 2
        for number in range(45):  # small files travel in the log
            system.try_put(f"small-{number}", noise(100_000))
        until(lambda: NO_SPACE in system.log(1))
        status = system.answer(f"live_ctl --endpoints {system.nodes()} status")
        self.assertRegex(status, f"(skipped,|cannot append to log .*:) {NO_SPACE}")  # whichever has met it first
        self.make_room(system)

    def test_live_files_stays_ready_at_the_reserve(self) -> None:
        system = Live(self)
        for node in system.founders:
            system.data(node).mkdir()
            self.mount(system.data(node) / ".replication", 16 << 20)
        system.start()
        system.put("before")
        system.expect("before")

        def keeps_reserve(node: int) -> bool:
            disk = system.data(node) / ".replication"
            with open(disk / "filling", "ab") as filling:  # again and again, because the log gives space back
                filling.write(bytes(max(shutil.disk_usage(disk).free - (1 << 20), 0)))
            return "except for a reserve" in system.fetch(node, "/status")[1]

        for node in system.founders:
            until(lambda: keeps_reserve(node) and system.fetch(node, "/readyz")[0] == 200 and keeps_reserve(node))

    def test_sharded_kv(self) -> None:
        system = Sharded(self)
        self.fill(system)
        system.lose(2)  # now a write needs node 1
        system.await_leaders()
        self.write_until(system, lambda: not system.try_put("large", noise(100_000)), 100_000)
        self.make_room(system, restart=system.running[1].poll() is not None)

    def test_sharded_kv_with_all_disks_full(self) -> None:
        system = Sharded(self)
        for node in system.founders:
            self.mount(system.data(node), 16 << 20)
        system.start()
        system.await_leaders()
        value = self.root / "value"
        value.write_text(noise(STEP))

        def put(key: str, timeout: str) -> str:
            line = f"sharded_kv --endpoints {system.peers()} --timeout {timeout} put {key} --file {value}"
            return self.attempt(*line.split()).stderr

        refused = next(key for key in map(str, itertools.count()) if NO_SPACE in put(key, "2s"))
        for milliseconds in range(500, 900, 50):  # the last attempt reaches the leader, or a follower
            self.assertNotIn("not the leader", put(refused, f"{milliseconds}ms"))
        for node in system.founders:
            self.assertLess(sum(each.stat().st_blocks for each in (system.data(node) / "journal").iterdir()), 2048)


if __name__ == "__main__":
    if "OPERATIONS_HAS_NAMESPACE" not in os.environ:
        if subprocess.run(["unshare", "--mount", "mount", "-t", "tmpfs", "none", "/tmp"]).returncode != 0:
            skip_all("cannot mount a tmpfs in a mount namespace; this needs root")
        os.environ["OPERATIONS_HAS_NAMESPACE"] = "1"
        os.execvp("unshare", ["unshare", "--mount", sys.executable, *sys.argv])
    main()
