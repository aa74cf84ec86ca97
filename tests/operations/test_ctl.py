"""lockstep-ctl operates raft_node, and a service that knows nothing of it."""

import json

from harness import Case, main, until
from systems import Live, Raft


class Ctl(Case):
    def ctl(self, system: Raft, line: str, code: int = 0) -> str:
        done = self.attempt("lockstep-ctl", "--cluster=raft_replication", "--endpoints", system.nodes(), *line.split())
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
        until(lambda: system.succeeds(f"lockstep-ctl --cluster raft_replication --endpoints {system.nodes()} status"))
        roles = {row["id"]: row["role"] for row in json.loads(self.ctl(system, "status -o json"))}
        self.assertEqual(sorted(roles), [1, 2, 4])
        self.assertEqual(sorted(roles.values()), ["leader", "voter", "voter"])
        system.lose(1)
        system.put("after")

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

    def test_live_files_are_a_group_too(self) -> None:
        system = Live(self)
        system.start()
        system.put("before")
        line = f"lockstep-ctl --cluster live_files --endpoints {system.nodes()}"
        until(lambda: system.succeeds(f"{line} status"))
        self.assertIn("node 2 leads", self.output(*line.split(), "transfer", "2"))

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
