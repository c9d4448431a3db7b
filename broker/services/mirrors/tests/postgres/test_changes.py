"""Changes of rows and of tables, and the tables that a mirror cannot keep."""

from collections.abc import Callable
from decimal import Decimal
from pathlib import Path

import pytest
from brokers import Broker, Mirror
from servers import USER, Postgres, until

# The exit code of `levada apply --check` if the plan has changes.
CHANGES_PENDING = 1
SHOP = """
CREATE TYPE mood AS ENUM ('sad', 'glad');
CREATE TABLE others (id int PRIMARY KEY);
CREATE TABLE orders (id int PRIMARY KEY, total int, mood mood);
CREATE TABLE visits (id int PRIMARY KEY, page text) PARTITION BY RANGE (id);
CREATE TABLE visits_a PARTITION OF visits FOR VALUES FROM (0) TO (10);
CREATE TABLE visits_b (page text, id int PRIMARY KEY);
INSERT INTO others VALUES (1);
INSERT INTO orders VALUES (1, 10, 'sad'), (2, 20, 'glad');
INSERT INTO visits_a VALUES (1, '/a');
INSERT INTO visits_b VALUES ('/b', 11);
CREATE PUBLICATION levada FOR TABLE others, orders, visits WITH (publish_via_partition_root = true)"""
ATTACH = "ALTER TABLE visits ATTACH PARTITION visits_b FOR VALUES FROM (10) TO (20)"
DETACH = "ALTER TABLE visits DETACH PARTITION visits_b"
# The stream shows few of them, and never the rows that they change.
MIGRATIONS = [
    ("orders", "ALTER TABLE orders ADD status text DEFAULT 'new'"),
    ("orders", "ALTER TABLE orders DROP status, ADD status text DEFAULT 'old'"),
    ("orders", "ALTER TABLE orders RENAME status TO state"),
    ("orders", "ALTER TABLE orders DROP state"),
    ("orders", "ALTER TABLE orders ALTER total TYPE int USING total * 2"),
    ("orders", "ALTER TABLE orders ALTER total TYPE text"),
    ("orders", "ALTER TYPE mood RENAME VALUE 'sad' TO 'blue'"),
    ("orders", "ALTER TABLE orders DROP CONSTRAINT orders_pkey, ADD PRIMARY KEY (total, id)"),
    ("orders", "TRUNCATE orders; INSERT INTO orders VALUES (3, '30', 'glad'), (4, '40', 'glad')"),
    ("visits", ATTACH),
    ("visits", "UPDATE visits SET id = 12 WHERE id = 1; INSERT INTO visits VALUES (2, '/a')"),
    ("visits", f"{DETACH}; UPDATE visits_b SET page = '/c'; {ATTACH}"),
    ("visits", "TRUNCATE visits_a"),
    ("visits", DETACH),
    ("visits", f"{ATTACH}; UPDATE visits SET page = '/d'; {DETACH}"),
    ("orders", "ALTER PUBLICATION levada SET TABLE others, visits, orders (id, total) WHERE (id > 3)"),
]
NOTES = """
CREATE TABLE notes (id int PRIMARY KEY, n int, body text);
ALTER TABLE notes ALTER body SET STORAGE EXTERNAL;
INSERT INTO notes SELECT id, 0, repeat(md5(id::text), 300) FROM generate_series(1, 3) id"""
SALES = """
CREATE TABLE others (id int PRIMARY KEY);
CREATE TABLE orders (id int PRIMARY KEY, shop int, total numeric(9, 2));
INSERT INTO orders VALUES (1, 1, 10.25), (2, 1, NULL)"""
QUERIES = """
CREATE TABLE sums AS SELECT shop, SUM(total) AS total FROM orders GROUP BY shop;
CREATE TABLE counts AS SELECT shop, COUNT(*) AS n FROM orders GROUP BY shop"""


