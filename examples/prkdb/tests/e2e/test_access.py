"""Bearer tokens and mutual TLS."""

import ssl
import subprocess
import unittest

from nodes import Node, Test, needs, request, until


class Access(Test):
    def test_data_is_not_opened_to_other_machines_by_accident(self):
        for flag in "--listen", "--http":
            self.assertIn("--insecure", self.cli("leader", "--storage", "memory", flag, "0.0.0.0:0", code=2))
        (self.root / "empty").write_text("# none yet\n")
        self.assertIn("no token", self.cli(*Node(self, "n").command("leader", "--tokens", self.root / "empty"), code=2))

    def test_each_token_has_its_rights_and_health_needs_none(self):
        (self.root / "tokens").write_text("\ufeffread r\r\nwrite w  # the shop\r\nreplicate n\r\n")
        leader = self.leader("--tokens", "tokens")
        for token, status in ("", 401), ("x", 401), ("r", 403), ("w", 200):
            self.assertEqual(
                leader.http("PUT", "/collections/order/1", "{}", {"Authorization": f"Bearer {token}"}).status, status
            )
        for path in (
            "collections/order/1",
            "collections/order",
            "replication/changes",
            "replication/stream",
            "replication/snapshot",
        ):
            self.assertEqual(leader.http("GET", "/" + path).status, 401)
        self.assertEqual(leader.http("GET", "/replication/health").status, 200)
        spaced = leader.http("GET", "/collections/order", headers={"Authorization": "bearer  r \t"})
        self.assertEqual(spaced.status, 200)
        self.assertEqual(leader.http("GET", "/collections/order").headers["WWW-Authenticate"], 'Bearer realm="prkdb"')
        self.assertEqual(leader.metric("changes_applied_total"), 1)
        self.assertIn("token is required", leader.cli("get", "order", "1", code=2))
        self.assertIn("right to write", leader.cli("del", "order", "1", "--bearer", "r", code=2))

        self.follower(leader, name="stranger").complains("token is required")
        follower = self.follower(leader, "--tokens", "tokens")
        until(lambda: follower.status()["healthy"])
        self.assertEqual(follower.cli("get", "order", "1", "--bearer", "r\r"), "{}")
        self.assertIn("right to replicate", follower.cli("promote", "--bearer", "w", code=2))

    def issue_certificates(self, name="node"):
        """Replaces the authority too, so that only a program that has read the new files is accepted."""
        new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
        for command in (
            f"{new} -subj /CN=authority -keyout ca.key -out ca.pem",
            f"{new} -subj /CN={name} -keyout own.key -out own.pem -CA ca.pem -CAkey ca.key",
        ):
            subprocess.run(command.split(), cwd=self.root, capture_output=True, check=True)
        context = self.anonymous()
        context.load_cert_chain(self.root / "own.pem", self.root / "own.key")
        return context

    def anonymous(self):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.load_verify_locations(self.root / "ca.pem")
        return context

    @needs("openssl")
    def test_tls_is_mutual_and_certificates_are_renewed_without_an_interruption(self):
        context = self.issue_certificates()
        tls = (
            "--tls-cert",
            self.root / "own.pem",
            "--tls-key",
            self.root / "own.key",
            "--tls-ca",
            self.root / "ca.pem",
        )
        leader = self.leader(*tls)
        follower = self.follower(leader, *tls)
        follower.cli("get", "order", "1", "--after", leader.cli("put", "order", "1", "{}", *tls), *tls)
        leader.cli("get", "order", "1", code=3)
        self.assertEqual(leader.http("GET", "/collections/order/1", tls=context).status, 200)
        self.assertRaises(OSError, leader.http, "GET", "/collections/order/1", tls=self.anonymous())
        self.assertEqual(request(leader.monitor, "GET", "/health").status, 200)

        former, context = context, self.issue_certificates()
        former.load_verify_locations(self.root / "ca.pem")
        self.assertEqual(leader.http("PUT", "/collections/order/2", "{}", tls=context).status, 200)
        self.assertRaises(OSError, leader.http, "GET", "/collections/order/1", tls=former)
        leader.cli("put", "order", "3", "{}", *tls)
        (self.root / "own.pem").write_text("broken")
        self.assertEqual(leader.http("PUT", "/collections/order/4", "{}", tls=context).status, 200)
        self.assertIn("the last certificate stays in use", leader.log.read_text())
        until(lambda: follower.status()["changes_applied"] == 4)
        self.assertEqual(follower.status()["error_count"], 0)

    @needs("openssl")
    def test_a_token_goes_only_to_the_holder_of_a_nodes_certificate(self):
        self.issue_certificates()
        (self.root / "tokens").write_text("replicate n\n")
        tls = ("--tls-cert", self.root / "own.pem", "--tls-key", self.root / "own.key", "--tls-ca", self.root / "ca.pem")
        leader = self.leader(*tls, "--tokens", "tokens")
        refusal = "names 'node', and a node's must name node-N"
        self.assertIn(refusal, leader.cli("put", "order", "1", "{}", "--bearer", "n", *tls, code=3))
        follower = self.follower(leader, *tls, "--tokens", "tokens")
        follower.complains(refusal)

        self.issue_certificates("node-1")
        follower.cli("get", "order", "1", "--bearer", "n", *tls, "--after", leader.cli("put", "order", "1", "{}", "--bearer", "n", *tls))


if __name__ == "__main__":
    unittest.main()
