"""A mirror beside the broker's other parts: pages, logins, quotas and backups."""

import json
from collections.abc import Callable
from pathlib import Path

import pytest
from brokers import WAIT_MS, Broker, Mirror, Problem
from processes import TIMEOUT_S
from servers import PASSWORD_MARKER, USER, Postgres, Relay, until
from websockets.sync.client import connect

ORDERS = "CREATE TABLE orders (id int PRIMARY KEY, n int); INSERT INTO orders VALUES (1, 0), (2, 0)"


@pytest.mark.parametrize("synchronous_commit", ["on", "off"])
def test_a_query_and_a_sync_see_each_earlier_commit(mirror: Mirror, synchronous_commit: str) -> None:
    mirror.start(ORDERS)
    mirror.database.run(f"SET synchronous_commit = {synchronous_commit}")
    sql = "SELECT n FROM orders WHERE id = 1"
    for n in range(1, 6):
        mirror.database.run(f"UPDATE orders SET n = {n}")
        assert mirror.broker.rows(sql) == [(n,)]

    with connect(f"ws://{mirror.broker.door.address}/v1/ws", proxy=None, open_timeout=TIMEOUT_S) as page:
        # Without a sync, the next version would come after a minute.
        request = {"sql": f"LIVE {sql}", "versions": True, "wait_ms": WAIT_MS, "interval_ms": 60_000}
        page.send(json.dumps({"type": "subscribe", "id": 1, **request}))
        page.send(json.dumps({"type": "credit", "id": 1, "records": 1000}))
        for n in range(6, 11):
            mirror.database.run(f"UPDATE orders SET n = {n}")
            page.send(json.dumps({"type": "sync", "id": 1, "number": n}))
            lines = []
            while (frame := json.loads(page.recv(TIMEOUT_S)))["type"] != "synced":
                lines += frame.get("lines", [])
            assert [line["row"] for line in lines if line["type"] == "row"][-1:] == [{"n": n}]


def test_only_the_mirror_writes_its_tables_until_it_is_deleted(mirror: Mirror) -> None:
    broker = mirror.broker
    mirror.start(ORDERS)
    for method, path, body in [
        ("POST", "topics/orders/records", {"records": [{"key": "3", "value": {"id": 3}}]}),
        ("POST", "transactions/execute", {"records": [{"topic": "orders", "key": "3", "value": {"id": 3}}]}),
        ("POST", "sql", {"sql": "DELETE FROM orders WHERE id = 1"}),
        ("POST", "sql", {"sql": "DROP TABLE orders"}),
        ("PATCH", "topics/orders", {"config": {"min.compaction.lag.ms": 0}}),
        ("DELETE", "topics/orders", None),
    ]:
        with pytest.raises(Problem, match="mirror"):
            broker.call(method, path, body)
    mirror.assert_equal("orders")
    broker.call("DELETE", mirror.path)
    assert mirror.database.slots() == []
    until(lambda: mirror.database.value(f"SELECT COUNT(*) FROM pg_stat_activity WHERE usename = '{USER}'") == 0)
    assert broker.rows("SELECT COUNT(*) FROM orders") == [(2,)]


@pytest.mark.slow
def test_a_pause_drops_the_slot_and_the_next_copy_counts_the_differences(mirror: Mirror) -> None:
    broker = mirror.broker
    mirror.start(ORDERS)
    mirror.act("pause")
    until(lambda: mirror.database.slots() == [])
    mirror.database.run("UPDATE orders SET n = 1 WHERE id = 1; UPDATE orders SET n = 2 WHERE id = 1; INSERT INTO orders VALUES (3, 0)")
    result = broker.sql("SELECT SUM(n) FROM orders")
    assert result.rows == [(0,)] and "paused" in str(result.warnings)
    with pytest.raises(Problem, match="incomplete-result"):
        broker.open("POST", "sql", {"sql": "SELECT SUM(n) FROM orders"}, accept="text/csv")
    mirror.act("resume")
    status = mirror.wait_for("following")
    assert (status["copy"]["rows"], status["copy"]["differences"]) == (3, 2)
    mirror.assert_equal("orders")
    until(lambda: None not in (mirror.status()[name] for name in ("lag_ms", "held_wal_bytes", "position")), mirror.status)


@pytest.mark.slow
def test_a_persistent_query_gets_each_change_of_a_table(mirror: Mirror) -> None:
    mirror.start(ORDERS)
    mirror.broker.sql("CREATE TABLE counts AS SELECT n, COUNT(*) AS orders FROM orders GROUP BY n")
    mirror.database.run("UPDATE orders SET n = 1 WHERE id = 1; INSERT INTO orders VALUES (3, 1); DELETE FROM orders WHERE id = 2")
    assert mirror.broker.rows("SELECT n, orders FROM counts") == [(1, 2)]


def test_a_mirror_from_before_authentication_belongs_to_the_operator(database: Postgres, start_broker: Callable[..., Broker]) -> None:
    broker = start_broker()
    mirror = Mirror(broker, database, "shop_db")
    database.run(f"{ORDERS}; CREATE PUBLICATION levada FOR ALL TABLES")
    mirror.set()
    assert broker.call("GET", mirror.path)["owner"] == "anonymous"
    token = (broker.door.data / "operator-token").read_text().strip()
    broker.call("POST", "tokens", {"principal": "ada"}, token)
    assert broker.call("GET", mirror.path, token=token)["owner"] == "operator"