def test_a_migration_copies_only_its_table_and_the_next_query_sees_it(mirror: Mirror) -> None:
    mirror.start(SHOP)
    for table, statement in MIGRATIONS:
        print(statement)
        mirror.database.run(statement)
        mirror.assert_equal(table)
        assert mirror.status()["copy"]["tables"] == 1
    assert len(mirror.broker.records("others")) == 1


def test_a_migration_stops_the_queries_of_its_columns_until_they_are_rebuilt(mirror: Mirror) -> None:
    broker = mirror.broker
    mirror.start(SALES)
    project = broker.sandbox.folder / "project"
    project.mkdir()
    (project / "queries.sql").write_text(QUERIES)
    broker.levada("apply", project)
    assert broker.rows("SELECT total FROM sums") == [(Decimal("10.25"),)]

    mirror.database.run("ALTER TABLE orders ALTER total TYPE numeric(12, 4); INSERT INTO orders VALUES (3, 1, 0.0001)")
    assert broker.rows("SELECT n FROM counts") == [(3,)]
    until(lambda: stopped_queries(broker) == ["sums"])
    kept = broker.sql("SELECT total FROM sums")
    assert kept.rows == [(Decimal("10.25"),)] and "REBUILD sums" in str(kept.warnings)
    plan = broker.levada("apply", project, "--check", code=CHANGES_PENDING)
    assert "rebuild table sums" in plan and "rebuild table counts" not in plan
    broker.levada("apply", project)
    assert broker.rows("SELECT total FROM sums") == [(Decimal("10.2501"),)]

    # The row 2 has the same record as before, and an INT cannot have the earlier totals.
    mirror.database.run("ALTER TABLE orders ALTER total TYPE int USING total * 100")
    mirror.assert_equal("orders")
    broker.sql("REBUILD sums; REBUILD counts")
    assert broker.rows("SELECT total FROM sums") == [(1025,)]
    assert broker.rows("SELECT n FROM counts") == [(3,)]

    # The new declaration cannot read the keys of the tombstones.
    mirror.database.run("ALTER TABLE orders DROP CONSTRAINT orders_pkey, ADD PRIMARY KEY (id, shop)")
    until(lambda: stopped_queries(broker) == ["counts", "sums"])
    broker.kill()
    broker.start()
    until(lambda: stopped_queries(broker) == ["counts", "sums"])
    broker.levada("apply", project)
    assert broker.rows("SELECT n FROM counts") == [(3,)]
    assert "0 changes" in broker.levada("apply", project, "--check")


def test_a_migration_that_is_undone_before_its_copy_stops_no_query_and_a_new_column_is_a_change_only_for_a_star(mirror: Mirror) -> None:
    broker = mirror.broker
    mirror.start(SALES)
    project = broker.sandbox.folder / "project"
    project.mkdir()
    (project / "queries.sql").write_text(f"{QUERIES}; CREATE TABLE copied AS SELECT * FROM orders")
    broker.levada("apply", project)
    # An open transaction delays the snapshot of the copy.
    with mirror.database.connect() as application, application.transaction():
        application.execute("INSERT INTO others VALUES (1)")
        mirror.database.run("ALTER TABLE orders RENAME total TO amount")
        mirror.wait_for("copying")
        mirror.database.run("ALTER TABLE orders RENAME amount TO total")
    mirror.database.run("ALTER TABLE orders ADD note text; INSERT INTO orders VALUES (3, 1, 1)")
    assert broker.rows("SELECT total FROM sums") == [(Decimal("11.25"),)]
    assert len(broker.records("orders")) == 3
    plan = broker.levada("apply", project, "--check", code=CHANGES_PENDING)
    assert "rebuild table copied" in plan and "rebuild table sums" not in plan


@pytest.mark.slow
def test_a_query_can_name_a_column_right_after_its_commit(mirror: Mirror) -> None:
    mirror.start(SHOP)
    mirror.database.run("ALTER TABLE orders ADD status text DEFAULT 'new'")
    assert mirror.broker.rows("SELECT DISTINCT status FROM orders") == [("new",)]


