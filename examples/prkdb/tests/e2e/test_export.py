"""prkdb export and import."""

import json
import socket
import subprocess
import unittest
from pathlib import Path

from nodes import BIN, Node, Test, until

# An unoptimized node on a busy machine checks megabytes for seconds, and would then find its client silent.
PATIENT = ("--request-timeout", "60s")
VALUES = {
    "1": '{"sum":12345678901234567.89, "wei":123456789012345678901234}',
    "ü\r\n": '\ufeff{\r\n\t"text": "\\u00e9"\r\n}\n',
    "large": '{"text":"' + "Привет " * 200_000 + '"}',
}


def is_connected_to(address):
    host, port = address.split(":")
    established = f"{socket.inet_aton(host)[::-1].hex().upper()}:{int(port):04X} 01 "
    return established in Path("/proc/net/tcp").read_text()


class Export(Test):
    def run_with(self, addresses, *arguments, given=b""):
        flags = [word for each in addresses for word in ("--addr", each.address)]
        command = [BIN / "prkdb", *arguments, *flags, "--timeout", "60s"]
        done = subprocess.run(command, input=given, capture_output=True, timeout=200)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done

    def test_an_export_comes_back_byte_for_byte_from_other_partitions_and_storages(self):
        old = self.leader(*PATIENT)
        lines = [{"collection": "odd", "key": key, "text": value} for key, value in VALUES.items()]
        lines += [{"collection": "many", "key": str(key), "value": {}} for key in range(2500)]
        self.assertEqual(old.http("POST", "/batch", "\n".join(map(json.dumps, lines))).status, 200)
        self.run_with([old], "export", "--file", self.root / "backup")
        backup = (self.root / "backup").read_bytes()
        self.assertIn(VALUES["1"].encode(), backup)
        self.assertIn(VALUES["ü\r\n"], [json.loads(line).get("text") for line in backup.splitlines()])

        flags = ("leader", *PATIENT, "--storage", "rocksdb", "--partition")
        parts = [Node(self, f"part-{index}").start(*flags, f"{index}/2") for index in (0, 1)]
        self.assertIn(b"2503", self.run_with(parts, "import", given=backup).stdout)
        self.assertEqual(self.run_with(parts, "export").stdout, backup)
        self.assertLess(int(parts[0].status()["last_change_id"].split("-")[1]), 10, "it has sent batches")

    def test_a_file_with_a_fault_is_refused_before_the_first_write(self):
        old, new = self.leader(), Node(self, "new").start("leader", "--collection", "order")
        old.put(1)
        old.put(2)
        whole = old.cli("export") + "\n"
        lines = whole.splitlines(keepends=True)
        for words, given in [
            ("cut short after line 3", "".join(lines[:-1])),
            ("line 3: it is not a JSON object", whole[:-20]),
            ("had 2 records, and 1 were found", whole.replace(lines[2], "")),
            ("empty", ""),
            ("collection other is not registered", whole.replace('"order","key":"2"', '"other","key":"2"')),
        ]:
            self.assertIn(words, new.cli("import", given=given, code=2))
        self.assertIn("cannot read", new.cli("import", "--file", self.root / "missing", code=2))
        self.assertEqual(new.records(), {})
        self.run_with([new], "import", given=whole.replace("\n", "\r\n").encode("utf-16"))
        self.assertEqual(new.records(), old.records())

    def test_a_snapshot_of_the_http_api_is_imported_with_a_warning_and_new_versions(self):
        old, new = self.leader(), Node(self, "new").start("leader")
        old.put(1, n=1)
        done = self.run_with([new], "import", given=old.http("GET", "/replication/snapshot").content)
        self.assertIn(b"a cut cannot be noticed", done.stderr)
        self.assertEqual(new.records(), old.records())
        self.assertGreater(int(new.http("GET", "/collections/order/1").headers["Prkdb-Version"]), 10**15)

    def test_an_export_is_of_one_moment_while_writes_go_on_and_its_reader_stalls(self):
        old, new = self.leader("--request-timeout", "3s"), Node(self, "new").start("leader", *PATIENT)
        for key in range(1, 5):
            old.put(key, padding="x" * 600_000)

        def write_both_ends(number):
            lines = (json.dumps({"collection": "order", "key": key, "value": {"n": number}}) for key in ("0", "9"))
            old.http("POST", "/batch", "\n".join(lines))

        write_both_ends(1)
        export = self.spawn(BIN / "prkdb", "export", "--addr", old.address, "--timeout", "60s")
        begun = export.stdout.readline()  # its first page does not fit into the pipe
        write_both_ends(2)
        until(lambda: not is_connected_to(old.address))  # the node gives up on a silent client
        self.run_with([new], "import", given=(begun + export.stdout.read()).encode())
        self.assertEqual(export.wait(60), 0)
        self.assertEqual(new.records(), old.records())


if __name__ == "__main__":
    unittest.main()
