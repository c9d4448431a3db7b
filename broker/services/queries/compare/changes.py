"""Random joins of every kind of relation with stored tables that change, and the records for them.

The sources are loaded in any order, and then get updates, deletes and further records at any time. DuckDB has the current rows of each
table, and beside them all versions of these rows, each with the times at which a record of a stream gets it.
"""

from dataclasses import dataclass, replace
from itertools import groupby
from random import Random

import duckdb
from data import START_MS
from expressions import Dice
from relations import Relation

from broker import Broker, Json

KEYS = range(1, 7)
TABLES = ["accounts", "cards", "tiers"]
STREAMS = ["pays", "visits"]
LOADED_RECORDS = 5
LATER_RECORDS = 60
# All records are within the history that a join keeps of a table, and within the grace of a join of streams.
STEP_MS = 100

ONCE = ["once"]
ALL = ["once", "push", "persistent"]


@dataclass(frozen=True)
class Rows:
    """A query with the columns `k` and `v`. Only a real stream has `ms`, the time of its records."""

    text: str
    modes: list[str]

    def is_stream(self) -> bool:
        return " AS ms " in self.text


@dataclass(frozen=True)
class Case:
    query: Relation
    modes: list[str]
    # A record that is read live gets no row that is stored later, so such a query begins after the last record.
    sees_own_time: bool


# Each has a stream for `{s}` and `{s2}`, and a table for `{t}` and `{t2}`.
STREAM_PAIRS = "SELECT a.k, b.v, GREATEST(a.ms, b.ms) AS ms FROM {s} a"
RELATIONS = {
    "stream": Rows("SELECT k, v, ms AS ms FROM {s}", ALL),
    "filtered stream": Rows("SELECT k, v + 1 AS v, ms AS ms FROM {s} WHERE v % 3 <> 0", ALL),
    "union of streams": Rows("SELECT k, v, ms AS ms FROM {s} UNION ALL SELECT k, -v, ms FROM {s2}", ALL),
    "streams with WITHIN": Rows(STREAM_PAIRS + " JOIN {s2} b «WITHIN 2 SECONDS ON¦ON ABS(a.ms - b.ms) <= 2000 AND» a.k = b.k", ALL),
    "streams with a span in ON": Rows(STREAM_PAIRS + " JOIN {s2} b ON a.k = b.k AND b.ms > a.ms AND b.ms - a.ms <= 3000", ALL),
    "streams with a span in WHERE": Rows(STREAM_PAIRS + ", {s2} b WHERE a.k = b.k AND b.ms BETWEEN a.ms - 1000 AND a.ms + 2000", ALL),
    "streams without a span": Rows(STREAM_PAIRS + " JOIN {s2} b ON a.k = b.k AND a.v < b.v", ["once", "persistent"]),
    "stream with OVER": Rows("SELECT k, SUM(v) OVER (ORDER BY ms) AS v, ms AS ms FROM {s}", ONCE),
    "table": Rows("SELECT k, id AS v FROM {t}", ALL),
    "union of tables": Rows("SELECT k, v FROM {t} UNION ALL SELECT id, 0 FROM {t2}", ALL),
    "union of a stream and a table": Rows("SELECT k, v FROM {s} UNION ALL SELECT id, v FROM {t}", ALL),
    "union of DISTINCT": Rows("SELECT DISTINCT k, v % 2 AS v FROM {s} UNION ALL SELECT DISTINCT k, 2 FROM {s2}", ALL),
    "UNION": Rows("SELECT k, v % 2 AS v FROM {s} UNION SELECT k, 1 FROM {t}", ALL),
    "EXCEPT": Rows("SELECT k, v % 2 AS v FROM {s} EXCEPT SELECT k, v % 2 FROM {t}", ALL),
    "DISTINCT": Rows("SELECT DISTINCT k, v % 3 AS v FROM {s}", ALL),
    "aggregate": Rows("SELECT k, SUM(v) AS v FROM {s} GROUP BY k", ALL),
    "ROLLUP": Rows("SELECT k, SUM(v) AS v FROM {t} GROUP BY ROLLUP (k) HAVING COUNT(*) > 0", ALL),
    "top": Rows("SELECT k, v FROM {s} QUALIFY ROW_NUMBER() OVER (PARTITION BY k ORDER BY v DESC) <= 2", ALL),
    "ORDER BY with LIMIT": Rows("SELECT k, v FROM {s} ORDER BY v DESC, k LIMIT 7", ALL),
    "sorted stream": Rows("SELECT k, v FROM {s} ORDER BY v", ONCE),
    "stream with an aggregate": Rows("SELECT a.k, b.v FROM {s} a JOIN (SELECT k, MAX(v) AS v FROM {s2} GROUP BY k) b ON a.k = b.k", ALL),
    "tables on a foreign key": Rows("SELECT b.k, a.id AS v FROM {t} a JOIN {t2} b ON b.id = a.k", ALL),
    "tables on no key": Rows("SELECT a.id AS k, b.v FROM {t} a LEFT JOIN {t2} b ON b.k = a.id", ONCE),
    "stream and table on no key": Rows("SELECT b.id AS k, a.v FROM {s} a JOIN {t} b ON b.k = a.k", ONCE),
    "table with IN": Rows("SELECT k, id AS v FROM {t} WHERE k IN (SELECT k FROM {s})", ALL),
    "EXPLODE": Rows("SELECT «EXPLODE¦unnest»(ARRAY[k, v]) AS k, v FROM (SELECT k, COUNT(*) AS v FROM {t} GROUP BY k) a", ONCE),
    "no FROM": Rows("SELECT 1 AS k, 1 AS v UNION ALL SELECT 2, 2 UNION ALL SELECT 3, 3", ONCE),
}
ORDERS = ["rows first", "rows first", "one table first", "tables first", "commas", "tables in an inner query"]


