"""Starts the program prkdb on loopback, and talks to it as its users do."""

import http.client
import itertools
import json
import os
import shutil
import signal
import subprocess
import tempfile
import time
import unittest
from pathlib import Path
from types import SimpleNamespace

EXAMPLE = Path(__file__).resolve().parents[2]
BIN = Path(os.environ.get("PRKDB_BIN", EXAMPLE.parents[1] / "build/release/bin")).resolve()
# A host for each test process, so that a node can come back on its port.
HOST = f"127.20.{os.getpid() // 250 % 250}.{os.getpid() % 250 + 1}"
PORTS = itertools.count(12000)
QUICK = ("--poll-interval", "50ms", "--backoff-base", "20ms", "--backoff-max", "200ms")


def new_address():
    return f"{HOST}:{next(PORTS)}"


def needs(program):
    return unittest.skipUnless(shutil.which(program), f"{program} is not installed: ./dev deps")


UNSHARE = ("unshare", "--map-root-user")
needs_namespaces = unittest.skipIf(
    subprocess.run([*UNSHARE, "--net", "--mount", "true"], capture_output=True).returncode, "no namespace can be made"
)


def until(condition, seconds=90):
    deadline = time.monotonic() + seconds
    while not (result := condition()):
        assert time.monotonic() < deadline, "the condition has not come true"
        time.sleep(0.02)
    return result


def request(address, verb, path, body=None, headers=None, tls=None):
    connection = (
        http.client.HTTPSConnection(address, timeout=60, context=tls)
        if tls
        else http.client.HTTPConnection(address, timeout=60)
    )
    try:
        connection.request(verb, path, body, headers or {})
        answer = connection.getresponse()
        content = answer.read()
    finally:
        connection.close()
    return SimpleNamespace(
        status=answer.status,
        headers=answer.headers,
        content=content,
        text=content.decode(errors="replace"),
        json=lambda: json.loads(content),
    )


class Node:
    def __init__(self, test, name):
        self.test, self.name = test, name
        self.address, self.api, self.monitor = new_address(), new_address(), new_address()
        self.data = test.root / name
        self.log = test.root / f"{name}.log"

    def command(self, role, *flags):
        return [
            role,
            "--id",
            self.name,
            "--listen",
            self.address,
            "--http",
            self.api,
            "--metrics",
            self.monitor,
            "--data-dir",
            self.data,
            *QUICK,
            *flags,
        ]

    def start(self, *arguments, under=()):
        """Without arguments: as the last time."""
        self.arguments = arguments or self.arguments
        self.process = self.test.spawn(*under, BIN / "prkdb", *self.command(*self.arguments), log=self.log)
        assert self.process.stdout.readline().startswith("ready: node="), self.log.read_text()
        return self

    def kill(self):
        self.process.kill()
        self.process.wait()

    def stop(self):
        self.process.terminate()
        assert self.process.wait(60) == 0, self.log.read_text()

    def cli(self, *arguments, **options):
        return self.test.cli(*arguments, "--addr", self.address, **options)

    def http(self, verb, path, *more, **options):
        return request(self.api, verb, path, *more, **options)

    def put(self, key, **fields):
        answer = self.http("PUT", f"/collections/order/{key}", json.dumps(fields))
        assert answer.status == 200, answer.text
        return answer.headers["Prkdb-Position"]

    def records(self, after="0"):
        answer = self.http("GET", "/replication/snapshot?wait=50s", headers={"Prkdb-After": after})
        assert answer.status == 200, answer.text
        return {each["key"]: each["value"] for each in map(json.loads, answer.text.splitlines())}

    def status(self):
        return request(self.monitor, "GET", "/status").json()["nodes"][0]

    def series(self):
        lines = request(self.monitor, "GET", "/metrics").text.splitlines()
        return {
            name.removeprefix("prkdb_replication_"): float(value)
            for name, value in (line.rsplit(" ", 1) for line in lines if line[0] != "#")
        }

    def metric(self, name, label=""):
        (value,) = (value for key, value in self.series().items() if key.startswith(name + "{") and label in key)
        return value

    def complains(self, words):
        until(lambda: words in (self.status()["error"] or ""))


class Test(unittest.TestCase):
    def setUp(self):
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def spawn(self, *command, log=None):
        log = log or self.root / "others.log"
        with open(log, "a") as errors:
            process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=errors, text=True, cwd=self.root)
        self.addCleanup(self.end, process, log)
        return process

    def end(self, process, log):
        """Also checks that the process has not crashed, and stops in order."""
        process.send_signal(signal.SIGCONT)
        process.terminate()
        try:
            process.communicate(timeout=60)
        finally:
            process.kill()
        self.assertIn(process.returncode, (0, -signal.SIGKILL), log.read_text()[-5000:])

    def cli(self, *arguments, code=0, given=""):
        """Standard output; of a command that is to fail, also standard error."""
        done = subprocess.run([BIN / "prkdb", *arguments], input=given, capture_output=True, text=True, timeout=90)
        self.assertEqual(done.returncode, code, done.stdout + done.stderr)
        return (done.stdout + (done.stderr if code else "")).strip()

    def leader(self, *flags):
        return Node(self, "lead").start("leader", *flags)

    def follower(self, of, *flags, name="copy"):
        return Node(self, name).start("follower", "--leader", of.address, *flags)

    def cluster(self, *flags):
        members = [Node(self, f"node-{number}") for number in (1, 2, 3)]
        peers = ",".join(f"{each.name}={each.address}" for each in members)
        return [each.start("member", "--peer", peers, *flags) for each in members]


def elected(members):
    return until(lambda: next((each for each in members if each.status()["role"] == "leader"), None))


def put_at_leader(members, keys, **fields):
    """A busy machine may cause an election at any moment. Each attempt takes the next of `keys`."""

    def attempt():
        leader = elected(members)
        answer = leader.http("PUT", f"/collections/order/{next(keys)}", json.dumps(fields))
        assert answer.status in (200, 421, 503, 504), answer.text
        return answer.headers["Prkdb-Position"] if answer.status == 200 else None

    return until(attempt)
