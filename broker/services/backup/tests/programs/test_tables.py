"""Engines find each committed record of a topic once in its table."""

import ast
import shutil
from decimal import Decimal
from pathlib import Path

import pyarrow.parquet
import pytest
from processes import Sandbox, wait_for
from pyiceberg.table import StaticTable
from readers import (
    HAS_ALL_READERS,
    PROPERTIES,
    TABLE_CONFIG,
    check_table,
    comparable,
    expected_rows,
    open_duckdb,
    open_pyiceberg,
    read_with_polars,
    s3_properties,
    wait_for_table,
)
from servers import SHORT_LOCAL_RETENTION, Json, Node, Problem, Store, keys_of, orders

COLUMNS = list(PROPERTIES)


def test_a_table_equals_its_topic_after_aborts_a_failover_and_kills(sandbox: Sandbox, program: str, store: Store) -> None:
    first = Node(sandbox, program, "1", *store.flags())
    nodes = [first, *(Node(sandbox, program, folder, *store.flags(), "--join", first.address) for folder in "23")]
    wait_for(lambda: [node["voter"] for node in first.call("GET", "cluster")["nodes"]], [True] * 3)
    first.create("orders", 3, TABLE_CONFIG | SHORT_LOCAL_RETENTION)
    first.produce("orders", orders(range(100)))
    first.call("POST", first.begin("orders", orders(range(9_000, 9_030))) + "/abort")
    check_table(first, store, COLUMNS)

    # The node of the table's task dies with records to commit, and with two open transactions.
    leader = nodes[first.describe("orders")["partitions"][0]["leader"] - 1]
    other = next(node for node in nodes if node is not leader)
    other.produce("orders", orders(range(100, 200)))
    committed, aborted = other.begin("orders", orders(range(200, 230))), other.begin("orders", orders(range(9_030, 9_060)))
    leader.process.kill()
    other.produce("orders", orders(range(230, 300)))
    other.call("POST", f"{aborted}/abort")
    other.call("POST", f"{committed}/commit")
    assert keys_of(check_table(other, store, COLUMNS)) == keys_of(orders(range(300)))

    leader.start()
    leader.wait_until_ready()
    for start in range(300, 600, 50):
        other.produce("orders", orders(range(start, start + 50)))
    for step in (lambda node: node.process.kill(), Node.start, Node.wait_until_ready):
        for node in nodes:
            step(node)
    leader.produce("orders", orders(range(600, 650)))
    assert keys_of(check_table(leader, store, COLUMNS)) == keys_of(orders(range(650)))


def test_a_table_is_read_when_empty_after_merges_and_a_new_column_and_without_a_broker(
    sandbox: Sandbox, program: str, store: Store
) -> None:
    node = Node(sandbox, program, "1", "--auth=on", *store.flags())
    node.create("orders", 3, TABLE_CONFIG)
    assert check_table(node, store, COLUMNS) == []
    records = add_column_and_merge(node, store)
    check_table(node, store, [*COLUMNS, "coupon"])
    with pytest.raises(Problem, match="has the type integer in the table, not string") as rejected:
        node.call("PATCH", "topics/orders", {"config": {"iceberg.schema": {"properties": {"id": {"type": "string"}}}}})
    assert rejected.value.body["status"] == 422

    table = open_pyiceberg(node, store)
    newest = table.scan(row_filter=f"record_offset >= {records[-1]['offset']}")
    assert 0 < len(list(newest.plan_files())) < len(list(table.scan().plan_files())), "the bounds let it skip files"
    assert table.inspect.entries().num_rows >= len(list(table.scan().plan_files()))

    # The hint is written after the commit.
    wait_for(lambda: StaticTable.from_metadata(table.location(), s3_properties(store)).scan().count(), len(records))
    node.process.kill()
    expected = expected_rows(records, [*COLUMNS, "coupon"])
    assert comparable(StaticTable.from_metadata(table.location(), s3_properties(store)).scan().to_arrow().to_pylist()) == expected
    if HAS_ALL_READERS:
        with open_duckdb(store, sandbox.folder) as connection:
            assert comparable(connection.sql(f"FROM iceberg_scan('{table.location()}')").to_arrow_table().to_pylist()) == expected


def test_a_table_continues_in_a_data_directory_that_has_moved(sandbox: Sandbox, program: str) -> None:
    node, store = Node(sandbox, program, "1"), Store("", None)
    node.create("orders", 3, TABLE_CONFIG)
    node.produce("orders", orders(range(30)))
    wait_for_table(node, node.read("orders"))
    node.process.kill()
    shutil.move(sandbox.folder / "1", sandbox.folder / "moved")
    node = Node(sandbox, program, "moved")
    check_table(node, store, COLUMNS)
    node.produce("orders", orders(range(30, 60)))
    records = check_table(node, store, COLUMNS)
    if HAS_ALL_READERS:
        assert comparable(read_with_polars(open_pyiceberg(node, store))) == expected_rows(records, COLUMNS)


