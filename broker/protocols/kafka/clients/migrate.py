#!/usr/bin/env python3
"""Moves a topic and its groups from a real Kafka to Levada, with the settings in broker/docs/start/kafka.md, and checks the result."""

import argparse
import re
import tempfile
from pathlib import Path

from install import HERE, install_java, java_command
from processes import Kafka, Levada, Sandbox, orders, wait_for


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("levada", type=Path, help="the built program")
    program = parser.parse_args().levada.resolve()
    install_java("broker")
    with tempfile.TemporaryDirectory() as folder, Sandbox(Path(folder)) as sandbox:
        migrate(sandbox, Kafka(sandbox), Levada(sandbox, program))


def migrate(sandbox, kafka, levada):
    application = java_command("Orders", "broker")
    run_tool(sandbox, kafka, "kafka-topics --create --topic orders --partitions 3 --config retention.ms=2592000000")
    sandbox.run(*application, kafka.address, "produce", lines=orders(0, 200))

    settings = re.search(r"```properties\n(.*?)```", (HERE / "../../../docs/start/kafka.md").read_text(), re.DOTALL)[1]
    (sandbox.folder / "mirror.properties").write_text(settings.replace("kafka:9092", kafka.address).replace("levada:9092", levada.address))
    mirror = sandbox.start(*java_command("connect-mirror-maker", "broker"), "mirror.properties", "--clusters", "levada")
    wait_for(lambda: "orders" in [topic["name"] for topic in levada.http("topics")["topics"]] and len(levada.records()), 200)
    sandbox.run(*application, kafka.address, "produce", lines=orders(200, 300))
    sandbox.run(*application, kafka.address, "consume", 300, "classic", 45_000)
    wait_for(lambda: "billing" in [group["group"] for group in levada.http("groups")["groups"]] and levada.committed(), 300)
    print(*run_tool(sandbox, levada, "kafka-consumer-groups --describe --group billing"), sep="\n")
    mirror.kill()

    fields = " ".join(f"--formatter-property print.{field}=true" for field in ("timestamp", "partition", "offset", "headers", "key"))
    read_all = f"kafka-console-consumer --topic orders --from-beginning --max-messages 300 {fields}"
    original, copy = (sorted(line for line in run_tool(sandbox, broker, read_all) if "Offset:" in line) for broker in (kafka, levada))
    assert len(copy) == 300 and copy == original
    assert levada.http("topics/orders")["config"]["retention.ms"] == 2_592_000_000
    sandbox.run(*application, levada.address, "produce", lines=orders(300, 310))
    assert sorted(sandbox.run(*application, levada.address, "consume", 10, "classic", 45_000)) == orders(300, 310)
    print("Both brokers have the same 300 records. The group has continued on Levada with the next record.")
    print("Topics:", *(topic["name"] for topic in levada.http("topics")["topics"]))


def run_tool(sandbox, broker, line):
    name, *arguments = line.split()
    return sandbox.run(*java_command(name, "broker"), "--bootstrap-server", broker.address, *arguments)


if __name__ == "__main__":
    main()
