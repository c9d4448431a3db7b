"""Brokers and clients as processes. Each writes its errors to a log file, and ends with its `Sandbox`."""

import json
import os
import queue
import socket
import ssl
import subprocess
import threading
import time
import urllib.error
import urllib.request
from pathlib import Path
from typing import Any

from install import QUICK_JVM, java_command

# Long enough for a very busy machine.
TIMEOUT_S = 300
HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class Sandbox:
    """A folder with the processes that run in it."""

    def __init__(self, folder):
        self.folder, self.processes = folder, []

    def __enter__(self):
        return self

    def __exit__(self, kind, *_):
        for process in reversed(self.processes):
            process.kill()
        if kind:
            self.print_logs()

    def start(self, *command):
        self.processes.append(Process([str(word) for word in command], self.folder / f"{len(self.processes)}.log"))
        return self.processes[-1]

    def run(self, *command, lines=()):
        process = self.start(*command)
        process.write(*lines)
        return process.finish()

    def print_logs(self):
        for process in self.processes:
            print("--", *process.child.args, "\n", process.log.read_text(errors="replace")[-3000:])


class Process:
    def __init__(self, command, log):
        self.log, self.lines = log, queue.Queue()
        env = {name: value for name, value in os.environ.items() if not name.startswith("LEVADA_") or name.startswith("LEVADA_DISK_")}
        with log.open("w") as errors:
            pipe = subprocess.PIPE
            self.child = subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=errors, cwd=log.parent, env=env, encoding="utf-8")
        threading.Thread(target=self._collect_lines, daemon=True).start()

    def write(self, *lines):
        self.child.stdin.writelines(f"{line}\n" for line in lines)
        self.child.stdin.flush()

    def read(self, timeout_s=TIMEOUT_S):
        line = self.lines.get(timeout=timeout_s)
        assert line is not None, f"{self.child.args} has ended"
        return line

    def ask(self, line, timeout_s=TIMEOUT_S):
        self.write(line)
        return self.read(timeout_s)

    def finish(self, expected_code=0):
        """Closes the input, waits for the end with this exit code, and returns the unread lines."""
        self.child.stdin.close()
        code = self.child.wait(TIMEOUT_S)
        lines = list(iter(self.lines.get, None))
        assert code == expected_code, f"{self.child.args} ended with {code}: {lines[-20:]}"
        return lines

    def kill(self):
        self.child.kill()
        self.child.wait()

    def _collect_lines(self):
        for line in self.child.stdout:
            self.lines.put(line.rstrip("\n"))
        self.lines.put(None)


class Levada:
    def __init__(self, sandbox, program, *options):
        self.sandbox, self.program, self.options = sandbox, program, options
        self.headers = {"Content-Type": "application/json"}
        self._start()

    def kill_and_restart(self):
        self.process.kill()
        self._start()

    def http(self, path, body=None):
        return json.loads(self.request(f"v1/{path}", body))

    def request(self, path: str, body: object = None, method: str | None = None) -> bytes:
        """Sends bytes unchanged, and another body as JSON."""
        data = body if body is None or isinstance(body, bytes) else json.dumps(body, separators=(",", ":")).encode()
        request = urllib.request.Request(f"{self.url}/{path}", data, self.headers, method=method)
        try:
            with HTTP.open(request, timeout=TIMEOUT_S) as response:
                return response.read()
        except urllib.error.HTTPError as error:
            error.msg = error.read().decode()
            raise

    def create_orders(self, partitions):
        self.http("topics", {"name": "orders", "partitions": partitions})

    def produce(self, lines, **fields):
        self.http("topics/orders/records", {"records": [{"key": key, "value_text": value, **fields} for key, value in map(str.split, lines)]})

    def records(self, topic="orders", isolation="read_committed"):
        return self.http(f"topics/{topic}/records?from=earliest&format=text&max_records=10000&isolation={isolation}")["records"]

    def lines(self, topic="orders", isolation="read_committed"):
        return [f"{record['key']} {record['value_text']}" for record in self.records(topic, isolation)]

    def committed(self, group="billing"):
        """The sum of the group's offsets in `orders`."""
        return sum(offset["committed"] for offset in self.http(f"groups/{group}/offsets")["offsets"] if offset["topic"] == "orders")

    def _start(self):
        options = "--listen 127.0.0.1:0 --kafka-listen 127.0.0.1:0 --output ndjson --log-level info,levada::access=off"
        self.process = self.sandbox.start(self.program, "serve", *options.split(), *self.options)
        ready = json.loads(self.process.read())
        self.url, self.address = ready["url"], ready["kafka_address"]