def test_decimals_arrive_exactly_at_each_size_of_their_column(sandbox: Sandbox, program: str) -> None:
    node, store = Node(sandbox, program, "1"), Store("", None)
    precisions = {"small": 9, "medium": 18, "large": 38}
    properties = {name: {"type": "number", "format": "decimal", "precision": digits, "scale": 2} for name, digits in precisions.items()}
    node.create("orders", 1, TABLE_CONFIG | {"iceberg.schema": {"properties": properties}})
    largest = {name: "9" * (digits - 2) + ".99" for name, digits in precisions.items()}
    values = [largest, {name: f"-{text}" for name, text in largest.items()}, dict.fromkeys(precisions, "19.99")]
    node.produce("orders", [{"value": value} for value in values])
    wait_for_table(node, values)
    expected = [{name: Decimal(text) for name, text in value.items()} for value in values]
    table = open_pyiceberg(node, store)
    assert table.scan(selected_fields=tuple(precisions)).to_arrow().to_pylist() == expected
    for name in precisions:
        assert table.scan(row_filter=f"{name} < '0.00'").to_arrow().num_rows == 1, "the bounds of the file include each value"
    if HAS_ALL_READERS:
        with open_duckdb(store, sandbox.folder) as connection:
            query = f"SELECT {', '.join(precisions)} FROM iceberg_scan('{table.metadata_location}')"
            assert connection.sql(query).to_arrow_table().to_pylist() == expected


def test_the_examples_of_the_manual_read_the_table(sandbox: Sandbox, program: str, capsys: pytest.CaptureFixture[str]) -> None:
    node = Node(sandbox, program, "1")
    node.create("orders", 1, TABLE_CONFIG)
    values = [{"id": 1, "city": "Funchal", "total": 20.5}, {"id": 2, "city": "Funchal", "total": 8}]
    node.produce("orders", [{"value": value} for value in values])
    wait_for_table(node, values)
    exec(example("python", node), {})  # noqa: S102
    assert ast.literal_eval(capsys.readouterr().out) == [{"id": 1, "city": "Funchal"}]
    if HAS_ALL_READERS:
        with open_duckdb(Store("", None), sandbox.folder) as connection:
            assert connection.sql(example("sql", node)).fetchall() == [("Funchal", 28.5)]


def test_spark_finds_the_records_of_the_topic(sandbox: Sandbox, program: str, store: Store, pytestconfig: pytest.Config) -> None:
    node = Node(sandbox, program, "1", "--auth=on", *store.flags())
    node.create("orders", 3, TABLE_CONFIG)
    node.call("POST", node.begin("orders", orders(range(9_000, 9_030))) + "/abort")
    records = add_column_and_merge(node, store)

    spark = Path(pytestconfig.getoption("spark"))
    catalog = {"token": node.token}
    if store.endpoint:
        catalog |= s3_properties(store)
        catalog |= {"io-impl": "org.apache.iceberg.aws.s3.S3FileIO", "s3.path-style-access": "true"}
        catalog["client.region"] = catalog.pop("s3.region")
    # The libraries are installed already.
    settings = ["=".join(line.split()) for line in example("properties", node).splitlines() if "spark.jars.packages" not in line]
    settings += [f"spark.sql.catalog.levada.{name}={value}" for name, value in catalog.items()]
    sandbox.run(spark / "bin/python", Path(__file__).with_name("with_spark.py"), spark / "jars", "copy", *settings)
    assert comparable(pyarrow.parquet.read_table(sandbox.folder / "copy").to_pylist()) == expected_rows(
        records, [*COLUMNS, "coupon"]
    )


def example(language: str, node: Node) -> str:
    """The block of the manual in this language, for this node."""
    page = (Path(__file__).parents[4] / "docs/use/tables.md").read_text()
    return page.split(f"```{language}\n")[1].split("```")[0].replace("http://127.0.0.1:8080", node.url)


def add_column_and_merge(node: Node, store: Store) -> list[Json]:
    """Makes 13 commits, of which the later ones have the column `coupon`. Returns the records of the topic."""
    members: Json = {}
    for commit in range(13):
        if commit == 5:
            node.call(
                "PATCH",
                "topics/orders",
                {"config": {"iceberg.schema": {"properties": {**PROPERTIES, "coupon": {"type": "string"}}}}},
            )
            wait_for(lambda: "coupon" in open_pyiceberg(node, store).schema().column_names, True)
            members = {"coupon": "WINTER"}
        node.produce("orders", orders(range(30 * commit, 30 * commit + 30), **members))
        records = node.read("orders")
        wait_for_table(node, records)
    assert "replace" in [
        snapshot.summary.operation.value for snapshot in open_pyiceberg(node, store).snapshots() if snapshot.summary
    ]
    return records