def test_a_new_column_of_nulls_writes_nothing(mirror: Mirror) -> None:
    mirror.start(SHOP)
    mirror.database.run("ALTER TABLE orders ADD note text")
    mirror.assert_equal("orders")
    assert mirror.broker.sql("SELECT * FROM orders").columns == ["id", "total", "mood", "note"]
    assert len(mirror.broker.records("orders")) == 2


def test_new_and_renamed_tables_are_copied(mirror: Mirror) -> None:
    mirror.start("CREATE TABLE orders (id int PRIMARY KEY); INSERT INTO orders VALUES (1)")
    mirror.database.run(f"""CREATE SCHEMA billing; GRANT USAGE ON SCHEMA billing TO {USER};
        CREATE TABLE billing.orders (id int PRIMARY KEY); INSERT INTO billing.orders VALUES (2);
        CREATE TABLE "Order" ("select" int PRIMARY KEY, "a ""b"".c" text); INSERT INTO "Order" VALUES (3, 'x')""")
    mirror.wait_for_table("Order", "ready")
    mirror.assert_equal("orders", "billing.orders", "Order")
    assert mirror.broker.rows("SELECT b.id FROM billing.orders b JOIN public.orders o ON b.id = o.id + 1") == [(2,)]
    mirror.database.run('ALTER TABLE orders RENAME TO old; ALTER TABLE "Order" RENAME TO orders; ALTER TABLE old RENAME TO "Order"')
    mirror.assert_equal("orders", "Order")


def test_an_update_keeps_a_large_value_that_the_stream_omits(mirror: Mirror) -> None:
    copy = mirror.start(NOTES)["copy"]
    for statement in [
        "UPDATE notes SET n = 1",
        "UPDATE notes SET body = reverse(body) WHERE id = 1; UPDATE notes SET n = 2",
        "UPDATE notes SET id = 4 WHERE id = 2; UPDATE notes SET n = 3",
        # These rows fill several batches.
        "INSERT INTO notes SELECT id, 0, repeat(md5(id::text), 100) FROM generate_series(10, 120) id; UPDATE notes SET n = 4 WHERE id < 60",
        "UPDATE notes SET n = 5 WHERE id % 7 = 0; UPDATE notes SET n = 6",
        # After this, no value is in the cache.
        "UPDATE notes SET body = reverse(body)",
        # The first update reads the previous records for the last one, and the statements between them replace some.
        """UPDATE notes SET n = 7 WHERE id = 10; UPDATE notes SET body = reverse(body) WHERE id % 2 = 1;
        DELETE FROM notes WHERE id = 20; UPDATE notes SET id = 20 WHERE id = 120; UPDATE notes SET n = 8""",
    ]:
        mirror.database.run(statement)
        mirror.assert_equal("notes")
    assert mirror.status()["copy"] == copy
    mirror.broker.kill()
    mirror.database.run("UPDATE notes SET n = 7")
    mirror.broker.start()
    mirror.assert_equal("notes")


def test_updates_in_random_order_keep_the_large_values_that_are_only_in_the_files(mirror: Mirror) -> None:
    rows = "INSERT INTO notes SELECT id, 0, repeat(md5(id::text), 100) FROM generate_series(10, 600) id"
    mirror.start(f"{NOTES}; {rows}")
    mirror.broker.stop()
    mirror.database.run("""DO $$ DECLARE wanted int; BEGIN FOR wanted IN SELECT id FROM notes WHERE id % 3 > 0 ORDER BY md5(id::text)
        LOOP UPDATE notes SET n = 1 WHERE id = wanted; END LOOP; END $$""")
    mirror.broker.start()
    mirror.assert_equal("notes")
    assert mirror.status()["copy"] is None


def test_a_row_that_enters_the_filter_gets_its_large_value_by_a_copy(mirror: Mirror) -> None:
    mirror.start(f"{NOTES}; CREATE PUBLICATION levada FOR TABLE notes WHERE (id > 2)")
    mirror.database.run("UPDATE notes SET id = 4 WHERE id = 1")
    mirror.assert_equal("notes")


