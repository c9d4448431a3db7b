"""Compares random queries and those of analyst.sql with DuckDB, and persistent and push queries with the same texts run once.
Joins with tables that change are compared with DuckDB in all three kinds of query, and so are live queries after each part of the records.

A seed decides the records and the queries of one round. `.ci/sql LEVADA --seed 7 --query b12` repeats one query of a round.
"""

import argparse
import os
import re
import sys
import tempfile
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from http.client import HTTPException
from itertools import cycle
from pathlib import Path
from random import Random

import changes
import data
import duckdb
from bounded import Bounded
from continuous import Continuous
from expressions import Dice, for_duckdb, for_levada
from live import Viewer
from processes import Sandbox
from relations import Relation
from rows import difference

from broker import Broker, Json, Refused, Result, Row

BOUNDED_QUERIES = 500
LIVE_QUERIES = 40
PERSISTENT_QUERIES = 60
PUSH_QUERIES = 16
# Over tables that change. All run once, and the first ones also as persistent or as push queries, in turns.
CHANGING_QUERIES = 4 * len(changes.RELATIONS)
CHANGING_CONTINUOUS_QUERIES = len(changes.RELATIONS)


@dataclass
class Tally:
    constructs: dict[str, Counter[str]] = field(default_factory=dict)
    passed: Counter[str] = field(default_factory=Counter)
    with_rows: Counter[str] = field(default_factory=Counter)
    without_duckdb: int = 0
    too_large: int = 0
    failures: int = 0


