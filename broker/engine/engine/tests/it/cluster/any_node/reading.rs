//! Reads at every node see all that was acknowledged, and waiting readers follow their partitions.

use std::assert_matches;
use std::time::Duration;

use futures_util::future::join_all;
use levada_engine::{
    Engine, FetchError, FetchRequest, Idempotence, Isolation, ProduceRecord, ProduceRequest, StartPosition,
    TopicReader, TopicStart, TransactionOutcome, VolumeRequest,
};
use levada_harness::{
    Calls, Cluster, Effect, LONG, create, fetch, me, name, offsets, p, pass, produce, read_from, request, simulate, to,
    values,
};
use levada_model::{NodeId, Offset, Timestamp};
use serde_json::json;
use tokio::time::Instant;

use super::{PARTITIONS, Roles, begin, roles, send, start, stored};

const WATCH: &str = "watch-marks";
const EARLIEST: TopicStart = TopicStart::From(StartPosition::Earliest);

async fn reader(engine: &Engine, start: TopicStart) -> TopicReader {
    engine.topic_reader(&me(), &name("t"), start, Isolation::ReadCommitted).await.expect("a reader")
}

async fn next(reader: &mut TopicReader, wait: Duration) -> Vec<String> {
    let parts = reader.next(500, 1 << 20, wait).await.expect("a read");
    parts.iter().flat_map(values).map(|(_, value)| value).collect()
}

/// The readers wait before `change`, and must get the record that follows it at once.
async fn assert_notified(readers: &mut [TopicReader], producer: &Engine, change: impl Future<Output = ()>) {
    let reads = join_all(readers.iter_mut().map(|reader| next(reader, LONG * 10)));
    let (reads, stored_at) = tokio::join!(reads, async {
        pass(Duration::from_millis(100)).await;
        change.await;
        assert_eq!(offsets(&produce(producer, "t", vec![to(0, "new")]).await).len(), 1);
        Instant::now()
    });
    assert!(reads.iter().all(|read| read == &["new"]), "{reads:?}");
    assert!(stored_at.elapsed() < Duration::from_millis(300), "after {:?}", stored_at.elapsed());
}

#[test]
fn every_kind_of_start_sees_a_record_as_soon_as_it_is_acknowledged() {
    simulate(1, async {
        let (cluster, Roles { leader, follower, outsider }) = start(1).await;
        for (offset, node) in (0..14).zip([follower, outsider].into_iter().cycle()) {
            let engine = cluster.node(node);
            let time = Timestamp(1_000 + offset as i64);
            produce(&cluster.node(leader), "t", vec![ProduceRecord { timestamp: Some(time), ..to(0, "a") }]).await;
            let (from, expected) = match offset / 2 {
                0 => (StartPosition::Offset(Offset(offset)), offset),
                1 => (StartPosition::Offset(Offset(offset + 1)), offset + 1),
                2 => (StartPosition::Latest, offset + 1),
                3 => (StartPosition::Tail(2), offset - 1),
                4 => (StartPosition::Time(time), offset),
                5 => {
                    let found = engine.offsets_for_time(&me(), &name("t"), time).await.expect("a lookup");
                    assert_eq!((found[0].offset, found[0].timestamp), (Offset(offset), Some(time)));
                    continue;
                }
                _ => {
                    let volume =
                        engine.volume(&me(), &name("t"), VolumeRequest { from: None, to: None, buckets: 1 }).await;
                    assert_eq!(volume.expect("a volume").counts, [offset + 1]);
                    continue;
                }
            };
            let fetched = fetch(&engine, "t", 0, from).await.expect("a read");
            assert_eq!((fetched.from.0, fetched.next_offset.0), (expected, offset + 1), "{from:?} at node {node}");
        }
        let beyond = fetch(&cluster.node(follower), "t", 0, StartPosition::Offset(Offset(15))).await;
        assert_matches!(beyond, Err(FetchError::BeyondEnd { high_watermark: Offset(14), .. }));
    });
}

#[test]
fn a_cursor_continues_at_every_node_also_at_a_replica_that_is_far_behind() {
    simulate(2, async {
        let (cluster, Roles { leader, follower, outsider }) = start(1).await;
        cluster.block(Calls::all().from(follower).named("fetch"), Effect::Lose);
        let mut cursor = EARLIEST;
        for (number, node) in [leader, follower, outsider].repeat(2).into_iter().enumerate() {
            produce(&cluster.node(leader), "t", vec![to(0, &number.to_string())]).await;
            let mut reader = reader(&cluster.node(node), cursor).await;
            assert_eq!(next(&mut reader, Duration::ZERO).await, [number.to_string()]);
            cursor = TopicStart::Positions(reader.positions());
        }
    });
}

#[test]
fn waiting_readers_share_one_watch_which_ends_after_them() {
    simulate(3, async {
        let (cluster, Roles { leader, outsider, .. }) = start(1).await;
        let engine = cluster.node(outsider);
        let who = me();
        let topic = name("t");
        let poll = FetchRequest { wait: LONG, ..read_from(StartPosition::Offset(Offset(0))) };
        let calls_before = cluster.calls(WATCH) + cluster.calls(PARTITIONS);
        let began = Instant::now();
        let (reads, _) =
            tokio::join!(join_all((0..100).map(|_| engine.fetch(&who, &topic, p(0), poll.clone()))), async {
                pass(Duration::from_secs(15)).await;
                assert!(cluster.calls(WATCH) + cluster.calls(PARTITIONS) - calls_before < 20);
                produce(&cluster.node(leader), "t", vec![to(0, "a")]).await
            });
        assert!(reads.into_iter().all(|read| values(&read.expect("a read")).len() == 1));
        assert!(began.elapsed() < Duration::from_millis(15_300));
        pass(Duration::from_secs(15)).await;
        let calls = cluster.calls(WATCH);
        pass(Duration::from_secs(5)).await;
        assert_eq!(cluster.calls(WATCH), calls);
    });
}

