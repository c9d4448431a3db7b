//! A disk with little space stops the producers of its partitions at every node, and nothing else.

use std::assert_matches;
use std::time::Duration;

use levada_api::DiskState;
use levada_engine::{
    Acks, BatchesRequest, Health, Idempotence, OffsetCommit, ProduceError, ProduceRecord, ProduceRequest,
    StartPosition, TransactionOutcome, Watermarks,
};
use levada_harness::{
    Calls, Cluster, Effect, all, create, eventually, me, name, offsets, p, pass, processors, produce, record, request,
    simulate, to,
};
use levada_log::NewBatch;
use levada_model::{NodeId, Offset, TransactionalId};
use levada_processors::ProcessorSpec;
use serde_json::json;

use super::any_node::{keyed, send, stored};
use super::availability::{create_on, write};
use crate::batches::batch;
use crate::groups::group;

const MIB: u64 = 1 << 20;
const WATERMARKS: Watermarks = Watermarks { warn_free_bytes: Some(20 * MIB), min_free_bytes: Some(10 * MIB) };
const LOW: u64 = 15 * MIB;
const CRITICAL: u64 = 9 * MIB;
/// A measurement and a report take less.
const REPORT_TIME: Duration = Duration::from_millis(1_200);

/// Node 3 follows in partition 0 of `t`, and has no replica of partition 1.
async fn start() -> Cluster {
    let cluster = Cluster::start_with(4, |_, options| {
        (options.watermarks, options.maintenance_interval) = (WATERMARKS, Duration::from_secs(5));
    });
    let cluster = cluster.await;
    create_on(
        &cluster,
        &[&[1, 2, 3], &[2, 1, 4]],
        &[("segment.bytes", json!(MIB)), ("durability", json!("page-cache"))],
    )
    .await;
    cluster
}

async fn set_free_bytes(cluster: &Cluster, node: u32, bytes: u64) {
    cluster.disk(node).set_free_bytes(bytes);
    pass(REPORT_TIME).await;
}

/// The node whose disk is the reason, if the record is rejected.
async fn rejection(cluster: &Cluster, node: u32, record: ProduceRecord) -> Option<u32> {
    match cluster.node(node).produce(&me(), &name("t"), request(vec![record])).await {
        Ok(produced) => produced.records[0].as_ref().map(|_| None).expect("stored"),
        Err(ProduceError::DiskLow { node }) => Some(node.0),
        Err(error) => panic!("{error}"),
    }
}

#[test]
fn a_low_disk_only_warns_and_a_critical_one_stops_its_partitions_at_every_node() {
    simulate(1, async {
        let cluster = start().await;
        set_free_bytes(&cluster, 3, LOW).await;
        assert_eq!(cluster.node(4).disk_of(NodeId(3)).map(|disk| disk.state), Some(DiskState::Low));
        let first = send(&cluster.node(4), keyed("k", vec![to(0, "a")])).await;

        set_free_bytes(&cluster, 3, CRITICAL).await;
        for node in 1..=4 {
            assert_eq!(rejection(&cluster, node, to(0, "named")).await, Some(3));
            assert_eq!(rejection(&cluster, node, record("key", "anywhere")).await, Some(3));
            assert_eq!(rejection(&cluster, node, to(1, "b")).await, None);
            let repeated = send(&cluster.node(node), keyed("k", vec![to(0, "a")])).await;
            assert_eq!((offsets(&repeated), repeated.duplicate), (offsets(&first), true));
        }
        let bytes = batch(NewBatch::default(), &["batch"]);
        let batches =
            BatchesRequest { partition: p(0), bytes, acks: Acks::All, expected_offset: None, transaction: None };
        let rejected = cluster.node(1).produce_batches(&me(), &name("t"), batches).await;
        assert_matches!(rejected, Err(ProduceError::DiskLow { node: NodeId(3) }));
        assert_eq!(cluster.node(3).health(), Health::Serving);
        assert_eq!(stored(&cluster.node(3), 2).await, ["a", "b", "b", "b", "b"]);
    });
}

#[test]
fn copies_and_commits_continue_on_critical_disks_and_a_truncation_lets_producers_return() {
    simulate(1, async {
        let cluster = start().await;
        let large = "x".repeat(900_000);
        for _ in 0..4 {
            write(&cluster, 1, to(0, &large)).await;
        }
        let engine = cluster.node(4);
        let id = TransactionalId::new("writer").expect("an id");
        let producer = engine.init_transactional_producer(&me(), &id, 600_000).await.expect("a producer");
        let transaction = engine.begin_transaction(&me(), producer.id, producer.epoch).await.expect("it begins");
        cluster.stop(3).await;
        let once = Idempotence::Transaction { transaction, sequence: None };
        send(&engine, ProduceRequest { once, ..request(vec![to(0, "open")]) }).await;
        (1..=4).for_each(|node| cluster.disk(node).set_free_bytes(CRITICAL + MIB / 2));
        cluster.restart(3).await;
        cluster.in_sync().await;
        pass(REPORT_TIME).await;
        assert_eq!(rejection(&cluster, 3, to(0, "rejected")).await, Some(1));

        engine.end_transaction(&me(), transaction, TransactionOutcome::Commit).await.expect("committed");
        let commit = OffsetCommit { topic: name("t"), partition: p(0), offset: StartPosition::Offset(Offset(4)) };
        engine.commit_group_offsets(&me(), &group("g"), vec![commit], false).await.expect("committed");
        assert_eq!(all(&cluster.node(3), "t", 0, 4).await, [(4, "open".to_owned())]);
        engine.truncate_topic(&me(), &name("t"), vec![(p(0), Offset(4))]).await.expect("truncated");
        eventually("producers are accepted", async || rejection(&cluster, 4, to(0, "new")).await.is_none()).await;
    });
}

#[test]
fn a_critical_node_stops_no_producer_when_it_is_dead_or_its_reports_are_old() {
    simulate(1, async {
        let cluster = start().await;
        set_free_bytes(&cluster, 3, CRITICAL).await;
        cluster.block(Calls::all().from(3).to(4).named("report-disk"), Effect::Lose);
        eventually("node 4 forgets the report", async || cluster.node(4).disk_of(NodeId(3)).is_none()).await;
        assert_eq!(rejection(&cluster, 4, to(0, "a")).await, None);
        assert_eq!(rejection(&cluster, 1, to(0, "rejected")).await, Some(3));
        cluster.stop(3).await;
        cluster.in_sync().await;
        assert_eq!(rejection(&cluster, 1, to(0, "b")).await, None);
    });
}

#[test]
fn a_processor_waits_for_the_disk_of_its_sink_and_then_copies_each_record_once() {
    simulate(1, async {
        let cluster = start().await;
        let engine = cluster.node(1);
        create(&engine, "in", 1, &[]).await;
        produce(&engine, "in", vec![record("k", "1"), record("k", "2")]).await;
        set_free_bytes(&cluster, 3, CRITICAL).await;
        processors::put(&engine, ProcessorSpec { sink: name("t"), ..processors::spec(Vec::new()) }).await;
        eventually("the task says why it waits", async || {
            let info = engine.processors.processor(&me(), &processors::called("p")).await.expect("it exists");
            info.tasks.iter().flat_map(|task| &task.waiting).any(|wait| wait.reason.contains("disk of node 3"))
        })
        .await;
        assert_eq!(stored(&engine, 2).await, [""; 0]);
        set_free_bytes(&cluster, 3, LOW).await;
        eventually("it has copied them", async || stored(&engine, 2).await == ["1", "2"]).await;
    });
}
