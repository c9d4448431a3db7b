//! Key indexes that exceed their memory, and continue in a file.

use std::assert_matches;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use levada_engine::Watermarks;
use levada_harness::{eventually, me, name, p, pass, produce, simulate};
use levada_history::Dice;
use levada_model::Offset;
use levada_queries::QueryCause;
use levada_soak::soak;
use serde_json::{Value, json};

use crate::key_index::{in_partition, look_up};
use crate::support::{Cluster, Node, Subscription, record_at, sql_request};

/// An index has 1,792 keys in memory, and a scan copies 512 places.
const MEMORY_BYTES: u64 = 128 << 10;
const KEYS: usize = 2_000;
const MIN_FREE_BYTES: u64 = 10 << 20;

/// The value `v` of each key.
type Rows = BTreeMap<usize, u64>;

async fn start() -> (Cluster, Node) {
    let cluster = Cluster::start_with(1, |_, options| {
        options.watermarks = Watermarks { warn_free_bytes: None, min_free_bytes: Some(MIN_FREE_BYTES) };
    });
    let cluster = cluster.await;
    let node = cluster.node(1).with_sql_memory(MEMORY_BYTES);
    (cluster, node)
}

/// The table `t` has `KEYS` rows with the value 0, and its index has a file.
async fn start_with_file() -> (Cluster, Node) {
    let (cluster, node) = start().await;
    node.create_table("t", 2).await;
    write(&node, 0..KEYS, 0).await;
    assert_eq!(value_of(&node, 7).await, Some(0));
    assert_eq!(files(&cluster).len(), 1);
    (cluster, node)
}

fn files(cluster: &Cluster) -> Vec<String> {
    cluster.disk(1).paths().into_iter().filter(|path| path.contains("/scratch/")).collect()
}

fn zero_file(cluster: &Cluster) {
    let [path] = files(cluster).try_into().expect("one file");
    cluster.disk(1).overwrite(&path, &vec![0; cluster.disk(1).contents(&path).len()]);
}

/// Writes the keys in small batches, because a query reads a whole batch for any of its records.
async fn write(node: &Node, keys: impl Iterator<Item = usize>, value: u64) {
    let records: Vec<_> = keys.map(|key| record_at(&key.to_string(), &json!({"v": value}).to_string(), 1)).collect();
    for records in records.chunks(100) {
        produce(node, "t", records.to_vec()).await;
    }
}

async fn value_of(node: &Node, key: usize) -> Option<u64> {
    let value = look_up(node, "t", &key.to_string()).await?;
    serde_json::from_str::<Value>(&value).expect("it is JSON")["v"].as_u64()
}

fn rows(keys: Range<usize>, value: u64) -> Rows {
    keys.map(|key| (key, value)).collect()
}

/// The client takes no rows, so the scan stops near its start.
async fn begin_scan(node: &Node, sql: &str) -> Subscription {
    let scan = node.subscribe(&me(), sql_request(sql)).await;
    pass(Duration::from_millis(100)).await;
    scan
}

async fn finish(mut scan: Subscription) -> Rows {
    let mut rows = Rows::new();
    for line in scan.until("end").await.iter().filter(|line| line["type"] == "row") {
        let key = line["key"].as_str().expect("a table's row").parse().expect("a number");
        assert_eq!(rows.insert(key, line["row"]["v"].as_u64().expect("a value")), None, "key {key} comes twice");
    }
    rows
}

async fn scan(node: &Node) -> Rows {
    finish(begin_scan(node, "SELECT v FROM t").await).await
}

async fn refusal(node: &Node) -> QueryCause {
    node.queries.lookup(&me(), &name("t"), b"7", Duration::ZERO).await.expect_err("it is refused").cause
}

