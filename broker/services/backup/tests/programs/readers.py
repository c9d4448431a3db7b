"""Reads the table `topics.orders` with real engines, and says which rows they must find."""

import json
import os
from datetime import datetime, timedelta
from pathlib import Path

from processes import wait_for
from pyiceberg.catalog.rest import RestCatalog
from pyiceberg.table import Table
from servers import ACCESS_KEY, REGION, SECRET_KEY, Json, Node, Store, value_of

# Without LEVADA_SOAK, only pyiceberg is installed.
HAS_ALL_READERS = bool(os.environ.get("LEVADA_SOAK"))
if HAS_ALL_READERS:
    import duckdb
    import polars
    from duckdb_extensions import import_extension

EPOCH = datetime.fromisoformat("1970-01-01T00:00:00+00:00")
PROPERTIES = {
    "id": {"type": "integer"},
    "city": {"type": "string"},
    "total": {"type": "number"},
    "is_gift": {"type": "boolean"},
    "paid": {"type": "string", "format": "date-time"},
    "items": {"type": "array"},
}
TABLE_CONFIG = {"iceberg.enable": True, "iceberg.commit.ms": 50, "iceberg.schema": {"properties": PROPERTIES}}


def s3_properties(store: Store) -> dict[str, str]:
    if store.endpoint is None:
        return {}
    return {"s3.endpoint": store.endpoint, "s3.region": REGION, "s3.access-key-id": ACCESS_KEY, "s3.secret-access-key": SECRET_KEY}


def open_pyiceberg(node: Node, store: Store) -> Table:
    login = {"token": node.token} if node.token else {}
    table: Table = RestCatalog("levada", uri=f"{node.url}/iceberg", **login, **s3_properties(store)).load_table("topics.orders")
    return table


def open_duckdb(store: Store, folder: Path) -> duckdb.DuckDBPyConnection:
    """It downloads nothing: the extensions are from their Python packages."""
    offline = {"autoinstall_known_extensions": "false", "autoload_known_extensions": "false"}
    connection = duckdb.connect(config={**offline, "extension_directory": str(folder / "duckdb")})
    for extension in ("httpfs", "avro", "iceberg"):
        import_extension(extension, con=connection)
        connection.sql(f"LOAD {extension}")
    if store.endpoint:
        place = f"ENDPOINT '{store.endpoint.removeprefix('http://')}', REGION '{REGION}', URL_STYLE 'path', USE_SSL false"
        connection.sql(f"CREATE SECRET (TYPE s3, KEY_ID '{ACCESS_KEY}', SECRET '{SECRET_KEY}', {place})")
    return connection


def wait_for_table(node: Node, records: list[Json]) -> None:
    """Waits until the table has no lag. Then it must have as many rows as the topic has records."""
    wait_for(lambda: [(table := node.describe("orders")["table"])["lag"], table["metadata_location"] is None], [0, False])
    table = node.describe("orders")["table"]
    assert (table["rows"], table["skipped"]) == (len(records), 0)


def check_table(node: Node, store: Store, columns: list[str]) -> list[Json]:
    """Checks that the engines find exactly the records of the topic through the catalog. Returns these."""
    records = node.read("orders")
    wait_for_table(node, records)
    expected = expected_rows(records, columns)
    assert comparable(open_pyiceberg(node, store).scan().to_arrow().to_pylist()) == expected
    if HAS_ALL_READERS:
        with open_duckdb(store, node.sandbox.folder) as connection:
            login = f"TOKEN '{node.token}'" if node.token else "AUTHORIZATION_TYPE 'none'"
            options = f"TYPE iceberg, ENDPOINT '{node.url}/iceberg', {login}, ACCESS_DELEGATION_MODE 'none'"
            connection.sql(f"ATTACH '' AS levada ({options})")
            assert comparable(connection.sql("FROM levada.topics.orders").to_arrow_table().to_pylist()) == expected
    assert node.describe("orders")["table"]["bad_rows"] == sum(row["record_error"] for row in expected)
    return records


def read_with_polars(table: Table) -> list[Json]:
    """The rows of the files in a directory. Polars up to 1.42 rejects a file whose footer has a newer order of columns."""
    paths = [task.file.file_path.removeprefix("file://") for task in table.scan().plan_files()]
    rows: list[Json] = polars.read_parquet(paths).to_arrow().to_pylist()
    return rows


def comparable(rows: list[Json]) -> list[Json]:
    """In order, without the epoch, which readers of the topic do not see, and without the words of an error."""
    for row in rows:
        assert row.pop("record_epoch") >= 0
        row["record_error"] = row["record_error"] is not None
        row["record_headers"] = json.loads(row["record_headers"] or "[]")
    return sorted(rows, key=lambda row: (row["record_partition"], row["record_offset"]))


def expected_rows(records: list[Json], columns: list[str]) -> list[Json]:
    rows = []
    for record in records:
        value = value_of(record)
        order = json.loads(value) if value and value.startswith(b"{") else {}
        is_valid = isinstance(order.get("id"), int)
        cells = {**order, "paid": datetime.fromisoformat(order["paid"]), "items": json.dumps(order["items"])} if order else {}
        if not is_valid:
            cells["id"] = None
        own = {
            "record_partition": record["partition"],
            "record_offset": record["offset"],
            "record_timestamp": EPOCH + timedelta(milliseconds=record["timestamp"]),
            "record_key": record["key"].encode(),
            "record_headers": record["headers"],
            "record_value": None if is_valid and set(order) <= set(columns) else value,
            "record_error": value is not None and not is_valid,
        }
        rows.append(own | {name: cells.get(name) for name in columns})
    return rows
