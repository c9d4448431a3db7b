#!/usr/bin/env python3
"""Moves topics, groups and an application of Kafka Streams from a real Kafka to Levada and back, as broker/docs/start/kafka.md says."""

import argparse
import importlib
import re
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

from install import CHECK_MOVE, HERE, QUICK_JVM, TARGET, install_java, install_python, java_command
from processes import Kafka, Sandbox, SecureLevada, orders, wait_for

GUIDE = (HERE.parents[2] / "docs/start/kafka.md").read_text()
FORWARD, BACK = re.findall(r"```properties\n(.*?)```", GUIDE, re.DOTALL)
LOGIN = GUIDE.split("```ini\n")[1].split("```")[0]
TOPICS = "orders, quiet, stamped, payments, prices, sales, totals, counter-.*-changelog"
GROUPS = "billing, behind, ahead, counter"
MINUTE_MS = 60_000
START_MS = int(time.time() * 1000) - 10 * MINUTE_MS


class Move:
    """Kafka keeps its topics for ever, by a setting of the broker. Levada has a login, TLS and an object store."""

    def __init__(self, sandbox: Sandbox, program: Path) -> None:
        self.sandbox = sandbox
        self.kafka_address = Kafka(sandbox, settings=["log.retention.hours=-1", "auto.create.topics.enable=false"]).address
        self.broker = SecureLevada(sandbox, program, "--auto-create-topics=false", "--store-url", (sandbox.folder / "store").as_uri())
        self.broker.http("grants", {"presets": [{"to": "mirror", "preset": "develop", "prefix": ""}]})
        token = self.broker.http("tokens", {"principal": "mirror"})
        authority = str(self.broker.authority)
        self.login = LOGIN.replace('"ID"', f'"{token["id"]}"').replace('"TOKEN"', f'"{token["token"]}"').replace("ca.pem", authority)
        # Its library exists only after the installation.
        side = importlib.import_module("python.move_side").Side
        self.kafka = side({"bootstrap.servers": self.kafka_address})
        sasl = {"sasl.mechanism": "SCRAM-SHA-256", "sasl.username": token["id"], "sasl.password": token["token"]}
        self.levada = side({"bootstrap.servers": self.broker.address, "security.protocol": "SASL_SSL", "ssl.ca.location": authority} | sasl)

    def write_file(self, text: str, topics: str = TOPICS, groups: str = GROUPS) -> None:
        text = text.replace("kafka:9092", self.kafka_address).replace("levada:9092", self.broker.address)
        text = text.replace("= orders", f"= {topics}").replace("= billing", f"= {groups}")
        (self.sandbox.folder / "mirror.properties").write_text(text + "".join(f"levada.{line}\n" for line in self.login.splitlines()))

    def start_mirror(self, target: str) -> Any:
        positions = "-Dorg.slf4j.simpleLogger.log.org.apache.kafka.clients.consumer.internals.SubscriptionState=info"
        command = java_command("connect-mirror-maker", "broker", [*QUICK_JVM, positions])
        return self.sandbox.start(*command, "mirror.properties", "--clusters", target)

    def start_streams(self, settings: str) -> Any:
        (self.sandbox.folder / "streams.properties").write_text(f"state.dir={tempfile.mkdtemp(dir=self.sandbox.folder)}\n{settings}")
        return self.sandbox.start(*java_command("FinalCount", "broker"), "streams.properties")

    def check(self, options: str, code: int, *expected: str, program: str = "CheckMove") -> None:
        """The compiled class starts sooner than the source file, which users run."""
        process = self.sandbox.start(*java_command(program, "broker"), "mirror.properties", *options.split())
        report = "\n".join(process.finish(code))
        print(report, end="\n\n", flush=True)
        for pattern in expected:
            assert re.search(pattern, report), f"the report lacks {pattern}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("levada", type=Path, help="the built program")
    program = parser.parse_args().levada.resolve()
    install_java("broker")
    install_python("newest")
    sys.path.append(str(TARGET / "newest/python"))
    with tempfile.TemporaryDirectory() as folder, Sandbox(Path(folder)) as sandbox:
        move = Move(sandbox, program)
        for step in (work_on_kafka, check_broken_copies, copy_to_levada, fix_the_copy, work_on_levada, return_to_kafka):
            print(f"== {step.__name__}", flush=True)
            step(move)
    print("The applications have moved to Levada and back. No record was lost or repeated.")


