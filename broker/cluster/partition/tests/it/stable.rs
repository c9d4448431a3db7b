//! The last stable offset in all short runs of two replicas: a marker at or above the high watermark ends no
//! transaction.
//!
//! The model of `levada_replication` cannot check this, because it needs real logs. They cannot be cloned, so each run
//! begins again.

use levada_log::CrashPlan;
use levada_threads::Simulation;
use serde_json::json;

use crate::support::{Node, commit, idle, row, transactional};

const RUN_STEPS: u32 = 5;
const STEPS: [Step; 4] = [Step::Append, Step::Fetch, Step::Failover, Step::FollowerLosesPower];

#[derive(Clone, Copy, Debug)]
enum Step {
    /// A record at an even offset opens a transaction, and the next one is its marker.
    Append,
    Fetch,
    Failover,
    FollowerLosesPower,
}

/// Returns how often a replica had a marker exactly at its high watermark.
async fn check_run(steps: &[Step]) -> usize {
    let mut epoch = 0;
    let mut isr = [1, 2];
    let mut undecided = 0;
    let [mut leader, mut follower] = isr.map(|id| Node::new(id, &json!({}), &row(epoch, &isr)));
    for step in [Step::Append, Step::Fetch].iter().chain(steps) {
        let end = leader.partition.log_end().0.cast_signed();
        match step {
            Step::Append => drop(leader.append(if end % 2 == 0 { transactional(end, 0) } else { commit(end - 1) })),
            Step::Fetch => assert!(follower.receive(follower.ask(&leader).await.expect("a reply")).await),
            Step::Failover => {
                (leader, follower, epoch, isr) = (follower, leader, epoch + 1, [isr[1], isr[0]]);
                [&leader, &follower].into_iter().for_each(|node| node.assign(&row(epoch, &isr)));
            }
            Step::FollowerLosesPower => {
                follower = follower.reopen(follower.disk.crash(&CrashPlan::all_lost()), &row(epoch, &isr));
            }
        }
        idle().await;
        for replica in [&leader.partition, &follower.partition] {
            let committed = replica.high_watermark().0;
            assert_eq!(replica.last_stable_offset().0, committed / 2 * 2, "{steps:?}");
            undecided += usize::from(committed % 2 == 1 && replica.log_end().0 > committed);
        }
    }
    undecided
}

#[tokio::test(start_paused = true)]
async fn a_transaction_is_stable_exactly_when_its_marker_is_committed() {
    let _simulation = Simulation::begin(1);
    let mut undecided = 0;
    for run in 0..STEPS.len().pow(RUN_STEPS) {
        let steps: Vec<_> = (0..RUN_STEPS).map(|place| STEPS[run / STEPS.len().pow(place) % STEPS.len()]).collect();
        undecided += check_run(&steps).await;
    }
    assert!(undecided > 0, "no run had a marker that was not committed");
}
