#!/usr/bin/env python3
"""Measures Levada, Kafka, Kafka Streams and bare servers with the same clients, and prints a table for broker/docs/internals/measurements.md. Linux only."""

import argparse
import json
import os
import re
import sys
import tempfile
import time
from collections import defaultdict, namedtuple
from collections.abc import Callable, Iterator
from itertools import islice
from pathlib import Path

from bench_streams import Queries, Query
from bench_table import print_figure, print_head, print_ratio
from install import TARGET, install_go, install_java, java_command
from processes import Kafka, Levada, Sandbox, cpu_seconds, wait_for

LOAD = TARGET / "newest/load"
# As Kafka's scripts start its broker and its tools.
TOOL_JVM = ["-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35", "-Xmx512M"]
BROKER_JVM = [*TOOL_JVM, "-Xms1G", "-Xmx1G"]
# Deleted topics free the disk at once. The system sizes the socket buffers, as it does for the other servers.
KAFKA_SETTINGS = ["log.segment.delete.delay.ms=100", "log.initial.task.delay.ms=0", "socket.send.buffer.bytes=-1", "socket.receive.buffer.bytes=-1"]
# Kafka's listener keeps its name. It gets the cipher that Levada and the client agree on.
KAFKA_TLS = [
    "listener.security.protocol.map=PLAINTEXT:SSL,CONTROLLER:PLAINTEXT",
    "inter.broker.listener.name=PLAINTEXT",
    "ssl.cipher.suites=TLS_AES_128_GCM_SHA256",
    *(f"ssl.{store}.{setting}" for store in ("keystore", "truststore") for setting in ("type=PEM", "location=server.pem")),
]
KAFKA_SHARE_GROUPS = [f"share.coordinator.state.topic.{name}=1" for name in ("replication.factor", "min.isr", "num.partitions")]
KAFKA_NAME, BARE_NAME = "Kafka", "bare server"
KAFKA_FLUSH_NAME, BARE_SYNC_NAME = "Kafka that syncs", "bare server that syncs"
STREAMS_NAME = "Kafka Streams"
CACHE_NAME, FSYNC_NAME = "`page-cache`", "`fsync`"
# The servers with which each durability of Levada is compared. The first one that has run is also the baseline of the CPU time.
BASELINES = {CACHE_NAME: [KAFKA_NAME, BARE_NAME], FSYNC_NAME: [KAFKA_FLUSH_NAME, KAFKA_NAME, STREAMS_NAME, BARE_SYNC_NAME]}
# Further options of Kafka's producer perf test, and the servers that run with these options.
TOOL_VARIANTS = {
    "defaults": ("", [KAFKA_NAME, KAFKA_FLUSH_NAME, CACHE_NAME, FSYNC_NAME]),
    "batches of 256 KiB": ("--command-property acks=all batch.size=262144 linger.ms=5", [KAFKA_NAME, CACHE_NAME]),
}
# Levada checks bytes again that it has not written or checked for a minute.
OLDER_AFTER_S = 65
# Each turn of the part queues ends with its topic, so the JVM needs several turns to compile Kafka.
QUEUE_WARM_UP_TURNS = 5


# The settings are those of its topics, as NAME=VALUE.
Server = namedtuple("Server", "name address pids settings")
# Records per second or a latency in µs, and CPU seconds per record.
Figures = namedtuple("Figures", "value server_cpu client_cpu unit", defaults=["/s"])
# For each load and each server, the figures of all turns.
Results = dict[str, dict[str, list[Figures]]]


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("levada", type=Path, help="the program, built with the profile dist")
    parser.add_argument("--parts", nargs="+", choices=PARTS, help="default: all; with --tls, one-node")
    parser.add_argument("--records", type=int, default=500_000, help="most records of 1 KiB in one load; a node needs three times this, and six times in the part older")
    parser.add_argument("--query-records", type=int, default=200_000, help="input records of a query in the part streams")
    parser.add_argument("--queries", nargs="+", help="names of the queries of the part streams, such as dedupe; default: all")
    parser.add_argument("--keys", type=int, default=10_000_000, help="keys of the count in the part state, which has one turn")
    parser.add_argument("--state-bytes", type=int, default=256 << 20, help="memory for these keys, in Levada and in RocksDB")
    parser.add_argument("--seconds", type=float, default=1, help="longest time of one load")
    parser.add_argument("--turns", type=int, help="turns of each server after its warm-up; default: 5 in the part one-node, else 3")
    parser.add_argument("--tls", action="store_true", help="both brokers use TLS; omits the bare servers")
    parser.add_argument("--alone", action="store_true", help="only Levada, to compare two of its programs; for the parts one-node and older")
    options = parser.parse_args()
    parts = options.parts or (["one-node"] if options.tls else list(PARTS))
    if options.tls and parts != ["one-node"]:
        parser.error("--tls is only for the part one-node")
    if options.alone and set(parts) - {"one-node", "older"}:
        parser.error("--alone is only for the parts one-node and older")
    install_java("broker")
    if set(parts) - {"streams", "state"}:
        install_go("newest", "load")
    print_head()
    for part in parts:
        run_part(part, options)


