"""Runs the metadata quorum with both programs, and with each of them as the controller.

Under each controller, a node with the other program catches up by a snapshot, and the vote of a node moves to another one.
In the end, all nodes return to the old program, and have every change.
"""

import json
from concurrent.futures import ThreadPoolExecutor

from nodes import Cluster, Json, Node
from processes import TIMEOUT_S, Sandbox, wait_for

# More commands than the metadata log keeps.
MISSED_COMMANDS = 2_200
# Both versions of the Raft library log this when they receive a snapshot.
SNAPSHOT_LOG = "install_full_snapshot"


class MixedQuorum:
    """Four nodes, of which three vote."""

    def __init__(self, sandbox: Sandbox, old: str, new: str) -> None:
        self.old = old
        self.new = new
        self.cluster = Cluster(sandbox, old, 4)
        self.programs = dict.fromkeys(self.cluster.nodes, old)
        self.retention_ms = 1_000_000

    def run(self) -> None:
        cluster = self.cluster
        wait_for(lambda: len(self.voters()), 3)
        cluster.run(self.old, "topic create changed")
        for leading, following in ((self.old, self.new), (self.new, self.old)):
            controller = self.elect(leading, following)
            print(f"node {controller.number} leads with the {'old' if leading == self.old else 'new'} program", flush=True)
            self.catch_up_by_snapshot(controller)
            self.move_a_vote(controller)
        for node in cluster.nodes:
            self.restart(node, self.old)
        self.change(1)
        for node in cluster.nodes:
            self.assert_is_current(node)
        for process in cluster.sandbox.processes:
            assert "panicked" not in process.log.read_text(), process.child.args

    def elect(self, leading: str, following: str) -> Node:
        """Makes one voter with the program `leading` the controller. All other nodes run `following`."""
        chosen = self.voters()[0]
        for node in self.cluster.nodes:
            self.restart(node, leading if node is chosen else following)
        # A controller that stops hands over to the first of the other voters.
        while (controller := self.controller()) is not chosen:
            self.restart(controller, following)
        return chosen

    def catch_up_by_snapshot(self, controller: Node) -> None:
        behind = next(node for node in self.voters() if node is not controller)
        behind.stop()
        self.change(MISSED_COMMANDS)
        self.start(behind, self.programs[behind], "openraft=info")
        self.assert_is_current(behind)
        assert SNAPSHOT_LOG in behind.process.log.read_text()
        assert self.controller() is controller

    def move_a_vote(self, controller: Node) -> None:
        voters = self.voters()
        leaving = next(node for node in voters if node is not controller)
        self.cluster.run(self.programs[controller], f"cluster drain {self.id_of(leaving)}", controller)
        wait_for(lambda: set(self.voters()), set(self.cluster.nodes) - {leaving})
        self.cluster.run(self.programs[controller], f"cluster drain {self.id_of(leaving)} --cancel", controller)
        self.change(1)
        assert self.controller() is controller

    def change(self, count: int) -> None:
        """Proposes so many commands. The last one gives the topic a new retention."""
        cluster = self.cluster
        controller = self.controller()
        values = range(self.retention_ms + 1, self.retention_ms + count + 1)

        def alter(retention_ms: int) -> None:
            body = {"config": {"retention.ms": retention_ms}}
            cluster.request(cluster.operator_token, "topics/changed", body, method="PATCH", node=controller)

        with ThreadPoolExecutor(4) as pool:
            list(pool.map(alter, values[:-1]))
        self.retention_ms = values[-1]
        alter(self.retention_ms)

    def assert_is_current(self, node: Node) -> None:
        cluster = self.cluster
        topic = json.loads(cluster.request(cluster.operator_token, "topics/changed", node=node))
        assert topic["config"]["retention.ms"] == self.retention_ms, topic

    def restart(self, node: Node, program: str) -> None:
        node.stop()
        self.start(node, program, "openraft=off")

    def start(self, node: Node, program: str, raft_log: str) -> None:
        self.programs[node] = program
        node.log_level = f"info,levada::access=off,{raft_log}"
        node.start(program, *(["--hold-upgrade"] if program == self.new else []))
        self.cluster.run(program, f"cluster describe --wait {TIMEOUT_S // 2}", node)

    def describe(self) -> Json:
        described: Json = json.loads(self.cluster.request(self.cluster.operator_token, "cluster"))
        return described

    def id_of(self, node: Node) -> int:
        return next(int(entry["id"]) for entry in self.describe()["nodes"] if entry["address"] == node.address)

    def voters(self) -> list[Node]:
        addresses = {entry["address"] for entry in self.describe()["nodes"] if entry["voter"]}
        return [node for node in self.cluster.nodes if node.address in addresses]

    def controller(self) -> Node:
        wait_for(lambda: self.describe()["controller"] is None, False)
        controller = self.describe()["controller"]
        return next(node for node in self.cluster.nodes if self.id_of(node) == controller)