def random_case(dice: Dice) -> Case:
    """Joins some rows `x` with the table `y`, and that with the table `z`."""
    stream, other_stream = dice.some(STREAMS, 2, 2)
    table, other_table = dice.some(TABLES, 2, 2)
    rows = RELATIONS[dice.deal("relation before a table that changes", list(RELATIONS))]
    is_stream = rows.is_stream()
    x = f"({rows.text.format(s=stream, s2=other_stream, t=table, t2=other_table)}) x"
    order = dice.deal(f"order of {'a stream' if is_stream else 'other rows'} and two tables", ORDERS)
    names = dice.some(TABLES, 2, 2)
    y, z = (f"«{name}¦{name}_versions» {alias}" if is_stream else f"{name} {alias}" for name, alias in zip(names, "yz"))
    on_y = f"y.id = x.k{at_own_time('y') * is_stream}"
    on_z = f"z.id = y.k{at_own_time('z') * is_stream}"
    values = "x.k, x.v, y.v AS y, z.v AS z"
    modes = rows.modes
    if order == "rows first":
        sources = f"{x} {dice.pick(['JOIN', 'LEFT JOIN'])} {y} ON {on_y} {dice.pick(['JOIN', 'LEFT JOIN'])} {z} ON {on_z}"
    elif order == "one table first":
        sources = f"{y} {dice.pick(['JOIN', 'RIGHT JOIN'])} {x} ON {on_y} LEFT JOIN {z} ON {on_z}"
    elif order == "commas":
        sources = f"{', '.join(dice.pick([[z, x, y], [x, z, y]]))} WHERE {on_y} AND {on_z}"
    elif order == "tables first":
        sources = f"{z} JOIN {y} ON «z.id = y.k¦TRUE» JOIN {x} ON {on_y}«¦ AND {on_z}»"
        # There the stream looks up the joined tables, as it does those of an inner query.
        modes = [mode for mode in modes if mode != "persistent" or not is_stream]
    else:
        joined = f"SELECT y.id, y.v AS y, z.v AS z FROM {names[0]} y JOIN {names[1]} z ON z.id = y.k"
        sources = f"{x} JOIN ({f'«{joined}¦{joined_versions(*names)}»' if is_stream else joined}) y ON {on_y}"
        values = "x.k, x.v, y.y, y.z"
    query = Relation(f"SELECT {values} FROM {sources}", [], 0, is_table=not is_stream)
    if dice.deal("result of tables that change", ["rows", "rows", "groups"]) == "groups":
        # The key has another order than the columns.
        groups = "SELECT k, v % 2 AS odd, COUNT(*) AS n, SUM(y) AS y, MAX(z) AS z"
        query = replace(query, text=f"{groups} FROM ({query.text}) j WHERE k + v IS NOT NULL GROUP BY v % 2, k", is_table=True)
    return Case(query, modes, is_stream)


