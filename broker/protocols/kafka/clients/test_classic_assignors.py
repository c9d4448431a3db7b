"""An assignor module governs unchanged consumers of the classic protocol. The consumers' own callbacks say what they own."""

import re
import shutil
import time
from itertools import pairwise

import pytest
from install import java_command, member_command
from processes import TIMEOUT_S, Levada, Sandbox, wait_for

pytestmark = pytest.mark.other_clients

PARTITIONS = 6
COOPERATIVE = "cooperative-sticky"
# No client's assignor is so uneven: the member with the index i > 0 gets one partition, and the first member gets the others.
ASSIGNOR = """assignor({ assign({ members, topics }) {
  const assignment = members.map(() => []);
  for (const { partition } of topics[0].partitions) (assignment[INDEX] ?? assignment[0]).push({ topic: 0, partition });
  return assignment;
} });"""
FROM_START = ASSIGNOR.replace("INDEX", "partition")
FROM_END = ASSIGNOR.replace("INDEX", f"{PARTITIONS} - partition")
FAILING = "assignor({ assign() { throw new Error('planted'); } });"


class Member:
    """A consumer's process, and the history of its partitions."""

    def __init__(self, sandbox: Sandbox, client: str, *arguments: object) -> None:
        self.process = sandbox.start(*member_command(client), *arguments)
        self.owned_since: dict[int, int] = {}
        # Each with its partition, start and end.
        self.ownerships: list[tuple[int, int, int]] = []
        self.read: set[int] = set()

    def owned(self) -> list[int]:
        while not self.process.lines.empty():
            self._note(self.process.read())
        return sorted(self.owned_since)

    def kill(self) -> None:
        killed_ms = time.time_ns() // 1_000_000
        self.process.kill()
        for line in iter(self.process.lines.get, None):
            self._note(line)
        self.ownerships += [(partition, since_ms, killed_ms) for partition, since_ms in self.owned_since.items()]
        self.owned_since.clear()

    def _note(self, line: str) -> None:
        time_ms, event, number = line.split()
        partition = int(number)
        if event == "read":
            self.read.add(partition)
        elif event == "assigned":
            self.owned_since.setdefault(partition, int(time_ms))
        # A member that has lost its session learns that late, with any assignor.
        elif (since_ms := self.owned_since.pop(partition, None)) is not None and event == "revoked":
            self.ownerships.append((partition, since_ms, int(time_ms)))


@pytest.mark.parametrize(
    ("clients", "protocol"),
    [
        ("java java java", "range"),
        ("confluent-kafka confluent-kafka confluent-kafka", "roundrobin"),
        ("franz-go franz-go franz-go", "sticky"),
        ("kafkajs kafkajs kafkajs", "RoundRobinAssigner"),
        # The first client leads, and is static.
        ("java confluent-kafka franz-go", COOPERATIVE),
        ("confluent-kafka franz-go java", COOPERATIVE),
        ("franz-go java confluent-kafka", COOPERATIVE),
    ],
)
def test_a_module_governs_a_group_through_new_versions_kills_and_a_failover(
    sandbox: Sandbox, broker: Levada, clients: str, protocol: str
) -> None:
    push(sandbox, broker, FROM_START)
    nodes = start_cluster(sandbox, broker)
    assert set_assignor(broker, "billing") == b""
    first_client, second_client, third_client = clients.split()
    arguments = [broker.address, protocol, 30_000]
    first = Member(sandbox, first_client, *arguments, "first")
    wait_for_shares([first], [[0, 1, 2, 3, 4, 5]])
    second, third = (Member(sandbox, client, *arguments) for client in (second_client, third_client))
    wait_for_shares([first, second, third], [[0, 3, 4, 5], [1], [2]])

    push(sandbox, broker, FROM_END)
    wait_for_shares([first, second, third], [[0, 1, 2, 3], [4], [5]])
    first.kill()
    restarted = Member(sandbox, first_client, *arguments, "first")
    wait_for_shares([restarted, second, third], [[0, 1, 2, 3], [4], [5]])

    # The coordinator dies while the members move partitions back.
    coordinator = nodes.pop(find_coordinator(sandbox, broker) - 1)
    sandbox.run(broker.program, "cluster", "describe", "--wait", TIMEOUT_S, "--url", broker.url)
    push(sandbox, broker, FROM_START)
    coordinator.process.kill()
    wait_for_shares([restarted, second, third], [[0, 3, 4, 5], [1], [2]])

    third.kill()
    living = [restarted, second]
    wait_for_shares(living, [[0, 2, 3, 4, 5], [1]])
    for partition in range(PARTITIONS):
        nodes[0].produce(["key value"], partition=partition)
    wait_for(lambda: [set(member.owned()) - member.read for member in living], [set(), set()])

    push(sandbox, nodes[0], FAILING)
    wait_for(lambda: [len(member.owned()) for member in living], [3, 3])
    assert "planted" in nodes[0].http("groups/billing")["fallback"]["reason"]
    for member in living:
        member.kill()
    ownerships = sorted(ownership for member in [first, third, *living] for ownership in member.ownerships)
    for (partition, _, end_ms), (next_partition, next_start_ms, _) in pairwise(ownerships):
        assert partition != next_partition or end_ms <= next_start_ms, f"partition {partition} had two owners: {ownerships}"


