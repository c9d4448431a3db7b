"""Lost slots, streams and records, a broker that cannot store, and the database's safety in each of them."""

import signal
from collections.abc import Callable

import pytest
from brokers import Broker, Mirror, Problem
from processes import TIMEOUT_S, Sandbox
from servers import USER, Postgres, Relay, until

ORDERS = "CREATE TABLE orders (id int PRIMARY KEY, note text); INSERT INTO orders VALUES (1, 'a'), (2, 'b')"
CHANGES = "DELETE FROM orders WHERE id = 1; INSERT INTO orders VALUES (3, 'c')"
# More than the buffers of two connections hold. So a copy that the relay stops is within its `COPY`.
LARGE_ROWS = f"INSERT INTO orders SELECT generate_series(10, 400), repeat('{Relay.MARKER}', 5000)"
FULL_DISK = [f"--disk-min-free-bytes={1 << 50}", "--disk-warn-free-bytes=0"]
LOSSES = {
    "a dropped slot": ["SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots", CHANGES],
    "an advanced slot": [CHANGES, "SELECT pg_replication_slot_advance(slot_name, pg_current_wal_lsn()) FROM pg_replication_slots"],
    "a recreated publication": ["DROP PUBLICATION levada", CHANGES, "CREATE PUBLICATION levada FOR ALL TABLES"],
    "a stream that cannot be decoded": ["ALTER PUBLICATION levada RENAME TO other", CHANGES, "ALTER PUBLICATION other RENAME TO levada"],
}


@pytest.mark.parametrize("loss", LOSSES)
def test_a_copy_writes_the_differences_after(mirror: Mirror, loss: str) -> None:
    mirror.start(ORDERS)
    stop_broker(mirror)
    for statement in LOSSES[loss]:
        mirror.database.run(statement)
    mirror.broker.start()
    mirror.assert_equal("orders")
    assert sorted(record["key"] for record in mirror.broker.records("orders")[2:]) == ["1", "3"]
    assert mirror.database.slots() == [mirror.wait_for("following")["slot"]]


@pytest.mark.slow
def test_a_slot_whose_wal_the_server_has_removed_is_replaced(mirror: Mirror) -> None:
    mirror.start(ORDERS)
    stop_broker(mirror)
    mirror.database.set("wal_keep_size", "0")
    mirror.database.set("max_slot_wal_keep_size", "1MB")
    mirror.database.run(CHANGES)
    for _ in range(4):
        mirror.database.run("SELECT pg_switch_wal()")
        mirror.database.run("CHECKPOINT")
    assert mirror.database.value("SELECT wal_status FROM pg_replication_slots") == "lost"
    mirror.broker.start()
    mirror.assert_equal("orders")


def test_a_restart_of_the_broker_needs_no_copy(mirror: Mirror) -> None:
    mirror.start(ORDERS)
    mirror.broker.kill()
    mirror.database.run("UPDATE orders SET note = 'x' WHERE id = 1; UPDATE orders SET note = 'y' WHERE id = 1")
    mirror.broker.start()
    mirror.assert_equal("orders")
    assert mirror.status()["copy"] is None
    assert [record["value"]["note"] for record in mirror.broker.records("orders")] == ["a", "b", "x", "y"]


@pytest.mark.slow
def test_a_row_that_is_no_utf_8_fails_only_its_table(mirror: Mirror) -> None:
    mirror.database.create_database("bytes", "SQL_ASCII")
    mirror.start(f"{ORDERS}; CREATE TABLE others (id int PRIMARY KEY)")
    mirror.database.run("INSERT INTO orders VALUES (3, convert_from('\\xff', 'SQL_ASCII')); INSERT INTO others VALUES (1)")
    assert mirror.broker.rows("SELECT * FROM others") == [(1,)]
    assert "UTF" in mirror.broker.failure("SELECT * FROM orders")["detail"]
    mirror.database.run("DELETE FROM orders WHERE id = 3")
    mirror.act("copy")
    mirror.wait_for("following")
    mirror.assert_equal("orders")