def run_part(part: str, options: argparse.Namespace) -> None:
    turns = options.turns or (5 if part == "one-node" else 3)
    options = argparse.Namespace(**{**vars(options), "turns": turns})
    results: Results = defaultdict(lambda: defaultdict(list))
    with tempfile.TemporaryDirectory(dir=TARGET) as folder, Sandbox(Path(folder)) as sandbox:
        for name, (load, figures) in PARTS[part](sandbox, options):
            print(name, load, figures, file=sys.stderr)
            results[load][name].append(figures)
    print_rows("with TLS, " if options.tls else "three nodes, " if part == "three-nodes" else "", results)


def run_one_node(sandbox, options):
    kafka_tls, levada_tls = prepare_tls(sandbox) if options.tls else ([], [])
    kafkas = [] if options.alone else [Kafka(sandbox, BROKER_JVM, KAFKA_SETTINGS + kafka_tls)]
    servers = to_servers(kafkas, [Levada(sandbox, options.levada.resolve(), *levada_tls)])
    if options.tls:
        servers = [server._replace(address=f"tls://{server.address}") for server in servers]
    elif not options.alone:
        for name, arguments in (BARE_NAME, []), (BARE_SYNC_NAME, ["sync"]):
            bare = sandbox.start(LOAD, "bare", *arguments)
            servers.append(Server(name, bare.read(), [bare.child.pid], []))
    yield from measure(sandbox, servers, options)


def run_tools(sandbox: Sandbox, options: argparse.Namespace) -> Iterator[tuple[str, tuple[str, Figures]]]:
    servers = to_servers([Kafka(sandbox, BROKER_JVM, KAFKA_SETTINGS)], [Levada(sandbox, options.levada.resolve())])
    warm_up(sandbox, servers, options)
    runs = [(variant, server) for variant, (_, names) in TOOL_VARIANTS.items() for server in servers if server.name in names]
    for number, (variant, server) in enumerate(runs * options.turns):
        topic = f"perf-{number}"
        sandbox.run(LOAD, "create", server.address, topic, 0, *server.settings)
        yield from ((server.name, result) for result in run_perf_tests(sandbox, server, topic, options.records, variant))
        sandbox.run(LOAD, "delete", server.address, topic)


def run_older(sandbox: Sandbox, options: argparse.Namespace) -> Iterator[tuple[str, tuple[str, Figures]]]:
    kafkas = [] if options.alone else [Kafka(sandbox, BROKER_JVM, KAFKA_SETTINGS)]
    servers = to_servers(kafkas, [Levada(sandbox, options.levada.resolve())])
    servers = [server for server in servers if server.name in (KAFKA_NAME, CACHE_NAME)]
    loads = {"reads of older records in the page cache": fill_page_cache, "reads of older records from the disk": drop_from_page_cache}
    # Each pass has its own topic, because Levada has checked the bytes after a pass.
    passes = [(load, server) for load in loads for server in servers * options.turns]
    files = [store_topic(sandbox, server, f"older-{number}", options.records) for number, (_, server) in enumerate(passes)]
    older_at = time.monotonic() + OLDER_AFTER_S
    warm_up(sandbox, servers, options)
    time.sleep(max(0, older_at - time.monotonic()))
    os.sync()
    for number, (load, server) in enumerate(passes):
        for path in files[number]:
            loads[load](path)
        [line] = sandbox.run(LOAD, "pass", server.address, f"older-{number}", options.records, *server.pids)
        yield server.name, (load, Figures(*json.loads(line)[1]))


def run_three_nodes(sandbox, options):
    kafkas, levadas = [], []
    for folder in "abc":
        kafkas.append(Kafka(sandbox, BROKER_JVM, KAFKA_SETTINGS, kafkas))
        join = ["--join", levadas[0].url.removeprefix("http://")] if levadas else []
        levadas.append(Levada(sandbox, options.levada.resolve(), "--data-dir", folder, *join))
    wait_for(lambda: [node["voter"] for node in levadas[0].http("cluster")["nodes"]], [True] * 3)
    yield from measure(sandbox, to_servers(kafkas, levadas), options)


