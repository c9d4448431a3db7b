"""Breaks links between three nodes, and checks what broker/docs/operate/broken-links.md promises while they stay broken: `main.py LEVADA`.

The nodes have the default timings, authentication and a join secret. The pauses are printed, and never asserted. `loads` and `nodes` are
those of the folder `upgrade`.
"""

import json
import re
import secrets
import sys
import tempfile
import time
import urllib.error
from contextlib import ExitStack
from itertools import pairwise
from pathlib import Path

from confluent_kafka import KafkaError
from loads import HttpProducer, KafkaGroup, KafkaProducer, Query, QueueWorker, Writer, assert_has_each_once
from network import PORT, Link, Machine, broken, host, start_router
from nodes import Client, Cluster, Json, Node
from processes import HTTP, TIMEOUT_S, Sandbox, wait_for

NODES = {1, 2, 3}
PARTITIONS = 3
# Enough consecutive orders of one writer to reach every partition.
STEP_ORDERS = 8
TOKEN = f"lvd_{secrets.token_hex(8)}_{secrets.token_hex(32)}"


class Gateway(Cluster):
    """A client that knows only these nodes."""

    def __init__(self, sandbox: Sandbox, *nodes: Node) -> None:
        Client.__init__(self)
        self.sandbox = sandbox
        self.nodes = list(nodes)
        self.operator_token = TOKEN

    def get(self, path: str) -> Json:
        return json.loads(self.request(TOKEN, path))

    def passes(self, probe: str) -> bool:
        try:
            HTTP.open(f"http://{self.nodes[0].address}{probe}", timeout=TIMEOUT_S).close()
        except urllib.error.HTTPError as error:
            assert error.code == 503, error
            return False
        return True

    def count(self, sql: str) -> int:
        """The column `n` of the only row, or -1 after an error that a retry may end."""
        lines = [json.loads(line) for line in self.request(TOKEN, "sql", {"sql": sql}).splitlines()]
        if problems := [line["problem"] for line in lines if line["type"] == "problem"]:
            assert problems[0]["retryable"], problems
            return -1
        return next(line["row"]["n"] or 0 for line in lines if line["type"] == "row")

    def named_links(self, program: str) -> list[set[Link]]:
        """The broken links according to the API, the command and the metric."""
        text = self.run(program, "cluster describe")
        metrics = self.request(TOKEN, "/metrics").decode()
        sources = [
            [(link["from"], link["to"]) for link in self.get("cluster").get("broken_links", [])],
            re.findall(r"warning: node (\d) cannot call node (\d)", text),
            re.findall(r'^levada_link_broken\{from="(\d)",to="(\d)"\} 1', metrics, re.MULTILINE),
        ]
        return [{(int(caller), int(callee)) for caller, callee in source} for source in sources]


class TimedWriter(Writer):
    """Sends one order at a time, so the longest time between two acknowledgements is its pause."""

    def __init__(self, gateway: Gateway, name: str) -> None:
        super().__init__(gateway, TOKEN)
        self.name = name
        self.times = [time.monotonic()]

    def step(self) -> None:
        order = {"id": f"{self.name}, {self.count()}", "customer": f"c-{self.count() % STEP_ORDERS}", "total": self.count()}
        self.send(order)
        self.acknowledged.append(order)
        self.times.append(time.monotonic())
        time.sleep(0.2)

    def pause_s(self, since: float) -> float:
        return max(later - earlier for earlier, later in pairwise(self.times) if later > since)


class HttpWriter(TimedWriter, HttpProducer):
    """Retries at its only node, with an idempotency key."""


class KafkaWriter(TimedWriter, KafkaProducer):
    """Bootstraps at its only node, and writes to the partitions in turn."""

    def send(self, order: Json) -> None:
        results: list[KafkaError | None] = []
        partition = self.count() % PARTITIONS
        self.producer.produce("orders", json.dumps(order), partition=partition, on_delivery=lambda error, _: results.append(error))
        self.producer.flush(TIMEOUT_S)
        assert results == [None], (self.name, results)