def test_a_mirror_has_the_permissions_of_its_owner(database: Postgres, start_broker: Callable[..., Broker]) -> None:
    broker = start_broker("--auth=on")
    mirror = Mirror(broker, database, "shop_db")
    database.run(f"{ORDERS}; CREATE PUBLICATION levada FOR ALL TABLES")
    mirror.token, other = broker.create_developer("shop", "shop_"), broker.create_developer("ads", "ads_")
    with pytest.raises(Problem, match="orders"):
        mirror.set()
    mirror.set(prefix="shop_")
    mirror.wait_for("following")
    assert broker.sql("SELECT COUNT(*) FROM shop_orders", mirror.token).rows == [(2,)]
    assert broker.call("GET", "mirrors", token=other)["mirrors"] == []
    for method, path, body in [
        ("GET", mirror.path, None),
        ("DELETE", mirror.path, None),
        ("POST", "sql", {"sql": "SELECT * FROM shop_orders"}),
    ]:
        with pytest.raises(Problem):
            broker.call(method, path, body, other)

    broker.levada("revoke", "shop", "develop", "shop_")
    mirror.wait_for("waiting", "shop")
    database.run("DELETE FROM orders")
    result = broker.sql("SELECT COUNT(*) FROM shop_orders", wait_ms=100)
    assert result.rows == [(2,)] and result.warnings
    broker.levada("grant", "shop", "develop", "shop_")
    assert broker.rows("SELECT COUNT(*) FROM shop_orders") == [(0,)]


@pytest.mark.parametrize("seconds", [3, pytest.param(70, marks=pytest.mark.slow)])
def test_a_quota_slows_a_transaction_down_and_the_stream_stays_open(
    database: Postgres, start_broker: Callable[..., Broker], seconds: int
) -> None:
    """The long form lasts longer than the server waits for a status message."""
    rate = 200_000
    broker = start_broker("--auth=on")
    mirror = Mirror(broker, database)
    mirror.token = broker.create_developer("shop")
    mirror.start("CREATE TABLE blobs (id int PRIMARY KEY, body text); CREATE TABLE others (id int PRIMARY KEY)")
    broker.levada("quota", "set", "shop", f"--bytes-in-per-second={rate}")
    sender = database.run("SELECT active_pid FROM pg_replication_slots")
    database.run(f"INSERT INTO blobs SELECT generate_series(1, {seconds * 10}), repeat('x', {rate // 10})")
    assert broker.rows("SELECT COUNT(*) FROM blobs") == [(seconds * 10,)]
    database.run("INSERT INTO others VALUES (1)")
    mirror.assert_equal("others")
    stamps = [record["timestamp"] for table in ("blobs", "others") for record in broker.records(table)]
    assert stamps[-1] - stamps[0] > seconds * 1000 / 3
    assert database.run("SELECT active_pid FROM pg_replication_slots") == sender


def test_the_password_is_in_no_response_export_or_backup(mirror: Mirror, tmp_path: Path) -> None:
    """The fixture `sandbox` checks the logs of all tests."""
    broker = mirror.broker
    mirror.database.run(f"{ORDERS}; CREATE PUBLICATION levada FOR ALL TABLES")
    texts = [
        broker.levada("mirror", "set", "shop", mirror.database.url()),
        broker.levada("mirror", "list"),
        broker.levada("export", "exported"),
    ]
    for path in ["mirrors", mirror.path, "topics", "topics/orders", "topics/__mirror.shop/records?from=earliest", "/metrics"]:
        with broker.open("GET", path) as response:
            texts.append(response.read().decode())
    broker.back_up()
    texts += [
        file.read_text(errors="replace") for folder in (tmp_path / "exported", broker.store) for file in folder.rglob("*") if file.is_file()
    ]
    assert "[mirrors.shop]" in (tmp_path / "exported/project.toml").read_text()
    assert [text for text in texts if PASSWORD_MARKER in text] == []


@pytest.mark.slow
def test_another_server_needs_the_password_again(mirror: Mirror, relay: Relay) -> None:
    mirror.start(ORDERS)
    mirror.set(mirror.database.url(None, application_name="other"))
    with pytest.raises(Problem, match="password"):
        mirror.set(mirror.database.url(None, relay.port))
    mirror.set(mirror.database.url(port=relay.port))
    mirror.database.run("DELETE FROM orders WHERE id = 1")
    mirror.assert_equal("orders")
    assert len(mirror.database.slots()) == 1


@pytest.mark.slow
def test_a_mirror_needs_its_address_in_the_list_of_the_broker(mirror: Mirror, relay: Relay) -> None:
    database = mirror.database
    mirror.broker.stop()
    mirror.broker.flags[0] = f"--mirror-allow={database.host}:{database.port}"
    mirror.broker.start()
    with pytest.raises(Problem, match="--mirror-allow"):
        mirror.set(database.url(port=relay.port))
    mirror.start(ORDERS)
