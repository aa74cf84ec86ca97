"""The claims of docs/protobuf.md, on three processes of examples/small/protobuf. protobuf.sh builds and runs it."""

import os
import sys

import lockstep
from catalog_pb2 import Get, Item, Put
from harness import Case, main, until
from page import SOURCE

ADDRESSES = ["unix:1.socket", "unix:2.socket", "unix:3.socket"]
CTL = ["lockstep-ctl", "--cluster", "catalog", "--endpoints", ",".join(ADDRESSES), "--timeout", "60s"]
FIELD_8, FIELD_9 = b"\x40\x01", b"\x48\x01"  # which Item lacks


class Catalog(Case):
    def setUp(self) -> None:
        super().setUp()
        self.environment["PATH"] += f":{os.environ['CATALOG_BIN']}"
        self.environment["PYTHONPATH"] = os.environ["PYTHONPATH"]
        self.start()
        addresses = [each.replace(":", f":{self.root}/") for each in ADDRESSES]
        self.client = lockstep.Client("catalog", addresses, timeout=60)

    def tearDown(self) -> None:
        self.client.close()
        ends = [each.poll() for each in self.members]
        super().tearDown()
        self.assertEqual(ends, [None] * 3)

    def start(self) -> None:
        self.members = [self.spawn(f"node-{node}", "catalog", node) for node in "123"]

    def put(self, item: bytes) -> bytes:
        answer = self.client.apply("Put", Put(item=Item.FromString(item)).SerializeToString())
        return bytes(answer, "utf-8", "surrogateescape")

    def test_python_and_cpp_call_by_the_names_of_messages(self) -> None:
        self.assertIn("value: 250", self.output(sys.executable, "-B", f"{SOURCE}/examples/small/protobuf/put_tea.py"))
        self.assertIn("value: 250", self.output("catalog"))
        self.assertIn("apply 0 Put:string string", self.client.shape())

    def test_maps_and_unknown_fields_are_equal_in_all_processes_and_survive_a_snapshot(self) -> None:
        tea = Item(name="tea", prices={f"currency {each:02}": 200 + each for each in range(50)})
        item = tea.SerializeToString(deterministic=True) + FIELD_9
        self.assertEqual(self.put(item), item)
        until(lambda: self.attempt(*CTL, "snapshot").returncode == 0)
        for each in self.members:
            each.kill()
            each.wait()
        self.start()
        answer = self.client.read("Get", Get(name="tea").SerializeToString())
        self.assertEqual(bytes(answer, "utf-8", "surrogateescape"), item)
        until(lambda: self.attempt(*CTL, "verify").returncode == 0)

    def test_unknown_fields_follow_the_known_ones_unsorted(self) -> None:
        known = Item(name="tea").SerializeToString()
        self.assertEqual(self.put(FIELD_9 + known + FIELD_8), known + FIELD_9 + FIELD_8)

    def test_malformed_messages_are_refused(self) -> None:
        cut_short, no_utf8, deep = b"\x0a\x05ab", b"\x0a\x03\x0a\x01\xff", b"\x4b" * 100_000 + b"\x4c" * 100_000
        for each in cut_short, no_utf8, deep:
            self.assertRaises(lockstep.Refused, self.client.apply, "Put", each)
            self.assertRaises(lockstep.Refused, self.client.read, "Get", each)
        self.assertEqual(self.put(FIELD_8), FIELD_8)


main()