def test_an_open_transaction_delays_the_slot_and_is_named(mirror: Mirror) -> None:
    mirror.database.run(f"{ORDERS}; CREATE PUBLICATION levada FOR ALL TABLES")
    with mirror.database.connect() as application, application.transaction():
        application.execute(CHANGES)
        mirror.set()
        until(lambda: f"process {application.info.backend_pid}" in str(mirror.status()["reason"]), mirror.status)
        with pytest.raises(Problem, match="mirror-not-ready"):
            mirror.broker.sql_once("SELECT * FROM orders", wait_ms=0)
    mirror.assert_equal("orders")


def test_a_copy_gives_way_to_a_migration_and_holds_back_no_reader_and_no_backup(mirror: Mirror, relay: Relay) -> None:
    """The fixture `database` checks how long the migration has waited."""
    mirror.start(f"{ORDERS}; CREATE PUBLICATION levada FOR TABLE orders WHERE (id < 10)", mirror.database.url(port=relay.port))
    stall_copy(mirror, relay)
    status = mirror.status()
    assert (status["state"], status["copy"]["ended_at"], status["tables"][0]["state"]) == ("copying", None, "copying")
    result = mirror.broker.sql("SELECT id FROM orders ORDER BY id", wait_ms=100)
    assert result.rows == [(1,), (2,)] and "copy" in str(result.warnings)
    mirror.broker.back_up()
    mirror.database.run("ALTER TABLE orders ADD n int DEFAULT 7; DELETE FROM orders WHERE id >= 10")
    relay.release()
    mirror.assert_equal("orders")


@pytest.mark.slow
def test_the_server_ends_the_copy_of_a_frozen_broker(mirror: Mirror, relay: Relay) -> None:
    mirror.start(f"{ORDERS}; CREATE PUBLICATION levada FOR TABLE orders WHERE (id < 10)", mirror.database.url(port=relay.port))
    stall_copy(mirror, relay)
    broker = mirror.broker.door.process.child
    broker.send_signal(signal.SIGSTOP)
    # A frozen broker cannot give way, so this wait is not to be logged.
    mirror.database.run(f"SET deadlock_timeout = '1h'; SET lock_timeout = '{TIMEOUT_S}s'; TRUNCATE orders")
    mirror.database.restart()
    broker.send_signal(signal.SIGCONT)
    relay.release()
    mirror.assert_equal("orders")


def test_the_server_shuts_down_while_it_is_followed_and_copied(mirror: Mirror, relay: Relay) -> None:
    mirror.start(f"{ORDERS}; CREATE PUBLICATION levada FOR TABLE orders WHERE (id < 10)", mirror.database.url(port=relay.port))
    # Otherwise the server would end a silent mirror by itself.
    mirror.database.set("wal_sender_timeout", "0")
    for mode in ("fast", "smart"):
        mirror.database.run(f"UPDATE orders SET note = '{mode}'")
        mirror.database.restart(mode)
        mirror.assert_equal("orders")
    stall_copy(mirror, relay)
    mirror.database.restart()
    mirror.database.run("DELETE FROM orders WHERE id >= 10")
    relay.release()
    mirror.assert_equal("orders")


@pytest.mark.slow
def test_readers_are_told_when_the_database_is_down(mirror: Mirror) -> None:
    mirror.start(ORDERS)
    mirror.database.stop()
    result = mirror.broker.sql("SELECT COUNT(*) FROM orders", wait_ms=1000)
    mirror.wait_for("waiting")
    mirror.database.start()
    assert result.rows == [(2,)] and "the mirror shop is behind" in str(result.warnings)
    mirror.assert_equal("orders")


def test_a_broker_that_cannot_store_confirms_nothing_and_drops_a_slot_that_holds_10_gib(mirror: Mirror) -> None:
    database = mirror.database
    database.set("max_slot_wal_keep_size", "-1")
    [finding] = [finding for finding in mirror.start(ORDERS)["findings"] if "max_slot_wal_keep_size" in finding["detail"]]
    assert finding["severity"] == "warning" and "max_slot_wal_keep_size" in finding["statement"]
    mirror.broker.stop()
    mirror.broker.start(*FULL_DISK)
    position = database.value("SELECT pg_current_wal_insert_lsn()::text")
    database.run(CHANGES)
    until(lambda: "disk" in str(mirror.status()["reason"]), mirror.status)
    assert database.value(f"SELECT confirmed_flush_lsn <= '{position}' FROM pg_replication_slots")

    # The server can shut down, although the mirror confirms nothing.
    database.stop()
    # The WAL continues at 12 GiB, without the files before that.
    database.installation.run("pg_resetwal", "--next-wal-file=000000010000000300000000", database.data)
    database.start()
    until(lambda: database.slots() == [], mirror.status)
    mirror.broker.stop()
    mirror.broker.start()
    mirror.assert_equal("orders")


