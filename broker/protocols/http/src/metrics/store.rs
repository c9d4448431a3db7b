//! The metrics of the object store, of backups and of tables. Only the node with the task of a table reports that
//! table.

use levada_api::{IcebergTable, StoreState};
use levada_backup::BackupService;
use levada_engine::Stats;
use levada_model::Timestamp;
use levada_tables::TableService;
use prometheus_client::registry::Registry;

use super::bounded::{BoundedMetric, Rest};
use super::{counter, gauge};

/// The name, the help and the value of a gauge that each table has.
type TableGauge = (&'static str, &'static str, fn(&IcebergTable) -> u64);

const TABLE_GAUGES: [TableGauge; 5] = [
    ("table_lag", "Offsets not yet written to the Iceberg table", |table| table.lag),
    ("table_rows", "Rows in the Iceberg table", |table| table.rows),
    ("table_bad_rows", "Rows in the Iceberg table whose value does not match the schema", |table| table.bad_rows),
    ("table_skipped", "Offsets missing from the Iceberg table because they were removed or damaged", |table| {
        table.skipped
    }),
    ("table_failing", "1 while an error blocks writes to the Iceberg table", |table| table.error.is_some().into()),
];

pub(super) fn register(registry: &mut Registry, engine: &Stats, backup_service: &BackupService, tables: &TableService) {
    let state = backup_service.store_state();
    let store = backup_service.store_stats();
    let health = backup_service.store_health();
    for (name, help, value) in [
        (
            "store_available",
            "0 while requests to object storage are failing",
            u64::from(state != StoreState::Unavailable),
        ),
        (
            "store_taken_over",
            "1 while another cluster has taken over this cluster's object storage",
            (state == StoreState::TakenOver).into(),
        ),
        (
            "store_bad_objects",
            "Missing or damaged objects that the cluster or its newest backup needs",
            health.bad_count(),
        ),
        (
            "store_failing_uploads",
            "Partitions that this node leads and cannot upload",
            backup_service.failed_uploads_here().len() as u64,
        ),
        (
            "store_sweep_failing",
            "1 while the sweep (garbage collection) is failing, so deleted records remain in object storage",
            health.sweep_error.is_some().into(),
        ),
        (
            "store_checked_timestamp_seconds",
            "Unix time of the last full check of object storage, or 0",
            seconds(health.last_check.map(|check| check.time)),
        ),
        (
            "store_swept_timestamp_seconds",
            "Unix time of the last successful sweep (garbage collection), or 0",
            seconds(health.swept_at),
        ),
        ("store_bytes", "Bytes in object storage for the partitions that this node leads", engine.store_bytes),
        (
            "store_pending_bytes",
            "Bytes not yet uploaded for the partitions that this node leads",
            engine.store_pending_bytes,
        ),
        ("store_cache_bytes", "Memory used to cache reads from object storage", store.cached_bytes),
        (
            "table_memory_bytes",
            "Memory reserved for rows that are waiting for an Iceberg commit",
            tables.table_memory_bytes(),
        ),
    ] {
        registry.register(name, help, gauge(value));
    }
    for (name, help, value) in [
        ("store_uploaded_bytes", "Bytes written to object storage", store.uploaded_bytes),
        ("store_downloaded_bytes", "Bytes read from object storage", store.downloaded_bytes),
        ("store_failures", "Failed requests to object storage", store.failed_calls),
    ] {
        registry.register(name, help, counter(value));
    }
    if let Some(age) = backup_service.backup_age() {
        let help = "Age of the newest backup; absent before the first one";
        registry.register("backup_age_seconds", help, gauge(age.as_secs()));
    }
    let tables = tables.local_tables();
    for (name, help, value) in TABLE_GAUGES {
        let series = tables.iter().map(|(topic, table)| (vec![topic.to_string()], value(table)));
        registry.register(name, help, BoundedMetric::gauge(&["topic"], Rest::Sum, series.collect()));
    }
}

fn seconds(time: Option<Timestamp>) -> u64 {
    time.map_or(0, |time| time.0.max(0).unsigned_abs() / 1000)
}