#[test]
fn each_scan_has_the_rows_of_its_start_while_keys_change_in_several_partitions() {
    for seed in 0..soak() {
        simulate(seed, async {
            let (cluster, node) = start().await;
            node.create_table("t", 3).await;
            let mut dice = Dice::new(seed);
            // The time and the value of each key in each partition.
            let mut last: BTreeMap<usize, BTreeMap<u32, (i64, Option<u64>)>> = BTreeMap::new();
            let mut running = Vec::new();
            for step in 0..7 {
                for _ in 0..10 {
                    let mut records = Vec::new();
                    for _ in 0..100 {
                        let key = dice.below(1_200);
                        let partition = dice.below(3) as u32;
                        let time = dice.below(9) as i64;
                        let value = if dice.falls(20) { None } else { Some(step) };
                        let text = value.map(|value| json!({"v": value}).to_string()).unwrap_or_default();
                        records.push(in_partition(partition, &key.to_string(), &text, time));
                        last.entry(key).or_default().insert(partition, (time, value));
                    }
                    produce(&node, "t", records).await;
                }
                let winners = last.iter().filter_map(|(key, records)| {
                    let (_, (_, value)) = records.iter().max_by_key(|(partition, (time, _))| (*time, **partition))?;
                    Some((*key, (*value)?))
                });
                let expected: Rows = winners.collect();
                for key in (0..20).map(|_| dice.below(1_300)) {
                    assert_eq!(value_of(&node, key).await.as_ref(), expected.get(&key), "seed {seed}, step {step}");
                }
                if running.len() == 2 {
                    let (scan, expected) = running.remove(dice.below(2));
                    assert!(finish(scan).await == expected, "seed {seed}, step {step}");
                }
                running.push((begin_scan(&node, "SELECT v FROM t").await, expected));
            }
            assert_eq!(files(&cluster).len(), 1);
            for (scan, expected) in running {
                assert!(finish(scan).await == expected, "seed {seed}");
            }
            assert!(node.queries.stats().memory_bytes < MEMORY_BYTES / 4, "{:?}", node.queries.stats());
        });
    }
}

#[test]
fn scans_lose_no_key_whose_record_compaction_removes_meanwhile() {
    simulate(1, async {
        let (_cluster, node) = start_with_file().await;
        let bounded = begin_scan(&node, "SELECT v FROM t").await;
        let mut live = begin_scan(&node, "SELECT v FROM t EMIT CHANGES").await;
        write(&node, 0..KEYS, 1).await;
        node.compact("t").await;
        assert_eq!(value_of(&node, 7).await, Some(1));

        let found = finish(bounded).await;
        assert!(found.keys().copied().eq(0..KEYS));
        assert!(found.values().sum::<u64>() > KEYS as u64 / 2, "it has looked keys up again");
        let mut found = Rows::new();
        for line in live.until("caught_up").await.iter().filter(|line| line["type"] == "row") {
            found.insert(line["key"].as_str().unwrap().parse().unwrap(), line["row"]["v"].as_u64().unwrap());
        }
        assert!(found == rows(0..KEYS, 1));
    });
}