@pytest.mark.slow
def test_a_quiet_mirror_lets_the_wal_of_other_tables_go(mirror: Mirror) -> None:
    mirror.start(f"{ORDERS}; CREATE PUBLICATION levada FOR TABLE orders")
    mirror.database.run("CREATE TABLE others AS SELECT generate_series(1, 1000)")
    position = mirror.database.value("SELECT pg_current_wal_lsn()::text")
    until(lambda: mirror.database.value(f"SELECT confirmed_flush_lsn >= '{position}' FROM pg_replication_slots"), mirror.status)


def test_a_restored_broker_warns_its_readers_and_needs_the_password_again(mirror: Mirror, sandbox: Sandbox) -> None:
    mirror.start(ORDERS)
    mirror.broker.back_up()
    mirror.database.run(CHANGES)
    mirror.assert_equal("orders")
    report = mirror.broker.restore()
    assert "password" in report and "shop" in report
    assert mirror.broker.call("GET", mirror.path)["needs_password"]
    result = mirror.broker.sql("SELECT id FROM orders ORDER BY id", wait_ms=0)
    assert result.rows == [(1,), (2,)] and "half a transaction" in str(result.warnings)

    # pg_recvlogical stands for the original broker.
    database = mirror.database
    [slot] = database.slots()
    options = ["--start", "--no-loop", "--file=/dev/null", "-o", "proto_version=1", "-o", "publication_names=levada"]
    sandbox.start(database.installation.programs / "pg_recvlogical", "--dbname", database.url(), "--slot", slot, *options)
    until(lambda: database.value("SELECT active FROM pg_replication_slots"))
    finding = mirror.refusal()
    assert "another broker reads the slot" in finding["detail"]
    database.run(finding["statement"])
    until(lambda: not database.value("SELECT active FROM pg_replication_slots"))

    mirror.set()
    mirror.assert_equal("orders")
    assert database.slots() == [slot]


@pytest.mark.slow
def test_a_topic_that_has_lost_its_records_in_an_unclean_election_is_copied(
    database: Postgres, start_broker: Callable[..., Broker]
) -> None:
    broker = start_broker(size=3)
    mirror = Mirror(broker, database)
    mirror.start(ORDERS)
    kept = mirror.status()["node"]
    lost = kept % len(broker.nodes) + 1
    broker.call("PATCH", "topics/orders", {"config": {"replication.factor": 1, "min.insync.replicas": 1}})
    broker.levada("cluster", "reassign", "orders", "--partition=0", f"--replicas={lost}")
    until(lambda: broker.partition("orders")["replicas"] == [lost])
    database.run(CHANGES)
    mirror.assert_equal("orders")

    broker.kill(broker.node(lost))
    until(lambda: broker.call("GET", "cluster")["partitions"]["leaderless"] == 1)
    database.stop()
    broker.levada("cluster", "reassign", "orders", "--partition=0", f"--replicas={kept}")
    broker.levada("cluster", "elect", "orders", "--partition=0", "--unclean")
    result = broker.sql("SELECT * FROM orders", wait_ms=0)
    database.start()
    assert result.rows == [] and "half a transaction" in str(result.warnings)
    mirror.assert_equal("orders")


def stop_broker(mirror: Mirror) -> None:
    mirror.broker.stop()
    until(lambda: mirror.database.value(f"SELECT COUNT(*) FROM pg_stat_activity WHERE usename = '{USER}'") == 0)


def stall_copy(mirror: Mirror, relay: Relay) -> None:
    """Returns when a copy holds the lock of `orders`, and gets no rows. The publication's filter keeps them out of the stream."""
    mirror.database.run(LARGE_ROWS)
    mirror.database.run("ALTER PUBLICATION levada SET TABLE orders")
    relay.wait_until_stopped()
    assert mirror.database.value("SELECT COUNT(*) FROM pg_locks WHERE relation = 'orders'::regclass") > 0
