//! Modules in a simulated cluster.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use levada_engine::{
    Acks, BatchesRequest, ConsumerHeartbeat, Engine, FetchRequest, Idempotence, JoinGroup, KafkaBatch, ModuleError,
    ModuleUse, ProduceError, ProduceRecord, ProduceRequest, Produced, StartPosition,
};
use levada_extension::{ModuleWorld, partition_of_key};
use levada_fake_host::{HostHandle, module};
use levada_harness::modules::{named, of, put, start_cluster};
use levada_harness::{
    Calls, Cluster, Effect, START, create, eventually, me, name, p, pass, produce, read_from, record, request,
    simulate, until, values,
};
use levada_log::{NewBatch, Storage};
use levada_model::limits::CONSUMER_OFFSETS_PARTITIONS;
use levada_model::{FEATURE_LEVEL, GroupName, Offset, ProducerEpoch, ProducerId, Sequence};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::assigning::{group, joining};
use super::dry_runs::{dry_run, given};
use crate::cluster::groups::consumer_join;
use crate::retries::batch;

const TOPIC: &str = "__modules";

/// A module of all worlds with two chunks.
fn large(mark: u32) -> Bytes {
    let mut wasm = module(&["partitioner", "transform", "assignor"], json!({ "mark": mark })).to_vec();
    wasm.resize((1 << 20) + 10, b' ');
    wasm.into()
}

async fn download(cluster: &Cluster, node: u32, version: u32) -> Bytes {
    cluster.node(node).module_wasm(&me(), &named("m"), version).await.expect("its bytes")
}

fn file_count(cluster: &Cluster, node: u32) -> usize {
    cluster.disk(node).list("data/modules".as_ref()).unwrap_or_default().len()
}

#[test]
fn a_module_works_at_every_node_right_after_its_upload() {
    simulate(1, async {
        let cluster = start_cluster(4).await;
        put(&cluster.node(2), "m", module(&["partitioner", "transform", "assignor"], json!({}))).await;
        let settings = [("partitioner", json!("module:m")), ("validator", json!("module:m"))];
        create(&cluster.node(3), "t", 4, &settings).await;
        for node in cluster.running() {
            let engine = cluster.node(node);
            let placed = produce(&engine, "t", vec![record("ccc", "v")]).await.records.remove(0).expect("stored");
            assert_eq!(placed.partition.0, 3, "by the length of the key");
            let refused = engine.produce(&me(), &name("t"), request(vec![record("k", "reject")])).await;
            assert_matches!(refused, Err(ProduceError::Records(_)));
            engine.record_filter(&me(), &of("m"), "{}").await.expect("a filter");
        }
        for node in cluster.running() {
            let stats = cluster.node(node).processors.module_stats(&me(), &of("m")).await.expect("statistics");
            assert_eq!(stats.calls, 16, "two requests with two calls at each node");
        }
    });
}

#[test]
fn records_of_which_a_node_learns_during_a_read_pass_its_filter() {
    simulate(1, async {
        let cluster = start_cluster(4).await;
        put(&cluster.node(1), "m", module(&["transform"], json!({}))).await;
        for node in cluster.running() {
            let engine = cluster.node(node);
            let topic = format!("t{node}");
            create(&engine, &topic, 1, &[]).await;
            let filter = Some(engine.record_filter(&me(), &of("m"), "{}").await.expect("a filter"));
            produce(&cluster.node(1), &topic, ["a", "drop", "b"].map(|value| record("k", value)).into()).await;
            let request = FetchRequest { filter, ..read_from(StartPosition::Offset(Offset(1))) };
            let fetched = engine.fetch(&me(), &name(&topic), p(0), request).await.expect("read");
            assert_eq!(values(&fetched), [(2, "b".to_owned())], "at node {node}");
        }
    });
}

