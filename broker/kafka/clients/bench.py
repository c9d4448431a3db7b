#!/usr/bin/env python3
"""Measures Levada, Kafka and a bare server with the same clients, and prints a table for broker/docs/performance.md. Linux only."""

import argparse
import json
import os
import re
import statistics
import sys
import tempfile
from collections import defaultdict, namedtuple
from pathlib import Path

from install import KAFKA, TARGET, install_go, install_jars, java_command
from processes import Kafka, Levada, Sandbox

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

Server = namedtuple("Server", "name address pid durability")
# Records per second, and CPU seconds per record.
Figures = namedtuple("Figures", "rate server_cpu client_cpu")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("levada", type=Path, help="the program, built with --release")
    parser.add_argument("--records", type=int, default=500_000, help="most records of 1 KiB in one load; the disk needs three times this")
    parser.add_argument("--seconds", type=float, default=1, help="longest time of one load")
    parser.add_argument("--turns", type=int, default=3, help="turns of each server after its warm-up")
    parser.add_argument("--tls", action="store_true", help="both brokers use TLS; omits the bare server and Kafka's perf tools")
    options = parser.parse_args()
    install_jars("broker")
    install_go("newest", "load")
    with tempfile.TemporaryDirectory(dir=TARGET) as folder, Sandbox(Path(folder)) as sandbox:
        kafka_tls, levada_tls = prepare_tls(sandbox) if options.tls else ([], [])
        kafka, levada = Kafka(sandbox, BROKER_JVM, KAFKA_SETTINGS + kafka_tls), Levada(sandbox, options.levada.resolve(), *levada_tls)
        servers = [
            Server(KAFKA_NAME, kafka.address, kafka.process.child.pid, []),
            *(Server(f"Levada, {mode}", levada.address, levada.process.child.pid, [mode]) for mode in ("page-cache", "fsync")),
        ]
        if options.tls:
            servers = [server._replace(address=f"tls://{server.address}") for server in servers]
        else:
            bare = sandbox.start(LOAD, "bare")
            servers.append(Server(BARE_NAME, bare.read(), bare.child.pid, []))
        results = defaultdict(lambda: defaultdict(list))
        for server, (load, figures) in measure(sandbox, servers, options):
            print(server.name, load, figures, file=sys.stderr)
            results[load][server.name].append(figures)
    print_table(results)


def prepare_tls(sandbox: Sandbox) -> tuple[list[str], list[str]]:
    """Writes one certificate for both brokers, which the client trusts. Returns the settings of Kafka and the flags of Levada."""
    options = "-x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=bench -addext subjectAltName=IP:127.0.0.1 -keyout -"
    path = sandbox.folder / "server.pem"
    path.write_text("\n".join(sandbox.run("openssl", "req", *options.split())) + "\n")
    os.environ["SSL_CERT_FILE"] = str(path)
    return KAFKA_TLS, ["--tls-cert", str(path), "--tls-key", str(path)]


def measure(sandbox, servers, options):
    for server in servers:
        # The JVM needs a long warm-up to compile Kafka.
        run_loads(sandbox, server, options.records, options.seconds * (10 if server.name == KAFKA_NAME else 0.5))
    for server in servers * options.turns:
        yield from ((server, result) for result in run_loads(sandbox, server, options.records, options.seconds))
    for server in [] if options.tls else servers[:2]:
        yield from ((server, result) for result in run_perf_tests(sandbox, server, options.records))


def run_loads(sandbox, server, records, seconds):
    lines = sandbox.run(LOAD, server.address, server.pid, records, seconds, *server.durability)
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
    before = cpu_seconds(server)
    options = f"--bootstrap-server {server.address} --topic perf --num-records {records} {options}"
    lines = sandbox.run(*java_command(tool, "broker", TOOL_JVM), *options.split())
    return lines[-1], [(end - start) / records for start, end in zip(before, cpu_seconds(server))]


def cpu_seconds(server):
    """Of the server, and of all clients that have ended."""
    fields = Path(f"/proc/{server.pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / 100, os.times().children_user + os.times().children_system


def print_table(results):
    print("| load | server | records/s | slowest to fastest turn | to Kafka | to bare | server µs/record | client µs/record |")
    print("|---" * 8 + "|")
    for load, turns in results.items():
        medians = {name: Figures(*map(statistics.median, zip(*figures))) for name, figures in turns.items()}
        for name, (rate, *cpu) in medians.items():
            spread = f"{min(turns[name]).rate:,.0f} to {max(turns[name]).rate:,.0f}" if len(turns[name]) > 1 else "one turn"
            ratios = [f"{rate / medians[other].rate:.2f}" if other in medians else "" for other in (KAFKA_NAME, BARE_NAME)]
            cells = [load if name == KAFKA_NAME else "", name, f"{rate:,.0f}", spread, *ratios, *(f"{seconds * 1e6:.2f}" for seconds in cpu)]
            print("|", " | ".join(cells), "|")


if __name__ == "__main__":
    main()
