"""The Python client's processes, limits and certificates while the group's members or its leader change."""

import contextlib
import math
import pickle
import shutil
import signal
import time
from typing import Any
from unittest import mock

from group import GroupCase, main, until
from harness import HOST, PORTS
import lockstep


class Changes(GroupCase):
    def start_program(self, node: int, *flags: str) -> None:
        self.addresses.append(f"{HOST}:{next(PORTS)}")
        self.environment["LOCKSTEP_PEERS"] = ",".join(f"{id}={each}" for id, each in enumerate(self.addresses, 1))
        words = f"program raft member {node} --data-dir data{node}".split()
        self.members[node] = self.spawn(f"node-{node}", "sample_service", *words, *flags)

    def client_of_leader(self, **options: Any) -> tuple[Any, int]:
        leader = self.leader()
        client = self.client([self.addresses[leader - 1]], **options)
        client.apply("add", who="ann", amount=1)
        return client, leader

    def test_kept_connections_learn_of_a_new_member(self) -> None:
        self.found(0)
        self.start_program(1)
        caller, watcher = self.client_of_leader()[0], self.client(self.addresses[:1])
        watch = watcher.watch()
        next(watch)
        self.start_program(2, "--join")
        self.output(*self.ctl_command("--timeout", "60s", "add", "2", self.addresses[1]))
        for client, use in (caller, caller.shape), (watcher, lambda: watch.poll(0.1)):
            until(lambda: (use(), self.addresses[1] in client._parts().route.known())[1])

    def test_a_node_without_a_leader_hides_no_learned_member(self) -> None:
        self.found()
        client, leader = self.client_of_leader()
        self.kill(leader)
        self.environment["LOCKSTEP_PEERS"] = f"9={self.addresses[leader - 1]}"
        self.spawn("spare", "sample_service", *"program raft member 9 --data-dir spare --join".split())

        def spare_answers() -> bool:
            with contextlib.suppress(ConnectionError):
                client._parts().route.connect(self.addresses[leader - 1], math.inf).close()
                return True
            return False

        until(spare_answers)
        self.assertEqual(client.apply("add", who="ann", amount=1)["now"], 2)

    def test_stale_reads_leave_a_removed_node(self) -> None:
        self.found()
        writer, leader = self.client_of_leader()
        reader = self.client([self.addresses[leader % 3]])
        until(lambda: reader.read_stale("get", who="ann").answer == 1)
        self.output(*self.ctl_command("--timeout", "60s", "remove", str(leader % 3 + 1)))
        writer.apply("add", who="ann", amount=1)
        until(lambda: reader.read_stale("get", who="ann").answer == 2)

    def test_a_pickled_copy_knows_the_learned_members(self) -> None:
        self.found()
        client, leader = self.client_of_leader()
        self.kill(leader)
        with pickle.loads(pickle.dumps(pickle.loads(pickle.dumps(client)))) as copy:
            self.assertEqual(copy.read("get", who="ann"), 1)

    def test_a_copy_that_is_unpickled_during_a_renewal_waits_for_its_files(self) -> None:
        self.found(1, tls=True)
        task = pickle.dumps(self.client_of_leader(tls=self.tls("ann"))[0])
        shutil.copy(self.root / "node-2.key", self.root / "ann.key")
        with pickle.loads(task) as copy:
            self.assertRaises(lockstep.Unavailable, copy.with_timeout(0.5).shape)
            shutil.copy(self.root / "node-2.pem", self.root / "ann.pem")
            self.assertEqual(copy.apply("add", who="ann", amount=1)["now"], 2)

    def test_such_a_copy_waits_for_a_certificate_that_its_authority_vouches_for(self) -> None:
        self.found(1, tls=True)
        task = pickle.dumps(self.client_of_leader(tls=self.tls("ann"))[0])
        self.make_certificates("other")
        for name in "ann.pem", "ann.key":
            shutil.copy(self.root / "other" / name, self.root)
        with pickle.loads(task) as copy:
            self.assertRaisesRegex(lockstep.Unavailable, "cannot use", copy.with_timeout(0.5).shape)
            for suffix in "pem", "key":
                shutil.copy(self.root / f"node-2.{suffix}", self.root / f"ann.{suffix}")
            self.assertEqual(copy.apply("add", who="ann", amount=1)["now"], 2)

    def test_a_bad_certificate_at_the_given_address_hides_no_learned_member(self) -> None:
        self.found(tls=True)
        client, leader = self.client_of_leader(tls=self.tls("ann"))
        self.kill(leader)
        self.make_certificates("other")
        self.spawn("other", "env", "-C", "other", "sample_service", "new", "1", self.addresses[leader - 1],
                   *self.tls_flags("node-1"))
        self.assertRaises(lockstep.Refused, self.client([self.addresses[leader - 1]], tls=self.tls("ann")).shape)
        self.assertEqual(client.apply("add", who="ann", amount=1)["now"], 2)

    def test_calls_recover_if_their_limit_is_too_short_to_connect(self) -> None:
        self.found()
        client, leader = self.client_of_leader()
        route = client._parts().route
        connect = route.connect

        def connect_slowly(address: str, deadline: float) -> object:
            time.sleep(1)
            return connect(address, deadline)

        def succeeds() -> object:
            with contextlib.suppress(lockstep.Unavailable, lockstep.OutcomeUnknown):
                return client.with_timeout(0.8).apply("add", who="ann", amount=1)
            return None

        self.kill(leader)
        with mock.patch.object(route, "connect", connect_slowly):
            until(succeeds)

    def test_close_ends_the_session_although_the_former_leader_is_silent(self) -> None:
        self.found()

        def ends_session() -> bool:
            client, leader = self.client_of_leader()
            session, other = client.session, self.client([self.addresses[leader % 3]])
            self.members[leader].send_signal(signal.SIGSTOP)
            other.apply("add", who="ann", amount=1)
            client._parts().route._idle._all[-1]._checked = time.monotonic() + 0.1  # as after a late keepalive
            client.close()
            ended = other.read("ended_sessions")
            self.members[leader].send_signal(signal.SIGCONT)
            return session in ended

        until(ends_session)  # a stalled machine may exceed the limit of close()


if __name__ == "__main__":
    main()
