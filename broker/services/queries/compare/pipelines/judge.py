"""Compares each reader with the oracle. Only a true notice about bad input or a stated bound excuses a difference."""

import time
from collections import Counter, defaultdict
from dataclasses import replace
from itertools import combinations

from rows import difference, normalize_row

from broker import Row
from pipelines.causes import Cause
from pipelines.oracle import NOW, Oracle
from pipelines.project import LOOKUPS, Definition
from pipelines.readers import Copy, IcebergTable, LiveQuery, OneTimeQuery, Queue, Reader, Seen
from pipelines.site import Failure, Site, failed_processors
from pipelines.tally import Tally


class Judge:
    def __init__(self, site: Site, oracle: Oracle, tally: Tally, patience_s: float) -> None:
        self.site = site
        self.oracle = oracle
        self.tally = tally
        self.patience_s = patience_s
        self.readers: dict[tuple[str, str], Reader] = {}
        # What has happened to each node since it was computed. Its dependents inherit that.
        self.events: defaultdict[str, set[Cause]] = defaultdict(set)
        # The tick of the first compaction of each table.
        self.compacted: dict[str, int] = {}
        self.outdated: set[str] = set()
        # What each reader had at its last check.
        self.last_rows: dict[tuple[str, str], list[Row]] = {}

    def check_all(self) -> None:
        project = self.oracle.project
        for name in project.by_name:
            query = OneTimeQuery(self.site.broker, name, project.shapes[name].is_table, NOW)
            if definition := project.definitions.get(name):
                told = self._check("one-time query", query, None)
                for kind in definition.readers:
                    if project.has_topic(name) or kind == "live query":
                        self._check(kind, self._reader(name, kind), told)
            elif project.sources[name].format == "mirror":
                query.read()

    def settle(self, names: list[str]) -> None:
        """A query waits for the mirrors and processors that write its source."""
        for name in names:
            OneTimeQuery(self.site.broker, name, True, NOW).read()

    def forget(self, name: str) -> None:
        """Its topic is gone."""
        for key in [key for key, reader in self.readers.items() if reader.name == name]:
            self.readers.pop(key).close()

    def _reader(self, name: str, kind: str) -> Reader:
        if (name, kind) not in self.readers:
            arguments = (self.site.broker, name, self.oracle.project.shapes[name].is_table, self.oracle.next_tick())
            plain = {"live query": LiveQuery, "copy": Copy, "queue": Queue}.get(kind)
            self.readers[name, kind] = plain(*arguments) if plain else IcebergTable(*arguments, self.oracle.database)
        return self.readers[name, kind]

    def _check(self, kind: str, reader: Reader, told: Seen | None) -> Seen:
        """Reads until the rule holds. A reader that gets no warnings has those of the one-time query, `told`."""
        project = self.oracle.project
        definition = project.definitions[reader.name]
        columns = reader.columns or project.shapes[reader.name].columns()
        begun = time.monotonic()
        while True:
            seen = reader.read()
            rows = [tuple(row.get(column) for column in columns) for row in seen.rows]
            lines = ["the read has failed"] if seen.has_failed else self._compare(definition, reader, columns, rows)
            warned = seen if reader.gets_warnings or told is None else told
            is_damaged = self._must_keep_rows(definition) and difference(self.last_rows[reader.name, kind], rows)
            if not lines or (self._is_excused(definition, warned, reader, columns, rows) and not is_damaged):
                break
            waited_s = time.monotonic() - begun
            if waited_s > self.patience_s:
                details = [f"columns {columns}", *lines, *seen.texts, *failed_processors(self.site.broker)]
                raise Failure(f"its {kind} is wrong", reader.name, details)
            time.sleep(min(0.05 + waited_s / 2, 2))
        self.last_rows[reader.name, kind] = rows
        if self.oracle.rows(reader.name, columns, reader.since):
            self.tally.checks[project.kind_of(definition)] += 1
            self.tally.excused[project.kind_of(definition)] += bool(lines)
            self.tally.covered.update([kind, definition.form])
        if not lines and told is None and not self._events_of(definition):
            alarms = [code for code, cause in seen.causes if cause not in (Cause.BAD_RECORDS, Cause.ADVICE)]
            self.tally.false_alarms.update(f"the warning {code}" for code in alarms)
        return seen

    def _compare(self, definition: Definition, reader: Reader, columns: list[str], actual: list[Row]) -> list[str]:
        oracle = self.oracle
        lines = difference(oracle.rows(reader.name, columns, reader.since), actual)
        if lines and (reading := oracle.readings.get(definition.name)):
            # In a backlog, a late record may count, because the broker holds stream time back.
            late = [record.n for record in oracle.records if record.is_late and record.n < reading.since]
            for counted in (subset for size in range(len(late) + 1) for subset in combinations(late, size)):
                readings = oracle.readings | {definition.name: replace(reading, counted_late=counted)}
                if not difference(oracle.rows(reader.name, columns, reader.since, readings), actual):
                    oracle.readings = readings
                    return []
        return lines

    def _must_keep_rows(self, definition: Definition) -> bool:
        """A persistent query whose columns a migration changes stops before it reads them. Its consumers would get no warning."""
        return definition.is_stored() and all(Cause.MIGRATION in self.events[name] for name in definition.inputs())

    def _is_excused(self, definition: Definition, seen: Seen, reader: Reader, columns: list[str], rows: list[Row]) -> bool:
        events = self._events_of(definition)
        if seen.has_failed:
            # A view fails while its text names a column that is gone, and AS OF fails if the history is gone.
            return Cause.MIGRATION in events or (not definition.is_stored() and self.needs_lost_history(definition))
        causes = {cause for _, cause in seen.causes}
        if events & causes:
            return True
        if Cause.FAILED_REFRESH in causes and self.needs_lost_history(definition):
            return True
        if Cause.LOST_VERSIONS not in causes or not self._lacks_versions(definition):
            return False
        if definition.form not in LOOKUPS:
            return True
        # The join itself may lack rows, but never has one with another version.
        expected = self.oracle.rows(reader.name, columns, reader.since)
        return Counter(map(normalize_row, rows)) <= Counter(map(normalize_row, expected))

    def _events_of(self, definition: Definition) -> set[Cause]:
        return {cause for name in self.oracle.project.upstream(definition.name) for cause in self.events[name]}

    def _compacted_joins(self, definition: Definition) -> list[Definition]:
        """The joins that it depends on, and whose table has lost versions."""
        project = self.oracle.project
        joins = [project.definitions[name] for name in project.upstream(definition.name) if name in project.definitions]
        return [join for join in joins if join.form in LOOKUPS and join.other in self.compacted]

    def needs_lost_history(self, definition: Definition) -> bool:
        """Whether it depends on a one-time query or a refresh that the broker must refuse."""
        joins = [join for join in self._compacted_joins(definition) if join.form == "as of" and not join.is_stored()]
        return any(join.is_materialized() or not definition.is_stored() for join in joins)

    def _lacks_versions(self, definition: Definition) -> bool:
        """Whether a persistent query began one of its joins after a compaction. A plain view runs in the query that reads it."""
        project = self.oracle.project
        for join in self._compacted_joins(definition):
            runners = [join.name] if join.is_stored() else set(project.downstream([join.name])) & set(project.upstream(definition.name))
            readings = [self.oracle.readings[name] for name in runners if name in self.oracle.readings]
            if any(reading.history_since > self.compacted[join.other] for reading in readings):
                return True
        return False
