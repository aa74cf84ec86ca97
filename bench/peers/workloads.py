"""The loads of applications, for a typed store and for etcd: many connections, reads, large values, watches, TLS."""

import resource
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from contests import KEYS, VALUE_BYTES, Contest, Setting, addresses, output_of
from systems import Etcd, System


@dataclass(frozen=True)
class Workload:
    in_flight: int = 64
    connections: int = 64
    value_bytes: int = VALUE_BYTES
    keys: int = KEYS
    read_percent: int = 0
    watches: int = 0
    encrypts: bool = False


WORKLOADS = {
    "250 writes on one connection": Workload(250, 1),
    "64 connections": Workload(),
    "1,000 connections": Workload(1000, 1000),
    "64 connections, 90 % reads": Workload(read_percent=90),
    "64 connections, 1,000 watches": Workload(watches=1000),
    "64 connections, TLS": Workload(encrypts=True),
    "16 connections, values of 64 KiB": Workload(16, 16, value_bytes=64 << 10, keys=1000),
}


class Loaded(System):
    """Three members, and the command lines of their clients."""

    elects = True
    rate_key = ""  # in the report of the load

    def __init__(self, load: Workload, setting: Setting, programs: Path, root: Path) -> None:
        super().__init__(programs, root)
        self.load, self.setting = load, setting
        if load.encrypts:
            self.certify("ca")
            for name in "client", *(f"node-{each}" for each in self.ports):
                self.certify(name, f"-CA ca.pem -CAkey ca.key -addext subjectAltName=DNS:{name},IP:127.0.0.1")

    def certify(self, name: str, flags: str = "") -> None:
        request = f"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN={name} {flags}"
        files = f" -keyout {name}.key -out {name}.pem"
        subprocess.run((request + files).split(), cwd=self.root, check=True, capture_output=True)

    def run_as(self, name: str) -> list[str]:
        files = {"CERT": f"{name}.pem", "KEY": f"{name}.key", "CA": "ca.pem"} if self.load.encrypts else {}
        return ["env", *(f"LOCKSTEP_TLS_{kind}={self.root / file}" for kind, file in files.items())]

    def load_command(self) -> list[str]:
        raise NotImplementedError

    def watch_command(self) -> list[str]:
        raise NotImplementedError


class LoadedStore(Loaded):
    rate_key = "ops_per_second"

    def program(self, words: str) -> list[str]:
        peers = ",".join(f"{each}=127.0.0.1:{each}" for each in self.ports)
        return [str(self.programs / "lockstep_bench_store"), f"--peer={peers}", *words.split()]

    def command(self, port: int) -> list[str]:
        return self.run_as(f"node-{port}") + self.program(f"member {port}")

    def load_command(self) -> list[str]:
        it = self.load
        return self.program(
            f"""bench --clients={it.in_flight} --connections={it.connections} --value-size={it.value_bytes}
                --keys={it.keys} --reads={it.read_percent} --duration={self.setting.seconds * 1000:.0f}ms"""
        )

    def watch_command(self) -> list[str]:
        return self.program(f"watch {self.load.watches}")


class LoadedEtcd(Loaded, Etcd):
    rate_key = "rate"

    def command(self, port: int) -> list[str]:
        plain = [*super().command(port), f"--quota-backend-bytes={8 << 30}"]  # it keeps each revision
        if not self.load.encrypts:
            return plain
        flags = f"cert-file=node-{port}.pem", f"key-file=node-{port}.key", "trusted-ca-file=ca.pem", "client-cert-auth"
        encrypted = [each.replace("http:", "https:") for each in plain]
        return encrypted + [side + each for side in ("--", "--peer-") for each in flags]

    def load_command(self) -> list[str]:
        it = self.load
        flags = f"-connections={it.connections} -bytes={it.value_bytes} -keys={it.keys} -reads={it.read_percent}"
        return [*self.setting.go_program(it.in_flight), *flags.split(), "etcd", *addresses(self.ports)]

    def watch_command(self) -> list[str]:
        return [*self.setting.go_program(self.load.watches), "etcd-watch", *addresses(self.ports)]


@contextmanager
def watching(command: list[str]) -> Iterator[None]:
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as watcher:
        try:
            if not watcher.stdout or watcher.stdout.readline() != "watching\n":
                raise RuntimeError("the watches have not begun")
            yield
            if watcher.poll() is not None:
                raise RuntimeError("the watches have ended before the load")
        finally:
            watcher.kill()


def rate_under(load: Workload, kind: type[Loaded], of: Setting) -> float:
    most_descriptors = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_descriptors, most_descriptors))
    with of.running(partial(kind, load, of)) as group, ExitStack() as beside:
        if load.watches:
            beside.enter_context(watching(group.run_as("client") + group.watch_command()))
        report = output_of(*group.run_as("client"), *group.load_command())
    return float(report[kind.rate_key])


def workloads(of: Setting) -> Iterator[Contest]:
    for name, load in WORKLOADS.items():
        ours, theirs = (partial(rate_under, load, kind, of) for kind in (LoadedStore, LoadedEtcd))
        yield Contest(f"typed store | etcd | {name}", ours, theirs)
