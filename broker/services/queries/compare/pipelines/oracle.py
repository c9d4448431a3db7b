"""The oracle: it keeps each acknowledged write, and lets DuckDB evaluate the current definitions over the writes.

A *tick* numbers the writes and the events. A reader that began at a tick sees the records that were retained then, and all later ones.
"""

from collections.abc import Iterable, Mapping
from dataclasses import astuple, dataclass, replace

import duckdb
from data import literal
from expressions import for_duckdb
from rows import difference

from broker import Row
from pipelines.project import LOOKUPS, Definition, Project
from pipelines.queries import Inputs, select

NEVER = 2**62
NOW = NEVER - 1
RECORD_TYPES = (
    "source VARCHAR, k INT, g VARCHAR, v BIGINT, w INT, ms BIGINT, is_tombstone BOOLEAN, is_late BOOLEAN, n BIGINT, removed BIGINT"
)


@dataclass(frozen=True)
class Record:
    """A bad value is None, and an unreadable record is absent, as the manual says."""

    source: str
    k: int
    g: str | None
    v: int | None
    w: int | None
    ms: int
    is_tombstone: bool = False
    is_late: bool = False
    # The ticks of the write, and of the retention or compaction that has removed the record.
    n: int = 0
    removed: int = NEVER


@dataclass(frozen=True)
class Reading:
    """Since when a persistent query reads its sources. `since` is `NOW` for a query that sees only what is retained now."""

    since: int
    # From when it has the versions of a table. That decides what a rebuild loses, but a wrong version is never right.
    history_since: int = 0
    # When it has loaded the active version of its aggregator. Unlike `since`, that has no effect on what a rebuild loses.
    loaded: int = NOW
    # The ticks at which retention has emptied the query's own topic.
    expiries: tuple[int, ...] = ()
    # The late records that count, because stream time was still held back when the query read them from a backlog.
    counted_late: tuple[int, ...] = ()


