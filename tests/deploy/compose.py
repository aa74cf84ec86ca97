"""Runs a compose file's services, as `docker compose` would."""

import json
import os
import re
import shlex
import socket
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import yaml

from container import Container, Machine, Mount, Spec
from waiting import Failure, expect, wait_for

KNOWN_KEYS = {"image", "build", "pull_policy", "container_name", "command", "environment", "ports", "volumes",
              "healthcheck", "restart", "stop_grace_period", "read_only", "cap_drop", "security_opt", "hostname"}


@dataclass
class Image:
    """What the last stage of a Dockerfile says about running it."""

    uid: int = 0
    gid: int = 0
    directory: str = "/"
    entrypoint: list[str] = field(default_factory=list)
    files: list[Mount] = field(default_factory=list)


def read_image(context: Path, dockerfile: str) -> Image:
    image = Image()
    last_stage = (context / dockerfile).read_text().rpartition("\nFROM ")[2]
    for instruction, rest in re.findall(r"^([A-Z]+) (.*)", last_stage, re.M):
        if instruction == "USER":
            image.uid, image.gid = map(int, rest.split(":"))
        elif instruction == "WORKDIR":
            image.directory = rest
        elif instruction == "ENTRYPOINT":
            image.entrypoint = json.loads(rest)
        elif instruction == "COPY" and not rest.startswith("--from"):
            source, target = rest.split()
            image.files.append(Mount(context / source, target, True))
    return image


class Project:
    def __init__(self, machine: Machine, file: Path) -> None:
        self._machine = machine
        self._folder = file.parent
        self._file = yaml.safe_load(file.read_text())
        self._volumes = machine.work / self._file["name"]
        self.services: dict[str, Any] = self._file["services"]
        self.running: dict[str, Container] = {}
        (build,) = (each["build"] for each in self.services.values() if "build" in each)
        self._image = read_image(self._folder / build["context"], build["dockerfile"])

    def _mount(self, text: str) -> Mount:
        source, target, *mode = text.split(":")
        if source.startswith("."):
            return Mount(self._folder / source, target, mode == ["ro"])
        expect(source in self._file["volumes"], f"the volume {source} is not declared")
        volume = self._volumes / source
        volume.mkdir(parents=True, exist_ok=True)
        if target == "/data":  # the images give this directory to their user
            os.chown(volume, self._image.uid, self._image.gid)
        return Mount(volume, target, mode == ["ro"])

    def _spec(self, name: str) -> Spec:
        service, image = self.services[name], self._image
        expect(set(service) <= KNOWN_KEYS, f"{name}: this runner does not know {set(service) - KNOWN_KEYS}")
        command = service["command"]
        expect(service.get("hostname", name) == name, f"{name}: this runner names a host after its service")
        return Spec(name, image.entrypoint + (shlex.split(command) if isinstance(command, str) else command),
                    image.uid, image.gid, service.get("environment", {}),
                    image.files + [self._mount(each) for each in service["volumes"]], directory=image.directory,
                    grace_seconds=int(service.get("stop_grace_period", "10s").removesuffix("s")))

    def _check_health(self, name: str) -> bool:
        kind, *command = self.services[name]["healthcheck"]["test"]
        expect(kind == "CMD", f"{name}: this runner does not know the health check {kind}")
        self.running[name].execute(command)
        return True

    def _check_ports(self, name: str) -> None:
        """An engine forwards a published port to the container's address."""
        for published in self.services[name]["ports"]:
            try:
                socket.create_connection((self.running[name].address, int(published.split(":")[-1])), 30).close()
            except OSError as error:
                raise Failure(f"{name} does not serve the port {published}: {error}") from None

    def up(self) -> None:
        """Starts the services that are not running, and waits until all are healthy."""
        for name in self.services.keys() - self.running.keys():
            self.running[name] = Container(self._machine, self._spec(name))
        self._machine.network.publish([(each.address, known) for name, each in self.running.items()
                                       for known in {name, self.services[name].get("container_name", name)}])
        for name in self.services:
            wait_for(f"{name} to be healthy", lambda: self._check_health(name))
            self._check_ports(name)

    def stop(self, name: str) -> None:
        self.running.pop(name).stop()

    def down(self) -> None:
        for name in list(self.running):
            self.stop(name)
