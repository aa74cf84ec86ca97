"""Metrics, rules, dashboard and page, and the symptoms of the README's troubleshooting."""

import json
import math
import re
import shutil
import signal
import subprocess
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import quote

from nodes import BIN, EXAMPLE, Node, Test, needs, new_address, request, until

FILES = EXAMPLE / "monitoring"
# Dashboards depend on these: name, type, and labels besides node_id.
PROMISED = """
lag_seconds gauge leader_address
changes_applied_total counter collection
follower_connected gauge leader_address
sync_errors_total counter error_type
last_sync_timestamp_seconds gauge
sync_duration_seconds histogram le
batch_size histogram le
changes_pending gauge follower_id
active_followers gauge
outbox_drift gauge
healthy gauge
fenced gauge
retained_bytes gauge
unapplied_changes gauge collection
region_lag_seconds gauge region
split_brain_total counter
conflicts_total counter
lost_writes_total counter
snapshots_received_total counter
"""


class Monitoring(Test):
    def demo(self):
        process = self.spawn(BIN / "prkdb", "demo", "--port", "0", "--http", "0", "--metrics", "0")
        return re.search(r"metrics=(\S+)", next(line for line in process.stdout if line.startswith("ready:")))[1]

    def test_names_types_and_labels_stay(self):
        leader = self.leader("--region", f"far={new_address()}")
        follower = self.follower(leader, "--collection", "invoice")
        follower.records(after=leader.put(1))
        text = "".join(request(each.monitor, "GET", "/metrics").text for each in (leader, follower))
        found = set()
        for name, kind, sample in re.findall(r"# TYPE prkdb_replication_(\w+) (\w+)\n([^#]*)", text):
            found.add(" ".join([name, kind, *sorted(set(re.findall(r'(\w+)="', sample)) ^ {"node_id"})]))
            self.assertIn(f"`{name}`", (EXAMPLE / "METRICS.md").read_text())
        self.assertEqual(found, set(PROMISED.strip().splitlines()))
        self.assertEqual(
            set(re.findall(r'error_type="(\w+)', text)), {"sync_failed", "apply_failed", "connection_error"}
        )

    @needs("promtool")
    def test_promtool_accepts_the_metrics_and_each_rule_fires_when_it_should(self):
        subprocess.run(["promtool", "check", "config", FILES / "prometheus.yml"], check=True)
        subprocess.run(["promtool", "test", "rules", FILES / "alerts_test.yml"], check=True)
        subprocess.run(
            ["promtool", "check", "metrics"], input=request(self.demo(), "GET", "/metrics").content, check=True
        )

    @needs("prometheus")
    def test_prometheus_answers_each_query_of_dashboard_guide_and_rules_from_the_demo(self):
        shutil.copy(FILES / "alerts.yml", self.root)
        (self.root / "prometheus.yml").write_text(
            (FILES / "prometheus.yml").read_text().replace("127.0.0.1:9091", self.demo())
        )
        server = new_address()
        self.spawn(
            "prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=series", f"--web.listen-address={server}"
        )
        until(lambda: "ready to receive" in (self.root / "others.log").read_text())

        def values(query):
            result = request(server, "GET", "/api/v1/query?query=" + quote(query)).json()["data"]["result"]
            return [value for each in result if math.isfinite(value := float(each["value"][1]))]

        panels = [each["targets"][0]["expr"] for each in json.loads((FILES / "dashboard.json").read_text())["panels"]]
        guide = re.search(r"```promql\n(.*?)```", (EXAMPLE / "METRICS.md").read_text(), re.S)[1].split("\n\n")
        groups = request(server, "GET", "/api/v1/rules").json()["data"]["groups"]
        rules = [re.sub(r" (>|==) [\d.]+", "", rule["query"]) for group in groups for rule in group["rules"]]
        self.assertEqual((len(panels), len(guide), len(rules)), (5, 5, 7))
        for query in panels + guide + rules:
            with self.subTest(query):
                until(lambda: values(query), 40)
        self.assertEqual(values("prkdb_replication_changes_applied_total"), [10, 10, 10])
        self.assertEqual(values("ALERTS"), [])

    @needs("chromium")
    def test_the_page_shows_the_leader_and_its_followers(self):
        flags = (
            "--headless --no-sandbox --disable-gpu --disable-quic --no-first-run --disable-background-networking "
            "--disable-component-update --disable-sync --dump-dom"
        )
        command = ["chromium", *flags.split(), f"--user-data-dir={self.root}/browser", f"http://{self.demo()}/"]
        for limit_ms in 3000, 10_000, 30_000:  # the browser prints the page after this time, also if it is still empty
            page = subprocess.run(
                [*command, f"--timeout={limit_ms}"], capture_output=True, text=True, timeout=120
            ).stdout
            if "follower-2: connected" in page:
                break
        for shown in "<dt>applied</dt><dd>10</dd>", "<dt>errors</dt><dd>0</dd>", "<dt>lag</dt>", "<dt>throughput</dt>":
            self.assertEqual(page.count(shown), 3, shown)
        self.assertIn('leader-1<span class="role">leader', page)
        self.assertIn("follower-2: connected, 0 pending", page)

    def test_nothing_is_negative_and_no_counter_falls_while_a_follower_reconnects_under_load(self):
        leader = self.leader()
        # Followers on copies of one directory push each other out. Once one finds that it lacks the other's records,
        # it is refused instead.
        twins = [Node(self, "twin"), Node(self, "twin")]
        leader.put(0)
        twins[0].start("follower", "--leader", leader.address)
        until(twins[0].records)
        twins[0].stop()
        twins[1].data = shutil.copytree(twins[0].data, self.root / "second")
        before = {each: {} for each in [leader, *twins]}
        for each in twins:
            each.start("follower", "--leader", leader.address)

        def scrape():
            for node, earlier in before.items():
                for name, value in node.series().items():
                    is_counter = re.match(r"\w+_(total|count|sum|bucket)\{", name)
                    self.assertTrue((earlier.get(name, 0) if is_counter else 0) <= value < 2**40, name)
                    earlier[name] = value
            return writing.done() and sum(each.status()["error_count"] for each in twins) >= 20

        until(lambda: "two followers have this id" in leader.log.read_text())
        with ThreadPoolExecutor() as pool:
            writing = pool.submit(lambda: [leader.put(key) for key in range(500)])
            until(scrape)
        self.assertEqual(len(writing.result()), 500)

    def test_a_leader_counts_what_an_absent_follower_lacks(self):
        follower = Node(self, "copy")
        leader = self.leader("--follower", f"copy={follower.address}")
        leader.put(1)
        follower.start("follower", "--leader", leader.address)
        until(lambda: leader.metric("changes_pending") == 0)
        follower.kill()
        leader.put(2)
        until(lambda: leader.metric("active_followers") == 0)
        self.assertEqual([leader.metric(name) for name in ("changes_pending", "outbox_drift", "healthy")], [1, 1, 1])
        self.assertEqual(max(value for name, value in leader.series().items() if "bytes" not in name), 2)


