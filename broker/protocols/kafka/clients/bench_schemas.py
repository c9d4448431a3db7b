#!/usr/bin/env python3
"""Measures Avro and Protobuf against the same records as plain JSON, and prints a table for broker/docs/internals/measurements.md. Linux only."""

import argparse
import base64
import json
import random
import sys
import tempfile
from collections import defaultdict
from collections.abc import Mapping
from pathlib import Path

from bench_streams import build_module
from bench_table import print_head, print_ratio
from install import TARGET, install_python
from processes import Levada, Sandbox, cpu_seconds

# Of a request, a response and a batch.
RECORDS_AT_ONCE = 1000
FIELDS = {"id": "string", "customer": "string", "shop": "string", "city": "string", "time": "long", "amount": "long", "paid": "boolean"}
PROTOBUF_TYPES = {"string": "string", "long": "int64", "boolean": "bool"}
JSON_TYPES = {"string": "string", "long": "integer", "boolean": "boolean"}
PROTOBUF_FIELDS = "".join(f"{PROTOBUF_TYPES[kind]} {name} = {number};" for number, (name, kind) in enumerate(FIELDS.items(), 1))
SCHEMAS = {
    "AVRO": json.dumps({"type": "record", "name": "Order", "fields": [{"name": name, "type": kind} for name, kind in FIELDS.items()]}),
    "PROTOBUF": f'syntax = "proto3"; message Order {{ {PROTOBUF_FIELDS} }}',
}
# The module checks what a schema of the registry checks: all fields, with their types.
RULES = {"type": "object", "required": list(FIELDS), "properties": {name: {"type": JSON_TYPES[kind]} for name, kind in FIELDS.items()}}
VALIDATOR = {"validator": "module:schema-validator", "validator.config": {"schema": RULES}}
BASELINE = "JSON"


class Bench:
    """One broker. Each load checks its result, and has a topic that lasts for one round."""

    def __init__(self, sandbox: Sandbox, program: Path, records: int) -> None:
        self.sandbox, self.levada = sandbox, Levada(sandbox, program)
        self.orders = new_orders(records)
        sandbox.run(program, "module", "push", "schema-validator", build_module("schema-validator"), "--activate", "--url", self.levada.url)

    def run_round(self, kind: str, number: int) -> dict[str, float]:
        """Returns the broker's CPU seconds for each load."""
        topic, checked = f"{kind}_{number}".lower(), f"checked_{kind}_{number}".lower()
        self.create(topic, kind, {} if kind == BASELINE else {"schema.required": "value"})
        self.create(checked, kind, VALIDATOR if kind == BASELINE else {"schema.required": "value"})
        seconds = {"produce over HTTP, with encoding": self.produce(topic)}
        seconds["read over HTTP"], values = self.read(topic)
        seconds["SQL with `WHERE`"] = self.query(topic)
        seconds["Kafka produce with `schema.required`, against a validator module"] = self.produce_with_kafka(checked, values)
        for name in topic, checked:
            self.levada.request(f"v1/topics/{name}", method="DELETE")
        return seconds

    def create(self, topic: str, kind: str, config: Mapping[str, object]) -> None:
        if kind in SCHEMAS:
            self.levada.request(f"subjects/{topic}-value/versions", {"schemaType": kind, "schema": SCHEMAS[kind]})
        self.levada.request("v1/topics", {"name": topic, "partitions": 1, "config": {"durability": "page-cache", **config}})

    def produce(self, topic: str) -> float:
        start = self.clock()
        for at in range(0, len(self.orders), RECORDS_AT_ONCE):
            records = [{"value": order} for order in self.orders[at : at + RECORDS_AT_ONCE]]
            self.levada.request(f"v1/topics/{topic}/records", {"records": records})
        return self.clock() - start

    def read(self, topic: str) -> tuple[float, list[bytes]]:
        """Also returns the stored values."""
        path = f"v1/topics/{topic}/partitions/0/records?max_records={RECORDS_AT_ONCE}&max_bytes={4 << 20}"
        start = self.clock()
        pages = [self.levada.request(f"{path}&offset={at}") for at in range(0, len(self.orders), RECORDS_AT_ONCE)]
        seconds = self.clock() - start
        records = [record for page in pages for record in json.loads(page)["records"]]
        assert [record["value"] for record in records] == self.orders, topic
        return seconds, [stored_value(record) for record in records]

    def query(self, topic: str) -> float:
        """Few rows pass, so that the time is that of reading the records, and not that of the response."""
        start = self.clock()
        response = self.levada.request("v1/sql", {"sql": f"SELECT id, customer, amount FROM {topic} WHERE amount > 891"})
        seconds = self.clock() - start
        found = [line["row"]["id"] for line in map(json.loads, response.splitlines()) if line["type"] == "row"]
        assert found == [order["id"] for order in self.orders if int(order["amount"]) > 891], topic
        return seconds

    def produce_with_kafka(self, topic: str, values: list[bytes]) -> float:
        from confluent_kafka import Producer

        producer = Producer({"bootstrap.servers": self.levada.address, "linger.ms": 60_000, "batch.num.messages": RECORDS_AT_ONCE})
        producer.list_topics(topic)
        start = self.clock()
        for at in range(0, len(values), RECORDS_AT_ONCE):
            for value in values[at : at + RECORDS_AT_ONCE]:
                producer.produce(topic, value, partition=0)
            producer.flush()
        seconds = self.clock() - start
        assert self.levada.http(f"topics/{topic}")["partitions"][0]["high_watermark"] == len(values), topic
        return seconds

    def clock(self) -> float:
        return float(cpu_seconds(self.levada.process.child.pid))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("levada", type=Path, help="the program, built with the profile dist")
    parser.add_argument("--records", type=int, default=200_000, help="records of one load")
    parser.add_argument("--turns", type=int, default=5, help="rounds of each format after its warm-up")
    options = parser.parse_args()
    install_python("newest")
    sys.path.append(str(TARGET / "newest/python"))
    rounds: dict[str, dict[str, list[float]]] = defaultdict(lambda: defaultdict(list))
    with tempfile.TemporaryDirectory(dir=TARGET) as folder, Sandbox(Path(folder)) as sandbox:
        bench = Bench(sandbox, options.levada.resolve(), options.records)
        for number in range(options.turns + 1):
            for kind in BASELINE, *SCHEMAS:
                for load, seconds in bench.run_round(kind, number).items():
                    rounds[load][kind].append(options.records / seconds)
    print_head()
    for load, rates in rounds.items():
        for kind in SCHEMAS:
            # The first round is the warm-up.
            print_ratio(f"{kind.title()}: {load}", rates[kind][1:], BASELINE, rates[BASELINE][1:], "{:.0f}/s")


def new_orders(count: int) -> list[dict[str, str | int]]:
    """Each has 130 bytes as JSON."""
    pick = random.Random(count).randrange
    return [
        {
            "id": f"order-{number:08}",
            "customer": f"client-{pick(10_000):05}",
            "shop": f"shop-{pick(100):02}",
            "city": "Portimao",
            "time": 1_800_000_000_000 + number,
            "amount": pick(100, 900),
            "paid": True,
        }
        for number in range(count)
    ]


def stored_value(record: Mapping[str, str]) -> bytes:
    if "value_base64" in record:
        return base64.b64decode(record["value_base64"])
    return json.dumps(record["value"], separators=(",", ":")).encode()


if __name__ == "__main__":
    main()
