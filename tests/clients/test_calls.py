"""The Python client calls a real service."""

import math
import os
import re
import signal
import struct
from dataclasses import make_dataclass
from datetime import timedelta
from unittest import mock

from group import FIRST_SAMPLE, SOURCE, GroupCase, Proxy, main, until
import lockstep


class Calls(GroupCase):
    def test_the_five_lines_of_the_readme(self) -> None:
        script = re.findall(r"```python\n(.*?)```", (SOURCE / "clients/python/README.md").read_text(), re.S)[0]
        self.assertLessEqual(len(script.splitlines()), 5)
        for node in "12":
            self.spawn(f"locks-{node}", "lock_service", node)
        self.assertEqual(self.python(script), "{'done': True, 'token': 1}\n")

    def test_the_longest_lease_keeps_its_lock(self) -> None:
        for node in "12":
            self.spawn(f"locks-{node}", "lock_service", node)
        script = """
import lockstep
clients = [lockstep.Client('locks', 'unix:1.socket') for _ in range(2)]
for lease in '90000d', f'{2**63 - 1}ns':
    print(*[each.apply('acquire', lock=lease, lease=lease)['done'] for each in clients])
"""
        self.assertEqual(self.python(script), "True False\n" * 2)

    def test_cpp_has_the_shapes_and_values_of_the_vectors(self) -> None:
        self.found(1)
        self.check_vectors()

    def test_answers_rejections_and_refusals(self) -> None:
        self.found()
        client = self.client([self.addresses[self.leader() % 3]])  # it learns the leader from a follower
        self.assertEqual(client.apply("add", who="ann", amount=5), {"now": 5, "memo": "none"})
        with self.assertRaisesRegex(lockstep.Rejected, r"^b\\x1b has too little$") as rejected:
            client.apply("add", {"who": "b\x1b", "amount": -3})
        self.assertEqual(rejected.exception.reason, {"amount": 3})
        self.assertRaisesRegex(ValueError, "add has no field 'amont'", client.apply, "add", who="ann", amont=1)
        self.assertRaisesRegex(lockstep.Refused, "bytes, of", client.apply, "add", who="a" * (16 << 20))
        self.assertRaisesRegex(lockstep.Refused, "cannot decode", client.read, FIRST_SAMPLE + 8, value=[1, 1])
        self.assertEqual(len(client.apply("fill", bytes=1 << 20)), 1 << 20)
        self.assertRaises(lockstep.AnswerLost, client.apply, "fill", bytes=17 << 20)
        self.assertEqual([client.read("get", who=each) for each in ("ann", "fills")], [5, 2])
        with mock.patch.object(client._parts().session, "apply", return_value=b"\1"):  # the refusal of a 0.2 leader
            self.assertRaisesRegex(lockstep.Refused, "cannot decode", client.apply, 3, "ann")
        self.assertIsNone(client.apply(3, "ann"))  # a request that is no struct
        self.assertEqual(client.read("get", who="ann"), 0)
        client.close()
        self.assertRaisesRegex(lockstep.Refused, "closed", client.read, "get", who="ann")

    def test_a_dataclass_names_its_request(self) -> None:
        self.found(1)
        client, add = self.client(), make_dataclass("Add", ["who", "amount"])("ann", 1)
        answers = [client.apply(add), client.apply(add, timeout=60), client.apply("add", add)]
        self.assertEqual([each["now"] for each in answers], [1, 2, 3])
        self.assertEqual(client.read(make_dataclass("EndedSessions", [])()), [])
        self.assertRaisesRegex(ValueError, "no request 'Other'", client.apply, make_dataclass("Other", [])())
        self.assertRaises(TypeError, client.apply, add, amount=2)

    def test_a_call_has_its_own_limit_and_a_field_may_be_named_timeout(self) -> None:
        self.found(1)
        client = self.client(timeout=10**6)
        self.assertRaisesRegex(ValueError, "with_timeout", client.read, "get", who="ann", timeout=1)
        self.assertRaises(ValueError, client.read, "get", {"who": "ann"}, timeout=0)
        client._parts().announced.adopt(client.shape().replace("amount", "timeout").encode())
        self.assertEqual(client.with_timeout(60).apply("add", who="ann", timeout=7)["now"], 7)
        self.assertEqual(client.apply("add", {"who": "ann", "timeout": 1}, timeout=60)["now"], 8)
        self.assertEqual(client.read("ended_sessions"), [])
        self.kill(1)
        self.assertRaises(lockstep.Unavailable, client.read, "get", {"who": "ann"}, timeout=0.1)
        self.assertRaises(lockstep.Unavailable, client.with_timeout(0.1).apply, "fill", bytes=1)
        self.assertEqual(client.timeout, 10**6)

    def test_a_limit_that_is_no_number_of_seconds_is_refused_by_name(self) -> None:
        self.found(1)
        client = self.client()
        for wrong, error in (timedelta(seconds=2), TypeError), ("2s", TypeError), (math.nan, ValueError):
            for name in "timeout", "session_expiry":
                self.assertRaisesRegex(error, f"{name} must be .* seconds", self.client, **{name: wrong})
            for call in client.with_timeout, client.watch().poll:
                self.assertRaisesRegex(error, "timeout must be .* seconds", call, wrong)
        self.assertRaisesRegex(ValueError, "timeout must be .* seconds", self.client, timeout=True)
        self.assertRaisesRegex(ValueError, "session_expiry must be at least", self.client, session_expiry=1e-12)

    def test_a_call_without_time_does_not_blame_its_session(self) -> None:
        self.found(1)
        client = self.client()
        client.apply("add", who="ann", amount=1)
        with self.assertRaisesRegex(lockstep.Unavailable, "time"):
            client.with_timeout(1e-9).apply("add", who="ann", amount=1)
        self.assertEqual(client.read("get", who="ann"), 1)

    def test_closing_a_client_disconnects_its_unread_watches(self) -> None:
        self.found(1)
        descriptors, client = len(os.listdir("/proc/self/fd")), self.client()
        watches = [client.watch() for _ in range(20)]
        for each in watches:
            next(each)
        client.close()
        until(lambda: len(os.listdir("/proc/self/fd")) <= descriptors)
        self.assertEqual([list(each) for each in watches], [[]] * 20)

    def test_a_vector_of_bytes_may_arrive_as_bytes(self) -> None:
        self.found(1)
        for as_bytes, answer in (False, [120, 120]), (True, b"xx"):
            client = self.client(as_bytes=as_bytes)
            client._parts().announced.adopt(b"apply 2 fill:{bytes:u32} list<u8>")
            self.assertEqual(client.apply("fill", bytes=2), answer)

    def test_durations_and_times_may_arrive_with_their_units(self) -> None:
        self.found(1)
        client = self.client(units=True)
        sample = client.read(FIRST_SAMPLE + 5, value=[0] * 4)["sample"]
        self.assertEqual([each.total_seconds() for each in sample["value"]], [1.500000001, 120, 0.25, 1_700_000_000])
        self.assertIsInstance(sample["value"][3], lockstep.Time)
        self.assertTrue(client.read(FIRST_SAMPLE + 5, sample)["is_equal"])

    def test_a_large_string_is_copied_once(self) -> None:
        self.found(1)
        script = f"""
import lockstep, tracemalloc
it, large = lockstep.Client('sample', {self.addresses}, timeout=60), bytes(2_000_000)
watch = it.watch()
next(watch)
it.apply('add', who='ann', amount=1, memo=large)
for call in (lambda: it.apply(3, large), lambda: it.read('get', who=large), lambda: it.apply('fill', bytes=len(large)),
             lambda: next(watch)):
    tracemalloc.start()
    result = call()
    kept, peak = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    print(round(peak / len(large)))
"""
        self.assertEqual(self.python(script).split(), ["1", "1", "2", "2"])  # 2: the frame, and the result

    def test_a_command_whose_answer_is_lost_is_applied_once(self) -> None:
        # The member announces a relative path, so this process reaches it only by the addresses that it is given.
        self.spawn("node-1", "sample_service", "new", "1", "unix:1.socket")
        proxy = Proxy(self, self.root / "1.socket")
        client = self.client([proxy.address])
        client.apply("add", who="ann", amount=1)
        proxy.loses_answer = True
        self.assertEqual(client.apply("add", who="ann", amount=1)["now"], 2)
        self.assertFalse(proxy.loses_answer)
        proxy.loses_answer = True
        self.assertRaises(lockstep.AnswerLost, client.apply, "fill", bytes=3 << 20)
        self.assertEqual(client.read("get", who="fills"), 1)

        proxy.loses_answer = proxy.is_closed_afterwards = True
        client.timeout = 3
        self.assertRaises(lockstep.OutcomeUnknown, client.apply, "add", who="ann", amount=1)
        until(lambda: not proxy.loses_answer)
        self.assertRaisesRegex(lockstep.Unavailable, "refused", client.apply, "add", who="ann", amount=1)
        self.assertEqual(self.client([f"unix:{self.root}/1.socket"]).read("get", who="ann"), 3)

    def test_a_session_lasts_until_its_client_ends_or_is_cut_off(self) -> None:
        self.found(1)
        observer, idle = self.client(), self.client(session_expiry=9)
        idle.apply("add", who="ann", amount=1)
        kept = idle.session
        opening = f"import lockstep, os\nit = lockstep.Client('sample', {self.addresses}, session_expiry=%d)\n"
        opening += "it.apply('add', who='bob', amount=1)\nprint(it.session, flush=True)\n"
        exited = int(self.python(opening % 3600))
        until(lambda: exited in observer.read("ended_sessions"))
        crashed = int(self.python(opening % 10 + "os._exit(0)"))
        until(lambda: crashed in observer.read("ended_sessions"))
        self.assertEqual((idle.session, kept in observer.read("ended_sessions")), (kept, False))

        self.members[1].send_signal(signal.SIGSTOP)
        until(lambda: idle.session == 0)
        self.members[1].send_signal(signal.SIGCONT)
        self.assertEqual(idle.apply("add", who="ann", amount=1)["now"], 2)
        self.assertGreater(idle.session, kept)

    def test_the_time_in_which_the_machine_sleeps_counts_for_the_session(self) -> None:
        self.found(1)
        self.python(f"""import lockstep, sys, time
slept, read = 0, time.clock_gettime
counts_sleep = time.CLOCK_MONOTONIC if sys.platform == 'darwin' else time.CLOCK_BOOTTIME
time.clock_gettime = lambda clock: read(clock) + (slept if clock == counts_sleep else 0)
it = lockstep.Client('sample', {self.addresses}, timeout=60, session_expiry=3600)
it.apply('add', who='ann', amount=1)
first, lease = it.session, it._parts().session._lease
for _ in range(2):
    before, deadline = lease.confirmed, time.monotonic() + 60
    slept += 3000
    while lease.confirmed < before + 3000:
        assert time.monotonic() < deadline, 'no keepalive has followed the sleep'
        time.sleep(0.05)
    assert it.session == first
slept += 3600
assert it.session == 0
it.apply('add', who='ann', amount=1)
assert it.session > first
""")

    def test_a_forked_process_has_its_own_session(self) -> None:
        self.found(1)
        script = f"""
import lockstep, os, sys
it = lockstep.Client('sample', {self.addresses})
it.apply('add', who='ann', amount=1)
before = it.session
if os.fork() == 0:
    it.apply('add', who='ann', amount=10)
    sys.exit()
os.wait()
print(it.apply('add', who='ann', amount=100)['now'], it.session == before)
"""
        self.assertEqual(self.python(script), "111 True\n")

    def test_a_watch_continues_after_a_read_and_has_a_topic(self) -> None:
        self.found(1)
        client = self.client()
        everything = client.watch()
        self.assertIsInstance(next(everything), lockstep.Gap)
        client.apply("add", who="ann", amount=1)
        seen = client.read_at("get", who="ann")
        memo = "m" * 100_000  # together more than the stream's credit
        for who in ["bob", "ann"] * 5:
            client.apply("add", who=who, amount=1, memo=memo)
        with client.watch("ann", after=seen.index) as watch:
            self.assertEqual([next(watch).value for _ in range(5)], [{"now": now, "memo": memo} for now in range(2, 7)])
            self.assertIsNone(watch.poll(0.1))
        self.assertEqual([next(everything).topic for _ in range(11)], ["ann"] + ["bob", "ann"] * 5)
        client.close()
        self.assertEqual(list(everything), [])

    def test_a_watch_resumes_before_a_record_until_its_last_change(self) -> None:
        self.found(1)
        client = self.client()
        client.apply("add", who="ann", amount=1)
        watch = client.watch()
        body = struct.pack("<qI", 1, 0)
        changes = [struct.pack("<BQII", 0, index, 0, len(body)) + body for index in (7, 7, 8)]
        watch._add(struct.pack("<BQ", 1, 5) + b"".join(changes) + struct.pack("<BQ", 2, 8), 0)
        self.assertEqual([next(watch).resume_after for _ in range(4)], [5, 6, 7, 8])

    def test_another_cluster_refuses_at_once(self) -> None:
        self.found(1)
        self.leader()
        with lockstep.Client("other", self.addresses, timeout=1000) as client:
            self.assertRaisesRegex(lockstep.Refused, "cluster 'sample'", client.shape)
            self.assertRaisesRegex(lockstep.Refused, "cluster 'sample'", next, client.watch())

    def test_tls(self) -> None:
        self.found(tls=True)
        self.make_certificates("other")
        client = self.client(tls=self.tls("ann"))
        watch = client.watch(after=0)
        self.assertEqual(client.apply("add", who="ann", amount=1, memo="m" * 100_000)["now"], 1)
        self.assertEqual(next(each for each in watch if isinstance(each, lockstep.Change)).value["now"], 1)
        self.assertRaisesRegex(lockstep.Refused, "alert", self.client(tls=self.tls("other/ann")).shape)
        self.assertRaisesRegex(lockstep.Refused, "verify failed", self.client(tls=self.tls("ann", "other/ca")).shape)
        self.assertRaises(lockstep.Error, self.client(timeout=0.5).shape)

    def test_a_server_with_the_certificate_of_a_client_is_refused(self) -> None:
        self.found(0, tls=True)
        self.addresses = [f"unix:{self.root}/1.socket"]
        self.spawn("node-1", "sample_service", "new", "1", *self.addresses, *self.tls_flags("ann"))
        client = self.client(tls=self.tls("ann"))
        self.assertRaisesRegex(lockstep.Refused, "does not name node-1", client.shape)


if __name__ == "__main__":
    main()
