"""Brokers on loopback, and their mirrors as a user sees them. `processes` is that of broker/protocols/kafka/clients."""

import http.client
import json
import os
import shutil
import subprocess
import urllib.error
import urllib.request
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from decimal import Decimal
from typing import Any

import pytest
from processes import HTTP, TIMEOUT_S, Process, Sandbox
from servers import Postgres, Row, pauses, published_rows, reserve_port, until

Json = dict[str, Any]

# The longest time for which the broker lets a query wait for a mirror.
WAIT_MS = 60_000
# What a client gets from a node that is down, or that is killed.
CONNECTION_ERRORS = (OSError, http.client.HTTPException)


class Problem(Exception):
    def __init__(self, body: Json) -> None:
        super().__init__(body)
        self.body = body


@dataclass
class Result:
    columns: list[str] = field(default_factory=list)
    rows: list[Row] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)


class Node:
    process: Process

    def __init__(self, sandbox: Sandbox, host: str, number: int) -> None:
        self.data = sandbox.folder / f"node-{number}"
        self.address = f"{host}:{reserve_port(host)}"
        self.is_running = False


class Broker:
    """One node, or a cluster. Requests go to the first node that runs. With `--auth=on`, they are the operator's by default."""

    def __init__(self, sandbox: Sandbox, program: str, host: str, *flags: str, size: int = 1) -> None:
        self.sandbox = sandbox
        self.program = program
        self.nodes = [Node(sandbox, host, number) for number in range(1, size + 1)]
        self.store = sandbox.folder / "store"
        # A slow node is not a failed one. The others still notice a kill at once.
        patience = [f"--{name}={TIMEOUT_S * 1000}" for name in ("node-timeout-ms", "replica-lag-ms")]
        self.flags = [f"--mirror-allow={host}", f"--store-url={self.store.as_uri()}", *patience, *flags]
        if size > 1:
            (sandbox.folder / "join-secret").write_text("the-join-secret-of-all-nodes-0123456789")
            self.flags += ["--join-secret-file=join-secret", *(f"--join={node.address}" for node in self.nodes)]
        self.start()

    @property
    def door(self) -> Node:
        return next((node for node in self.nodes if node.is_running), self.nodes[0])

    def start(self, *flags: str, nodes: Iterable[Node] | None = None) -> None:
        """Starts the nodes that do not run. The flags hold until their next start."""
        stopped = [node for node in nodes or self.nodes if not node.is_running]
        for node in stopped:
            own = ["--data-dir", node.data, "--listen", node.address, "--output=ndjson", "--log-level=info"]
            node.process = self.sandbox.start(self.program, "serve", *own, *self.flags, *flags)
        for node in stopped:
            node.process.read()
            node.is_running = True
        if stopped and len(self.nodes) > 1 and all(node.is_running for node in self.nodes):
            self.wait_until_stable()

    def kill(self, *nodes: Node) -> None:
        """By default all."""
        for node in nodes or self.nodes:
            node.is_running = False
            node.process.kill()

    def stop(self) -> None:
        for node in self.nodes:
            node.is_running = False
            node.process.child.terminate()
            node.process.finish()

    def node(self, node_id: int) -> Node:
        [address] = [node["address"] for node in self.call("GET", "cluster")["nodes"] if node["id"] == node_id]
        return next(node for node in self.nodes if node.address == address)

    def wait_until_stable(self) -> None:
        def is_stable() -> bool:
            cluster = self.call("GET", "cluster")
            voters = [node for node in cluster["nodes"] if node["alive"] and node["voter"]]
            return len(voters) == len(self.nodes) and not cluster["partitions"]["under_replicated"] + cluster["partitions"]["leaderless"]

        until(is_stable, lambda: self.call("GET", "cluster"))

    def back_up(self) -> None:
        assert self.call("POST", f"store/backups?wait_ms={TIMEOUT_S * 1000}")["behind"] == []

    def restore(self) -> str:
        """Loses all disks, and starts from the newest backup. Returns the report of the restore."""
        self.kill()
        for node in self.nodes:
            shutil.rmtree(node.data)
        store = f"--store-url={self.store.as_uri()}"
        report = self.sandbox.run(self.program, "store", "restore", store, "--data-dir", self.nodes[0].data, "--accept-loss")
        log = self.sandbox.processes[-1].log.read_text()
        for node in self.nodes:
            self.start(nodes=[node])
        return "\n".join([*report, log])

    def create_developer(self, name: str, prefix: str = "") -> str:
        """Returns a token of a principal that may do everything with the names of a prefix."""
        self.call("POST", "grants", {"presets": [{"to": name, "preset": "develop", "prefix": prefix}]})
        return str(self.call("POST", "tokens", {"principal": name})["token"])

    def levada(self, *arguments: object, token: str | None = None, code: int = 0, **variables: str) -> str:
        """Runs a command, and returns all that it has printed."""
        environment = {name: value for name, value in os.environ.items() if not name.startswith("LEVADA_")}
        environment["LEVADA_URL"] = f"http://{self.door.address}"
        if token := token or self._operator_token(self.door):
            environment["LEVADA_TOKEN"] = token
        command = [self.program, *map(str, arguments)]
        pipes: Json = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        ended = subprocess.run(
            command, env=environment | variables, cwd=self.sandbox.folder, text=True, timeout=TIMEOUT_S, check=False, **pipes
        )
        assert ended.returncode == code, f"{command} ended with {ended.returncode}: {ended.stdout}"
        return str(ended.stdout)

    def open(self, method: str, path: str, body: Json | None = None, token: str | None = None, accept: str = "*/*") -> Any:
        """Sends one request. A relative path begins at /v1/."""
        door = self.door
        url = f"http://{door.address}{path if path.startswith('/') else f'/v1/{path}'}"
        headers = {"Content-Type": "application/json", "Accept": accept}
        if token := token or self._operator_token(door):
            headers["Authorization"] = f"Bearer {token}"
        data = None if body is None else json.dumps(body).encode()
        try:
            return HTTP.open(urllib.request.Request(url, data, headers, method=method), timeout=TIMEOUT_S)
        except urllib.error.HTTPError as error:
            raise Problem(json.load(error)) from None

    def call(self, method: str, path: str, body: Json | None = None, token: str | None = None) -> Any:
        """Retries as a client does."""
        retries = Retries()
        while True:
            with retries, self.open(method, path, body, token) as response:
                return parse(response.read() or "null")

    def lines(self, sql: str, token: str | None = None, wait_ms: int = WAIT_MS) -> Iterator[Json]:
        """The lines of one response as they come."""
        with self.open("POST", "sql", {"sql": sql, "wait_ms": wait_ms}, token) as response:
            for line in response:
                if not line.endswith(b"\n"):
                    raise http.client.IncompleteRead(line)
                parsed = parse(line)
                if parsed["type"] == "problem":
                    raise Problem(parsed["problem"])
                yield parsed

    def sql_once(self, sql: str, token: str | None = None, wait_ms: int = WAIT_MS) -> Result:
        result = Result()
        for line in self.lines(sql, token, wait_ms):
            if line["type"] == "columns":
                result.columns = [column["name"] for column in line["columns"]]
            elif line["type"] == "row":
                result.rows.append(tuple(line["row"][name] for name in result.columns))
            elif line["type"] == "warning":
                result.warnings.append(line["detail"])
        return result

    def sql(self, sql: str, token: str | None = None, wait_ms: int = WAIT_MS) -> Result:
        """Retries as a client does."""
        retries = Retries()
        while True:
            with retries:
                return self.sql_once(sql, token, wait_ms)

    def rows(self, sql: str) -> list[Row]:
        """Those of the first result without a warning. It must have all earlier commits of the database."""
        results: list[Result] = []

        def is_complete() -> bool:
            results.append(self.sql(sql))
            return not results[-1].warnings

        until(is_complete, lambda: results[-1].warnings)
        return results[-1].rows

    def records(self, topic: str) -> list[Json]:
        """All committed records of a topic with one partition."""
        return self.read(topic, self.partition(topic)["log_start_offset"])[0]

    def read(self, topic: str, offset: int) -> tuple[list[Json], int]:
        """Those from an offset on, and the next offset. They end with a whole transaction."""
        records: list[Json] = []
        while True:
            page = self.call("GET", f"topics/{topic}/partitions/0/records?offset={offset}&max_records=10000&isolation=read_committed")
            assert not page.get("gaps"), page["gaps"]
            if page["next_offset"] == offset:
                return records, offset
            records += page["records"]
            offset = page["next_offset"]

    def failure(self, sql: str) -> Json:
        """The problem of a statement that must fail."""
        with pytest.raises(Problem) as raised:
            self.sql(sql)
        return raised.value.body

    def partition(self, topic: str) -> Json:
        [partition] = self.call("GET", f"topics/{topic}")["partitions"]
        return dict(partition)

    def _operator_token(self, node: Node) -> str | None:
        return (node.data / "operator-token").read_text().strip() if "--auth=on" in self.flags else None


