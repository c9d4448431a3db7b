"""Producers, consumers, transactions and Streams. The HTTP interface checks what they have done."""

import json
import re
import time

import pytest

from install import client_command, java_command
from processes import orders, run_steps, wait_for

CLIENTS = ["confluent-kafka", "kafka-python", "aiokafka", "kafkajs", "franz-go", "java"]
# The old librdkafka and franz-go have no KIP-848.
KIP_848 = [("confluent-kafka", "newest"), ("franz-go", "newest"), ("java", "newest"), ("java", "old")]
ENDLESS = 1_000_000


@pytest.mark.parametrize("client", CLIENTS)
def test_records_cross_both_interfaces_and_a_group_continues_after_a_crash(sandbox, broker, client, release):
    program = client_command(client, release)
    broker.create_orders(3)
    sandbox.run(*program, broker.address, "produce", lines=orders(0, 30))
    assert sorted(broker.lines()) == sorted(orders(0, 30))
    assert [record["headers"] for record in broker.records()] == [[["source", "shop"]]] * 30

    assert sorted(sandbox.run(*program, broker.address, "consume", 30, "classic", 30_000)) == sorted(orders(0, 30))
    assert broker.committed() == 30

    broker.kill_and_restart()
    broker.produce(orders(30, 40), partition=1)
    assert sandbox.run(*program, broker.address, "consume", 10, "classic", 30_000) == orders(30, 40)
    assert broker.committed() == 40


@pytest.mark.parametrize("client", CLIENTS)
def test_a_member_takes_the_partition_of_a_killed_member(sandbox, broker, client, release):
    broker.create_orders(2)
    command = [*client_command(client, release), broker.address, "consume", ENDLESS, "classic", 10_000]
    survivor, victim = sandbox.start(*command), sandbox.start(*command)
    produce_until_all_read(broker, [survivor, victim])
    victim.kill()
    assert_reads_both_partitions(broker, survivor)


@pytest.mark.parametrize("client, release", KIP_848)
def test_a_kip_848_member_gives_a_partition_to_another_and_takes_it_back(sandbox, broker, client, release):
    broker.create_orders(2)
    command = [*client_command(client, release), broker.address, "consume"]
    first = sandbox.start(*command, ENDLESS, "consumer", 45_000)
    produce_until_all_read(broker, [first])
    # Only with KIP-848 does the broker know the assignment.
    assert [len(member["assignment"]) for member in broker.http("groups/billing")["members"]] == [2]
    second = sandbox.start(*command, 1, "consumer", 45_000)
    produce_until_all_read(broker, [second])
    second.finish()
    assert_reads_both_partitions(broker, first)
    wait_for(broker.committed, len(broker.records()))


def test_confluent_kafka_sends_an_invalid_record_to_the_dead_letters(sandbox, broker, release):
    broker.create_orders(1)
    broker.produce(["a 1", "b {broken", "c 3"])
    assert sandbox.run(*client_command("confluent-kafka", release), broker.address, "consume", 3, "classic", 45_000) == ["a 1", "c 3"]
    assert broker.lines("orders.dlq") == ["b {broken"]
    assert broker.records("orders.dlq")[0]["headers"] == [["error", "JSONDecodeError"]]
    assert broker.committed() == 3


@pytest.mark.parametrize("client", ["java", "confluent-kafka", "kafkajs"])
def test_transactions_commit_abort_time_out_and_are_fenced(sandbox, broker, client, release):
    broker.create_orders(1)
    broker.produce(["input 1", "input 2", "input 3"])
    command = [*client_command(client, release), broker.address]
    first = sandbox.start(*command, "transact")
    run_steps(first, "init 600000")
    for number in (1, 2, 3):
        run_steps(first, "begin", f"send committed {number}", f"offset {number}", "commit")
    run_steps(first, "begin", "send aborted 1", "offset 1", "abort")

    run_steps(first, "init 20000", "begin", "send late 1")
    # This record becomes visible when the open transaction before it has timed out.
    broker.produce(["plain 1"])
    wait_for(lambda: "plain 1" in broker.lines(), True)
    assert_is_fenced(first)

    second = sandbox.start(*command, "transact")
    run_steps(second, "init 600000", "begin", "send fenced 1")
    run_steps(sandbox.start(*command, "transact"), "init 600000", "begin", "send committed 4", "commit")
    assert_is_fenced(second)

    visible = ["committed 1", "committed 2", "committed 3", "plain 1", "committed 4"]
    wait_for(lambda: broker.lines()[3:], visible)
    assert [line for line in broker.lines(isolation="read_uncommitted")[3:] if line not in visible] == ["aborted 1", "late 1", "fenced 1"]
    assert broker.committed() == 3
    assert sandbox.run(*command, "consume", len(visible), "classic", 30_000) == visible


