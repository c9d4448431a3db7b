"""The tier, backups and restores through the program, and the store's own suite on S3."""

import json
import subprocess
from typing import Any

import pytest
from conftest import CARGO_ENVIRONMENT
from processes import Sandbox, wait_for
from readers import PROPERTIES, TABLE_CONFIG, check_table
from servers import SHORT_LOCAL_RETENTION, Minio, Node, Problem, Store, keys_of, orders


def test_the_suite_of_the_store_passes_on_s3(minio: Minio) -> None:
    test = "suite::an_s3_server_passes_if_one_is_named"
    command = ["cargo", "test", "--workspace", "--locked", "--test", "it", "--", test]
    local = {"LEVADA_S3_ENDPOINT": minio.endpoint, "AWS_EC2_METADATA_DISABLED": "true", "NO_PROXY": "127.0.0.1"}
    result = subprocess.run(command, env=CARGO_ENVIRONMENT | local, stdout=subprocess.PIPE, text=True, check=False)
    assert result.returncode == 0 and f"test {test} ... ok" in result.stdout, result.stdout


def test_a_cluster_is_restored_from_its_store_alone(sandbox: Sandbox, program: str, store: Store) -> None:
    old = Node(sandbox, program, "old", *store.flags())
    old.create("orders", 3, TABLE_CONFIG | SHORT_LOCAL_RETENTION)
    old.create("prices", 1, {"cleanup.policy": "compact"})
    old.create("clicks", 1, {"remote.storage.enable": False})
    old.call("POST", old.begin("orders", orders(range(9_000, 9_030))) + "/abort")
    make_cold(old, range(300))
    for topic in ("prices", "clicks"):
        old.produce(topic, [{"key": "tea", "value": 3}, {"key": "milk", "value": 2}])
    old.call("PUT", "groups/billing/offsets", {"offsets": [{"topic": "orders", "partition": 1, "offset": 42}]})
    records, prices = check_table(old, store, list(PROPERTIES)), old.read("prices")
    assert keys_of(records) == keys_of(orders(range(300)))
    backup = run(sandbox, program, "store", "backup", "--url", old.url, "--wait-ms", "300000")
    assert backup["behind"] == []
    old.process.kill()

    assert run(sandbox, program, "store", "backups", *store.flags())[0]["id"] == backup["id"]
    report = run(sandbox, program, "store", "restore", *store.flags(), "--data-dir", "new", "--accept-loss")
    assert (report["backup"], report["empty_topics"]) == (backup["id"], ["clicks"])
    new = Node(sandbox, program, "new", *store.flags())
    assert (new.read("orders"), new.read("prices")) == (records, prices)
    assert [offset["committed"] for offset in new.call("GET", "groups/billing/offsets")["offsets"]] == [42]

    # The tier, the table and the backups continue.
    make_cold(new, range(300, 400))
    assert keys_of(check_table(new, store, list(PROPERTIES))) == keys_of(orders(range(400)))
    assert new.call("POST", "store/backups?wait_ms=300000")["behind"] == []


def test_writes_and_hot_reads_continue_while_s3_is_down_and_nothing_is_lost(sandbox: Sandbox, program: str, minio: Minio) -> None:
    node = Node(sandbox, program, "1", *minio.store().flags())
    node.create("orders", 3, SHORT_LOCAL_RETENTION)
    make_cold(node, range(150))
    # The node also starts without its store, and with an empty cache.
    minio.process.kill()
    node.process.kill()
    node.start()
    node.wait_until_ready()

    node.produce("orders", orders(range(150, 300)))
    assert keys_of(node.call("GET", "topics/orders/partitions/0/records?offset=50")["records"]) == keys_of(
        orders(range(150, 300, 3))
    )
    with pytest.raises(Problem, match="store-unavailable"):
        node.call_once("GET", "topics/orders/partitions/0/records?offset=0")
    assert node.call("GET", "store")["state"] == "unavailable"

    minio.start()
    assert keys_of(node.read("orders")) == keys_of(orders(range(300)))
    make_cold(node, range(300, 330))
    assert keys_of(node.read("orders")) == keys_of(orders(range(330)))


def test_a_misnamed_bucket_is_named_in_the_error_and_stops_no_write(sandbox: Sandbox, program: str, minio: Minio) -> None:
    node = Node(sandbox, program, "1", *minio.store("levada-misnamed").flags())
    node.create("orders", 3, SHORT_LOCAL_RETENTION)
    node.produce("orders", orders(range(150)))
    wait_for(lambda: node.call("GET", "store")["state"], "unavailable")
    assert "levada-misnamed" in node.call("GET", "store")["error"]
    assert keys_of(node.read("orders")) == keys_of(orders(range(150)))


def make_cold(node: Node, numbers: range) -> None:
    """Writes orders, and waits until they have left the disk."""
    for start in numbers[::30]:
        node.produce("orders", orders(range(start, min(start + 30, numbers.stop))))
    wait_for(lambda: [part["size_bytes"] for part in node.describe("orders")["partitions"]], [0] * 3)
    assert all(part["tier"]["local_start_offset"] == part["high_watermark"] for part in node.describe("orders")["partitions"])


def run(sandbox: Sandbox, *command: str) -> Any:
    return json.loads("\n".join(sandbox.run(*command, "--output", "json")))
