"""Applications continue after a long pause and after the restart of a member."""

import pytest
from install import java_command
from processes import wait_for

pytestmark = pytest.mark.other_clients


def test_streams_continues_after_its_transaction_times_out(sandbox, broker):
    broker.create_orders(1)
    broker.http("topics", {"name": "copies"})
    program = java_command("PausingCopy", "newest")
    streams = sandbox.start(*program, broker.address, "state")

    def copies(isolation="read_committed"):
        assert streams.child.poll() is None, "Streams has stopped"
        return broker.lines("copies", isolation)

    # After its pause, the first one meets the time-out in a send, the second in a commit.
    for line, expected in [
        ("a twice", ["a twice"] * 2),
        ("b once", ["a twice", "a twice", "b once"]),
    ]:
        broker.produce([line])
        wait_for(lambda: copies("read_uncommitted")[-1:], [line])
        wait_for(lambda: broker.http("transactions")["transactions"], [])
        streams.write("continue")
        wait_for(copies, expected)


def test_a_restarted_static_leader_assigns_new_partitions_of_others(sandbox, broker):
    program = [*java_command("StaticMember", "newest"), broker.address]
    for topic in ("orders", "refunds"):
        broker.http("topics", {"name": topic})
        produce(broker, topic, 0, "first")
    leader = sandbox.start(*program, "orders")
    assert leader.read() == "first"
    follower = sandbox.start(*program, "refunds")
    assert follower.read() == "first"

    leader.kill()
    produce(broker, "orders", 0, "second")
    leader = sandbox.start(*program, "orders")
    wait_for(leader.read, "second")
    grow = f"topic alter refunds --partitions 2 --url {broker.url}"
    sandbox.run(broker.program, *grow.split())
    produce(broker, "refunds", 1, "new")
    wait_for(follower.read, "new")


def produce(broker, topic, partition, text):
    record = {"partition": partition, "value_text": text}
    broker.http(f"topics/{topic}/records", {"records": [record]})