def test_each_change_is_one_record_and_a_changed_key_leaves_a_tombstone(mirror: Mirror) -> None:
    mirror.start("""CREATE TABLE orders (id int PRIMARY KEY, note text);
        CREATE TABLE items (shop text NOT NULL, line int NOT NULL, n int);
        CREATE UNIQUE INDEX identity ON items (line, shop); ALTER TABLE items REPLICA IDENTITY USING INDEX identity;
        CREATE TABLE whole (id int PRIMARY KEY, n int); ALTER TABLE whole REPLICA IDENTITY FULL""")
    mirror.database.run("""INSERT INTO orders VALUES (1, NULL); UPDATE orders SET note = 'a'; UPDATE orders SET id = 2; DELETE FROM orders;
        INSERT INTO items VALUES ('ana', 1, 0); UPDATE items SET line = 2;
        INSERT INTO whole VALUES (1, 0); UPDATE whole SET n = 1; UPDATE whole SET id = 2""")
    mirror.assert_equal("orders", "items", "whole")
    written = {
        table: [(record["key"], record["value"]) for record in mirror.broker.records(table)] for table in ("orders", "items", "whole")
    }
    assert written["orders"] == [("1", {"id": 1}), ("1", {"id": 1, "note": "a"}), ("1", None), ("2", {"id": 2, "note": "a"}), ("2", None)]
    assert [(key, value is None) for key, value in written["items"]] == [('["ana",1]', False), ('["ana",1]', True), ('["ana",2]', False)]
    assert [(key, value is None) for key, value in written["whole"]] == [("1", False), ("1", False), ("1", True), ("2", False)]


def test_a_row_above_8_mib_lacks_its_largest_value_and_readers_are_warned(mirror: Mirror) -> None:
    mirror.start(
        "CREATE TABLE files (id int PRIMARY KEY, name text, body text); INSERT INTO files VALUES (1, 'copied', repeat('x', 9 << 20))"
    )
    mirror.database.run("INSERT INTO files VALUES (2, 'followed', repeat('y', 9 << 20))")
    until(lambda: len(mirror.broker.sql("SELECT id FROM files").rows) == 2)
    result = mirror.broker.sql("SELECT * FROM files ORDER BY id")
    assert result.rows == [(1, "copied", None), (2, "followed", None)]
    assert "lacks values" in str(result.warnings) and "body" in str(result.warnings)
    # The warning ends with its cause.
    mirror.database.run("DELETE FROM files WHERE id = 1; UPDATE files SET body = 'small'")
    mirror.assert_equal("files")


def test_a_table_that_cannot_be_kept_fails_with_the_cause_until_its_remedy_and_the_others_continue(mirror: Mirror) -> None:
    causes = {"keyless": "key", "deferred": "deferrable", "ungranted": "SELECT", "secured": "security"}
    mirror.start(f"""CREATE TABLE orders (id int PRIMARY KEY);
        CREATE TABLE keyless (id int); CREATE TABLE deferred (id int PRIMARY KEY DEFERRABLE);
        CREATE TABLE ungranted (id int PRIMARY KEY); REVOKE SELECT ON ungranted FROM {USER};
        CREATE TABLE secured (id int PRIMARY KEY); ALTER TABLE secured ENABLE ROW LEVEL SECURITY""")
    mirror.database.run(";".join(f"INSERT INTO {table} VALUES (1)" for table in [*causes, "orders"]))
    mirror.assert_equal("orders")
    for table, cause in causes.items():
        problem = mirror.broker.failure(f"SELECT * FROM {table}")
        assert problem["code"] == "mirror-table-failed" and cause in problem["detail"].replace(table, "")
        assert mirror.table(table)["state"] == "failed"
    found = mirror.set()["findings"]
    findings = {table: next(finding for finding in found if table in finding["detail"]) for table in causes}
    assert "update" in findings["keyless"]["detail"].lower()

    mirror.database.run(
        "ALTER TABLE keyless ADD PRIMARY KEY (id); ALTER TABLE deferred DROP CONSTRAINT deferred_pkey, ADD PRIMARY KEY (id)"
    )
    for table in ("ungranted", "secured"):
        mirror.database.run(findings[table]["statement"])
    for table in causes:
        mirror.wait_for_table(table, "ready")
    mirror.assert_equal(*causes)


