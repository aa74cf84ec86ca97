"""The Python client and lockstep-ctl on a slow link, under overload, and without a leader."""

import math
import resource
import struct
import unittest
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from unittest import mock

from group import GroupCase, until
import lockstep
from lockstep.admission import Admission
from lockstep.connection import HANDLER, Connection, Failure
from lockstep.route import BUSY, PROPOSE


class Load(GroupCase):
    def test_a_slow_request_and_its_slow_answer_travel_once(self) -> None:
        client, proxy = self.behind_proxy(tls=True)
        proxy.bytes_per_second = 200_000
        self.assertEqual(client.apply("add", who="ann", amount=1, memo="m" * 500_000)["now"], 2)
        self.assertLess(proxy.carried, 1_100_000)

    def test_a_burst_waits_at_the_client(self) -> None:
        client, proxy = self.behind_proxy()
        proxy.bytes_per_second = 2_000_000
        with ThreadPoolExecutor(32) as pool:
            for call in [pool.submit(client.apply, "add", who="w" * 100_000, amount=1) for _ in range(32)]:
                call.result()
        self.assertLess(proxy.connections, 24)

    def test_overload_ends_a_call_with_a_limit_and_delays_one_without(self) -> None:
        client, _ = self.behind_proxy()
        refusals = [Failure(struct.pack("<II", HANDLER, BUSY))] * 2
        request = Connection.request

        def refuse(connection: Connection, method: int, *rest: Any, **named: Any) -> int:
            if method == PROPOSE and refusals:
                raise refusals.pop()
            return int(request(connection, method, *rest, **named))

        with mock.patch.object(Connection, "request", refuse):
            self.assertRaises(lockstep.Overloaded, client.apply, "add", who="ann", amount=1)
            client.timeout = math.inf
            self.assertEqual(client.apply("add", who="ann", amount=1)["now"], 2)

    def test_only_a_second_slow_round_refuses_the_waiting_calls_early(self) -> None:
        admission = Admission()

        def call() -> None:
            with admission.enter(1, 100):
                pass

        def wait_behind_slow_call() -> None:
            with mock.patch("lockstep.admission.time") as clock, ThreadPoolExecutor(1) as pool:
                clock.monotonic.return_value = 0
                with admission.enter(32 << 20, math.inf) as ticket:
                    waiting = pool.submit(call)
                    until(lambda: bool(admission._waiting))
                    clock.monotonic.return_value = ticket.seconds = 40
                waiting.result()

        wait_behind_slow_call()
        self.assertRaises(lockstep.Overloaded, wait_behind_slow_call)

    def test_ctl_gets_into_a_member_that_is_out_of_descriptors(self) -> None:
        self.found(1)
        self.leader()
        resource.prlimit(self.members[1].pid, resource.RLIMIT_NOFILE, (128, 128))
        with self.assertRaisesRegex(ConnectionRefusedError, "ulimit"):
            for _ in range(128):
                self.addCleanup(Connection(self.addresses[0], b"sample", None, math.inf).close)
        self.assertIn("leader", self.output(*self.ctl_command("members")))

    def test_without_a_leader_no_command_is_sent(self) -> None:
        self.found(2)
        client = self.client()
        client.apply("add", who="ann", amount=1)
        self.kill(self.leader())
        until(lambda: "leader" not in self.attempt(*self.ctl_command("members")).stdout)
        client.timeout = 0.5
        with mock.patch.object(Connection, "request", autospec=True, side_effect=Connection.request) as request:
            self.assertRaises(lockstep.Unavailable, client.apply, "add", who="ann", amount=1)
        self.assertNotIn(PROPOSE, [each.args[1] for each in request.call_args_list])


if __name__ == "__main__":
    unittest.main()  # one at a time, because some patch Connection for the whole process