class Trial:
    def __init__(self, sandbox: Sandbox, program: str, cleanup: ExitStack) -> None:
        self.program = program
        self.cleanup = cleanup
        nodes = start_nodes(sandbox, program)
        self.cluster = Gateway(sandbox, *nodes)
        self.gateways = {node.number: Gateway(sandbox, node) for node in nodes}
        self.writers: list[TimedWriter] = []
        self.cluster.run(program, f"topic create orders --partitions {PARTITIONS}")
        Query(self.cluster, TOKEN).set_up(program)
        self.cluster.request(TOKEN, "sql", {"sql": "CREATE MATERIALIZED VIEW orders_view AS SELECT COUNT(*) AS n FROM orders"})
        self.worker = QueueWorker(self.cluster, TOKEN)
        self.worker.set_up(program)
        self.group = KafkaGroup(self.cluster, TOKEN)
        cleanup.callback(self.group.is_stopping.set)
        self.group.start(program)
        self.http = {number: self.start(HttpWriter(gateway, f"HTTP at {number}")) for number, gateway in self.gateways.items()}
        self.kafka = [self.start(KafkaWriter(gateway, f"Kafka from {number}")) for number, gateway in self.gateways.items()]

    def start(self, writer: TimedWriter) -> TimedWriter:
        self.cleanup.callback(writer.is_stopping.set)
        writer.start(self.program)
        self.writers.append(writer)
        return writer

    def run(self) -> None:
        self.wait_until_healthy(1)
        _, first, second = self.roles()
        self.cut("the link between the two followers", {(first, second), (second, first)}, {first, second})
        _, first, second = self.roles()
        self.cut("the link between the two followers, in one direction", {(first, second)}, {first, second})
        controller, first, _ = self.roles()
        self.cut("the link to the controller", {(first, controller), (controller, first)}, {first, controller})
        _, _, second = self.roles()
        self.cut("a follower is cut off", links_of(second), {second})
        controller, _, _ = self.roles()
        self.cut("the controller is cut off", links_of(controller), {controller})
        self.assert_each_order_counts_once()

    def roles(self) -> list[int]:
        """The controller, and then the other nodes."""
        controller = self.cluster.get("cluster")["controller"]
        return [controller, *sorted(NODES - {controller})]

    def cut(self, title: str, links: set[Link], candidates: set[int]) -> None:
        """One of `candidates` must go out of service."""
        print(f"{title}: {sorted(links)}", flush=True)
        with broken(links):
            started = time.monotonic()
            wait_for(lambda: self.out_of_service() in [{number} for number in candidates], True)
            (excluded,) = self.out_of_service()
            print(f"  node {excluded} is out of service after {time.monotonic() - started:.1f} s", flush=True)
            newcomer = self.start(KafkaWriter(self.gateways[excluded], f"new Kafka from {excluded} (no. {len(self.writers)})"))
            serving = sorted(NODES - {excluded})
            writers = [*(self.http[number] for number in serving), *self.kafka, newcomer]
            self.wait_for_work(serving, writers)
            newcomer.stop()
            for number in serving:
                self.wait_for_description(number, links, {excluded})
            wait_for(self.out_of_service, {excluded})
            assert all(gateway.passes("/readyz") for gateway in self.gateways.values())
            print("  pauses:", "; ".join(f"{writer.name}: {writer.pause_s(started):.1f} s" for writer in writers), flush=True)
        self.wait_until_healthy(excluded)

    def out_of_service(self) -> set[int]:
        return {number for number, gateway in self.gateways.items() if not gateway.passes("/readyz?in_service=true")}

    def wait_for_description(self, number: int, links: set[Link], dead: set[int]) -> None:
        gateway = self.gateways[number]
        wait_for(lambda: {node["id"] for node in gateway.get("cluster")["nodes"] if not node["alive"]}, dead)
        # A node knows its own links, and those of the nodes that it can call. A node that nobody can call looks like a stopped one.
        known = {(caller, callee) for caller, callee in links if (number, caller) not in links and not links_of(callee) <= links}
        wait_for(lambda: gateway.named_links(self.program), [known] * 3)

    def wait_for_work(self, serving: list[int], writers: list[TimedWriter]) -> None:
        """Waits for new orders in all partitions, and until each reader has them at each of these nodes."""
        goals = {writer: writer.progress() + STEP_ORDERS for writer in writers}
        wait_for(lambda: [writer.name for writer, goal in goals.items() if writer.progress() < goal], [])
        ids = {order["id"] for order in self.orders()}
        for number in serving:
            self.wait_for_readers(self.gateways[number], len(ids))
        wait_for(lambda: self.group.progress() > 0 and ids <= self.group.ids, True)

    def wait_for_readers(self, gateway: Gateway, count: int) -> None:
        queries = ["SELECT COUNT(*) AS n FROM orders", "SELECT SUM(n) AS n FROM orders_totals", "SELECT n FROM orders_view"]
        wait_for(lambda: [sql for sql in queries if gateway.count(sql) < count], [])
        self.wait_for_jobs(gateway, max(count, self.worker.accepted + 1))

    def wait_for_jobs(self, gateway: Gateway, count: int) -> None:
        self.worker.cluster = gateway
        deadline = time.monotonic() + TIMEOUT_S
        while self.worker.accepted < count:
            assert time.monotonic() < deadline, f"the worker has accepted {self.worker.accepted} of {count} jobs"
            self.worker.step()

    def wait_until_healthy(self, returned: int) -> None:
        """The readers use the node `returned`. Each node then leads a partition, so that the next failure has an effect."""
        wait_for(self.out_of_service, set())
        for number in NODES:
            self.wait_for_description(number, set(), set())
        self.cluster.run(self.program, f"cluster describe --wait {TIMEOUT_S // 2}")
        self.cluster.run(self.program, "cluster elect")
        wait_for(lambda: {partition["leader"] for partition in self.cluster.get("topics/orders")["partitions"]}, NODES)
        self.wait_for_work([returned], [*self.http.values(), *self.kafka])

    def orders(self) -> list[Json]:
        return [order for writer in self.writers for order in writer.acknowledged]

    def assert_each_order_counts_once(self) -> None:
        for writer in self.writers:
            writer.stop()
        orders = self.orders()
        assert_has_each_once(self.cluster, "orders", orders)
        self.wait_for_jobs(self.cluster, len(orders))
        assert_has_each_once(self.cluster, "orders-shipped", orders)
        self.group.check(orders)
        for sql in ("SELECT SUM(n) AS n FROM orders_totals", "SELECT n FROM orders_view"):
            wait_for(lambda sql=sql: self.cluster.count(sql), len(orders))
        for node in self.cluster.nodes:
            assert "panicked" not in node.process.log.read_text(), node.number
        print(f"each of {len(orders)} orders counts once")


def start_nodes(sandbox: Sandbox, program: str) -> list[Node]:
    (sandbox.folder / "admin-token").write_text(TOKEN)
    (sandbox.folder / "join-secret").write_text(secrets.token_hex(32))
    join = ",".join(f"{host(number)}:{PORT}" for number in sorted(NODES))
    nodes = [Node(Machine(sandbox, number), number) for number in sorted(NODES)]
    for node in nodes:
        node.address = f"{host(node.number)}:{PORT}"
        node.kafka_address = f"{host(node.number)}:9092"
        node.flags = [f"--join={join}", "--join-secret-file=join-secret", "--admin-token-file=admin-token"]
        node.launch(program)
    for node in nodes:
        node.process.read()
    assert all(Gateway(sandbox, node).get("cluster")["node"] == node.number for node in nodes), "the ids follow the order of --join"
    return nodes


def links_of(number: int) -> set[Link]:
    return {link for other in NODES - {number} for link in ((number, other), (other, number))}


if __name__ == "__main__":
    start_router()
    with tempfile.TemporaryDirectory(prefix="levada-links-") as folder, Sandbox(Path(folder)) as processes, ExitStack() as stack:
        Trial(processes, sys.argv[1], stack).run()
