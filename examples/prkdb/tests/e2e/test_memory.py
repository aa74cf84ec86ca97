"""The memory of a node with more data than it could hold."""

import re
import unittest
from pathlib import Path

from nodes import Test


class Memory(Test):
    def test_rocksdb_holds_more_than_the_process_has_in_memory(self):
        leader = self.leader("--storage", "rocksdb", "--sync", "never", "--retain", "16M")
        for key in range(1200):
            leader.put(key, padding="x" * 250_000)
        self.assertEqual(len(leader.http("GET", "/collections/order/0").json()["padding"]), 250_000)
        memory = re.search(r"RssAnon:\s+(\d+)", Path(f"/proc/{leader.process.pid}/status").read_text())
        self.assertLess(int(memory[1]), 150_000, "KiB, for 300 MB of records")


if __name__ == "__main__":
    unittest.main()
