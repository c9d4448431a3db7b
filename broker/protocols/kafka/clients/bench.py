#!/usr/bin/env python3
"""Measures Levada, Kafka, Kafka Streams and a bare server with the same clients, and prints a table for broker/docs/performance.md. Linux only."""

import argparse
import json
import os
import re
import statistics
import sys
import tempfile
from collections import defaultdict, namedtuple
from collections.abc import Iterator
from pathlib import Path

from bench_chart import Bar, draw_chart
from bench_streams import Queries, Query
from install import KAFKA, TARGET, install_go, install_java, java_command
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
KAFKA_NAME, BARE_NAME = f"Kafka {KAFKA['broker']}", "bare server"


Server = namedtuple("Server", "name address pids durability")
# Records per second or a latency in µs, and CPU seconds per record.
Figures = namedtuple("Figures", "value server_cpu client_cpu unit", defaults=["/s"])


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("levada", type=Path, help="the program, built with --release")
    parser.add_argument("--parts", nargs="+", choices=PARTS, help="default: all; with --tls, one-node")
    parser.add_argument("--records", type=int, default=500_000, help="most records of 1 KiB in one load; a node needs three times this")
    parser.add_argument("--query-records", type=int, default=200_000, help="input records of a query in the part streams")
    parser.add_argument("--queries", nargs="+", help="names of the queries of the part streams, such as dedupe; default: all")
    parser.add_argument("--keys", type=int, default=10_000_000, help="keys of the count in the part state, which has one turn")
    parser.add_argument("--state-bytes", type=int, default=256 << 20, help="memory for these keys, in Levada and in RocksDB")
    parser.add_argument("--seconds", type=float, default=1, help="longest time of one load")
    parser.add_argument("--turns", type=int, default=3, help="turns of each server after its warm-up")
    parser.add_argument("--tls", action="store_true", help="both brokers use TLS; omits the bare server and Kafka's perf tools")
    parser.add_argument("--chart", type=Path, help="also writes the ratios to Kafka into this SVG file")
    options = parser.parse_args()
    parts = options.parts or (["one-node"] if options.tls else PARTS)
    if options.tls and parts != ["one-node"]:
        parser.error("--tls is only for the part one-node")
    install_java("broker")
    if "one-node" in parts or "three-nodes" in parts:
        install_go("newest", "load")
    chart = {}
    for title, run in (PARTS[part] for part in parts):
        results = defaultdict(lambda: defaultdict(list))
        with tempfile.TemporaryDirectory(dir=TARGET) as folder, Sandbox(Path(folder)) as sandbox:
            for name, (load, figures) in run(sandbox, options):
                print(name, load, figures, file=sys.stderr)
                results[load][name].append(figures)
        print_table(title, results)
        chart[title] = [to_bar(load, turns) for load, turns in results.items()]
        if options.chart:
            options.chart.write_text(draw_chart(chart), encoding="utf-8")


def run_one_node(sandbox, options):
    kafka_tls, levada_tls = prepare_tls(sandbox) if options.tls else ([], [])
    kafka, levada = Kafka(sandbox, BROKER_JVM, KAFKA_SETTINGS + kafka_tls), Levada(sandbox, options.levada.resolve(), *levada_tls)
    servers = to_servers([kafka], [levada])
    if options.tls:
        servers = [server._replace(address=f"tls://{server.address}") for server in servers]
    else:
        bare = sandbox.start(LOAD, "bare")
        servers.append(Server(BARE_NAME, bare.read(), [bare.child.pid], []))
    yield from measure(sandbox, servers, options)
    for server in [] if options.tls else servers[:2]:
        yield from ((server.name, result) for result in run_perf_tests(sandbox, server, options.records))


def run_three_nodes(sandbox, options):
    kafkas, levadas = [], []
    for folder in "abc":
        kafkas.append(Kafka(sandbox, BROKER_JVM, KAFKA_SETTINGS, kafkas))
        join = ["--join", levadas[0].url.removeprefix("http://")] if levadas else []
        levadas.append(Levada(sandbox, options.levada.resolve(), "--data-dir", folder, *join))
    wait_for(lambda: [node["voter"] for node in levadas[0].http("cluster")["nodes"]], [True] * 3)
    yield from measure(sandbox, to_servers(kafkas, levadas), options)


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
        for name, run in (KAFKA_NAME, both.in_kafka), ("Levada, fsync", both.in_levada):
            cpu = run(query)
            yield name, (query.title, Figures(1 / sum(cpu), *cpu))


PARTS = {
    "one-node": ("One node", run_one_node),
    "three-nodes": ("Three nodes, acks=all", run_three_nodes),
    "streams": ("Queries, for each CPU second of Levada, and of Kafka Streams and its broker together", run_streams),
    "state": ("A state that is larger than its memory, for each CPU second", run_state),
}


