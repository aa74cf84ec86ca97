"""Each program that reads lines refuses one that is too long, without waiting for its end."""

import os
import subprocess
from typing import IO

from harness import Case, main, until
from systems import Chat, Prkdb, Raft

BEYOND_ANY_LIMIT = 33 << 20


class LongLines(Case):
    def feed(self, command: list[str], start: bytes) -> tuple[subprocess.Popen[bytes], IO[bytes]]:
        """Starts a program whose input stays open. It prints to the file `said`."""
        with open(self.root / "said", "wb") as said:
            process = subprocess.Popen(command, env=self.environment, stdin=subprocess.PIPE, stdout=said, stderr=said)
        self.processes.append(process)
        assert process.stdin
        self.addCleanup(process.stdin.close)
        try:
            while start:
                start = start[os.write(process.stdin.fileno(), start) :]
        except BrokenPipeError:
            pass
        return process, process.stdin

    def expect(self, text: str) -> None:
        until(lambda: text in (self.root / "said").read_text())

    def lone_raft_node(self) -> Raft:
        system = Raft(self)
        system.founders = (1,)
        system.start()
        system.await_leaders()
        return system

    def test_raft_import(self) -> None:
        system = self.lone_raft_node()
        command = f"raft_ctl --endpoints {system.nodes()} import".split()
        process, _ = self.feed(command, b'{"key":"a","value":"value-of-a"}\n' + b"x" * BEYOND_ANY_LIMIT)
        self.expect("line 2: a line is longer than 32")
        self.assertEqual(process.wait(60), 2)
        system.expect("a")

    def test_raft_import_takes_each_line_end(self) -> None:
        system = self.lone_raft_node()
        for end in "\r", "\r\n":
            lines = f'\ufeff{{"key":"a","value":"1"}}{end}{{"key":"b","value":"2"}}{end}'
            done = self.attempt("raft_ctl", "--endpoints", system.nodes(), "import", text=lines)
            self.assertEqual(done.stdout, "OK 2 keys\n", done.stderr)

    def test_raft_shell(self) -> None:
        system = Raft(self)
        system.founders = (1,)
        _, lines = self.feed(system.command(1), b"x" * BEYOND_ANY_LIMIT)
        self.expect("ERROR a line is longer than 32")
        os.write(lines.fileno(), b"x\nPUT a value-of-a\n")
        system.expect("a", 1)

    def test_prkdb_import(self) -> None:
        system = Prkdb(self)
        system.start(1)
        process, _ = self.feed(f"prkdb import --addr {system.nodes()} --file -".split(), b"x" * BEYOND_ANY_LIMIT)
        self.expect("a line is longer than 32")
        self.assertEqual(process.wait(60), 2)

    def test_chat_client(self) -> None:
        system = Chat(self)
        system.patience = "30s"
        system.start()
        process, lines = self.feed(system.client(1).split(), b"x" * (17 << 10))
        self.expect("not sent: a line has more than 16384 bytes")
        lines.write(b"x\nvalue-of-next\n")
        lines.close()
        self.assertEqual(process.wait(60), 3)
        system.expect("next")

    def test_chat_file_that_ends_with_an_endless_line(self) -> None:
        system = Chat(self)
        system.start()
        system.put("saved")
        system.expect("saved")
        system.stop(1)
        messages = system.data(1) / "node_1_messages.jsonl"
        os.truncate(messages, 1 << 30)
        self.assertIn("is too long for a message", system.answer(f"chat_log verify {messages} {messages}"))
        system.start(1)
        self.assertLess(messages.stat().st_size, 1 << 20)


if __name__ == "__main__":
    main()