def run_queues(sandbox: Sandbox, options: argparse.Namespace) -> Iterator[tuple[str, tuple[str, Figures]]]:
    kafka, levada = Kafka(sandbox, BROKER_JVM, KAFKA_SETTINGS + KAFKA_SHARE_GROUPS), Levada(sandbox, options.levada.resolve())
    sandbox.run(LOAD, "fill", kafka.address, options.records)
    # The setting only shortens the filling. A queue syncs its own state for every topic.
    sandbox.run(LOAD, "fill", levada.address, options.records, "durability=page-cache")
    for _ in range(QUEUE_WARM_UP_TURNS):
        run_queue_loads(sandbox, kafka, options.records, options.seconds * 4)
    run_queue_loads(sandbox, levada, options.records, options.seconds / 2, levada.url)
    for _ in range(options.turns):
        of_kafka = run_queue_loads(sandbox, kafka, options.records, options.seconds)
        for load, figures in run_queue_loads(sandbox, levada, options.records, options.seconds, levada.url).items():
            # Kafka has no HTTP, so these loads are compared with its first load.
            yield KAFKA_NAME, (load, of_kafka.get(load, next(iter(of_kafka.values()))))
            yield FSYNC_NAME, (load, figures)


def run_queue_loads(sandbox: Sandbox, broker: Kafka | Levada, records: int, seconds: float, *url: str) -> dict[str, Figures]:
    lines = sandbox.run(LOAD, "queues", broker.address, records, seconds, broker.process.child.pid, *url)
    return {load: Figures(*figures) for load, figures in map(json.loads, lines)}


def run_streams(sandbox, options):
    kafka, levada = Kafka(sandbox, BROKER_JVM, KAFKA_SETTINGS), Levada(sandbox, options.levada.resolve())
    both = Queries(sandbox, kafka, levada)
    queries = [query for query in both.load_orders(options.query_records) if not options.queries or query.name in options.queries]
    # The JVMs compile Kafka and Kafka Streams in a turn that does not count.
    for query in queries:
        both.in_kafka(query)
    yield from compare_queries(both, queries * options.turns)


def run_state(sandbox: Sandbox, options: argparse.Namespace) -> Iterator[tuple[str, tuple[str, Figures]]]:
    kafka = Kafka(sandbox, BROKER_JVM, KAFKA_SETTINGS)
    levada = Levada(sandbox, options.levada.resolve(), "--streams-memory-bytes", options.state_bytes)
    both = Queries(sandbox, kafka, levada, options.state_bytes)
    yield from compare_queries(both, [both.load_visits(options.keys)])


def compare_queries(both: Queries, queries: list[Query]) -> Iterator[tuple[str, tuple[str, Figures]]]:
    for query in queries:
        for name, run in (STREAMS_NAME, both.in_kafka), (FSYNC_NAME, both.in_levada):
            cpu = run(query)
            yield name, (f"{query.title}, {query.records} records", Figures(1 / sum(cpu), *cpu, "/s of CPU time"))


PARTS = {
    "one-node": run_one_node,
    "tools": run_tools,
    "older": run_older,
    "three-nodes": run_three_nodes,
    "queues": run_queues,
    "streams": run_streams,
    "state": run_state,
}


def to_servers(kafkas, levadas):
    kinds = [
        (KAFKA_NAME, kafkas, []),
        (CACHE_NAME, levadas, ["durability=page-cache"]),
        (KAFKA_FLUSH_NAME, kafkas, ["flush.messages=1"]),
        (FSYNC_NAME, levadas, ["durability=fsync"]),
    ]
    return [Server(name, nodes[0].address, [node.process.child.pid for node in nodes], settings) for name, nodes, settings in kinds if nodes]


def prepare_tls(sandbox: Sandbox) -> tuple[list[str], list[str]]:
    """Writes one certificate for both brokers, which the client trusts. Returns the settings of Kafka and the flags of Levada."""
    options = "-x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=bench -addext subjectAltName=IP:127.0.0.1 -keyout -"
    path = sandbox.folder / "server.pem"
    path.write_text("\n".join(sandbox.run("openssl", "req", *options.split())) + "\n")
    os.environ["SSL_CERT_FILE"] = str(path)
    return KAFKA_TLS, ["--tls-cert", str(path), "--tls-key", str(path)]


