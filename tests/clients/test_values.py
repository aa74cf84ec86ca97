"""The Python client's encodings, without a network."""

import array
import copy
import enum
import importlib
import json
import math
import pickle
import random
import re
import sys
import tracemalloc
import unittest
import warnings
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal
from typing import Any, NamedTuple

from group import SOURCE, VECTORS, from_json
from lockstep import Client, caller, session, values, wire
from lockstep.shapes import Service, parse_shape

numpy: Any = importlib.import_module("numpy")  # mypy would take long to read its types


@dataclass(frozen=True, slots=True)
class GiftCard:
    code: Any


class Point(NamedTuple):
    y: int
    x: int


class Color(enum.Enum):
    RED = 2
    BLUE = "blue"


class FineTimedelta(timedelta):
    nanoseconds = 7


def encode(shape: str, value: Any) -> str:
    return str(values.encode(parse_shape(shape), value, "it").hex())


def received(shape: str, value: Any) -> Any:
    return values.decode(parse_shape(shape), bytes.fromhex(encode(shape, value)), values.Decoding(units=True))[0]


def with_peak_bytes(action: Callable[[], Any]) -> tuple[Any, int]:
    tracemalloc.start()
    try:
        return action(), tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()


def example_after(words: str) -> list[bytes]:
    """The lines of the next block of bytes on the page."""
    page = (SOURCE / "docs/formats.md").read_text()
    block = re.findall(r"```\n(.*?)```", page[page.index(words) :], re.S)[0]
    return [bytes.fromhex(line) for line in block.splitlines()]


