"""A client's machine: a network namespace that reaches the members only through forwarded ports."""

import contextlib
import socket
import subprocess
import sys
import threading
from collections.abc import Iterable

from harness import HOST, Case

ISOLATED = ("unshare", "--user", "--map-root-user", "--net")
LISTEN = """
import fcntl, signal, socket, struct, sys
SIOCSIFFLAGS, IFF_UP = 0x8914, 1
fcntl.ioctl(socket.socket(), SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", IFF_UP))
doors = [socket.create_server((sys.argv[1], int(port))) for port in sys.argv[2:]]
socket.send_fds(socket.socket(fileno=0), [b"up"], [each.fileno() for each in doors])
signal.pause()
"""


def is_possible() -> bool:
    return subprocess.run([*ISOLATED, "true"], capture_output=True).returncode == 0


def copy(source: socket.socket, to: socket.socket) -> None:
    with contextlib.suppress(OSError):
        while data := source.recv(65536):
            to.sendall(data)
    with contextlib.suppress(OSError):
        to.shutdown(socket.SHUT_RDWR)


def relay(near: socket.socket, port: int) -> None:
    with near, contextlib.suppress(OSError), socket.create_connection((HOST, port)) as far:
        answers = threading.Thread(target=copy, args=(far, near), daemon=True)
        answers.start()
        copy(near, far)
        answers.join()


def forward(door: socket.socket, port: int) -> None:
    with contextlib.suppress(OSError):
        while True:
            threading.Thread(target=relay, args=(door.accept()[0], port), daemon=True).start()


class Outside:
    """Each key of `forwarded` is a port there, and leads to its value here. The `silent` ports never answer."""

    def __init__(self, case: Case, forwarded: dict[int, int], silent: Iterable[int]) -> None:
        self._case = case
        ports = [*forwarded, *silent]
        ours, theirs = socket.socketpair()
        with ours:
            with theirs:
                command = [*ISOLATED, sys.executable, "-c", LISTEN, HOST, *map(str, ports)]
                holder = subprocess.Popen(command, stdin=theirs.fileno())
            case.processes.append(holder)
            doors = [socket.socket(fileno=each) for each in socket.recv_fds(ours, 2, len(ports))[1]]
        self._enter = ["nsenter", "--target", str(holder.pid), "--user", "--net", "--preserve-credentials"]
        for door in doors:
            case.addCleanup(door.close)
        for door, port in zip(doors, forwarded.values()):
            threading.Thread(target=forward, args=(door, port), daemon=True).start()

    def attempt(self, line: str, text: str = "") -> subprocess.CompletedProcess[str]:
        return self._case.attempt(*self._enter, *line.split(), text=text)

    def output(self, line: str, text: str = "") -> str:
        done = self.attempt(line, text)
        self._case.assertEqual(done.returncode, 0, f"{line}\n{done.stdout}{done.stderr}")
        return done.stdout
