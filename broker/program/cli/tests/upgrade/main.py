"""Upgrades a cluster from the program OLD to the program NEW, with the steps of broker/docs/operate/upgrade.md: `main.py OLD NEW`.

In the first run, the first node returns to OLD once. Then three nodes and a single node hold the upgrade, and all of them return.
All loads must advance after each step, and in the end each acknowledged order counts once. OLD is the previous release.
.ci/upgrade builds it, and installs the Kafka client.
"""

import json
import re
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

from loads import HttpProducer, InletSender, KafkaGroup, KafkaProducer, Load, Query, QueueWorker, assert_has_each_once
from nodes import Cluster, Node, Problem
from processes import TIMEOUT_S, Sandbox, wait_for
from quorum import MixedQuorum

# The number of nodes, and whether they hold the upgrade.
RUNS = [(3, False), (3, True), (1, True)]
# Each load finishes at least so many orders between two steps.
STEP_ORDERS = 50


class Upgrade:
    def __init__(self, sandbox: Sandbox, old: str, new: str, size: int, is_held: bool) -> None:
        self.sandbox = sandbox
        self.old = old
        self.new = new
        self.is_held = is_held
        self.cluster = Cluster(sandbox, old, size)
        self.running: list[Load] = []

    def run(self, cleanup: ExitStack) -> None:
        cluster = self.cluster
        first = cluster.nodes[0]
        size = len(cluster.nodes)
        wait_for(lambda: [node["voter"] for node in json.loads(cluster.request(cluster.operator_token, "cluster"))["nodes"]], [True] * size)
        cluster.run(self.old, f"topic create orders --partitions 3 --replication-factor {size}")
        token, revoked = self.create_tokens()
        writers = [HttpProducer(cluster, token), InletSender(cluster, token), KafkaProducer(cluster, token)]
        readers = [KafkaGroup(cluster, token), Query(cluster, token), QueueWorker(cluster, token)]
        for load in writers + readers:
            cleanup.callback(load.is_stopping.set)
            load.start(self.old)
            self.running.append(load)
        self.wait_for_progress()

        self.restart(first, self.new)
        old_level = self.level_at(first)
        self.redrive_and_rebuild()
        if self.is_held:
            self.return_and_finalize(old_level)
        else:
            self.return_and_finish(old_level)
        new_level = int(re.findall(r"feature level (\d+)", self.sandbox.run(self.new, "--version")[0])[0])
        wait_for(lambda: [self.level_at(node) for node in cluster.nodes], [new_level] * size)
        self.wait_for_progress()

        for writer in writers:
            writer.stop()
        orders = [order for writer in writers for order in writer.acknowledged]
        assert_has_each_once(cluster, "orders", orders)
        for reader in readers:
            reader.check(orders)
            reader.stop()
        self.assert_is_rejected(revoked)
        self.assert_cannot_return(cluster.nodes[-1])
        for process in self.sandbox.processes:
            assert "panicked" not in process.log.read_text(), process.child.args
        print(f"from feature level {old_level} to {new_level}: each of {len(orders)} orders counts once")

    def return_and_finish(self, old_level: int) -> None:
        first, second, third = self.cluster.nodes
        self.restart(first, self.old)
        self.restart(first, self.new)
        self.restart(second, self.new)
        assert self.level_at(second) == old_level, "the cluster keeps its level until the last node"
        self.restart(third, self.new)

    def return_and_finalize(self, old_level: int) -> None:
        cluster = self.cluster
        first, *others = cluster.nodes
        for node in others:
            login = f"LEVADA_TOKEN={cluster.operator_token}"
            early = self.sandbox.start("env", login, self.new, "cluster", "finalize", "--url", f"http://{first.address}")
            assert early.child.wait(TIMEOUT_S) != 0 and f"node {node.number} does not respond with" in early.log.read_text()
            self.restart(node, self.new)
        # The old program must also read what only the new one has written.
        cluster.run(self.new, "topic create held")
        cluster.request(cluster.operator_token, "topics/held/records", {"records": [{"value": {"id": 1}}]}, "held")
        for program in (self.old, self.new):
            for node in cluster.nodes:
                self.restart(node, program)
            assert cluster.values("held") == [{"id": 1}]
        text = cluster.run(self.new, "cluster describe")
        assert f"feature level {old_level}: the upgrade waits for `levada cluster finalize`" in text, text
        cluster.run(self.new, "cluster finalize")
        self.wait_for_progress()

    def redrive_and_rebuild(self) -> None:
        """The new program takes both steps in a form that the old program can read."""
        cluster = self.cluster
        self.run_sql("CREATE STREAM tips (n INT); CREATE STREAM tips_copy AS SELECT n FROM tips; INSERT INTO tips VALUES (1)")
        cluster.run(self.new, "topic create tips.dead-letter")
        letter = {"value": {"n": 2}, "headers": [["original_topic", "tips"]]}
        cluster.request(cluster.operator_token, "topics/tips.dead-letter/records", {"records": [letter]}, "letter")
        cluster.run(self.new, "dlq redrive tips.dead-letter --yes")
        self.run_sql("CREATE OR REPLACE STREAM tips_copy AS SELECT n * 10 AS n FROM tips; REBUILD tips_copy ACCEPT REPEATS")
        assert_has_each_once(cluster, "tips_copy", [{"n": 10}, {"n": 20}])

    def run_sql(self, statements: str) -> None:
        (self.sandbox.folder / "statements.sql").write_text(statements)
        self.cluster.run(self.new, "sql --file statements.sql")

    def create_tokens(self) -> tuple[str, str]:
        """Two tokens of a principal that may use only the names that begin with `orders`. The second is revoked."""
        for preset in ("produce", "consume"):
            self.cluster.run(self.old, f"grant shop {preset} orders")
        token, revoked = (self.cluster.run(self.old, "token create shop").strip() for _ in range(2))
        self.cluster.run(self.old, f"token revoke {revoked}")
        return token, revoked

    def restart(self, node: Node, program: str) -> None:
        print(f"node {node.number} gets the {'old' if program == self.old else 'new'} program", flush=True)
        node.stop()
        flags = ["--hold-upgrade"] if self.is_held and program == self.new else []
        node.start(program, *flags)
        self.cluster.run(program, f"cluster describe --wait {TIMEOUT_S // 2}", node)
        self.wait_for_progress()

    def wait_for_progress(self) -> None:
        goals = {load: load.progress() + STEP_ORDERS for load in self.running}
        wait_for(lambda: [type(load).__name__ for load, goal in goals.items() if load.progress() < goal], [])

    def level_at(self, node: Node) -> int:
        """The feature level of the cluster, as a node with the new program reports it. The text must say whether nodes can return."""
        described = json.loads(self.cluster.run(self.new, "cluster describe --output json", node))
        levels = {node["feature_level"] for node in described["nodes"]}
        assert described["feature_level"] == min(levels), described
        if len(levels) > 1:
            text = self.cluster.run(self.new, "cluster describe", node)
            assert f"feature level {min(levels)}: the upgrade waits for node" in text, text
        return min(levels)

    def assert_is_rejected(self, token: str) -> None:
        try:
            self.cluster.request(token, "topics/orders")
        except Problem as problem:
            assert problem.code == "unauthenticated", problem
        else:
            raise AssertionError("a revoked token logs in")

    def assert_cannot_return(self, node: Node) -> None:
        """The old program stops at its start, and leaves a directory that the new one opens."""
        node.stop()
        node.launch(self.old)
        assert node.process.child.wait(TIMEOUT_S) == 1, "the old program fails"
        assert "start the newer version" in node.process.log.read_text()
        node.start(self.new)
        self.cluster.run(self.new, f"cluster describe --wait {TIMEOUT_S // 2}", node)


if __name__ == "__main__":
    old, new = sys.argv[1:]
    for size, is_held in RUNS:
        with tempfile.TemporaryDirectory(prefix="levada-upgrade-") as folder, Sandbox(Path(folder)) as sandbox, ExitStack() as cleanup:
            Upgrade(sandbox, old, new, size, is_held).run(cleanup)
    with tempfile.TemporaryDirectory(prefix="levada-upgrade-") as folder, Sandbox(Path(folder)) as sandbox:
        MixedQuorum(sandbox, old, new).run()
    print(f"{len(RUNS) + 1} passed, 0 failed")
