"""Machines with slow links between them. Each is a network namespace that reaches only the others.

Many kernels lack tc's netem, so a thread forwards the packets between TUN devices. TCP itself is the kernel's.
"""

import fcntl
import itertools
import os
import select
import struct
import subprocess
import sys
import threading
import time
from collections import deque
from collections.abc import Iterable
from dataclasses import dataclass, field

SERVERS = (1, 2, 3)
NEAR = 4  # the script itself, and clients whose links stay fast
FAR = 5
MACHINES = (*SERVERS, NEAR, FAR)

TUNSETIFF, TUNSETOFFLOAD = 0x400454CA, 0x400454D0
TUN_WITH_OFFLOAD_HEADER, CHECKSUMS_AND_SEGMENTS = 0x5001, 3  # a train of packets costs one read
IP_HEADER_AT = 10


def host(machine: int) -> str:
    return f"10.0.0.{machine}"


def isolated(*arguments: str) -> list[str]:
    """The command that runs this script in namespaces of its own. All that it starts ends with it."""
    unshare = ["unshare", "-rnmpf", "--kill-child", "--mount-proc"]
    inside = 'mount -t tmpfs run /run && LOCKSTEP_IN_NAMESPACE=1 exec "$@"'
    return [*unshare, "sh", "-c", inside, "sh", sys.executable, "-B", sys.argv[0], *arguments]


def is_isolated() -> bool:
    return "LOCKSTEP_IN_NAMESPACE" in os.environ and os.getpid() == 1


def on(machine: int) -> list[str]:
    return ["nsenter", f"--net=/run/netns/n{machine}"]


@dataclass(frozen=True)
class Link:
    mbit: float = 10_000
    round_trip_ms: int = 0

    def seconds_for(self, size: int) -> float:
        return size * 8e-6 / self.mbit

    @property
    def round_trip(self) -> float:
        return self.round_trip_ms / 1000


@dataclass
class Direction:
    link: Link = Link()
    sent_bytes: int = 0
    busy_until: float = 0
    packets: deque[tuple[float, bytes]] = field(default_factory=deque)  # with their times of arrival

    def send(self, packet: bytes) -> None:
        """Drops the packet if the router's queue is full."""
        now = time.monotonic()
        if self.busy_until <= now + max(self.link.round_trip, 0.1):
            self.sent_bytes += len(packet) - IP_HEADER_AT
            self.busy_until = max(self.busy_until, now) + self.link.seconds_for(len(packet))
            self.packets.append((self.busy_until + self.link.round_trip / 2, packet))


class Network:
    def __init__(self) -> None:
        if not is_isolated():
            raise RuntimeError("a Network needs the namespaces of isolated()")
        self._directions = {(a, b): Direction() for a, b in itertools.permutations(MACHINES, 2)}
        self._devices = {machine: self._add(machine) for machine in MACHINES}
        threading.Thread(target=self._forward, daemon=True).start()

    def shape(self, machines: Iterable[int], link: Link) -> None:
        """Sets the links between these machines and the servers. Each direction has the whole rate."""
        for a, b in itertools.product(machines, SERVERS):
            if a != b:
                self._directions[a, b].link = self._directions[b, a].link = link

    def bytes_to(self, machine: int) -> int:
        return sum(each.sent_bytes for (_, to), each in self._directions.items() if to == machine)

    def bytes_from(self, machine: int) -> int:
        return sum(each.sent_bytes for (source, _), each in self._directions.items() if source == machine)

    def cut(self, machine: int) -> None:
        """Resets the machine's connections."""
        command = [*on(machine), "ss", "--kill", "--tcp", "--numeric", "state", "established"]
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL)

    @staticmethod
    def _add(machine: int) -> int:
        name = f"n{machine}"
        device = os.open("/dev/net/tun", os.O_RDWR)
        fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", name.encode(), TUN_WITH_OFFLOAD_HEADER))
        fcntl.ioctl(device, TUNSETOFFLOAD, CHECKSUMS_AND_SEGMENTS)
        for line in (
            f"netns attach {name} 1" if machine == NEAR else f"netns add {name}",
            f"link set {name} netns {name}",
            f"-n {name} address add {host(machine)}/24 dev {name}",
            f"-n {name} link set {name} up txqueuelen 5000",
            f"-n {name} link set lo up",
        ):
            subprocess.run(["ip", *line.split()], check=True)
        return device

    def _forward(self) -> None:
        sources = {device: machine for machine, device in self._devices.items()}
        while True:
            for device in select.select(list(sources), [], [], self._deliver())[0]:
                packet = os.read(device, 70_000)
                is_ipv4, to = packet[IP_HEADER_AT] >> 4 == 4, packet[IP_HEADER_AT + 19]
                if is_ipv4 and (direction := self._directions.get((sources[device], to))):
                    direction.send(packet)

    def _deliver(self) -> float:
        """Returns the time until the next arrival."""
        now, pause = time.monotonic(), 1.0
        for (_, to), each in self._directions.items():
            while each.packets and each.packets[0][0] <= now:
                os.write(self._devices[to], each.packets.popleft()[1])
            if each.packets:
                pause = min(pause, each.packets[0][0] - now)
        return pause
