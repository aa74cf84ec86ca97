"""The Python client with slow name servers, silent addresses, renewed certificates, pauses and outages."""

import os
import shutil
import signal
import socket
import threading
import time
from collections.abc import Callable
from typing import Any
from unittest import mock

from group import GroupCase, main, until
from harness import HOST, PORTS
import lockstep

NAMES: dict[str, Callable[[], list[int]]] = {}  # each gives ports of HOST


def look_up(host: str, port: int, *_: object) -> list[Any]:
    ports = [port] if host == HOST else NAMES[host]()
    return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", (HOST, each)) for each in ports]


class Network(GroupCase):
    def member_port(self) -> int:
        return int(self.behind_proxy()[1].address.split(":")[1])

    def silent_port(self, accepts: bool) -> int:
        where = (HOST, int(next(PORTS)))
        self.addCleanup(socket.create_server(where, backlog=16 if accepts else 0).close)
        self.addCleanup(socket.create_connection(where).close)  # fills a backlog of 0
        return where[1]

    def test_a_slow_name_server_serves_even_calls_with_shorter_limits(self) -> None:
        port = self.member_port()

        def slowly() -> list[int]:
            time.sleep(2.5)
            return [port]

        NAMES["slow.test"] = slowly
        client = self.client(["slow.test:1"], timeout=1)
        until(lambda: not is_unavailable(client.shape))

    def test_a_hanging_name_server_holds_up_no_limit_and_no_other_member(self) -> None:
        port, answers = self.member_port(), threading.Event()
        self.addCleanup(answers.set)
        NAMES["hanging.test"] = lambda: [port] * answers.wait()
        self.assertRaises(lockstep.Unavailable, self.client(["hanging.test:1"], timeout=0.2).shape)
        self.assertIsNone(self.client(["hanging.test:1"], timeout=10**6).watch().poll(0.1))
        self.assertEqual(self.client(["hanging.test:1", f"{HOST}:{port}"]).read("get", who="ann"), 1)

    def test_the_last_address_of_a_name_is_reached(self) -> None:
        ports = [self.silent_port(accepts=False), next(PORTS), self.silent_port(accepts=True), self.member_port()]
        NAMES["several.test"] = lambda: ports
        self.assertEqual(self.client(["several.test:1"]).read("get", who="ann"), 1)

    def test_renewed_certificates_are_used_once_they_are_complete(self) -> None:
        self.found(1, tls=True)
        self.make_certificates("new")
        (self.root / "own").mkdir()
        for name in "ann.pem", "ann.key", "ca.pem":
            shutil.copy(self.root / name, self.root / "own")
        context: Any = self.tls("own/ann", "own/ca")
        running = self.client(tls=context)
        running.apply("add", who="ann", amount=1)
        (self.root / "own/ann.pem").unlink()
        for name in "ann.pem", "ann.key", "ca.pem":
            with self.assertLogs("lockstep", "WARNING"):
                self.assertEqual(self.client(tls=context).read("get", who="ann"), 1)
            shutil.copy(self.root / "new" / name, self.root / "own")
        self.assertRaisesRegex(lockstep.Refused, "verify failed", self.client(tls=context).shape)  # the old authority
        self.kill(1)
        shutil.copytree(self.root / "new", self.root, dirs_exist_ok=True)
        self.start(1)
        self.assertEqual(running.apply("add", who="ann", amount=1)["now"], 2)
        context.check_hostname = True  # the program's settings outlast a renewal
        (self.root / "own/ca.pem").touch()
        self.assertRaisesRegex(lockstep.Refused, "mismatch", self.client(tls=context).shape)

    def check_pauses(self, engine: str) -> None:
        client, proxy = self.behind_proxy(tls=True, release=engine)

        def survives(pause: float) -> bool:
            before = proxy.connections
            time.sleep(pause)
            client.apply("add", who="ann", amount=1)
            return bool(proxy.connections == before)

        for pause in 1.5, 7:  # the second exceeds the silence that members allow each other
            until(lambda: survives(pause))  # a stalled machine may cause a reconnection

    def test_a_connection_outlasts_pauses_under_raft(self) -> None:
        self.check_pauses("new")

    def test_a_connection_outlasts_pauses_under_the_sequencer(self) -> None:
        self.check_pauses("sequencer")

    def test_a_connection_outlasts_pauses_under_shipping(self) -> None:
        self.check_pauses("shipping")

    def test_a_command_is_not_sent_into_a_connection_that_has_ended_after_keepalives(self) -> None:
        self.found(1, tls=True)
        client = self.client(tls=self.tls("ann"))
        client.apply("add", who="ann", amount=1)
        time.sleep(2)
        self.kill(1)
        client.timeout = 0.5
        self.assertRaises(lockstep.Unavailable, client.apply, "add", who="ann", amount=1)

    def test_a_watch_without_a_member_says_so_and_continues(self) -> None:
        self.found(1)
        client = self.client()
        watch = client.watch()
        next(watch)
        client.timeout = 0.5
        self.assertIsNone(watch.poll(1))  # an idle group is no outage
        self.members[1].send_signal(signal.SIGSTOP)
        until(lambda: is_unavailable(lambda: watch.poll(0)))
        self.kill(1)
        until(lambda: is_unavailable(watch.__next__, "refused"))
        client.timeout = 60
        self.start(1)
        added = client.apply("add", who="ann", amount=1)
        self.assertEqual(until(lambda: watch.poll(0)).value, added)

    def test_rare_polls_report_a_present_outage_and_no_past_one(self) -> None:
        self.found(1)
        client = self.client()
        watch = client.watch()
        next(watch)
        self.kill(1)
        client.timeout = 0.2

        def poll_and_pause() -> None:
            watch.poll(0)
            time.sleep(0.6)

        until(lambda: is_unavailable(poll_and_pause))
        until(lambda: not is_unavailable(poll_and_pause))
        self.start(1)
        added = client.with_timeout(60).apply("add", who="ann", amount=1)
        until(lambda: watch._feed._search.is_done)
        self.assertEqual(watch.poll(60).value, added)

    def test_the_time_between_polls_counts_after_an_unanswered_probe(self) -> None:
        self.found(1)
        watch = self.client().watch()
        next(watch)
        (subscription,) = watch._feed._idle
        self.members[1].send_signal(signal.SIGSTOP)
        os.waitpid(self.members[1].pid, os.WUNTRACED)
        until(lambda: watch.poll(0) or subscription.connection._has_probed)
        subscription.connection._checked -= 60  # as after a long pause
        watch.poll(2)
        self.assertEqual(watch._feed._idle, [])

    def test_a_watch_at_a_member_without_a_leader_says_so(self) -> None:
        self.found(2)
        client = self.client()
        watch = client.watch()
        next(watch)
        client.timeout = 3
        self.kill(self.leader())
        until(lambda: is_unavailable(lambda: watch.poll(60), "no leader"))  # a stalled member has "timed out"


def is_unavailable(work: Callable[[], object], reason: str = "") -> bool:
    try:
        work()
    except lockstep.Unavailable as error:
        return reason in str(error)
    return False


if __name__ == "__main__":
    with mock.patch("socket.getaddrinfo", look_up):
        main()