class Troubleshooting(Test):
    def test_a_follower_of_a_follower_is_told_where_the_leader_is(self):
        leader = self.leader()
        astray = self.follower(self.follower(leader), name="astray")
        astray.complains(f"copy is not the leader; the leader is at {leader.address}")
        self.assertRegex(astray.cli("state"), "Last error: +sync_failed")

    def test_a_wrong_address_shows_in_metric_health_and_log(self):
        nowhere = Node(self, "nowhere")
        follower = self.follower(nowhere)
        follower.complains("refused")
        self.assertEqual(follower.metric("follower_connected", nowhere.address), 0)
        self.assertGreater(follower.metric("sync_errors_total", "connection_error"), 0)
        for text in follower.cli("health", code=1), follower.log.read_text():
            self.assertIn(f"connection_error: leader {nowhere.address}", text)

    def test_a_frozen_leader_shows_as_lag_and_as_503(self):
        leader = self.leader("--request-timeout", "1s")
        follower = self.follower(leader, "--request-timeout", "1s")
        until(lambda: request(follower.monitor, "GET", "/readyz").status == 200)
        leader.process.send_signal(signal.SIGSTOP)
        frozen = time.monotonic()
        follower.complains("connection_error")
        self.assertLess(time.monotonic() - frozen - 0.5, follower.metric("lag_seconds"))
        for path in "/health", "/readyz":
            answer = request(follower.monitor, "GET", path)
            self.assertEqual((answer.status, leader.address in answer.text), (503, True))

    def test_a_collection_that_is_not_registered_is_named_and_comes_with_a_restart(self):
        leader = self.leader()
        follower = self.follower(leader, "--collection", "order")
        leader.cli("put", "invoice", "1", "{}")
        follower.complains("collection invoice is not registered")
        self.assertEqual(
            (follower.metric("sync_errors_total", "apply_failed"), follower.metric("unapplied_changes")), (1, 1)
        )
        self.assertIn("invoice is not registered", follower.log.read_text())
        follower.stop()
        leader.stop()
        follower.start("follower", "--leader", leader.address, "--collection", "invoice")
        self.assertEqual(follower.cli("get", "invoice", "1"), "{}")


if __name__ == "__main__":
    unittest.main()
