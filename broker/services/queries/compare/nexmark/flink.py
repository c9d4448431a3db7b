"""Runs the queries of flink.sql in Flink, from topic to topic of a broker, and measures their CPU time."""

import os
import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from install import QUICK_JVM, TARGET
from processes import Sandbox, cpu_seconds

from nexmark.results import Results
from nexmark.statements import HERE, QUERIES, SOURCES, Statement, read_statements

JARS = TARGET.parent / "flink"
FORMS = read_statements("flink.sql")
JVM = [
    # The collector that needs the least CPU time, and a heap that gets its pages at the start.
    *["-XX:+UseParallelGC", "-Xms4G", "-Xmx4G", "-XX:+AlwaysPreTouch"],
    # The threads of the JIT compiler never end, so that their time can be read.
    "-XX:-UseDynamicNumberOfCompilerThreads",
    "-Dorg.slf4j.simpleLogger.defaultLogLevel=error",
]
SETTINGS = {
    **dict.fromkeys(["jobmanager.bind-host", "taskmanager.bind-host", "rest.bind-address"], "127.0.0.1"),
    **dict.fromkeys(["jobmanager.rpc.address", "taskmanager.host", "rest.address"], "127.0.0.1"),
    "rest.bind-port": "0",
    "parallelism.default": "1",
    "restart-strategy.type": "none",
    "taskmanager.memory.managed.size": "2g",
    "table.local-time-zone": "UTC",
    "execution.checkpointing.mode": "EXACTLY_ONCE",
    "execution.checkpointing.interval": "30s",
    "execution.checkpointing.incremental": "true",
    "table.exec.mini-batch.enabled": "true",
    "table.exec.mini-batch.allow-latency": "2s",
    "table.exec.mini-batch.size": "50000",
    "pipeline.object-reuse": "true",
    # One task cannot reorder the changes of a key.
    "table.exec.sink.upsert-materialize": "NONE",
}
# The keys of the results whose rows change. The other results only get new rows.
KEYS = {"q19": "auction, place"}
# Levada writes a row of a rank only once for a batch of records. The buffer does the same for Flink.
UPSERTS = {"connector": "upsert-kafka", "key.format": "json", "sink.buffer-flush.max-rows": "50000", "sink.buffer-flush.interval": "2s"}
# The short job reads one of so many records.
SHORT_JOB_DIVISOR = 10


class Cpu(NamedTuple):
    flink: float
    broker: float


