"""Checks that copies of data directories leave their running cluster alone: `main.py LEVADA`.

Three nodes have logins, a join secret and an object store. The commands for the backup and for the rehearsal are those of the manual,
with other paths and ports. `nodes` is that of the folder `upgrade`.
"""

import json
import re
import secrets
import shutil
import signal
import sys
import tempfile
from pathlib import Path

from nodes import Client, Json, Node, reserve_address
from processes import Process, Sandbox

PAGE = Path(__file__).resolve().parents[5] / "broker/docs/operate/backup.md"
SIZE = 3


class Production(Client):
    def __init__(self, sandbox: Sandbox, program: str) -> None:
        super().__init__()
        self.sandbox = sandbox
        self.program = program
        self.orders: list[Json] = []
        self.operator_token = f"lvd_{secrets.token_hex(8)}_{secrets.token_hex(32)}"
        (sandbox.folder / "admin-token").write_text(self.operator_token)
        (sandbox.folder / "join-secret").write_text(secrets.token_hex(32))
        self.nodes = self.configure(1)

    def configure(self, first: int) -> list[Node]:
        """Nodes with the directories from `first` on, which list only each other."""
        nodes = [Node(self.sandbox, number) for number in range(first, first + SIZE)]
        for node in nodes:
            node.flags = [
                f"--join={','.join(listed.address for listed in nodes)}",
                f"--store-url={(self.sandbox.folder / 'bucket').as_uri()}",
                "--auth=on",
                "--join-secret-file=join-secret",
                "--admin-token-file=admin-token",
            ]
        return nodes

    def start(self) -> None:
        for node in self.nodes:
            node.launch(self.program)
        for node in self.nodes:
            node.process.read()

    def run(self, *words: str) -> str:
        url = f"http://{self.nodes[0].address}"
        return "\n".join(self.sandbox.run(self.program, *words, "--url", url, "--token-file", "admin-token"))

    def write_and_check(self) -> None:
        """Checks that the same processes run and are in sync, have all orders, and own the store."""
        assert all(node.process.child.poll() is None for node in self.nodes), "a node has stopped"
        orders = [{"id": len(self.orders) + number} for number in range(20)]
        records = [{"key": str(order["id"]), "value": order} for order in orders]
        self.request(self.operator_token, "topics/orders/records", {"records": records}, f"orders-{len(self.orders)}")
        self.orders += orders
        self.run("cluster", "describe", "--wait=300")
        assert sorted(self.values("orders"), key=lambda order: order["id"]) == self.orders
        addresses = [node["address"] for node in json.loads(self.request(self.operator_token, "cluster"))["nodes"]]
        assert addresses == [node.address for node in self.nodes], addresses
        self.run("store", "backup")

    def assert_copies_stop(self, first: int) -> None:
        """Starts the directories from `first` on with the cluster's own flags, each twice, as a supervisor would."""
        copies = self.configure(first)
        for phrase in ["runs elsewhere, at", "ran at"]:
            for copy in copies:
                copy.launch(self.program)
            for copy, original in zip(copies, self.nodes, strict=True):
                copy.process.finish(expected_code=1)
                log = copy.process.log.read_text()
                assert f"node {original.number} {phrase} {original.address}" in log and "cluster remove" not in log
        self.write_and_check()


class Operator:
    """Runs the manual's commands."""

    def __init__(self, sandbox: Sandbox, program: str) -> None:
        self.sandbox = sandbox
        self.program = program
        self.address = reserve_address()

    def make_copy(self, node: Node) -> None:
        for command in commands_of("Make a copy"):
            self.start(command, node).finish()

    def rehearse(self, node: Node) -> tuple[Process, list[str]]:
        """Returns the broker, and the output of the last command."""
        broker = None
        output: list[str] = []
        for command in commands_of("Rehearse a restore"):
            process = self.start(command, node)
            if command.startswith("levada serve"):
                broker = process
                broker.read()
            else:
                output = process.finish()
        assert broker, "the rehearsal starts a broker"
        return broker, output

    def start(self, command: str, node: Node) -> Process:
        print(command, flush=True)
        command = command.replace("/var/lib/levada", str(node.number)).replace("/backup/levada-new", f"backup-{node.number}")
        command = command.replace("127.0.0.1:8090", self.address)
        return self.sandbox.start("bash", "-o", "pipefail", "-c", "exec " + re.sub("^levada", self.program, command))


def commands_of(heading: str) -> list[str]:
    section = PAGE.read_text().split(f"\n### {heading}\n")[1].split("\n#")[0]
    blocks = re.findall(r"```console\n(.*?)\n *```", section, re.DOTALL)
    assert blocks, f"{heading} has no commands"
    return [line.strip() for block in blocks for line in block.splitlines()]


def main(sandbox: Sandbox, program: str) -> None:
    folder = sandbox.folder
    cluster = Production(sandbox, program)
    operator = Operator(sandbox, program)
    cluster.start()
    cluster.request(cluster.operator_token, "topics", {"name": "orders", "partitions": 4})
    cluster.write_and_check()

    for node in cluster.nodes:
        node.stop()
    for node in cluster.nodes:
        operator.make_copy(node)
    backed_up = len(cluster.orders)
    for node in cluster.nodes:
        shutil.copytree(folder / f"backup-{node.number}", folder / str(10 + node.number))
    cluster.start()
    print("the backups start at new addresses, as soon as the cluster is ready again", flush=True)
    cluster.assert_copies_stop(11)

    # The node that has stopped last is in sync or eligible in all partitions.
    broker, output = operator.rehearse(cluster.nodes[-1])
    assert output == [str(backed_up)], output
    cluster.write_and_check()
    broker.child.terminate()
    broker.finish()

    print("snapshots of the running nodes start at new addresses", flush=True)
    for node in cluster.nodes:
        node.process.child.send_signal(signal.SIGSTOP)
        shutil.copytree(folder / str(node.number), folder / str(20 + node.number))
        node.process.child.send_signal(signal.SIGCONT)
    cluster.assert_copies_stop(21)

    print("a killed node moves to a new address", flush=True)
    moved = cluster.nodes[-1]
    moved.process.kill()
    moved.address = reserve_address()
    moved.start(program)
    cluster.write_and_check()
    print(f"the cluster has all {len(cluster.orders)} orders, and the rehearsal had the {backed_up} of its backup")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary, Sandbox(Path(temporary)) as processes:
        main(processes, sys.argv[1])
