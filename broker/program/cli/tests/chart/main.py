"""Checks the chart: `main.py CHART LEVADA`.

`Scenario` takes the chart through founding, a rolling restart, a lost volume and growing. Only the probes decide when the next pod stops.
The writers must advance while that pod is down, and in the end each acknowledged order counts once. `loads` and `nodes` are those of the
folder `upgrade`.
"""

import secrets
import shutil
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

from confluent_kafka import Producer
from loads import HttpProducer, KafkaProducer, Writer, assert_has_each_once
from manual import Disasters
from pods import pod_ip
from processes import TIMEOUT_S, Sandbox, wait_for
from release import PODS_MAX, Release
from values import Values

# Each writer stores at least so many orders while a pod is down.
STEP_ORDERS = 20
# A pod misses so many records of this size, and copies one in a second. So it serves long before it is in sync.
BALLAST_RECORDS = 4
BALLAST_BYTES = 200_000


class Scenario:
    def __init__(self, release: Release) -> None:
        self.release = release
        self.writers: list[Writer] = []

    def run(self, cleanup: ExitStack) -> None:
        release = self.release
        flags = [f"--catch-up-bytes-per-second={BALLAST_BYTES}", "--log-level=info,levada::access=off"]
        release.render(image={"repository": "levada"}, extraArgs=flags)
        self.check_manifests()
        self.found()
        cluster_id = release.describe()["cluster_id"]
        self.start_writers(cleanup)

        # Only pod 2 gets a hook that waits. In the other pods, that would hide a probe that succeeds too early.
        release.render(externalKafka={"domain": "kafka.example"}, stopWaitSeconds=TIMEOUT_S)
        self.restart(2)
        release.render(stopWaitSeconds=0)
        self.restart(1)
        self.restart(0)
        self.update_during_failure()
        # The founder's, which must not found a second cluster.
        self.lose_volume(0)
        self.restart(1)
        self.grow()

        assert release.check_cluster() == cluster_id
        for listener in ("kafka", "external-kafka"):
            self.check_kafka_addresses(release.manifests.ports[listener])
        for writer in self.writers:
            writer.stop()
        orders = [order for writer in self.writers for order in writer.acknowledged]
        assert_has_each_once(release, "orders", orders)
        print(f"each of {len(orders)} orders counts once")

    def check_manifests(self) -> None:
        """What the steps below take for granted."""
        manifests = self.release.manifests
        version = self.release.sandbox.run(self.release.program, "--version")[0].split()[1]
        assert manifests.container["image"] == f"levada:{version}", "Chart.yaml has the version of the program"
        assert manifests.spec["podManagementPolicy"] == "Parallel"
        (budget,) = manifests.of_kind("PodDisruptionBudget")
        assert budget["spec"]["maxUnavailable"] == 1 and manifests.selects(budget["spec"]["selector"]["matchLabels"], 0)
        for service in manifests.of_kind("Service"):
            assert manifests.selects(service["spec"]["selector"], 0)
            assert all(manifests.ports[port["targetPort"]] == port["port"] for port in service["spec"]["ports"])

    def found(self) -> None:
        print("three empty pods found the cluster", flush=True)
        for index in range(self.release.manifests.spec["replicas"]):
            assert not any(pod.passes("readinessProbe") for pod in self.release.pods), "no pod is ready before all run"
            self.release.start_pod(index)
        for pod in self.release.pods:
            pod.wait_until_ready()

    def start_writers(self, cleanup: ExitStack) -> None:
        release = self.release
        release.request(release.operator_token, "topics", {"name": "orders", "partitions": 4})
        release.request(release.operator_token, "topics", {"name": "ballast", "partitions": 1})
        release.pods[0].execute("levada", "grant", "shop", "produce", "orders")
        token = release.pods[0].execute("levada", "token", "create", "shop")
        self.writers = [HttpProducer(release, token), KafkaProducer(release, token)]
        for writer in self.writers:
            cleanup.callback(writer.is_stopping.set)
            writer.start(release.program)
        self.wait_for_writes()

    def restart(self, index: int) -> None:
        print(f"pod {index} restarts", flush=True)
        release = self.release
        release.pods[index].stop()
        described = release.describe()
        assert described["partitions"]["below_minimum"] == 0, described
        for _ in range(BALLAST_RECORDS):
            record = {"value": secrets.token_hex(BALLAST_BYTES // 2)}
            release.request(release.operator_token, "topics/ballast/records", {"records": [record]})
        self.wait_for_writes()
        release.start_pod(index).wait_until_ready()
        assert "not-enough-replicas" not in release.retried_codes

    def update_during_failure(self) -> None:
        print("an update deletes pod 2 while pod 0 is down", flush=True)
        release = self.release
        release.pods[0].kill()
        wait_for(lambda: [node["address"] for node in release.describe()["nodes"] if not node["alive"]], [release.pods[0].address])
        updated = release.pods[2]
        updated.begin_to_stop()
        wait_for(lambda: "is dead" in updated.hook.log.read_text(), True)
        self.wait_for_writes()
        assert updated.hook.child.poll() is None, "pod 2 waits for pod 0"
        release.start_pod(0).wait_until_ready()
        updated.finish_stopping()
        self.wait_for_writes()
        release.start_pod(2).wait_until_ready()

    def lose_volume(self, index: int) -> None:
        print(f"pod {index} loses its volume", flush=True)
        pod = self.release.pods[index]
        pod.kill()
        shutil.rmtree(pod.volume)
        self.release.start_pod(index).wait_until_ready()

    def grow(self) -> None:
        print("a fourth pod joins", flush=True)
        release = self.release
        template = release.manifests.spec["template"]
        release.render(replicas=PODS_MAX)
        assert release.manifests.spec["template"] == template, "growing restarts no pod"
        pod = release.start_pod(PODS_MAX - 1)
        pod.wait_until_ready()
        wait_for(lambda: any(node["address"] == pod.address and node["replicas"] > 0 for node in release.describe()["nodes"]), True)
        self.wait_for_writes()

    def wait_for_writes(self) -> None:
        goals = {writer: writer.progress() + STEP_ORDERS for writer in self.writers}
        wait_for(lambda: [type(writer).__name__ for writer, goal in goals.items() if writer.progress() < goal], [])
        assert all(pod.passes("readinessProbe") for pod in self.release.nodes), "a pod stays ready, whatever the others do"

    def check_kafka_addresses(self, port: int) -> None:
        client = Producer(self.writers[0].kafka_config() | {"bootstrap.servers": f"{pod_ip(0)}:{port}"})
        brokers = client.list_topics(timeout=TIMEOUT_S).brokers.values()
        assert sorted((broker.host, broker.port) for broker in brokers) == [(pod.ip, port) for pod in self.release.pods], brokers


@contextmanager
def new_sandbox() -> Iterator[Sandbox]:
    with tempfile.TemporaryDirectory(prefix="levada-chart-") as folder, Sandbox(Path(folder)) as sandbox:
        yield sandbox


if __name__ == "__main__":
    chart, program = sys.argv[1:]
    with new_sandbox() as sandbox:
        Values(sandbox, chart).run()
    with new_sandbox() as sandbox, ExitStack() as cleanup:
        Scenario(Release(sandbox, "events", chart, program)).run(cleanup)
    with new_sandbox() as sandbox, closing(Release(sandbox, "levada", chart, program)) as release:
        Disasters(release).run()
    print("3 passed, 0 failed")
