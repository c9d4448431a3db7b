//! Three replicas of a partition: copies, cuts, restarts, compaction and damage.

use levada_log::{BatchBuilder, CrashPlan, NewBatch, SequenceCheck, TransactionEnd};
use levada_model::{ClusterCause, LeaderEpoch, NodeId, Offset, Record, Timestamp};
use levada_partition::Isolation::{ReadCommitted, ReadUncommitted};
use levada_partition::{Acks, AppendResults, NewAppend, PartitionError};
use levada_replication::PartitionImage;
use levada_threads::Simulation;
use serde_json::{Value, json};
use tokio::task::JoinHandle;

use crate::support::{Node, commit, idle, marker, record, row, stored, transactional};

/// Node 1 leads, and node 2 is in sync.
pub(crate) fn replicas(settings: &Value) -> [Node; 3] {
    [1, 2, 3].map(|id| Node::new(id, settings, &row(0, &[1, 2])))
}

pub(crate) fn assign_all(nodes: &[Node; 3], row: &PartitionImage) {
    nodes.iter().for_each(|node| node.assign(row));
}

/// One batch with keys and values.
pub(crate) fn keyed(records: &[(&'static str, Option<&'static str>)]) -> NewAppend {
    let mut builder = BatchBuilder::new(NewBatch::default(), 0);
    for (key, value) in records {
        builder.push(
            Timestamp(1),
            &Record { key: Some((*key).into()), value: value.map(Into::into), ..Record::default() },
        );
    }
    NewAppend::new(vec![builder.finish().expect("nothing to compress")], SequenceCheck::Producer)
}

/// The cause for which an append failed, and whether it may be stored.
pub(crate) async fn failure(append: JoinHandle<AppendResults>) -> (ClusterCause, bool) {
    let results = append.await.expect("no panic");
    let [Err(PartitionError::Cluster(error))] = &results[..] else { panic!("{results:?}") };
    (error.cause, error.possible)
}

