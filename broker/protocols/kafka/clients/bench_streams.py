"""The parts `streams` and `state` of bench.py: the same queries in Levada and in Kafka Streams, on the same records.

Plain loops check all rows.
"""

import json
import random
import subprocess
import time
import zlib
from collections import Counter
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

from install import TARGET, java_command
from processes import Kafka, Levada, Sandbox, cpu_seconds, run_steps, wait_for

# The collector that needs the least CPU time.
STREAMS_JVM = ["-XX:+UseParallelGC", "-Xms1G", "-Xmx1G"]
# A step with 10 million records can take many minutes.
QUERY_TIMEOUT_S = 3_600
CUSTOMERS, WINDOW_MS = 10_000, 300_000
# How long `dedupe` remembers a key, as in StreamsQueries.java.
TTL_MS = 10_000
FIELDS = "customer STRING, shop STRING, time BIGINT, amount BIGINT"
DECLARATIONS = f"""
CREATE STREAM orders (id STRING, {FIELDS});
CREATE STREAM invoices (id STRING KEY, {FIELDS});
CREATE STREAM payments (id STRING KEY, {FIELDS});
CREATE TABLE customers (id STRING PRIMARY KEY, name STRING);
CREATE TABLE invoice_table (id STRING PRIMARY KEY, {FIELDS}) WITH (KAFKA_TOPIC='invoices');
CREATE TABLE payment_table (id STRING PRIMARY KEY, {FIELDS}) WITH (KAFKA_TOPIC='payments');
"""
PAID = "SELECT i.id AS id, i.customer AS customer, p.amount AS amount"
# The keys are the names of the same queries in StreamsQueries.java, which have the same grace periods.
STATEMENTS = {
    "where": "CREATE STREAM {} AS SELECT id, customer, amount FROM orders WHERE amount > 499",
    "sum": "CREATE TABLE {} AS SELECT customer, COUNT(*) AS n, SUM(amount) AS total FROM orders GROUP BY customer",
    "stream_table": "CREATE STREAM {} AS SELECT o.id AS id, c.name, o.amount FROM orders o JOIN customers c ON o.customer = c.id",
    "stream_stream": f"CREATE STREAM {{}} AS {PAID} FROM invoices i JOIN payments p WITHIN 10 SECONDS GRACE PERIOD 1 MINUTE ON i.id = p.id",
    "table_table": f"CREATE TABLE {{}} AS {PAID} FROM invoice_table i JOIN payment_table p ON i.id = p.id",
}
TUMBLING = {
    "sources": [{"topic": "orders"}],
    "timestamp": {"json": "/time"},
    "group_by": {"json": "/customer"},
    "window": {"tumbling": {"size_ms": WINDOW_MS, "grace_ms": 0}},
    "aggregate": {"count": {}},
}
DOCUMENTS = {
    "tumbling": TUMBLING,
    "count": {"sources": [{"topic": "visits"}], "aggregate": {"count": {}}},
    "dedupe": {"sources": [{"topic": "repeats"}], "stateful": {"module": "dedupe", "ttl_ms": TTL_MS}},
}


class Order(NamedTuple):
    """100 bytes of JSON. Invoices and payments have the same fields."""

    id: str
    customer: str
    shop: str
    time: int
    amount: int


class Query(NamedTuple):
    name: str
    title: str
    records: int
    columns: str
    # What `check` of StreamsData.java must print.
    expected: str


