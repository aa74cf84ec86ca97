"""Takes one system through docs/deployment.md, and checks that no acknowledged write is lost. run.sh starts it."""

import argparse
import os
import sys
import tempfile
import time
from pathlib import Path

from compose import Project
from container import REPOSITORY, Machine
from manual import Manual
from network import Network
from systems import SYSTEMS, Ledger
from waiting import Failure, expect, wait_for

STARTED = time.monotonic()


def step(text: str) -> None:
    print(f"== {time.monotonic() - STARTED:.1f} s: {text}")


def data_survives_restarts(project: Project, system: str) -> None:
    ledger = Ledger(system)
    nodes = {name: f"{name}:{each['ports'][0].split(':')[-1]}" for name, each in project.services.items()}
    first, *_, last = nodes

    def write() -> None:
        ledger.write(project.running[first], list(nodes.values()))

    step("a service that was down catches up")
    write()
    project.stop(last)
    write()
    project.up()
    ledger.expect_all(project.running[last], nodes[last])

    step("the volumes keep the data")
    project.down()
    project.up()
    write()
    for name, node in nodes.items():
        ledger.expect_all(project.running[name], node)
    project.down()


def compose(machine: Machine, system: str) -> None:
    manual = Manual(machine, system)
    step("compose")
    manual.follow("up")
    manual.use("compose clients")
    data_survives_restarts(manual.project, system)
    if system == "cityhall":
        step("a replica is promoted, and the other nodes follow it")
        manual.project.up()
        running = manual.project.running
        promote = ["cityhall", "client", "--endpoints", "replica1:7880", "promote"]
        wait_for("the promotion", lambda: bool(running["replica1"].execute(promote)))
        running["replica1"].execute([*promote[:-1], "--timeout", "60s", "put", "promoted", "yes"])
        for node in ("leader:7878", "replica2:7881"):
            read = ["cityhall", "client", "--endpoints", node, "get", "promoted"]
            wait_for(f"{node} to follow", lambda: bool(running["replica1"].execute(read)))
        manual.project.down()
    if system == "chat":
        step("the chat's own compose file")
        project = Project(machine, REPOSITORY / "examples/chat/deploy/docker-compose.yml")
        project.up()
        data_survives_restarts(project, system)


def kubernetes(machine: Machine, system: str) -> None:
    manual, ledger = Manual(machine, system), Ledger(system)
    step("a new StatefulSet becomes ready")
    manual.follow("apply")
    manual.use("kubernetes clients")
    group = manual.set

    def write() -> None:
        pods = sorted(group.pods)
        ledger.write(group.pods[pods[0]], [group.address_of(pod) for pod in pods])

    def expect_all() -> None:
        for pod, running in group.pods.items():
            ledger.expect_all(running, group.address_of(pod))

    step("it takes writes during a rolling restart, and with renewed certificates")
    write()
    manual.while_down = write
    manual.follow("renew")
    manual.follow("restart")
    expect_all()

    step("a new member gets all data")
    manual.follow("add")
    write()
    expect_all()

    step("two of four members are alive, but not ready")
    for pod in group.names()[2:]:
        group.crash(pod)
    for pod in group.names()[:2]:
        wait_for(f"{pod} to miss its quorum", lambda: not group.is_ready(pod))
        group.expect_alive(pod)

    step("all pods come back at new addresses")
    for pod in group.names()[:2]:
        group.crash(pod)
    group.reconcile()
    group.wait_until_ready()
    expect_all()

    step("a removed member no longer votes: two of three take writes")
    manual.follow("remove")
    expect(len(group.pods) == 3, f"these pods remain: {list(group.pods)}")
    lose = group.stop if system == "chat" else group.crash  # the chat takes 30 s to give up a silent node's connection
    lose(f"{system}-2")
    write()

    step("a founder that lost its volume is replaced")
    manual.follow("replace")
    group.stop(f"{system}-3")
    write()
    expect_all()


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=Path, help="the directory of the built programs")
    parser.add_argument("system", choices=SYSTEMS)
    parser.add_argument("--only", choices=["compose", "kubernetes"])
    parser.add_argument("--root", type=Path, default=Path("/"), help="an image's unpacked root, for its /usr")
    given = parser.parse_args()
    if os.getpid() != 1:
        parser.error("start this through run.sh: it changes the network and the mounts")
    os.umask(0o022)
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder:
        work = Path(folder)
        machine = Machine(given.programs.resolve(), given.root.resolve(), work, Network(work))
        try:
            if given.only != "kubernetes":
                compose(machine, given.system)
            if given.only != "compose" and given.system != "cityhall":
                kubernetes(machine, given.system)
        except Failure as failure:
            for log in sorted(work.glob("*.log")):
                print(f"---- {log.stem}", *log.read_text().splitlines()[-40:], sep="\n")
            print(f"FAILED: {failure}")
            return 1
    step("passed")
    return 0


if __name__ == "__main__":
    sys.exit(main())
