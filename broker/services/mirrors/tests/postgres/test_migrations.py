"""The migrations that need no copy, those that only seem harmless, and what a copy does while tables keep changing."""

import signal
import subprocess
from collections.abc import Callable

import pytest
from brokers import Broker, Mirror
from servers import Postgres, Relay, until

SHOP = """
CREATE TABLE unpublished (id int);
CREATE TABLE orders (code varchar(5) PRIMARY KEY, name varchar(5), body text);
ALTER TABLE orders ALTER body SET STORAGE EXTERNAL;
CREATE TABLE visits (id int PRIMARY KEY, page text) PARTITION BY RANGE (id);
CREATE TABLE visits_0 PARTITION OF visits FOR VALUES FROM (0) TO (10);
INSERT INTO orders VALUES ('a', 'Ana', repeat('x', 3000)), ('b', 'Ben', NULL);
INSERT INTO visits VALUES (1, '/');
CREATE PUBLICATION levada FOR TABLE orders, visits WITH (publish_via_partition_root = true)"""
WRITE = "UPDATE orders SET name = reverse(name); UPDATE visits SET page = page || '.'"


def create(first: int) -> str:
    return f"CREATE TABLE visits_{first} PARTITION OF visits FOR VALUES FROM ({first}) TO ({first + 10})"


def create_alone(first: int) -> str:
    return f"CREATE TABLE visits_{first} (LIKE visits INCLUDING ALL)"


def attach(first: int) -> str:
    return f"ALTER TABLE visits ATTACH PARTITION visits_{first} FOR VALUES FROM ({first}) TO ({first + 10})"


# Each string is a transaction.
HARMLESS = [
    [f"{WRITE}; ALTER TABLE orders ADD note text; UPDATE orders SET note = 'new' WHERE code = 'a'"],
    ["ALTER TABLE visits ADD n int", "ALTER TABLE visits ALTER n SET DEFAULT 7", "INSERT INTO visits (id) VALUES (2)"],
    ["CREATE TYPE mood AS ENUM ('sad', 'glad'); ALTER TABLE orders ADD mood mood", "UPDATE orders SET mood = 'sad'"],
    [WRITE, "ALTER TABLE orders ALTER name TYPE varchar(20)", "UPDATE orders SET name = 'a longer name'"],
    ["ALTER TABLE orders ALTER code TYPE varchar(20)", "UPDATE orders SET code = 'a longer code' WHERE code = 'a'"],
    [create(10), "INSERT INTO visits VALUES (10, '/new'); UPDATE visits SET id = 11 WHERE id = 1"],
    [create_alone(20), attach(20)],
]
SEEMINGLY_HARMLESS = [
    # Django adds a column in this way.
    ("orders", ["ALTER TABLE orders ADD a int DEFAULT 1; ALTER TABLE orders ALTER a DROP DEFAULT"]),
    ("visits", ["ALTER TABLE visits ADD a int DEFAULT 1; ALTER TABLE visits ALTER a DROP DEFAULT"]),
    ("orders", ["ALTER TABLE orders ADD b int DEFAULT 2; ALTER TABLE orders ALTER b DROP DEFAULT; CLUSTER orders USING orders_pkey"]),
    ("orders", ["ALTER TABLE orders ALTER name TYPE varchar(20) USING upper(name)"]),
    (
        "orders",
        [
            "CREATE TYPE mood AS ENUM ('sad'); ALTER TABLE orders ADD mood mood; UPDATE orders SET mood = 'sad'",
            "ALTER TYPE mood RENAME VALUE 'sad' TO 'blue'",
        ],
    ),
    ("visits", [f"{create_alone(10)}; INSERT INTO visits_10 VALUES (10); {attach(10)}"]),
    ("visits", [f"{create(20)}; ALTER TABLE visits DETACH PARTITION visits_20; INSERT INTO visits_20 VALUES (20); {attach(20)}"]),
    ("visits", [f"SAVEPOINT inner_block; {create(30)}; INSERT INTO visits VALUES (30); TRUNCATE visits_30"]),
    ("visits", [create(40), "INSERT INTO visits VALUES (40)", "TRUNCATE visits_40"]),
]


def test_a_harmless_migration_needs_no_snapshot(mirror: Mirror) -> None:
    copy = mirror.start(SHOP)["copy"]
    # This transaction would delay any snapshot.
    with mirror.database.connect() as application, application.transaction():
        application.execute("INSERT INTO unpublished VALUES (1)")
        for steps in HARMLESS:
            print(steps)
            for step in steps:
                mirror.database.run(step)
            mirror.assert_equal("orders", "visits")
    assert mirror.status()["copy"] == copy


def test_a_restarted_mirror_replays_rows_of_older_shapes_without_a_copy(mirror: Mirror) -> None:
    mirror.start(SHOP)
    mirror.broker.kill()
    for steps in HARMLESS:
        for step in [WRITE, *steps]:
            mirror.database.run(step)
    mirror.broker.start()
    mirror.assert_equal("orders", "visits")
    assert mirror.status()["copy"] is None


