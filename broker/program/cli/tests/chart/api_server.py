"""As much of Kubernetes' API as Helm's `lookup` needs."""

import json
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from nodes import Json
from pods import KUBERNETES_VERSION, NAMESPACE, pod_ip

KINDS = {
    "/api/v1": ["PersistentVolumeClaim", "Secret", "Service"],
    "/apis/apps/v1": ["StatefulSet"],
    "/apis/policy/v1": ["PodDisruptionBudget"],
}


@contextmanager
def serve_object(name: str, found: Json) -> Iterator[str]:
    """Gives the URL of a server that has only this object."""
    groups = [{"name": group, "versions": [{"groupVersion": f"{group}/v1", "version": "v1"}]} for group in ("apps", "policy")]
    bodies: dict[str, Json] = {
        "/version": {"gitVersion": f"v{KUBERNETES_VERSION}.0"},
        "/api": {"versions": ["v1"]},
        "/apis": {"groups": groups},
    }
    for path, kinds in KINDS.items():
        bodies[path] = {"resources": [{"name": f"{kind.lower()}s", "kind": kind, "namespaced": True} for kind in kinds]}
        if found["kind"] in kinds:
            bodies[f"{path}/namespaces/{NAMESPACE}/{found['kind'].lower()}s/{name}"] = found

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            body = bodies.get(self.path.split("?")[0])
            self.send_response(200 if body else 404)
            self.send_header("Content-Type", "application/json")
            self.end_headers()
            self.wfile.write(json.dumps(body or {}).encode())

        def log_message(self, *_: object) -> None:
            pass

    with ThreadingHTTPServer((pod_ip(0), 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://{pod_ip(0)}:{server.server_port}"
        server.shutdown()