class Values(unittest.TestCase):
    def setUp(self) -> None:
        warnings.simplefilter("error", UserWarning)

    def test_durations_and_times_are_plain_numbers_by_default(self) -> None:  # yaml.safe_dump() takes no subclass
        found, _ = values.decode(parse_shape("tuple<ns<i64>,time<ns<f64>>>"), bytes(16))
        self.assertEqual(list(map(type, found)), [int, float])

    def test_the_vectors_encode_and_decode(self) -> None:
        warnings.filterwarnings("ignore", ".* has no unit")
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
            ("time<ns<i64>>", date(9999, 1, 1), "it must be in the range of i64 at a unit of 1 ns"),
            ("map<string,u8>", {"a": 1, b"a": 2}, "it must be a dict whose keys also differ"),
            ("list<u8>", [1, True], "it[1] must be of the type u8"),
            ("list<f32>", [1, 1e300], "it[1] must be of the type f32"),
            ("list<i64>", numpy.array([1], "m8[ns]"), "it[0] must be of the type i64"),
            ("list<u8>", numpy.array([1, 256]), "it[1] must be of the type u8"),
        ]:
            with self.subTest(shape), self.assertRaisesRegex(ValueError, re.escape(text)):
                encode(shape, value)
        endless: dict[str, Any] = {"children": []}
        endless["children"].append(endless)
        self.assertRaisesRegex(ValueError, "too deeply", encode, "{children:list<up2>}", endless)

    def test_values_that_no_user_meant_are_refused(self) -> None:
        span, moment = numpy.timedelta64(5, "ns"), numpy.datetime64(5, "ns")
        scalars = [numpy.int64(5), numpy.uint8(5), numpy.float64("nan"), numpy.True_, span, moment, None]
        masked = numpy.ma.array([1, 2], "u1", mask=[False, True])
        self.assertRaisesRegex(ValueError, "must be a str", encode, "string", masked)
        self.assertRaisesRegex(ValueError, r"it\[1\] must be of the type u8", encode, "list<u8>", masked)
        cases: dict[str, list[Any]] = {
            "string": [*scalars, numpy.arange(3), numpy.array(["a"]), numpy.array([None]), array.array("i", [1])],
            "i64": [numpy.True_, numpy.float32(1), span, numpy.array([1]), 10**5000, "1", None, Color.BLUE],
            "f64": [numpy.True_, span, numpy.array([1.0]), numpy.complex64(1j), Decimal("1e999"), 10**400],
            "bool": [numpy.int8(1), "false", None],
            "list<u8>": [*scalars, "ab", {1: 2}, {1}, iter([1])],
            "list<f32>": [bytes(4), memoryview(bytes(4))],
            "array2<u8>": [b"abc"],
            "{code:u8}": [GiftCard, (1,)],
            "variant<cash:{}>": [GiftCard(1)],
            "ns<i64>": ["10", "1.5ns", 1.5, True, math.inf, moment, date(2030, 1, 1), timedelta.max],
            "1/1s<f64>": [numpy.timedelta64("NaT", "s"), numpy.timedelta64(5), numpy.timedelta64(1, "M")],
            "time<1/1s<i64>>": [numpy.datetime64("NaT"), moment],
        }
        for shape, wrong in cases.items():
            for at, value in enumerate(wrong):
                with self.subTest(shape, at=at), self.assertRaisesRegex(ValueError, r"^it\.a must be "):
                    encode(f"{{a:{shape}}}", {"a": value})

    def test_ordinary_values_are_accepted(self) -> None:
        for shape, value, meant in [
            ("{code:{x:u8,y:u8}}", GiftCard(Point(y=1, x=2)), {"code": {"x": 2, "y": 1}}),
            ("variant<u8,gift_card:{code:u8}>", GiftCard(1), {"gift_card": {"code": 1}}),
            ("map<{code:string},u8>", {GiftCard(b"b"): 1, GiftCard("a"): 2}, [[{"code": "a"}, 2], [{"code": "b"}, 1]]),
            ("{a:optional<u8>,b:u8,c:optional<u8>}", {"b": 1}, {"a": None, "b": 1}),
            ("{a:optional<u8>}", values.NO_FIELDS, {}),
            ("{a:u8}", {}, {}),
            ("tuple<set<u8>,string>", [{Color.RED, 1}, Color.BLUE], [[1, 2], "blue"]),
            ("tuple<bool,u8,f32>", [numpy.True_, numpy.array(5), numpy.float16(0.5)], [True, 5, 0.5]),
            ("list<string>", [numpy.str_("a"), array.array("B", b"b"), memoryview(b"c-d")[::2]], ["a", "b", "cd"]),
            ("string", memoryview(numpy.array([0x6261], "<u2")), "ab"),
            ("list<string>", [array.array("b", b"a"), numpy.array([[97, 98], [99, 100]], "u1").T], ["a", "acbd"]),
            ("list<array2<u8>>", numpy.array([[1, 2], [3, 4]], "u1").T, [[1, 3], [2, 4]]),
            ("list<i16>", array.array("i", [-1, 2]), [-1, 2]),
            ("set<list<u8>>", [b"\2", [numpy.int8(1), 3], bytearray()], [[], [1, 3], [2]]),
            ("list<ns<i64>>", ["-1.5s", 0, FineTimedelta(microseconds=1)], [-1_500_000_000, 0, 1007]),
            ("list<1/1000s<i64>>", numpy.array([10**6], "m8[2ns]"), [2]),
            ("list<time<3600/1s<i32>>>", [date(1970, 1, 2), numpy.datetime64("1970-02"), "2h"], [24, 744, 2]),
        ]:
            with self.subTest(shape):
                self.assertEqual(received(shape, value), meant)

    def test_a_bare_count_or_no_field_works_and_warns_once_at_the_callers_line(self) -> None:
        for shape, value, data, text in [
            ("{lease:ns<u8>}", {"lease": 10}, "0a", "it.lease has no unit, so 1 means 1 ns: give a timedelta"),
            ("array2<time<1/1s<u8>>>", [numpy.int64(1), 2], "0102", "it[] has no unit, so 1 means 1 s"),
            ("60/1s<u8>", 2, "02", "so 1 means 1 minute:"),
            ("{who:string}", values.NO_FIELDS, "", "it is given no field"),
        ]:
            with self.subTest(shape), warnings.catch_warnings(record=True) as seen:
                warnings.simplefilter("default", UserWarning)
                for _ in range(2):
                    made, line = values.encode(parse_shape(shape), value, "it"), sys._getframe().f_lineno
                self.assertEqual(made.hex(), data)
                self.assertEqual([(each.filename, each.lineno) for each in seen], [(__file__, line)])
                self.assertIn(text, str(seen[0].message))

    def test_another_thread_warns_at_the_line_that_it_works_for(self) -> None:
        here, line = caller.calling_line(), sys._getframe().f_lineno
        with self.assertWarns(caller.ValueWarning) as seen, ThreadPoolExecutor(1) as pool:
            pool.submit(caller.on_behalf_of.set, here)
            pool.submit(encode, "ns<u8>", 1).result()
        self.assertEqual((seen.filename, seen.lineno), (__file__, line))

    def test_a_warning_points_past_the_event_loop(self) -> None:
        for package in "asyncio", "uvloop":
            self.assertEqual(eval("find()", {"__package__": package, "find": caller.calling_line}).file, __file__)

    def test_a_received_time_is_a_number_that_keeps_its_unit(self) -> None:
        shape = "tuple<ns<i64>,1/1s<f64>,time<1/1s<i64>>,ns<f32>>"
        given, counts = ["1500000001ns", "100ms", date(1970, 1, 2), math.inf], [1_500_000_001, 0.1, 86400, math.inf]
        lease, pause, until, _ = got = received(shape, given)
        self.assertEqual((got, set(got), repr(got)), (counts, set(counts), repr(counts)))
        self.assertEqual((json.dumps(got), f"{lease}", lease // 10**6), (json.dumps(counts), "1500000001", 1500))
        self.assertEqual((lease.to_timedelta(), lease.total_seconds()), (timedelta(seconds=1.5), 1.500000001))
        self.assertEqual(until.to_datetime(), datetime(1970, 1, 2, tzinfo=UTC))
        for same in got, copy.deepcopy(got), pickle.loads(pickle.dumps(got)):
            self.assertEqual(encode(shape, same), encode(shape, given))
        self.assertEqual(received("tuple<1/1000s<u8>,i64>", [pause, until]), [100, 86400])
        self.assertRaisesRegex(ValueError, "a multiple of 1 ms", encode, "1/1000s<i64>", lease)
        self.assertWarns(UserWarning, encode, "ns<i64>", lease // 10**6)

    def test_large_bytes_are_copied_once(self) -> None:
        size = 1 << 18
        payload = b"\xff" * size
        for kind in "string", "list<u8>", "list<char>", f"array{size}<u8>":
            with self.subTest(kind):
                shape = parse_shape(f"map<u8,optional<{{code:{kind}}}>>")
                for given in payload, bytearray(payload), memoryview(payload), numpy.frombuffer(payload, "u1"):
                    data, peak = with_peak_bytes(lambda: values.encode(shape, {1: GiftCard(given)}))
                    self.assertLess(peak, 1.2 * size)
                got, peak = with_peak_bytes(lambda: values.decode(shape, data, values.Decoding(as_bytes=True))[0])
                self.assertTrue(got[1]["code"] == payload)
                self.assertLess(peak, 1.2 * size)

    def test_signed_bytes_are_copied_once_and_keep_their_order(self) -> None:
        size, shape = 1 << 18, parse_shape("list<i8>")
        for given in bytes(size), numpy.zeros(size, "i1"):
            self.assertLess(with_peak_bytes(lambda: values.encode(shape, given))[1], 1.2 * size)
        self.assertEqual(received("set<list<i8>>", [b"\1", [0], b"\xff", b""]), [[], [-1], [0], [1]])
        self.assertRaises(ValueError, encode, "list<i8>", numpy.array([255], "u1"))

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
        self.assertRaisesRegex(ValueError, "not True", service.find, "apply", True)

    def test_wrong_addresses_are_refused_at_once(self) -> None:
        wrong: list[Any] = [[], "", "host", "host:0", "host:65536", "::1:7101", "unix:", ":7101", "a..b:1"]
        for members in wrong:
            with self.subTest(members):
                self.assertRaises(ValueError, Client, "sample", members)


if __name__ == "__main__":
    unittest.main()
