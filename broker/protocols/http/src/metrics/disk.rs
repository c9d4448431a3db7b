//! The metrics of this node's disk. They come from memory, so they are also there while the disk hangs.

use levada_api::DiskState;
use levada_engine::{Engine, SyncStats};
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;

use super::{FilledHistogram, gauge};

pub(super) fn register(registry: &mut Registry, engine: &Engine) {
    let SyncStats { durations, oldest_pending } = engine.sync_stats();
    registry.register(
        "sync_duration_seconds",
        "Duration of fsyncs of files and directories",
        FilledHistogram(durations),
    );
    registry.register(
        "sync_pending_seconds",
        "Age of the oldest fsync in progress, or 0",
        ConstGauge::new(oldest_pending.as_secs_f64()),
    );
    let Some(disk) = engine.disk() else { return };
    for (name, help, value) in [
        ("disk_free_bytes", "Free space on the file system of the data directory", disk.free_bytes),
        ("disk_total_bytes", "Size of the file system of the data directory", disk.total_bytes),
        ("disk_low", "1 while free space is below a disk watermark", (disk.state != DiskState::Ok).into()),
        (
            "disk_critical",
            "1 while producers are rejected for lack of free space",
            (disk.state == DiskState::Critical).into(),
        ),
    ] {
        registry.register(name, help, gauge(value));
    }
}
