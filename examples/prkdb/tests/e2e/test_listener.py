"""What all HTTP listeners share: limits, and the rules of the protocol."""

import os
import resource
import socket
import unittest
from pathlib import Path

from nodes import Node, Test, needs, request, until


class Listener(Test):
    def connect(self, address, sent=b""):
        host, port = address.split(":")
        connection = self.enterContext(socket.create_connection((host, int(port)), timeout=60))
        connection.sendall(sent)
        return connection

    def whole_answer(self, address, sent):
        with self.connect(address, sent).makefile("rb") as answer:
            return answer.read()

    def test_a_client_that_waits_for_100_continue_gets_it_for_each_request(self):
        leader = self.leader()
        connection = self.connect(leader.api)
        answers = self.enterContext(connection.makefile("rb"))
        for key in 1, 2:
            connection.sendall(
                b"PUT /collections/order/%d HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\nexpect: 100-Continue\r\n\r\n" % key
            )
            self.assertEqual(answers.readline() + answers.readline(), b"HTTP/1.1 100 Continue\r\n\r\n")
            connection.sendall(b"{}")
            self.assertEqual(answers.readline(), b"HTTP/1.1 200 OK\r\n")
            while b'"version"' not in answers.readline():
                pass
        self.assertEqual(leader.records(), {"1": {}, "2": {}})

    def test_http_1_0_gets_a_stream_without_chunks(self):
        leader = self.leader()
        leader.put(1, n=1)
        head, content = self.whole_answer(leader.api, b"GET /replication/snapshot HTTP/1.0\r\n\r\n").split(b"\r\n\r\n")
        self.assertNotIn(b"chunked", head)
        self.assertEqual(content, leader.http("GET", "/replication/snapshot").content)

    def test_head_gets_the_headers_of_get_and_no_content(self):
        leader = self.leader()
        leader.put(1, n=1)
        for path in "collections/order/1", "replication/health", "replication/snapshot", "replication/stream":
            answer = self.whole_answer(leader.api, b"HEAD /%s HTTP/1.1\r\nConnection: close\r\n\r\n" % path.encode())
            self.assertRegex(answer, rb"\AHTTP/1.1 200 OK\r\n(.+\r\n)+\r\n\Z")

    def test_the_metrics_port_does_not_wait_for_a_large_body(self):
        leader = self.leader()
        sent = b"POST /metrics HTTP/1.1\r\nContent-Length: 1000000\r\nExpect: 100-continue\r\n\r\n"
        self.assertRegex(self.whole_answer(leader.monitor, sent), rb"\AHTTP/1.1 413 ")

    def test_a_request_beyond_a_limit_gets_its_status(self):
        leader = self.leader()
        one, large = "/collections/order/1", b" " * (17 << 20)
        self.assertEqual(leader.http("PUT", one, large).status, 413)
        self.assertEqual(leader.http("PUT", one, iter([large])).status, 413)
        self.assertEqual(leader.http("GET", one + "k" * 90_000).status, 400)
        self.assertRegex(self.whole_answer(leader.api, b"hello\r\n\r\n"), rb"\AHTTP/1.1 400 ")
        self.assertEqual(leader.http("GET", one, headers={"Cookie": "c" * 40_000}).status, 431)
        self.assertEqual(leader.records(), {})

    def test_a_long_poll_ends_with_its_client(self):
        leader = self.leader()
        written = leader.put(1)
        paths = [f"/replication/changes?since={written}&collection=quiet&wait=5m"] * 10
        paths += ["/collections/order/1?wait=5m"] * 10
        sent = "GET {} HTTP/1.1\r\nPrkdb-After: 9-9-9\r\n\r\n"

        def descriptors():
            return len(os.listdir(f"/proc/{leader.process.pid}/fd"))

        before = descriptors()
        polls = [self.connect(leader.api, sent.format(each).encode()) for each in paths]
        until(lambda: descriptors() >= before + 19)
        for each in polls:
            each.close()
        until(lambda: descriptors() <= before, seconds=30)

    @needs("prlimit")
    def test_a_crowd_leaves_descriptors_for_the_node_and_open_pages_leave_room_for_probes(self):
        leader = Node(self, "lead").start("leader", under=("prlimit", "--nofile=200:200"))
        crowd = [self.connect(leader.api) for _ in range(250)]
        leader.cli("put", "order", "1", "{}")
        pages = [self.connect(leader.monitor, b"GET /events HTTP/1.1\r\n\r\n") for _ in range(30)]
        self.assertEqual(sorted(each.recv(12)[9:] for each in pages), [b"200"] * 25 + [b"503"] * 5)
        self.assertEqual(request(leader.monitor, "GET", "/healthz").status, 200)
        for each in crowd:
            each.close()
        self.assertEqual(leader.records(), {"1": {}})

    def test_it_accepts_again_after_a_time_without_descriptors(self):
        leader = self.leader()
        pid = leader.process.pid
        usual = resource.prlimit(pid, resource.RLIMIT_NOFILE)
        earlier = self.connect(leader.monitor, b"GET /healthz HTTP/1.1\r\n\r\n")
        self.assertIn(b"200 OK", earlier.recv(1000))
        resource.prlimit(pid, resource.RLIMIT_NOFILE, (3, usual[1]))
        waiting = self.connect(leader.monitor, b"GET /healthz HTTP/1.1\r\n\r\n")
        # By its answer to a later request, the node has tried to accept that one.
        earlier.sendall(b"GET /missing HTTP/1.1\r\n\r\n")
        until(lambda: b"404" in earlier.recv(1000))
        resource.prlimit(pid, resource.RLIMIT_NOFILE, usual)
        self.assertIn(b"200 OK", waiting.recv(1000))

    def test_no_child_program_inherits_a_socket(self):
        leader = self.leader()
        for address in leader.api, leader.monitor:
            self.connect(address, b"GET /missing HTTP/1.1\r\n\r\n").recv(1)
        process = Path(f"/proc/{leader.process.pid}")
        sockets = [
            each.name
            for each in (process / "fd").iterdir()
            if int(each.name) > 2 and "socket:" in os.path.realpath(each)
        ]
        self.assertGreaterEqual(len(sockets), 5)
        for each in sockets:
            flags = (process / "fdinfo" / each).read_text().split("flags:")[1].split()[0]
            self.assertTrue(int(flags, 8) & os.O_CLOEXEC)


if __name__ == "__main__":
    unittest.main()
