"""The alert rules fire when they should, on metrics that the programs serve; the health checks work."""

import re
import shutil
import subprocess
import unittest

import page
from harness import Case, main, shell, until
from systems import Chat, CityHall, Live, Prkdb, Raft, Sharded

MONITORING = page.SOURCE / "deploy/monitoring"
RULES = "".join((MONITORING / f"{name}.yml").read_text() for name in ("lockstep", "raft", "live_files"))
needs_promtool = unittest.skipUnless(shutil.which("promtool"), "needs promtool")


class Rules(unittest.TestCase):
    @needs_promtool
    def test_each_rule_fires_when_it_should(self) -> None:
        subprocess.run(["promtool", "check", "config", MONITORING / "prometheus.yml"], check=True)
        subprocess.run(["promtool", "test", "rules", page.SOURCE / "tests/operations/alerts_test.yml"], check=True)

    def test_the_page_and_the_rule_test_have_exactly_the_alerts_of_the_rules(self) -> None:
        alerts = set(re.findall(r"alert: (\w+)", RULES))
        tested = (page.SOURCE / "tests/operations/alerts_test.yml").read_text()
        self.assertEqual(set(re.findall(r"`((?:Raft|Live|Node)[A-Z]\w+)`", page.TEXT)), alerts)
        self.assertEqual(set(re.findall(r'alertname="(\w+)"', tested)), alerts)

    def test_the_jobs_of_the_rules_are_scraped(self) -> None:
        rules = RULES + (page.SOURCE / "examples/prkdb/monitoring/alerts.yml").read_text()
        scraped = re.findall(r"job_name: (\w+)", (MONITORING / "prometheus.yml").read_text())
        self.assertEqual(set(re.findall(r'job="(\w+)"', rules)), set(scraped))


class Programs(Case):
    def test_each_metric_of_the_rules_and_the_page_is_served(self) -> None:
        raft, live = Raft(self), Live(self)
        raft.start(1, 2)
        live.start(1)
        raft.put("key")
        urls = [f"{http}/metrics" for http in (raft.http(1), raft.http(2), live.http(1))]
        named = set(re.findall(r"\b(?:raft|live)_(?!node|ctl|files|replication)\w+", RULES + page.TEXT))
        self.assertGreater(len(named), 8)
        until(lambda: named <= set(re.findall(r"^\w+", self.output("curl", "-fsS", *urls), re.M)))

    def test_the_outcomes_of_the_rules_exist(self) -> None:
        source = (page.SOURCE / "examples/raft_replication/command.cpp").read_text()
        for outcome in re.findall(r'outcome=~"(.*?)"', RULES)[0].split("|"):
            self.assertIn(f'case reply_code::{outcome}: return "{outcome}";', source)

    def test_each_program_says_whether_it_is_ready_and_how_much_space_is_free(self) -> None:
        systems = CityHall(self), Chat(self, "--majority-gate"), Raft(self), Prkdb(self), Live(self), Sharded(self)
        for system in systems:
            system.start(2)
            self.assertEqual(system.metric(2, "lockstep_ready"), 0, system.name)
            self.assertEqual(system.fetch(2, "/readyz")[0], 503, system.name)
            free = system.metric(2, "lockstep_disk_free_bytes")
            self.assertTrue(0 < free <= shutil.disk_usage(self.root).total, system.name)
            self.assertNotIn("certificate", system.fetch(2, "/metrics")[1])
            system.start(*(node for node in system.founders if node != 2))
        for system in systems:
            until(lambda: system.fetch(2, "/readyz") == (200, "ready\n"))
            until(lambda: system.metric(2, "lockstep_ready") == 1)
            self.assertEqual(system.fetch(2, "/nothing")[0], 404)
            system.stop()

    def test_each_health_check_fails_until_the_node_can_serve(self) -> None:
        section = page.section_of("docs/operations.md", "Metrics and alerts")
        checks = dict(re.findall(r"^\| ([\w ]+) \| `(.*?)` \|", section, re.M))
        systems = {
            "CityHall": CityHall(self),
            "chat": Chat(self, "--majority-gate"),
            "Raft cluster": Raft(self),
            "PrkDB": Prkdb(self),
            "live files": Live(self),
            "sharded_kv": Sharded(self),
        }
        self.assertEqual(checks.keys(), systems.keys())

        def is_healthy(name: str) -> bool:
            of = systems[name]
            config = of.config(2) if isinstance(of, Chat) else ""
            check = shell(checks[name], node=of.address(2), http=of.http(2), config=config, machines=of.peers())
            return self.attempt(*check).returncode == 0

        for name, system in systems.items():
            system.start(2)
            self.assertFalse(is_healthy(name), name)
            system.start(*(node for node in system.founders if node != 2))
        for name in systems:
            until(lambda: is_healthy(name))


if __name__ == "__main__":
    main()
