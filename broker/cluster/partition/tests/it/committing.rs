//! The high watermark is held back by other replicas: readers do not pass it, and results wait for it.

use std::assert_matches;
use std::sync::Arc;

use levada_log::CrashPlan;
use levada_model::Offset;
use levada_partition::{FenceError, Isolation, PartitionError, StopReason};
use levada_replication::PartitionImage;
use levada_threads::Simulation;
use tokio::sync::Notify;

use crate::support::{Node, commit, earlier, idle, record, row, stored, transactional};

const DURABILITIES: [&str; 2] = ["fsync", "page-cache"];

#[tokio::test(start_paused = true)]
async fn results_and_readers_wait_for_the_high_watermark() {
    let _simulation = Simulation::begin(1);
    for durability in DURABILITIES {
        let node = Node::leader(durability);
        let first = node.append(record(1, 0));
        idle().await;
        let again = node.append(record(1, 0));
        let second = node.append(record(1, 1));
        let all = earlier(&node).expect("results wait");
        let reader = Arc::new(Notify::new());
        let _waiter = node.partition.waiters().register(Isolation::ReadUncommitted, Offset(0), &reader);
        idle().await;
        assert!(!first.is_finished() && !again.is_finished() && !second.is_finished() && !all.is_finished());
        assert_eq!(node.partition.high_watermark(), Offset(0));
        assert_eq!(node.read(Isolation::ReadUncommitted).await, [0_u64; 0]);

        node.follower_reaches(1);
        reader.notified().await;
        assert_eq!((stored(first).await, stored(again).await), ((0, false), (0, true)));
        idle().await;
        assert!(!second.is_finished() && !all.is_finished());
        assert_eq!(node.read(Isolation::ReadUncommitted).await, [0]);

        node.follower_reaches(2);
        assert_eq!(stored(second).await, (1, false));
        assert!(all.await.expect("no panic").is_empty());
        assert_eq!(node.partition.high_watermark(), Offset(2));
        assert!(earlier(&node).is_none());
    }
}

#[tokio::test(start_paused = true)]
async fn a_marker_above_the_high_watermark_commits_nothing() {
    let _simulation = Simulation::begin(1);
    for durability in DURABILITIES {
        let node = Node::leader(durability);
        for append in [transactional(1, 0), commit(1)] {
            drop(node.append(append));
            idle().await;
        }
        node.follower_reaches(1);
        assert_eq!(node.read(Isolation::ReadUncommitted).await, [0]);
        assert_eq!(node.partition.last_stable_offset(), Offset(0));
        node.follower_reaches(2);
        assert_eq!(node.read(Isolation::ReadCommitted).await, [0, 1]);
    }
}

#[tokio::test(start_paused = true)]
async fn waiting_results_become_errors_when_the_partition_stops_or_its_owner_panics() {
    let _simulation = Simulation::begin(1);
    let node = Node::leader("fsync");
    let committed = node.append(record(1, 0));
    let waiting = node.append(record(1, 1));
    idle().await;
    node.follower_reaches(1);
    node.partition.stop_appends(StopReason::Retiring);
    idle().await;
    assert!(committed.is_finished() && !waiting.is_finished(), "the partition still ends transactions");
    node.partition.stop_appends(StopReason::Closing);
    assert_matches!(waiting.await.expect("no panic")[..], [Err(PartitionError::Uncommitted(_))]);
    assert_eq!(stored(committed).await, (0, false));

    let node = Node::leader("fsync");
    let waiting = [node.append(record(1, 0)), node.append(record(1, 1))];
    idle().await;
    node.follower_reaches(1);
    node.break_owner();
    let breaks = node.append(record(1, 2));
    let [committed, waiting] = waiting;
    assert_eq!(stored(committed).await, (0, false));
    for results in [waiting, breaks] {
        let results = results.await.expect("no panic of the client");
        assert_matches!(results[..], [Err(PartitionError::Fenced(FenceError { possible: true, .. }))], "{results:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_restart_shows_what_is_safe_and_committed() {
    let _simulation = Simulation::begin(1);
    for durability in DURABILITIES {
        let node = Node::leader(durability);
        for sequence in 0..3 {
            drop(node.append(record(1, sequence)));
        }
        idle().await;
        let held = node.reopen(node.disk.restart(), &row(0, &[1, 2]));
        held.follower_reaches(2);
        assert_eq!(held.read(Isolation::ReadUncommitted).await, [0, 1]);
        let alone = node.reopen(node.disk.restart(), &PartitionImage::default());
        assert_eq!(alone.read(Isolation::ReadCommitted).await, [0, 1, 2]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_power_cut_takes_back_no_record_below_the_high_watermark() {
    let _simulation = Simulation::begin(1);
    for seed in 0..50 {
        let node = Node::leader("fsync");
        let mut appends = Vec::new();
        for sequence in 0..8 {
            appends.push(node.append(record(1, sequence)));
            // Sometimes the power goes before the log thread has run.
            if seed % 3 != 0 || sequence < 6 {
                idle().await;
            }
            node.follower_reaches(u64::try_from(sequence / 2).expect("small"));
        }
        let committed = node.partition.high_watermark().0;
        let left = node.disk.crash(&CrashPlan::seeded(seed, 512));
        let acknowledged = appends.iter().filter(|append| append.is_finished()).count() as u64;
        assert!(0 < acknowledged && acknowledged <= committed, "{acknowledged} of {committed}");
        let alone = node.reopen(left, &PartitionImage::default());
        let found = alone.read(Isolation::ReadUncommitted).await;
        assert_eq!(found, (0..found.len() as u64).collect::<Vec<_>>());
        assert!(found.len() as u64 >= committed, "seed {seed}: {found:?}, and {committed} were committed");
    }
}