def test_the_queries_of_a_dropped_table_fail_until_it_is_there_again(mirror: Mirror) -> None:
    mirror.start("CREATE TABLE others (id int PRIMARY KEY); CREATE TABLE orders (id int PRIMARY KEY); INSERT INTO orders VALUES (1)")
    mirror.database.run("DROP TABLE orders; INSERT INTO others VALUES (1)")
    mirror.assert_equal("others")
    problem = mirror.broker.failure("SELECT * FROM orders")
    assert problem["code"] == "mirror-table-failed" and "publication" in problem["detail"]
    mirror.database.run("CREATE TABLE orders (name text PRIMARY KEY); INSERT INTO orders VALUES ('new')")
    mirror.assert_equal("others", "orders")


@pytest.mark.slow
def test_row_security_that_comes_later_is_an_error_and_no_empty_table(mirror: Mirror) -> None:
    mirror.start(SHOP)
    mirror.database.run("ALTER TABLE orders ENABLE ROW LEVEL SECURITY")
    mirror.act("copy")
    mirror.wait_for_table("orders", "failed")
    assert "security" in mirror.broker.failure("SELECT * FROM orders")["detail"]
    assert all(record["value"] for record in mirror.broker.records("orders"))


def test_a_generated_column_that_is_not_published_is_left_out_with_a_warning(mirror: Mirror) -> None:
    status = mirror.start("""CREATE TABLE items (id int PRIMARY KEY, doubled int GENERATED ALWAYS AS (id * 2) STORED, n int);
        INSERT INTO items (id, n) VALUES (1, 5)""")
    mirror.database.run("INSERT INTO items (id, n) VALUES (2, 6)")
    assert mirror.values("items") == {"1": {"id": 1, "n": 5}, "2": {"id": 2, "n": 6}}
    assert "doubled" in str(status["tables"][0]["warnings"])
    assert "doubled" in str(mirror.broker.sql("SELECT * FROM items").warnings)
    if mirror.database.connection.info.server_version >= 180_000:
        mirror.database.run("ALTER PUBLICATION levada SET (publish_generated_columns = stored)")
        mirror.assert_equal("items")


@pytest.mark.slow
def test_a_huge_transaction_and_its_copy_need_little_memory(database: Postgres, start_broker: Callable[..., Broker]) -> None:
    rows, row_bytes = 30_000, 10_000
    mirror = Mirror(start_broker(f"--memory-bytes={256 << 20}"), database)
    mirror.start("CREATE TABLE blobs (id int PRIMARY KEY, body text); CREATE TABLE others (id int PRIMARY KEY)")
    before = peak_bytes(mirror.broker)
    database.run(f"INSERT INTO blobs SELECT generate_series(1, {rows}), repeat('x', {row_bytes}); INSERT INTO others VALUES (1)")
    mirror.assert_equal("others")
    mirror.act("copy")
    copy = mirror.wait_for("following")["copy"]
    assert (copy["rows"], copy["differences"]) == (rows + 1, 0)
    assert peak_bytes(mirror.broker) - before < rows * row_bytes / 2


def stopped_queries(broker: Broker) -> list[str]:
    return sorted(name for name, state, *_ in broker.sql("SHOW QUERIES").rows if state == "FAILED")


def peak_bytes(broker: Broker) -> int:
    status = Path(f"/proc/{broker.door.process.child.pid}/status").read_text()
    return int(status.split("VmHWM:")[1].split()[0]) << 10
