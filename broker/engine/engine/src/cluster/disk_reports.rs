//! Each node measures its disk, and reports it to all others. Reports need neither a quorum nor a write, which a disk
//! without space could not do. Not here: what follows from them (`disks`).

use std::sync::Arc;
use std::time::Duration;

use levada_model::NodeId;
use levada_node_context::{Context, DiskReport};
use levada_peers::PeerCall;
use levada_threads::run_blocking;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep_until};

const MEASURE_INTERVAL: Duration = Duration::from_secs(1);
/// A report is repeated after this time. One that stops producers is sent after each measurement, for the nodes that
/// start.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// A node reports its disk.
#[derive(Serialize, Deserialize)]
pub(crate) struct ReportDisk {
    pub(crate) node: NodeId,
    pub(crate) disk: DiskReport,
}

impl PeerCall for ReportDisk {
    const NAME: &'static str = "report-disk";
    type Response = ();
}

/// Measures this node's disk. Blocks.
pub(crate) fn measure_disk(context: &Context) {
    context.disks.note_own(context.directory.storage().space(&context.data_dir).ok());
}

/// Reports and measures, until the future is dropped.
pub(crate) async fn report_disk(context: Arc<Context>) {
    let node = context.node();
    let mut sent = None;
    let mut due = Instant::now();
    loop {
        let begun = Instant::now();
        if let Some(disk) = context.disks.report_of(node)
            && (disk.is_critical() || sent != Some(disk.state) || due <= begun)
        {
            (sent, due) = (Some(disk.state), begun + REPORT_INTERVAL);
            context.ask_others(&ReportDisk { node, disk }, MEASURE_INTERVAL).await;
        }
        sleep_until(begun + MEASURE_INTERVAL).await;
        let shared = context.clone();
        run_blocking(move || measure_disk(&shared)).await;
    }
}
