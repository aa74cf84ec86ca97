"""The Python client's encodings, without a network."""

import random
import re
import unittest
from datetime import datetime, timedelta, timezone
from typing import Any

from group import SOURCE, VECTORS, from_json
from lockstep import Client, session, values, wire
from lockstep.shapes import Service, parse_shape


def encode(shape: str, value: Any) -> str:
    return str(values.encode(parse_shape(shape), value, "it").hex())


def example_after(words: str) -> list[bytes]:
    """The lines of the next block of bytes on the page."""
    page = (SOURCE / "docs/formats.md").read_text()
    block = re.findall(r"```\n(.*?)```", page[page.index(words) :], re.S)[0]
    return [bytes.fromhex(line) for line in block.splitlines()]


class Values(unittest.TestCase):
    def test_the_vectors_encode_and_decode(self) -> None:
        for each in VECTORS:
            with self.subTest(each["shape"]):
                shape, value = parse_shape(each["shape"]), from_json(each["value"])
                self.assertEqual(values.encode(shape, value, sorts=each.get("is_sorted", True)).hex(), each["hex"])
                self.assertEqual(values.decode(shape, bytes.fromhex(each["hex"])), (value, False))

    def test_the_examples_of_the_page(self) -> None:
        offer = b"".join(example_after("Example: the offer of node 2"))
        self.assertEqual(wire.encode_hello(wire.Hello(wire.OFFER, b"orders", node=2)), offer)
        self.assertEqual(wire.take_hello(bytearray(offer)), wire.Hello(wire.OFFER, b"orders", node=2))
        frame = example_after("Examples: kind 4, id 7")[0]
        self.assertEqual(wire.encode_frame(wire.Frame(4, 7, b"hello")), frame)
        self.assertEqual(wire.take_frame(bytearray(frame)), wire.Frame(4, 7, b"hello"))
        self.assertEqual([session.encode_command(7, 9, 8, b"hello")], example_after("Example: sequence 9 of session 7"))
        value = {"who": "ann", "limit": 5, "pay": {"card": {"number": 42}}}
        shape = "{who:string,limit:optional<u16>,pay:variant<cash:{},card:{number:u32}>}"
        self.assertEqual(encode(shape, value), example_after(f"Example: `{shape}`")[0].hex())

    def test_sets_and_maps_are_sorted_as_in_cpp(self) -> None:
        self.assertEqual(encode("set<i16>", {256, -1, 2}), "03000000" "ffff" "0200" "0001")
        pairs = encode("list<tuple<string,u8>>", [("aa", 2), ("b", 1)])
        self.assertEqual(encode("map<string,u8>", {"b": 1, "aa": 2}), pairs)
        self.assertEqual(encode("set<optional<u8>>", [1, None]), "02000000" "00" "0101")

    def test_times_are_exact(self) -> None:
        self.assertEqual(encode("ns<i64>", timedelta(days=10_000, microseconds=1)), encode("i64", 864 * 10**15 + 1000))
        self.assertEqual(encode("60/1s<i64>", timedelta(hours=-1)), encode("i64", -60))
        moment = datetime(1970, 1, 1, 1, 0, 5, tzinfo=timezone(timedelta(hours=1)))
        self.assertEqual(encode("time<1/1000s<i64>>", moment), encode("i64", 5000))

    def test_a_wrong_value_is_named(self) -> None:
        for shape, value, text in [
            ("{a:u8,b:u8}", {"b": 1}, "it.a is missing"),
            ("{a:u8}", {"c": 1}, "it has no field 'c'; it has: a"),
            ("{a:list<u8>}", {"a": [1, 256]}, "it.a[1] must be of the type u8, not 256"),
            ("u8", True, "must be of the type u8"),
            ("i32", 1.0, "must be of the type i32"),
            ("bool", 1, "must be of the type bool"),
            ("f32", 1e300, "must be of the type f32"),
            ("string", 3, "must be a str or bytes"),
            ("string", "\ud800", "must be a str or bytes"),
            ("list<string>", "abc", "must be a list"),
            ("array2<u8>", [1], "must be a list of 2"),
            ("variant<a:{},u8>", {"b": 1}, "one of the keys ['a', '1']"),
            ("1/1s<i64>", timedelta(milliseconds=1500), "a multiple of 1 s"),
            ("time<ns<i64>>", datetime(2030, 1, 1), "with a time zone"),
        ]:
            with self.subTest(shape), self.assertRaisesRegex(ValueError, re.escape(text)):
                encode(shape, value)
        endless: dict[str, Any] = {"children": []}
        endless["children"].append(endless)
        self.assertRaisesRegex(ValueError, "too deeply", encode, "{children:list<up2>}", endless)

    def test_a_struct_may_be_shorter_or_longer_than_its_shape(self) -> None:
        data = bytes.fromhex(encode("{inner:{a:u8,b:u8},c:u8}", {"inner": {"a": 1, "b": 2}, "c": 3}))
        self.assertEqual(values.decode(parse_shape("{inner:{a:u8},c:u8}"), data), ({"inner": {"a": 1}, "c": 3}, True))
        longer = parse_shape("{inner:{a:u8,b:u8,z:u8},c:u8,d:u8}")
        self.assertEqual(values.decode(longer, data), ({"inner": {"a": 1, "b": 2}, "c": 3}, False))

    def test_changed_bytes_and_shapes_raise_only_value_errors(self) -> None:
        seeded = random.Random(1)
        refused = 0
        for _ in range(5000):
            each = seeded.choice(VECTORS)
            text, data = each["shape"], bytearray.fromhex(each["hex"])
            at = seeded.randrange(len(text))
            if seeded.random() < 0.3:
                text = text[:at] + seeded.choice("{}<>,:1u ") + text[at + seeded.randrange(2) :]
            data[seeded.randrange(len(data))] = seeded.randrange(256)
            try:
                values.decode(parse_shape(text), bytes(data[: seeded.choice([None, seeded.randrange(len(data))])]))
            except ValueError:
                refused += 1
        self.assertTrue(1000 < refused < 4900, refused)

    def test_a_damaged_frame_or_handshake_is_never_accepted(self) -> None:
        for take, whole in [
            (wire.take_frame, wire.encode_frame(wire.Frame(2, 1 << 16, b"answer"))),
            (wire.take_hello, wire.encode_hello(wire.Hello(wire.OFFER, b"orders"))),
        ]:
            for at in range(len(whole)):
                self.assertIsNone(take(bytearray(whole[:at])))
                damaged = bytearray(whole + bytes(600))
                damaged[at] ^= 1
                try:
                    self.assertIsNone(take(damaged))  # it waits for the rest of a longer one
                except wire.Malformed:
                    pass

    def test_a_request_is_found_by_its_name_or_number(self) -> None:
        service = Service("version 0\napply 0 put:{} void\napply 1 put:{a:u8} void\nread 2 get:{} u8\n")
        self.assertEqual(service.find("read", "get").number, 2)
        self.assertEqual(service.find("apply", 1).value.names, ["a"])
        self.assertRaisesRegex(ValueError, r"use a number of \[0, 1\]", service.find, "apply", "put")
        self.assertRaisesRegex(ValueError, "is for read", service.find, "apply", "get")
        self.assertRaisesRegex(ValueError, "it has: get", service.find, "read", "got")

    def test_wrong_addresses_are_refused_at_once(self) -> None:
        for members in [], "", "host", "host:0", "host:65536", "::1:7101", "unix:", ":7101", "a..b:1":
            with self.subTest(members):
                self.assertRaises(ValueError, Client, "sample", members)


if __name__ == "__main__":
    unittest.main()
