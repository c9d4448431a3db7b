"""Stores the events in a broker and in DuckDB, and compares results.

DuckDB does the comparing, because `rows.difference` would take minutes for the millions of rows of the bench.
"""

import json
import re
import shutil
import urllib.error
import urllib.request
from collections.abc import Iterable
from itertools import islice

import duckdb
from processes import HTTP, TIMEOUT_S
from rows import SHOWN_ROWS_MAX

from broker import WAIT_MS, Broker, Refused
from nexmark.events import Events
from nexmark.statements import SOURCES, Statement, read_statements

RECORDS_OF_REQUEST = 1_000
DUCKDB_FORMS = read_statements("duckdb.sql")


class WrongResult(Exception):
    """The rows are not DuckDB's, or they came with a warning."""


class Results:
    def __init__(self, broker: Broker, events: Events, sources: Iterable[str]) -> None:
        self.broker, self.events = broker, events
        self.duckdb = duckdb.connect(config={"threads": 1, "autoinstall_known_extensions": False})
        self.file = broker.sandbox.folder / "rows.ndjson"
        for statement in DUCKDB_FORMS.values():
            if statement.kind == "MACRO":
                self.duckdb.execute(statement.text)
        # The number of records in each source.
        self.counts = {name: self._load(SOURCES[name]) for name in sources}

    def check_once(self, query: Statement) -> None:
        self._expect(query, has_last_round=True)
        # With EMIT at its end, the text would be a push query.
        self._compare(query, query.body.removesuffix(" EMIT FINAL"))

    def check_persistent(self, query: Statement) -> None:
        """The query must have been created."""
        self._expect(query, has_last_round="EMIT FINAL" not in query.body)
        self._compare(query, f"SELECT * FROM {query.name}")

    def check_topic(self, query: Statement, topic: str) -> None:
        """For the JSON that another engine has written, after it has closed all windows."""
        self._expect(query, has_last_round=True)
        self._compare(query, f'SELECT {", ".join(self.duckdb.table("expected").columns)} FROM "{topic}"')

    def _load(self, source: Statement) -> int:
        self.broker.sql(source.text)
        rows, count = self.events.generate(source.name), 0
        with self.file.open("w") as file:
            while batch := list(islice(rows, RECORDS_OF_REQUEST)):
                values = [json.dumps(row, separators=(",", ":")) for row in batch]
                file.writelines(f"{value}\n" for value in values)
                records = [{"value_text": value, "timestamp": row.get("ts", self.events.first_ms)} for row, value in zip(batch, values)]
                if source.kind == "TABLE":
                    records = [{**record, "key": str(row["id"])} for row, record in zip(batch, records)]
                self.broker.write(source.name, records)
                count += len(batch)
        columns = ", ".join(f"epoch_ms({name}) AS {name}" if kind == "TIMESTAMP" else name for name, kind in source.columns.items())
        types = {name: kind.replace("TIMESTAMP", "BIGINT") for name, kind in source.columns.items()}
        self.duckdb.execute(f"CREATE TABLE all_{source.name} AS SELECT {columns} FROM read_ndjson('{self.file}', columns={types})")
        return count

    def _expect(self, query: Statement, has_last_round: bool) -> None:
        condition = "TRUE" if has_last_round else f"epoch_ms(ts) < {self.events.last_round_ms}"
        for name in query.sources:
            self.duckdb.execute(f"CREATE OR REPLACE VIEW {name} AS FROM all_{name} WHERE {condition}")
        select = re.sub(r" WITHIN 1 \w+| FOR SYSTEM_TIME AS OF b\.ts", "", DUCKDB_FORMS.get(query.name, query).body)
        self.duckdb.execute(f"CREATE OR REPLACE TABLE expected AS {select}")

    def _compare(self, query: Statement, select: str) -> None:
        table = self.duckdb.table("expected")
        types = dict(zip(table.columns, map(str, table.types)))
        self._read_found(select, list(types))
        found = "(SELECT bidder, SUM(bids::BIGINT) AS bids FROM found GROUP BY bidder)" if query.name == "q12" else "found"
        columns = ", ".join(to_comparable(f'"{name}"', kind) for name, kind in types.items())
        left, right = (self.duckdb.sql(f"SELECT {columns} FROM {name}") for name in ("expected", found))
        # `except_` keeps repeated rows.
        lacking, extra = left.except_(right).limit(SHOWN_ROWS_MAX).fetchall(), right.except_(left).limit(SHOWN_ROWS_MAX).fetchall()
        if lacking or extra:
            lines = [*(f"lacking {row}" for row in lacking), *(f"extra   {row}" for row in extra)]
            raise WrongResult("\n".join([f"expected {len(left)} rows of {list(types)}, found {len(right)}", *lines]))
        if len(left) == 0:
            raise WrongResult("DuckDB has no rows, so nothing was compared: use more events")

    def _read_found(self, select: str, columns: list[str]) -> None:
        """Fills the table `found` with the texts of the values."""
        body = json.dumps({"sql": select, "wait_ms": WAIT_MS}).encode()
        request = urllib.request.Request(f"{self.broker.url}/v1/sql", body, {"Content-Type": "application/json"})
        try:
            with HTTP.open(request, timeout=TIMEOUT_S) as response, self.file.open("wb") as file:
                shutil.copyfileobj(response, file)
        except urllib.error.HTTPError as error:
            raise Refused(json.load(error)) from None
        row = ", ".join(f'"{name}" STRING' for name in columns)
        fields = {"type": "STRING", "row": f"STRUCT({row})", "detail": "STRING", "problem": "STRING"}
        self.duckdb.execute(f"CREATE OR REPLACE TABLE lines AS FROM read_ndjson('{self.file}', columns={fields})")
        if faults := self.duckdb.sql("SELECT COALESCE(detail, problem) FROM lines WHERE type IN ('warning', 'problem')").fetchall():
            raise WrongResult("\n".join(text for (text,) in faults))
        self.duckdb.execute("CREATE OR REPLACE VIEW found AS SELECT UNNEST(lines.row) FROM lines WHERE type = 'row'")


def to_comparable(column: str, kind: str) -> str:
    """An expression that gives the same for a value of DuckDB with this type, and for that value in JSON."""
    text = f"{column}::STRING"
    if kind == "VARCHAR":
        return column
    if kind == "DOUBLE":
        # The last bits of a mean may differ.
        return f"{column}::DOUBLE::FLOAT"
    if kind == "DATE":
        return f"COALESCE(TRY_CAST({text} AS INT), TRY_CAST({text} AS DATE) - DATE '1970-01-01')"
    # A time is its milliseconds. Flink writes the bounds of windows as text.
    return f"COALESCE(TRY_CAST({text} AS DECIMAL(18, 4)), epoch_ms({text}::TIMESTAMP)::DECIMAL(18, 4))"