@pytest.mark.other_clients
@pytest.mark.parametrize("guarantee", ["at_least_once", "exactly_once_v2"])
def test_streams_counts_windows_and_restores_them_from_the_changelog(sandbox, broker, guarantee, release):
    broker.create_orders(2)
    broker.http("topics", {"name": "counts"})
    early = (int(time.time()) // 60 - 2) * 60_000
    late = early + 60_000
    broker.produce(["a tea", "b rice", "c tea"], timestamp=early + 5, partition=0)
    # Each run has an empty state directory.
    for run in (1, 2):
        broker.produce(["d tea"], timestamp=late + 5, partition=1)
        streams = sandbox.start(*java_command("WindowedCount", release), broker.address, guarantee, f"state-{run}")
        counts = {f"rice@{early}": "1", f"tea@{early}": "2", f"tea@{late}": str(run)}
        wait_for(lambda: dict(map(str.split, broker.lines("counts"))), counts)
        wait_for(lambda: streams.ask("query"), f"{{rice@{early}=1, tea@{early}=2, tea@{late}={run}}}")
        streams.finish()
        assert broker.committed("counter") == 3 + run


def test_a_windowed_processor_counts_keys_that_librdkafka_has_partitioned(sandbox, broker):
    broker.create_orders(3)
    broker.http("topics", {"name": "counts"})
    # One window has all records, whenever the test runs.
    window = {"tumbling": {"size_ms": 10**13}}
    document = {"sources": [{"topic": "orders"}], "window": window, "aggregate": {"count": {}}, "sink": {"topic": "counts", "key": "group"}}
    sandbox.run(broker.program, "processor", "put", "counts", "-", "--url", broker.url, lines=[json.dumps(document)])
    sandbox.run(*client_command("confluent-kafka", "newest"), broker.address, "produce", lines=orders(0, 10) * 3)
    wait_for_counts(broker, 3)

    # The broker uses murmur2 and librdkafka CRC-32, so some keys are then in two partitions.
    broker.produce(orders(0, 10))
    assert len({(record["key"], record["partition"]) for record in broker.records()}) > 10
    wait_for_counts(broker, 4)


def wait_for_counts(broker, last):
    """Each of ten keys has one row for each count up to `last`."""
    expected = [(f"user-{number}", count + 1) for number in range(10) for count in range(last)]
    wait_for(lambda: sorted((row["key"], json.loads(row["value_text"])["value"]) for row in broker.records("counts")), expected)


def produce_until_all_read(broker, members):
    wait_for(lambda: produce_to_both_partitions(broker, "early") and all(member.lines.qsize() for member in members), True)
    for member in members:
        assert member.read().startswith("early")


def assert_reads_both_partitions(broker, member):
    missing = produce_to_both_partitions(broker, "last")
    while missing:
        missing.discard(member.read())


def produce_to_both_partitions(broker, key):
    for partition in (0, 1):
        broker.produce([f"{key} {partition}"], partition=partition)
    return {f"{key} 0", f"{key} 1"}


def assert_is_fenced(producer):
    results = [producer.ask("send rejected 1"), producer.ask("commit")]
    assert all(result.startswith("error") for result in results), results
    assert re.search("fenced|epoch|abortable", " ".join(results), re.IGNORECASE), results
    producer.kill()