/// Compacts until the time of the tombstones is over.
fn compact_fully(node: &Node) {
    for _ in 0..2 {
        node.partition.compact(true, levada_partition::CompactionHold::NONE).expect("it is compacted");
        node.clock.time.advance(10);
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_has_acknowledged_records_on_its_disk_and_knows_their_producers() {
    let _simulation = Simulation::begin(1);
    let [leader, follower, _] = &replicas(&json!({}));
    let appends =
        [transactional(7, 0), marker(7, TransactionEnd::Abort), record(1, 0)].map(|append| leader.append(append));
    follower.catch_up(leader).await;
    assert!(appends.iter().all(JoinHandle::is_finished));
    assert_eq!(follower.read(ReadCommitted).await, [1, 2], "its tail cache knows the aborted transaction");
    let elected = follower.reopen(follower.disk.crash(&CrashPlan::all_lost()), &row(1, &[2, 1]));
    leader.assign(&row(1, &[2, 1]));
    assert_eq!(
        elected.partition.wait_until_settled().await.expect_err("no fetch yet").cause,
        ClusterCause::LeaderSettling
    );
    leader.catch_up(&elected).await;
    assert_eq!(elected.partition.settled_in(), Some(LeaderEpoch(1)));
    assert_eq!(stored(elected.append(record(1, 0))).await, (2, true));
    elected.clock.time.advance(2_000);
    assert_eq!(elected.partition.settled_in(), None, "its follower is silent");
    assert_eq!(failure(elected.append(record(1, 5))).await, (ClusterCause::LeaderSettling, false), "no final error");
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_syncs_the_records_that_it_has_copied_to_its_page_cache() {
    let _simulation = Simulation::begin(1);
    let [leader, follower, _] = &replicas(&json!({"durability": "page-cache"}));
    drop(leader.append(record(1, 0)));
    follower.catch_up(leader).await;
    for (row, kept) in [(row(0, &[1, 2]), Offset(0)), (row(1, &[2, 1]), Offset(1))] {
        follower.assign(&row);
        let restarted = follower.reopen(follower.disk.crash(&CrashPlan::all_lost()), &row);
        assert_eq!(restarted.partition.log_end(), kept, "with the leader {:?}", row.leader);
    }
}

#[tokio::test(start_paused = true)]
async fn a_former_leader_fails_its_waiting_appends_and_cuts_them() {
    let _simulation = Simulation::begin(1);
    for durability in ["fsync", "page-cache"] {
        let nodes @ [old, new, _] = &replicas(&json!({"durability": durability}));
        drop(old.append(transactional(7, 0)));
        new.catch_up(old).await;
        let lost = old.append(commit(7));
        idle().await;
        assign_all(nodes, &row(1, &[2, 1]));
        assert_eq!(failure(lost).await, (ClusterCause::LeaderMoved, true));
        assert_eq!(failure(old.append(record(1, 0))).await, (ClusterCause::LeaderMoved, false));
        let of_old_epoch = NewAppend { leader_epoch: Some(LeaderEpoch(0)), ..record(1, 0) };
        assert_eq!(failure(new.append(of_old_epoch)).await, (ClusterCause::LeaderMoved, false));
        drop(new.append(record(2, 0)));
        assert_eq!(old.catch_up(new).await, 0);
        assert_eq!(old.batches(ReadUncommitted).await, new.batches(ReadUncommitted).await);
        assert_eq!((old.partition.high_watermark(), old.partition.last_stable_offset()), (Offset(2), Offset(0)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_late_or_damaged_reply_changes_nothing() {
    let _simulation = Simulation::begin(1);
    let nodes @ [old, new, _] = &replicas(&json!({}));
    drop(old.append(record(1, 0)));
    idle().await;
    assign_all(nodes, &row(1, &[2, 1]));
    let late_cut = old.ask(new).await.expect("a reply");
    drop(new.append(record(2, 0)));
    old.catch_up(new).await;
    drop(new.append(record(2, 1)));
    assert!(old.receive(late_cut).await);
    let mut damaged = old.ask(new).await.expect("a reply");
    damaged.bytes = [&damaged.bytes[..damaged.bytes.len() - 1], b"x"].concat().into();
    assert!(!old.receive(damaged).await);
    assert_eq!(old.partition.log_end(), Offset(1));
    old.catch_up(new).await;
    assert_eq!(old.read(ReadCommitted).await, [0, 1]);
}

#[tokio::test(start_paused = true)]
async fn after_three_damaged_replies_the_leader_reads_its_files() {
    let _simulation = Simulation::begin(1);
    let [leader, follower, _] = &replicas(&json!({}));
    drop(leader.append(record(1, 0)));
    idle().await;
    // Now each reply shows that the leader has not read a file.
    leader.disk.fail_reads(true);
    for _ in 0..3 {
        let mut damaged = follower.ask(leader).await.expect("a reply from the tail cache");
        damaged.bytes = [&damaged.bytes[..damaged.bytes.len() - 1], b"x"].concat().into();
        assert!(!follower.receive(damaged).await);
    }
    assert!(follower.ask(leader).await.is_none(), "the leader does not trust its tail cache");
    leader.disk.fail_reads(false);
    follower.catch_up(leader).await;
    assert_eq!(follower.read(ReadCommitted).await, [0]);
}

#[tokio::test(start_paused = true)]
async fn below_the_minimum_only_appends_that_need_no_follower_are_stored() {
    let _simulation = Simulation::begin(1);
    let [leader, follower, _] = &replicas(&json!({}));
    let waiting = leader.append(record(1, 0));
    idle().await;
    leader.assign(&row(0, &[1]));
    assert_eq!(failure(waiting).await, (ClusterCause::NotEnoughReplicas, true));
    assert_eq!(failure(leader.append(record(1, 1))).await, (ClusterCause::NotEnoughReplicas, false));
    assert_eq!(stored(leader.append(NewAppend { acks: Acks::Leader, ..record(1, 1) })).await, (1, false));
    follower.catch_up(leader).await;
    assert!(leader.partition.wait_until_committed().await.is_err());
    assert_eq!(leader.partition.high_watermark(), Offset(0));
    leader.assign(&row(0, &[1, 2]));
    assert_eq!(leader.partition.wait_until_committed().await, Ok(LeaderEpoch(0)));
    assert_eq!(leader.read(ReadCommitted).await, [0, 1]);
}

#[tokio::test(start_paused = true)]
async fn a_follower_below_the_log_start_begins_there_with_the_producers_of_removed_records() {
    let _simulation = Simulation::begin(1);
    let nodes @ [leader, follower, late] = &replicas(&json!({}));
    drop([record(1, 0), keyed(&[("a", Some("1")), ("b", Some("2"))])].map(|append| leader.append(append)));
    follower.catch_up(leader).await;
    leader.partition.truncate_front(Offset(2)).expect("the start is within a batch");
    assert_eq!((follower.catch_up(leader).await, late.catch_up(leader).await), (0, 1));
    assert!(nodes.iter().all(|node| node.partition.log_start() == Offset(2)));
    assert_eq!(late.batches(ReadCommitted).await, leader.batches(ReadCommitted).await);
    assign_all(nodes, &row(0, &[1, 2, 3]));
    assign_all(nodes, &row(1, &[3, 2]));
    assert_eq!(stored(late.append(record(1, 0))).await, (0, true));
}

#[tokio::test(start_paused = true)]
async fn only_the_leader_decides_retention() {
    let _simulation = Simulation::begin(1);
    let [leader, follower, _] = &replicas(&json!({"retention.ms": 1_000, "segment.ms": 1_000}));
    drop(leader.append(record(1, 0)));
    follower.catch_up(leader).await;
    let removed = [leader, follower]
        .map(|node| node.partition.maintain(Timestamp(9_000).into(), Offset(u64::MAX)).expect("it works").segments);
    assert_eq!(removed, [1, 0]);
    follower.catch_up(leader).await;
    assert_eq!(follower.partition.log_start(), Offset(1));
}

#[tokio::test(start_paused = true)]
async fn a_tombstone_stays_for_a_fetching_replica_and_one_that_missed_it_copies_again() {
    let _simulation = Simulation::begin(1);
    let settings = json!({"cleanup.policy": "compact", "delete.retention.ms": 1});
    let nodes @ [leader, follower, late] = &replicas(&settings);
    drop(leader.append(keyed(&[("a", Some("deleted"))])));
    late.catch_up(leader).await;
    drop([keyed(&[("a", None)]), keyed(&[("b", Some("kept"))])].map(|append| leader.append(append)));
    follower.catch_up(leader).await;
    compact_fully(leader);
    assert_eq!(leader.read(ReadCommitted).await, [1, 2], "node 3 has fetched in this epoch");
    assign_all(nodes, &row(1, &[1, 2]));
    compact_fully(leader);
    assert_eq!(leader.read(ReadCommitted).await, [2]);
    // A copy of the compacted log lacks the tombstone too, and must know that after a restart.
    let copy = Node::new(2, &settings, &row(1, &[1, 2]));
    copy.catch_up(leader).await;
    let copy = copy.reopen(copy.disk.crash(&CrashPlan::all_lost()), &row(2, &[2, 3]));
    late.assign(&row(2, &[2, 3]));
    assert_eq!(late.catch_up(&copy).await, 1);
    assert_eq!(late.read(ReadCommitted).await, [2]);
}

#[tokio::test(start_paused = true)]
async fn committed_records_are_cut_only_after_an_unclean_election() {
    let _simulation = Simulation::begin(1);
    for policy in ["delete", "compact"] {
        let nodes @ [old, follower, new] = &replicas(&json!({"cleanup.policy": policy}));
        drop(old.append(keyed(&[("a", Some("1"))])));
        new.catch_up(old).await;
        drop(old.append(keyed(&[("a", Some("2"))])));
        follower.catch_up(old).await;
        assign_all(nodes, &row(0, &[1, 2, 3]));
        assign_all(nodes, &row(1, &[3]));
        // Without a record of its own, the new leader would hand over.
        stored(new.append(NewAppend { acks: Acks::Leader, ..keyed(&[("b", Some("3"))]) })).await;
        assert!(!old.receive(old.ask(new).await.expect("a reply")).await);
        assert!(old.partition.resign_if_damaged() && old.partition.log_end() == Offset(2));
        assign_all(nodes, &PartitionImage { unclean: Some(LeaderEpoch(2)), ..row(2, &[3, 2]) });
        assert!(follower.receive(follower.ask(new).await.expect("a reply")).await);
        assert_eq!(follower.partition.high_watermark(), Offset(u64::from(policy == "delete")));
        follower.catch_up(new).await;
        assert_eq!(follower.read(ReadCommitted).await, [0, 1]);
        assert_eq!(follower.batches(ReadCommitted).await, new.batches(ReadCommitted).await);
    }
}

#[tokio::test(start_paused = true)]
async fn a_damaged_replica_resigns_unless_it_is_the_last_and_then_followers_copy_the_gap() {
    let _simulation = Simulation::begin(1);
    let [leader, follower, late] = &replicas(&json!({}));
    drop([0, 1, 2].map(|sequence| leader.append(record(1, sequence))));
    follower.catch_up(leader).await;
    let disk = leader.disk.restart();
    let segment = disk.paths().into_iter().find(|path| path.ends_with(".log")).expect("a segment");
    disk.corrupt(segment, leader.partition.size_bytes() / 2, 0x10);
    let damaged = leader.reopen(disk, &row(0, &[1, 2]));
    assert!(damaged.partition.resign_if_damaged() && damaged.partition.leads_in().is_none());
    assert!(!damaged.partition.has_resigned(NodeId(1), &row(1, &[2, 1])));
    assert!(damaged.partition.has_resigned(NodeId(1), &row(1, &[2])));
    damaged.assign(&row(0, &[1]));
    late.catch_up(&damaged).await;
    let copied = late.partition.reader().read(Offset(0), usize::MAX, Offset(3)).expect("it is read");
    assert_eq!((copied.batches.len(), copied.gaps[0].from, copied.gaps[0].to), (2, Offset(1), Offset(2)));
    assert!(!late.partition.resign_if_damaged(), "a marked gap is no damage");
}
