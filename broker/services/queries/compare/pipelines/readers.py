"""The ways in which a user reads a result. Only queries get warnings."""

import threading
import urllib.error
from collections.abc import Iterator
from dataclasses import dataclass, field
from http.client import HTTPException

import duckdb
from live import Viewer

from broker import Broker, Json, Refused
from pipelines import causes
from pipelines.causes import Cause
from pipelines.files import ICEBERG_COLUMNS, ICEBERG_SETTINGS
from pipelines.oracle import NOW


@dataclass
class Seen:
    rows: list[Json] = field(default_factory=list)
    # The code and the cause of each warning.
    causes: list[tuple[str, Cause]] = field(default_factory=list)
    # The warnings or the error, for a person.
    texts: list[str] = field(default_factory=list)
    has_failed: bool = False


class Reader:
    gets_warnings = False
    # The columns that it can show, if not all.
    columns: list[str] | None = None

    def __init__(self, broker: Broker, name: str, is_table: bool, since: int) -> None:
        self.broker = broker
        self.name = name
        self.is_table = is_table
        # The tick from which it has all rows.
        self.since = since

    def read(self) -> Seen:
        raise NotImplementedError

    def begin_again(self) -> None:
        """The user has confirmed that the readers of this stream get all its records again."""

    def close(self) -> None:
        """Removes what the broker stores for the reader."""


class OneTimeQuery(Reader):
    gets_warnings = True

    def read(self, columns: str = "*") -> Seen:
        seen = Seen()
        try:
            for line in self.broker.sql_lines(f"SELECT {columns} FROM {self.name}"):
                if line["type"] == "row":
                    seen.rows.append(line["row"])
                elif line["type"] == "warning":
                    seen.causes += causes.causes_of(line)
                    seen.texts.append(line["detail"])
        except Refused as error:
            return Seen(texts=[str(error)], has_failed=True)
        return seen


class LiveQuery(Reader):
    """It connects again after its query has ended, as `levada.js` does."""

    gets_warnings = True

    def __init__(self, broker: Broker, name: str, is_table: bool, since: int) -> None:
        super().__init__(broker, name, is_table, NOW)
        self.seen = Seen(has_failed=True)
        self.follower: threading.Thread | None = None

    def read(self) -> Seen:
        if self.follower is None or not self.follower.is_alive():
            has_answer = threading.Event()
            lines = self.broker.sql_lines(f"LIVE SELECT * FROM {self.name}")
            self.follower = threading.Thread(target=self._follow, args=(lines, has_answer), daemon=True)
            self.follower.start()
            has_answer.wait()
        return self.seen

    def _follow(self, lines: Iterator[Json], has_answer: threading.Event) -> None:
        viewer = Viewer(lines)
        try:
            for line in lines:
                viewer.apply(line)
                if line["type"] == "caught_up" and (version := viewer.version):
                    self.seen = Seen([dict(zip(version.columns, row)) for row in version.rows], causes.causes_of(line), version.warnings)
                    has_answer.set()
        except (Refused, OSError, HTTPException) as error:
            self.seen = Seen(texts=[str(error)], has_failed=True)
        finally:
            has_answer.set()


class Copy(Reader):
    """A consumer that keeps all records of a stream, or the last value of each key of a table."""

    def __init__(self, broker: Broker, name: str, is_table: bool, since: int) -> None:
        super().__init__(broker, name, is_table, since)
        self.rows: dict[object, Json] = {}
        self.cursor = "earliest"
        # How many records have only repeated the row that the consumer had, perhaps with further columns.
        self.repeats = 0

    def read(self) -> Seen:
        try:
            while records := self.fetch():
                for record in records:
                    self._keep(record)
        except urllib.error.HTTPError as error:
            return Seen(texts=[error.msg], has_failed=True)
        return Seen(list(self.rows.values()))

    def fetch(self) -> list[Json]:
        page = self.broker.http(f"topics/{self.name}/records?from={self.cursor}")
        self.cursor = page["cursor"]
        return list(page["records"])

    def begin_again(self) -> None:
        self.rows.clear()

    def _keep(self, record: Json) -> None:
        key = record["key"] if self.is_table else len(self.rows)
        old = self.rows.pop(key, None)
        if (value := record["value"]) is not None:
            self.rows[key] = value
            self.repeats += old is not None and all(value.get(name) == old[name] for name in old)


class Queue(Copy):
    """One worker, which takes the jobs in their order."""

    def __init__(self, broker: Broker, name: str, is_table: bool, since: int) -> None:
        super().__init__(broker, name, is_table, since)
        self.path = f"queues/{name}-jobs"
        broker.request(f"v1/{self.path}", {"topic": name}, "PUT")

    def fetch(self) -> list[Json]:
        jobs: list[Json] = self.broker.http(f"{self.path}/receive", {"max_records": 500})["records"]
        if jobs:
            self.broker.http(f"{self.path}/acknowledge", {"accept": [job["receipt"] for job in jobs]})
        return jobs

    def close(self) -> None:
        self.broker.request(f"v1/{self.path}", method="DELETE")


class IcebergTable(Reader):
    """If a change has dropped the table, the user turns it on again. It then lacks the rows that only the old table had."""

    def __init__(self, broker: Broker, name: str, is_table: bool, since: int, database: duckdb.DuckDBPyConnection) -> None:
        super().__init__(broker, name, is_table, since)
        self.columns = list(ICEBERG_COLUMNS)
        self.database = database

    def read(self) -> Seen:
        table = self.broker.http(f"topics/{self.name}").get("table")
        if table is None:
            self.broker.request(f"v1/topics/{self.name}", {"config": ICEBERG_SETTINGS}, "PATCH")
        if table is None or table["lag"]:
            return Seen(texts=[f"the table is behind: {table}"], has_failed=True)
        if not table["rows"]:
            return Seen()
        # A table only adds rows, and all columns of a tombstone are NULL.
        last = "QUALIFY record_offset = MAX(record_offset) OVER (PARTITION BY record_key)" * self.is_table
        scan = f"SELECT * FROM iceberg_scan('{table['metadata_location']}') {last}"
        rows = self.database.execute(f"SELECT {', '.join(ICEBERG_COLUMNS)} FROM ({scan}) WHERE k IS NOT NULL").fetchall()
        return Seen([dict(zip(ICEBERG_COLUMNS, row)) for row in rows])
