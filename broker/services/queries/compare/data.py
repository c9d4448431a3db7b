"""The sources, and random records for them. The columns have few values, so that there are many ties, and most can be NULL."""

import json
from dataclasses import dataclass
from datetime import timedelta
from random import Random

import duckdb
from rows import EPOCH

from broker import Broker, Json

# 2026-01-31 12:00. The records of the streams come in parts, each of which has the times of one minute, in any order.
START_MS = 1_769_860_800_000
PART_MS = 60_000
PARTS = 4
# An echo may follow the parts: a copy of their records in the streams, with later times. The echo passes the same filters and reaches
# the same tasks as the first records, so it releases all rows that wait for stream time.
ECHO_DELAY_MS = 30 * PART_MS
BEFORE_ECHO_MS = START_MS + ECHO_DELAY_MS // 2

DAY_MS = 86_400_000
CITIES = ["Funchal", "Porto", "Lisbon", "Évora", "Faro"]
PRODUCTS = ["tea", "Tea-Pot", "cake", "wine-red-dry", "map", ""]
CUSTOMERS = list(range(1, 9))
# Around the ends of months and years, a leap day, and a change to summer time.
DAYS = [19_722, 19_723, 19_782, 20_088, 20_089, 20_484, 20_485, 20_541]
TIMES = [day * DAY_MS + time for day in DAYS for time in (0, 5_400_000, 86_399_250)]
# Sums and products of quarters are exact in both engines.
QUARTERS = [-2.5, 0.0, 0.25, 1.0, 1.5, 7.75, 20.0, 99.5]

KINDS = {
    "INT": "int",
    "BIGINT": "int",
    "DOUBLE": "number",
    "DECIMAL(6, 2)": "number",
    "VARCHAR": "text",
    "BOOLEAN": "bool",
    "TIMESTAMP": "time",
    "DATE": "date",
}


@dataclass(frozen=True)
class Field:
    name: str
    type: str
    values: list[int] | list[float] | list[str] | list[bool]


@dataclass(frozen=True)
class Source:
    """The first field of a table is its key. A stream also has a unique `id`, and the time `ts`."""

    name: str
    partitions: int
    part_records: int
    fields: list[Field]
    is_table: bool = False
    is_declared: bool = True

    def types(self) -> dict[str, str]:
        types = {field.name: field.type for field in self.fields}
        if self.is_table:
            return types
        return {"id": "BIGINT", **types, "ts": "TIMESTAMP" if self.is_declared else "BIGINT"}


ORDERS = Source(
    "orders",
    partitions=3,
    part_records=9,
    fields=[
        Field("customer", "INT", CUSTOMERS),
        Field("product", "VARCHAR", PRODUCTS),
        Field("city", "VARCHAR", CITIES),
        Field("quantity", "INT", [-1, 0, 1, 2, 3, 5]),
        Field("price", "DOUBLE", QUARTERS),
        Field("discount", "DECIMAL(6, 2)", QUARTERS),
        Field("gift", "BOOLEAN", [True, False]),
        Field("shipped", "TIMESTAMP", TIMES),
        Field("due", "DATE", DAYS),
    ],
)
# The only stream that is sorted by time, and so needs no grace.
PAYMENTS = Source(
    "payments",
    partitions=1,
    part_records=6,
    fields=[
        Field("order_id", "BIGINT", list(range(1, 20))),
        Field("customer", "INT", CUSTOMERS),
        Field("method", "VARCHAR", ["card", "cash", "Card"]),
        Field("amount", "DOUBLE", QUARTERS),
    ],
)
CLICKS = Source(
    "clicks",
    partitions=2,
    part_records=6,
    fields=[
        Field("customer", "INT", CUSTOMERS),
        Field("product", "VARCHAR", PRODUCTS),
        Field("page", "VARCHAR", ["/", "/shop/tea", "/shop/cake", "/cart"]),
        Field("millis", "INT", [1, 2, 5, 40, 300]),
        Field("mobile", "BOOLEAN", [True, False]),
    ],
    is_declared=False,
)
CUSTOMER_TABLE = Source(
    "customers",
    partitions=2,
    part_records=7,
    fields=[
        Field("id", "INT", CUSTOMERS),
        Field("name", "VARCHAR", ["Ana", "ana", "Rui", "Inês Sá", " Eva "]),
        Field("city", "VARCHAR", CITIES),
        Field("credit", "DECIMAL(6, 2)", QUARTERS),
        Field("vip", "BOOLEAN", [True, False]),
        Field("joined", "DATE", DAYS),
    ],
    is_table=True,
)
PRODUCT_TABLE = Source(
    "products",
    partitions=3,
    part_records=5,
    fields=[
        Field("name", "VARCHAR", PRODUCTS[:-1]),
        Field("category", "VARCHAR", ["food", "drink"]),
        Field("seller", "INT", CUSTOMERS),
        Field("weight", "DOUBLE", QUARTERS),
        Field("added", "TIMESTAMP", TIMES),
    ],
    is_table=True,
)
# It changes only in the first part. So a stream that is joined with this table gets the same rows live and later.
CITY_TABLE = Source(
    "cities",
    partitions=2,
    part_records=9,
    fields=[Field("name", "VARCHAR", CITIES), Field("region", "VARCHAR", ["north", "south"]), Field("tax", "INT", [0, 5, 23])],
    is_table=True,
)
STREAMS = [ORDERS, PAYMENTS, CLICKS]
TABLES = [CITY_TABLE, CUSTOMER_TABLE, PRODUCT_TABLE]
SOURCES = TABLES + STREAMS

