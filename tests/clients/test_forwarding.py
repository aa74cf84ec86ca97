"""Clients that reach the members at other addresses than those that the members advertise.

The members advertise relative paths. The clients run in the folder `outside`, where these paths lead elsewhere.
"""

import contextlib
import json
import socket
from typing import Any

from group import GroupCase, main, until

ADD = ("apply", "add", '{"who": "ann", "amount": 1}')
SCRIPT = """
import itertools, os, subprocess
import lockstep

os.chdir("outside")
tls = lockstep.tls_context("../ann.pem", "../ann.key", "../ca.pem") if os.path.exists("../ca.pem") else None
given, ctl = {given}, {ctl}
"""


class Forwarding(GroupCase):
    def lay_out(self, tls: bool = False) -> None:
        self.found(0, tls=tls)
        self.outside = self.root / "outside"
        self.outside.mkdir()
        self.addresses = [f"unix:{node}.socket" for node in (1, 2, 3)]
        self.given = [f"unix:../{node}.socket" for node in (1, 2, 3)]

    def begin(self, release: str = "new", tls: bool = False) -> None:
        self.lay_out(tls)
        for node in 1, 2, 3:
            self.start(node, release)
        until(lambda: self.attempt(*self.ctl_command("status")).returncode == 0)

    def outside_command(self, *arguments: str, given: list[str] | None = None) -> list[str]:
        command = self.ctl_command(*arguments, at=",".join(given or self.given))
        return ["env", "-C", "outside", *(f"../{it}" if it.endswith((".pem", ".key")) else it for it in command)]

    def ctl(self, *arguments: str, given: list[str] | None = None) -> Any:
        return json.loads(self.output(*self.outside_command("-o", "json", *arguments, given=given)))

    def script(self, text: str) -> str:
        return self.python(SCRIPT.format(given=self.given, ctl=self.outside_command()[3:]) + text)

    def check_each_client(self) -> None:
        self.assertIn("node 3 leads", self.ctl("transfer", "3")["text"])
        self.assertEqual(self.ctl(*ADD)["now"], 1)
        self.assertEqual(self.ctl("read", "get", '{"who": "ann"}', given=self.given[::-1]), 1)
        rows = self.ctl("status")
        self.assertEqual([(row["address"], row["not_ready"]) for row in rows], [(it, None) for it in self.addresses])
        self.assertEqual(len([row["snapshot"] for row in self.ctl("snapshot") if row["snapshot"]]), 3)
        self.assertIn("the same state", self.ctl("--timeout", "60s", "verify")["text"])
        self.assertIn("complete", self.ctl("backup", "copy")["text"])
        printed = self.script("""
for order in itertools.permutations(given):
    with lockstep.Client("sample", list(order), tls=tls) as it:
        it.apply("add", who="ann", amount=1)
with lockstep.Client("sample", given, tls=tls) as it:
    watch = it.watch()
    next(watch)
    for leader in "213":
        subprocess.run([*ctl, "transfer", leader], check=True, capture_output=True)
        print(it.apply("add", who="ann", amount=1)["now"], next(watch).value["now"])
""")
        self.assertEqual(printed, "8 8\n9 9\n10 10\n")

    def test_advertised_addresses_that_lead_nowhere_over_tls(self) -> None:
        self.begin(tls=True)
        self.check_each_client()

    def test_advertised_addresses_that_are_silent_are_passed_over(self) -> None:
        self.begin()
        silent = [socket.socket(socket.AF_UNIX) for _ in self.addresses]
        for node, each in enumerate(silent, 1):
            self.addCleanup(each.close)
            each.bind(str(self.outside / f"{node}.socket"))
            each.listen()
            each.setblocking(False)
        self.check_each_client()
        attempts = 0
        for each in silent:
            with contextlib.suppress(BlockingIOError):
                while True:
                    each.accept()[0].close()
                    attempts += 1
        self.assertLess(attempts, 4)  # 0, unless a member has stalled

    def test_advertised_addresses_of_other_members(self) -> None:
        self.begin()
        for node in 1, 2, 3:
            (self.outside / f"{node}.socket").symlink_to(f"../{node % 3 + 1}.socket")
        self.given = self.addresses
        self.check_each_client()

    def start_other_group(self) -> list[str]:
        self.spawn("other", "env", "-C", "outside", "sample_service", "new", "1", "unix:1.socket")
        until(lambda: self.attempt(*self.outside_command("status", given=["unix:1.socket"])).returncode == 0)
        return ["unix:1.socket"]

    def test_an_advertised_address_of_another_group(self) -> None:
        self.begin()
        other = self.start_other_group()
        self.check_each_client()
        self.assertEqual(self.ctl("read", "get", '{"who": "ann"}', given=other), 0)

    def test_the_search_for_a_leader_does_not_end_in_another_group(self) -> None:
        self.begin("shipping")  # its leader stays, however slow the machine is
        other = self.start_other_group()
        self.ctl("transfer", "3")
        self.given.insert(1, f"unix:{self.outside}/1.socket")
        self.ctl(*ADD)
        self.script('lockstep.Client("sample", given).apply("add", who="ann", amount=1)')
        self.assertEqual(self.ctl("read", "get", '{"who": "ann"}', given=other), 0)

    def test_a_member_without_a_group_does_not_lead_into_another(self) -> None:
        self.lay_out()
        other = self.start_other_group()
        self.start(2)
        until((self.root / "2.socket").exists)
        for command in ADD, ("backup", "copy"), ("transfer", "1"):
            self.assertNotEqual(self.attempt(*self.outside_command("--timeout", "2s", *command)).returncode, 0)
        self.assertIn("unix:1.socket may belong to another group", self.attempt(*self.outside_command("status")).stdout)
        printed = self.script("""
try:
    lockstep.Client("sample", given, timeout=2).apply("add", who="ann", amount=1)
except lockstep.Unavailable as error:
    print(error)
""")
        self.assertIn("no given address has named its group", printed)
        self.assertEqual(self.ctl("read", "get", '{"who": "ann"}', given=other), 0)

    def test_a_dead_member_is_shown_with_the_endpoint_that_has_failed(self) -> None:
        self.begin("shipping")
        dead = self.leader() % 3 + 1
        self.kill(dead)
        self.assertIn(f"unix:../{dead}.socket", self.attempt(*self.outside_command("status")).stdout)

    def test_an_empty_node_with_the_id_of_the_leader_does_not_hide_it(self) -> None:
        self.begin("old")
        leader = self.leader()
        self.environment["LOCKSTEP_PEERS"] = f"{leader}=unix:spare.socket"
        self.spawn("spare", "sample_service", *f"program raft member {leader} --data-dir spare --join".split())
        until((self.root / "spare.socket").exists)
        given = [self.addresses[leader % 3], "unix:spare.socket"]
        for command in ADD, ("transfer", str(leader)), ("status",):
            self.output(*self.ctl_command(*command, at=",".join(given)))
        self.python(f"import lockstep\nlockstep.Client('sample', {given}).apply('add', who='ann', amount=1)")

    def test_followers_alone_are_named_as_the_fault(self) -> None:
        self.begin("shipping")
        del self.given[self.leader() - 1]
        fault = r"only followers were reached: their leader, node (\d), .* nor at unix:\1.socket"
        for command in ADD, ("verify",):
            done = self.attempt(*self.outside_command("--timeout", "3s", *command))
            self.assertEqual(done.returncode, 3, done.stderr)
            self.assertRegex(done.stderr, fault)
        printed = self.script("""
try:
    lockstep.Client("sample", given, timeout=3).apply("add", who="ann", amount=1)
except lockstep.Unavailable as error:
    print(error)
""")
        self.assertRegex(printed, fault)

    def test_a_member_is_replaced(self) -> None:
        self.begin("old")
        self.kill(1)
        self.environment["LOCKSTEP_PEERS"] = "4=unix:4.socket"
        self.spawn("node-4", "sample_service", *"program raft member 4 --data-dir data4 --join".split())
        until((self.root / "4.socket").exists)
        unseen = self.attempt(*self.outside_command("--timeout", "1s", "add", "4", "unix:4.socket"))
        self.assertEqual(unseen.returncode, 1)
        self.assertIn("add an address that reaches it to --endpoints", unseen.stderr)
        inside = self.ctl_command("--timeout", "1s", "add", "4", "unix:typo", at="unix:2.socket,unix:4.socket")
        self.assertIn("start the new node first", self.attempt(*inside).stderr)
        self.given.append("unix:../4.socket")
        untried = self.attempt(*self.outside_command("add", "3", "unix:3.socket"))
        self.assertIn("unix:3.socket was not tried", untried.stderr)
        for text in "node 1 is removed", "votes already":
            self.assertIn(text, self.ctl("--timeout", "60s", "replace", "1", "4", "unix:4.socket")["text"])

    def test_a_follower_is_promoted_under_shipping(self) -> None:
        self.begin("shipping")
        self.assertIn("node 3 leads", self.ctl("transfer", "3")["text"])
        self.assertEqual(self.ctl(*ADD)["now"], 1)
        printed = self.script("""
it = lockstep.Client("sample", given)
watch = it.watch()
next(watch)
print(it.apply("add", who="ann", amount=1)["now"], next(watch).value["now"])
""")
        self.assertEqual(printed, "2 2\n")


if __name__ == "__main__":
    main()
