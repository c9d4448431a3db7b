"""Three nodes. Clients know only the first at their start, and a node that they use is killed."""

import re

import pytest

from install import client_command, java_command, worker_command
from processes import TIMEOUT_S, Levada, orders, run_steps, wait_for


@pytest.fixture
def nodes(sandbox, broker):
    """In the order of their ids. Each leads a partition of `orders`."""
    second, third = (Levada(sandbox, broker.program, "--data-dir", folder, "--join", broker.url.removeprefix("http://")) for folder in "bc")
    wait_for(lambda: [node["voter"] for node in second.http("cluster")["nodes"]], [True] * 3)
    create = "--create --topic orders --replica-assignment 1:2:3,2:3:1,3:1:2"
    sandbox.run(*java_command("kafka-topics", "newest"), "--bootstrap-server", third.address, *create.split())
    return [broker, second, third]


@pytest.mark.parametrize("client", ["java", "confluent-kafka"])
def test_a_producer_and_a_group_continue_when_their_node_is_killed(sandbox, broker, nodes, client):
    _, second, third = nodes
    program = [*client_command(client, "newest"), broker.address]
    producer, consumer = sandbox.start(*program, "produce"), sandbox.start(*program, "consume", 1_000_000, "classic", 30_000)
    producer.write(*orders(0, 50))
    unread = set(orders(0, 150)) - {consumer.read()}

    producer.write(*orders(50, 100))
    broker.process.kill()
    producer.write(*orders(100, 150))
    producer.finish()
    while unread:
        unread.discard(consumer.read())
    for node in (second, third):
        wait_for(lambda: sorted(node.lines()), sorted(orders(0, 150)))
    wait_for(lambda: [sorted(partition["isr"]) for partition in second.http("topics/orders")["partitions"]], [[2, 3]] * 3)


@pytest.mark.parametrize("client", ["java", "confluent-kafka"])
def test_an_open_transaction_commits_after_its_coordinator_is_killed(sandbox, broker, nodes, client):
    program, sends = client_command(client, "newest"), [f"send {line}" for line in orders(0, 30)]
    broker.produce(["input 1", "input 2"], partition=0)
    producer = sandbox.start(*program, broker.address, "transact")
    run_steps(producer, "init 900000", "begin", "send aborted 1", "abort", "begin", *sends[:15], "offset 2")
    describe = f"--bootstrap-server {broker.address} describe --transactional-id shop"
    coordinator = int(sandbox.run(*java_command("kafka-transactions", "newest"), *describe.split())[1].split()[0])
    sandbox.run(broker.program, "cluster", "describe", "--wait", TIMEOUT_S, "--url", broker.url)

    nodes.pop(coordinator - 1).process.kill()
    run_steps(producer, *sends[15:])
    wait_for(nodes[0].lines, ["input 1", "input 2"])
    run_steps(producer, "commit")
    # Another producer: librdkafka 2.16 would wait for the dead node, if it remembers it as the coordinator of the group.
    producer.kill()
    run_steps(sandbox.start(*program, nodes[0].address, "transact"), "init 900000", "begin", "send aborted 2", "offset 1", "abort")
    for node in nodes:
        wait_for(lambda: sorted(node.lines()), sorted(["input 1", "input 2", *orders(0, 30)]))
        wait_for(node.committed, 2)
    assert sorted(sandbox.run(*program, nodes[0].address, "consume", 30, "classic", 30_000)) == sorted(orders(0, 30))


@pytest.mark.parametrize("client", ["java", "franz-go", "confluent-kafka"])
def test_a_worker_continues_when_the_coordinator_of_its_queue_is_killed(sandbox, broker, nodes, client):
    # The locks of a session on the killed node expire only by their time.
    config = {"share.record.lock.duration.ms": 3_000, "share.delivery.count.limit": 1_000}
    broker.request("v1/queues/jobs", {"topic": "orders", "config": config}, "PUT")
    worker = sandbox.start(*worker_command(client), broker.address, "explicit", 1_000_000)
    broker.produce(orders(0, 50))
    wait_for(lambda: broker.http("queues/jobs")["lag"], 0)
    describe = f"--bootstrap-server {broker.address} --timeout 120000 --describe --group jobs --state"
    state = "".join(sandbox.run(*java_command("kafka-share-groups", "newest"), *describe.split()))
    coordinator = int(re.search(r"\((\d)\) +Stable +1", state)[1])
    sandbox.run(broker.program, "cluster", "describe", "--wait", TIMEOUT_S, "--url", broker.url)

    broker.produce(orders(50, 100))
    nodes.pop(coordinator - 1).process.kill()
    sandbox.run(*client_command("confluent-kafka", "newest"), nodes[0].address, "produce", lines=orders(100, 150))
    unread = {line.split()[0] for line in orders(0, 150)}
    while unread:
        unread.discard(worker.read().split()[0])
    wait_for(lambda: [nodes[0].http("queues/jobs")[field] for field in ("lag", "dead_letters", "members")], [0, 0, 1])