def to_servers(kafkas, levadas):
    kafka, levada = ((nodes[0].address, [node.process.child.pid for node in nodes]) for nodes in (kafkas, levadas))
    return [Server(KAFKA_NAME, *kafka, []), *(Server(f"Levada, {mode}", *levada, [mode]) for mode in ("page-cache", "fsync"))]


def prepare_tls(sandbox: Sandbox) -> tuple[list[str], list[str]]:
    """Writes one certificate for both brokers, which the client trusts. Returns the settings of Kafka and the flags of Levada."""
    options = "-x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=bench -addext subjectAltName=IP:127.0.0.1 -keyout -"
    path = sandbox.folder / "server.pem"
    path.write_text("\n".join(sandbox.run("openssl", "req", *options.split())) + "\n")
    os.environ["SSL_CERT_FILE"] = str(path)
    return KAFKA_TLS, ["--tls-cert", str(path), "--tls-key", str(path)]


def measure(sandbox, servers, options):
    for server in servers:
        # The JVM needs a long warm-up to compile Kafka, and the JVMs of a cluster share the cores.
        run_loads(sandbox, server, options.records, options.seconds * (10 * len(server.pids) if server.name == KAFKA_NAME else 0.5))
    for server in servers * options.turns:
        yield from ((server.name, result) for result in run_loads(sandbox, server, options.records, options.seconds))


def run_loads(sandbox, server, records, seconds):
    lines = sandbox.run(LOAD, server.address, ",".join(map(str, server.pids)), records, seconds, *server.durability)
    return [(load, Figures(*figures)) for load, figures in map(json.loads, lines)]


def run_perf_tests(sandbox, server, records):
    create = f"--bootstrap-server {server.address} --create --topic perf --partitions 4"
    sandbox.run(*java_command("kafka-topics", "broker"), *create.split())
    for mode in server.durability:
        alter = f"--bootstrap-server {server.address} --alter --topic perf --add-config durability={mode}"
        sandbox.run(*java_command("kafka-configs", "broker"), *alter.split())

    options = "--record-size 1024 --throughput -1 --command-property acks=all batch.size=262144 linger.ms=5"
    summary, cpu = run_perf_test(sandbox, server, records, "kafka-producer-perf-test", options)
    yield "`kafka-producer-perf-test`", Figures(float(re.match(rf"{records} records sent, ([\d.]+) records/sec", summary)[1]), *cpu)

    summary, cpu = run_perf_test(sandbox, server, records, "kafka-consumer-perf-test", "--timeout 120000")
    columns = summary.split(", ")
    assert int(columns[4]) == records, summary
    # The last column is the rate without the time to join the group.
    yield "`kafka-consumer-perf-test`", Figures(float(columns[-1]), *cpu)


def run_perf_test(sandbox, server, records, tool, options):
    """Returns the tool's summary, and the CPU seconds per record of server and tool."""
    os.sync()
    before = read_clocks(server)
    options = f"--bootstrap-server {server.address} --topic perf --num-records {records} {options}"
    lines = sandbox.run(*java_command(tool, "broker", TOOL_JVM), *options.split())
    return lines[-1], [(end - start) / records for start, end in zip(before, read_clocks(server))]


def read_clocks(server):
    """The CPU seconds of the server, and of all clients that have ended."""
    return sum(map(cpu_seconds, server.pids)), os.times().children_user + os.times().children_system


def print_table(title, results):
    print(f"\n### {title}\n")
    print("| load | server | median | lowest to highest turn | to Kafka | to bare | server µs/record | client µs/record |")
    print("|---" * 8 + "|")
    for load, turns in results.items():
        medians = {name: to_median(figures) for name, figures in turns.items()}
        for name, (value, *cpu, unit) in medians.items():
            spread = f"{min(turns[name]).value:,.0f} to {max(turns[name]).value:,.0f}" if len(turns[name]) > 1 else "one turn"
            ratios = [f"{value / medians[other].value:.2f}" if other in medians else "" for other in (KAFKA_NAME, BARE_NAME)]
            cells = [load if name == KAFKA_NAME else "", name, f"{value:,.0f}{unit}", spread, *ratios, *(f"{seconds * 1e6:.2f}" for seconds in cpu)]
            print("|", " | ".join(cells), "|", flush=True)


def to_median(turns):
    *numbers, units = zip(*turns)
    return Figures(*map(statistics.median, numbers), units[0])


def to_bar(load, turns):
    """Compares the first two servers: Kafka, and Levada with the nearest promise."""
    kafka, levada, *_ = map(to_median, turns.values())
    ratio = levada.value / kafka.value if kafka.unit == "/s" else kafka.value / levada.value
    return Bar(load.strip("`"), *(f"{float(f'{it.value:.3g}'):,.0f}{it.unit}" for it in (levada, kafka)), ratio)


if __name__ == "__main__":
    main()
