"""Members of two builds form one group, and open each other's files.

Usage: LOCKSTEP_BIN=build/quick/bin OTHER='[EMULATOR] PATH/sample_service' mixed_group.py
"""

import os
import shlex
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "clients"))

from group import GroupCase, main, until  # noqa: E402

OWN, OTHER = ["sample_service"], shlex.split(os.environ["OTHER"])


class Mixed(GroupCase):
    def program(self, node: int) -> list[str]:
        return OTHER if node in self.others else OWN

    def succeeds(self, *arguments: str, at: str = "") -> None:
        until(lambda: self.attempt(*self.ctl_command(*arguments, at=at)).returncode == 0)

    def test_the_other_build_has_the_same_shapes_and_values(self) -> None:
        self.others = {1}
        self.found(1)
        self.check_vectors()

    def test_both_builds_lead_one_group_over_tls_and_then_swap_their_directories(self) -> None:
        self.others = {2}
        self.found(2, tls=True)  # each commit needs both
        client = self.client(tls=self.tls("ann"))
        total = 0
        for _ in range(2):
            for leader in 1, 2:
                self.succeeds("transfer", str(leader))
                for length in 0, 200, 300, 5000, 100_000:  # checksums of several widths
                    total += 1
                    self.assertEqual(client.apply("add", who="ann", amount=1, memo="m" * length)["now"], total)
                self.succeeds("backup", f"backup-{total}", at=self.addresses[leader - 1])  # takes a snapshot
                self.assertTrue(list(self.root.glob(f"sample-{leader}/snapshots/*.snap")))
            self.succeeds("verify")
            total = client.apply("add", who="ann", amount=1)["now"]  # after both snapshots
            self.others = {1, 2} - self.others
            for node in 1, 2:
                self.kill(node)
            for node in 1, 2:
                self.start(node)
            self.assertEqual(client.read("get", who="ann"), total)
        self.assertEqual(list(self.root.glob("sample-*/refill")), [], "a member has found its files damaged")


if __name__ == "__main__":
    main()