class Queries:
    """Both brokers with their input, and one JVM that runs the queries of Kafka Streams one after the other."""

    def __init__(self, sandbox: Sandbox, kafka: Kafka, levada: Levada, memory_bytes: int | None = None) -> None:
        """Without `memory_bytes`, RocksDB has the defaults of Kafka Streams."""
        self.sandbox, self.kafka, self.levada, self.runs = sandbox, kafka, levada, 0
        self.data = sandbox.start(*java_command("StreamsData", "broker", STREAMS_JVM))
        options = STREAMS_JVM if memory_bytes is None else [*STREAMS_JVM, f"-Drocksdb.memory.bytes={memory_bytes}"]
        self.application = sandbox.start(*java_command("StreamsQueries", "broker", options), kafka.address)

    def load_orders(self, records: int) -> list[Query]:
        """Stores the input of the part `streams`, and returns its queries."""
        # Recent times, so that retention deletes nothing.
        first_ms = int(time.time() * 1000) - 3_600_000
        orders, payments = new_orders(records, first_ms + 1), new_orders(records // 2, first_ms + 1_000)
        names = {f"client-{number:05}": f"Customer {number}" for number in range(CUSTOMERS)}
        self._load("orders", ((order.time, order.customer, order._asdict()) for order in orders))
        self._load("customers", ((first_ms, key, {"id": key, "name": name}) for key, name in names.items()))
        for topic, values in ("invoices", orders[: len(payments)]), ("payments", payments):
            self._load(topic, ((order.time, order.id, order._asdict()) for order in values))
        repeats = with_repeats(orders)
        self._load("repeats", ((order.time, order.id, order._asdict()) for order in repeats))
        self._run_levada("sql", lines=[DECLARATIONS])
        self._run_levada("module", "push", "dedupe", str(build_module("dedupe")), "--activate")
        dedupe = Query("dedupe", "the stateful module `dedupe`", len(repeats), "id time", digest(first_of_each(repeats)))
        return [*expect(orders, payments, names), dedupe]

    def load_visits(self, keys: int) -> Query:
        """The same for the part `state`. Java makes these records, because Python would take minutes."""
        for broker in self.kafka, self.levada:
            run_steps(self.data, f"create {broker.address} visits")
            expected = self.data.ask(f"visits {broker.address} visits {keys}", QUERY_TIMEOUT_S)
        return Query("count", f"count of {keys:,} random keys", int(expected.split()[0]), "key value", expected)

    def in_kafka(self, query: Query) -> tuple[float, float]:
        """Returns the CPU seconds per record of the broker and the application, without the start and the end of the application."""
        sink, processes = self._create_sink(self.kafka, query), [self.kafka.process, self.application]
        assert self.application.ask(f"{query.name} {sink} {query.records}") == "running"
        before = [cpu_seconds(process.child.pid) for process in processes]
        assert self.application.read(QUERY_TIMEOUT_S) == "committed"
        broker, application = (cpu_seconds(process.child.pid) - start for process, start in zip(processes, before))
        assert self.application.read() == "closed"
        self._check(self.kafka, query, sink)
        return broker / query.records, application / query.records

    def in_levada(self, query: Query) -> tuple[float, float]:
        """The same, with the creation of the processor. Levada needs no application."""
        sink = self._create_sink(self.levada, query)
        before = cpu_seconds(self.levada.process.child.pid)
        if query.name in STATEMENTS:
            self._run_levada("sql", STATEMENTS[query.name].format(sink))
        else:
            self._run_levada("processor", "put", sink, "-", lines=[json.dumps({**DOCUMENTS[query.name], "sink": {"topic": sink}})])
        rows = int(query.expected.split()[0])
        wait_for(lambda: sum(task["records_out"] for task in self.levada.http(f"processors/{sink}")["tasks"]), rows, QUERY_TIMEOUT_S)
        broker = cpu_seconds(self.levada.process.child.pid) - before
        self._run_levada("processor", "delete", sink)
        self._check(self.levada, query, sink)
        return broker / query.records, 0

    def _load(self, topic: str, records: Iterable[tuple[int, str, dict[str, object]]]) -> None:
        lines = (f"{time_ms} {key} {json.dumps(value, separators=(',', ':'))}\n" for time_ms, key, value in records)
        (self.sandbox.folder / f"{topic}.txt").write_text("".join(lines))
        for broker in self.kafka, self.levada:
            run_steps(self.data, f"create {broker.address} {topic}", f"load {broker.address} {topic}")

    def _create_sink(self, broker: Kafka | Levada, query: Query) -> str:
        self.runs += 1
        sink = f"{query.name}_{self.runs}"
        run_steps(self.data, f"create {broker.address} {sink}")
        return sink

    def _check(self, broker: Kafka | Levada, query: Query, sink: str) -> None:
        found = self.data.ask(f"check {broker.address} {sink} {query.columns}", QUERY_TIMEOUT_S)
        assert found == query.expected, f"{sink}: expected the rows and checksum {query.expected}, found {found}"

    def _run_levada(self, *arguments: str, lines: Iterable[str] = ()) -> None:
        self.sandbox.run(self.levada.program, *arguments, "--url", self.levada.url, lines=lines)


def new_orders(count: int, first_ms: int) -> list[Order]:
    """Two a millisecond."""
    pick = random.Random(count).randrange
    return [
        Order(f"order-{number:08}", f"client-{pick(CUSTOMERS):05}", f"shop-{pick(100):02}", first_ms + number // 2, pick(100, 900))
        for number in range(count)
    ]


def with_repeats(orders: list[Order]) -> list[Order]:
    """Each fifth order gets the id of one of the 30,000 before it. Some of these have expired by then."""
    pick = random.Random(len(orders)).randrange
    return [order._replace(id=orders[pick(max(0, at - 30_000), at)].id) if at % 5 == 4 else order for at, order in enumerate(orders)]


def first_of_each(orders: list[Order]) -> Iterator[tuple[str, int]]:
    seen_at: dict[str, int] = {}
    for order in orders:
        if order.id not in seen_at or seen_at[order.id] + TTL_MS <= order.time:
            seen_at[order.id] = order.time
            yield order.id, order.time


def build_module(name: str) -> Path:
    """Builds an example of plugins/examples."""
    words = ["cargo", "build", "--quiet", "--locked", "--profile", "module", "--target", "wasm32-unknown-unknown", "--package", name]
    subprocess.run([*words, "--target-dir", TARGET / "modules"], cwd=Path(__file__).parent, check=True)
    return TARGET / f"modules/wasm32-unknown-unknown/module/{name.replace('-', '_')}.wasm"


def expect(orders: list[Order], payments: list[Order], names: dict[str, str]) -> Iterator[Query]:
    large = digest((order.id, order.customer, order.amount) for order in orders if order.amount > 499)
    yield Query("where", "SQL: WHERE and three columns", len(orders), "id customer amount", large)
    yield Query("sum", "SQL: COUNT and SUM of 10,000 keys", len(orders), "customer n total", digest(totals(orders)))
    yield Query("tumbling", "tumbling count of 10,000 keys", len(orders), "key window_start value", digest(window_counts(orders)))
    named = digest((order.id, names[order.customer], order.amount) for order in orders)
    yield Query("stream_table", "SQL: join of a stream and a table", len(orders) + len(names), "id name amount", named)
    paid = digest((invoice.id, invoice.customer, payment.amount) for invoice, payment in zip(orders, payments))
    yield Query("stream_stream", "SQL: join of two streams", 2 * len(payments), "id customer amount", paid)
    yield Query("table_table", "SQL: join of two tables", 2 * len(payments), "id customer amount", paid)


def totals(orders: list[Order]) -> Iterator[tuple[str, int, int]]:
    counts, sums = Counter[str](), Counter[str]()
    for order in orders:
        counts[order.customer] += 1
        sums[order.customer] += order.amount
        yield order.customer, counts[order.customer], sums[order.customer]


def window_counts(orders: list[Order]) -> Iterator[tuple[str, int, int]]:
    counts = Counter[tuple[str, int]]()
    for order in orders:
        window = order.customer, order.time - order.time % WINDOW_MS
        counts[window] += 1
        yield *window, counts[window]


def digest(rows: Iterable[tuple[object, ...]]) -> str:
    checksums = [zlib.crc32(" ".join(map(str, row)).encode()) for row in rows]
    return f"{len(checksums)} {sum(checksums)}"
