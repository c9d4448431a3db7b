"""Kafka's command-line tools, and kcat. Some of them end with 0 after an error, so the tests check what they print."""

import json
import re

import pytest

from install import client_command, java_command
from processes import TIMEOUT_S, orders, wait_for

pytestmark = pytest.mark.other_clients


@pytest.fixture
def tool(sandbox, broker, release):
    """Runs a command line. In the result, one space separates the columns."""

    def run(line):
        name, *arguments = line.split()
        if name == "kafka-consumer-groups":
            # The old default of five seconds is too short for a busy machine.
            arguments += ["--timeout", 120_000]
        lines = sandbox.run(*java_command(name, release), "--bootstrap-server", broker.address, *arguments)
        return "\n".join(" ".join(line.split()) for line in lines)

    return run


def test_topics_and_configs_change_a_topic(broker, tool):
    tool("kafka-topics --create --topic orders --partitions 2 --config cleanup.policy=compact")
    tool("kafka-topics --alter --topic orders --partitions 3")
    tool("kafka-configs --alter --entity-type topics --entity-name orders --add-config retention.ms=3600000")
    assert broker.http("topics/orders")["config"]["retention.ms"] == 3_600_000
    described = tool("kafka-topics --describe")
    assert re.search(r"Topic: orders .*PartitionCount: 3 ReplicationFactor: 1 .*cleanup.policy=compact", described)
    assert re.search(r"Partition: 2 Leader: (\d+) Replicas: \1 Isr: \1", described)
    assert "retention.ms=3600000" in tool("kafka-configs --describe --entity-type topics --entity-name orders")
    tool("kafka-topics --delete --topic orders")
    assert "orders" not in [topic["name"] for topic in broker.http("topics")["topics"]]


def test_log_dirs_shows_the_bytes_of_the_producer_perf_test(sandbox, broker, tool, release):
    broker.create_orders(1)
    options = f"--topic orders --num-records 500 --record-size 1024 --throughput -1 --producer-props bootstrap.servers={broker.address}"
    assert sandbox.run(*java_command("kafka-producer-perf-test", release), *options.split())[-1].startswith("500 records sent")
    assert [len(record["value_text"]) for record in broker.records()] == [1024] * 500
    described = json.loads(tool("kafka-log-dirs --describe --topic-list orders").splitlines()[-1])
    [partition] = described["brokers"][0]["logDirs"][0]["partitions"]
    assert partition["partition"] == "orders-0"
    assert 500 * 1024 < partition["size"] < 600 * 1024


def test_consumer_groups_shows_and_resets_the_offsets_of_the_console_consumer(broker, tool):
    broker.create_orders(1)
    broker.produce(orders(0, 10))
    printed = tool("kafka-console-consumer --topic orders --from-beginning --group billing --max-messages 7")
    assert printed.splitlines()[-7:] == [line.split()[1] for line in orders(0, 7)]
    wait_for(lambda: broker.http("groups/billing")["state"], "empty")
    assert "billing orders 0 7 10 3 - - -" in tool("kafka-consumer-groups --describe --group billing")
    tool("kafka-consumer-groups --reset-offsets --group billing --topic orders --to-offset 2 --execute")
    assert broker.committed() == 2


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_consumer_groups_shows_the_owner_of_a_partition(sandbox, broker, tool, protocol):
    broker.create_orders(1)
    broker.produce(orders(0, 1))
    sandbox.start(*client_command("confluent-kafka", "newest"), broker.address, "consume", 2, protocol, 45_000).read()
    wait_for(broker.committed, 1)
    assert re.search(r"billing orders 0 1 1 0 \S+ /?127.0.0.1 rdkafka", tool("kafka-consumer-groups --describe --group billing"))


def test_transactions_shows_an_open_transaction(sandbox, broker, tool):
    broker.create_orders(1)
    producer = sandbox.start(*client_command("confluent-kafka", "newest"), broker.address, "transact")
    assert [producer.ask(step) for step in ("init 900000", "begin", "send a 1")] == ["ok"] * 3
    producer_id = re.search(r"shop \d+ (\d+) Ongoing", tool("kafka-transactions list"))[1]
    assert re.search(rf"shop {producer_id} \d+ Ongoing 900000 .* orders-0", tool("kafka-transactions describe --transactional-id shop"))
    assert re.search(rf"^{producer_id} .* 0$", tool("kafka-transactions describe-producers --topic orders --partition 0"), re.MULTILINE)


def test_kcat_lists_produces_and_consumes(sandbox, broker):
    broker.create_orders(3)
    kcat = ["kcat", "-b", broker.address, "-m", TIMEOUT_S]
    listed = json.loads("".join(sandbox.run(*kcat, "-L", "-J")))
    assert listed["brokers"] == [{"id": 1, "name": broker.address}]
    assert {topic["topic"]: [partition["leader"] for partition in topic["partitions"]] for topic in listed["topics"]} == {"orders": [1] * 3}
    sandbox.run(*kcat, "-P", "-t", "orders", "-K", " ", lines=orders(0, 30))
    assert sorted(broker.lines()) == sorted(orders(0, 30))
    assert sorted(sandbox.run(*kcat, "-C", "-t", "orders", "-K", " ", "-e")) == sorted(orders(0, 30))
