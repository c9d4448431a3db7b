"""Takes the chart through founding, a rolling restart, a lost volume and growing, with logins and TLS: `main.py CHART LEVADA`.

Only the probes decide when the next pod stops. The writers must advance while that pod is down, and in the end each acknowledged order
counts once. `loads` and `nodes` are those of the folder `upgrade`.
"""

import json
import secrets
import shutil
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

import kubernetes_validate
import yaml
from confluent_kafka import Producer
from loads import HttpProducer, KafkaProducer, Writer, assert_has_each_once
from nodes import Client, Json, reserve_address
from pods import NAMESPACE, Manifests, Pod, pod_ip
from processes import TIMEOUT_S, Sandbox, wait_for

RELEASE = "events"
KUBERNETES_VERSION = "1.34"
PODS_MAX = 4
# Each writer stores at least so many orders while a pod is down.
STEP_ORDERS = 20
# A pod misses so many records of this size, and copies one in a second. So it serves long before it is in sync.
BALLAST_RECORDS = 4
BALLAST_BYTES = 200_000


class Release(Client):
    """The installed chart. Clients reach its ready pods, as through its Service."""

    def __init__(self, sandbox: Sandbox, chart: str, program: str) -> None:
        super().__init__(make_certificate(sandbox))
        self.sandbox = sandbox
        self.chart = chart
        self.program = program
        self.pods: list[Pod] = []
        self.values_of_chart: Json = {
            "image": {"repository": "levada"},
            "ports": {name: int(reserve_address().split(":")[1]) for name in ("http", "kafka", "externalKafka")},
            "tlsSecret": "certificate",
            "stopDelaySeconds": 0,
            "extraArgs": [f"--catch-up-bytes-per-second={BALLAST_BYTES}", "--log-level=info,levada::access=off"],
        }
        self.render()
        self.manifests.store_secrets(sandbox.folder)
        self.operator_token = (sandbox.folder / RELEASE / "admin-token").read_text()

    @property
    def nodes(self) -> list[Pod]:
        return [pod for pod in self.pods if pod.is_ready]

    def render(self, **values: object) -> None:
        self.values_of_chart |= values
        self.manifests = render_chart(self.sandbox, self.chart, json.dumps(self.values_of_chart))

    def start_pod(self, index: int) -> Pod:
        pod = Pod(self.sandbox, self.program, self.manifests, index)
        self.pods[index : index + 1] = [pod]
        pod.start()
        return pod

    def describe(self) -> Json:
        return json.loads(self.request(self.operator_token, "cluster"))


class Scenario:
    def __init__(self, release: Release) -> None:
        self.release = release
        self.writers: list[Writer] = []

    def run(self, cleanup: ExitStack) -> None:
        release = self.release
        render_chart(release.sandbox, release.chart, Path(__file__).with_name("all-values.yaml").read_text())
        self.check_manifests()
        self.found()
        cluster_id = release.describe()["cluster_id"]
        self.start_writers(cleanup)

        release.render(externalKafka={"domain": "kafka.example"})
        for index in (2, 1, 0):
            self.restart(index)
        # The founder's, which must not found a second cluster.
        self.lose_volume(0)
        self.restart(1)
        self.grow()

        wait_for(lambda: sorted(node["address"] for node in release.describe()["nodes"]), [pod.address for pod in release.pods])
        for pod in release.pods:
            described = json.loads(pod.execute("levada", "cluster", "describe", "--output=json"))
            assert described["cluster_id"] == cluster_id and described["secured"], described
        for listener in ("kafka", "external-kafka"):
            self.check_kafka_addresses(release.manifests.ports[listener])
        for writer in self.writers:
            writer.stop()
        orders = [order for writer in self.writers for order in writer.acknowledged]
        assert_has_each_once(release, "orders", orders)
        for process in release.sandbox.processes:
            assert "panicked" not in process.log.read_text(), process.child.args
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


def render_chart(sandbox: Sandbox, chart: str, values: str) -> Manifests:
    """Also checks each object against the schemas of Kubernetes, which `helm lint` does not."""
    lines = sandbox.run("helm", "template", RELEASE, chart, "--namespace", NAMESPACE, "--values", "-", lines=[values])
    objects = [found for found in yaml.safe_load_all("\n".join(lines)) if found]
    for found in objects:
        kubernetes_validate.validate(found, KUBERNETES_VERSION, strict=True)
    return Manifests(objects)


def make_certificate(sandbox: Sandbox) -> str:
    """Makes the Secret `certificate`, and returns the file that clients trust."""
    (sandbox.folder / "certificate").mkdir()
    names = ",".join(f"IP:{pod_ip(index)}" for index in range(PODS_MAX))
    command = f"""openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /CN=levada -addext subjectAltName={names}
        -addext basicConstraints=CA:FALSE -out certificate/tls.crt -keyout certificate/tls.key"""
    sandbox.run(*command.split())
    return str(sandbox.folder / "certificate/tls.crt")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(prefix="levada-chart-") as folder, Sandbox(Path(folder)) as sandbox, ExitStack() as cleanup:
        Scenario(Release(sandbox, *sys.argv[1:])).run(cleanup)
    print("1 passed, 0 failed")
