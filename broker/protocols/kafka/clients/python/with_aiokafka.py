"""The programs for aiokafka. ../README.md describes the commands."""

import asyncio
import sys

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer

address, command, *arguments = sys.argv[1:]


async def produce():
    async with AIOKafkaProducer(bootstrap_servers=address, enable_idempotence=True) as producer:
        for key, value in map(bytes.split, sys.stdin.buffer):
            await producer.send_and_wait("orders", key=key, value=value, headers=[("source", b"shop")])


async def consume(count, _protocol, session_ms):
    async with AIOKafkaConsumer(
        "orders", bootstrap_servers=address, group_id="billing", auto_offset_reset="earliest", session_timeout_ms=int(session_ms)
    ) as consumer:
        for _ in range(int(count)):
            message = await consumer.getone()
            print(message.key.decode(), message.value.decode(), flush=True)


asyncio.run({"produce": produce, "consume": consume}[command](*arguments))
