//! Replicas of a partition with a tier. The tests say what the store has.

use levada_log::{CrashPlan, TransactionEnd};
use levada_model::{LeaderEpoch, Offset, Timestamp};
use levada_partition::Isolation::{ReadCommitted, ReadUncommitted};
use levada_partition::{Acks, NewAppend, UploadRange};
use levada_replication::{PartitionImage, StoredRange, TierFacts};
use levada_threads::Simulation;
use serde_json::{Value, json};

use crate::replicas::{assign_all, failure, keyed, replicas};
use crate::support::{Node, idle, marker, record, row, stored, transactional};

const KEEPS_NOTHING: Offset = Offset(u64::MAX);

fn settings() -> Value {
    json!({"remote.storage.enable": true, "local.retention.ms": 1_000, "retention.ms": 2_000})
}

/// The store has these offsets, which end in epoch 0. Facts with a higher start or end are newer.
fn facts(leader_epoch: i32, start: u64, end: u64) -> TierFacts {
    let stored = Some(StoredRange { start: Offset(start), end: Offset(end), last_epoch: Some(LeaderEpoch(0)) });
    let version = 1 + start + end;
    let leader_epoch = LeaderEpoch(leader_epoch);
    TierFacts { version, leader_epoch, is_tiered: true, stored, is_taken_over: false }
}

fn publish(nodes: &[Node], facts: TierFacts) {
    nodes.iter().for_each(|node| node.partition.set_tier(facts));
}

/// Runs the maintenance when all records are old. Returns the log start and the local start.
fn maintain(node: &Node) -> (u64, u64) {
    node.partition.maintain(Timestamp(9_000).into(), KEEPS_NOTHING).expect("the disk works");
    node.partition.retain_locally(Timestamp(9_000).into(), KEEPS_NOTHING).expect("the disk works");
    starts(node)
}

fn starts(node: &Node) -> (u64, u64) {
    (node.partition.log_start().0, node.partition.local_start().0)
}

/// Commits records of producer 1 in a segment of their own.
async fn commit_segment(leader: &Node, follower: &Node, sequences: std::ops::Range<i32>) {
    sequences.for_each(|sequence| drop(leader.append(record(1, sequence))));
    follower.catch_up(leader).await;
    maintain(leader);
}

#[tokio::test(start_paused = true)]
async fn local_retention_removes_only_what_the_store_has_and_a_follower_only_what_its_own_image_has() {
    let _simulation = Simulation::begin(1);
    let nodes @ [leader, follower, _] = &replicas(&settings());
    publish(nodes, TierFacts { is_tiered: true, ..TierFacts::default() });
    commit_segment(leader, follower, 0..2).await;
    commit_segment(leader, follower, 2..4).await;
    assert_eq!((starts(leader), leader.partition.wanted_end()), ((0, 0), Offset(4)));
    assert_eq!(leader.partition.truncate_front(Offset(3)).expect("the disk works"), Offset(0), "it needs a command");
    leader.partition.set_tier(TierFacts { is_taken_over: true, ..facts(0, 0, 2) });
    assert_eq!((maintain(leader), leader.partition.wanted_end()), ((0, 0), Offset(0)));
    leader.partition.set_tier(facts(0, 0, 3));
    assert_eq!(maintain(leader), (0, 2));
    follower.catch_up(leader).await;
    assert_eq!(starts(follower), (0, 0));
    follower.partition.set_tier(facts(0, 0, 4));
    assert_eq!(maintain(follower), (0, 0), "only the leader decides");
    follower.catch_up(leader).await;
    assert_eq!(starts(follower), (0, 2));
    leader.partition.set_tier(facts(0, 0, 1));
    assert_eq!(leader.partition.tier(), facts(0, 0, 3), "older facts are ignored");
    leader.partition.set_tier(facts(1, 3, 4));
    assert_eq!(maintain(leader), (2, 2), "the row of a later leader removes nothing");
}

