"""Writes to the sources, and gives the oracle each write that the broker or the database has acknowledged."""

import json
from dataclasses import replace
from itertools import groupby

from data import START_MS, literal

from broker import Json
from pipelines import files
from pipelines.oracle import Oracle, Record
from pipelines.project import Source
from pipelines.queries import PERIOD_MS
from pipelines.site import Failure, Site
from pipelines.steps import Item, Statement, Write

# Before the start of a period. The time of a late record is in no window with other records.
TABLE_LEAD_MS = 30_000
LATE_LEAD_MS = 90_000
# What a migration does to the values, so that an old row differs from a new one.
NEW_COLUMN_DEFAULT = 7
CONVERSION_INCREASE = 100
POSTGRES_TYPES = {"INT": "int", "BIGINT": "bigint", "NUMERIC": "numeric(9, 2)"}


class Writers:
    def __init__(self, site: Site, oracle: Oracle) -> None:
        self.site = site
        self.oracle = oracle
        self.start_ms = START_MS
        # The records that a schema has refused, by their source and the offset of their dead letter.
        self.letters: dict[tuple[str, int], Record] = {}
        self.with_bad_records: set[str] = set()

    def write_tables(self, step: Write) -> None:
        """Begins the next period."""
        self.start_ms += PERIOD_MS
        for source, items in self._by_source(step, is_table=True):
            records = [self._record(source, item, number - TABLE_LEAD_MS) for number, item in enumerate(items)]
            if source.takes_statements():
                self._insert(source, records)
            else:
                self._produce(source, list(zip(items, records)))

    def write_streams(self, step: Write, delay_ms: int) -> None:
        for source, items in self._by_source(step, is_table=False):
            in_time = [item for item in items if item.flaw not in ("late", "refused")]
            self._produce(source, [(item, self._record(source, item, item.delay_ms + delay_ms)) for item in in_time])

    def write_late_records(self, step: Write) -> None:
        for source, items in self._by_source(step, is_table=False):
            late = [item for item in items if item.flaw in ("late", "refused")]
            self._produce(source, [(item, replace(self._record(source, item, -LATE_LEAD_MS), is_late=True)) for item in late])

    def run_statement(self, step: Statement) -> None:
        source = self.oracle.project.sources[step.table]
        records = self.oracle.matching_records(source.name, step.where)
        if step.increase is None:
            self._execute(source, f"DELETE FROM {source.name} WHERE {step.where}")
            self.oracle.append(replace(record, is_tombstone=True) for record in records)
        else:
            self._execute(source, f"UPDATE {source.name} SET {source.v_name} = {source.v_name} + {step.increase} WHERE {step.where}")
            self.oracle.append(increased(record, step.increase) for record in records)

    def create_in_database(self, source: Source) -> None:
        columns = f"k int PRIMARY KEY, g text, {source.v_name} {POSTGRES_TYPES[source.v_type]}{', w int' * source.has_w}"
        self.site.postgres(f"CREATE TABLE {source.name} ({columns}); ALTER PUBLICATION levada ADD TABLE {source.name}")

    def migrate(self, old: Source, new: Source) -> None:
        records = self.oracle.matching_records(old.name, "TRUE")
        if old.v_name != new.v_name:
            self.site.postgres(f"ALTER TABLE {old.name} RENAME {old.v_name} TO {new.v_name}")
        if old.v_type != new.v_type:
            conversion = f"floor({new.v_name}) + {CONVERSION_INCREASE}"
            self.site.postgres(f"ALTER TABLE {old.name} ALTER {new.v_name} TYPE {POSTGRES_TYPES[new.v_type]} USING {conversion}")
            self.oracle.append(increased(record, CONVERSION_INCREASE) for record in records)
        if old.has_w != new.has_w:
            # A default updates each row, and the oracle relies on the rows of such a table never changing.
            w = None if old.changes == "new keys" else NEW_COLUMN_DEFAULT
            default = "NULL" if w is None else w
            self.site.postgres(f"ALTER TABLE {old.name} {f'ADD w int DEFAULT {default}' if new.has_w else 'DROP w'}")
            self.oracle.append(replace(record, w=w) for record in records if new.has_w)

    def redrive(self) -> None:
        for (name, offset), record in list(self.letters.items()):
            request = {"remaining": [{"partition": 0, "from": offset, "to": offset + 1}]}
            path = f"v1/topics/{name}.dead-letter/redrive"
            report = self.site.request("POST", path, request)
            needs_consent = any("give your consent" in result.get("reason", "") for result in report["results"])
            if needs_consent:
                report = self.site.request("POST", path, request | {"force": True})
            if [result["outcome"] for result in report["results"]] != ["sent"]:
                continue
            del self.letters[name, offset]
            newest = self.oracle.current_records(name).get(record.k)
            if self.oracle.project.sources[name].is_table and newest and newest.n > record.n and not needs_consent:
                raise Failure("a redrive overwrites a newer row without consent", name, [f"{record} follows {newest}"])
            self.oracle.append([record])

    def _by_source(self, step: Write, is_table: bool) -> list[tuple[Source, list[Item]]]:
        sources = self.oracle.project.sources
        groups = groupby(step.items, lambda item: item.source)
        return [(sources[name], list(items)) for name, items in groups if name in sources and sources[name].is_table == is_table]

    def _record(self, source: Source, item: Item, delay_ms: int) -> Record:
        # A plain producer sends `w` also before it is declared.
        has_w = source.has_w or item.flaw == "refused" or (source.format == "JSON" and not source.takes_statements())
        v = None if item.flaw == "bad value" else item.v
        return Record(source.name, item.k, item.g, v, item.w if has_w else None, self.start_ms + delay_ms, item.flaw == "tombstone")

    def _produce(self, source: Source, records: list[tuple[Item, Record]]) -> None:
        path = f"v1/topics/{source.name}/records"
        schema: Json = {}
        if source.has_schema():
            schema["value_schema_id"] = json.loads(self.site.broker.request(f"subjects/{source.name}-value", files.schema(source)))["id"]
        for is_refused, group in groupby(records, lambda pair: pair[0].flaw == "refused" and not source.has_w):
            pairs = list(group)
            body = {"records": [wire_form(source, item, record) | schema for item, record in pairs]}
            if is_refused:
                self.site.request("POST", f"{path}?on_error=dead-letter", body)
                end = self.site.broker.http(f"topics/{source.name}.dead-letter")["partitions"][0]["high_watermark"]
                self.letters[source.name, end - 1] = replace(pairs[0][1], n=self.oracle.next_tick())
            else:
                placements = self.site.request("POST", path, body)["records"]
                assert not any(placement.get("problem") for placement in placements), placements
                self.oracle.append(record for item, record in pairs if item.flaw != "unreadable")
                self.with_bad_records.update(item.source for item, _ in pairs if item.flaw in ("bad value", "unreadable"))

    def _insert(self, source: Source, records: list[Record]) -> None:
        for record in records:
            v = "NULL" if record.v is None else f"{record.v}{fraction(source)}"
            values = f"{record.k}, {literal(record.g, 'VARCHAR')}, {v}{f', {record.w}' * source.has_w}"
            deletion = f"DELETE FROM {source.name} WHERE k = {record.k}"
            insertion = f"INSERT INTO {source.name} VALUES ({values})"
            replacement = f"{deletion}; {insertion}" if source.format == "mirror" else insertion
            self._execute(source, deletion if record.is_tombstone else replacement)
        self.oracle.append(records)

    def _execute(self, source: Source, statement: str) -> None:
        if source.format == "mirror":
            self.site.postgres(statement)
        else:
            self.site.sql(statement)


def wire_form(source: Source, item: Item, record: Record) -> Json:
    value = {"k": record.k, "g": record.g, source.v_name: "n/a" if item.flaw == "bad value" else record.v, "ms": record.ms}
    value |= {} if record.w is None else {"w": record.w}
    content = {"value_text": "{cut off"} if item.flaw == "unreadable" else {"value": None if record.is_tombstone else value}
    return {"key": str(record.k), "timestamp": record.ms, **content}


def fraction(source: Source) -> str:
    """The queries cut it off, and it fits no later type of the column."""
    return " + 0.25" * (source.v_type == "NUMERIC")


def increased(record: Record, increase: int) -> Record:
    return replace(record, v=None if record.v is None else record.v + increase)
