"""Measures Nexmark's queries in Levada, five of them also in Flink, and prints a table for broker/docs/internals/measurements.md. Linux only."""

import argparse
import sys
import tempfile
import time
from collections import defaultdict
from dataclasses import dataclass, field
from pathlib import Path

from bench_table import print_figure, print_head, print_ratio
from install import TARGET
from processes import Sandbox, cpu_seconds

from broker import Broker
from nexmark.events import Events
from nexmark.flink import FORMS, Cpu, Flink, install_flink, to_query
from nexmark.results import Results, WrongResult
from nexmark.statements import QUERIES, SOURCES, Statement

STEP_MS = 1
# Only 4 of 50 events are no bids. A query that reads only those gets so many times the events, or its start would be most of its work.
WITHOUT_BIDS_FACTOR = 10


@dataclass
class Rounds:
    """The CPU seconds for each input record, by the name of the query or of Flink's form."""

    levada: dict[str, list[float]] = field(default_factory=lambda: defaultdict(list))
    flink: dict[str, list[Cpu]] = field(default_factory=lambda: defaultdict(list))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("levada", type=Path, help="the program, built with the profile dist")
    parser.add_argument("--events", type=int, default=200_000, help="persons, auctions and bids together; q3 and q8 get ten times as many")
    parser.add_argument("--turns", type=int, default=3, help="rounds of each query")
    parser.add_argument("--queries", nargs="+", choices=QUERIES, default=list(QUERIES), metavar="QUERY", help="such as q5; default: all")
    parser.add_argument("--flink", choices=["rocksdb", "hashmap", "none"], default="rocksdb", help="Flink's state backend, or no Flink")
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    queries = [QUERIES[name] for name in options.queries]
    has_flink = options.flink != "none" and any(query.name in FORMS for query in queries)
    if has_flink:
        install_flink()
    rounds = Rounds()
    with tempfile.TemporaryDirectory(dir=TARGET.parent) as folder, Sandbox(Path(folder)) as sandbox:
        flink = Flink(sandbox, options.flink) if has_flink else None
        for factor in 1, WITHOUT_BIDS_FACTOR:
            if group := [query for query in queries if ("bid" in query.sources) == (factor == 1)]:
                broker = Broker(sandbox, options.levada.resolve(), f"--data-dir=events-{factor}")
                sources = [name for name in SOURCES if any(name in query.sources for query in group)]
                results = Results(broker, Events(options.events * factor, STEP_MS, options.seed), sources)
                run_rounds(results, flink, group, options.turns, rounds)
                broker.process.kill()
    print_rows(queries, rounds)


def run_rounds(results: Results, flink: Flink | None, queries: list[Statement], count: int, rounds: Rounds) -> None:
    forms = [form for form in FORMS.values() if to_query(form) in queries]
    if flink:
        for form in forms:
            flink.warm_up(results, form)
    for query in queries * count:
        rounds.levada[query.name].append(measure_levada(results, query))
        log(f"Levada {query.name}", rounds.levada[query.name][-1])
        for form in forms:
            if flink and to_query(form) == query:
                rounds.flink[form.name].append(flink.measure(results, form))
                log(f"Flink {form.name}", rounds.flink[form.name][-1].flink)


def measure_levada(results: Results, query: Statement) -> float:
    """From before the statement until all rows are committed."""
    broker = results.broker
    before = cpu_seconds(broker.process.child.pid)
    broker.sql(query.text)
    # This waits for the query. It reads the result as a stream, because a table would first build its index.
    warnings = broker.sql(f"CREATE STREAM changes WITH (KAFKA_TOPIC='{query.name}'); SELECT ROWOFFSET FROM changes LIMIT 1").warnings
    seconds: float = cpu_seconds(broker.process.child.pid) - before
    if warnings:
        raise WrongResult(f"{query.name}: {warnings}")
    written = count_written(broker, query)
    results.check_persistent(query)
    assert count_written(broker, query) == written, f"{query.name} has written rows after its time was taken"
    broker.sql(f"DROP STREAM changes; DROP {query.kind} {query.name} DELETE TOPIC")
    return seconds / sum(results.counts[name] for name in query.sources)


def count_written(broker: Broker, query: Statement) -> int:
    return sum(task["records_out"] for task in broker.http(f"processors/{query.name}")["tasks"])


def log(name: str, seconds: float) -> None:
    print(f"{time.strftime('%X')} {name}: {1 / seconds:,.0f} records/s", file=sys.stderr)


def print_rows(queries: list[Statement], rounds: Rounds) -> None:
    print_head()
    for query in queries:
        what = f"Nexmark {query.name}: {query.comment}"
        ours = [1 / seconds for seconds in rounds.levada[query.name]]
        forms = [name for name in rounds.flink if to_query(FORMS[name]) == query]
        if not forms:
            print_figure(what, ours, "{:.0f}/s")
        for name in forms:
            flink = "Flink" + name.removeprefix(query.name).replace("_", ", ")
            print_ratio(what, ours, flink, [1 / cpu.flink for cpu in rounds.flink[name]], "{:.0f}/s")
            print_ratio(what, ours, f"{flink} with its broker", [1 / sum(cpu) for cpu in rounds.flink[name]], "{:.0f}/s")


if __name__ == "__main__":
    main()
