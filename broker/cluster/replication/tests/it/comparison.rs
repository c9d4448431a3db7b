//! A leader hands over to a longer log, and a second fault follows.

use levada_model::{Incarnation, LeaderEpoch, NodeId, Offset, Tick};
use levada_replication::{
    ClusterTiming, Departure, EpochStart, Fetch, IsrProposal, Leader, LeaderLog, LogTrust, Nodes, PartitionImage,
    ReplicaChange, RowView, TopicRules,
};

use crate::support::{ids, node_mut, nodes};

/// The epoch of the leader's records.
const WRITTEN_IN: LeaderEpoch = LeaderEpoch(1);
/// The end of the leader's log.
const END: Offset = Offset(10);
const LONGER_END: Offset = Offset(20);

fn view<'a>(row: &'a PartitionImage, nodes: &'a Nodes) -> RowView<'a> {
    RowView { row, rules: TopicRules::default(), nodes }
}

/// Node 1 leads, and no other replica is in sync.
fn row_after_restart() -> PartitionImage {
    PartitionImage { leader_epoch: LeaderEpoch(5), replicas: ids(&[1, 2, 3]), ..PartitionImage::default() }
}

fn lead(view: RowView<'_>, end: Offset, trust: LogTrust) -> Leader {
    Leader::new(view.row.leader.expect("it has a leader"), view, end, Offset(0), trust, Tick(0))
}

fn fetch(leader: &mut Leader, node: u32, from: Offset, high_watermark: Offset) {
    fetch_after(leader, node, WRITTEN_IN, from, high_watermark);
}

fn fetch_after(leader: &mut Leader, node: u32, last_epoch: LeaderEpoch, from: Offset, high_watermark: Offset) {
    let node = NodeId(node);
    let epoch = leader.epoch();
    let last_epoch = Some(last_epoch);
    let fetch = Fetch { node, incarnation: Incarnation(1), serial: 1, epoch, from, last_epoch, high_watermark };
    let log = LeaderLog {
        start: Offset(0),
        end: END,
        dropped: None,
        epoch_end: Some((WRITTEN_IN, END)),
        ..LeaderLog::default()
    };
    leader.on_fetch(&fetch, &log, Tick(0));
}

/// Makes the leader propose a successor when only node 2 has all committed records.
fn propose_successor(view: RowView<'_>) -> (Leader, IsrProposal) {
    let mut leader = lead(view, END, LogTrust::Unchecked);
    fetch(&mut leader, 2, LONGER_END, LONGER_END);
    fetch(&mut leader, 3, END, END);
    let (_, proposal) = leader.propose(Tick(0), &ClusterTiming::default()).expect("it hands over");
    (leader, proposal)
}

#[test]
fn an_unclean_leader_continues_if_its_successor_stops_before_the_election() {
    let mut row = row_after_restart();
    let mut nodes = nodes(3);
    row.unclean = Some(row.leader_epoch);
    let (mut leader, proposal) = propose_successor(view(&row, &nodes));
    let election = proposal.unclean_election(&row).expect("the leader is unclean");
    node_mut(&mut nodes, NodeId(2)).is_live = false;
    assert_eq!(view(&row, &nodes).depart(NodeId(2), Departure::Intact), None);

    let next = view(&row, &nodes).change_replicas(row.version, &election).expect("the proposal ends");
    assert_eq!(next, PartitionImage { version: row.version + 1, ..row });
    leader.update(view(&next, &nodes), Tick(0));
    assert!(!leader.is_comparing());
}

#[test]
fn a_replica_that_is_elected_again_remembers_what_it_lacks() {
    let row = row_after_restart();
    let mut nodes = nodes(3);
    let (leader, proposal) = propose_successor(view(&row, &nodes));
    let row = view(&row, &nodes).alter_isr(row.version, &proposal).expect("node 2 leads");
    let trust = LogTrust::Unchecked.follow(NodeId(1), &row, Some(&leader));
    node_mut(&mut nodes, NodeId(2)).is_live = false;
    let row = view(&row, &nodes).depart(NodeId(2), Departure::Intact).expect("the leader has stopped");
    let trust = trust.follow(NodeId(1), &row, None);
    assert_eq!(row.leader, Some(NodeId(1)));

    let mut leader = lead(view(&row, &nodes), END, trust);
    fetch(&mut leader, 3, END, END);
    assert!(leader.is_comparing() && leader.lacks_committed());
    assert!(!lead(view(&row, &nodes), LONGER_END, trust).lacks_committed(), "it has copied the records");

    let row = view(&row, &nodes).resign(row.version, NodeId(1)).expect("node 2 is eligible");
    assert_eq!(view(&row, &nodes).unclean_candidate(), Some(NodeId(1)));
    let election = ReplicaChange::ElectUnclean(NodeId(1));
    let row = view(&row, &nodes).change_replicas(row.version, &election).expect("node 1 is live");
    assert!(!lead(view(&row, &nodes), END, trust).lacks_committed(), "an operator has given them up");
}

/// The controllers of older versions elect an eligible replica when too few followers can call the leader. Else the two
/// would replace each other for as long as the links are broken.
#[test]
fn after_an_election_for_broken_links_only_committed_records_count() {
    let row = PartitionImage { eligible: ids(&[2]), ..row_after_restart() };
    let nodes = nodes(3);
    let row = view(&row, &nodes).change_replicas(row.version, &ReplicaChange::Elect(NodeId(2))).expect("it is live");
    for (high_watermark, is_old) in [(END, false), (LONGER_END, true)] {
        let mut leader = lead(view(&row, &nodes), END, LogTrust::Unchecked);
        fetch(&mut leader, 1, LONGER_END, high_watermark);
        assert_eq!((leader.is_comparing(), leader.lacks_committed()), (is_old, is_old));
    }
}

#[test]
fn the_start_of_an_epoch_keeps_only_records_beyond_it_from_returning() {
    let nodes = nodes(3);
    let later = LeaderEpoch(2);
    // The start's offset; whether node 2 is eligible, its last epoch and its end; whether it takes over.
    for (offset, is_eligible, last_epoch, from, succeeds) in [
        (END, false, WRITTEN_IN, LONGER_END, false),
        // The leader's log is an old copy that ends too early.
        (Offset(15), false, WRITTEN_IN, LONGER_END, true),
        // It is an old copy with records that were cut later.
        (Offset(8), true, later, Offset(8), true),
    ] {
        let row = PartitionImage {
            eligible: ids(if is_eligible { &[2] } else { &[] }),
            epoch_start: Some(EpochStart { epoch: LeaderEpoch(3), offset }),
            ..row_after_restart()
        };
        let mut leader = lead(view(&row, &nodes), END, LogTrust::Unchecked);
        fetch_after(&mut leader, 2, last_epoch, from, Offset(0));
        fetch(&mut leader, 3, END, Offset(0));
        assert_eq!(leader.is_comparing(), succeeds, "from {offset} on");
    }
}