class Round:
    def __init__(self, options: argparse.Namespace, seed: int, tally: Tally) -> None:
        self.options = options
        self.seed = seed
        self.tally = tally
        self.parts = data.random_parts(Random(seed))

    def run_live(self, broker: Broker) -> None:
        """Writes the records, which `run_bounded` reads too."""
        dice = Dice(f"live {self.seed}")
        queries = self.selected({f"l{number}": Bounded(dice).statement(1 + number % 2) for number in range(LIVE_QUERIES)})
        viewers = {name: Viewer(broker.sql_lines(f"LIVE {for_levada(query.text)}")) for name, query in queries.items()}
        for written, part in enumerate(self.parts, 1):
            data.write_part(broker, part)
            database = data.load_duckdb(self.parts[:written])
            for name, query in list(queries.items()):
                try:
                    expected = database.execute(for_duckdb(query.text)).fetchall()
                    self.judge(f"live, part {written}", name, query, expected, viewers[name].follow(expected, query.is_ordered))
                except duckdb.NotImplementedException:
                    self.tally.without_duckdb += 1
                    del queries[name]
                except Refused as error:
                    self.fail("live", name, queries.pop(name), [str(error)])

    def run_bounded(self, broker: Broker) -> None:
        database = data.load_duckdb(self.parts)
        dice = Dice(f"bounded {self.seed}")
        queries = {f"b{number}": Bounded(dice).statement(1 + number % 3) for number in range(BOUNDED_QUERIES)}
        self.count(dice)
        for name, query in self.selected(analyst_queries() | queries).items():
            self.run_once("analyst" if name.startswith("a") else "bounded", name, query, broker, database)

    def run_continuous(self, broker: Broker) -> None:
        dice = Dice(f"continuous {self.seed}")
        queries = {f"p{number}": Continuous(dice).statement(1 + number % 3) for number in range(PERSISTENT_QUERIES)}
        pushed = self.selected({f"e{number}": Continuous(dice).statement(1 + number % 3) for number in range(PUSH_QUERIES)})
        queries = self.selected(queries)
        self.count(dice)
        if not queries and not pushed:
            return
        first, second, *middle, last = self.parts
        data.write_part(broker, first)
        # Half of the queries begin with a longer backlog.
        created = {name: query for name, query in queries.items() if int(name[1:]) % 2 == 0 and self.create(broker, name, query)}
        data.write_part(broker, second)
        broker.kill_and_restart()
        created |= {name: query for name, query in queries.items() if int(name[1:]) % 2 == 1 and self.create(broker, name, query)}
        for part in middle:
            data.write_part(broker, part)
            # Unlike the first kill, this one finds all state committed.
            for name in created:
                broker.sql(f"SELECT COUNT(*) FROM {name}")
            broker.kill_and_restart()
        responses = {name: self.push(broker, name, query) for name, query in pushed.items()}
        echo = [data.echo_of(part) for part in self.parts]
        for part in [last, *echo]:
            data.write_part(broker, part)

        database = data.load_duckdb(self.parts + echo)
        for name, query in (created | pushed).items():
            once = self.run_once("continuous, run once", name, query, broker, database)
            if once is None:
                continue
            try:
                if name in created:
                    stored = broker.sql(f"SELECT {', '.join(query.names())} FROM {name}")
                    self.judge("persistent", name, query, once.rows, stored)
                elif lines := responses[name]:
                    self.judge("push", name, query, once.rows, follow(lines, once))
            except Refused as error:
                self.fail("continuous", name, query, [str(error)])

    def run_changing(self, broker: Broker) -> None:
        dice = Dice(f"changing {self.seed}")
        cases = {f"c{number}": changes.random_case(dice) for number in range(CHANGING_QUERIES)}
        self.count(dice)
        queries = self.selected({name: case.query for name, case in cases.items()})
        continuous = zip(list(cases)[:CHANGING_CONTINUOUS_QUERIES], cycle(["persistent", "push"]))
        modes = {name: mode for name, mode in continuous if name in queries and mode in cases[name].modes}
        timeline = changes.Timeline(dice.random)
        timeline.declare_sources(broker)
        created = set()
        responses = {}
        for half in (0, 1):
            timeline.write_half(broker, half)
            for name in (name for name in modes if cases[name].sees_own_time == bool(half)):
                if modes[name] == "push":
                    responses[name] = self.push(broker, name, queries[name])
                elif self.create(broker, name, queries[name]):
                    created.add(name)

        current = timeline.load_duckdb(has_history=False)
        history = timeline.load_duckdb(has_history=True)
        for name, query in queries.items():
            once = self.run_once("changing tables, run once", name, query, broker, current)
            if once is None or name not in modes:
                continue
            expected = replace(once, rows=history.execute(for_duckdb(query.text)).fetchall())
            try:
                if name in created:
                    # With `*`, the order of the stored columns counts too.
                    self.judge("changing tables, persistent", name, query, expected.rows, broker.sql(f"SELECT * FROM {name}"))
                elif lines := responses.get(name):
                    self.judge("changing tables, push", name, query, expected.rows, follow(lines, expected))
            except Refused as error:
                self.fail("changing tables", name, query, [str(error)])

    def run_once(self, check: str, name: str, query: Relation, broker: Broker, database: duckdb.DuckDBPyConnection) -> Result | None:
        try:
            actual = broker.sql(for_levada(query.text))
            expected = database.execute(for_duckdb(query.text)).fetchall()
        except duckdb.NotImplementedException:
            # Such as a FULL JOIN in a correlated query.
            self.tally.without_duckdb += 1
            return actual
        except (Refused, duckdb.Error) as error:
            if check == "bounded" and re.search(r"sql-too-large: .* more than \d+ stages", str(error)):
                print(f"too many stages: --seed {self.seed} --query {name}")
                self.tally.too_large += 1
            else:
                self.fail(check, name, query, [f"{type(error).__name__}: {error}"])
            return None
        except (ConnectionError, HTTPException):
            self.fail(check, name, query, ["the broker has ended", *broker.process.log.read_text().splitlines()[-3:]])
            broker.kill_and_restart()
            return None
        self.judge(check, name, query, expected, actual)
        return actual

    def create(self, broker: Broker, name: str, query: Relation) -> bool:
        try:
            broker.sql(f"CREATE {'TABLE' if query.is_table else 'STREAM'} {name} AS {for_levada(query.text)}")
        except Refused as error:
            self.fail("persistent", name, query, [str(error)])
            return False
        return True

    def push(self, broker: Broker, name: str, query: Relation) -> Iterator[Json] | None:
        """Returns when the query runs."""
        text = for_levada(query.text)
        # After EMIT CHANGES, a LIMIT would end the query.
        text = f"SELECT * FROM ({text}) whole" if re.search(r"LIMIT \d+$", text) else text
        lines = broker.sql_lines(f"{text} EMIT CHANGES", **{"from": "earliest"})
        try:
            next(line for line in lines if line["type"] == "columns")
        except Refused as error:
            self.fail("push", name, query, [str(error)])
            return None
        return lines

    def judge(self, check: str, name: str, query: Relation, expected: list[Row], actual: Result) -> None:
        if lines := difference(expected, actual.rows, query.is_ordered):
            self.fail(check, name, query, lines + [f"warning: {warning}" for warning in actual.warnings])
        else:
            self.tally.passed[check] += 1
            self.tally.with_rows[check] += bool(expected)

    def fail(self, check: str, name: str, query: Relation, lines: list[str]) -> None:
        self.tally.failures += 1
        texts = [for_levada(query.text)]
        if self.options.query and "«" in query.text:
            texts.append(f"for DuckDB: {for_duckdb(query.text)}")
        print(f"FAILED {check}: --seed {self.seed} --query {name}", *texts, *lines, sep="\n    ", flush=True)

    def selected(self, queries: dict[str, Relation]) -> dict[str, Relation]:
        return {name: query for name, query in queries.items() if re.fullmatch(self.options.query or ".*", name)}

    def count(self, dice: Dice) -> None:
        for subject, counts in dice.counts.items():
            self.tally.constructs.setdefault(subject, Counter()).update(counts)


