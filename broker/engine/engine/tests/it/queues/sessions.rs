//! The share sessions of Kafka clients, on the same queue as other workers. Not here: their protocol (`levada_kafka`).

use std::assert_matches;

use levada_engine::{
    Acknowledgement, Acquired, ConsumerAction, GroupError, GroupStart, RangeAcknowledgements, ShareFetch, ShareFetched,
    ShareHeartbeat, SharePartitionError, TopicPartition, new_lock_id,
};
use levada_model::{LockId, MemberId, Offset};

use super::*;

pub(crate) fn share_join(topic: &str) -> ShareHeartbeat {
    ShareHeartbeat {
        member_id: MemberId::new("member").expect("an id"),
        action: ConsumerAction::Join,
        client: "test".to_owned(),
        host: String::new(),
        principal: None,
        topics: Some(vec![name(topic)]),
    }
}

/// An exact fetch that does not wait.
pub(crate) fn share_fetch(lock: LockId, partition: TopicPartition, max_records: usize) -> ShareFetch {
    ShareFetch {
        lock,
        acknowledgements: Vec::new(),
        partitions: vec![partition],
        max_records,
        max_bytes: 1 << 20,
        whole_batches: false,
        wait: Duration::ZERO,
        may_map: false,
    }
}

/// Joins, and returns the only partition of `t`.
async fn join(worker: &Worker) -> TopicPartition {
    let joined = worker.engine.share_heartbeat(&me(), &worker.queue, share_join("t")).await.expect("it joins");
    joined.and_then(|reply| reply.partitions?.pop_first()).expect("it has the partition")
}

async fn run(worker: &Worker, request: ShareFetch) -> ShareFetched {
    worker.engine.share_fetch(&me(), &worker.queue, request).await.expect("a fetch")
}

/// The first and last offset and the delivery count of each range.
fn acquired(fetched: &ShareFetched) -> Vec<(u64, u64, u32)> {
    let ranges = fetched.partitions.iter().flat_map(|(_, part)| &part.as_ref().expect("records").acquired);
    ranges.map(|&Acquired { first, last, delivery_count }| (first.0, last.0, delivery_count)).collect()
}

#[test]
fn a_session_shares_records_with_other_workers_and_acknowledges_all_of_a_partition_or_nothing() {
    with_queue(&[("retry.backoff.ms", "0")], async |_, worker| {
        let partition = join(&worker).await;
        let lock = new_lock_id();
        send(&worker, "a b c d e").await;
        send(&worker, "f g").await;
        assert_eq!(acquired(&run(&worker, share_fetch(lock, partition, 2)).await), [(0, 1, 1)]);
        let other = worker.receive(1).await;
        let rest = run(&worker, ShareFetch { whole_batches: true, ..share_fetch(lock, partition, 1) }).await;
        assert_eq!(acquired(&rest), [(3, 4, 1)]);

        for end in [3, u64::MAX / 2] {
            let ranges = vec![(Offset(0)..Offset(end), Acknowledgement::Accept)];
            let acknowledgements = vec![RangeAcknowledgements { partition, ranges }];
            let fetched = run(&worker, ShareFetch { acknowledgements, ..share_fetch(lock, partition, 0) }).await;
            assert_matches!(fetched.acknowledged[..], [Err(SharePartitionError::LockLost)], "{fetched:?}");
        }
        assert_eq!(worker.describe().await.locked, 5);
        worker.accept(&other).await;

        let ranges = vec![
            (Offset(0)..Offset(1), Acknowledgement::Accept),
            (Offset(1)..Offset(2), Acknowledgement::Release { delay_ms: None, jitter_percent: 0 }),
            (Offset(3)..Offset(4), Acknowledgement::Reject { reason: "bad".into() }),
        ];
        let acknowledgements = vec![RangeAcknowledgements { partition, ranges }];
        let request = ShareFetch { acknowledgements, ..share_fetch(lock, partition, 2) };
        assert_eq!(acquired(&run(&worker, request).await), [(1, 1, 2), (5, 5, 1)]);
        wait_for_letters(&worker, 1).await;
        worker.engine.expire_locks(&worker.queue, lock).await;
        expect(&worker, "b:3 e:2 f:2 g").await;
    });
}

#[test]
fn the_first_member_creates_a_queue_at_the_end_and_keeps_it_from_a_reset_and_a_deletion() {
    with_queue(&[], async |cluster, other| {
        let worker = Worker::new(&other.engine, "kafka");
        send(&worker, "old").await;
        let partition = join(&worker).await;
        send(&worker, "new").await;
        let worker = restart(cluster, &worker).await;
        assert_eq!(acquired(&run(&worker, share_fetch(new_lock_id(), partition, 10)).await), [(1, 1, 1)]);
        assert!(worker.try_receive(receiving(1, Duration::ZERO)).await.is_err(), "it has no topic for other workers");

        let reset = worker.engine.reset_queue(&me(), &worker.queue, GroupStart::Earliest).await.map(drop);
        for refused in [reset, worker.engine.delete_queue(&me(), &worker.queue).await] {
            assert_matches!(refused, Err(QueueError::Group(GroupError::Active(1))));
        }
        pass(46 * SECOND).await;
        worker.engine.delete_queue(&me(), &worker.queue).await.expect("the member's session has ended");
    });
}