RecordsBySource = dict[str, list[Json]]


def random_parts(random: Random) -> list[RecordsBySource]:
    parts: list[RecordsBySource] = []
    for number in range(PARTS):
        tables = {table.name: table_records(random, table, number) for table in TABLES if number == 0 or table is not CITY_TABLE}
        parts.append(tables | {stream.name: stream_records(random, stream, number) for stream in STREAMS})
    return parts


def echo_of(part: RecordsBySource) -> RecordsBySource:
    echo: RecordsBySource = {stream.name: [] for stream in STREAMS}
    for name, records in echo.items():
        for record in part[name]:
            time = record["timestamp"] + ECHO_DELAY_MS
            records.append({**record, "timestamp": time, "value": {**record["value"], "ts": time}})
    return echo


def declare_sources(broker: Broker) -> None:
    for source in SOURCES:
        config = {"cleanup.policy": "compact"} if source.is_table else {}
        broker.http("topics", {"name": source.name, "partitions": source.partitions, "config": config})
        columns = [f"{name} {type}" for name, type in source.types().items()]
        if source.is_table:
            broker.sql(f"CREATE TABLE {source.name} ({columns[0]} PRIMARY KEY, {', '.join(columns[1:])})")
        elif source.is_declared:
            broker.sql(f"CREATE STREAM {source.name} ({', '.join(columns)}) WITH (TIMESTAMP='ts')")


def write_part(broker: Broker, part: RecordsBySource) -> None:
    for name, records in part.items():
        broker.write(name, records)


def load_duckdb(parts: list[RecordsBySource]) -> duckdb.DuckDBPyConnection:
    database = duckdb.connect(config={"threads": 1, "autoinstall_known_extensions": False})
    database.execute("SET TimeZone = 'UTC'")
    for source in SOURCES:
        records = [record for part in parts for record in part.get(source.name, [])]
        if source.is_table:
            records = list({record["key"]: record for record in records}.values())
        types = source.types()
        database.execute(f"CREATE TABLE {source.name} ({', '.join(f'{name} {type}' for name, type in types.items())})")
        for value in filter(None, (record["value"] for record in records)):
            literals = [literal(value.get(name), type) for name, type in types.items()]
            database.execute(f"INSERT INTO {source.name} VALUES ({', '.join(literals)})")
    return database


def literal(value: object, type: str) -> str:
    """The text in SQL for a value of a record."""
    if isinstance(value, int) and type == "TIMESTAMP":
        return f"TIMESTAMP '{(EPOCH + timedelta(milliseconds=value)).isoformat(' ', 'milliseconds')}'"
    if isinstance(value, int) and type == "DATE":
        return f"DATE '{EPOCH.date() + timedelta(days=value)}'"
    return f"'{value}'" if isinstance(value, str) else json.dumps(value).upper()


def table_records(random: Random, table: Source, part: int) -> list[Json]:
    """They are older than the streams, so a record of a stream is joined with the last row of a key, as in DuckDB."""
    records = []
    key_field, *fields = table.fields
    for number in range(table.part_records):
        key = random.choice(key_field.values)
        value = None if random.random() < 0.2 else {key_field.name: key, **random_value(random, fields)}
        records.append({"key": str(key), "value": value, "timestamp": START_MS - PART_MS + part * 1000 + number})
    return records


def stream_records(random: Random, stream: Source, part: int) -> list[Json]:
    times = [START_MS + part * PART_MS + random.randrange(0, PART_MS, 5000) for _ in range(stream.part_records)]
    if stream is PAYMENTS:
        times.sort()
    records = []
    for number, time in enumerate(times, part * stream.part_records + 1):
        value = {"id": number, **random_value(random, stream.fields), "ts": time}
        records.append({"value": value, "timestamp": time, "partition": random.randrange(stream.partitions)})
    return records


def random_value(random: Random, fields: list[Field]) -> Json:
    """NULL is sometimes `null`, and sometimes a missing member."""
    return {field.name: random.choice(field.values) if random.random() < 0.88 else None for field in fields if random.random() < 0.95}