/// The first attempt is stored and not committed. Then another version of the topic's module becomes active, and the
/// client retries.
async fn retry_with_other_version(
    (setting, world): (&str, &str),
    second_version: Value,
    send: impl AsyncFn(&Engine, (ProducerId, ProducerEpoch)) -> Result<Produced, ProduceError>,
) {
    let cluster = start_cluster(3).await;
    let engine = cluster.node(1);
    put(&engine, "m", module(&[world], json!({ "to": 1 }))).await;
    engine.put_module(&me(), &named("m"), module(&[world], second_version), false).await.expect("stored");
    create(&engine, "t", 2, &[(setting, json!("module:m"))]).await;
    let producer = engine.init_producer(&me()).await.expect("a producer");
    cluster.block(Calls::all().named("fetch"), Effect::Hold);
    let first = send(&engine, producer).await.expect("accepted");
    engine.activate_module(&me(), &named("m"), 2).await.expect("activated");
    let (again, ()) = tokio::join!(send(&engine, producer), async {
        pass(Duration::from_millis(300)).await;
        cluster.heal();
    });
    let again = again.expect("a stored request is not refused");
    assert!(again.duplicate && again.records.iter().flatten().eq(first.records.iter().flatten()), "{again:?}");
}

async fn send_keyed(engine: &Engine, _: (ProducerId, ProducerEpoch)) -> Result<Produced, ProduceError> {
    let once = Idempotence::Key { key: "key".to_owned(), body_digest: [1; 32] };
    let keyed = ProduceRequest { once, acks: Acks::Leader, ..request(vec![record("k", "v")]) };
    engine.produce(&me(), &name("t"), keyed).await
}

async fn send_batch(engine: &Engine, (id, epoch): (ProducerId, ProducerEpoch)) -> Result<Produced, ProduceError> {
    let bytes = batch((id, epoch, Sequence(0)), &[ProduceRecord { timestamp: Some(START), ..record("k", "v") }]);
    let request =
        BatchesRequest { partition: p(0), bytes, acks: Acks::Leader, expected_offset: None, transaction: None };
    engine.produce_batches(&me(), &name("t"), request).await
}

#[test]
fn a_retry_finds_an_uncommitted_first_attempt_although_the_partitioner_now_chooses_another_partition() {
    simulate(1, retry_with_other_version(("partitioner", "partitioner"), json!({ "to": 0 }), send_keyed));
}

#[test]
fn a_retry_finds_an_uncommitted_first_attempt_although_the_validator_now_fails() {
    simulate(1, retry_with_other_version(("validator", "transform"), json!({ "records_max": 0 }), send_keyed));
}

#[test]
fn a_repeated_batch_finds_its_uncommitted_first_attempt_although_the_validator_now_fails() {
    simulate(1, retry_with_other_version(("validator", "transform"), json!({ "records_max": 0 }), send_batch));
}

#[test]
fn every_node_can_try_a_new_module_and_knows_the_group_that_uses_it() {
    simulate(5, async {
        let cluster = start_cluster(3).await;
        create(&cluster.node(1), "t", 1, &[]).await;
        put(&cluster.node(2), "m", module(&["transform", "assignor"], json!({}))).await;
        cluster.node(3).join_group(&me(), &group(), joining("m")).await.expect("joined");
        for engine in cluster.running().into_iter().map(|node| cluster.node(node)) {
            let request = dry_run(ModuleWorld::Transform, given(&[("k", "v")]));
            engine
                .processors
                .dry_run_module(&me(), &named("m"), request)
                .await
                .expect("a report")
                .tried
                .output
                .expect("verdicts");
            assert_eq!(engine.module(&me(), &named("m")).await.expect("there").used_by, [ModuleUse::Assignor(group())]);
            assert_matches!(engine.delete_module(&me(), &named("m")).await, Err(ModuleError::InUse { .. }));
        }
    });
}