#[tokio::test(start_paused = true)]
async fn retention_keeps_what_a_table_lacks() {
    let _simulation = Simulation::begin(1);
    let [leader, follower, _] = &replicas(&json!({"retention.ms": 1_000, "segment.ms": 1_000}));
    drop([0, 1].map(|sequence| leader.append(record(1, sequence))));
    follower.catch_up(leader).await;
    for (kept_from, start) in [(1, 0), (2, 2)] {
        leader.partition.maintain(Timestamp(9_000).into(), Offset(kept_from)).expect("the disk works");
        assert_eq!(leader.partition.log_start(), Offset(start));
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_settled_leader_of_the_epoch_uploads_what_is_stable_and_synced() {
    let _simulation = Simulation::begin(1);
    let [leader, follower, _] = &replicas(&json!({"remote.storage.enable": true, "durability": "page-cache"}));
    drop([record(1, 0), record(1, 1), transactional(7, 0)].map(|append| leader.append(append)));
    follower.catch_up(leader).await;
    let range = UploadRange { log_start: Offset(0), local_start: Offset(0), to: Offset(2) };
    for (node, facts, expected) in [
        (leader, facts(0, 0, 1), Some(range)),
        (leader, facts(0, 0, 0), None),
        (leader, facts(1, 0, 1), None),
        (follower, facts(0, 0, 1), None),
    ] {
        assert_eq!(node.partition.begin_upload(facts).expect("the disk works"), expected, "{facts:?}");
    }
    let restarted = leader.reopen(leader.disk.crash(&CrashPlan::all_lost()), &row(2, &[2, 1]));
    assert_eq!(restarted.partition.log_end(), Offset(3));
}

#[tokio::test(start_paused = true)]
async fn a_new_replica_begins_where_the_store_ends_and_as_the_leader_shortens_the_others() {
    let _simulation = Simulation::begin(1);
    let nodes @ [leader, follower, late] = &replicas(&settings());
    let appends =
        [record(1, 0), transactional(7, 0), transactional(7, 1), marker(7, TransactionEnd::Abort), record(2, 0)];
    drop(appends.map(|append| leader.append(append)));
    follower.catch_up(leader).await;
    publish(nodes, facts(0, 0, 2));
    assert_eq!((late.catch_up(leader).await, starts(late)), (1, (0, 2)));
    let chunk = late.partition.read(Offset(2), usize::MAX, Offset(5), ReadCommitted).await.expect("the disk works");
    assert!(chunk.aborted[0].holds(chunk.batches[0].header()), "the transaction began before the local start");
    assign_all(nodes, &row(0, &[1, 2, 3]));
    assign_all(nodes, &row(1, &[3, 2]));
    assert_eq!((follower.catch_up(late).await, starts(follower)), (0, (0, 2)));
    assert_eq!(stored(late.append(record(1, 0))).await, (0, true));
}

#[tokio::test(start_paused = true)]
async fn a_new_replica_copies_all_without_local_retention_and_whole_batches_with_it() {
    let _simulation = Simulation::begin(1);
    let backup = json!({"remote.storage.enable": true});
    for (settings, facts, expected) in
        [(backup, facts(0, 0, 1), (0, (0, 0))), (settings(), facts(0, 2, 2), (1, (1, 1)))]
    {
        let nodes @ [leader, follower, late] = &replicas(&settings);
        drop([record(1, 0), keyed(&[("a", None), ("b", None)])].map(|append| leader.append(append)));
        follower.catch_up(leader).await;
        publish(nodes, facts);
        assert_eq!((late.catch_up(leader).await, starts(late)), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_removes_what_a_command_has_removed() {
    let _simulation = Simulation::begin(1);
    let nodes @ [leader, follower, _] = &replicas(&settings());
    drop([0, 1, 2].map(|sequence| leader.append(record(1, sequence))));
    follower.catch_up(leader).await;
    publish(nodes, facts(0, 1, 2));
    assign_all(nodes, &row(1, &[2, 1]));
    assert_eq!((starts(follower), follower.partition.log_end()), ((1, 1), Offset(3)));
}

/// Node 3 has led in epoch 1, and stored so many records that no other node has. The store has 2 records of epoch 2.
async fn diverged(own_records: i32) -> [Node; 3] {
    let nodes = replicas(&settings());
    let [leader, follower, stray] = &nodes;
    stray.assign(&row(0, &[3, 1]));
    stray.assign(&row(1, &[3, 1]));
    (0..own_records).for_each(|sequence| drop(stray.append(record(3, sequence))));
    idle().await;
    for node in [leader, follower] {
        node.assign(&row(2, &[1, 2]));
    }
    drop([0, 1].map(|sequence| leader.append(record(1, sequence))));
    follower.catch_up(leader).await;
    let stored = Some(StoredRange { start: Offset(0), end: Offset(2), last_epoch: Some(LeaderEpoch(2)) });
    publish(&nodes, TierFacts { stored, ..facts(2, 0, 2) });
    nodes
}

fn unclean(epoch: i32, leader: u32) -> PartitionImage {
    PartitionImage { unclean: Some(LeaderEpoch(epoch)), ..row(epoch, &[leader]) }
}

#[tokio::test(start_paused = true)]
async fn the_store_wins_over_an_empty_short_or_diverged_log() {
    let _simulation = Simulation::begin(1);
    for own_records in 0..4 {
        let nodes @ [_, follower, stray] = &diverged(own_records).await;
        assign_all(nodes, &unclean(3, 3));
        assert_eq!((starts(stray), stray.partition.log_end()), ((0, 2), Offset(2)), "with {own_records} records");
        let restarted = stray.reopen(stray.disk.crash(&CrashPlan::all_lost()), &row(4, &[2, 3]));
        assert_eq!(restarted.partition.log_end(), Offset(2));
        follower.catch_up(stray).await;
        stray.clock.time.advance(60_000);
        stray.partition.isr_proposal();
        assert_eq!(stored(stray.append(NewAppend { acks: Acks::Leader, ..record(4, 0) })).await, (2, false));
    }
}

#[tokio::test(start_paused = true)]
async fn appends_that_wait_in_a_log_that_is_dropped_are_not_acknowledged() {
    let _simulation = Simulation::begin(1);
    let [stray, ..] = &replicas(&settings());
    let waiting = stray.append(record(1, 0));
    idle().await;
    stray.partition.set_tier(facts(1, 0, 5));
    stray.assign(&PartitionImage { isr: row(2, &[1, 2]).isr, ..unclean(2, 1) });
    assert_eq!(stray.partition.high_watermark(), Offset(5));
    assert!(failure(waiting).await.1);
}

#[tokio::test(start_paused = true)]
async fn a_follower_keeps_no_records_that_it_has_not_compared() {
    let _simulation = Simulation::begin(1);
    for own_records in [2, 3] {
        let [leader, _, stray] = &diverged(own_records).await;
        // A new replica, which knows no epoch below its local start.
        let copy = Node::new(2, &settings(), &row(2, &[1, 2]));
        copy.partition.set_tier(leader.partition.tier());
        copy.catch_up(leader).await;
        for node in [&copy, stray] {
            node.assign(&row(2, &[1, 2]));
            node.assign(&row(3, &[2, 1]));
        }
        assert_eq!((stray.catch_up(&copy).await, starts(stray)), (1, (0, 2)));
        assert_eq!(stray.partition.producer_states(), copy.partition.producer_states());
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_has_dropped_its_log_hands_over_to_a_longer_one() {
    let _simulation = Simulation::begin(1);
    let nodes @ [leader, follower, stray] = &diverged(0).await;
    drop(leader.append(record(1, 2)));
    idle().await;
    // The follower does not learn that it is committed.
    assert!(follower.receive(follower.ask(leader).await.expect("a reply")).await);
    assign_all(nodes, &unclean(3, 3));
    assert!(follower.ask(stray).await.is_none() && leader.ask(stray).await.is_none());
    let (_, proposal) = stray.partition.isr_proposal().expect("it hands over");
    assign_all(nodes, &unclean(4, proposal.members[0].0.0));
    assert_eq!(follower.partition.log_end(), Offset(3));
    assert_eq!(follower.read(ReadUncommitted).await, [0, 1], "what the store has is committed");
}

#[tokio::test(start_paused = true)]
async fn a_pause_keeps_all_passes_from_beginning_but_a_requested_one() {
    let _simulation = Simulation::begin(1);
    let [leader, follower, _] = &replicas(&json!({"cleanup.policy": "compact", "segment.ms": 1_000}));
    drop(["1", "2"].map(|value| leader.append(keyed(&[("a", Some(value))]))));
    follower.catch_up(leader).await;
    maintain(leader);
    let pause = leader.partition.pause_compaction().expect("no pass runs");
    assert!(leader.partition.compact(false, levada_partition::CompactionHold::NONE) == Ok(None) && pause.is_intact());
    drop(pause);
    assert!(leader.partition.compact(false, levada_partition::CompactionHold::NONE).is_ok_and(|pass| pass.is_some()));
    let pause = leader.partition.pause_compaction().expect("no pass runs");
    assert!(leader.partition.compact(true, levada_partition::CompactionHold::NONE).is_ok() && !pause.is_intact());
}