def at_own_time(alias: str) -> str:
    return f"«¦ AND (x.ms >= {alias}.from_ms OR {alias}.is_first) AND x.ms < {alias}.to_ms»"


def joined_versions(first: str, second: str) -> str:
    """For DuckDB: the versions of the rows of two joined tables."""
    return (
        "SELECT y.id, y.v AS y, z.v AS z, GREATEST(y.from_ms, z.from_ms) AS from_ms, LEAST(y.to_ms, z.to_ms) AS to_ms, "
        "ROW_NUMBER() OVER (PARTITION BY y.id ORDER BY GREATEST(y.from_ms, z.from_ms)) = 1 AS is_first "
        f"FROM {first}_versions y JOIN {second}_versions z ON z.id = y.k AND y.from_ms < z.to_ms AND z.from_ms < y.to_ms"
    )


class Timeline:
    """The records of all sources in the order of their times, each after the name of its source."""

    def __init__(self, random: Random) -> None:
        self.records: list[tuple[str, Json]] = []
        stored: set[tuple[str, int]] = set()
        loaded = [name for name in random.sample(TABLES + STREAMS, len(TABLES + STREAMS)) for _ in range(LOADED_RECORDS)]
        for number, name in enumerate(loaded + random.choices(TABLES + STREAMS, k=LATER_RECORDS)):
            ms = START_MS + number * STEP_MS
            key = random.choice(KEYS)
            value = {"k": random.choice(KEYS), "v": number}
            if name in STREAMS:
                record: Json = {"value": value | {"ms": ms}, "partition": random.randrange(2)}
            elif (name, key) in stored and random.random() < 0.25:
                record = {"key": str(key), "value": None}
                stored.remove((name, key))
            else:
                record = {"key": str(key), "value": value}
                stored.add((name, key))
            self.records.append((name, record | {"timestamp": ms}))

    def declare_sources(self, broker: Broker) -> None:
        for name in TABLES:
            broker.sql(f"CREATE TABLE {name} (id INT PRIMARY KEY, k INT, v INT) WITH (PARTITIONS=2)")
        for name in STREAMS:
            broker.sql(f"CREATE STREAM {name} (k INT, v INT, ms BIGINT) WITH (PARTITIONS=2, TIMESTAMP='ms')")

    def write_half(self, broker: Broker, half: int) -> None:
        middle = len(self.records) // 2
        records = self.records[middle:] if half else self.records[:middle]
        for name, group in groupby(sorted(records, key=lambda it: it[0]), key=lambda it: it[0]):
            broker.write(name, [record for _, record in group])

    def load_duckdb(self, has_history: bool) -> duckdb.DuckDBPyConnection:
        """Without history, the current rows are the only versions, as for a plain join in a one-time query."""
        database = duckdb.connect(config={"threads": 1, "autoinstall_known_extensions": False})
        rows = []
        for name, record in self.records:
            value = record["value"] or {"k": "NULL", "v": "NULL"}
            rows.append(f"('{name}', {record.get('key', 0)}, {value['k']}, {value['v']}, {record['timestamp']})")
        database.execute(f"CREATE TABLE records AS FROM (VALUES {', '.join(rows)}) t(source, id, k, v, ms)")
        for name in STREAMS:
            database.execute(f"CREATE TABLE {name} AS SELECT k, v, ms FROM records WHERE source = '{name}'")
        for name in TABLES:
            times = f"ms AS from_ms, LEAD(ms, 1, {2 * START_MS}) OVER w AS to_ms, ROW_NUMBER() OVER w = 1 AS is_first"
            versions = f"SELECT id, k, v, {times} FROM records WHERE source = '{name}' WINDOW w AS (PARTITION BY id ORDER BY ms)"
            database.execute(f"CREATE TABLE {name}_versions AS FROM ({versions}) WHERE v IS NOT NULL")
            if not has_history:
                database.execute(f"DELETE FROM {name}_versions WHERE to_ms < {2 * START_MS}; UPDATE {name}_versions SET is_first = TRUE")
            database.execute(f"CREATE TABLE {name} AS SELECT id, k, v FROM {name}_versions WHERE to_ms = {2 * START_MS}")
        return database
