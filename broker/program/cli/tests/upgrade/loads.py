"""The applications that run during an upgrade. Three write numbered orders to the topic `orders`, and the others read that topic."""

import json
import threading
import time
import uuid
from abc import ABC, abstractmethod
from collections import Counter
from concurrent.futures import Future, ThreadPoolExecutor

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer
from nodes import Cluster, Json, Problem
from processes import TIMEOUT_S, wait_for

CUSTOMERS = 7
# The pause of a writer between two orders.
PAUSE_S = 0.02


class Load(ABC):
    """Repeats its step in a thread, with the token of the principal `shop`."""

    result: Future[None]

    def __init__(self, cluster: Cluster, token: str | None) -> None:
        self.cluster = cluster
        self.token = token
        self.is_stopping = threading.Event()

    @abstractmethod
    def set_up(self, program: str) -> None:
        """Creates what the load needs."""

    @abstractmethod
    def step(self) -> None:
        """Does a little work."""

    @abstractmethod
    def count(self) -> int:
        """How many orders the load has finished."""

    def start(self, program: str) -> None:
        self.set_up(program)
        self.result = ThreadPoolExecutor(1).submit(self._run)

    def progress(self) -> int:
        """Also raises the error of a failed step."""
        if self.result.done():
            self.result.result()
        return self.count()

    def stop(self) -> None:
        self.is_stopping.set()
        self.result.result()

    def kafka_config(self) -> Json:
        config: Json = {"bootstrap.servers": ",".join(node.kafka_address for node in self.cluster.nodes), "log_level": 2}
        if self.token:
            login = {"sasl.username": self.token.split("_")[1], "sasl.password": self.token}
            config |= {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-256", **login}
        if self.cluster.ca_file:
            config |= {"security.protocol": "SASL_SSL", "ssl.ca.location": self.cluster.ca_file}
        return config

    def _run(self) -> None:
        while not self.is_stopping.is_set():
            self.step()


class Writer(Load):
    def set_up(self, program: str) -> None:
        self.acknowledged: list[Json] = []

    @abstractmethod
    def send(self, order: Json) -> None:
        """Returns when the order is acknowledged."""

    def step(self) -> None:
        number = len(self.acknowledged)
        order = {"id": f"{type(self).__name__}-{number}", "customer": f"c-{number % CUSTOMERS}", "total": number}
        self.send(order)
        self.acknowledged.append(order)
        time.sleep(PAUSE_S)

    def count(self) -> int:
        return len(self.acknowledged)


class Reader(Load):
    @abstractmethod
    def check(self, orders: list[Json]) -> None:
        """Waits until the load has finished exactly these orders."""


class HttpProducer(Writer):
    def send(self, order: Json) -> None:
        records = [{"key": order["customer"], "value": order}]
        self.cluster.request(self.token, "topics/orders/records", {"records": records}, order["id"])


class InletSender(Writer):
    """It delivers each order twice, often to nodes of two versions."""

    def set_up(self, program: str) -> None:
        super().set_up(program)
        self.cluster.run(program, "inlet set orders --topic orders --id body:/id --option key_pointer=/customer")

    def send(self, order: Json) -> None:
        for _ in range(2):
            self.cluster.request(self.token, "/in/orders", order)


class KafkaProducer(Writer):
    def set_up(self, program: str) -> None:
        super().set_up(program)
        self.producer = Producer(self.kafka_config() | {"enable.idempotence": True, "linger.ms": 0})

    def send(self, order: Json) -> None:
        results: list[KafkaError | None] = []
        self.producer.produce("orders", json.dumps(order), order["customer"], on_delivery=lambda error, _: results.append(error))
        self.producer.flush(TIMEOUT_S)
        assert results == [None], results


class KafkaGroup(Reader):
    """It gets each order at least once."""

    def set_up(self, program: str) -> None:
        self.ids: set[str] = set()
        self.consumer = Consumer(self.kafka_config() | {"group.id": "orders-billing", "auto.offset.reset": "earliest"})
        self.consumer.subscribe(["orders"])

    def step(self) -> None:
        if record := self.consumer.poll(0.2):
            if record.error():
                raise KafkaException(record.error())
            self.ids.add(json.loads(record.value())["id"])

    def count(self) -> int:
        return len(self.ids)

    def check(self, orders: list[Json]) -> None:
        wait_for(self.progress, len(orders))
        assert self.ids == {order["id"] for order in orders}


class Query(Reader):
    """A persistent query counts each order once."""

    def set_up(self, program: str) -> None:
        self.totals: dict[str, tuple[int, int]] = {}
        statements = """CREATE STREAM orders (id STRING, customer STRING, total BIGINT);
            CREATE TABLE orders_totals AS SELECT customer, COUNT(*) AS n, SUM(total) AS total FROM orders GROUP BY customer"""
        lines = self._sql(self.cluster.operator_token, statements)
        assert all(line["type"] != "problem" for line in lines), lines

    def step(self) -> None:
        lines = self._sql(self.token, "SELECT customer, n, total FROM orders_totals")
        for line in lines:
            # The node of the query may stop before the last row.
            if line["type"] == "problem":
                assert line["problem"]["retryable"], line
                return
        self.totals = {line["row"]["customer"]: (line["row"]["n"], line["row"]["total"]) for line in lines if line["type"] == "row"}
        time.sleep(0.5)

    def count(self) -> int:
        return sum(count for count, _ in self.totals.values())

    def check(self, orders: list[Json]) -> None:
        expected: dict[str, tuple[int, int]] = {}
        for order in orders:
            count, total = expected.get(order["customer"], (0, 0))
            expected[order["customer"]] = (count + 1, total + order["total"])
        wait_for(lambda: self.progress() >= len(orders), True)
        assert self.totals == expected, f"{self.totals} instead of {expected}"

    def _sql(self, token: str | None, text: str) -> list[Json]:
        return [json.loads(line) for line in self.cluster.request(token, "sql", {"sql": text}).splitlines()]


class QueueWorker(Reader):
    """It accepts each job in one transaction with its result, so each order has one result."""

    def set_up(self, program: str) -> None:
        self.accepted = 0
        self.cluster.run(program, f"topic create orders-shipped --replication-factor {len(self.cluster.nodes)}")
        self.cluster.run(program, "queue create orders-shipping --topic orders")

    def step(self) -> None:
        # The lock is short, because a response that is lost leaves its jobs locked.
        receive = {"max_records": 100, "wait_ms": 200, "lock_ms": 10_000}
        jobs = json.loads(self.cluster.request(self.token, "queues/orders-shipping/receive", receive))["records"]
        if not jobs:
            return
        results = [{"topic": "orders-shipped", "value": job["value"]} for job in jobs]
        accept = {"queue": "orders-shipping", "receipts": [job["receipt"] for job in jobs]}
        try:
            self.cluster.request(self.token, "transactions/execute", {"records": results, "accept": accept}, str(uuid.uuid4()))
            self.accepted += len(jobs)
        except Problem as problem:
            if problem.code != "lock-lost":
                raise

    def count(self) -> int:
        return self.accepted

    def check(self, orders: list[Json]) -> None:
        wait_for(lambda: self.progress() >= len(orders), True)
        assert_has_each_once(self.cluster, "orders-shipped", orders)


def assert_has_each_once(cluster: Cluster, topic: str, orders: list[Json]) -> None:
    # The markers of the last transaction may still be on their way.
    wait_for(lambda: len(cluster.values(topic)) >= len(orders), True)
    found = Counter(json.dumps(value, sort_keys=True) for value in cluster.values(topic))
    expected = Counter(json.dumps(order, sort_keys=True) for order in orders)
    assert found == expected, f"{topic} lacks {expected - found}, and has too many of {found - expected}"
