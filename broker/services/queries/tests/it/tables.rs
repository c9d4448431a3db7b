//! A row of a table stays until it is deleted, and then stays deleted, or its readers are warned.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use levada_access::{AccessChange, Grant, Pattern, Subject};
use levada_engine::{
    AlterTopic, EngineStore, Idempotence, ProduceRecord, ProduceRequest, StartPosition, TransactionOutcome,
};
use levada_harness::schemas::{avro_string, framed, register};
use levada_harness::{create, fetch, me, name, pass, produce, request, simulate};
use levada_model::{Operation, Principal, ResourceKind, SchemaType, TransactionalId};
use levada_object_store::SimStore;
use serde_json::{Value, json};

use crate::key_index::in_partition;
use crate::support::{Cluster, Node, on_one_node, rows_of, sql_request, warnings_of};

const TABLE: &str = "CREATE TABLE t (id STRING PRIMARY KEY, n INT)";
const ROW: &str = r#"{"n":1}"#;
const COUNT: &str = "SELECT COUNT(*) AS n FROM t";

pub(crate) async fn warnings(node: &Node, sql: &str) -> String {
    warnings_of(&node.sql(sql).await).join("\n")
}

async fn look_up_warnings(node: &Node, key: &str) -> String {
    let found = node.queries.lookup(&me(), &name("t"), key.as_bytes(), Duration::ZERO).await;
    found.expect("a look-up").warnings.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")
}

/// The partition and the key of each record of `t` that is left when its tombstones have expired.
pub(crate) async fn remains(node: &Node, partitions: u32) -> Vec<(u32, String)> {
    for _ in 0..2 {
        node.compact("t").await;
        pass(Duration::from_secs(2)).await;
    }
    let mut remains = Vec::new();
    for partition in 0..partitions {
        let fetched = fetch(node, "t", partition, StartPosition::Earliest).await.expect("a read");
        let keys = fetched.records().flatten().filter_map(|stored| stored.record.key);
        remains.extend(keys.map(|key| (partition, String::from_utf8_lossy(&key).into_owned())));
    }
    remains
}

pub(crate) async fn alter(node: &Node, partitions: Option<u32>, settings: &[(&str, Value)]) {
    let config = settings.iter().map(|(setting, value)| ((*setting).to_owned(), Some(value.clone()))).collect();
    let change = AlterTopic { partitions, config, may_move_keys: true, ..AlterTopic::default() };
    node.alter_topic(&me(), &name("t"), change).await.expect("the change is valid");
}

#[test]
fn delete_reaches_each_partition_with_a_value_also_a_retiring_one_and_needs_only_the_permission_to_write() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        let node = cluster.node(1);
        node.create_table("t", 4).await;
        let operator = Principal::operator();
        node.try_sql(&operator, sql_request(&format!("{TABLE}; CREATE TABLE stored AS {COUNT}"))).await.unwrap();
        let of_a = (0..4).map(|partition| in_partition(partition, "a", ROW, 1));
        let others = [(3, "b", ROW, 1), (1, "hidden", ROW, 1), (2, "hidden", "", 2), (3, "kept", ROW, 1)];
        let others = others.map(|(partition, key, value, time)| in_partition(partition, key, value, time));
        produce(&node, "t", of_a.chain(others).collect()).await;
        alter(&node, Some(3), &[]).await;
        let grant = Grant::new(ResourceKind::Topic, Pattern::Literal, "t", &[Operation::Write, Operation::Describe]);
        let grant = AccessChange::Grant(Subject::new("ann").unwrap(), grant);
        node.change_access(&operator, vec![grant]).await.unwrap();

        let delete = sql_request("DELETE FROM t WHERE id IN ('a', 'b', 'hidden', 'missing')");
        assert_eq!(node.try_sql(&Principal::named("ann"), delete).await.unwrap()[0]["rows"], 4);
        for sql in [COUNT, "SELECT n FROM stored"] {
            let lines = cluster.node(2).try_sql(&operator, sql_request(sql)).await.unwrap();
            assert_eq!((rows_of(&lines), warnings_of(&lines)), (vec![json!({"n": 1})], vec![]), "{sql}");
        }
    });
}

