"""The promise as a check: each commit of the mirror, and each result of a query, equals the application's note of its counter."""

import threading
from collections import Counter, deque
from collections.abc import Iterator

from application import BALANCES, MONEY, MONEY_TABLES, QUERIES, Application
from brokers import CONNECTION_ERRORS, Broker, Json, Mirror, Problem, canonical, fold
from servers import pauses, until

MONEY_QUERY = "the balances"
ALL_QUERIES = {**QUERIES, MONEY_QUERY: BALANCES}
VIEWS = {"joined": "a join", "balances": MONEY_QUERY}
# The only warning that excuses wrong rows.
HALF_TRANSACTION = "half a transaction"


class Checker:
    def __init__(self, application: Application, mirror: Mirror) -> None:
        self.application = application
        self.mirror = mirror
        self.broker = mirror.broker
        self.violations: list[str] = []
        # How many states of each reader were checked.
        self.counts: Counter[str] = Counter()
        # For each failover and restore of the database: a number between the transactions before it and those after it.
        self.rewinds: list[int] = []
        # From a restore of the broker until the next copy has committed.
        self.is_restoring = False
        self.consumers: dict[str, Consumer] = {}
        self.last_commit = 0
        # The counter that each page shows.
        self.shown: dict[str, int] = {}

    def start(self) -> None:
        for view, query in VIEWS.items():
            self.broker.sql(f"CREATE MATERIALIZED VIEW {view} AS {ALL_QUERIES[query]}")
        for query in ALL_QUERIES:
            threading.Thread(target=self._watch, args=(query,), daemon=True).start()

    def settle(self) -> None:
        """Commits a transaction. Each reader must get it, or a later one."""
        number = self.application.transact()
        self.run_queries(number)
        until(lambda: all(self.shown.get(query, 0) >= number for query in QUERIES), lambda: (number, self.shown, self.violations))
        self.read_topics()
        assert self.last_commit >= number, "a query has seen a transaction that no commit record has"

    def run_queries(self, least: int) -> None:
        """Runs each query, and reads each view, until the result has no warning. Then it must have the transaction `least`."""
        for query, sql in [*ALL_QUERIES.items(), *((query, f"SELECT * FROM {view}") for view, query in VIEWS.items())]:
            waits = pauses()
            while warnings := self._query(query, sql, least):
                assert next(waits, False), warnings

    def read_topics(self) -> None:
        """Checks the commits, and the versions of the views, since the last call."""
        for record in self._consumer(f"__mirror.{self.mirror.name}").take():
            if record["key"] == "commit":
                self._check_commit(record["offset"], record["value"]["tables"])
        for view, query in VIEWS.items():
            for values in self._consumer(view).transactions():
                self._check_result(f"the view {view}", query, list(values.values()))

    def assert_no_violation(self) -> None:
        found = self.application.failures + self.violations
        assert not found, "\n".join([f"{len(found)} violations:", *found[:10]])

    def begin_again(self) -> None:
        """For a broker with an earlier state, which uses offsets again."""
        self.consumers.clear()
        self.last_commit = 0
        for view in VIEWS:
            self._consumer(view).take()

    def _consumer(self, topic: str) -> Consumer:
        if topic not in self.consumers:
            self.consumers[topic] = Consumer(self.broker, topic)
        return self.consumers[topic]

    def _query(self, query: str, sql: str, least: int) -> list[str]:
        """Returns the warnings."""
        result = self.broker.sql(sql)
        rows = [dict(zip(result.columns, row, strict=True)) for row in result.rows]
        number = None if self._is_excused(result.warnings, self.is_restoring) else self._check_result("a query", query, rows)
        if number is not None and number < least and not result.warnings:
            self.violations.append(f"a query: {sql} has the transaction {number}, but {least} was committed before")
        return result.warnings

    def _watch(self, query: str) -> None:
        while True:
            try:
                last = 0
                # A page may get its versions late.
                may_be_warned = self.is_restoring
                for rows, warnings in versions(self.broker.lines(f"LIVE {ALL_QUERIES[query]}")):
                    may_be_warned = self._is_excused(warnings, may_be_warned)
                    if not may_be_warned and (number := self._check_result("a page", query, rows)) is not None:
                        self._check_order("a page", last, number)
                        last = self.shown[query] = number
            except Problem as problem:
                # A restore makes a new operator token.
                if not problem.body["retryable"] and problem.body["status"] != 401:
                    self.violations.append(f"a page: {query} has ended: {problem}")
            except CONNECTION_ERRORS:
                pass
            if self.application.has_stopped.wait(0.3):
                return

    def _is_excused(self, warnings: list[str], may_be_warned: bool) -> bool:
        is_warned = any(HALF_TRANSACTION in warning for warning in warnings)
        if is_warned and not may_be_warned:
            self.violations.append(f"a warning without a reason: {warnings}")
        return is_warned

    def _check_commit(self, offset: int, tables: Json) -> None:
        self.counts["a commit"] += 1
        ready = {name: self._consumer(name).values_before(table["end"]) for name, table in tables.items() if not table.get("failure")}
        if "counter" not in ready:
            return
        number = ready["counter"][0]["n"]
        what = f"a commit: offset {offset}, with the transaction {number}"
        self._check_order("a commit", self.last_commit, number)
        self.last_commit = number
        if all(table in ready for table in MONEY_TABLES):
            self._check_money(what, sum(row["balance"] for table in MONEY_TABLES for row in ready[table]))
        note = self.application.notes.get(number)
        for name in ready.keys() - MONEY_TABLES:
            self._compare(f"{what}: {name}", ready[name], note.tables.get(name) if note else None)

    def _check_result(self, reader: str, query: str, rows: list[Json]) -> int | None:
        """Returns the counter of the rows, if they have one."""
        self.counts[reader] += 1
        if query == MONEY_QUERY:
            self._check_money(f"{reader}: {query}", sum(row[table] for table in MONEY_TABLES for row in rows))
            return None
        number: int = rows[0]["n"] if rows else -1
        note = self.application.notes.get(number)
        self._compare(f"{reader}: {query}, with the transaction {number}", rows, note.results[query] if note else None)
        return number

    def _check_order(self, reader: str, last: int, number: int) -> None:
        """Only a rewind of the database after the last transaction lets a reader go back."""
        if number < last and not any(last < rewind for rewind in self.rewinds):
            self.violations.append(f"{reader}: the transaction {number} comes after {last}")

    def _check_money(self, what: str, total: int) -> None:
        if total != MONEY:
            self.violations.append(f"{what}: the money is off by {total - MONEY}")

    def _compare(self, what: str, rows: list[Json], expected: list[str] | None) -> None:
        if expected is None:
            self.violations.append(f"{what}: the database has never published that")
        elif (found := canonical(rows)) != expected:
            excess = [row[:100] for row in Counter(found) - Counter(expected)][:3]
            lacking = [row[:100] for row in Counter(expected) - Counter(found)][:3]
            self.violations.append(f"{what}: it has {excess}, and lacks {lacking}")


