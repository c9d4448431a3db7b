"""What operators do with the newest tools, and the options of `levada serve`."""

import json
import socket
from contextlib import ExitStack

import pytest
from install import HERE, PYTHON, TARGET, client_command, java_command
from processes import TIMEOUT_S, Levada, orders, run_steps, wait_for

LIBRDKAFKA = client_command("confluent-kafka", "newest")


@pytest.mark.other_clients
def test_delete_records_does_not_empty_a_compacted_topic(sandbox, broker):
    broker.http("topics", {"name": "orders", "config": {"cleanup.policy": "compact"}})
    broker.produce(orders(0, 3))
    write_partition(sandbox, offset=-1)
    line = "kafka-delete-records --offset-json-file partitions.json"
    assert "PolicyViolationException" in tool(sandbox, broker, line)
    assert broker.lines() == orders(0, 3)


@pytest.mark.other_clients
def test_reassign_partitions_verifies_and_cancels(sandbox, broker):
    broker.create_orders(1)
    write_partition(sandbox, replicas=[1])
    line = "kafka-reassign-partitions --reassignment-json-file partitions.json"
    assert "orders-0 is completed" in tool(sandbox, broker, f"{line} --verify")
    assert "Clearing broker-level" in tool(sandbox, broker, f"{line} --cancel")


@pytest.mark.other_clients
def test_a_running_classic_group_deletes_offsets_of_other_topics(sandbox, broker):
    broker.create_orders(2)
    broker.http("topics", {"name": "refunds"})
    groups = "kafka-consumer-groups --group billing"
    reset = "--reset-offsets --topic refunds --to-earliest --execute"
    tool(sandbox, broker, f"{groups} {reset}")
    broker.produce(orders(0, 1))
    sandbox.start(*LIBRDKAFKA, broker.address, "consume", 2, "classic", 45_000)
    wait_for(broker.committed, 1)

    [member] = broker.http("groups/billing")["members"]
    assert member["topics"] == ["orders"]
    assert member["assignment"] == [{"topic": "orders", "partition": n} for n in (0, 1)]
    delete = "--delete-offsets --topic orders --topic refunds"
    assert "actively subscribed" in tool(sandbox, broker, f"{groups} {delete}")
    offsets = broker.http("groups/billing/offsets")["offsets"]
    assert [offset["topic"] for offset in offsets] == ["orders"]


@pytest.mark.other_clients
def test_a_kip_848_group_has_its_own_timeout_and_keeps_its_type(sandbox, broker):
    broker.create_orders(1)
    broker.produce(orders(0, 1))
    configs = "kafka-configs --entity-type groups --entity-name billing"
    setting = "consumer.session.timeout.ms=6000"
    tool(sandbox, broker, f"{configs} --alter --add-config {setting}")
    assert setting in tool(sandbox, broker, f"{configs} --describe")
    member = sandbox.start(*LIBRDKAFKA, broker.address, "consume", 2, "consumer", 0)
    member.read()
    assert broker.http("groups/billing")["members"][0]["max_poll_interval_ms"] == 6000

    member.kill()
    wait_for(lambda: broker.http("groups/billing")["state"], "empty")
    listed = tool(sandbox, broker, "kafka-consumer-groups --list --type")
    assert "billing Consumer" in listed


@pytest.mark.other_clients
def test_a_topic_that_is_named_twice_is_not_created(sandbox, broker):
    # The other libraries do not send such a request.
    python = ["env", f"PYTHONPATH={TARGET}/old/python", PYTHON["old"]]
    printed = sandbox.run(*python, HERE / "python/create_twice.py", broker.address)
    assert printed == ["InvalidRequestError"]
    assert broker.http("topics")["topics"] == []


@pytest.mark.other_clients
def test_the_options_of_serve_are_described_and_have_their_effect(
    sandbox, pytestconfig
):
    options = "--rack west --num-partitions 3 --transaction-max-timeout-ms 3600000"
    broker = Levada(sandbox, pytestconfig.getoption("levada"), *options.split())
    described = tool(sandbox, broker, "kafka-configs --describe --all --broker 1")
    assert "broker.rack=west " in described
    assert "num.partitions=3 " in described
    assert "transaction.max.timeout.ms=3600000 " in described

    producer = sandbox.start(*LIBRDKAFKA, broker.address, "transact")
    assert "INVALID_TRANSACTION_TIMEOUT" in producer.ask("init 3600001")
    run_steps(producer, "init 3600000", "begin", "send a 1", "commit")
    broker.http("topics/refunds/records", {"records": [{"value": 1, "partition": 2}]})
    for topic in ("orders", "refunds"):
        assert len(broker.http(f"topics/{topic}")["partitions"]) == 3


def test_a_local_cluster_serves_kafka_clients(sandbox, pytestconfig):
    addresses = free_addresses(6)
    http, kafka = ",".join(addresses[:3]), ",".join(addresses[3:])
    line = f"cluster local --output ndjson --listen {http} --kafka-listen {kafka}"
    cluster = sandbox.start(pytestconfig.getoption("levada"), *line.split())
    try:
        nodes = [json.loads(cluster.read()) for _ in range(3)]
        assert [node["kafka_address"] for node in nodes] == addresses[3:]
        sandbox.run(*LIBRDKAFKA, addresses[3], "produce", lines=orders(0, 3))
        consume = ["consume", 3, "classic", 45_000]
        assert sandbox.run(*LIBRDKAFKA, addresses[5], *consume) == orders(0, 3)
    finally:
        # A kill would leave its nodes running.
        cluster.child.terminate()
        cluster.child.wait(TIMEOUT_S)


def tool(sandbox, broker, line):
    """Runs a command line. In the result, one space separates all words."""
    name, *arguments = line.split()
    program = [*java_command(name, "newest"), "--bootstrap-server", broker.address]
    return " ".join(" ".join(sandbox.run(*program, *arguments)).split())


def write_partition(sandbox, **fields):
    partitions = [{"topic": "orders", "partition": 0, **fields}]
    document = {"version": 1, "partitions": partitions}
    (sandbox.folder / "partitions.json").write_text(json.dumps(document))


def free_addresses(count):
    with ExitStack() as stack:
        servers = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
        ports = [stack.enter_context(server).getsockname()[1] for server in servers]
    return [f"127.0.0.1:{port}" for port in ports]
