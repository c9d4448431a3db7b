//! Queues while nodes fail, lag or lose records. Not here: random faults (`seeds`).

use std::assert_matches;
use std::time::Duration;

use levada_engine::{
    CreateTopic, Election, Engine, GroupStart, QueueError, TransactionError, TransactionOutcome, Watermarks,
};
use levada_harness::queues::*;
use levada_harness::{Calls, Cluster, Effect, create, eventually, me, name, pass, produce, set, simulate, to};
use levada_model::{NodeId, Offset};
use tokio::time::timeout;

use super::availability::create_on;
use super::groups::group_at;
use crate::queues::{LOCK_MS, SECOND, assert_lock_lost, expect, letters, send, send_to, stored, wait_for_letters};

/// A queue of the topic `t` that this node coordinates. Its worker is at node 1.
async fn queue_at(cluster: &Cluster, node: u32, config: &[(&str, &str)]) -> Worker {
    let worker = Worker::create(&cluster.node(1), &group_at(cluster, node).await, "t", config).await;
    cluster.in_sync().await;
    worker
}

async fn create_at(cluster: &Cluster, topic: &str, node: u32) {
    let new = CreateTopic { name: name(topic), partitions: 1, config: set(&[]) };
    cluster.node(1).create_topic_on(&me(), new, vec![vec![NodeId(node)]]).await.expect("a topic");
}

/// The high watermark of a node's own replica of `t`.
fn high_watermark(cluster: &Cluster, node: u32) -> Offset {
    let mut replicas = cluster.node(node).local_replicas().into_iter();
    replicas.find(|(topic, _)| *topic == name("t")).expect("a replica").1.high_watermark()
}

#[test]
fn receipts_locks_order_and_a_waiting_worker_survive_the_death_of_the_coordinator() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        // Neither the coordinator nor the worker's node has the records.
        create_on(&cluster, &[&[3]], &[]).await;
        let worker = queue_at(&cluster, 2, &[("order", "key"), (LOCK_MS, "60000")]).await;
        send(&worker, "a=a1 a=a2 b=b1").await;
        let jobs = expect(&worker, "a1 b1").await;
        let other = worker.at(&cluster.node(3));
        other.accept(&jobs[1..]).await;
        let (next, ()) = tokio::join!(worker.wait_for(10, 50 * SECOND), async {
            pass(SECOND).await;
            cluster.power_cut(2);
            cluster.in_sync().await;
            expect(&other, "").await;
            other.accept(&jobs[..1]).await;
        });
        assert_eq!(summary(&next), "a2");
    });
}

#[test]
fn a_coordinator_that_is_cut_off_delivers_and_confirms_nothing() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        create_on(&cluster, &[&[2, 1, 3]], &[]).await;
        let worker = queue_at(&cluster, 2, &[(LOCK_MS, "120000")]).await;
        send(&worker, "a b").await;
        let jobs = worker.receive(1).await;
        let deposed = worker.at(&cluster.node(2));
        cluster.isolate(2);
        let (received, accepted) =
            tokio::join!(deposed.try_receive(receiving(1, Duration::ZERO)), deposed.acknowledge(accepting(&jobs)));
        assert!(received.is_err() && accepted.is_err(), "{received:?} {accepted:?}");
        cluster.in_sync().await;
        worker.accept(&expect(&worker, "b").await).await;
        cluster.heal();
        cluster.in_sync().await;
        deposed.release(&jobs, Some(0)).await;
        expect(&deposed, "a:2").await;
    });
}

