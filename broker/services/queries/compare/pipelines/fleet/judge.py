"""Compares the results of a fleet with the oracle.

Only a record in a query's topic for late records excuses a difference, and only if the stated grace period can have been over.
"""

import json
import time

from rows import difference

from broker import Broker, Json, Row
from pipelines.fleet.definitions import late_topic
from pipelines.fleet.oracle import Bounds, Oracle
from pipelines.fleet.plan import Aggregation, Join, Query, Window
from pipelines.oracle import NOW
from pipelines.readers import Copy, OneTimeQuery, Seen
from pipelines.site import Failure, failed_processors
from pipelines.tally import Tally


class Judge:
    def __init__(self, broker: Broker, oracle: Oracle, tally: Tally, patience_s: float) -> None:
        self.broker = broker
        self.oracle = oracle
        self.tally = tally
        self.patience_s = patience_s
        self.sinks: dict[str, Copy] = {}
        self.late_topics: dict[str, Copy] = {}
        # By query: the ids of pings, each with a window for which it was rightly late.
        self.late: dict[str, set[tuple[int, Bounds]]] = {}

    def check(self, query: Query, idle_ms: int = 0) -> None:
        """Reads until the result is right. An idle timeout must have advanced stream time by `idle_ms`."""
        begun = time.monotonic()
        while lines := self._compare_join(query) if isinstance(query, Join) else self._compare_aggregation(query, idle_ms):
            waited_s = time.monotonic() - begun
            if waited_s > self.patience_s:
                raise Failure(f"the {describe(query)} is wrong", query.name, [*lines, *failed_processors(self.broker)])
            time.sleep(min(0.05 + waited_s / 2, 2))
        self.tally.checks["a fleet's query"] += 1
        self.tally.covered[f"fleet: {describe(query)}"] += 1

    def _compare_join(self, join: Join) -> list[str]:
        seen = OneTimeQuery(self.broker, join.name, False, NOW).read()
        return self._compare(self.oracle.join_rows(join), [(row["id"], row["partner"]) for row in seen.rows], seen, has_late=False)

    def _compare_aggregation(self, query: Aggregation, idle_ms: int) -> list[str]:
        window = query.window
        if query.language == "SQL":
            seen = OneTimeQuery(self.broker, query.name, True, NOW).read(f"*{', WINDOWSTART AS ws, WINDOWEND AS we' if window else ''}")
            actual = [(row.get(query.group or ""), row.get("ws"), row.get("we"), row["result"]) for row in seen.rows]
        else:
            seen = self.sinks.setdefault(query.name, Copy(self.broker, query.name, True, NOW)).read()
            actual = [(group_of(query, row), row.get("window_start"), row.get("window_end"), row["value"]) for row in seen.rows]
        late = self._read_late_records(query)
        expected = self.oracle.aggregation_rows(query, late)
        if window and window.is_final:
            # A row may appear when its window can have closed, and must appear when it has.
            closed_ms = self.oracle.stream_time_min(query) + (idle_ms if window.has_idle_timeout else 0)
            latest_ms = self.oracle.stream_time_max(window)
            shown = {row[:3] for row in actual}
            expected = [row for row in expected if closes_at(window, row[2]) <= (latest_ms if row[:3] in shown else closed_ms)]
        if late and query.language == "SQL" and not seen.has_failed and all(code != "late" for code, _ in seen.causes):
            return ["it lacks late records, and its readers get no warning"]
        return self._compare(expected, actual, seen, bool(late))

    def _compare(self, expected: list[Row], actual: list[Row], seen: Seen, has_late: bool) -> list[str]:
        if lines := ["the read has failed"] if seen.has_failed else difference(expected, actual):
            return [*lines, *seen.texts]
        if not has_late and any(code == "late" for code, _ in seen.causes):
            return ["it warns of late records, although it lacks none", *seen.texts]
        return []

    def _read_late_records(self, query: Aggregation) -> set[tuple[int, Bounds]]:
        late = self.late.setdefault(query.name, set())
        topic = late_topic(query)
        if topic is None or query.window is None:
            return late
        reader = self.late_topics.setdefault(topic, Copy(self.broker, topic, False, NOW))
        arrivals = {(arrival.partition, arrival.offset): arrival for arrival in self.oracle.arrivals}
        while records := reader.fetch():
            for record in records:
                headers = dict(record["headers"])
                arrival = arrivals[int(headers["original_partition"]), int(headers["original_offset"])]
                latest_ms = self.oracle.stream_time_max(query.window, arrival)
                for start, end in json.loads(headers["late_windows"]):
                    if closes_at(query.window, end) > latest_ms:
                        times = f"its window closes at {closes_at(query.window, end)}, and stream time can be at most {latest_ms}"
                        raise Failure("a record is late within its grace period", query.name, [str(arrival), times, str(headers)])
                    late.add((arrival.ping.id, (start, end)))
                    self.tally.covered["fleet: a late record"] += 1
        return late


def closes_at(window: Window, end_ms: int) -> int:
    assert window.grace_ms is not None
    return end_ms + window.grace_ms


def group_of(query: Aggregation, row: Json) -> object:
    """The group key of a JSON definition is a string without its quotes, or else JSON text."""
    key = row["key"]
    if query.group is None or key is None:
        return None
    return int(key) if query.group == "k" else key


def describe(query: Query) -> str:
    if isinstance(query, Join):
        return query.form
    language = f"{query.language}{' script' if query.function == 'script' else ''}"
    if query.window is None:
        return f"{language} aggregate"
    rule = "final" if query.window.is_final else "default" if query.window.grace_ms is None else "stated"
    return f"{language} window ({rule})"
