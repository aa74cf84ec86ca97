"""The HTTP API."""

import json
import random
import subprocess
import unittest
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection
from urllib.parse import quote

from nodes import Node, Test, needs, until


class Http(Test):
    def events(self, node, query="", **headers):
        connection = self.enterContext(closing(HTTPConnection(node.api, timeout=60)))
        connection.request("GET", "/replication/stream" + query, headers=headers)
        answer = connection.getresponse()
        self.assertEqual(answer.headers["Content-Type"], "text/event-stream")
        self.assertEqual(answer.headers["X-Accel-Buffering"], "no")
        return (line.decode().strip() for line in answer)

    def test_a_follower_answers_with_the_write_of_a_token(self):
        leader = self.leader()
        follower = self.follower(leader)
        for version, key in enumerate(("7", "a/b c+d", "ü\r\n<b>"), 2):
            path = quote(key, safe="+")
            found = follower.http(
                "GET", f"/collections/order/{path}?wait=50s", headers={"Prkdb-After": leader.put(path, n=1)}
            )
            self.assertEqual((found.json(), found.headers["Prkdb-Version"]), ({"n": 1}, str(version)))
            self.assertGreaterEqual(float(found.headers["Prkdb-Staleness"]), 0)
        page = follower.http("GET", "/collections/order?from=8&limit=1").json()
        self.assertEqual((page["records"][0]["key"], page["next"]), ("a/b c+d", "ü\r\n<b>"))
        refused = follower.http("DELETE", "/collections/order/7")
        self.assertEqual((refused.status, refused.json()["leader"]), (421, leader.address))

    def test_bad_requests_get_their_status_and_change_nothing(self):
        leader = self.leader("--collection", "order")
        written = leader.put(1)
        one = "/collections/order/1"
        change = '{"collection":"order","key":"2","value":{}}\n'
        for status, words, verb, path, body in [
            (400, "not JSON", "PUT", one, "{"),
            (400, "not JSON", "PUT", one, ""),
            (400, "not JSON", "PUT", one, b'{"a":"\xff"}'),
            (400, "zero byte", "PUT", one, "{}\0x"),
            (400, "not a JSON object", "PUT", one, "[]"),
            (400, "nested", "PUT", one, '{"a":' + "[" * 100_000),
            (400, "unknown parameter", "PUT", one + "?ifversion=1", "{}"),
            (400, "if_version", "PUT", one + "?if_version=x", "{}"),
            (400, "key is empty", "DELETE", "/collections/order/", None),
            (400, "path", "GET", "/collections/order/%f", None),
            (400, "since", "GET", "/replication/changes?since=x", None),
            (400, "limit", "GET", "/replication/changes?limit=0", None),
            (404, "registered: order", "PUT", "/collections/other/1", "{}"),
            (404, "does not exist", "GET", "/collections/order/2", None),
            (404, "no such path", "GET", "/", None),
            (405, "GET, HEAD, PUT, DELETE", "POST", one, "{}"),
            (405, "GET", "DELETE", "/collections/order", None),
            (409, "exists", "PUT", one + "?if_version=0", "{}"),
            (409, "version 2", "DELETE", one + "?if_version=1", None),
            (409, "another database", "GET", "/replication/changes?since=1-2-3", None),
            (413, "64 KiB", "PUT", one + "k" * 65536, "{}"),
            (413, "4 MiB", "PUT", one, "{}" + " " * (4 << 20)),
            (409, "by a restore", "GET", "/replication/changes?since=1-99-3", None),
            (400, "beyond 1.8e308", "PUT", one, '{"a":1e400}'),
            (400, "surrogate pair", "PUT", one, '{"a":"\\ud83d"}'),
            (400, "redirect", "PUT", one + "?redirect=yes", "{}"),
            (400, "line 2: unknown field ifversion", "POST", "/batch", change + change[:-2] + ',"ifversion":1}'),
            (400, "empty", "POST", "/batch", ""),
            (405, "POST", "GET", "/batch", None),
            (409, "exists", "POST", "/batch", change + '{"collection":"order","key":"1","value":null,"if_version":0}'),
        ]:
            with self.subTest(words):
                answer = leader.http(verb, path, body)
                self.assertEqual(answer.status, status, answer.text)
                self.assertIn(words, answer.json()["error"])
        self.assertEqual(leader.http("GET", "/replication/state").json()["last_change_id"], written)

    def test_changes_come_in_pages_of_100_and_a_long_poll_waits(self):
        leader = self.leader()
        tokens = [leader.put(key) for key in range(101)]
        page = leader.http("GET", "/replication/changes").json()
        self.assertEqual([each["token"] for each in page["changes"]], tokens[:100])
        self.assertEqual((page["next"], page["has_more"]), (tokens[99], True))
        with ThreadPoolExecutor() as pool:
            waiting = pool.submit(leader.http, "GET", f"/replication/changes?since={tokens[100]}&wait=50s")
            self.assertEqual(
                leader.http("GET", f"/replication/changes?since={tokens[100]}&wait=200ms").json()["changes"], []
            )
            leader.http("DELETE", "/collections/order/5")
            self.assertEqual(
                [(each["key"], each["value"]) for each in waiting.result().json()["changes"]], [("5", None)]
            )

    def test_server_sent_events_resume_at_another_node(self):
        leader = self.leader()
        follower = self.follower(leader)
        lines = self.events(leader)
        first = leader.put(1)
        self.assertIn(f"id: {first}", lines)
        second = leader.put(2, text="a\nb")
        follower.records(after=second)
        lines = self.events(follower, **{"Last-Event-ID": first})
        self.assertEqual(next(lines), f"id: {second}")
        self.assertEqual(json.loads(next(lines).removeprefix("data: "))["value"], {"text": "a\nb"})
        follower.stop()

    def test_since_now_skips_the_past(self):
        leader = self.leader()
        old = leader.put(1)
        page = leader.http("GET", "/replication/changes?since=now").json()
        self.assertEqual((page["changes"], page["next"]), ([], old))
        lines = self.events(leader, "?since=now")
        self.assertEqual(next(lines), f"id: {old}")
        leader.put(2)
        self.assertIn('"key":"2"', next(line for line in lines if line.startswith("data: ")))

    def test_a_node_without_a_copy_answers_no_read_and_lets_an_event_source_retry(self):
        leader = Node(self, "lead")
        follower = self.follower(leader)
        refused = follower.http("GET", "/collections/order/1?wait=0")
        self.assertEqual((refused.status, refused.headers["Retry-After"]), (503, "1"))
        lines = list(self.events(follower, Accept="text/event-stream"))
        self.assertEqual(lines[0], "event: unavailable")
        self.assertIn("has no copy", lines[1])
        follower.records(after=leader.start("leader").put(1))
        follower.stop()
        leader.stop()
        self.assertEqual(follower.start().http("GET", "/collections/order/1").headers["Prkdb-Staleness"], "Infinity")
        self.assertIn("unknown age", follower.cli("get", "order", "2", code=1))

    def test_a_follower_refers_a_writer_to_the_leaders_http_port(self):
        leader = self.leader()
        follower = self.follower(leader)
        for query, status in ("", 421), ("?redirect=1", 307):
            path = f"/collections/order/a%20b{query}"
            answer = until(lambda: "Location" in (got := follower.http("PUT", path, "{}")).headers and got)
            self.assertEqual((answer.status, answer.headers["Location"]), (status, f"http://{leader.api}{path}"))
            self.assertEqual(answer.json()["leader_url"], f"http://{leader.api}")
            self.assertEqual(leader.http("PUT", path, "{}").status, 200)

    def test_batches_prefixes_and_the_list_of_collections(self):
        leader = self.leader()
        keys = ["2024", "2023-12-31", "2024-01-05", "2024-é", "2025-01-01"]
        lines = [{"collection": "day", "key": each, "value": {}} for each in keys]
        lines += [{"collection": each, "key": "1", "value": {}} for each in ("day.old", "emptied")]
        written = leader.http("POST", "/batch", "\r\n".join(map(json.dumps, lines))).json()
        leader.cli("del", "emptied", "1", "--if-version", str(written["version"]))
        self.assertEqual(leader.http("GET", "/collections").json(), {"collections": ["day", "day.old"]})
        self.assertEqual(leader.cli("collections"), "day\nday.old")
        self.assertEqual(leader.cli("scan", "day", "--prefix", "2024").split()[::2], keys[2:4])
        page = leader.http("GET", "/collections/day?prefix=2024-&limit=1").json()
        page = leader.http("GET", f"/collections/day?prefix=2024-&from={quote(page['next'])}").json()
        self.assertEqual(([each["key"] for each in page["records"]], page["next"]), (["2024-é"], None))

    def test_a_stream_that_is_read_too_slowly_ends_where_its_gap_begins(self):
        leader = self.leader("--retain", "64k")
        lines = self.events(leader)
        tokens = [leader.put(1, padding=random.Random(n).randbytes(100_000).hex()) for n in range(100)]
        until(lambda: leader.http("GET", f"/replication/changes?since={tokens[80]}&limit=1").status == 410)
        *earlier, event, data = filter(None, lines)
        seen = [json.loads(line.removeprefix("data: "))["token"] for line in earlier if line.startswith("data: ")]
        self.assertEqual((seen, event), (tokens[: len(seen)], "event: gone"))
        self.assertIn(f"the changes after {seen[-1]}", data)

    def test_an_old_token_is_gone_and_the_snapshot_leads_on(self):
        leader = self.leader("--retain", "16k")
        old, *_, last = [leader.put(key % 2, padding="x" * 1000) for key in range(100)]
        until(lambda: leader.http("GET", f"/replication/changes?since={old}").status == 410)
        gone = leader.http("GET", f"/replication/stream?since={old}")
        self.assertEqual(gone.status, 410)
        snapshot = leader.http("GET", gone.json()["snapshot"])
        self.assertEqual((len(snapshot.text.splitlines()), snapshot.headers["Prkdb-Position"]), (2, last))
        self.assertIn(f"after {old} are no longer kept", leader.cli("watch", "order", "--since", old, code=1))
        lines = leader.cli("watch", "order", "--since", old, "--resync", "--limit", "2", "-o", "json").splitlines()
        self.assertEqual([json.loads(line).get("key") for line in lines], [None, "0", "1"])

    @needs("zstd")
    def test_large_answers_are_compressed_for_clients_that_accept_it(self):
        leader = self.leader()
        for key in range(3):
            leader.put(key, padding="x" * 600_000)
        for path in "/replication/changes", "/replication/snapshot":
            packed = leader.http("GET", path, headers={"Accept-Encoding": "gzip, zstd"})
            self.assertEqual(packed.headers["Content-Encoding"], "zstd")
            self.assertLess(len(packed.content), 10_000)
            plain = leader.http("GET", path, headers={"Accept-Encoding": "zstd;q=0"})
            self.assertEqual(subprocess.check_output(["zstd", "-d"], input=packed.content), plain.content)


if __name__ == "__main__":
    unittest.main()
