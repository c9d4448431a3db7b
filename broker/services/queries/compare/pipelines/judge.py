"""Compares each reader with the oracle. A difference needs a warning that fits what has happened to the result."""

import time
from collections import defaultdict
from dataclasses import replace
from itertools import combinations

from rows import difference

from broker import Row
from pipelines.causes import Cause
from pipelines.oracle import NOW, Oracle
from pipelines.project import LOOKUPS, Definition
from pipelines.readers import Copy, IcebergTable, LiveQuery, OneTimeQuery, Queue, Reader, Seen
from pipelines.site import Failure, Site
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
        self.compacted: set[str] = set()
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
            if not lines or (self._is_excused(definition, warned) and not is_damaged):
                break
            waited_s = time.monotonic() - begun
            if waited_s > self.patience_s:
                raise Failure(f"its {kind} is wrong without a fitting warning", reader.name, [f"columns {columns}", *lines, *seen.texts])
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

    def _is_excused(self, definition: Definition, seen: Seen) -> bool:
        events = self._events_of(definition)
        if seen.has_failed:
            # A view fails while its text names a column that is gone.
            return bool(events & {Cause.REPLACEMENT, Cause.MIGRATION})
        return bool((events | self._risks_of(definition)).intersection(cause for _, cause in seen.causes))

    def _events_of(self, definition: Definition) -> set[Cause]:
        names = self.oracle.project.upstream(definition.name)
        return {cause for name in names for cause in self.events[name]} | {Cause.REPLACEMENT for name in names if name in self.outdated}

    def _risks_of(self, definition: Definition) -> set[Cause]:
        """The causes that follow from the queries themselves."""
        project = self.oracle.project
        risks = set()
        for own in (project.definitions[name] for name in project.upstream(definition.name) if name in project.definitions):
            tables = [project.by_name[name] for name in project.upstream(own.other)] if own.form in LOOKUPS else []
            if any(table.name in self.compacted for table in tables):
                risks.add(Cause.COMPACTION)
            if any(table.format == "mirror" or (isinstance(table, Definition) and table.kind == "refreshed") for table in tables):
                risks.add(Cause.LAGGING_TABLE)
            if len(tables) > 1:
                risks.add(Cause.REBUILT_TABLE)
            if own.form == "ordered aggregate" and own.source in project.definitions:
                risks.add(Cause.MIXED_ORDER)
        return risks
