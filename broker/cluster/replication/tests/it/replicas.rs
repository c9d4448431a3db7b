//! What the model leaves out: the leader's times, and logs whose start has moved.

use levada_model::{Incarnation, LeaderEpoch, NodeId, Offset, Tick};
use levada_replication::{
    ClusterTiming, Cut, Divergence, Fetch, FetchVerdict, Follower, FollowerLog, Leader, LeaderLog, LogTrust,
    PartitionImage, RowView, TopicRules,
};

use crate::support::{ids, nodes};

const EPOCH: LeaderEpoch = LeaderEpoch(5);

fn leader() -> Leader {
    let nodes = nodes(3);
    let row = PartitionImage { leader_epoch: EPOCH, ..PartitionImage::new(ids(&[1, 2, 3]), &nodes) };
    Leader::new(
        NodeId(1),
        RowView { row: &row, rules: TopicRules::default(), nodes: &nodes },
        Offset(0),
        Offset(0),
        LogTrust::Checked,
        Tick(0),
    )
}

fn fetch(node: u32, from: u64, last_epoch: Option<LeaderEpoch>) -> Fetch {
    Fetch {
        node: NodeId(node),
        incarnation: Incarnation(1),
        serial: 1,
        epoch: EPOCH,
        from: Offset(from),
        last_epoch,
        high_watermark: Offset(0),
    }
}

#[test]
fn under_steady_load_only_the_follower_that_falls_behind_leaves() {
    let mut leader = leader();
    let timing = ClusterTiming::default();
    for now in (100..=30_000).step_by(100) {
        let log = LeaderLog {
            start: Offset(0),
            end: Offset(now),
            dropped: None,
            epoch_end: Some((EPOCH, Offset(now))),
            ..LeaderLog::default()
        };
        leader.on_fetch(&fetch(2, now - 100, Some(EPOCH)), &log, Tick(now));
        leader.on_fetch(&fetch(3, 1, Some(EPOCH)), &log, Tick(now));
        assert_eq!(leader.wants_change(Tick(now), &timing), now >= timing.replica_lag_ms);
    }
    let (_, proposal) = leader.propose(Tick(30_000), &timing).expect("node 3 is behind");
    assert_eq!(proposal.members, [1, 2].map(|node| (NodeId(node), Incarnation(1))));
    assert_eq!(leader.advance(Offset(30_000)), Offset(1), "it counts until the image shows the change");
    assert_eq!([31_999, 32_000].map(|now| leader.is_settled(Tick(now), &timing)), [true, false]);
}

#[test]
fn a_follower_that_cannot_continue_at_the_log_start_restarts() {
    let old = LeaderEpoch(1);
    for (from, last_epoch, epoch_end, expected) in [
        (9, Some(old), Some(15), FetchVerdict::Restart),
        (10, Some(old), None, FetchVerdict::Batches),
        (10, Some(old), Some(8), FetchVerdict::Restart),
        (11, Some(old), None, FetchVerdict::Diverged(Divergence { epoch: None, end: Offset(10) })),
        (10, None, None, FetchVerdict::Batches),
        (21, None, None, FetchVerdict::Restart),
    ] {
        let epoch_end = epoch_end.map(|end| (old, Offset(end)));
        let log = LeaderLog { start: Offset(10), end: Offset(20), dropped: None, epoch_end, ..LeaderLog::default() };
        assert_eq!(leader().on_fetch(&fetch(2, from, last_epoch), &log, Tick(0)), expected, "{from}, {epoch_end:?}");
    }
}

#[test]
fn a_follower_cuts_committed_records_only_from_before_an_unclean_election() {
    for (end, unclean, is_compacted, expected) in [
        (15, None, true, Cut::To(Offset(15))),
        (12, None, false, Cut::Resign),
        (12, Some(5), false, Cut::Resign),
        (12, Some(6), false, Cut::To(Offset(12))),
        (12, Some(6), true, Cut::All),
        (9, Some(6), false, Cut::All),
    ] {
        let follower =
            Follower::new(&PartitionImage { unclean: unclean.map(LeaderEpoch), ..PartitionImage::default() });
        let start = Offset(10);
        let high_watermark = Offset(15);
        let epoch_end = Some(Offset(20));
        let log = FollowerLog { start, high_watermark, last_epoch: Some(EPOCH), epoch_end, is_compacted };
        assert_eq!(follower.cut(Divergence { epoch: Some(EPOCH), end: Offset(end) }, &log), expected);
    }
}
