//! The effect of every topic setting and every engine option.

use std::assert_matches;
use std::collections::BTreeSet;
use std::time::Duration;

use levada_engine::{
    Acks, BatchesRequest, Engine, EngineOptions, Idempotence, PartitionError, ProduceError, ProduceRecord,
    ProduceRequest, RecordFault, StartPosition, StoreError,
};
use levada_harness::{
    Bench, START, all, alter, create, fetch, me, name, offsets, p, pass, produce, record, request, simulate, to,
};
use levada_model::{Compression, ConfigKey, Offset, ProducerEpoch, Sequence, Timestamp, TimestampType};
use serde_json::json;

/// Tests by the setting whose effect they show.
const SHOWN: [(&str, &str); 24] = [
    ("cleanup.policy", "compaction::schedule::each_cleanup_policy_does_what_it_names"),
    ("compression.type", "compression_applies_to_batches_that_the_broker_builds"),
    ("delete.retention.ms", "compaction::customers::a_tombstone_stays_for_its_time_and_its_customer_never_comes_back"),
    ("durability", "durability_decides_whether_an_append_syncs"),
    ("max.compaction.lag.ms", "compaction::schedule::a_quiet_topic_is_compacted_when_its_records_are_too_old"),
    ("max.idempotency.keys", "the_newest_keys_are_remembered"),
    ("max.message.bytes", "produce_and_fetch::every_wrong_record_is_named_and_nothing_is_stored"),
    ("message.timestamp.after.max.ms", "timestamps_from_the_future_are_rejected_beyond_the_setting"),
    ("message.timestamp.type", "append_time_replaces_the_producers"),
    ("min.cleanable.dirty.ratio", "compaction::schedule::compaction_waits_until_enough_is_dirty"),
    ("min.compaction.lag.ms", "compaction::schedule::young_records_are_kept_even_by_a_forced_pass"),
    ("min.insync.replicas", "too_few_replicas_reject_acks_all"),
    ("partitioner", "produce_and_fetch::keys_have_the_same_partitions_as_in_kafka_and_keyless_requests_rotate"),
    ("partitioner.config", "modules::producing::the_partitioner_places_records_without_a_partition"),
    (
        "replication.factor",
        "cluster::operations::replicas_follow_the_factor_of_their_topic_and_stay_in_different_racks",
    ),
    ("retention.bytes", "retention_removes_segments_beyond_the_bytes"),
    ("retention.ms", "retention_removes_old_segments"),
    ("schema.decode", "schemas::a_topic_decodes_the_schemas_that_its_setting_names"),
    ("schema.required", "schemas::a_required_schema_checks_the_payload_of_records_and_of_batches"),
    ("segment.bytes", "segments_roll_by_size_and_age"),
    ("segment.ms", "segments_roll_by_size_and_age"),
    ("validator", "modules::producing::the_validator_rejects_records_with_their_indexes"),
    ("validator.config", "modules::producing::the_validator_rejects_records_with_their_indexes"),
    ("wire.format", "wire_format::an_older_topic_keeps_its_format_until_it_is_set"),
];

/// The tests that show the effect of each object storage setting. They are in `broker/services/backup/tests/it`.
const SHOWN_WITH_STORE: [(&str, &str); 10] = [
    ("iceberg.columns", "a_table_gets_the_fields_of_all_versions_and_never_loses_a_column_or_changes_its_type"),
    ("iceberg.commit.ms", "records_wait_in_the_log_until_a_commit_is_due_and_an_idle_table_calls_no_store"),
    ("iceberg.enable", "a_table_follows_its_schema_and_partitions_and_begins_again_when_it_is_turned_off_and_on"),
    ("iceberg.retention.ms", "small_files_are_merged_and_old_ones_expire"),
    ("iceberg.schema", "a_table_follows_its_schema_and_partitions_and_begins_again_when_it_is_turned_off_and_on"),
    ("local.retention.bytes", "a_new_leader_removes_nothing_until_the_size_is_above_the_limit"),
    ("local.retention.ms", "full_objects_are_uploaded_at_once_and_the_rest_for_local_retention_or_a_backup"),
    ("remote.log.copy.disable", "while_copies_are_disabled_nothing_is_uploaded_and_the_cold_records_stay"),
    (
        "remote.log.delete.on.disable",
        "changes_that_would_drop_cold_records_need_consent_and_a_new_tier_begins_at_the_log",
    ),
    ("remote.storage.enable", "local_retention_stops_with_the_uploads_and_turning_the_tier_off_drops_the_cold_records"),
];

