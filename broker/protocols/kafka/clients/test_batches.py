"""Which batches the broker accepts, and what a producer learns of the others."""

import pytest
from install import HERE, PYTHON, TARGET, client_command, java_command
from processes import orders

pytestmark = pytest.mark.other_clients
UNKNOWN_PRODUCER_ID = "59"


def test_lz4_frames_that_java_cannot_read_are_rejected(sandbox, broker):
    broker.create_orders(1)
    node = ["env", f"NODE_PATH={TARGET}/newest/node_modules", "node"]
    results = sandbox.run(*node, HERE / "node/lz4-frames.js", broker.address)
    assert results == ["INVALID_RECORD", "INVALID_RECORD", "ok"]
    assert consume(sandbox, broker, 1) == ["independent 1"]


def test_the_highest_levels_of_zstd_are_stored_and_read(sandbox, broker):
    broker.create_orders(1)
    for level in (20, 22):
        settings = ["compression.type=zstd", f"compression.zstd.level={level}"]
        assert send(sandbox, broker, orders(0, 1), *settings) == ["ok"]
    assert broker.lines() == consume(sandbox, broker, 2) == orders(0, 1) * 2


def test_each_invalid_record_of_a_batch_gets_its_own_error(sandbox, broker):
    broker.http("topics", {"name": "orders", "config": {"cleanup.policy": "compact"}})
    results = send(sandbox, broker, ["- 1", "a 2", "- 3", "b 4"])
    assert results == ["InvalidRecordException", "KafkaException"] * 2
    assert broker.lines() == []


def test_a_kafka_client_cannot_fence_an_http_producer(sandbox, broker):
    broker.create_orders(1)
    producer_id = broker.http("producers", {"transactional_id": None})["producer_id"]
    python = ["env", f"PYTHONPATH={TARGET}/old/python", PYTHON["old"]]
    program = [*python, HERE / "python/produce_as.py", broker.address, producer_id]
    assert sandbox.run(*program, 32767) == [UNKNOWN_PRODUCER_ID]
    assert sandbox.run(*program, 0) == ["0"]


def send(sandbox, broker, lines, *settings):
    program = java_command("OneBatch", "newest")
    return sandbox.run(*program, broker.address, *settings, lines=lines)


def consume(sandbox, broker, count):
    program = client_command("java", "newest")
    return sandbox.run(*program, broker.address, "consume", count, "classic", 30_000)