#[test]
fn waiting_readers_survive_a_reassignment_and_a_failover() {
    simulate(4, async {
        let (cluster, Roles { leader, follower, outsider }) = start(1).await;
        let producer = cluster.node(cluster.other_than(&[leader, follower, outsider]));
        let mut readers =
            [reader(&cluster.node(follower), EARLIEST).await, reader(&cluster.node(outsider), EARLIEST).await];
        assert_notified(&mut readers, &producer, async {
            let replicas = [NodeId(leader), producer.node_id(), NodeId(outsider)];
            producer.reassign_partition(&me(), &name("t"), p(0), Some(&replicas)).await.expect("reassigned");
            assert_eq!(roles(&cluster).await.outsider, follower);
        })
        .await;
        assert_notified(&mut readers, &producer, async { cluster.kill(leader) }).await;
    });
}

#[test]
fn a_partition_without_a_leader_is_never_called_empty_and_delays_no_other() {
    simulate(5, async {
        let cluster = Cluster::start(3).await;
        create(&cluster.node(1), "t", 2, &[("replication.factor", json!(1))]).await;
        let alive = cluster.leader("t", 0).await;
        let dead = cluster.leader("t", 1).await;
        let engine = cluster.node(cluster.other_than(&[alive, dead]));
        produce(&engine, "t", vec![to(1, "late")]).await;
        let mut request = reader(&engine, EARLIEST).await;
        let mut stream = [reader(&engine, EARLIEST).await.patient()];
        cluster.kill(dead);
        let refused = request.next(1, 1, Duration::ZERO).await;
        assert_matches!(refused, Err(FetchError::Cluster(_)));
        assert_eq!(next(&mut stream[0], Duration::ZERO).await, [""; 0]);
        assert_notified(&mut stream, &cluster.node(alive), async {}).await;
        let (read, ()) = tokio::join!(next(&mut stream[0], LONG), cluster.restart(dead));
        assert_eq!(read, ["late"]);
    });
}

#[test]
fn a_leader_that_is_cut_off_returns_its_records_and_denies_no_later_ones() {
    simulate(6, async {
        let (cluster, Roles { leader, follower, .. }) = start(1).await;
        produce(&cluster.node(leader), "t", vec![to(0, "a")]).await;
        cluster.isolate(leader);
        cluster.leader("t", 0).await;
        assert_eq!(offsets(&produce(&cluster.node(follower), "t", vec![to(0, "b")]).await), [1]);
        let engine = cluster.node(leader);
        let starts =
            [0, 1, 2].map(|offset| StartPosition::Offset(Offset(offset))).into_iter().chain([StartPosition::Latest]);
        let mut reads = join_all(starts.map(|from| fetch(&engine, "t", 0, from))).await;
        assert_eq!(values(&reads.remove(0).expect("its own copy")).len(), 1);
        assert!(reads.iter().all(|read| matches!(read, Err(FetchError::Cluster(_)))), "{reads:?}");
    });
}

#[test]
fn records_come_from_the_own_replica_else_from_the_rack_else_from_the_leader() {
    simulate(7, async {
        let cluster =
            Cluster::start_with(4, |node, options| options.cluster.rack = Some(format!("r{}", node % 2))).await;
        create(&cluster.node(1), "t", 1, &[("replication.factor", json!(2))]).await;
        let leader = cluster.leader("t", 0).await;
        let follower = cluster.replicas(leader, "t", 0).row.replicas[1].0;
        produce(&cluster.node(leader), "t", vec![to(0, "a")]).await;
        pass(Duration::from_secs(1)).await;
        for node in 1..=4 {
            let source = cluster.node(if node % 2 == leader % 2 { leader } else { follower });
            let before = source.stats().read_bytes;
            assert_eq!(stored(&cluster.node(node), 1).await, ["a"]);
            assert!(source.stats().read_bytes > before, "the read at node {node}");
        }
        cluster.block(Calls::all().to(follower).named(PARTITIONS), Effect::Lose);
        for node in 1..=4 {
            assert_eq!(stored(&cluster.node(node), 1).await, ["a"]);
        }
    });
}

#[test]
fn open_and_aborted_transactions_are_hidden_at_every_node() {
    simulate(8, async {
        let (cluster, Roles { outsider, .. }) = start(1).await;
        let engine = cluster.node(outsider);
        for (value, outcome) in
            [("aborted", Some(TransactionOutcome::Abort)), ("kept", Some(TransactionOutcome::Commit)), ("open", None)]
        {
            let transaction = begin(&engine).await;
            let once = Idempotence::Transaction { transaction, sequence: None };
            send(&engine, ProduceRequest { once, ..request(vec![to(0, value)]) }).await;
            if let Some(outcome) = outcome {
                engine.end_transaction(&me(), transaction, outcome).await.expect("ended");
            }
        }
        for node in 1..=4 {
            assert_eq!(stored(&cluster.node(node), 1).await, ["kept"]);
        }
    });
}
