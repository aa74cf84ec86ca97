"""A client that follows docs/formats.md alone, and shares no code with the others, calls each engine."""

import socket
import struct
import time

import xxhash

from group import GroupCase, main, until

SHAPE, PROPOSE = 0x4C530001, 3
AT_BYTES = 24


def h(data: bytes) -> bytes:
    return struct.pack("<Q", xxhash.xxh3_64_intdigest(data))


def hello(step: int) -> bytes:
    rest = struct.pack("<BBHQQ", step, 0, 0, 0, 0) + b"\6sample\6client\0"
    message = b"lockstep" + struct.pack("<HH", 1, 12 + len(rest) + 8) + rest
    return message + h(message)


class PlainClient:
    def __init__(self, address: str) -> None:
        host, port = address.split(":")
        with socket.create_connection((host, int(port)), 60) as connection:
            self._stream = connection.makefile("rwb")
        self._generation = 0
        self.offer, self.acceptance = self._exchange(hello(1)), self._exchange(hello(2))

    def close(self) -> None:
        self._stream.close()

    def frame(self) -> tuple[int, bytes]:
        length, kind = struct.unpack_from("<IB", self._stream.read(24))
        return kind, self._stream.read(length)

    def call(self, method: int, arguments: bytes = b"") -> bytes:
        """Returns what follows *at*."""
        self._generation += 1
        payload = struct.pack("<III", method, 0, 0) + arguments
        header = struct.pack("<IBBHQ", len(payload), 1, 0, 0, self._generation << 16)
        self._send(header + h(header + h(payload)) + payload)
        kind, result = next(each for each in iter(self.frame, None) if each[0] != 0)
        assert kind == 2, result
        return result[AT_BYTES:]

    def _send(self, data: bytes) -> None:
        self._stream.write(data)
        self._stream.flush()

    def _exchange(self, message: bytes) -> bytes:
        self._send(message)
        start = self._stream.read(12)
        return start + self._stream.read(int.from_bytes(start[10:], "little") - 12)


class Formats(GroupCase):
    def connect(self, engine: str) -> PlainClient:
        self.found(1, engine)
        until(lambda: self.attempt(*self.ctl_command("status")).returncode == 0)
        self.client().apply("add", who="ann", amount=1)
        made = PlainClient(self.addresses[0])
        self.addCleanup(made.close)
        return made

    def check(self, engine: str) -> None:
        client = self.connect(engine)
        self.assertEqual((client.offer[12], client.acceptance[12]), (1, 2))
        self.assertEqual(client.acceptance[13:-8], client.offer[13:32] + b"\6sample\0\0")

        silent_until = time.monotonic() + 7  # longer than members wait for each other
        while time.monotonic() < silent_until:
            self.assertEqual(client.frame(), (0, b""))

        self.assertRegex(client.call(SHAPE), rb"(?s)\Aversion 0\n.*\n\Z")
        opened = client.call(PROPOSE, struct.pack("<BQIII", 1, 60 * 10**9, 1024, 64, 4096))
        base = 0xA5 << 56 | 12345
        command = b"\2" + opened[1:] + struct.pack("<QQBI3sq", base + 1, base, 0, 3, b"ann", 5)
        for _ in ("first attempt", "retry"):
            self.assertEqual(client.call(PROPOSE, command), struct.pack("<BBq", 0, 0, 6))

    def test_raft(self) -> None:
        self.check("old")

    def test_the_sequencer(self) -> None:
        self.check("sequencer")

    def test_a_leader_with_followers(self) -> None:
        self.check("shipping")


if __name__ == "__main__":
    main()