def test_a_migration_that_only_seems_harmless_gets_a_copy(mirror: Mirror) -> None:
    mirror.start(SHOP)
    process = mirror.broker.door.process.child
    for table, steps in SEEMINGLY_HARMLESS:
        print(steps)
        # So the mirror checks the catalog only after the last step.
        process.send_signal(signal.SIGSTOP)
        for step in steps:
            mirror.database.run(f"BEGIN; {step}; COMMIT")
        process.send_signal(signal.SIGCONT)
        mirror.assert_equal(table)


def test_a_table_that_is_truncated_during_the_wait_for_a_snapshot_joins_the_copy(mirror: Mirror) -> None:
    database = mirror.database
    mirror.start(SHOP)
    with database.connect() as application, application.transaction():
        application.execute("INSERT INTO unpublished VALUES (1)")
        database.run("TRUNCATE orders")
        until(lambda: f"process {application.info.backend_pid}" in str(mirror.status()["reason"]), mirror.status)
        started_at = mirror.status()["copy"]["started_at"]
        database.run("TRUNCATE orders, visits; INSERT INTO orders VALUES ('c'); INSERT INTO visits VALUES (2)")
    mirror.assert_equal("orders", "visits")
    copy = mirror.status()["copy"]
    assert (copy["started_at"], copy["tables"]) == (started_at, 2)


def test_a_table_that_is_truncated_between_the_snapshot_and_its_turn_is_copied_again(mirror: Mirror, relay: Relay) -> None:
    database = mirror.database
    mirror.start(f"{SHOP}; ALTER PUBLICATION levada SET TABLE orders WHERE (code < 'x'), visits", database.url(port=relay.port))
    # The filter keeps this row out of the stream, so the relay stops the copy of `orders`.
    database.run(f"INSERT INTO orders VALUES ('x', NULL, '{Relay.MARKER}')")
    database.run("ALTER PUBLICATION levada SET TABLE orders, visits; ALTER TABLE visits ADD n int DEFAULT 1")
    relay.wait_until_stopped()
    database.run("TRUNCATE visits; INSERT INTO visits VALUES (2)")
    relay.release()
    mirror.assert_equal("orders", "visits")
    assert mirror.status()["copy"]["tables"] == 2


def test_a_table_that_is_truncated_before_each_copy_has_read_it_fails_and_the_others_continue(mirror: Mirror, relay: Relay) -> None:
    """The fixture `database` checks how long each `TRUNCATE` has waited."""
    database = mirror.database
    mirror.start(SHOP, database.url(port=relay.port))
    # The relay stops each copy of `visits` at the marker. The stream lacks that row, because it came with its partition.
    database.run(f"{create_alone(10)}; INSERT INTO visits_10 VALUES (10, '{Relay.MARKER}'); {attach(10)}")

    def has_failed() -> bool:
        if relay.has_stopped.is_set():
            relay.has_stopped.clear()
            database.run("TRUNCATE visits_0; UPDATE orders SET name = reverse(name)")
        return mirror.table("visits")["state"] == "failed"

    until(has_failed, mirror.status)
    assert "DELETE" in mirror.broker.failure("SELECT * FROM visits")["detail"]
    database.run("TRUNCATE visits_0; UPDATE orders SET name = 'Eve'")
    mirror.assert_equal("orders")
    assert mirror.table("visits")["state"] == "failed"

    relay.release()
    mirror.act("copy")
    mirror.wait_for_table("visits", "ready")
    mirror.assert_equal("orders", "visits")


@pytest.mark.slow
def test_a_column_that_leaves_the_publication_leaves_all_replicas_also_after_a_restart(
    database: Postgres, start_broker: Callable[..., Broker]
) -> None:
    """Compaction must wait for a minute."""
    broker = start_broker("--maintenance-interval-ms=1000", size=3)
    mirror = Mirror(broker, database)
    mirror.start("""CREATE TABLE staff (id int PRIMARY KEY, hash text); INSERT INTO staff VALUES (1, 'secret-hash'), (2, 'secret-hash');
        CREATE TABLE keys (LIKE staff INCLUDING ALL); INSERT INTO keys SELECT * FROM staff;
        CREATE PUBLICATION levada FOR TABLE staff, keys""")
    database.run("DELETE FROM staff WHERE id = 2")
    database.run("ALTER PUBLICATION levada SET TABLE staff (id), keys; ALTER TABLE keys DROP hash, ADD hash text")
    mirror.assert_equal("staff", "keys")
    broker.kill()
    broker.start()

    def files_with_secret() -> list[str]:
        found = subprocess.run(["grep", "-rl", "secret-hash", *(node.data for node in broker.nodes)], capture_output=True, check=False)
        return found.stdout.decode().split()

    assert files_with_secret()
    until(lambda: not files_with_secret(), files_with_secret)
    mirror.assert_equal("staff", "keys")
