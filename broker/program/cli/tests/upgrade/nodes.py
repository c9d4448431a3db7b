"""Nodes that keep their addresses over restarts, and their clients. `processes` is that of broker/protocols/kafka/clients."""

import http.client
import json
import random
import socket
import ssl
import time
import urllib.error
import urllib.request
from typing import Any

from processes import TIMEOUT_S, Process, Sandbox

Json = dict[str, Any]


class Problem(Exception):
    """The error of a request that no retry changes."""

    def __init__(self, body: Json) -> None:
        super().__init__(body)
        self.code: str = body["code"]


class Node:
    process: Process

    def __init__(self, sandbox: Sandbox, number: int) -> None:
        self.sandbox = sandbox
        self.number = number
        self.address = reserve_address()
        self.kafka_address = reserve_address()
        self.flags: list[str] = []
        self.log_level = "info,levada::access=off"

    def launch(self, program: str, *flags: str) -> None:
        listeners = ["--listen", self.address, "--kafka-listen", self.kafka_address]
        output = ["--output", "ndjson", "--log-level", self.log_level]
        self.process = self.sandbox.start(program, "serve", "--data-dir", self.number, *listeners, *output, *self.flags, *flags)

    def start(self, program: str, *flags: str) -> None:
        """Returns when the node is ready."""
        self.launch(program, *flags)
        self.process.read()

    def stop(self) -> None:
        self.process.child.terminate()
        self.process.finish()


class Client:
    """Sends requests to a cluster."""

    nodes: list[Node]
    operator_token: str | None = None

    def __init__(self, ca_file: str | None = None) -> None:
        """With `ca_file`, it uses TLS."""
        self.ca_file = ca_file
        self.scheme = "https" if ca_file else "http"
        https = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=ca_file))
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), https)
        self.retried_codes: set[str] = set()

    def request(
        self, token: str | None, path: str, body: Json | None = None, key: str | None = None, method: str | None = None, node: Node | None = None
    ) -> bytes:
        """Tries `node` or random nodes until one gives a final response, as a client behind a load balancer does.

        A relative path begins at /v1/. `key` makes a retry safe.
        """
        path = path if path.startswith("/") else f"/v1/{path}"
        headers = {"Content-Type": "application/json"}
        if token:
            headers["Authorization"] = f"Bearer {token}"
        if key:
            headers["Idempotency-Key"] = key
        data = None if body is None else json.dumps(body).encode()
        deadline = time.monotonic() + TIMEOUT_S
        while True:
            address = (node or random.choice(self.nodes)).address
            request = urllib.request.Request(f"{self.scheme}://{address}{path}", data, headers, method=method)
            try:
                with self.opener.open(request, timeout=TIMEOUT_S) as response:
                    return bytes(response.read())
            except urllib.error.HTTPError as error:
                problem = json.load(error)
                if not problem["retryable"]:
                    raise Problem(problem) from None
                self.retried_codes.add(problem["code"])
                failure = str(problem)
            except (OSError, http.client.HTTPException) as error:
                failure = str(error)
            assert time.monotonic() < deadline, f"{path}: {failure}"
            time.sleep(0.05)

    def values(self, topic: str) -> list[Json]:
        """All committed values of a topic."""
        values: list[Json] = []
        cursor = "earliest"
        while True:
            page = json.loads(self.request(self.operator_token, f"topics/{topic}/records?from={cursor}&max_records=10000"))
            assert not page.get("gaps"), page["gaps"]
            if not page["records"] and page["cursor"] == cursor:
                return values
            values += [record["value"] for record in page["records"]]
            cursor = page["cursor"]


class Cluster(Client):
    """The operator has the token of the administrator `ada`."""

    def __init__(self, sandbox: Sandbox, program: str, size: int) -> None:
        super().__init__()
        self.sandbox = sandbox
        self.nodes = [Node(sandbox, number) for number in range(1, size + 1)]
        first, *others = self.nodes
        first.flags = ["--auth=on"]
        first.start(program)
        self.operator_token = (sandbox.folder / "1/operator-token").read_text().strip()
        self.run(program, "grant ada admin")
        self.operator_token = self.run(program, "token create ada").strip()
        for node in others:
            self.run(program, f"cluster invite invitation-{node.number}")
            node.flags = ["--auth=on", f"--cluster-secret-file=invitation-{node.number}", f"--join={first.address}"]
            node.start(program)
        if others:
            first.flags.append(f"--join={others[0].address}")

    def run(self, program: str, line: str, node: Node | None = None) -> str:
        """Runs a command as the operator, by default at the first node."""
        url = f"http://{(node or self.nodes[0]).address}"
        return "\n".join(self.sandbox.run("env", f"LEVADA_TOKEN={self.operator_token}", program, *line.split(), "--url", url))


def reserve_address() -> str:
    """The socket stays bound without listening: a node can use the port, but the system gives it to no other program."""
    probe = socket.socket()
    probe.bind(("127.0.0.1", 0))
    probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    port = probe.getsockname()[1]
    probe.detach()
    return f"127.0.0.1:{port}"
