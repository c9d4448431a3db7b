"""Runs the commands of broker/docs/operate/kubernetes.md for a lost quorum and for a restore.

`Operator` does for each command what Helm and Kubernetes would do, and fails for a command that it does not know.
"""

import json
import re
import shlex
import shutil
from pathlib import Path

import yaml
from loads import assert_has_each_once
from nodes import Json
from pods import Pod
from release import Release

ROOT = Path(__file__).resolve().parents[5]
PAGE = ROOT / "broker/docs/operate/kubernetes.md"


class Disasters:
    def __init__(self, release: Release) -> None:
        self.release = release
        self.operator = Operator(release)
        self.orders: list[Json] = []

    def run(self) -> None:
        release = self.release
        store = {"name": "LEVADA_STORE_URL", "value": (release.sandbox.folder / "bucket").as_uri()}
        release.values_of_chart |= {"extraEnv": [store], "stopWaitSeconds": 1}
        self.operator.run(commands_of("Install")[0])
        release.request(release.operator_token, "topics", {"name": "orders", "partitions": 4})
        cluster_ids = {self.write_and_check()}
        release.pods[0].execute("levada", "cluster", "describe", "--wait=300")

        print("pods 0 and 2 lose their volumes", flush=True)
        for index in (0, 2):
            release.pods[index].kill()
        for index in (0, 2):
            shutil.rmtree(release.pods[index].volume)
            release.start_pod(index)
        self.operator.follow("Recover a lost quorum", "Start the brokers")
        cluster_ids.add(self.write_and_check())

        release.pods[0].execute("levada", "store", "backup")
        self.operator.follow("Restore a backup", "Start the brokers")
        cluster_ids.add(self.write_and_check())
        assert len(cluster_ids) == 3, "each procedure builds a new cluster"

    def write_and_check(self) -> str:
        release = self.release
        cluster_id = release.check_cluster()
        orders = [{"id": len(self.orders) + number} for number in range(20)]
        records = [{"key": str(order["id"]), "value": order} for order in orders]
        release.request(release.operator_token, "topics/orders/records", {"records": records}, f"orders-{len(self.orders)}")
        self.orders += orders
        assert_has_each_once(release, "orders", self.orders)
        return cluster_id


class Operator:
    def __init__(self, release: Release) -> None:
        self.release = release
        # A deleted claim stays until its pod ends.
        self.deleted_claims: set[str] = set()

    def follow(self, *headings: str) -> None:
        for heading in headings:
            for command in commands_of(heading):
                self.run(command)

    def run(self, command: str) -> None:
        print(command, flush=True)
        release = self.release
        folder = release.sandbox.folder
        match shlex.split(command):
            case ["helm", "install", release.name, chart, *flags]:
                self.install(chart, flags)
            case ["helm", "upgrade", release.name, chart, "--reuse-values", "--set", assignment]:
                self.render(chart, assignment)
            case ["helm", "get", "values", release.name, "--output", "yaml", ">", file]:
                (folder / file).write_text(json.dumps(release.values_of_chart))
            case ["helm", "uninstall", release.name, "--wait"]:
                self.stop_pods()
                release.pods = []
                release.values_of_chart = {}
            case ["kubectl", "delete", "pods", "--selector", selector]:
                assert labels_of(selector).items() <= release.manifests.spec["template"]["metadata"]["labels"].items()
                self.stop_pods()
                self.start_pods()
            case ["kubectl", "delete", "pvc", "--selector", selector]:
                assert not release.pods and labels_of(selector).items() <= release.manifests.spec["selector"]["matchLabels"].items()
                for volume in folder.glob(f"data-{release.name}-*"):
                    shutil.rmtree(volume)
            case ["kubectl", "delete", "pvc", *claims, "--ignore-not-found", "--wait=false"]:
                assert set(claims) <= {pod.volume.name for pod in release.pods}
                self.deleted_claims = set(claims)
            case ["kubectl", "wait", pod, "--for", "create" | "condition=Ready", "--timeout", _]:
                self.find_pod(pod.removeprefix("pod/")).wait_until_ready()
            case ["kubectl", "rollout", "status", name] if name == f"statefulset/{release.name}":
                self.wait_for_pods()
            case ["kubectl", "exec", pod, "--", *words]:
                self.find_pod(pod).execute(*words)
            case _:
                raise AssertionError(f"{PAGE.name} has an unknown command: {command}")

    def install(self, chart: str, flags: list[str]) -> None:
        assert not self.release.pods
        if flags[0] == "--values":
            self.release.values_of_chart = json.loads((self.release.sandbox.folder / flags[1]).read_text())
            flags = flags[2:]
        assert flags[::2] == ["--set", "--wait"], flags
        self.render(chart, flags[1])
        self.start_pods()
        self.wait_for_pods()

    def render(self, chart: str, assignment: str) -> None:
        assert (ROOT / chart).samefile(self.release.chart)
        path, text = assignment.split("=")
        value = yaml.safe_load(text)
        for field in reversed(path.split(".")):
            value = {field: value}
        self.release.render(**value)

    def start_pods(self) -> None:
        for index in range(self.release.manifests.spec["replicas"]):
            self.release.start_pod(index)

    def wait_for_pods(self) -> None:
        for pod in self.release.pods:
            pod.wait_until_ready()

    def stop_pods(self) -> None:
        for pod in self.release.pods:
            pod.begin_to_stop()
        for pod in self.release.pods:
            pod.finish_stopping()
            if pod.volume.name in self.deleted_claims:
                shutil.rmtree(pod.volume)
        self.deleted_claims = set()

    def find_pod(self, name: str) -> Pod:
        (pod,) = (pod for pod in self.release.pods if pod.name == name)
        return pod


def blocks_of(heading: str, language: str) -> list[str]:
    """The blocks of code between this heading and the next."""
    section = PAGE.read_text().split(f"# {heading}\n")[1].split("\n#")[0]
    return re.findall(rf"```{language}\n(.*?)```", section, re.DOTALL)


def commands_of(heading: str) -> list[str]:
    return [line.strip() for block in blocks_of(heading, "sh") for line in block.strip().splitlines()]


def labels_of(selector: str) -> dict[str, str]:
    return dict(label.split("=") for label in selector.split(","))