class Retries:
    """Hides the errors of a `with` block that a client may retry, for a limited time."""

    def __init__(self) -> None:
        self.pauses = pauses()

    def __enter__(self) -> None:
        pass

    def __exit__(self, _kind: object, error: BaseException | None, _trace: object) -> bool:
        is_retryable = error.body["retryable"] if isinstance(error, Problem) else isinstance(error, CONNECTION_ERRORS)
        return is_retryable and next(self.pauses, False)


class Mirror:
    """The mirror of a test. It exists from `set` on."""

    def __init__(self, broker: Broker, database: Postgres, name: str = "shop") -> None:
        self.broker = broker
        self.database = database
        self.name = name
        self.path = f"mirrors/{name}"
        # That of its owner.
        self.token: str | None = None

    def set(self, url: str | None = None, **fields: str) -> Json:
        """Returns its status, without waiting for the copy."""
        return dict(self.broker.call("PUT", self.path, {"url": url or self.database.url(), **fields}, self.token)["status"])

    def start(self, schema: str, url: str | None = None, **fields: str) -> Json:
        """Runs statements in the database, publishes all tables unless they do that, and waits for the first copy."""
        self.database.run(schema if "CREATE PUBLICATION" in schema else f"{schema}; CREATE PUBLICATION levada FOR ALL TABLES")
        self.set(url, **fields)
        return self.wait_for("following")

    def refusal(self, url: str | None = None, **fields: str) -> Json:
        """The first error that the check of a document finds. The request is not retried."""
        try:
            self.broker.open("PUT", self.path, {"url": url or self.database.url(), **fields}, self.token).close()
        except Problem as problem:
            assert problem.body["code"] == "mirror-check-failed", problem
            return next(finding for finding in problem.body["findings"] if finding["severity"] == "error")
        raise AssertionError("the broker has taken the mirror")

    def status(self) -> Json:
        return dict(self.broker.call("GET", self.path)["status"])

    def table(self, name: str) -> Json:
        """Its status, which is empty until the mirror knows the table."""
        return next((table for table in self.status()["tables"] if table["name"] == name), {})

    def act(self, action: str) -> None:
        """`copy`, `pause` or `resume`."""
        self.broker.call("POST", f"{self.path}/{action}", token=self.token)

    def wait_for(self, state: str, reason: str = "") -> Json:
        def read() -> Json | None:
            status = self.status()
            return status if status["state"] == state and reason in (status["reason"] or "") else None

        return until(read, self.status)

    def wait_for_table(self, name: str, state: str) -> None:
        until(lambda: self.table(name).get("state") == state, self.status)

    def values(self, topic: str) -> dict[str, Json]:
        """What a consumer has for each key, when a query has seen all earlier commits."""
        self.broker.rows(f'SELECT COUNT(*) FROM "{topic}"')
        return fold({}, self.broker.records(topic))

    def assert_equal(self, *tables: str) -> None:
        """Compares the records and the rows of SQL with the database's. The tables have only columns of simple types."""
        for table in tables:
            expected = published_rows(self.database.connection)[table]
            assert canonical(self.values(table).values()) == canonical(expected), table
            result = self.broker.sql(f'SELECT * FROM "{table}"')
            assert canonical(dict(zip(result.columns, row, strict=True)) for row in result.rows) == canonical(expected), table


def parse(text: str | bytes) -> Any:
    """Numbers keep their digits."""
    return json.loads(text, parse_float=Decimal)


def fold(values: dict[str, Json], records: Iterable[Json]) -> dict[str, Json]:
    """Applies records to the values of their keys."""
    for record in records:
        if record["value"] is None:
            values.pop(record["key"], None)
        else:
            values[record["key"]] = record["value"]
    return values


def canonical(rows: Iterable[Json]) -> list[str]:
    """Equal for tables with the same rows. An absent column equals NULL."""
    return sorted(repr(sorted((name, value) for name, value in row.items() if value is not None)) for row in rows)