#[test]
fn a_file_forgets_a_record_whose_tombstone_it_has_missed() {
    simulate(1, async {
        let (_cluster, node) = start_with_file().await;
        let key = KEYS.to_string();
        produce(&node, "t", vec![in_partition(0, &key, r#"{"v":1}"#, 200), in_partition(1, &key, r#"{"v":0}"#, 100)])
            .await;
        assert_eq!(scan(&node).await[&KEYS], 1);
        produce(&node, "t", vec![in_partition(0, &key, "", 300)]).await;
        write(&node, 0..100, 0).await;
        for _ in 0..2 {
            node.compact("t").await;
            pass(Duration::from_secs(2)).await;
        }
        // The topic has only the record of the other partition.
        assert_eq!(value_of(&node, KEYS).await, Some(0));
        assert!(scan(&node).await == rows(0..KEYS + 1, 0));
    });
}

#[test]
fn the_file_of_a_topic_with_retention_stops_growing() {
    simulate(1, async {
        let (cluster, node) = start().await;
        node.create_stream("t", 1).await;
        write(&node, 0..KEYS, 0).await;
        assert_eq!(value_of(&node, 0).await, Some(0));
        let mut sizes = Vec::new();
        for first in (KEYS..20_000).step_by(1_000) {
            write(&node, first..first + 1_000, 0).await;
            node.truncate_topic(&me(), &name("t"), vec![(p(0), Offset(first as u64))]).await.unwrap();
            assert_eq!(value_of(&node, first).await, Some(0));
            assert_eq!(value_of(&node, first - 1).await, None);
            sizes.push(cluster.disk(1).contents(&files(&cluster)[0]).len());
        }
        assert!(sizes.iter().all(|bytes| *bytes < 1_500_000), "{sizes:?}");
    });
}

#[test]
fn a_table_whose_index_fits_but_whose_list_does_not_is_scanned_through_a_file() {
    simulate(1, async {
        let (cluster, node) = start().await;
        node.create_table("t", 1).await;
        write(&node, 0..500, 0).await;
        assert!(scan(&node).await == rows(0..500, 0));
        write(&node, 500..850, 0).await;
        assert_eq!(value_of(&node, 849).await, Some(0));
        assert_eq!(files(&cluster).len(), 0);
        assert!(scan(&node).await == rows(0..850, 0));
        assert_eq!(files(&cluster).len(), 1);
    });
}

#[test]
fn a_damaged_file_ends_its_scans_and_is_built_again() {
    simulate(1, async {
        let (cluster, node) = start_with_file().await;
        let mut running = begin_scan(&node, "SELECT v FROM t").await;
        zero_file(&cluster);
        let error = running.error().await;
        assert_matches!(error.cause, QueryCause::IndexFailed { .. }, "{error:?}");
        assert!(scan(&node).await == rows(0..KEYS, 0));

        zero_file(&cluster);
        assert!(scan(&node).await == rows(0..KEYS, 0));
        zero_file(&cluster);
        for key in 0..20 {
            assert_eq!(value_of(&node, key).await, Some(0));
        }
        assert_eq!(files(&cluster).len(), 1);
    });
}

#[test]
fn a_low_or_full_disk_refuses_only_an_index_that_must_be_written() {
    simulate(1, async {
        let (cluster, node) = start_with_file().await;
        let other = node.with_sql_memory(MEMORY_BYTES);
        let kept = files(&cluster);
        // The node has not measured this yet.
        cluster.disk(1).set_free_bytes(100_000);
        assert_matches!(refusal(&other).await, QueryCause::DiskLow(_));

        cluster.disk(1).set_free_bytes(MIN_FREE_BYTES / 2);
        pass(Duration::from_secs(2)).await;
        let cause = refusal(&other).await;
        assert!(matches!(cause, QueryCause::DiskLow(_)) && cause.to_string().contains("key index of t"), "{cause:?}");
        assert_eq!((files(&cluster), other.queries.stats().memory_bytes), (kept, 0));
        assert!(scan(&node).await == rows(0..KEYS, 0));

        cluster.disk(1).heal();
        pass(Duration::from_secs(2)).await;
        assert_eq!(value_of(&other, 7).await, Some(0));
    });
}

#[test]
fn a_file_ends_with_its_topic_and_with_the_process() {
    simulate(1, async {
        let (cluster, node) = start_with_file().await;
        cluster.kill(1);
        cluster.restart(1).await;
        assert_eq!(files(&cluster).len(), 0);
        drop(node);

        let node = cluster.node(1).with_sql_memory(MEMORY_BYTES);
        assert_eq!(value_of(&node, 7).await, Some(0));
        assert_eq!(files(&cluster).len(), 1);
        node.delete_topic(&me(), &name("t")).await.unwrap();
        eventually("the file is removed", async || files(&cluster).is_empty()).await;
    });
}