#[test]
fn no_setting_is_without_a_test_of_its_effect() {
    let shown: BTreeSet<_> = SHOWN.iter().chain(&SHOWN_WITH_STORE).map(|(name, _)| *name).collect();
    assert_eq!(shown, ConfigKey::all().iter().map(|key| key.name).collect());
}

fn segments(disk: &levada_log::SimStorage, id: &str) -> usize {
    disk.paths().iter().filter(|path| path.contains(id) && path.ends_with(".log")).count()
}

#[tokio::test]
async fn compression_applies_to_batches_that_the_broker_builds() {
    let (bench, _) = Bench::sim();
    let engine = bench.open();
    create(&engine, "t", 1, &[]).await;
    let words = [
        ("producer", Compression::None),
        ("uncompressed", Compression::None),
        ("gzip", Compression::Gzip),
        ("snappy", Compression::Snappy),
        ("lz4", Compression::Lz4),
        ("zstd", Compression::Zstd),
    ];
    for (place, (word, compression)) in (0..).zip(words) {
        alter(&engine, "t", &[("compression.type", json!(word))]).await;
        produce(&engine, "t", vec![record("", &"x".repeat(500))]).await;
        let fetched = fetch(&engine, "t", 0, StartPosition::Offset(Offset(place))).await.expect("a read");
        assert_eq!(fetched.batches[0].header().compression(), compression);
    }
    assert_eq!(all(&engine, "t", 0, 0).await.len(), words.len());
}

#[tokio::test]
async fn durability_decides_whether_an_append_syncs() {
    let (bench, _) = Bench::sim();
    let engine = bench.open();
    create(&engine, "t", 1, &[("durability", json!("page-cache"))]).await;
    assert_eq!(syncs_of_one_append(&engine).await, 0);
    let before = engine.stats().syncs;
    alter(&engine, "t", &[("durability", json!("fsync"))]).await;
    assert_eq!(engine.stats().syncs - before, 1, "what is there becomes durable as well");
    assert_eq!(syncs_of_one_append(&engine).await, 1);
    alter(&engine, "t", &[("durability", json!("page-cache"))]).await;
    assert_eq!(syncs_of_one_append(&engine).await, 0);
    let before = engine.stats().syncs;
    engine.run_maintenance().await;
    engine.run_maintenance().await;
    assert_eq!(engine.stats().syncs - before, 1, "housekeeping flushes what is dirty, once");
}

async fn syncs_of_one_append(engine: &Engine) -> u64 {
    let before = engine.stats().syncs;
    produce(engine, "t", vec![record("", "x")]).await;
    engine.stats().syncs - before
}

#[tokio::test]
async fn the_newest_keys_are_remembered() {
    let (bench, _) = Bench::sim();
    let engine = bench.open();
    create(&engine, "t", 1, &[("max.idempotency.keys", json!(2))]).await;
    for (key, expected) in [("a", false), ("b", false), ("a", true), ("c", false), ("b", true), ("a", false)] {
        assert_eq!(is_repeat(&engine, key).await, expected, "{key}");
    }
    alter(&engine, "t", &[("max.idempotency.keys", json!(3))]).await;
    assert!(!is_repeat(&engine, "d").await && is_repeat(&engine, "c").await && is_repeat(&engine, "a").await);
}

async fn is_repeat(engine: &Engine, key: &str) -> bool {
    let once = Idempotence::Key { key: key.to_owned(), body_digest: [1; 32] };
    let request = ProduceRequest { once, ..request(vec![record("", key)]) };
    engine.produce(&me(), &name("t"), request).await.expect("taken").duplicate
}