#[test]
fn stable_groups_follow_an_activation_and_a_rollback_of_their_assignor_also_during_a_failover() {
    simulate(5, async {
        let cluster = start_cluster(3).await;
        let engine = cluster.node(1);
        create(&engine, "t", 2, &[]).await;
        put(&engine, "m", module(&["assignor"], json!({ "traps": true }))).await;
        let kafka = GroupName::new("kafka").expect("a group");
        let join = JoinGroup { session_timeout_ms: 300_000, ..joining("m") };
        engine.join_group(&me(), &group(), join).await.expect("joined");
        let join = ConsumerHeartbeat { assignor: Some("module:m".into()), ..consumer_join() };
        engine.consumer_heartbeat(&me(), &kafka, join).await.expect("joined");
        drop(engine);
        let until_fallback = async |node: u32, group: &GroupName, has_fallback: bool| {
            until("the group has the result of the active version", async || {
                let described = cluster.node(node).describe_group(&me(), group).await;
                described.is_ok_and(|group| !group.members.is_empty() && group.fallback.is_some() == has_fallback)
            })
            .await;
        };
        until_fallback(1, &group(), true).await;
        until_fallback(1, &kafka, true).await;

        put(&cluster.node(2), "m", module(&["assignor"], json!({}))).await;
        until_fallback(1, &group(), false).await;
        until_fallback(1, &kafka, false).await;

        // The next coordinator knows from the log which version the group has.
        pass(Duration::from_secs(1)).await;
        let index = partition_of_key(group().as_str().as_bytes(), CONSUMER_OFFSETS_PARTITIONS);
        let coordinator = cluster.leader("__consumer_offsets", index).await;
        cluster.kill(coordinator);
        let other = cluster.other_than(&[]);
        until("it is rolled back", async || cluster.node(other).activate_module(&me(), &named("m"), 1).await.is_ok())
            .await;
        until_fallback(other, &group(), true).await;
    });
}

#[test]
fn a_module_outlives_the_disk_of_the_node_that_got_it() {
    simulate(2, async {
        let cluster = start_cluster(3).await;
        put(&cluster.node(1), "m", module(&["transform"], json!({}))).await;
        let leader = cluster.leader(TOPIC, 0).await;
        // No node loads a version that is not active.
        cluster.node(leader).put_module(&me(), &named("m"), large(2), false).await.expect("stored");
        cluster.lose_disk(leader);
        let other = cluster.other_than(&[]);
        assert_eq!(file_count(&cluster, other), 1);
        assert!(download(&cluster, other, 2).await == large(2));
        cluster.restart(leader).await;
        assert!(download(&cluster, leader, 2).await == large(2));
    });
}

#[test]
fn the_modules_of_a_single_node_reach_the_cluster_that_grows_from_it() {
    simulate(3, async {
        let cluster = start_cluster(1).await;
        let versions = [1, 2].map(|mark| module(&["transform"], json!({ "mark": mark })));
        for wasm in &versions {
            put(&cluster.node(1), "m", wasm.clone()).await;
        }
        assert!(cluster.node(1).describe_topic(&me(), &name(TOPIC)).is_err(), "a single node has only its files");
        cluster.add_node().await;
        assert_eq!(download(&cluster, 2, 2).await, versions[1]);
        cluster.add_node().await;
        eventually("it has three copies", async || cluster.replicas(1, TOPIC, 0).row.isr.len() == 3).await;
        cluster.in_sync().await;
        cluster.lose_disk(1);
        cluster.stop(3).await;
        cluster.restart(3).await;
        assert_eq!(download(&cluster, 3, 1).await, versions[0]);
    });
}

