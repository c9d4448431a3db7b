//! Look-ups and scans through the key index, against a map.

use std::assert_matches;
use std::collections::BTreeMap;
use std::time::Duration;

use levada_engine::{Election, Idempotence, ProduceRecord, ProduceRequest, TransactionOutcome};
use levada_harness::{create, eventually, me, name, p, pass, produce, request, simulate, values};
use levada_history::Dice;
use levada_model::{Offset, TransactionalId};
use levada_queries::QueryCause;
use levada_soak::soak;
use serde_json::json;
use tokio::task::yield_now;

use crate::support::{Cluster, Node, on_one_node, record_at, sql_request, warnings_of};

const KEYS: usize = 12;

pub(crate) async fn look_up(node: &Node, topic: &str, key: &str) -> Option<String> {
    let found =
        node.queries.lookup(&me(), &name(topic), key.as_bytes(), Duration::ZERO).await.expect("a look-up").record?;
    let [(_, value)] = values(&found).try_into().expect("one record");
    Some(value)
}

async fn scan(node: &Node) -> BTreeMap<String, String> {
    let lines = node.sql("SELECT * FROM t").await;
    let mut rows = BTreeMap::new();
    for line in lines.iter().filter(|line| line["type"] == "row") {
        let key = line["key"].as_str().expect("a table's row").to_owned();
        assert_eq!(rows.insert(key, json!({"v": line["row"]["v"]}).to_string()), None, "each key once");
    }
    rows
}

pub(crate) fn in_partition(partition: u32, key: &str, value: &str, time: i64) -> ProduceRecord {
    ProduceRecord { partition: Some(p(partition)), ..record_at(key, value, time) }
}

/// Some updates and deletions.
fn changes(dice: &mut Dice, step: usize) -> Vec<(String, String)> {
    let changes = (0..=dice.below(4)).map(|index| {
        let value = if dice.falls(30) { String::new() } else { json!({"v": step * 10 + index}).to_string() };
        (dice.below(KEYS).to_string(), value)
    });
    changes.collect()
}

#[test]
fn a_look_up_that_is_dropped_while_its_index_catches_up_loses_no_record() {
    on_one_node(async |node| {
        for yields in 0..20 {
            let topic = format!("t{yields}");
            node.create_table(&topic, 1).await;
            // The index adds the second record in a job of the scheduler, because it also sweeps its entries.
            for key in ["a", "b"] {
                node.write(&topic, &[(key, "1", 0)]).await;
                tokio::select! {
                    biased;
                    _ = look_up(&node, &topic, key) => {}
                    () = async { for _ in 0..yields { yield_now().await } } => {}
                }
                assert_eq!(look_up(&node, &topic, key).await.as_deref(), Some("1"), "{key} after {yields} yields");
            }
        }
    });
}

#[test]
fn the_index_equals_a_map_under_compaction_and_aborts() {
    for seed in 0..4 * soak() {
        on_one_node(async |node| {
            node.create_table("t", 2).await;
            let mut dice = Dice::new(seed);
            let mut map = BTreeMap::new();
            let id = TransactionalId::new("x").unwrap();
            let mut producer = node.init_transactional_producer(&me(), &id, 60_000).await.unwrap();
            for step in 0..60 {
                let changes = changes(&mut dice, step);
                let records = changes.iter().map(|(key, value)| record_at(key, value, 1)).collect();
                let outcome = *dice.pick(&[None, Some(TransactionOutcome::Commit), Some(TransactionOutcome::Abort)]);
                if let Some(outcome) = outcome {
                    let transaction = node.begin_transaction(&me(), producer.id, producer.epoch).await.unwrap();
                    let once = Idempotence::Transaction { transaction, sequence: None };
                    node.produce(&me(), &name("t"), ProduceRequest { once, ..request(records) }).await.unwrap();
                    if dice.falls(10) {
                        assert_eq!(
                            look_up(&node, "t", &changes[0].0).await.as_ref(),
                            map.get(&changes[0].0),
                            "it is open"
                        );
                    }
                    producer = node.end_transaction(&me(), transaction, outcome).await.unwrap();
                } else {
                    produce(&node, "t", records).await;
                }
                if outcome != Some(TransactionOutcome::Abort) {
                    for (key, value) in changes {
                        if value.is_empty() {
                            map.remove(&key)
                        } else {
                            map.insert(key, value)
                        };
                    }
                }
                if dice.falls(35) {
                    node.compact("t").await;
                    pass(Duration::from_millis(1_100)).await;
                }
                if dice.falls(20) {
                    for key in (0..KEYS).map(|key| key.to_string()) {
                        assert_eq!(look_up(&node, "t", &key).await.as_ref(), map.get(&key), "seed {seed}, step {step}");
                    }
                    assert_eq!(scan(&node).await, map, "seed {seed}, step {step}");
                }
            }
        });
    }
}

#[test]
fn between_partitions_the_later_timestamp_wins_and_within_one_the_later_offset() {
    on_one_node(async |node| {
        node.create_table("t", 2).await;
        let steps = [
            (1, "a", 300, Some("a")),
            (0, "b", 500, Some("b")),
            (0, "c", 100, Some("a")),
            (0, "", 400, None),
            (1, "d", 350, None),
        ];
        for (partition, value, time, wanted) in steps {
            produce(&node, "t", vec![in_partition(partition, "k", value, time)]).await;
            assert_eq!(look_up(&node, "t", "k").await.as_deref(), wanted, "after {value}");
            assert_eq!(
                look_up(&node.with_sql_memory(1 << 20), "t", "k").await.as_deref(),
                wanted,
                "a new index, after {value}"
            );
        }
    });
}