#[tokio::test]
async fn timestamps_from_the_future_are_rejected_beyond_the_setting() {
    let (bench, _) = Bench::sim();
    let engine = bench.open();
    create(&engine, "t", 1, &[("message.timestamp.after.max.ms", json!(100))]).await;
    assert!(engine.produce(&me(), &name("t"), request_at(100)).await.is_ok());
    let Err(ProduceError::Records(faults)) = engine.produce(&me(), &name("t"), request_at(101)).await else {
        panic!("too far")
    };
    assert_matches!(faults[0].1, RecordFault::Timestamp { max, .. } if max == Timestamp(START.0 + 100));
    bench.clock.advance(1);
    assert!(engine.produce(&me(), &name("t"), request_at(101)).await.is_ok());
}

fn request_at(ms: i64) -> ProduceRequest {
    request(vec![ProduceRecord { timestamp: Some(Timestamp(START.0 + ms)), ..record("", "x") }])
}

#[tokio::test]
async fn append_time_replaces_the_producers() {
    let (bench, _) = Bench::sim();
    let engine = bench.open();
    create(&engine, "t", 1, &[("message.timestamp.type", json!("LogAppendTime"))]).await;
    let future = ProduceRecord { timestamp: Some(Timestamp(i64::MAX)), ..record("", "x") };
    let once = Idempotence::Key { key: "k".to_owned(), body_digest: [1; 32] };
    let keyed = ProduceRequest { once, ..request(vec![future]) };
    let time = async || {
        let produced = engine.produce(&me(), &name("t"), keyed.clone()).await.expect("taken");
        produced.records[0].as_ref().expect("stored").timestamp
    };
    assert_eq!(time().await, START);
    bench.clock.advance(50);
    assert_eq!(time().await, START, "the first one's time, of a duplicate");
    let fetched = fetch(&engine, "t", 0, StartPosition::Earliest).await.expect("a read");
    assert_eq!(fetched.batches[0].header().timestamp_type(), TimestampType::LogAppendTime);
    assert_eq!(fetched.records().next().expect("one").expect("sound").timestamp, START);
}

#[tokio::test]
async fn too_few_replicas_reject_acks_all() {
    let (bench, _) = Bench::sim();
    let engine = bench.open();
    create(&engine, "t", 1, &[("min.insync.replicas", json!(2))]).await;
    let refused = engine.produce(&me(), &name("t"), request_with(Acks::All)).await;
    assert_matches!(refused, Err(ProduceError::NotEnoughReplicas { in_sync: 1, needed: 2 }));
    assert!(engine.produce(&me(), &name("t"), request_with(Acks::Leader)).await.is_ok());
}

fn request_with(acks: Acks) -> ProduceRequest {
    ProduceRequest { acks, ..request(vec![record("", "x")]) }
}

#[tokio::test]
async fn retention_removes_old_segments() {
    let (bench, disk) = Bench::sim();
    let engine = bench.open();
    let config = [("cleanup.policy", json!("delete")), ("retention.ms", json!(1_000)), ("segment.ms", json!(100))];
    let id = create(&engine, "t", 1, &config).await.id.to_string();
    for _ in 0..3 {
        produce(&engine, "t", vec![record("", "x")]).await;
        bench.clock.advance(600);
        engine.run_maintenance().await;
    }
    assert_eq!(engine.stats().segments_removed, 2, "those of 1,800 and 1,200 ms ago");
    let topic = engine.describe_topic(&me(), &name("t")).expect("there");
    assert_eq!((topic.partitions[0].log_start_offset, topic.partitions[0].high_watermark), (Offset(2), Offset(3)));
    let kept = segments(&disk, &id);
    alter(&engine, "t", &[("retention.ms", json!(-1))]).await;
    bench.clock.advance(1_000_000);
    engine.run_maintenance().await;
    assert_eq!(segments(&disk, &id), kept);
}

#[tokio::test]
async fn retention_removes_segments_beyond_the_bytes() {
    let (bench, _) = Bench::sim();
    let engine = bench.open();
    create(&engine, "t", 1, &[("retention.bytes", json!(4_000)), ("segment.bytes", json!(1_024))]).await;
    for _ in 0..20 {
        produce(&engine, "t", vec![record("", &"x".repeat(500))]).await;
    }
    assert!(engine.stats().log_bytes > 8_000);
    engine.run_maintenance().await;
    let size_bytes = engine.describe_topic(&me(), &name("t")).expect("there").partitions[0].size_bytes;
    assert!((2_000..=4_000).contains(&size_bytes), "{size_bytes}");
}

