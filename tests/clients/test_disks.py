"""Real members of each engine on a loop device, for each way of writing. Needs root."""

import json
import os
import resource
import signal
import subprocess
import sys
import time
from typing import Any

from group import GroupCase, main, until  # it extends sys.path
from harness import BIN, skip_all

FROZEN_SECONDS = 8  # an idle member writes its log time every second, and an election would begin 4 to 6 s later
PATIENT = {"raft": ["--election-timeout=4s"], "sequencer": ["--leader-timeout=4s"], "shipping": []}  # for busy machines


class Disks(GroupCase):
    def start(self, node: int, release: str = "raft") -> None:
        peers = ",".join(f"{id}={each}" for id, each in enumerate(self.addresses, 1))
        line = f"sample_service program {release} --peer {peers} member {node} --data-dir disk/{node}"
        self.members[node] = self.spawn(f"node-{node}", "env", *self.variables, *line.split(), *PATIENT[release])

    def found_on_disk(self, engine: str, block_bytes: int, *variables: str, options: str = "loop") -> None:
        self.variables = variables
        self.output("sh", "-ec", f"mkfs.ext4 -q -b {block_bytes} image 300M; mkdir disk; mount -o {options} image disk")
        self.addCleanup(self.output, "umount", "--lazy", "disk")
        self.found(3, engine)
        self.client().apply("add", who="ann", amount=1)
        until(lambda: self.attempt(*self.ctl_command("status")).returncode == 0)

    def status(self, *keys: str) -> list[list[Any]]:
        rows = json.loads(self.attempt(*self.ctl_command("--timeout", "10s", "-o", "json", "status")).stdout)
        return [[row.get(key) for key in keys] for row in rows]

    def keeps_its_leader_while_frozen(self, engine: str, way: str) -> None:
        self.found_on_disk(engine, 4096 if way == "direct" else 1024)
        until(lambda: len({each for (each,) in self.status("applied")}) == 1)
        before = self.status("log_writes", "role", "term")
        self.assertEqual([row[0] for row in before], [way] * 3)
        self.assertTrue((self.root / "disk").is_mount())  # or the machine's own file system would freeze
        self.output("fsfreeze", "--freeze", "disk")
        try:
            ends = time.monotonic() + FROZEN_SECONDS
            while time.monotonic() < ends:
                self.assertEqual(self.status("log_writes", "role", "term"), before)
                self.assertEqual(self.output(*self.ctl_command("read", "get", '{"who": "ann"}')), "1\n")
            write = self.ctl_command("--timeout", "1s", "apply", "add", '{"who": "bob", "amount": 1}')
            self.assertNotEqual(self.attempt(*write).returncode, 0)
            self.assertEqual(self.status("log_writes"), [[way]] * 3)  # each still answers
        finally:
            self.output("fsfreeze", "--unfreeze", "disk")
        self.assertEqual(self.client().apply("add", who="ann", amount=1), {"now": 2})

    def test_raft_direct(self) -> None:
        self.keeps_its_leader_while_frozen("raft", "direct")

    def test_raft_buffered(self) -> None:
        self.keeps_its_leader_while_frozen("raft", "buffered")

    def test_shipping_direct(self) -> None:
        self.keeps_its_leader_while_frozen("shipping", "direct")

    def test_shipping_buffered(self) -> None:
        self.keeps_its_leader_while_frozen("shipping", "buffered")

    def test_sequencer_direct(self) -> None:
        self.keeps_its_leader_while_frozen("sequencer", "direct")

    def test_sequencer_buffered(self) -> None:
        self.keeps_its_leader_while_frozen("sequencer", "buffered")

    def test_a_refused_direct_write_goes_through_the_cache(self) -> None:
        self.found_on_disk("raft", 4096, f"LD_PRELOAD={BIN}/libno_direct_writes.so")
        self.assertEqual(self.status("log_writes"), [["buffered"]] * 3)
        self.variables = ()
        for node in self.members:
            self.kill(node)
        for node in self.members:
            self.start(node)
        self.assertEqual(self.client().apply("add", who="ann", amount=1), {"now": 2})
        until(lambda: self.status("log_writes") == [["direct"]] * 3)

    def test_a_journal_of_the_data_is_not_noticed(self) -> None:
        self.found_on_disk("raft", 4096, options="loop,data=journal")
        self.assertEqual(self.status("log_writes"), [["direct"]] * 3)

    def test_a_limit_on_the_size_of_files_ends_members_without_a_loss(self) -> None:
        self.found_on_disk("raft", 4096)
        for each in self.members.values():
            resource.prlimit(each.pid, resource.RLIMIT_CORE, (0, 0))
            resource.prlimit(each.pid, resource.RLIMIT_FSIZE, (0, 0))
        self.attempt(*self.ctl_command("--timeout", "1s", "apply", "add", '{"who": "bob", "amount": 1}'))
        until(lambda: any(each.poll() == -signal.SIGXFSZ for each in self.members.values()))
        for node in self.members:
            self.kill(node)  # the last one may have nothing to write
        for node in self.members:
            self.start(node)
        self.assertEqual(self.client().apply("add", who="ann", amount=1), {"now": 2})


if __name__ == "__main__":
    if "DISKS_HAS_NAMESPACE" not in os.environ:
        needs = "unshare --mount true && losetup --find && command -v mkfs.ext4 && command -v fsfreeze"
        if subprocess.run(needs, shell=True, stdout=subprocess.DEVNULL).returncode != 0:
            skip_all("cannot mount a loop device: this test needs root and mkfs.ext4")
        os.environ["DISKS_HAS_NAMESPACE"] = "1"
        os.execvp("unshare", ["unshare", "--mount", sys.executable, "-B", *sys.argv])
    main()
