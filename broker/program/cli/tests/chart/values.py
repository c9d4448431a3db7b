"""What the chart renders for its values, alone and as a dependency. No pod runs here."""

import json
import os
import shutil
from pathlib import Path

import yaml
from api_server import serve_object
from manual import blocks_of
from nodes import Json
from pods import Manifests, render_objects
from processes import Sandbox

RELEASE = "events"
IMAGE = {"image": {"repository": "levada"}}
UPGRADE_FLAGS = ["--is-upgrade", "--dry-run=server", "--disable-openapi-validation"]
ALL_VALUES = Path(__file__).with_name("all-values.yaml")


class Values:
    def __init__(self, sandbox: Sandbox, chart: str) -> None:
        self.sandbox = sandbox
        self.chart = chart

    def run(self) -> None:
        self.check_tags()
        self.check_plain_text()
        self.check_pod_template()
        self.check_maintenance()
        self.check_reused_values()
        self.check_dependencies()

    def check_tags(self) -> None:
        for tag in (20270101, 0, "1.0"):
            assert self.render({"image": {"repository": "levada", "tag": tag}}).container["image"] == f"levada:{tag}"
        assert self.render({}, "--set=image.tag=20270101").container["image"] == "levada:20270101"
        self.assert_refuses("tag", "--set-json=image.tag=1.10")

    def check_plain_text(self) -> None:
        self.assert_refuses("plain text", "--set=externalKafka.domain=kafka.example")
        for remedy in ("tlsSecret=certificate", "externalKafka.allowPlaintext=true", "externalKafka.serviceType=ClusterIP"):
            assert len(self.render({"externalKafka": {"domain": "kafka.example"}}, f"--set={remedy}").of_kind("Service")) == 5

    def check_pod_template(self) -> None:
        (example,) = blocks_of("Adapt the pods", "yaml")
        assert_is_adapted(self.render(yaml.safe_load(example)))
        values = yaml.safe_load(ALL_VALUES.read_text())
        manifests = self.render(values)
        assert "fsGroup" not in manifests.spec["template"]["spec"]["securityContext"]
        container = manifests.container
        assert container["livenessProbe"]["failureThreshold"] == 12 and "httpGet" in container["livenessProbe"], container
        mounts = {mount["mountPath"]: mount["name"] for mount in container["volumeMounts"]}
        assert mounts["/var/lib/levada"] == mounts["/tmp"] == "data", mounts

    def check_maintenance(self) -> None:
        """A probe would end the container or keep it from being ready, also if `podTemplate` adds to that probe."""
        container = self.render(yaml.safe_load(ALL_VALUES.read_text()) | {"maintenance": True}).container
        assert container.keys() == {"name", "image", "command", "env", "resources", "securityContext", "volumeMounts"}, container

    def check_reused_values(self) -> None:
        """With `--reuse-values`, the values that the released chart lacks have no defaults."""
        added = ["fullnameOverride", "maintenance", "podTemplate", "stopWaitSeconds", "externalKafka.allowPlaintext"]
        manifests = self.render({}, *(f"--set={name}=null" for name in added))
        assert_keeps_volumes(manifests)
        assert manifests.spec == self.render({}).spec

    def check_dependencies(self) -> None:
        parent = self.sandbox.folder / "parent"
        shutil.copytree(self.chart, parent / "charts/levada")
        dependency = {"name": "levada", "version": "*"}
        aliases = [dependency | {"condition": "levada.enabled"}, dependency | {"alias": "Audit_Log", "condition": "Audit_Log.enabled"}]
        (parent / "Chart.yaml").write_text(json.dumps({"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": aliases}))
        (example,) = blocks_of("Adapt the pods", "yaml")
        defaults = {"levada": yaml.safe_load(example) | {"enabled": True}, "Audit_Log": IMAGE | {"enabled": False}}
        (parent / "values.yaml").write_text(json.dumps(defaults))

        first = Manifests(render_objects(self.sandbox, RELEASE, parent, {}))
        assert {found["metadata"]["name"] for found in first.objects} == {"events-levada", "events-levada-nodes"}
        assert all(host in " ".join(first.container["args"]) for host in first.hosts())
        assert_is_adapted(first)
        second = Manifests(render_objects(self.sandbox, RELEASE, parent, {"levada": {"enabled": False}, "Audit_Log": {"enabled": True}}))
        assert second.pod_name(0) == "events-audit-log-0" and not second.selects(first.spec["selector"]["matchLabels"], 0)

        assert_keeps_volumes(Manifests(render_objects(self.sandbox, RELEASE, parent, {"levada": {"fullnameOverride": RELEASE}})))
        self.assert_refuses("too long", f"--set=fullnameOverride={'a' * 53}")
        self.check_installed_dependency(parent)

    def check_installed_dependency(self, parent: Path) -> None:
        """It keeps the bare name, also if only its volumes are left. The parent's own objects may have that name too."""
        for owner in ("levada", "shop"):
            labels = {"app.kubernetes.io/name": owner}
            stateful_set = {"apiVersion": "apps/v1", "kind": "StatefulSet", "spec": {"selector": {"matchLabels": labels}}}
            claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"labels": labels}}
            for name, found in ((RELEASE, stateful_set), (f"data-{RELEASE}-0", claim)):
                with serve_object(name, found) as url:
                    flags = [f"--kube-apiserver={url}", f"--kubeconfig={os.devnull}", *UPGRADE_FLAGS]
                    manifests = Manifests(render_objects(self.sandbox, RELEASE, parent, {}, *flags))
                if owner == "levada":
                    assert_keeps_volumes(manifests)
                else:
                    assert manifests.pod_name(0) == "events-levada-0"

    def render(self, values: Json, *flags: str) -> Manifests:
        return Manifests(render_objects(self.sandbox, RELEASE, self.chart, IMAGE | values, *flags))

    def assert_refuses(self, reason: str, flag: str) -> None:
        helm = self.sandbox.start("helm", "template", RELEASE, self.chart, "--set=image.repository=levada", flag)
        helm.finish(expected_code=1)
        assert reason in helm.log.read_text()


def assert_is_adapted(manifests: Manifests) -> None:
    """As the example of the manual asks."""
    template = manifests.spec["template"]
    assert template["metadata"]["labels"]["team"] == "shop" and manifests.selects(manifests.spec["selector"]["matchLabels"], 0)
    assert template["spec"]["securityContext"].keys() == {"runAsNonRoot", "fsGroupChangePolicy", "seccompProfile"}, template
    assert {"envFrom", "args"} <= manifests.container.keys()


def assert_keeps_volumes(manifests: Manifests) -> None:
    """Kubernetes lets no upgrade change these fields, so they are those of the released charts."""
    assert manifests.stateful_set["metadata"]["name"] == RELEASE
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "50Gi"}}}
    assert {field: value for field, value in manifests.spec.items() if field not in ("replicas", "template")} == {
        "serviceName": f"{RELEASE}-nodes",
        "podManagementPolicy": "Parallel",
        "selector": {"matchLabels": {"app.kubernetes.io/name": "levada", "app.kubernetes.io/instance": RELEASE}},
        "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": claim}],
    }