#[tokio::test]
async fn a_size_limit_lowers_the_segment_size_but_a_tiny_one_does_not_give_each_write_a_segment() {
    let (bench, disk) = Bench::sim();
    let engine = bench.open();
    for (topic, limit, expected) in [("tiny", 1_000, 6), ("small", 8 << 20, 3), ("none", -1, 1)] {
        let id = create(&engine, topic, 1, &[("retention.bytes", json!(limit))]).await.id.to_string();
        for _ in 0..60 {
            produce(&engine, topic, vec![record("", &"x".repeat(100_000))]).await;
        }
        assert_eq!(segments(&disk, &id), expected, "{topic}");
    }
}

#[tokio::test]
async fn a_size_limit_below_the_active_segment_keeps_the_newest_records() {
    let (bench, _) = Bench::sim();
    let engine = bench.open();
    create(&engine, "t", 1, &[]).await;
    for _ in 0..60 {
        produce(&engine, "t", vec![record("", &"x".repeat(10_000))]).await;
    }
    alter(&engine, "t", &[("retention.bytes", json!(100_000))]).await;
    for _ in 0..2 {
        engine.run_maintenance().await;
        assert_eq!(engine.describe_topic(&me(), &name("t")).expect("there").partitions[0].log_start_offset, Offset(50));
    }
    // The large segment goes when the later records fill half of the limit.
    for _ in 0..5 {
        produce(&engine, "t", vec![record("", &"x".repeat(10_000))]).await;
    }
    engine.run_maintenance().await;
    let partition = engine.describe_topic(&me(), &name("t")).expect("there").partitions.remove(0);
    assert_eq!(partition.log_start_offset, Offset(60));
    assert!(partition.size_bytes <= 100_000, "{partition:?}");
}

#[tokio::test]
async fn segments_roll_by_size_and_age() {
    let (bench, disk) = Bench::sim();
    let engine = bench.open();
    let id =
        create(&engine, "t", 1, &[("segment.bytes", json!(1_024)), ("segment.ms", json!(100))]).await.id.to_string();
    produce(&engine, "t", vec![record("", &"x".repeat(600))]).await;
    assert_eq!(segments(&disk, &id), 1);
    produce(&engine, "t", vec![record("", &"x".repeat(600))]).await;
    assert_eq!(segments(&disk, &id), 2, "by size");
    bench.clock.advance(101);
    engine.run_maintenance().await;
    produce(&engine, "t", vec![record("", "x")]).await;
    assert_eq!(segments(&disk, &id), 3, "by age");
}

#[tokio::test]
async fn producing_creates_topics_only_if_that_is_enabled() {
    let (bench, _) = Bench::sim();
    let engine = Engine::open(EngineOptions { auto_create_topics: true, ..bench.options() }).expect("opens");
    assert_eq!(offsets(&produce(&engine, "new", vec![record("", "x")]).await), [0]);
    assert_eq!(engine.describe_topic(&me(), &name("new")).expect("there").partition_count, 1);
    let internal = engine.produce(&me(), &name("__modules"), request(vec![record("", "x")])).await;
    assert_matches!(internal, Err(ProduceError::Internal(_)));
    engine.close().await.expect("closed");
    let refused = bench.open().produce(&me(), &name("newer"), request(vec![record("", "x")])).await;
    assert_matches!(refused, Err(ProduceError::NotFound(_)));
}