#[test]
fn deleted_rows_leave_the_log_whatever_their_partitions_and_spellings_are() {
    on_one_node(async |node| {
        node.create_table("t", 3).await;
        let keys = [(0, "7"), (1, "7"), (1, r#"{"id": 7}"#), (2, r#"{"ID":7}"#), (2, "8")];
        produce(&node, "t", keys.map(|(partition, key)| in_partition(partition, key, ROW, 1)).into()).await;
        node.sql("CREATE TABLE t (id INT PRIMARY KEY, n INT) WITH (KEY_FORMAT='JSON')").await;
        node.sql("DELETE FROM t WHERE id = 7").await;
        assert_eq!(remains(&node, 3).await, [(2, "8".to_owned())]);
    });
}

#[test]
fn delete_reaches_the_keys_of_each_version_of_a_schema() {
    on_one_node(async |node| {
        node.create_table("t", 2).await;
        let old = register(&node, "t-key", SchemaType::Avro, r#""string""#).await;
        let new = register(&node, "t-key", SchemaType::Avro, r#"{"type":"string","note":"A name"}"#).await;
        let records = [(0, old), (0, new), (1, new)].map(|(partition, id)| {
            let mut record = in_partition(partition, "", ROW, 1);
            record.record.key = Some(framed(id, &avro_string("a")));
            record
        });
        produce(&node, "t", records.into()).await;
        node.sql("DELETE FROM t WHERE ROWKEY = 'a'").await;
        assert_eq!(remains(&node, 2).await, []);
    });
}

#[test]
fn delete_reaches_a_value_behind_an_open_transaction() {
    on_one_node(async |node| {
        node.create_table("t", 2).await;
        node.sql(TABLE).await;
        let producer =
            node.init_transactional_producer(&me(), &TransactionalId::new("x").unwrap(), 60_000).await.unwrap();
        let transaction = node.begin_transaction(&me(), producer.id, producer.epoch).await.unwrap();
        let once = Idempotence::Transaction { transaction, sequence: None };
        node.produce(&me(), &name("t"), ProduceRequest { once, ..request(in_both("other")) }).await.unwrap();
        produce(&node, "t", in_both("a")).await;
        node.sql("DELETE FROM t WHERE id = 'a'").await;
        node.end_transaction(&me(), transaction, TransactionOutcome::Abort).await.unwrap();
        assert_eq!(remains(&node, 2).await, []);
    });
}

fn in_both(key: &str) -> Vec<ProduceRecord> {
    vec![in_partition(0, key, ROW, 1), in_partition(1, key, ROW, 1)]
}

#[test]
fn a_key_in_two_partitions_warns_its_readers_until_it_is_deleted_and_written_again() {
    // With little memory, the index has a file.
    for (memory_bytes, other_keys) in [(1 << 30, 1), (128 << 10, 2_000)] {
        on_one_node(async |node| {
            let node = node.with_sql_memory(memory_bytes);
            node.create_table("t", 2).await;
            node.sql(TABLE).await;
            produce(&node, "t", in_both("a")).await;
            let others: Vec<_> = (0..other_keys).map(|key| in_partition(0, &key.to_string(), "{}", 1)).collect();
            for records in others.chunks(100) {
                produce(&node, "t", records.to_vec()).await;
            }
            let start = "t has a key in two partitions, so a replaced or deleted row can come back (an older \
                         value is at offset 0 of partition 0)";
            for sql in [COUNT, "SELECT n FROM t WHERE id = 'a'", "SELECT id FROM t WHERE n = 1"] {
                assert!(warnings(&node, sql).await.starts_with(start), "{sql}");
            }
            assert!(look_up_warnings(&node, "a").await.starts_with(start));
            assert_eq!(look_up_warnings(&node, "0").await, "");

            let lines =
                node.sql(&format!("DELETE FROM t WHERE id = 'a'; INSERT INTO t VALUES ('a', 2); {COUNT}")).await;
            assert_eq!((rows_of(&lines), warnings_of(&lines)), (vec![json!({"n": other_keys + 1})], vec![]));
        });
    }
}

#[test]
fn the_tombstones_of_delete_and_of_a_rebuild_hide_no_row_of_another_partition() {
    on_one_node(async |node| {
        node.create_table("t", 3).await;
        node.sql(TABLE).await;
        produce(&node, "t", in_both("a")).await;
        node.sql("DELETE FROM t WHERE id = 'a'").await;
        produce(&node, "t", vec![in_partition(2, "a", ROW, 1)]).await;
        let lines = node.sql(COUNT).await;
        assert_eq!((rows_of(&lines), warnings_of(&lines)), (vec![json!({"n": 1})], vec![]));

        node.create_stream("s", 1).await;
        let sums = "TABLE sums AS SELECT ROWKEY AS k, SUM(n) AS n FROM s";
        node.write("s", &[("x", ROW, 1), ("y", ROW, 1), ("z", ROW, 1)]).await;
        node.write("s", &["x", "y", "z"].map(|key| (key, r#"{"n":2}"#, 9))).await;
        node.sql(&format!("CREATE {sums} GROUP BY ROWKEY; SELECT * FROM sums")).await;
        let more = AlterTopic { partitions: Some(3), may_move_keys: true, ..AlterTopic::default() };
        node.alter_topic(&me(), &name("sums"), more).await.expect("it has more partitions");
        node.sql(&format!("CREATE OR REPLACE {sums} WHERE n = 1 GROUP BY ROWKEY; REBUILD sums")).await;
        pass(Duration::from_secs(30)).await;
        let lines = node.sql("SELECT n FROM sums").await;
        assert_eq!((rows_of(&lines), warnings_of(&lines)), (vec![json!({"n": 1}); 3], vec![]));
    });
}

#[test]
fn a_table_keeps_its_rows_unless_the_retention_of_its_topic_is_chosen() {
    simulate(1, async {
        let cluster = Cluster::start_with(1, |_, options| options.default_retention_ms = Some(60_000)).await;
        let node = cluster.node(1);
        let old = [("a", ROW, 1), ("b", ROW, 1)];
        let count = async |name| rows_of(&node.sql(&format!("SELECT COUNT(*) AS n FROM {name}")).await);
        for topic in ["t", "s"] {
            create(&node, topic, 1, &[]).await;
        }
        assert_eq!(warnings(&node, TABLE).await, "");
        for topic in ["t", "s"] {
            node.write(topic, &old).await;
        }
        pass(Duration::from_mins(3)).await;
        node.run_maintenance().await;
        assert_eq!((count("t").await, count("s").await), (vec![json!({"n": 2})], vec![json!({"n": 0})]));
        let late = "CREATE TABLE late (id STRING PRIMARY KEY, n INT) WITH (KAFKA_TOPIC='s')";
        assert!(warnings(&node, late).await.contains("has already deleted old records"));

        alter(&node, None, &[("retention.ms", json!(1000))]).await;
        node.run_maintenance().await;
        assert_eq!(count("t").await, [json!({"n": 0})]);
        let other = late.replace("late", "other").replace("'s'", "'t'");
        assert!(warnings(&node, &other).await.contains("set cleanup.policy=compact for the topic"));
    });
}

#[test]
fn a_tiered_table_keeps_its_rows_after_a_restart_with_another_default_retention() {
    simulate(1, async {
        let default_ms = Arc::new(AtomicI64::new(60_000));
        let flag = default_ms.clone();
        let store = SimStore::new(1).root();
        let cluster = Cluster::start_with(1, move |_, options| {
            options.default_retention_ms = Some(flag.load(Ordering::Relaxed));
            options.store = Some(EngineStore { root: store.clone(), has_url: true });
        })
        .await;
        let node = cluster.node(1);
        for topic in ["t", "s"] {
            create(&node, topic, 1, &[]).await;
            node.write(topic, &[("a", ROW, 1), ("b", ROW, 1)]).await;
        }
        node.sql(TABLE).await;
        cluster.stop(1).await;
        default_ms.store(120_000, Ordering::Relaxed);
        cluster.restart(1).await;
        let node = cluster.node(1);
        pass(Duration::from_mins(5)).await;
        node.run_maintenance().await;
        assert_eq!(node.rows(COUNT).await, [json!({"n": 2})]);
        assert_eq!(node.rows("SELECT COUNT(*) AS n FROM s").await, [json!({"n": 0})]);

        for (hours, rows) in [(1, 2), (25, 0)] {
            node.sql("DROP TABLE t").await;
            node.run_maintenance().await;
            cluster.pass_on_all_clocks(hours * 3_600_000).await;
            node.run_maintenance().await;
            node.sql(TABLE).await;
            assert_eq!(node.rows(COUNT).await, [json!({ "n": rows })]);
            node.run_maintenance().await;
        }
    });
}
