//! The limit of a log's unsynced bytes.

use levada_log::CrashPlan;
use levada_partition::{Acks, NewAppend};
use levada_threads::Simulation;
use tokio::time::Instant;

use crate::support::{Node, UNSYNCED_BYTES_MAX, record, row, stored};

#[tokio::test(start_paused = true)]
async fn a_writer_pauses_from_half_of_the_limit_on_and_syncs_at_the_limit() {
    let _simulation = Simulation::begin(1);
    let node = Node::leader("page-cache");
    let started = Instant::now();
    let mut count = 0;
    while node.partition.size_bytes() < UNSYNCED_BYTES_MAX {
        let has_paused = !started.elapsed().is_zero();
        let size_bytes = node.partition.size_bytes();
        assert!(!has_paused || size_bytes > UNSYNCED_BYTES_MAX / 2, "a pause at {size_bytes} bytes");
        assert!(has_paused || size_bytes < UNSYNCED_BYTES_MAX / 4 * 3, "no pause up to {size_bytes} bytes");
        assert!(node.disk.pending().len() > 1 || count == 0, "a sync at {size_bytes} bytes");
        stored(node.append(NewAppend { acks: Acks::Leader, ..record(1, count) })).await;
        count += 1;
    }
    let after = node.reopen(node.disk.crash(&CrashPlan::all_lost()), &row(0, &[1, 2]));
    assert_eq!(after.partition.log_end(), node.partition.log_end());
}