#[test]
fn a_follower_that_lags_makes_no_record_count_as_missing() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        create_on(&cluster, &[&[1, 2, 3]], &[]).await;
        let near = queue_at(&cluster, 1, &[]).await;
        let far = queue_at(&cluster, 3, &[]).await;
        // First the worker's node lags, and then the coordinator's.
        for (worker, words, expected) in [(near.at(&cluster.node(3)), "a b", "a b"), (far, "c", "a b c")] {
            send(&near, words).await;
            let rule = cluster.block(Calls::all().from(3).to(1).named("fetch"), Effect::HoldResponse);
            let (jobs, ()) = tokio::join!(worker.wait_for(10, 5 * SECOND), async {
                pass(SECOND).await;
                assert!(high_watermark(&cluster, 3) < high_watermark(&cluster, 1));
                cluster.lift(rule);
            });
            assert_eq!(summary(&[jobs, worker.receive(10).await].concat()), expected);
            assert_eq!(worker.describe().await.lost, 0);
        }
    });
}

#[test]
fn records_whose_only_replica_is_down_stay_in_the_queue_and_their_deliveries_do_not_count() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        create_on(&cluster, &[&[3], &[1]], &[]).await;
        let worker = queue_at(&cluster, 2, &[(LOCK_MS, "600000")]).await;
        produce(&worker.engine, "t", ["a", "b"].map(|text| to(0, text)).into()).await;
        worker.accept(&worker.receive(1).await).await;
        cluster.kill(3);
        cluster.in_sync().await;
        produce(&worker.engine, "t", vec![to(1, "other")]).await;
        eventually("the other partition continues", async || {
            worker.try_receive(receiving(10, SECOND)).await.is_ok_and(|jobs| summary(&jobs) == "other")
        })
        .await;
        assert!(worker.try_receive(receiving(10, SECOND)).await.unwrap_or_default().is_empty());
        cluster.restart(3).await;
        cluster.in_sync().await;
        assert_eq!(summary(&worker.wait_for(10, 10 * SECOND).await), "b");
    });
}

#[test]
fn dead_records_wait_for_a_full_disk_and_their_letters_are_stored_once_despite_a_failover() {
    simulate(1, async {
        let watermarks = Watermarks { warn_free_bytes: Some(20 << 20), min_free_bytes: Some(10 << 20) };
        let cluster = Cluster::start_with(3, move |_, options| options.watermarks = watermarks).await;
        create_on(&cluster, &[&[1]], &[]).await;
        create_at(&cluster, "t.dead-letter", 3).await;
        let worker = queue_at(&cluster, 2, &[]).await;
        send(&worker, "dead next").await;
        cluster.disk(3).set_free_bytes(9 << 20);
        pass(2 * SECOND).await;
        worker.reject(&worker.receive(1).await).await;
        assert_eq!(worker.finish_all().await, ["next"]);
        pass(2 * SECOND).await;
        let queue = worker.describe().await;
        assert!(queue.lag == 1 && queue.waiting.as_ref().is_some_and(|why| why.contains("disk")), "{queue:?}");

        // The letter is stored, and its coordinator dies before it learns that.
        cluster.block(Calls::all().from(2).to(3).named("partitions"), Effect::LoseResponse);
        cluster.disk(3).heal();
        eventually("the letter is stored", async || !stored(&cluster.node(3), "t.dead-letter").await.is_empty()).await;
        assert_eq!(worker.describe().await.dead_letters, 0);
        cluster.kill(2);
        cluster.in_sync().await;
        wait_for_letters(&worker, 1).await;
        assert_eq!(letters(&worker.engine, "t.dead-letter").await.len(), 1);
    });
}

