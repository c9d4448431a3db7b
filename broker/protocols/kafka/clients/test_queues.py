"""Share groups: workers of each library and Kafka's tools, on the same queue as workers over HTTP."""

import re

import pytest
from install import java_command, worker_command
from processes import wait_for

CLIENTS = ["java", "franz-go", "franz-go-1.21", "confluent-kafka"]
# Longer than a test, so that no lock expires by its time.
LOCK_MS = 3_600_000


@pytest.fixture
def tool(sandbox, broker):
    """Runs a command line. In the result, one space separates the columns."""

    def run(line):
        name, *arguments = line.split()
        lines = sandbox.run(*java_command(name, "newest"), "--bootstrap-server", broker.address, *arguments)
        return "\n".join(" ".join(line.split()) for line in lines)

    return run


def create_queue(broker, partitions):
    broker.create_orders(partitions)
    config = {"share.record.lock.duration.ms": LOCK_MS, "retry.backoff.ms": 0}
    broker.request("v1/queues/jobs", {"topic": "orders", "config": config}, "PUT")


def receive(broker, count):
    return broker.http("queues/jobs/receive", {"max_records": count, "wait_ms": 60_000})["records"]


@pytest.mark.parametrize("client", CLIENTS)
def test_a_worker_accepts_releases_rejects_and_renews_beside_a_worker_over_http(sandbox, broker, client):
    create_queue(broker, 2)
    broker.produce(["first http", "second http"], partition=0)
    first, second = receive(broker, 2)
    broker.http("queues/jobs/acknowledge", {"release": [second["receipt"]]})
    broker.produce(["a accept", "b release", "c reject", "d renew", "e accept"], partition=1)

    deliveries = sandbox.run(*worker_command(client), broker.address, "explicit", 7)
    assert sorted(deliveries) == ["a 1", "b 1", "b 2", "c 1", "d 1", "e 1", "second 2"]
    wait_for(lambda: broker.http("queues/jobs")["lag"], 1)
    assert broker.lines("orders.dead-letter") == ["c reject"]
    assert broker.http("queues/jobs/acknowledge", {"accept": [first["receipt"]]})["refused"] == []
    assert broker.http("queues/jobs")["lag"] == 0


@pytest.mark.parametrize("client", CLIENTS)
def test_a_poll_accepts_the_records_before_it_and_a_killed_worker_loses_its_locks(sandbox, broker, client):
    create_queue(broker, 1)
    broker.produce(f"{number} accept" for number in range(600))
    worker = sandbox.start(*worker_command(client), broker.address, "implicit", 601)
    assert [worker.read() for _ in range(600)] == [f"{number} 1" for number in range(600)]
    wait_for(lambda: broker.http("queues/jobs")["lag"], 0)

    broker.produce(["last hang"])
    assert worker.read() == "last 1"
    worker.kill()
    assert [(record["key"], record["delivery_count"]) for record in receive(broker, 10)] == [("last", 2)]


@pytest.mark.other_clients
def test_the_tools_configure_read_describe_reset_and_delete_a_share_group(broker, tool):
    broker.create_orders(1)
    broker.produce(f"{number} job-{number}" for number in range(5))
    tool("kafka-configs --alter --group jobs --add-config share.auto.offset.reset=earliest,retry.backoff.ms=250")
    assert "retry.backoff.ms=250 " in tool("kafka-configs --describe --group jobs")
    printed = tool("kafka-console-share-consumer --topic orders --group jobs --max-messages 5")
    assert printed.splitlines()[-5:] == [f"job-{number}" for number in range(5)]
    wait_for(lambda: [broker.http("queues/jobs")[field] for field in ("lag", "members")], [0, 0])
    assert broker.http("queues/jobs")["config"]["retry.backoff.ms"] == 250

    share_groups = "kafka-share-groups --timeout 120000 --group jobs"
    assert "jobs Share share" in tool("kafka-groups --list")
    tool(f"{share_groups} --reset-offsets --topic orders --to-earliest --execute")
    assert re.search(r"jobs orders 0 0 5$", tool(f"{share_groups} --describe"))
    assert "orders Successful" in tool(f"{share_groups} --delete-offsets --topic orders")
    assert "successful" in tool(f"{share_groups} --delete")
    assert broker.http("queues")["queues"] == []
