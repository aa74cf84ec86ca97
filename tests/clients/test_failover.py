"""The Python client while members are killed, frozen and upgraded."""

import signal
import threading
from concurrent.futures import ThreadPoolExecutor

from group import GroupCase, main, until
import lockstep


class Failover(GroupCase):
    def wait_until_ready(self) -> None:
        until(lambda: self.attempt(*self.ctl_command("status")).returncode == 0)

    def test_each_command_is_applied_once_and_watched_once_while_leaders_are_killed(self) -> None:
        self.found()
        client = self.client()
        watch = client.watch()
        next(watch)
        answers: list[int] = []
        changes: list[object] = []
        stops = threading.Event()

        def write() -> None:
            while not stops.is_set():
                now = client.apply("add", who="ann", amount=1)["now"]
                answers.append(now)
                self.assertGreaterEqual(client.read("get", who="ann"), now)

        def follow() -> None:
            changes.extend(each.value["now"] if isinstance(each, lockstep.Change) else each for each in watch)

        with ThreadPoolExecutor(5) as pool:
            following = pool.submit(follow)
            writers = [pool.submit(write) for _ in range(4)]
            try:
                for _ in range(4):
                    wanted = len(answers) + 50
                    until(lambda: len(answers) >= wanted)
                    leader = self.leader()
                    self.kill(leader)
                    wanted = len(answers) + 20
                    until(lambda: len(changes) >= wanted)
                    self.start(leader)
                stops.set()
                for each in writers:
                    each.result()
                self.assertEqual(client.read("get", who="ann"), len(answers))
                until(lambda: len(changes) >= len(answers))
            finally:
                stops.set()
                client.close()
            following.result()
        self.assertEqual(sorted(answers), list(range(1, len(answers) + 1)))
        self.assertEqual(changes, sorted(answers))

    def test_calls_and_watches_leave_a_frozen_leader(self) -> None:
        self.found()
        leader = self.leader()
        client = self.client([self.addresses[leader - 1]])
        watch = client.watch("ann")
        next(watch)
        client.apply("add", who="ann", amount=1)
        self.assertEqual(next(watch).value["now"], 1)
        writer = self.client([self.addresses[leader - 1]])  # no watch tells it the other members
        writer.apply("add", who="bob", amount=1)
        self.members[leader].send_signal(signal.SIGSTOP)
        self.assertEqual(writer.apply("add", who="ann", amount=1)["now"], 2)
        self.assertEqual(watch.poll(60).value["now"], 2)

    def test_without_a_quorum_only_stale_reads_are_answered(self) -> None:
        self.found()
        self.wait_until_ready()
        self.client().apply("add", who="ann", amount=1)
        until(lambda: self.client(self.addresses[:1]).read_stale("get", who="ann").answer == 1)
        self.kill(2)
        self.kill(3)
        self.assertEqual(self.client().read_stale("get", who="ann").answer, 1)
        self.assertRaises(lockstep.Unavailable, self.client(timeout=1).read, "get", who="ann")

    def test_a_client_learns_the_types_of_an_upgraded_service(self) -> None:
        self.found(release="old")
        until(lambda: "agreed on the types" in (self.root / "node-1.log").read_text())
        client, unaware = self.client(), self.client()
        watch = self.client().watch()
        next(watch)
        for now, each in enumerate((client, unaware), 1):
            self.assertEqual(each.apply("add", who="ann", amount=1), {"now": now})
            self.assertEqual(next(watch).value, {"now": now})
        for node in 1, 2, 3:
            self.assertRaisesRegex(ValueError, "no field 'memo'", client.apply, "add", who="ann", amount=1, memo="x")
            self.kill(node)
            self.start(node)
            self.wait_until_ready()
        for address in self.addresses:
            until(lambda: "memo" in self.client([address]).shape())
        self.assertEqual(client.apply("add", who="ann", amount=1, memo="x"), {"now": 3, "memo": "x"})
        self.assertEqual(unaware.apply("add", who="ann", amount=1), {"now": 4, "memo": "none"})
        self.assertEqual(next(watch).value, {"now": 3, "memo": "x"})


if __name__ == "__main__":
    main()
