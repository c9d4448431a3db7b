"""What Kubernetes would do with the rendered chart, with processes for pods.

Each pod has its own loopback address. In its command, that address replaces 0.0.0.0, the addresses of the pods replace the names that
the rendered Services give them, and folders replace the mounts. All else runs as it is rendered.
"""

import base64
import json
import os
import re
import time
import urllib.error
from pathlib import Path

import kubernetes_validate
import yaml
from nodes import Json
from processes import HTTP, TIMEOUT_S, Process, Sandbox

KUBERNETES_VERSION = "1.34"
NAMESPACE = "shop"
EXTERNAL_NAME = "external-dns.alpha.kubernetes.io/hostname"


class Manifests:
    def __init__(self, objects: list[Json]) -> None:
        self.objects = objects
        (self.stateful_set,) = self.of_kind("StatefulSet")
        self.spec: Json = self.stateful_set["spec"]
        (self.container,) = self.spec["template"]["spec"]["containers"]
        self.ports: dict[str, int] = {port["name"]: port["containerPort"] for port in self.container.get("ports", [])}

    def of_kind(self, kind: str) -> list[Json]:
        return [found for found in self.objects if found["kind"] == kind]

    def pod_name(self, index: int) -> str:
        return f"{self.stateful_set['metadata']['name']}-{index}"

    def selects(self, selector: Json, index: int) -> bool:
        labels = self.spec["template"]["metadata"]["labels"] | {"statefulset.kubernetes.io/pod-name": self.pod_name(index)}
        return selector.items() <= labels.items()

    def hosts(self) -> dict[str, str]:
        """The names that lead to one pod, also before it is ready."""
        hosts = {}
        for service in self.of_kind("Service"):
            metadata, spec = service["metadata"], service["spec"]
            for index in range(self.spec["replicas"]):
                if not spec.get("publishNotReadyAddresses") or not self.selects(spec["selector"], index):
                    continue
                if spec.get("clusterIP") == "None" and metadata["name"] == self.spec["serviceName"]:
                    hosts[f"{self.pod_name(index)}.{metadata['name']}.{NAMESPACE}.svc.cluster.local"] = pod_ip(index)
                else:
                    hosts[metadata["annotations"][EXTERNAL_NAME]] = pod_ip(index)
        return hosts

    def store_secrets(self, folder: Path) -> None:
        for secret in self.of_kind("Secret"):
            files = folder / secret["metadata"]["name"]
            # An installed chart finds its Secret, and keeps the keys.
            if files.exists():
                continue
            files.mkdir()
            for key, value in secret["data"].items():
                (files / key).write_bytes(base64.b64decode(value))


class Pod:
    process: Process
    # The command of `preStop`.
    hook: Process

    def __init__(self, sandbox: Sandbox, program: str, manifests: Manifests, index: int) -> None:
        self.sandbox = sandbox
        self.program = program
        self.manifests = manifests
        self.name = manifests.pod_name(index)
        self.ip = pod_ip(index)
        (claim,) = manifests.spec["volumeClaimTemplates"]
        self.volume = sandbox.folder / f"{claim['metadata']['name']}-{self.name}"
        self.folders = {claim["metadata"]["name"]: self.volume}
        for volume in manifests.spec["template"]["spec"]["volumes"]:
            self.folders[volume["name"]] = sandbox.folder / volume["secret"]["secretName"]
        # Whether the Service sends clients here.
        self.is_ready = False

    @property
    def address(self) -> str:
        return f"{self.ip}:{self.manifests.ports['http']}"

    @property
    def kafka_address(self) -> str:
        return f"{self.ip}:{self.manifests.ports['kafka']}"

    def start(self) -> None:
        container = self.manifests.container
        self.volume.mkdir(exist_ok=True)
        self.process = self.sandbox.start(*self._localize(container["command"] + container.get("args", [])))
        self._wait_for("livenessProbe")

    def wait_until_ready(self) -> None:
        self._wait_for("readinessProbe")
        self.is_ready = True

    def stop(self) -> None:
        self.begin_to_stop()
        self.finish_stopping()

    def begin_to_stop(self) -> None:
        self.is_ready = False
        lifecycle = self.manifests.container.get("lifecycle")
        self.hook = self.sandbox.start(*self._localize(lifecycle["preStop"]["exec"]["command"] if lifecycle else ["true"]))

    def finish_stopping(self) -> None:
        self.hook.finish()
        self.process.child.terminate()
        assert self.process.child.wait(self.manifests.spec["template"]["spec"]["terminationGracePeriodSeconds"]) == 0

    def kill(self) -> None:
        self.is_ready = False
        self.process.kill()

    def execute(self, *command: str) -> str:
        """As `kubectl exec`."""
        return "\n".join(self.sandbox.run(*self._localize(list(command))))

    def passes(self, probe: str) -> bool:
        assert self.process.child.poll() is None, f"{self.name} has ended"
        if probe not in self.manifests.container:
            return True
        get = self.manifests.container[probe]["httpGet"]
        try:
            with HTTP.open(f"http://{self.ip}:{self.manifests.ports[get['port']]}{get['path']}", timeout=TIMEOUT_S):
                return True
        except urllib.error.HTTPError as error:
            assert (probe, error.code) == ("readinessProbe", 503), error.read()
            return False
        except OSError:
            return False

    def _wait_for(self, probe: str) -> None:
        """It probes much more often than Kubernetes, so that a success that comes too early has consequences."""
        deadline = time.monotonic() + TIMEOUT_S
        while not self.passes(probe):
            assert time.monotonic() < deadline, f"{self.name} fails its {probe}"
            time.sleep(0.02)

    def _localize(self, command: list[str]) -> list[str]:
        container = self.manifests.container
        fields = {"metadata.name": self.name}
        env = {entry["name"]: entry.get("value") or fields[entry["valueFrom"]["fieldRef"]["fieldPath"]] for entry in container["env"]}
        hosts = self.manifests.hosts() | {"0.0.0.0": self.ip, "127.0.0.1": self.ip}
        words = ["env", f"PATH={Path(self.program).parent}:{os.environ['PATH']}"]
        for word in [f"{name}={value}" for name, value in env.items()] + command:
            word = re.sub(r"\$\((\w+)\)", lambda variable: env[variable[1]], word)
            word = re.sub(r"[\w.-]+(?=:\d)", lambda host: hosts[host[0]], word)
            for mount in container["volumeMounts"]:
                word = word.replace(mount["mountPath"], str(self.folders[mount["name"]]))
            words.append(word)
        return words


def render_objects(sandbox: Sandbox, release: str, chart: str | Path, values: Json, *flags: str) -> list[Json]:
    """Also checks each object against the schemas of Kubernetes, which `helm lint` does not."""
    helm = ["env", f"KUBECACHEDIR={sandbox.folder / 'cache'}", "helm", "template", release, chart, "--namespace", NAMESPACE]
    lines = sandbox.run(*helm, "--values", "-", *flags, lines=[json.dumps(values)])
    objects = [found for found in yaml.safe_load_all("\n".join(lines)) if found]
    for found in objects:
        kubernetes_validate.validate(found, KUBERNETES_VERSION, strict=True)
    return objects


def pod_ip(index: int) -> str:
    return f"127.0.63.{index + 1}"
