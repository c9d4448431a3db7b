"""Sends a record to `orders` with a producer id and epoch, and prints the error code."""

import sys

from kafka import KafkaClient
from kafka.protocol.produce import ProduceRequest
from kafka.record.default_records import DefaultRecordBatchBuilder

NODE = 1


def main(address: str, producer_id: int, epoch: int) -> None:
    batch = DefaultRecordBatchBuilder(2, 0, False, producer_id, epoch, 0, 1024)
    batch.append(0, None, b"a", b"1", [])
    topics = [("orders", [(0, bytes(batch.build()))])]
    client = KafkaClient(bootstrap_servers=address)
    while not client.ready(NODE):
        client.poll(timeout_ms=100)
    sent = client.send(NODE, ProduceRequest[3](None, -1, 60_000, topics))
    client.poll(future=sent)
    [(_topic, [(_partition, error_code, *_)])] = sent.value.topics
    print(error_code)
    client.close()


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]), int(sys.argv[3]))