class Consumer:
    """Reads the committed records of a topic once, and keeps the value of each key."""

    def __init__(self, broker: Broker, topic: str) -> None:
        self.broker = broker
        self.topic = topic
        self.values: dict[str, Json] = {}
        self.waiting: deque[Json] = deque()
        # All committed records before it are in `values` or in `waiting`.
        self.offset: int = broker.partition(topic)["log_start_offset"]

    def values_before(self, end: int) -> list[Json]:
        until(lambda: self.offset >= end or self._read() >= end, lambda: f"{self.topic} lacks the offset {end}")
        while self.waiting and self.waiting[0]["offset"] < end:
            fold(self.values, [self.waiting.popleft()])
        return list(self.values.values())

    def take(self) -> list[Json]:
        self._read()
        records = list(self.waiting)
        self.waiting.clear()
        fold(self.values, records)
        return records

    def transactions(self) -> Iterator[dict[str, Json]]:
        """The values after each transaction of the only writer. Its marker leaves a gap in the offsets."""
        self._read()
        while self.waiting:
            record = self.waiting.popleft()
            fold(self.values, [record])
            if not self.waiting or self.waiting[0]["offset"] > record["offset"] + 1:
                yield self.values

    def _read(self) -> int:
        records, self.offset = self.broker.read(self.topic, self.offset)
        self.waiting += records
        return self.offset


def versions(lines: Iterator[Json]) -> Iterator[tuple[list[Json], list[str]]]:
    """The rows and the warnings of each version of a live query."""
    rows: dict[str, Json] = {}
    for line in lines:
        if line["type"] == "columns":
            rows.clear()
        elif line["type"] == "row":
            rows[line["key"]] = line["row"]
        elif line["type"] == "delete":
            del rows[line["key"]]
        elif line["type"] == "caught_up":
            yield list(rows.values()), line["warnings"]
