"""A test case with members of sample_service, and a proxy that loses answers or is slow."""

import contextlib
import json
import re
import socket
import subprocess
import sys
import threading
import time
from pathlib import Path
from typing import Any

SOURCE = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(SOURCE / "clients/python"), str(SOURCE / "tests/operations")]

import lockstep  # noqa: E402
from harness import HOST, PORTS, Case, shell  # noqa: E402
from harness import main as main, until as until  # noqa: E402

VECTORS = json.loads((SOURCE / "tests/clients/vectors.json").read_text())
FIRST_SAMPLE = 100  # the number of the request that compares the first value


def from_json(value: Any) -> Any:
    """JSON has no bytes, and only strings as keys."""
    if isinstance(value, list):
        return [from_json(each) for each in value]
    if not isinstance(value, dict):
        return value
    if list(value) == ["hex"]:
        return bytes.fromhex(value["hex"]).decode("utf-8", "surrogateescape")
    is_numbered = len(value) > 1 and all(re.fullmatch(r"-?\d+", key) for key in value)
    return {int(key) if is_numbered else key: from_json(each) for key, each in value.items()}


class GroupCase(Case):
    def found(self, count: int = 3, release: str = "new", tls: bool = False) -> None:
        self.addresses = [f"{HOST}:{next(PORTS)}" for _ in range(count)]
        self.members: dict[int, subprocess.Popen[bytes]] = {}
        self.uses_tls = tls
        if tls:
            self.make_certificates(".")
        for node in range(1, count + 1):
            self.start(node, release)

    def make_certificates(self, folder: str) -> None:
        commands = re.findall(r"```sh\n(.*?)```", (SOURCE / "docs/tls.md").read_text(), re.S)[0]
        self.output(*shell(f"mkdir -p {folder}; cd {folder}\n{commands}"))

    def tls_flags(self, name: str) -> list[str]:
        return ["--tls-cert", f"{name}.pem", "--tls-key", f"{name}.key", "--tls-ca", "ca.pem"] if self.uses_tls else []

    def tls(self, name: str, authority: str = "ca") -> object:
        return lockstep.tls_context(*(self.root / each for each in (f"{name}.pem", f"{name}.key", f"{authority}.pem")))

    def program(self, node: int) -> list[str]:
        return ["sample_service"]

    def start(self, node: int, release: str = "new") -> None:
        arguments = [release, str(node), *self.addresses, *self.tls_flags(f"node-{node}")]
        self.members[node] = self.spawn(f"node-{node}", *self.program(node), *arguments)

    def kill(self, node: int) -> None:
        self.members[node].kill()
        self.members[node].wait()

    def ctl_command(self, *arguments: str, at: str = "") -> list[str]:
        group = ["--cluster", "sample", "--endpoints", at or ",".join(self.addresses)]
        return ["lockstep-ctl", *group, *self.tls_flags("ann"), *arguments]

    def leader(self) -> int:
        def ask() -> int:
            rows = json.loads(self.attempt(*self.ctl_command("-o", "json", "members")).stdout or "[]")
            return next((row["id"] for row in rows if row["leader"] and self.members[row["id"]].poll() is None), 0)

        return int(until(ask))

    def client(self, members: list[str] | None = None, **options: Any) -> Any:
        made = lockstep.Client("sample", members or self.addresses, **{"timeout": 60, **options})
        self.addCleanup(made.close)
        return made

    def behind_proxy(self, tls: bool = False, release: str = "new", **options: Any) -> tuple[Any, Proxy]:
        self.found(0, tls=tls)
        self.addresses = ["unix:1.socket"]  # relative, so that the client cannot go around the proxy
        self.start(1, release)
        proxy = Proxy(self, self.root / "1.socket")
        client = self.client([proxy.address], tls=self.tls("ann") if tls else None, **options)
        client.apply("add", who="ann", amount=1)
        proxy.carried = proxy.connections = 0
        return client, proxy

    def python(self, script: str) -> str:
        self.environment["PYTHONPATH"] = str(SOURCE / "clients/python")
        (self.root / "script.py").write_text(script)
        done = self.attempt(sys.executable, "-B", "-Wd", "-Wignore:This process", "script.py")
        self.assertEqual((done.returncode, done.stderr), (0, ""), done.stderr)
        return str(done.stdout)

    def check_vectors(self) -> None:
        client = self.client()
        announced = re.findall(r"^read 1\d\d compare:(\S+)", client.shape(), re.M)
        self.assertEqual(announced, [each["shape"] for each in VECTORS])
        for number, each in enumerate(VECTORS, FIRST_SAMPLE):
            value = from_json(each["value"])
            self.assertEqual(client.read(number, value), {"is_equal": True, "sample": value})
        self.assertFalse(client.read(FIRST_SAMPLE + 1, value=["other"])["is_equal"])


class Proxy:
    """Forwards connections. Set `loses_answer` to end the one that carries the next bytes from the member."""

    def __init__(self, case: Case, member_socket: Path) -> None:
        self.loses_answer = False
        self.is_closed_afterwards = False
        self.bytes_per_second = 0  # of all connections together; 0: unlimited
        self.carried = 0
        self.connections = 0
        self._link = threading.Lock()
        self._free_at = 0.0
        self._member = str(member_socket)
        self._listener = socket.create_server((HOST, next(PORTS)))
        self.address = "%s:%d" % self._listener.getsockname()
        case.addCleanup(self.close)
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self) -> None:
        with contextlib.suppress(OSError):
            self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self._serve, args=(self._listener.accept()[0],), daemon=True).start()

    def _serve(self, client: socket.socket) -> None:
        with contextlib.suppress(OSError), client, socket.socket(socket.AF_UNIX) as member:
            self.connections += 1
            member.connect(self._member)
            back = threading.Thread(target=self._copy, args=(member, client, True), daemon=True)
            back.start()
            self._copy(client, member, False)
            back.join()

    def _pass(self, count: int) -> None:
        with self._link:
            self.carried += count
            now = time.monotonic()
            self._free_at = max(self._free_at, now) + (count / self.bytes_per_second if self.bytes_per_second else 0)
            wait = self._free_at - now
        time.sleep(wait)

    def _copy(self, source: socket.socket, target: socket.socket, has_answers: bool) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 14):
                if has_answers and self.loses_answer:
                    self.loses_answer = False
                    if self.is_closed_afterwards:
                        self.close()
                    break
                self._pass(len(data))
                target.sendall(data)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)