def analyst_queries() -> dict[str, Relation]:
    """Each has the name of its first line in the file."""
    queries = {}
    text = Path(__file__).with_name("analyst.sql").read_text()
    for match in re.finditer(r"^(?:SELECT|WITH|\()[^;]*", text, re.MULTILINE):
        # The last ORDER BY counts if no open parenthesis is around it.
        _, found, end = match[0].rpartition("ORDER BY")
        is_ordered = bool(found) and end.count("(") == end.count(")")
        line = text.count("\n", 0, match.start()) + 1
        queries[f"a{line}"] = Relation(match[0], [], 0, is_ordered=is_ordered)
    return queries


def follow(lines: Iterator[Json], expected: Result) -> Result:
    """Applies the changes of a push query, until it has read everything and has the expected rows, or has nothing more to send."""
    rows: dict[object, Row] = {}
    warnings = []
    idle_lines = 0
    read = 0
    for number, line in enumerate(lines):
        # Each write gives a progress line, also if it gives no row.
        if line["type"] == "progress" and line["read"] > read:
            read, idle_lines = line["read"], 0
        idle_lines = idle_lines + 1 if line["type"] == "progress" and line["lag"] == 0 else 0
        if line["type"] == "row":
            rows[line.get("key", number)] = tuple(line["row"][name] for name in expected.columns)
        elif line["type"] == "delete":
            rows.pop(line["key"], None)
        elif line["type"] == "warning":
            warnings.append(line["detail"])
        elif idle_lines == 4 or (idle_lines and not difference(expected.rows, list(rows.values()))):
            break
    return Result(expected.columns, list(rows.values()), warnings)


def report(tally: Tally, is_whole: bool) -> bool:
    """Returns whether the run has passed."""
    absent = []
    if is_whole:
        for subject, counts in sorted(tally.constructs.items()):
            shown = {for_levada(construct).replace("@", "").strip() or "none": count for construct, count in counts.items()}
            print(f"{subject}: {'; '.join(f'{construct} ×{count}' for construct, count in shown.items())}")
            absent += [f"{subject}: {construct}" for construct, count in shown.items() if count == 0]
    for construct in absent:
        print(f"FAILED: no query has {construct}")
    for check, count in tally.passed.items():
        print(f"{check}: {count} queries agree, {tally.with_rows[check]} of them with rows")
    print(f"{tally.without_duckdb} queries were not compared, because DuckDB cannot run them")
    print(f"{tally.too_large} bounded queries were beyond the limit of stages; 1 of 100 may be")
    print(f"{tally.failures} queries have failed")
    return bool(tally.passed) and not tally.failures and not absent and tally.too_large * 100 <= tally.passed["bounded"]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("levada", help="the built program")
    parser.add_argument("--seed", type=int, help="run only this round; otherwise LEVADA_SOAK is the number of rounds")
    parser.add_argument("--query", help="run only the queries with this name, which may be a regular expression")
    options = parser.parse_args()
    tally = Tally()
    for seed in range(int(os.environ.get("LEVADA_SOAK", "1"))) if options.seed is None else [options.seed]:
        round = Round(options, seed, tally)
        for runs in ([round.run_live, round.run_bounded, round.run_changing], [round.run_continuous]):
            with tempfile.TemporaryDirectory() as folder, Sandbox(Path(folder)) as sandbox:
                broker = Broker(sandbox, os.path.abspath(options.levada))
                data.declare_sources(broker)
                for run in runs:
                    run(broker)
    sys.exit(not report(tally, is_whole=options.seed is None and not options.query))


if __name__ == "__main__":
    main()