#[test]
fn the_records_of_an_open_transaction_neither_change_nor_expire_and_return_after_its_abort() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        create_on(&cluster, &[&[1]], &[]).await;
        create_at(&cluster, "out", 2).await;
        let worker = queue_at(&cluster, 1, &[(LOCK_MS, "1000")]).await;
        send(&worker, "a").await;
        let jobs = expect(&worker, "a").await;
        // The accept is stored, and then the node of the request dies without the response for its output.
        cluster.block(Calls::all().from(3).to(2).named("partitions"), Effect::LoseResponse);
        assert!(timeout(SECOND / 2, worker.at(&cluster.node(3)).copy(&jobs, "out", None)).await.is_err());
        let open = worker.engine.transactions(&me(), None, 1).await.expect("a list").transactions.remove(0);
        assert_eq!(open.participants.groups.len(), 1);
        cluster.kill(3);
        cluster.power_cut(1);
        cluster.restart(1).await;
        cluster.in_sync().await;

        let worker = worker.at(&cluster.node(2));
        assert_eq!(worker.wait_for(1, 3 * SECOND).await, []);
        for request in [accepting(&jobs), rejecting(&jobs), releasing(&jobs, None)] {
            assert_lock_lost(worker.acknowledge(request).await);
        }
        let second = worker.copy(&jobs, "out", None).await;
        assert_matches!(second, Err(TransactionError::Queue(QueueError::LockLost { .. })));
        let reset = worker.engine.reset_queue(&me(), &worker.queue, GroupStart::Latest).await.map(drop);
        for refused in [reset, worker.engine.delete_queue(&me(), &worker.queue).await] {
            assert_matches!(refused, Err(QueueError::Conflict(_)));
        }

        worker.engine.end_transaction(&me(), open.transaction, TransactionOutcome::Abort).await.expect("it ends");
        let jobs = worker.wait_for(1, 2 * SECOND).await;
        assert_eq!(summary(&jobs), "a:2");
        worker.copy(&jobs, "out", None).await.expect("it is committed");
        assert_eq!(stored(&worker.engine, "out").await, ["a"]);
    });
}

#[test]
fn after_an_unclean_election_a_queue_drops_the_lost_records_and_skips_no_new_one() {
    for new in ["x", "x y z w"] {
        simulate(1, async {
            let cluster = Cluster::start(3).await;
            create_on(&cluster, &[&[3, 2]], &[("min.insync.replicas", 1.into())]).await;
            let worker = queue_at(&cluster, 1, &[(LOCK_MS, "600000")]).await;
            send(&worker, "kept").await;
            cluster.stop(2).await;
            send(&worker, "accepted locked").await;
            let old = expect(&worker, "kept accepted locked").await;
            worker.accept(&old[1..2]).await;
            cluster.block(Calls::all().from(2).to(3).named("fetch"), Effect::Lose);
            cluster.restart(2).await;
            cluster.kill(3);
            cluster.in_sync().await;
            worker.engine.elect_leaders(&me(), Election::Unclean, None).await.expect("an election");
            cluster.in_sync().await;

            send(&worker, new).await;
            let jobs = worker.wait_for(10, 5 * SECOND).await;
            assert_eq!(summary(&jobs), new);
            assert_lock_lost(worker.acknowledge(accepting(&old[1..])).await);
            worker.accept(&jobs).await;
            assert_eq!(worker.describe().await.lag, 1);
        });
    }
}

#[test]
fn after_the_recovery_from_a_lost_quorum_a_queue_continues_with_the_records_that_are_left() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        create_on(&cluster, &[&[1]], &[]).await;
        create(&cluster.node(1), "whole", 1, &[]).await;
        let partial = queue_at(&cluster, 1, &[]).await;
        let whole = Worker::create(&cluster.node(1), "whole", "whole", &[(LOCK_MS, "600000")]).await;
        send_to(&whole.engine, "whole", "accepted locked new").await;
        let jobs = whole.receive(2).await;
        whole.accept(&jobs[..1]).await;
        send(&partial, "a b").await;
        partial.accept(&expect(&partial, "a b").await[1..]).await;
        cluster.in_sync().await;
        (1..=3).for_each(|node| cluster.kill(node));
        Engine::recover(&cluster.disk(2), "data".as_ref()).expect("recovered");
        cluster.restart(2).await;

        let whole = whole.at(&cluster.node(2));
        let partial = partial.at(&cluster.node(2));
        expect(&whole, "new").await;
        whole.accept(&jobs[1..]).await;
        send(&partial, "x y z").await;
        assert_eq!(partial.finish_all().await, ["x", "y", "z"]);
    });
}