class Flink:
    """One JVM, which runs one job after the other."""

    def __init__(self, sandbox: Sandbox, state_backend: str) -> None:
        checkpoints = (sandbox.folder / "checkpoints").as_uri()
        settings = {**SETTINGS, "state.backend.type": state_backend, "execution.checkpointing.dir": checkpoints}
        java = ["java", "-Xlog:disable", *JVM, f"-Djava.io.tmpdir={sandbox.folder}", "-cp", f"{JARS}:{JARS}/*"]
        self.process = sandbox.start(*java, "FlinkJobs", *(f"{name}={value}" for name, value in settings.items()))
        self.jobs = 0

    def warm_up(self, results: Results, form: Statement) -> None:
        self._run(results, form, count_records(results, form))

    def measure(self, results: Results, form: Statement) -> Cpu:
        """The CPU seconds for each record. Flink's are without the start, the warm-up and the end of the job: a short job has these too."""
        counts = count_records(results, form)
        short_counts = {name: count // SHORT_JOB_DIVISOR for name, count in counts.items()}
        short = self._run(results, form, short_counts)
        whole = self._run(results, form, counts)
        records = sum(counts.values())
        return Cpu((whole.flink - short.flink) / (records - sum(short_counts.values())), whole.broker / records)

    def _run(self, results: Results, form: Statement, counts: dict[str, int]) -> Cpu:
        """Reads so many records of each source. At their end, Flink closes all windows, and commits with a checkpoint."""
        self.jobs += 1
        broker, sink = results.broker, f"flink_{self.jobs}"
        kind = "TABLE" if form.name in KEYS else "STREAM"
        broker.sql(f"CREATE {kind} {sink} WITH (PARTITIONS=1)")
        sources = [declare_source(SOURCES[name], broker.address, count) for name, count in counts.items()]
        statements = [*sources, form.text, declare_sink(form, broker.address, sink)]
        assert self.process.ask(";".join(statements).replace("\n", " ")) == "submitted"
        before = self._read_clocks(results)
        assert self.process.read() == "finished"
        after = self._read_clocks(results)
        if counts == count_records(results, form):
            results.check_topic(to_query(form), sink)
        broker.sql(f"DROP {kind} {sink} DELETE TOPIC")
        return Cpu(after.flink - before.flink, after.broker - before.broker)

    def _read_clocks(self, results: Results) -> Cpu:
        pid = self.process.child.pid
        return Cpu(cpu_seconds(pid) - read_compiler_seconds(pid), cpu_seconds(results.broker.process.child.pid))


def install_flink() -> None:
    goal = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies"
    maven = ["mvn", "--batch-mode", "--quiet", "--activate-profiles=cluster", goal, f"-DoutputDirectory={JARS}"]
    environment = {**os.environ, "MAVEN_OPTS": " ".join([os.environ.get("MAVEN_OPTS", ""), *QUICK_JVM])}
    subprocess.run(maven, cwd=HERE, env=environment, check=True, stdout=sys.stderr)
    javac = ["javac", *(f"-J{option}" for option in QUICK_JVM), "-proc:none", "-cp", f"{JARS}/*", "-d", str(JARS), "FlinkJobs.java"]
    subprocess.run(javac, cwd=HERE, check=True)


def to_query(form: Statement) -> Statement:
    """For example, `q7_ranked` is a form of `q7`."""
    return QUERIES[form.name.split("_")[0]]


def count_records(results: Results, form: Statement) -> dict[str, int]:
    return {name: results.counts[name] for name in to_query(form).sources}


def declare_source(source: Statement, address: str, count: int) -> str:
    """The JSON has times as milliseconds, which Flink reads only as numbers."""
    columns = ", ".join(f"`{name}` {kind.replace('TIMESTAMP', 'BIGINT')} NOT NULL" for name, kind in source.columns.items())
    options = {
        "connector": "kafka",
        "format": "json",
        "topic": source.name,
        "properties.bootstrap.servers": address,
        "properties.isolation.level": "read_committed",
        "properties.max.poll.records": "5000",
        "scan.startup.mode": "earliest-offset",
        "scan.bounded.mode": "specific-offsets",
        "scan.bounded.specific-offsets": f"partition:0,offset:{count}",
    }
    time = "event_time AS TO_TIMESTAMP_LTZ(ts, 3), WATERMARK FOR event_time AS event_time"
    return f"CREATE TABLE {source.name} ({columns}, {time}) WITH ({format_options(options)})"


def declare_sink(form: Statement, address: str, topic: str) -> str:
    key = KEYS.get(form.name)
    options = {
        **(UPSERTS if key else {"connector": "kafka"}),
        "value.format": "json",
        "topic": topic,
        "properties.bootstrap.servers": address,
        "properties.batch.size": str(256 << 10),
        "properties.linger.ms": "100",
        "properties.transaction.timeout.ms": "600000",
        "sink.delivery-guarantee": "exactly-once",
        "sink.transactional-id-prefix": topic,
    }
    constraint = f"(PRIMARY KEY ({key}) NOT ENFORCED)" if key else ""
    return f"CREATE TABLE sink {constraint} WITH ({format_options(options)}) AS SELECT * FROM {form.name}"


def format_options(options: dict[str, str]) -> str:
    return ", ".join(f"'{name}' = '{value}'" for name, value in options.items())


def read_compiler_seconds(pid: int) -> float:
    """The CPU time of a JVM's JIT compiler."""
    nanoseconds = 0
    for thread in Path(f"/proc/{pid}/task").iterdir():
        # Other threads may end meanwhile.
        with suppress(FileNotFoundError, ProcessLookupError):
            if "CompilerThre" in (thread / "comm").read_text():
                nanoseconds += int((thread / "schedstat").read_text().split()[0])
    return nanoseconds / 1e9