#[test]
fn a_deletion_frees_files_and_chunks_but_not_those_of_an_upload_at_the_same_time() {
    simulate(4, async {
        let cluster = start_cluster(3).await;
        let first = cluster.node(1);
        let second = cluster.node(2);
        let who = me();
        put(&first, "old", large(0)).await;
        put(&first, "m", module(&["transform"], json!({}))).await;
        let versions: Vec<_> = (2..14).map(|mark| module(&["transform"], json!({ "mark": mark }))).collect();
        for (wasm, delay_ms) in versions.iter().zip((0..).step_by(3)) {
            put(&first, "old", wasm.clone()).await;
            tokio::join!(async { first.delete_module(&who, &named("old")).await.expect("deleted") }, async {
                pass(Duration::from_millis(delay_ms)).await;
                second.put_module(&who, &named("m"), wasm.clone(), false).await.expect("stored");
            });
        }
        assert_matches!(cluster.node(3).module(&who, &named("old")).await, Err(ModuleError::NotFound(_)));
        cluster.pass_on_all_clocks(120_000).await;
        for node in cluster.running() {
            eventually("the chunks are gone", async || {
                let engine = cluster.node(node);
                engine.run_maintenance().await;
                engine.run_compaction();
                engine.describe_topic(&who, &name(TOPIC)).expect("there").partitions[0].size_bytes < 100_000
            })
            .await;
            assert!(file_count(&cluster, node) <= 1 + versions.len());
        }
        let new = cluster.add_node().await;
        for (wasm, number) in versions.iter().zip(2..) {
            assert_eq!(download(&cluster, new, number).await, wasm);
        }
        first.delete_module(&who, &named("m")).await.expect("deleted");
        eventually("the files are gone", async || (1..=new).all(|node| file_count(&cluster, node) == 0)).await;
    });
}

#[test]
fn every_node_knows_of_kafka_producers_of_the_assignor_of_a_group_and_of_a_deleted_version() {
    simulate(1, async {
        let cluster = start_cluster(3).await;
        for rev in [1, 2] {
            put(&cluster.node(1), "m", module(&["partitioner", "assignor"], json!({ "rev": rev }))).await;
        }
        create(&cluster.node(1), "t", 1, &[("partitioner", json!("module:m"))]).await;
        let leader = cluster.node(cluster.leader("t", 0).await);
        let bytes = crate::batches::batch(NewBatch::default(), &["1", "2"]);
        let batch = KafkaBatch { partition: p(0), bytes, acks: Acks::All, transaction: None, deadline: Instant::now() };
        leader.begin_kafka_batch(&me(), &name("t"), batch).await.expect("accepted").stored().await.expect("stored");
        cluster.node(2).set_group_assignor(&me(), &group(), Some("module:m"), false).await.expect("it is set");
        cluster.node(3).delete_module_version(&me(), &named("m"), 1).await.expect("nothing needs it");
        for engine in cluster.running().into_iter().map(|node| cluster.node(node)) {
            assert_eq!(engine.inspect_topic(&me(), &name("t")).await.expect("there").placed_by_kafka, 2);
            assert_eq!(engine.group_assignor(&me(), &group()).await.expect("an answer").as_deref(), Some("module:m"));
            assert_matches!(engine.module_wasm(&me(), &named("m"), 1).await, Err(ModuleError::NoVersion { .. }));
        }
        eventually("the file is removed", async || file_count(&cluster, 1) == 1).await;
    });
}

#[test]
fn a_module_that_imports_types_waits_for_all_nodes() {
    simulate(1, async {
        let cluster = Cluster::start_with(2, |node, options| {
            options.cluster.feature_level = FEATURE_LEVEL - u32::from(node == 1);
            options.modules = Some(Arc::new(HostHandle::default()));
        });
        let cluster = cluster.await;
        let newer = module(&["assignor"], json!({ "imports_types": true }));
        let uploaded = cluster.node(2).put_module(&me(), &named("m"), newer, false).await;
        assert_matches!(uploaded, Err(ModuleError::OlderNode(_)));
        let plain = module(&["assignor"], json!({}));
        cluster.node(2).put_module(&me(), &named("m"), plain, false).await.expect("the older node can load it");
    });
}
