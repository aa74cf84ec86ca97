"""lockstep-ctl calls a real service with JSON."""

import json
import os
import re
import sys
import unittest
from typing import Any

from group import FIRST_SAMPLE, SOURCE, VECTORS, GroupCase, main, until


class Ctl(GroupCase):
    def found(self, count: int = 3, release: str = "new", tls: bool = False) -> None:
        super().found(count, release, tls)
        self.leader()  # lockstep-ctl does not wait for a member to listen

    def answer(self, *arguments: str) -> Any:
        printed = self.output(*self.ctl_command(*arguments))
        self.assertNotRegex(printed, "[\x1b\x7f-\x9f]")
        return json.loads(printed)

    def expect_failure(self, code: int, text: str, *arguments: str) -> str:
        done = self.attempt(*self.ctl_command(*arguments))
        self.assertEqual(done.returncode, code, done.stderr)
        self.assertIn(text, done.stderr)
        return str(done.stdout)

    def test_the_command_of_the_manual(self) -> None:
        (command,) = re.findall(r"^lockstep-ctl .* apply acquire .*", (SOURCE / "docs/building.md").read_text(), re.M)
        for node in "12":
            self.spawn(f"locks-{node}", "lock_service", node)
        until(lambda: self.attempt(*command.split()[:5], "members").returncode == 0)
        self.assertEqual(json.loads(self.output("sh", "-c", command)), {"done": True, "token": 1})

    @unittest.skipUnless(sys.platform == "linux", "needs LD_PRELOAD")
    def test_a_slow_name_server_only_delays_a_command(self) -> None:
        self.found(1)
        self.environment["LD_PRELOAD"] = os.path.abspath(os.environ["LOCKSTEP_BIN"] + "/libslow_names.so")
        self.assertTrue(os.path.exists(self.environment["LD_PRELOAD"]))  # or a real name server would be asked
        by_name = self.addresses[0].replace(":", ".invalid:")
        self.assertEqual(self.output(*self.ctl_command("read", "get", '{"who": "ann"}', at=by_name)), "0\n")

    @unittest.skipUnless(sys.platform == "linux", "needs GNU stat")
    def test_status_names_the_way_of_writing(self) -> None:
        self.found()
        until(lambda: self.attempt(*self.ctl_command("status")).returncode == 0)
        file_system = self.output("stat", "--file-system", "--format=%t %S", str(self.root)).strip()
        way = "direct" if file_system in ("ef53 4096", "58465342 4096") else "buffered"  # ext4, XFS
        self.assertEqual([row["log_writes"] for row in self.answer("-o", "json", "status")], [way] * 3)

    def test_the_vectors_reach_cpp_and_come_back(self) -> None:
        self.found(1)
        self.assertIn("\nread 1 get:{who:string} i64\n", self.output(*self.ctl_command("shape")))
        for number, each in enumerate(VECTORS, FIRST_SAMPLE):
            expected = {"is_equal": True, "sample": each["value"]}
            self.assertEqual(self.answer("read", str(number), json.dumps(each["value"])), expected)

    def test_a_request_without_its_json_or_its_units_works_and_warns(self) -> None:
        def call(*arguments: str) -> tuple[Any, str]:
            done = self.attempt(*self.ctl_command(*arguments), text='{"who": "ann", "amount": 5}')
            self.assertEqual(done.returncode, 0, done.stderr)
            return json.loads(done.stdout), done.stderr

        self.found(1)
        answer, warning = call("apply", "add")
        self.assertEqual(answer, {"now": 0, "memo": "none"})
        self.assertIn("add has no JSON", warning)
        self.assertEqual(call("apply", "add", "{}"), (answer, ""))
        self.assertEqual(call("read", "ended_sessions")[1], "")
        for nothing in "", "-":
            self.expect_failure(2, "empty", "apply", "add", nothing)
        self.expect_failure(2, "add.who is given twice", "apply", "add", '{"who": "ann", "who": "bob"}')

        times = "read", "--units", str(FIRST_SAMPLE + 5)
        answer, warning = call(*times, json.dumps(VECTORS[5]["value"]))
        self.assertIn("value[1] has no unit, and counts as 2m", warning)
        sample = {"value": ["1500000001ns", "2m", "0.25s", "1700000000s"]}
        self.assertEqual(answer, {"is_equal": True, "sample": sample})
        self.assertEqual(call(*times, json.dumps(sample)), (answer, ""))

    def test_calls_over_tls_and_their_exit_codes(self) -> None:
        self.found(tls=True)
        self.assertEqual(self.answer("apply", "add", '{"amount": 5, "who": "ann"}'), {"now": 5, "memo": "none"})
        until(lambda: self.answer("read", "ended_sessions"))
        self.assertEqual(self.attempt(*self.ctl_command("read", "get", "-"), text='{"who": "ann"}').stdout, "5\n")
        reason = self.expect_failure(1, r"rejected: b\x1b has", "apply", "add", r'{"who": "b\u001b", "amount": -3}')
        self.assertEqual(json.loads(reason), {"amount": 3})
        self.expect_failure(2, "no JSON", "apply", "add", "{who")
        self.expect_failure(2, "no request 'get' to apply; it has: add, fill, 3", "apply", "get")
        self.expect_failure(2, "add.amount must be an integer", "apply", "add", '{"who": "ann", "amount": "5"}')
        self.expect_failure(2, "use the number", "read", "compare")
        self.expect_failure(4, "the command was applied", "apply", "fill", '{"bytes": 17000000}')
        wrong = self.attempt("lockstep-ctl", "--cluster", "other", *self.ctl_command("--timeout", "1h", "shape")[3:])
        self.assertEqual((wrong.returncode, "sample" in wrong.stderr), (3, True), wrong.stderr)
        until(lambda: self.attempt(*self.ctl_command("verify")).returncode == 0)
        self.kill(2)
        self.kill(3)
        self.assertEqual(self.answer("read", "--stale", "get", '{"who": "ann"}'), 5)
        self.kill(1)
        self.expect_failure(3, "refused", "apply", "add", '{"who": "ann", "amount": 5}')

    def test_a_watch_prints_a_line_for_each_change_of_its_topic(self) -> None:
        self.found(1)
        watching = self.spawn("watch", *self.ctl_command("watch", "ann"))

        def lines(count: int) -> list[Any]:
            until(lambda: (self.root / "watch.out").read_text().count("\n") >= count)
            return [json.loads(each) for each in (self.root / "watch.out").read_text().splitlines()]

        self.assertTrue(lines(1)[0]["gap"])
        for who in "bob", "ann":
            self.answer("apply", "add", json.dumps({"who": who, "amount": 1}))
        change = lines(2)[1]
        positions = {"index": change["index"], "resume_after": change["index"]}
        self.assertEqual(change, {**positions, "topic": "ann", "change": {"now": 1, "memo": "none"}})
        watching.terminate()
        watching.wait()

        self.spawn("watch", *self.ctl_command("watch", "--after", str(change["index"] - 1)))
        self.assertEqual(lines(1), [change])

    def test_a_watch_warns_of_an_outage_and_continues(self) -> None:
        self.found(1)
        self.spawn("watch", *self.ctl_command("--timeout", "5s", "watch"))
        printed, logged = (self.root / "watch.out").read_text, (self.root / "watch.log").read_text
        until(lambda: "gap" in printed())
        self.kill(1)
        until(lambda: "no member serves the watch: " in logged())
        self.start(1)
        until(lambda: "the watch has resumed" in logged())
        self.answer("apply", "add", '{"who": "ann", "amount": 1}')
        until(lambda: "ann" in printed())


if __name__ == "__main__":
    main()
