//! The metrics of each mirror. Only the node that runs a mirror reports it.

use levada_api::{MirrorState, MirrorStatus, MirrorTableState};
use levada_mirrors::MirrorService;
use prometheus_client::registry::Registry;

use super::bounded::{BoundedMetric, Rest};

const LABELS: &[&str; 1] = &["mirror"];

/// The name, the help and the value of a gauge, and how it joins the mirrors without a series.
type MirrorGauge = (&'static str, &'static str, fn(&MirrorStatus) -> Option<u64>, Rest);

const GAUGES: [MirrorGauge; 6] = [
    (
        "mirror_lag_seconds",
        "Time since the mirror was last caught up with its database",
        |status| Some(status.lag_ms? / 1000),
        Rest::Max,
    ),
    (
        "mirror_held_wal_bytes",
        "WAL that the database retains for the mirror's replication slot",
        |status| status.held_wal_bytes,
        Rest::Max,
    ),
    (
        "mirror_waiting",
        "1 while the mirror cannot continue",
        |status| Some((status.state == MirrorState::Waiting).into()),
        Rest::Sum,
    ),
    (
        "mirror_copying",
        "1 while the mirror compares its tables with a snapshot of the database",
        |status| Some((status.state == MirrorState::Copying).into()),
        Rest::Sum,
    ),
    (
        "mirror_copied_rows",
        "Rows read by the mirror's current or most recent copy",
        |status| Some(status.copy.as_ref()?.rows),
        Rest::Sum,
    ),
    (
        "mirror_failed_tables",
        "Mirrored tables that have failed, and so cannot be queried",
        |status| Some(status.tables.iter().filter(|table| table.state == MirrorTableState::Failed).count() as u64),
        Rest::Sum,
    ),
];

pub(super) fn register(registry: &mut Registry, mirrors: &MirrorService) {
    let mut statuses = mirrors.statuses_here();
    // A user has stopped it, so its lag is no fault.
    statuses.retain(|(_, status)| status.state != MirrorState::Paused);
    for (name, help, value, rest) in GAUGES {
        let series = statuses.iter().filter_map(|(mirror, status)| Some((vec![mirror.to_string()], value(status)?)));
        registry.register(name, help, BoundedMetric::gauge(LABELS, rest, series.collect()));
    }
}