def work_on_kafka(move: Move) -> None:
    kafka = move.kafka
    kafka.create("orders", {"segment.bytes": "2147483647"}, partitions=3)
    kafka.create("stamped", {"message.timestamp.type": "LogAppendTime"})
    kafka.create("prices", {"cleanup.policy": "compact"})
    for topic in ("quiet", "payments", "sales", "totals"):
        kafka.create(topic)
    kafka.produce("sales", ["tea", "tea"], timestamp=START_MS)
    kafka.produce("sales", ["tea", "jam", "jam"], timestamp=START_MS + MINUTE_MS)
    streams = move.start_streams(f"bootstrap.servers={move.kafka_address}")
    kafka.produce("orders", orders(0, 9000))
    wait_for(lambda: kafka.has_coordinator("billing", "orders"), True)
    assert len(kafka.consume("orders", "billing", "earliest")) == 9000
    kafka.produce("stamped", orders(0, 10))
    kafka.produce("quiet", orders(0, 500))
    kafka.commit("billing", "quiet", 500)
    kafka.delete_before("quiet", 500)
    kafka.produce("prices", ["tea 1", "jam 1", "oil 1", "tea 2", "jam 2", "tea 3"])
    kafka.commit("behind", "prices", 3)
    # With the marker, these take the offsets 0 to 9. So the groups have read 100 records.
    kafka.begin_transaction("payments", ["aborted"] * 9).abort_transaction()
    kafka.begin_transaction("payments", orders(0, 1500)).commit_transaction()
    kafka.commit("behind", "payments", 110)
    kafka.commit("ahead", "payments", 110)
    wait_for(lambda: kafka.values("totals"), ["tea=2"])
    for topic in ("sales", "counter-products-repartition"):
        wait_for(lambda topic=topic: kafka.values(topic, "counter"), [])
    streams.finish()


def check_broken_copies(move: Move) -> None:
    records = orders(0, 1100)
    for topic, copied in {"bad-end": records[:-1], "bad-gap": records[:5] + records[6:], "bad-open": records}.items():
        for side, values in ((move.kafka, records), (move.levada, copied)):
            side.create(topic)
            side.produce(topic, values, timestamp=START_MS)
    transaction = move.kafka.begin_transaction("bad-open", ["open"])
    move.kafka.create("bad-setting", {"message.timestamp.before.max.ms": "1000"})
    move.kafka.create("bad-count", partitions=2)
    move.levada.create("bad-count")
    move.write_file(FORWARD, "bad-.*", "biling")
    move.check(
        "--all --fix",
        1,
        "bad-end-0: the record at offset 1099 of kafka is not the last record on levada",
        "bad-gap-0: the record at offset 5 of kafka is missing on levada",
        "bad-open-0 has new records or an open transaction",
        "bad-setting is missing on levada\n.*invalid value .* for message.timestamp.before.max.ms",
        "bad-count: the number of partitions is 2 on kafka, and 1 on levada",
        "none of the groups of kafka matches biling",
    )
    assert move.levada.settings("bad-end")["retention.ms"] == "1209600000"
    transaction.abort_transaction()


def copy_to_levada(move: Move) -> None:
    move.write_file(FORWARD)
    mirror = move.start_mirror("levada")
    topics = {topic for topic in move.kafka.topics() if re.fullmatch(TOPICS.replace(", ", "|"), topic)}
    wait_for(lambda: topics - move.levada.topics(), set())
    for topic in topics:
        wait_for(lambda topic=topic: move.levada.records(topic) == move.kafka.records(topic), True)
    wait_for(lambda: move.kafka.has_members("counter"), False)
    mirror.kill()
    stored_bytes = sum(partition["size_bytes"] for partition in move.broker.http("topics/orders")["partitions"])
    assert stored_bytes < len("".join(orders(0, 9000))) / 2, "the copy is compressed"