class Oracle:
    def __init__(self, database: duckdb.DuckDBPyConnection) -> None:
        self.database = database
        self.project = Project(())
        self.tick = 0
        self.records: list[Record] = []
        self.readings: dict[str, Reading] = {}
        # The factor of the aggregator from each tick on.
        self.factors: dict[int, int] = {}
        self._loaded: list[Record] | None = None
        self._results: dict[str, list[Row]] = {}

    def next_tick(self) -> int:
        self.tick += 1
        return self.tick

    def append(self, records: Iterable[Record]) -> None:
        self.records += [replace(record, n=self.next_tick()) for record in records]

    def current_records(self, table: str) -> dict[int, Record]:
        """The last record of each key, which may be a tombstone."""
        return {record.k: record for record in self.records if record.source == table}

    def matching_records(self, table: str, condition: str) -> list[Record]:
        keys = self._execute(f"SELECT k FROM ({self._relation(table, Reading(NOW), self.readings)}) WHERE {condition} ORDER BY k")
        return [self.current_records(table)[k] for (k,) in keys]

    def age(self, name: str, expires_tombstones: bool) -> None:
        tick = self.next_tick()
        is_table = self.project.shapes[name].is_table
        if name in self.readings and not is_table:
            self.readings[name] = replace(self.readings[name], expiries=(*self.readings[name].expiries, tick))
        last = self.current_records(name).values() if is_table else []
        kept = [record for record in last if not (record.is_tombstone and expires_tombstones)]
        self.records = [
            replace(record, removed=min(record.removed, tick)) if record.source == name and record not in kept else record
            for record in self.records
        ]

    def rows(self, name: str, columns: list[str], since: int = NOW, readings: Mapping[str, Reading] | None = None) -> list[Row]:
        """The rows for a reader that began at `since`."""
        whole = {own: replace(reading, history_since=0) for own, reading in (readings or self.readings).items()}
        return self._rows(name, columns, since, whole)

    def _rows(self, name: str, columns: list[str], since: int, readings: Mapping[str, Reading]) -> list[Row]:
        relation = self._relation(name, Reading(since), readings)
        return self._execute(f"SELECT {', '.join(columns)} FROM ({relation})")

    def losers(self, rebuilt: Iterable[str], new: Project) -> set[str]:
        """The results among these whose rows would change, if the present definitions computed them again from the retained records."""
        old = {name: self.readings[name] for name in rebuilt if name in self.readings}
        kept = self.readings | {name: replace(reading, expiries=()) for name, reading in old.items()}
        now = self.next_tick()
        # A result that no longer looks up rows does not miss their versions.
        looking_up = new.downstream(name for name, definition in new.definitions.items() if definition.form in LOOKUPS)
        fresh = self.readings | {
            name: replace(reading, since=now, history_since=now if name in looking_up else reading.history_since, expiries=())
            for name, reading in old.items()
        }
        found = set()
        for name, reading in old.items():
            # A stream loses nothing that its retention has removed, unless an Iceberg table keeps it.
            expiries = () if "Iceberg table" in self.project.definitions[name].readers else reading.expiries
            columns = self.project.shapes[name].columns()
            before, after = (self._rows(name, columns, NOW, all | {name: replace(all[name], expiries=expiries)}) for all in (kept, fresh))
            if difference(before, after):
                found.add(name)
        return found

    def _relation(self, name: str, reader: Reading, readings: Mapping[str, Reading]) -> str:
        definition = self.project.definitions.get(name)
        if definition is None:
            if self.project.sources[name].is_table:
                return f"SELECT * FROM ({self._versions(name, 0)}) WHERE to_ms = {NEVER}"
            return f"SELECT * FROM records WHERE source = '{name}' AND removed > {reader.since}"
        if not definition.is_stored():
            return self._query(definition, Reading(NOW) if definition.is_materialized() else reader, readings)
        rows = self._query(definition, readings[name], readings)
        expiries = [tick for tick in readings[name].expiries if tick <= reader.since]
        return f"SELECT * FROM ({rows}) WHERE n > {expiries[-1]}" if expiries else rows

    def _query(self, definition: Definition, reader: Reading, readings: Mapping[str, Reading]) -> str:
        inputs = Inputs(*(self._relation(name, reader, readings) for name in definition.inputs()))
        # Only in a persistent query does a plain join look up the row of the record's time.
        sees_history = definition.form == "as of" or (definition.form == "lookup" and reader.since != NOW)
        if sees_history and not self.project.shapes[definition.other].is_fixed:
            versions = self._versions(definition.other, reader.history_since)
            # A record that is older than the first row of its key gets that row, if the table had it when the join read the record.
            is_valid = f"a.ms < b.to_ms AND (a.ms >= b.ms OR b.is_first AND b.n <= GREATEST(a.n, {reader.since}))"
            inputs = replace(inputs, second=versions, is_valid_version=is_valid)
        if definition.form == "window" and definition.has_grace() and reader.since != NOW:
            inputs = replace(inputs, is_in_time=f"(NOT a.is_late OR a.n IN ({', '.join(map(str, [0, *reader.counted_late]))}))")
        if definition.form == "script aggregator":
            # An aggregate that subtracts rows keeps its version. Any other gives each record the version that is active when it is read.
            tick = reader.loaded if self.project.shapes[definition.source].is_table else f"GREATEST(a.n, {reader.loaded})"
            cases = " ".join(f"WHEN {tick} >= {start} THEN {factor}" for start, factor in reversed(self.factors.items()))
            inputs = replace(inputs, aggregator_factor=f"CASE {cases} END")
        return for_duckdb(select(self.project, definition, inputs))

    def _versions(self, table: str, since: int) -> str:
        bounds = f"LEAD(ms, 1, {NEVER}) OVER by_key AS to_ms, ROW_NUMBER() OVER by_key = 1 AS is_first"
        records = f"FROM records WHERE source = '{table}' AND removed > {since} WINDOW by_key AS (PARTITION BY k ORDER BY n)"
        return f"SELECT * FROM (SELECT *, {bounds} {records}) WHERE NOT is_tombstone"

    def _execute(self, query: str) -> list[Row]:
        if self._loaded != self.records:
            self._loaded = list(self.records)
            self._results.clear()
            self.database.execute(f"CREATE OR REPLACE TABLE records ({RECORD_TYPES})")
            rows = [f"({', '.join(literal(value, '') for value in astuple(record))})" for record in self.records]
            if rows:
                self.database.execute(f"INSERT INTO records VALUES {', '.join(rows)}")
        if query not in self._results:
            self._results[query] = self.database.execute(query).fetchall()
        return self._results[query]
