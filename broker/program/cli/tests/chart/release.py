"""The installed chart, with logins and TLS."""

import json

from nodes import Client, Json, reserve_address
from pods import Manifests, Pod, pod_ip, render_objects
from processes import Sandbox, wait_for

PODS_MAX = 4


class Release(Client):
    """Clients reach its ready pods, as through its Service."""

    manifests: Manifests

    def __init__(self, sandbox: Sandbox, name: str, chart: str, program: str) -> None:
        super().__init__(make_certificate(sandbox))
        self.sandbox = sandbox
        self.name = name
        self.chart = chart
        # Its folder is in the PATH of the pods.
        link = sandbox.folder / "bin/levada"
        link.parent.mkdir()
        link.symlink_to(program)
        self.program = str(link)
        self.pods: list[Pod] = []
        self.values_of_chart: Json = {
            "ports": {name: int(reserve_address().split(":")[1]) for name in ("http", "kafka", "externalKafka")},
            "tlsSecret": "certificate",
            "stopDelaySeconds": 0,
            "stopWaitSeconds": 0,
        }

    def close(self) -> None:
        """A pod without the broker ends its child only after SIGTERM."""
        for pod in self.pods:
            if pod.manifests.container["command"][0] == "sh":
                pod.process.child.terminate()
                pod.process.child.wait()

    @property
    def nodes(self) -> list[Pod]:
        return [pod for pod in self.pods if pod.is_ready]

    def render(self, **values: object) -> None:
        self.values_of_chart |= values
        self.manifests = Manifests(render_objects(self.sandbox, self.name, self.chart, self.values_of_chart))
        self.manifests.store_secrets(self.sandbox.folder)
        self.operator_token = (self.sandbox.folder / self.name / "admin-token").read_text()

    def start_pod(self, index: int) -> Pod:
        pod = Pod(self.sandbox, self.program, self.manifests, index)
        self.pods[index : index + 1] = [pod]
        pod.start()
        return pod

    def describe(self) -> Json:
        return json.loads(self.request(self.operator_token, "cluster"))

    def check_cluster(self) -> str:
        """All pods are one secured cluster, which takes the token of the Secret, and has no other nodes. Returns its id."""
        wait_for(lambda: sorted(node["address"] for node in self.describe()["nodes"]), [pod.address for pod in self.pods])
        cluster_id: str = self.describe()["cluster_id"]
        for pod in self.pods:
            described = json.loads(pod.execute("levada", "cluster", "describe", "--output=json"))
            assert described["cluster_id"] == cluster_id and described["secured"], described
        for process in self.sandbox.processes:
            assert "panicked" not in process.log.read_text(), process.child.args
        return cluster_id


def make_certificate(sandbox: Sandbox) -> str:
    """Makes the Secret `certificate`, and returns the file that clients trust."""
    (sandbox.folder / "certificate").mkdir()
    names = ",".join(f"IP:{pod_ip(index)}" for index in range(PODS_MAX))
    command = f"""openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /CN=levada -addext subjectAltName={names}
        -addext basicConstraints=CA:FALSE -out certificate/tls.crt -keyout certificate/tls.key"""
    sandbox.run(*command.split())
    return str(sandbox.folder / "certificate/tls.crt")