def fix_the_copy(move: Move) -> None:
    move.broker.http("topics/prices/compact", method="POST")
    move.levada.commit("behind", "payments", 99)
    move.levada.commit("ahead", "payments", 101)
    move.check(
        "",
        1,
        "orders: retention.ms is -1 on kafka, and 1209600000 on levada\n.*set retention.ms=-1",
        "stamped: message.timestamp.type is LogAppendTime on kafka, and CreateTime on levada",
        "quiet-0: group billing has no offset on levada.*\n.*commit offset 0 ",
        "payments-0: group behind would repeat records.*\n.*commit offset 100 ",
        "payments-0: group ahead would skip records.*\n.*commit offset 100 ",
        "The records have arrived",
    )
    move.check("--fix", 0)
    move.check("--all", 0, "Both sides agree", program=str(CHECK_MOVE))
    assert move.levada.settings("orders")["retention.ms"] == "-1"


def work_on_levada(move: Move) -> None:
    levada = move.levada
    levada.create("fresh", {"durability": "page-cache"})
    excluded = BACK.split("config.properties.exclude =")[1].replace("\\\n", "").splitlines()[0].replace(" ", "").replace(",", "|")
    for setting in levada.settings("orders").keys() - move.kafka.settings("orders").keys():
        assert re.fullmatch(excluded, setting), f"the guide must exclude {setting}, which Kafka lacks"
    move.write_file(FORWARD + BACK, f"{TOPICS}, fresh")
    mirror = move.start_mirror("kafka")
    topics = ["orders", "quiet", "stamped", "fresh", "sales", "totals"]
    wait_for(lambda: [topic for topic in topics if f"Resetting offset for partition {topic}-0" not in mirror.log.read_text()], [])

    streams = move.start_streams(f"bootstrap.servers={move.broker.address}\n{move.login}")
    levada.produce("orders", orders(9000, 9600))
    assert levada.consume("orders", "billing") == sorted(orders(9000, 9600))
    levada.produce("orders", orders(9600, 10_000))
    for topic in ("quiet", "stamped", "fresh"):
        levada.produce(topic, orders(500, 600))
    assert levada.consume("quiet", "billing") == orders(500, 600)
    assert levada.consume("payments", "ahead") == sorted(orders(100, 1500))
    assert levada.consume("prices", "behind") == ["jam 2", "tea 3"]
    # The window that was open on Kafka continues. Only the buffer of `suppress` has its result for jam.
    levada.produce("sales", ["tea", "tea"], timestamp=START_MS + MINUTE_MS)
    levada.produce("sales", ["oil"], timestamp=START_MS + 2 * MINUTE_MS)
    wait_for(lambda: levada.values("totals"), ["jam=2", "tea=2", "tea=3"])
    streams.finish()
    wait_for(lambda: levada.has_members("counter"), False)
    for topic in topics:
        wait_for(lambda topic=topic: move.kafka.values(topic) == levada.values(topic), True)
    for topic in filter(lambda name: name.endswith("-changelog"), levada.topics()):
        wait_for(lambda topic=topic: move.kafka.records(topic)[-1], levada.records(topic)[-1])
    mirror.kill()


def return_to_kafka(move: Move) -> None:
    move.check("--all --fix", 0)
    assert move.kafka.values("orders") == sorted(orders(0, 10_000))
    assert move.kafka.consume("orders", "billing") == orders(9600, 10_000)
    assert move.kafka.consume("quiet", "billing") == []
    assert move.kafka.consume("payments", "ahead") == []
    assert move.kafka.consume("payments", "behind") == sorted(orders(100, 1500))


if __name__ == "__main__":
    main()
