"""Runs a manifest's StatefulSet, as its controller, the kubelet and the cluster's DNS would."""

import contextlib
import http.client
import os
import re
import shutil
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import yaml
from container import Container, Machine, Mount, Spec
from waiting import Failure, NotYet, expect, wait_for

SEARCH = ["default.svc.cluster.local", "svc.cluster.local", "cluster.local"]
DNS_DELAY_SECONDS = 0.3  # DNS learns a pod's address only after its container has started
KNOWN_KEYS = {"name", "image", "command", "args", "env", "ports", "startupProbe", "readinessProbe", "livenessProbe",
              "resources", "securityContext", "volumeMounts"}


def expand(text: str, env: dict[str, str]) -> str:
    """Replaces $(NAME) and $$. Kubernetes leaves a reference to an unknown variable as it is."""
    return re.sub(r"\$\$|\$\((\w+)\)", lambda found: env.get(found[1], found[0]) if found[1] else "$", text)


class StatefulSet:
    def __init__(self, machine: Machine, file: Path, secrets: dict[str, dict[str, str]]) -> None:
        objects = list(yaml.safe_load_all(file.read_text()))
        (whole,) = (each for each in objects if each["kind"] == "StatefulSet")
        (budget,) = (each["spec"] for each in objects if each["kind"] == "PodDisruptionBudget")
        self.name: str = whole["metadata"]["name"]
        self.pods: dict[str, Container] = {}
        self._machine = machine
        self._secrets = secrets
        self._set = whole["spec"]
        self._pod = self._set["template"]["spec"]
        (self._container,) = self._pod["containers"]
        self._services = {each["metadata"]["name"]: each["spec"] for each in objects if each["kind"] == "Service"}
        self._maps = {each["metadata"]["name"]: each["data"] for each in objects if each["kind"] == "ConfigMap"}
        self._ports = {each["name"]: each["containerPort"] for each in self._container["ports"]}
        self._ready: set[str] = set()
        self._replicas: int = self._set["replicas"]
        self._check_references(budget)

    def _check_references(self, budget: Any) -> None:
        """Checks what the schemas cannot: that the objects fit together."""
        unknown = set(self._container) - KNOWN_KEYS
        expect(not unknown, f"this runner does not know {unknown}")
        labels = self._set["template"]["metadata"]["labels"].items()
        selectors = [each["selector"]["matchLabels"] for each in (self._set, budget)]
        for selector in selectors + [each["selector"] for each in self._services.values()]:
            expect(selector.items() <= labels, f"the selector {selector} matches no pod")
        for service in self._services.values():
            for port in service["ports"]:
                expect(port["port"] in self._ports.values(), f"no container has the port {port}")
        expect(self._services[self._set["serviceName"]]["clusterIP"] == "None", "the service must be headless")
        expect(budget["maxUnavailable"] < self._replicas / 2, "the disruption budget does not keep a majority")

    def names(self) -> list[str]:
        first = self._set.get("ordinals", {}).get("start", 0)
        return [f"{self.name}-{first + each}" for each in range(self._replicas)]

    def address_of(self, pod: str) -> str:
        return f"{pod}.{self._set['serviceName']}:{self._container['ports'][0]['containerPort']}"

    def _env(self, pod: str) -> dict[str, str]:
        fields = {"metadata.labels['apps.kubernetes.io/pod-index']": pod.rpartition("-")[2]}
        env: dict[str, str] = {}
        for each in self._container["env"]:
            is_literal = "value" in each
            value = expand(each["value"], env) if is_literal else fields[each["valueFrom"]["fieldRef"]["fieldPath"]]
            env[each["name"]] = value
        return env

    def _volume(self, pod: str, name: str) -> Path:
        """Makes a volume, owned by root and the pod's fsGroup. Only a claim outlives its pod."""
        group = self._pod["securityContext"].get("fsGroup", 0)
        path = self._machine.work / "volumes" / f"{name}-{pod}"
        if any(each["metadata"]["name"] == name for each in self._set["volumeClaimTemplates"]):
            (path / "lost+found").mkdir(0o700, parents=True, exist_ok=True)
        else:
            (volume,) = (each for each in self._pod["volumes"] if each["name"] == name)
            shutil.rmtree(path, ignore_errors=True)
            path.mkdir(parents=True)
            if "emptyDir" not in volume:
                source = volume.get("secret") or volume["configMap"]
                files = self._secrets[source["secretName"]] if "secret" in volume else self._maps[source["name"]]
                for file, text in files.items():
                    (path / file).write_text(text)
                    os.chown(path / file, 0, group)
                    os.chmod(path / file, source["defaultMode"])
        os.chown(path, 0, group)
        path.chmod(0o2775)
        return path

    def _spec(self, pod: str) -> Spec:
        env, user = self._env(pod), self._pod["securityContext"]
        mounts = [Mount(self._volume(pod, each["name"]), each["mountPath"], each.get("readOnly", False))
                  for each in self._container["volumeMounts"]]
        command = [expand(each, env) for each in self._container["command"] + self._container["args"]]
        return Spec(pod, command, user["runAsUser"], user["runAsGroup"], env, mounts,
                    f"{self._set['serviceName']}.{SEARCH[0]}", SEARCH,
                    grace_seconds=self._pod["terminationGracePeriodSeconds"])

    def _publish(self) -> None:
        """A service's name resolves to its pods; there is no virtual address in between."""
        records = []
        for name, service in self._services.items():
            for pod, running in self.pods.items():
                if pod in self._ready or service.get("publishNotReadyAddresses"):
                    records.append((running.address, f"{name}.{SEARCH[0]}"))
                    if name == self._set["serviceName"]:
                        records.append((running.address, f"{pod}.{name}.{SEARCH[0]}"))
        self._machine.network.publish(records)

    def probe(self, pod: str, kind: str) -> bool:
        """Returns True, or raises NotYet with the reason."""
        probe, running = self._container[f"{kind}Probe"], self.pods[pod]
        running.expect_running()
        if "exec" in probe:
            running.execute(probe["exec"]["command"])
            return True
        connection = http.client.HTTPConnection(running.address, self._ports[probe["httpGet"]["port"]], timeout=30)
        try:
            connection.request("GET", probe["httpGet"]["path"])
            response = connection.getresponse()
            if response.status != 200:
                raise NotYet(f"{pod}: {response.status} {response.read().decode().strip()}")
        except OSError as error:
            raise NotYet(f"{pod}: {error}") from None
        finally:
            connection.close()
        return True

    def is_ready(self, pod: str) -> bool:
        try:
            return self.probe(pod, "readiness")
        except NotYet:
            return False

    def expect_alive(self, pod: str) -> None:
        """Like the kubelet, tolerates fewer failures in a row than the probe's threshold."""
        for _ in range(self._container["livenessProbe"]["failureThreshold"] - 1):
            with contextlib.suppress(NotYet):
                self.probe(pod, "liveness")
                return
        self.probe(pod, "liveness")

    def wait_until_ready(self) -> None:
        for pod in self.names():
            wait_for(f"{pod} to be ready", lambda: self.probe(pod, "readiness"))
            self._ready.add(pod)
        self._publish()

    def reconcile(self) -> None:
        """Stops the surplus pods, starts the missing ones, and waits until those are alive."""
        for pod in sorted(self.pods.keys() - self.names(), reverse=True):
            self.stop(pod)
        missing = [pod for pod in self.names() if pod not in self.pods]
        if self._set.get("podManagementPolicy") != "Parallel" and len(missing) > 1:
            raise Failure("podManagementPolicy must be Parallel: no pod becomes ready before a majority runs")
        for pod in missing:
            self.pods[pod] = Container(self._machine, self._spec(pod))
        time.sleep(DNS_DELAY_SECONDS)
        self._publish()
        for pod in missing:
            wait_for(f"{pod} to start", lambda: self.probe(pod, "startup"))
            self.expect_alive(pod)

    def scale(self, replicas: int) -> None:
        self._replicas = replicas
        self.reconcile()

    def stop(self, pod: str) -> None:
        """DNS keeps the pod's address for now, as a cache would."""
        self._ready.discard(pod)
        self.pods.pop(pod).stop()

    def crash(self, pod: str) -> None:
        self._ready.discard(pod)
        self.pods.pop(pod).crash()

    def delete_claim(self, claim: str) -> None:
        """Kubernetes keeps a claim until its pod is gone; here the pod keeps its directory under another name."""
        path = self._machine.work / "volumes" / claim
        expect(path.is_dir(), f"the claim {claim} does not exist")
        path.rename(path.with_name(f"deleted-{time.monotonic_ns()}"))

    def rolling_restart(self, while_down: Callable[[], None]) -> None:
        for pod in reversed(self.names()):
            self.stop(pod)
            while_down()
            self.reconcile()
            self.wait_until_ready()