def measure(sandbox, servers, options):
    warm_up(sandbox, servers, options)
    for server in servers * options.turns:
        yield from ((server.name, result) for result in run_loads(sandbox, server, options.records, options.seconds))


def warm_up(sandbox: Sandbox, servers: list[Server], options: argparse.Namespace) -> None:
    for server in servers:
        # The JVM needs a long warm-up to compile Kafka, and the JVMs of a cluster share the cores.
        run_loads(sandbox, server, options.records, options.seconds * (10 * len(server.pids) if server.name == KAFKA_NAME else 0.5))


def run_loads(sandbox, server, records, seconds):
    lines = sandbox.run(LOAD, server.address, ",".join(map(str, server.pids)), records, seconds, *server.settings)
    return [(load, Figures(*figures)) for load, figures in map(json.loads, lines)]


def store_topic(sandbox: Sandbox, server: Server, topic: str, records: int) -> set[Path]:
    """Returns the log files of the new topic."""
    before = set(sandbox.folder.glob("*/**/*.log"))
    sandbox.run(LOAD, "create", server.address, topic, records, *server.settings)
    files = set(sandbox.folder.glob("*/**/*.log")) - before
    assert sum(path.stat().st_size for path in files) >= records * 1024, f"{server.name}: the records are not in {files}"
    return files


def fill_page_cache(path: Path) -> None:
    """The system may have reclaimed idle pages. The server does not see this read."""
    with path.open("rb") as file:
        while file.read(1 << 20):
            pass


def drop_from_page_cache(path: Path) -> None:
    """The file must be synced, because dirty pages stay."""
    with path.open("rb") as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def run_perf_tests(sandbox, server, topic, records, variant):
    options = f"--record-size 1024 --throughput -1 {TOOL_VARIANTS[variant][0]}"
    summary, cpu = run_perf_test(sandbox, server, topic, records, "kafka-producer-perf-test", options)
    yield f"`kafka-producer-perf-test`, {variant}", Figures(float(re.match(rf"{records} records sent, ([\d.]+) records/sec", summary)[1]), *cpu)
    if server.name == KAFKA_FLUSH_NAME:
        return

    summary, cpu = run_perf_test(sandbox, server, topic, records, "kafka-consumer-perf-test", "")
    columns = summary.split(", ")
    assert int(columns[4]) == records, summary
    # The last column is the rate without the time to join the group.
    yield f"`kafka-consumer-perf-test`, {variant}", Figures(float(columns[-1]), *cpu)


def run_perf_test(sandbox, server, topic, records, tool, options):
    """Returns the tool's summary, and the CPU seconds per record of server and tool."""
    os.sync()
    before = read_clocks(server)
    options = f"--bootstrap-server {server.address} --topic {topic} --num-records {records} {options}"
    lines = sandbox.run(*java_command(tool, "broker", TOOL_JVM), *options.split())
    return lines[-1], [(end - start) / records for start, end in zip(before, read_clocks(server))]


def read_clocks(server):
    """The CPU seconds of the server, and of all clients that have ended."""
    return sum(map(cpu_seconds, server.pids)), os.times().children_user + os.times().children_system


def print_rows(prefix: str, results: Results) -> None:
    has_both_durabilities = set(BASELINES) <= {name for turns in results.values() for name in turns}
    for load, turns in results.items():
        for name in filter(turns.__contains__, BASELINES):
            what = f"{prefix}{load}, {name}" if has_both_durabilities else prefix + load
            baselines = {baseline: turns[baseline] for baseline in BASELINES[name] if baseline in turns}
            unit = turns[name][0].unit
            print_row(what, turns[name], baselines, lambda figures: figures.value, "{:.0f}" + unit)
            if unit == "/s":
                first = dict(islice(baselines.items(), 1))
                print_row(f"{what}: CPU time for a record", turns[name], first, lambda figures: figures.server_cpu * 1e6, "{:.2f} µs")


def print_row(what: str, ours: list[Figures], baselines: dict[str, list[Figures]], pick: Callable[[Figures], float], form: str) -> None:
    """Prints one row for each baseline, or only the figure if there is none."""
    if not baselines:
        print_figure(what, list(map(pick, ours)), form)
    for baseline, theirs in baselines.items():
        print_ratio(what, list(map(pick, ours)), baseline, list(map(pick, theirs)), form)


if __name__ == "__main__":
    main()