#[tokio::test]
async fn a_produce_that_is_rejected_creates_no_topic() {
    let (bench, _) = Bench::sim();
    let engine = Engine::open(EngineOptions { auto_create_topics: true, ..bench.options() }).expect("opens");
    let topic = name("new");
    let expecting = ProduceRequest { expected_offset: Some(Offset(5)), ..request(vec![record("", "x")]) };
    let produced = engine.produce(&me(), &topic, expecting).await.expect("judged");
    assert_matches!(
        *produced.records[0].clone().expect_err("another offset"),
        StoreError::Partition(PartitionError::Rejected(_))
    );
    for records in [vec![to(3, "x")], vec![record("", &"x".repeat(2 << 20))], Vec::new()] {
        engine.produce(&me(), &topic, request(records)).await.expect_err("refused");
    }
    for partition in [0, 3] {
        let bytes = bytes::BytesMut::from(&b"no batch"[..]);
        let batches = BatchesRequest {
            partition: p(partition),
            bytes,
            acks: Acks::All,
            expected_offset: None,
            transaction: None,
        };
        engine.produce_batches(&me(), &topic, batches).await.expect_err("refused");
    }
    assert!(engine.describe_topic(&me(), &topic).is_err(), "none of them has created it");
    let first = ProduceRequest { expected_offset: Some(Offset(0)), ..request(vec![to(0, "x")]) };
    assert_eq!(offsets(&engine.produce(&me(), &topic, first).await.expect("taken")), [0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_many_first_producers_one_creates_the_topic() {
    let (bench, _) = Bench::sim();
    let engine = Engine::open(EngineOptions { auto_create_topics: true, ..bench.options() }).expect("opens");
    let mut first = tokio::task::JoinSet::new();
    for _ in 0..8 {
        let engine = engine.clone();
        first.spawn(async move { offsets(&produce(&engine, "new", vec![record("", "x")]).await)[0] });
    }
    let mut given = first.join_all().await;
    given.sort_unstable();
    assert_eq!(given, (0..8).collect::<Vec<_>>());
}

#[tokio::test]
async fn producers_are_forgotten_after_the_expiration() {
    let (bench, _) = Bench::sim();
    let options = EngineOptions { producer_expiration: Duration::from_secs(60), ..bench.options() };
    let engine = Engine::open(options).expect("opens");
    create(&engine, "t", 1, &[]).await;
    let (id, _) = engine.init_producer(&me()).await.expect("an id");
    let sequenced = |sequence| ProduceRequest {
        once: Idempotence::Producer { id, epoch: ProducerEpoch(0), sequence: Sequence(sequence) },
        ..request(vec![to(0, "x")])
    };
    assert!(!is_duplicate(&engine, keyed_request()).await && !is_duplicate(&engine, sequenced(0)).await);
    bench.clock.advance(59_000);
    engine.run_maintenance().await;
    assert!(is_duplicate(&engine, keyed_request()).await && is_duplicate(&engine, sequenced(0)).await);
    bench.clock.advance(2_000);
    engine.run_maintenance().await;
    assert!(
        !is_duplicate(&engine, keyed_request()).await && !is_duplicate(&engine, sequenced(0)).await,
        "the partition has forgotten the producer and the key"
    );
}

fn keyed_request() -> ProduceRequest {
    ProduceRequest {
        once: Idempotence::Key { key: "k".to_owned(), body_digest: [1; 32] },
        ..request(vec![record("", "x")])
    }
}

async fn is_duplicate(engine: &Engine, request: ProduceRequest) -> bool {
    engine.produce(&me(), &name("t"), request).await.expect("taken").duplicate
}

#[test]
fn maintenance_runs_at_its_interval() {
    simulate(1, async {
        let (bench, _) = Bench::sim();
        let options = EngineOptions { maintenance_interval: Duration::from_secs(10), ..bench.options() };
        let engine = Engine::open(options).expect("opens");
        create(&engine, "t", 1, &[("retention.ms", json!(1)), ("segment.ms", json!(1))]).await;
        produce(&engine, "t", vec![record("", "x")]).await;
        bench.clock.advance(10);
        pass(Duration::from_secs(9)).await;
        assert_eq!(engine.stats().segments_removed, 0);
        pass(Duration::from_secs(2)).await;
        assert_eq!(engine.stats().segments_removed, 1);
        assert!(engine.describe_topic(&me(), &name("t")).expect("there").partitions[0].log_start_offset == Offset(1));
        assert!(fetch(&engine, "t", 0, StartPosition::Earliest).await.expect("a read").batches.is_empty());
    });
}
