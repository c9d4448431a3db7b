"""A member of the classic group `billing`. ../README.md describes the arguments."""

import sys
import time
from functools import partial

from confluent_kafka import Consumer, TopicPartition


def main(address: str, protocol: str, session_ms: str, instance: str | None = None) -> None:
    config = {
        "bootstrap.servers": address,
        "group.id": "billing",
        "group.instance.id": instance,
        "partition.assignment.strategy": protocol,
        "session.timeout.ms": session_ms,
        "heartbeat.interval.ms": 500,
        "auto.offset.reset": "earliest",
    }
    consumer = Consumer({name: value for name, value in config.items() if value is not None})
    on_assign, on_revoke, on_lost = (partial(report_all, event) for event in ("assigned", "revoked", "lost"))
    consumer.subscribe(["orders"], on_assign=on_assign, on_revoke=on_revoke, on_lost=on_lost)
    while True:
        record = consumer.poll(0.5)
        if record is not None and record.error() is None:
            report("read", record.partition())


def report_all(event: str, _: Consumer, partitions: list[TopicPartition]) -> None:
    for partition in partitions:
        report(event, partition.partition)


def report(event: str, partition: int) -> None:
    print(time.time_ns() // 1_000_000, event, partition, flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
