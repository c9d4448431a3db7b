"""The programs for kafka-python, with auto commit. ../README.md describes the commands."""

import sys
from itertools import islice

from kafka import KafkaConsumer, KafkaProducer

address, command, *arguments = sys.argv[1:]
# Release 2 gives up after two seconds without the broker's versions, which is too short for a busy machine.
CONFIG = {"bootstrap_servers": address}
if "api_version_auto_timeout_ms" in KafkaProducer.DEFAULT_CONFIG:
    CONFIG["api_version_auto_timeout_ms"] = 60_000


def produce():
    producer = KafkaProducer(**CONFIG, acks="all", compression_type="gzip")
    records = map(bytes.split, sys.stdin.buffer)
    for future in [producer.send("orders", key=key, value=value, headers=[("source", b"shop")]) for key, value in records]:
        future.get()
    producer.close()


def consume(count, _protocol, session_ms):
    consumer = KafkaConsumer(
        "orders", **CONFIG, group_id="billing", auto_offset_reset="earliest", enable_auto_commit=True, session_timeout_ms=int(session_ms)
    )
    for message in islice(consumer, int(count)):
        print(message.key.decode(), message.value.decode(), flush=True)
    consumer.close()


{"produce": produce, "consume": consume}[command](*arguments)
