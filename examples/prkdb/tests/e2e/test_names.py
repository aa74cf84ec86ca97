"""Members that know each other by host names. The test runs itself in namespaces with an /etc/hosts of its own."""

import os
import socket
import subprocess
import sys
import unittest
from pathlib import Path

from nodes import BIN, UNSHARE, Node, Test, needs, needs_namespaces, request, until

ENTER = 'ip link set lo up && mount --bind hosts /etc/hosts && mount --bind sources /etc/nsswitch.conf && exec "$@"'
FLAGS = ("--insecure", "--election-timeout", "700ms")


def is_ready(node):
    return request(node.monitor, "GET", "/readyz").status == 200


@needs("ip")
@needs_namespaces
class Names(Test):
    def test_names_may_resolve_late_and_change_their_address(self):
        if "PRKDB_HOSTS" in os.environ:
            return self.check_names(Path(os.environ["PRKDB_HOSTS"]))
        (self.root / "hosts").write_text("")
        (self.root / "sources").write_text("hosts: files\n")
        done = subprocess.run(
            [*UNSHARE, "--net", "--mount", "sh", "-c", ENTER, "sh", sys.executable, Path(__file__).resolve()],
            cwd=self.root,
            env={**os.environ, "PRKDB_HOSTS": str(self.root / "hosts"), "PRKDB_BIN": str(BIN)},
            capture_output=True,
            text=True,
        )
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)

    def check_names(self, hosts):
        founders = [Node(self, f"node-{number}") for number in (1, 2)]
        for number, each in enumerate(founders, 1):
            each.address = f"0.0.0.0:700{number}"
            each.start("member", "--peer", "node-1=one.test:7001,node-2=two.test:7002", *FLAGS)
        founders[0].complains("two.test")
        self.assertFalse(is_ready(founders[0]))
        self.assertEqual(request(founders[0].monitor, "GET", "/healthz").status, 200)
        known = "127.0.0.1 one.test two.test\n"
        hosts.write_text(known)
        until(lambda: all(map(is_ready, founders)))

        # An empty node has no addresses, so only the leader's lookups can bring it in.
        cluster = ("--addr", "three.test:7003,one.test:7001", "--timeout", "60s")
        self.cli("members", "add", "node-3", "three.test:7003", *cluster)
        new = Node(self, "node-3")
        new.address = "127.0.0.4:7003"
        new.start("member", "--join", *FLAGS)
        hosts.write_text(known + "127.0.0.3 three.test\n")
        with socket.create_server(("127.0.0.3", 7003)) as former:
            former.settimeout(90)
            former.accept()[0].close()
        self.assertFalse(is_ready(new))
        hosts.write_text(known + "127.0.0.4 three.test\n")
        until(lambda: is_ready(new))
        self.assertIn("1", new.records(after=self.cli("put", "order", "1", "{}", *cluster)))
        self.assertIn(new.status()["leader_address"], ("one.test:7001", "two.test:7002"))


if __name__ == "__main__":
    unittest.main()
