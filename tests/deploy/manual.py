"""Runs the commands of docs/deployment.md, playing the parts of `kubectl` and `docker compose`."""

import re
import shlex
import subprocess
import sys
from collections.abc import Callable

from compose import Project
from container import REPOSITORY, Container, Machine
from kubernetes import StatefulSet
from waiting import Failure, expect

sys.path.append(str(REPOSITORY / "tests/docs"))

import reader  # noqa: E402

PAGE = REPOSITORY / "docs/deployment.md"


class Manual:
    """The page shows most commands for `raft`, and says that the other systems differ only in that name."""

    def __init__(self, machine: Machine, system: str) -> None:
        self._machine = machine
        self._system = system
        self._secrets: dict[str, dict[str, str]] = {}
        self.while_down: Callable[[], None] = lambda: None
        self.project: Project
        self.set: StatefulSet

    def _lines(self, block: str) -> list[str]:
        found = re.search(rf"<!-- test: {block} -->\n```sh\n(.*?)```", PAGE.read_text(), re.S)
        if found is None:
            raise Failure(f"{PAGE} has no block `{block}`")
        return found[1].splitlines()

    def follow(self, block: str) -> None:
        for line in self._lines(block):
            words = [re.sub(r"\braft\b", self._system, each) for each in shlex.split(line, comments=True)]
            print("$", shlex.join(words))
            self._run(words)

    def use(self, block: str) -> None:
        """Runs this system's lines of a block that shows each system."""
        lines = [each for each in self._lines(block) if re.search(rf"[ /]{self._system}(\.yml|-\d) ", each)]
        expect(lines, f"the block `{block}` of {PAGE} does not show {self._system}")
        for line in lines:
            print("$", line)
            self._run(shlex.split(line, comments=True))

    def _exec(self, container: Container, command: list[str]) -> None:
        print(container.execute(command), end="")

    def _run(self, words: list[str]) -> None:
        match words:
            case ["deploy/certificates.sh" as script, *arguments]:
                work = self._machine.work
                subprocess.run([REPOSITORY / script, *arguments], cwd=work, env=reader.environment(work), check=True)
            case ["docker", "compose", "-f", file, "up", "--build", "--wait"]:
                self.project = Project(self._machine, REPOSITORY / file)
                self.project.up()
            case ["docker", "compose", "-f", _, "exec", service, *command]:
                self._exec(self.project.running[service], command)
            case ["kubectl", *arguments]:
                self._kubectl(arguments)
            case _:
                raise Failure(f"this runner does not know `{shlex.join(words)}`")

    def _kubectl(self, words: list[str]) -> None:
        whole = f"statefulset/{self._system}"
        match words:
            case ["create", "secret", "generic", name, "--from-file", folder]:
                self._secrets[name] = {each.name: each.read_text() for each in (self._machine.work / folder).iterdir()}
            case ["delete", "secret", name]:
                del self._secrets[name]
            case ["apply", "-f", file]:
                self.set = StatefulSet(self._machine, REPOSITORY / file, self._secrets)
                self.set.reconcile()
            case ["rollout", "status", name] if name == whole:
                self.set.wait_until_ready()
            case ["rollout", "restart", name] if name == whole:
                self.set.rolling_restart(self.while_down)
            case ["scale", name, "--replicas", count] if name == whole:
                self.set.scale(int(count))
            case ["delete", "pvc", claim, *_]:
                self.set.delete_claim(claim)
            case ["delete", "pod", pod]:
                if pod in self.set.pods:
                    self.set.stop(pod)
                self.set.reconcile()
            case ["exec", pod, "--", *command]:
                self._exec(self.set.pods[pod], command)
            case _:
                raise Failure(f"this runner does not know `kubectl {shlex.join(words)}`")
