"""lockstep-ctl operates the systems on Raft, and a service that knows nothing of it."""

import json
import shutil

from harness import Case, main, until
from systems import Chat, Live, PrkdbCluster, Raft, Sharded, System


class Ctl(Case):
    def await_ready(self, system: System, *flags: str) -> None:
        until(lambda: system.obeys(*flags, "status"))

    def ctl(self, system: System, line: str, code: int = 0) -> str:
        done = system.ctl(*line.split())
        self.assertEqual(done.returncode, code, f"{line}\n{done.stdout}{done.stderr}")
        return done.stdout + done.stderr

    def started(self) -> Raft:
        system = Raft(self)
        system.start()
        system.put("before")
        system.expect("before")
        return system

    def test_a_lost_machine_is_replaced_and_slips_are_refused(self) -> None:
        system = self.started()
        self.ctl(system, "transfer 1")
        self.assertIn(f"1 {system.address(1)} leader", self.ctl(system, "members"))
        system.lose(3)
        self.assertRegex(self.ctl(system, "status", 1), r"(?m)^3 .* unknown .*refused")
        self.assertIn("majority", self.ctl(system, "remove 2", 1))
        self.assertIn("not a member", self.ctl(system, "remove 7", 1))
        self.assertIn("start the new node first", self.ctl(system, f"add 4 {system.address(4)}", 1))
        self.assertIn("cannot reach", self.ctl(system, "add 4 0.0.0.0:7101", 2))
        system.joining.add(4)
        system.start(4)
        self.assertIn("is node 4", self.ctl(system, f"replace 3 5 {system.address(4)}", 1))
        self.ctl(system, f"replace 3 4 {system.address(4)}")
        self.await_ready(system)
        roles = {row["id"]: row["role"] for row in json.loads(self.ctl(system, "status -o json"))}
        self.assertEqual(sorted(roles), [1, 2, 4])
        self.assertEqual(sorted(roles.values()), ["leader", "voter", "voter"])
        self.assertIn("votes already", self.ctl(system, f"replace 3 4 {system.address(4)}"))
        self.assertIn("not a member", self.ctl(system, f"replace 3 5 {system.address(4)}", 1))
        system.lose(1)
        system.put("after")

    def test_status_says_why_no_member_knows_its_group(self) -> None:
        system = self.started()
        system.stop(1, 2, 3)
        for node in 1, 2, 3:
            shutil.rmtree(f"{system.data(node)}/log")
        system.start()
        until(lambda: "has lost records" in system.ctl("status").stderr)

    def test_a_backup_founds_a_group_and_a_failed_one_leaves_it_alone(self) -> None:
        system = self.started()
        self.assertIn("complete", self.ctl(system, "backup copy"))
        system.lose(2, 3)
        self.ctl(system, "--timeout 1s backup copy", 4)
        self.ctl(system, f"restore copy 1 {system.address(1)} {system.data(1)}", 6)  # it runs
        system.lose(1)
        line = f"lockstep-ctl --cluster raft_replication restore copy 1 {system.address(1)} {system.data(1)}"
        self.output(*line.split())
        system.founders = (1,)
        system.start(1)
        system.expect("before")
        system.joining.add(2)
        system.start(2)
        self.assertIn("learner", self.ctl(system, f"add 2 {system.address(2)}"))
        self.ctl(system, "promote 2")
        system.expect("before", 2)

    def is_operated(self, system: System, raft_folder: str) -> None:
        system.start()
        system.put("before")
        self.await_ready(system)
        self.assertIn("node 2 leads", self.ctl(system, "transfer 2"))
        self.assertIn("complete", self.ctl(system, "backup copy"))
        system.lose(3)
        self.assertRegex(self.ctl(system, "status", 1), r"(?m)^3 .* unknown")
        self.assertIn("majority", self.ctl(system, "remove 1", 1))
        system.joining.add(4)
        system.start(4)
        self.ctl(system, f"replace 3 4 {system.address(4)}")
        system.expect("before", 4)
        self.await_ready(system)
        self.assertIn("the same state", self.ctl(system, "--timeout 60s verify"))
        system.put("later")
        self.ctl(system, "backup copy")
        system.lose()
        where = f"1 {system.address(1)} {system.data(1) / raft_folder}"
        self.assertIn("no complete backup", self.ctl(system, f"restore {system.home} {where}", 1))
        self.ctl(system, f"restore copy {where}")
        system.founders = (1,)
        system.start(1)
        system.put("after")
        for key in "before", "later", "after":
            system.expect(key)

    def test_the_chat(self) -> None:
        self.is_operated(Chat(self, "--election", "raft"), "node_1/raft")

    def test_prkdb(self) -> None:
        self.is_operated(PrkdbCluster(self), "raft")

    def test_prkdb_requires_its_tokens(self) -> None:
        (self.root / "tokens").write_text("read looking-0123456789\nreplicate changing-0123456789\n")
        system = PrkdbCluster(self, "--tokens", "tokens")
        system.start()
        self.await_ready(system, "--bearer", "looking-0123456789")
        self.assertIn("token", self.ctl(system, "status", 1))
        for line in "transfer 2", "remove 3", "backup copy":
            self.assertIn("replicate", self.ctl(system, f"--bearer looking-0123456789 {line}", 1))
        self.environment["LOCKSTEP_BEARER"] = "changing-0123456789"
        self.assertIn("node 2 leads", self.ctl(system, "transfer 2"))

    def test_the_groups_of_a_host(self) -> None:
        system = Sharded(self)
        system.start()
        keys = [f"key{each}" for each in range(8)]
        for key in keys:
            system.put(key)
        self.assertIn("many groups", self.ctl(system, "status", 1))
        self.assertIn("group 7 does not run", self.ctl(system, "--group 7 status", 3))
        for group in "01":
            self.await_ready(system, "--group", group)
            self.assertIn("the same state", self.ctl(system, f"--group {group} --timeout 60s verify"))
            self.ctl(system, f"--group {group} backup copy{group}")
        self.assertIn("another group", self.ctl(system, "--group 0 backup copy1", 1))
        self.ctl(system, "--group 1 remove 3")
        self.assertEqual(len(json.loads(self.ctl(system, "--group 1 members -o json"))), 2)
        self.ctl(system, f"--group 1 add 3 {system.address(3)}")
        self.ctl(system, "--group 1 promote 3")
        system.lose()
        self.assertIn("not of 'sharded_kv in 2 shards/0'", self.ctl(system, "restore --group 0 copy1 1 swapped", 1))
        self.ctl(system, "restore --group 0 --force copy1 1 swapped")
        for node in system.founders:
            for group in "01":
                self.ctl(system, f"restore --group {group} copy{group} {node} {system.data(node)}")
        system.start()
        for key in keys:
            system.expect(key, 1)
            until(lambda: system.try_put(key, "a-mistake"))
        self.ctl(system, f"restore-group --group 5 copy0 1 {system.data(1)}", 6)  # it runs
        for node, process in system.running.items():  # the journal keeps the mistakes
            process.kill()
            process.wait()
            for group in "01":
                shutil.rmtree(system.data(node) / f"group-{group}")
                self.ctl(system, f"restore-group --group {group} copy{group} {node} {system.data(node)}")
        system.start()
        for key in keys:
            system.expect(key, 1)

    def test_live_files_are_a_group_too(self) -> None:
        system = Live(self)
        system.start()
        system.put("before")
        self.await_ready(system)
        self.assertIn("node 2 leads", self.ctl(system, "transfer 2"))

    def test_a_change_of_members_does_not_go_to_another_group_at_a_learned_address(self) -> None:
        ours, other = Live(self), Live(self)
        ours.start()
        self.await_ready(ours)
        ours.lose(2, 3)
        other.founders, other.port[1] = (1,), ours.port[2]
        other.start()
        self.await_ready(other)
        refused = ours.answer(f"live_ctl --endpoints {ours.address(1)} remove 9 --timeout 4s")
        self.assertNotIn("not a member", refused)  # which only a leader says
        self.assertIn("nothing was changed", refused)

    def test_a_service_is_verified(self) -> None:
        for node in "123":
            self.spawn(f"locks-{node}", "lock_service", node)
        line = ["lockstep-ctl", "--endpoints", "unix:1.socket", "--cluster"]
        until(lambda: self.attempt(*line, "locks", "status").returncode == 0)
        self.output("lock_service")
        self.assertIn("the same state", self.output(*line, "locks", "--timeout", "60s", "verify"))
        other = self.attempt(*line, "bank", "status")
        self.assertEqual(other.returncode, 3)
        self.assertIn("locks", other.stderr)


if __name__ == "__main__":
    main()