#[test]
fn an_index_that_has_missed_a_tombstone_is_built_again() {
    on_one_node(async |node| {
        node.create_table("t", 2).await;
        produce(&node, "t", vec![in_partition(0, "k", "new", 200), in_partition(1, "k", "old", 100)]).await;
        assert_eq!(look_up(&node, "t", "k").await.as_deref(), Some("new"));
        produce(&node, "t", vec![in_partition(0, "k", "", 300), in_partition(0, "other", "x", 300)]).await;
        for _ in 0..2 {
            node.compact("t").await;
            pass(Duration::from_secs(2)).await;
        }
        // The topic has only this record of the key, and a node that builds its index now finds it too.
        assert_eq!(look_up(&node, "t", "k").await.as_deref(), Some("old"));
    });
}

#[test]
fn records_below_the_log_start_without_a_key_or_of_an_earlier_topic_are_missing() {
    on_one_node(async |node| {
        node.create_stream("t", 1).await;
        node.write("t", &[("a", r#"{"v":1}"#, 1), ("", "{}", 1), ("b", r#"{"v":2}"#, 1)]).await;
        let lines =
            node.sql("CREATE TABLE u (k STRING PRIMARY KEY, v INT) WITH (KAFKA_TOPIC='t'); SELECT * FROM u").await;
        assert_eq!(lines.last(), Some(&json!({"type": "end", "rows": 2, "read": 2, "skipped": 1})));
        assert_eq!(warnings_of(&lines), ["1 record skipped, because a row of a table needs a key"]);
        node.truncate_topic(&me(), &name("t"), vec![(p(0), Offset(1))]).await.unwrap();
        assert_eq!((look_up(&node, "t", "a").await, look_up(&node, "t", "b").await.is_some()), (None, true));
        node.sql("DROP TABLE u DELETE TOPIC").await;
        node.create_table("t", 1).await;
        node.write("t", &[("c", "1", 1), ("c", "2", 1), ("c", "3", 1)]).await;
        assert_eq!((look_up(&node, "t", "b").await, look_up(&node, "t", "c").await.as_deref()), (None, Some("3")));
        assert_eq!(node.queries.stats().key_indexes, 1);
    });
}

#[test]
fn the_index_of_a_topic_with_retention_forgets_the_keys_that_are_gone() {
    on_one_node(async |node| {
        node.create_stream("t", 1).await;
        for round in 0..40 {
            produce(&node, "t", (0..100).map(|key| record_at(&format!("{round}-{key}"), "x", 1)).collect()).await;
            assert!(look_up(&node, "t", &format!("{round}-0")).await.is_some());
            node.truncate_topic(&me(), &name("t"), vec![(p(0), Offset(round * 100))]).await.unwrap();
        }
        assert!(node.queries.stats().memory_bytes < 64 << 10, "{:?}", node.queries.stats());
    });
}

#[test]
fn a_look_up_can_wait_for_the_writer_of_its_topic() {
    on_one_node(async |node| {
        node.create_stream("s", 1).await;
        node.sql("CREATE TABLE n AS SELECT ROWKEY AS k, COUNT(*) AS n FROM s GROUP BY ROWKEY").await;
        node.write("s", &[("a", "{}", 1), ("a", "{}", 1)]).await;
        let found = node.queries.lookup(&me(), &name("n"), b"a", Duration::from_secs(5)).await.unwrap();
        assert_eq!(values(&found.record.expect("it has waited"))[0].1, r#"{"k":"a","n":2}"#);
    });
}

#[test]
fn after_an_unclean_election_the_index_is_built_again_and_a_push_query_ends() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        let controller = cluster.controller().await;
        let node = cluster.node(controller);
        create(&node, "t", 2, &[("cleanup.policy", json!("compact")), ("replication.factor", json!(1))]).await;
        let partition = u32::from(cluster.leader("t", 0).await == controller);
        let lost = cluster.leader("t", partition).await;
        produce(&node, "t", vec![in_partition(partition, "a", "{}", 1), in_partition(partition, "b", "{}", 1)]).await;
        assert_eq!(look_up(&node, "t", "b").await.as_deref(), Some("{}"));
        let mut live = node.subscribe(&me(), sql_request("SELECT * FROM t EMIT CHANGES")).await;
        live.until("caught_up").await;

        cluster.kill(lost);
        eventually("it has no leader", async || cluster.replicas(controller, "t", partition).leader.is_none()).await;
        node.reassign_partition(&me(), &name("t"), p(partition), Some(&[cluster.id(controller)])).await.unwrap();
        node.elect_leaders(&me(), Election::Unclean, Some((&name("t"), Some(p(partition))))).await.unwrap();
        produce(&node, "t", vec![in_partition(partition, "b", "new", 1), in_partition(partition, "c", "x", 1)]).await;
        assert_eq!((look_up(&node, "t", "a").await, look_up(&node, "t", "b").await.as_deref()), (None, Some("new")));
        let error = live.error().await;
        assert_matches!(&error.cause, QueryCause::Busy(detail) if detail.contains("unclean election"), "{error:?}");
    });
}