# librdkafka allows no session that is longer than a rebalance.
@pytest.mark.parametrize("client", ["java", "franz-go"])
def test_a_dead_static_member_hands_over_a_partition_long_before_its_session_ends(sandbox: Sandbox, broker: Levada, client: str) -> None:
    broker.create_orders(PARTITIONS)
    push(sandbox, broker, FROM_START)
    set_assignor(broker, "billing")
    arguments = [broker.address, COOPERATIVE, 3 * TIMEOUT_S * 1000]
    static = Member(sandbox, client, *arguments, "first")
    wait_for(static.owned, [0, 1, 2, 3, 4, 5])
    static.kill()
    wait_for(Member(sandbox, client, *arguments).owned, [1])
    wait_for(Member(sandbox, client, *arguments, "first").owned, [0, 2, 3, 4, 5])


def test_kafka_streams_keeps_its_own_assignment_and_the_broker_says_so(sandbox: Sandbox, broker: Levada) -> None:
    broker.create_orders(PARTITIONS)
    broker.http("topics", {"name": "counts", "partitions": 1})
    push(sandbox, broker, FAILING)
    assert set_assignor(broker, "counter") == b""
    sandbox.start(*java_command("WindowedCount", "newest"), broker.address, "at_least_once", "state")
    wait_for(lambda: [group["state"] for group in broker.http("groups")["groups"]], ["stable"])
    group = broker.http("groups/counter")
    assert "fallback" not in group
    assert 'module:uneven is not used: the members use the classic protocol "stream"' in group["assignor_warning"]


def start_cluster(sandbox: Sandbox, first: Levada) -> list[Levada]:
    """Three nodes in the order of their ids, with the topic `orders`. The first one has compiled a script already."""
    # A debug build can need minutes to compile the interpreter, and a rebalance does not wait so long.
    for folder in "bc":
        shutil.copytree(sandbox.folder / "levada-data/compiled-modules", sandbox.folder / folder / "compiled-modules")
    others = [Levada(sandbox, first.program, "--data-dir", folder, "--join", first.url.removeprefix("http://")) for folder in "bc"]
    wait_for(lambda: [node["voter"] for node in first.http("cluster")["nodes"]], [True] * 3)
    first.create_orders(PARTITIONS)
    return [first, *others]


def push(sandbox: Sandbox, node: Levada, script: str) -> None:
    (sandbox.folder / "uneven.js").write_text(script)
    sandbox.run(node.program, "module", "push", "uneven", "uneven.js", "--activate", "--url", node.url)


def set_assignor(node: Levada, group: str) -> bytes:
    return node.request(f"v1/groups/{group}/assignor", {"assignor": "module:uneven"}, "PUT")


def find_coordinator(sandbox: Sandbox, node: Levada) -> int:
    describe = f"--bootstrap-server {node.address} --timeout 120000 --describe --group billing --state"
    state = "".join(sandbox.run(*java_command("kafka-consumer-groups", "newest"), *describe.split()))
    return int(re.search(r"\((\d)\)", state)[1])


def wait_for_shares(members: list[Member], shares: list[list[int]]) -> None:
    wait_for(lambda: sorted(member.owned() for member in members), shares)