class SecureLevada(Levada):
    """Its requests over HTTP are those of the operator."""

    def __init__(self, sandbox: Sandbox, program: str | Path, *options: str) -> None:
        data = sandbox.folder / "data"
        super().__init__(sandbox, program, "--data-dir", data, "--auth=on", "--tls=self-signed", *options)
        self.authority = data / "tls/ca.pem"
        self.operator_token = (data / "operator-token").read_text().strip()
        tls = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=self.authority))
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), tls)

    def http(self, path: str, body: object = None, method: str | None = None) -> Any:
        headers = {"Content-Type": "application/json", "Authorization": f"Bearer {self.operator_token}"}
        data = None if body is None else json.dumps(body).encode()
        with self.opener.open(urllib.request.Request(f"{self.url}/v1/{path}", data, headers, method=method), timeout=TIMEOUT_S) as response:
            return json.loads(response.read() or "null")

    def create_user(self, name: str) -> dict[str, str]:
        """Returns the token of a principal that may produce to and consume from the topic of its name."""
        self.http("topics", {"name": name, "partitions": 1})
        self.http("grants", {"presets": [{"to": name, "preset": preset, "prefix": name} for preset in ("produce", "consume")]})
        return self.http("tokens", {"principal": name})


class Kafka:
    """One node of Apache Kafka. It has the default settings, except those that need more nodes, and `settings`."""

    def __init__(self, sandbox, jvm=QUICK_JVM, settings=(), nodes=()):
        """It joins `nodes`, of which the first is the controller."""
        with socket.create_server(("127.0.0.1", 0)) as first, socket.create_server(("127.0.0.1", 0)) as second:
            self.address, controller = (f"127.0.0.1:{listener.getsockname()[1]}" for listener in (first, second))
        self.controller, node = nodes[0].controller if nodes else controller, len(nodes) + 1
        single_node = [
            f"node.id={node}",
            "process.roles=broker,controller",
            f"listeners=PLAINTEXT://{self.address},CONTROLLER://{controller}",
            "controller.listener.names=CONTROLLER",
            f"controller.quorum.voters=1@{self.controller}",
            f"log.dirs=kafka-data-{node}",
            "offsets.topic.replication.factor=1",
            "offsets.topic.num.partitions=1",
            "transaction.state.log.replication.factor=1",
            "transaction.state.log.min.isr=1",
            "transaction.state.log.num.partitions=1",
            "group.initial.rebalance.delay.ms=0",
        ]
        only_broker = ["process.roles=broker", f"listeners=PLAINTEXT://{self.address}"] if nodes else []
        (sandbox.folder / "kafka.properties").write_text("\n".join([*single_node, *only_broker, *settings]))
        sandbox.run(*java_command("kafka-storage", "broker"), "format", "-t", "bGV2YWRhLWthZmthLTAwMQ", "-c", "kafka.properties")
        self.process = sandbox.start(*java_command("kafka-server-start", "broker", jvm), "kafka.properties")
        wait_for(self._is_listening, True)

    def _is_listening(self):
        assert self.process.child.poll() is None, "Kafka has ended"
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", int(self.address.split(":")[1]))) == 0


def cpu_seconds(pid):
    """Of all threads. This is the clock that `clock_getcpuclockid` returns on Linux, which Python lacks."""
    return time.clock_gettime(~pid << 3 | 2)


def wait_for(read, expected, timeout_s=TIMEOUT_S):
    """Calls `read` until it returns `expected`."""
    deadline = time.monotonic() + timeout_s
    while (found := read()) != expected:
        assert time.monotonic() < deadline, f"expected {expected}, found {found}"
        time.sleep(0.3)


def run_steps(producer, *steps):
    for step in steps:
        result = producer.ask(step)
        assert result == "ok", f"{step}: {result}"


def orders(start, end):
    """Records as lines: a key, a space, and a value that would change if the broker parsed and printed it."""
    return [f'user-{number} {{"n":{number}.50,"city":"Zürich\\u0021"}}' for number in range(start, end)]
