"""Three nodes. A producer and a group know only one of them at their start, and that one is killed."""

import pytest

from install import client_command, java_command
from processes import Levada, orders, wait_for


@pytest.mark.parametrize("client", ["java", "confluent-kafka"])
def test_a_producer_and_a_group_continue_when_their_node_is_killed(sandbox, broker, client):
    second, third = (Levada(sandbox, broker.program, "--data-dir", folder, "--join", broker.url.removeprefix("http://")) for folder in "bc")
    wait_for(lambda: [node["voter"] for node in second.http("cluster")["nodes"]], [True] * 3)
    create = "--create --topic orders --replica-assignment 1:2:3,2:3:1,3:1:2"
    sandbox.run(*java_command("kafka-topics", "newest"), "--bootstrap-server", third.address, *create.split())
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
