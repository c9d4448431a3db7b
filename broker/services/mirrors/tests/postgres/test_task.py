"""The rare ways of a mirror's task: tables beyond its memory, and commits that the stream and SQL see at different times."""

import threading
from collections.abc import Callable

import pytest
from brokers import Broker, Mirror
from servers import Postgres, until

ORDERS = "CREATE TABLE orders (id int PRIMARY KEY, note text); INSERT INTO orders VALUES (1, 'a')"


def test_a_table_beyond_the_memory_of_a_comparison_gets_only_its_differences(mirror: Mirror) -> None:
    mirror.start(f"{ORDERS}; INSERT INTO orders SELECT id, repeat('x', 1000 + id % 2 * 5000) FROM generate_series(2, 3000) id")
    mirror.act("pause")
    mirror.database.run("UPDATE orders SET note = note || 'y' WHERE id IN (7, 2998); UPDATE orders SET id = 0 WHERE id = 1500")
    mirror.act("resume")
    copy = mirror.wait_for("following")["copy"]
    assert (copy["rows"], copy["differences"]) == (3000, 4)
    changed = "SELECT id, LENGTH(note) FROM orders WHERE id IN (0, 7, 1500, 2998) ORDER BY id"
    assert mirror.broker.rows(changed) == mirror.database.run(changed)


def test_an_open_transaction_with_half_a_flushed_record_delays_no_query(mirror: Mirror) -> None:
    database = mirror.database
    mirror.start(f"{ORDERS}; CREATE TABLE others (note text); CREATE PUBLICATION levada FOR TABLE orders")
    with database.connect() as application, application.transaction():
        database.run("INSERT INTO orders VALUES (2, 'b')")
        application.execute("INSERT INTO others SELECT repeat('x', 1500) FROM generate_series(1, 100)")
        # Only a record that the server writes each 15 s would flush the rest.
        result = mirror.broker.sql("SELECT COUNT(*) FROM orders", wait_ms=10_000)
    assert (result.rows, result.warnings) == ([(2,)], [])


def test_a_commit_that_waits_for_a_standby_is_mirrored_only_with_its_new_column(mirror: Mirror) -> None:
    database = mirror.database
    mirror.start(f"{ORDERS}; CREATE TABLE others (id int PRIMARY KEY)")
    database.set("synchronous_standby_names", "absent")
    with database.connect() as application:
        migration = "SET synchronous_commit = on; ALTER TABLE orders ADD n int DEFAULT 7; INSERT INTO others VALUES (1)"
        waiting = threading.Thread(target=application.execute, args=(migration,))
        waiting.start()
        until(lambda: database.run("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'SyncRep'"))
        until(lambda: database.run("SELECT 1 FROM pg_stat_replication WHERE sent_lsn = pg_current_wal_flush_lsn()"))
        early = mirror.broker.sql("SELECT * FROM others", wait_ms=500)
        database.set("synchronous_standby_names", "")
        waiting.join()
    assert early.rows == []
    mirror.assert_equal("orders", "others")


@pytest.mark.slow
def test_a_first_copy_releases_its_lock_while_it_waits_for_a_quota(database: Postgres, start_broker: Callable[..., Broker]) -> None:
    broker = start_broker("--auth=on")
    mirror = Mirror(broker, database)
    mirror.token = broker.create_developer("shop")
    broker.levada("quota", "set", "shop", "--bytes-in-per-second=2000000")
    database.run(f"""{ORDERS}; INSERT INTO orders SELECT generate_series(2, 3000), repeat('x', 10000);
        CREATE PUBLICATION levada FOR ALL TABLES""")
    mirror.set()
    until(lambda: (mirror.status()["copy"] or {}).get("rows") == 3000, mirror.status)
    until(lambda: database.value("SELECT COUNT(*) FROM pg_locks WHERE relation = 'orders'::regclass") == 0)
    assert mirror.status()["copy"]["differences"] < 3000
    assert mirror.wait_for("following")["copy"]["differences"] == 3000
    assert broker.rows("SELECT COUNT(*) FROM orders") == [(3000,)]
