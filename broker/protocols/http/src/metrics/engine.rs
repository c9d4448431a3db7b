//! The gauges and counters of the engine and its services, which are read for each request of the page.

use std::sync::atomic::AtomicU64;

use levada_api::DiskState;
use levada_engine::{Engine, GroupStats, Health, SyncStats};
use levada_model::Principal;
use levada_threads::{WorkKind, WorkTime, work_times};
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::registry::Registry;

use super::topics::TopicMetrics;
use super::{FilledHistogram, cluster, counter, gauge, store};
use crate::backend::Backend;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct GroupLabels {
    state: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct WorkLabels {
    principal: String,
    kind: &'static str,
}

pub(super) fn registry(
    Backend { engine, processors, queries, backup_service, tables, .. }: &Backend,
    topics: &TopicMetrics,
) -> Registry {
    let stats = engine.stats();
    let replication = engine.replication_stats();
    let streams = processors.stats();
    let modules = engine.module_usage().unwrap_or_default();
    let sql = queries.stats();
    let serving = u64::from(engine.health() == Health::Serving && engine.waiting_for().is_none());
    let mut registry = Registry::with_prefix("levada");
    for (name, help, value) in [
        ("ready", "1 if the node accepts writes", serving),
        ("topics", "Topics", stats.topics),
        ("partitions", "Partitions", stats.partitions),
        ("log_bytes", "Size of all log segments on this node", stats.log_bytes),
        ("tail_cache_bytes", "Size of the recent batches that are cached in memory", stats.tail_cache_bytes),
        (
            "clock_doubted_seconds",
            "Clock error that has suspended time-based retention on this node, or 0",
            stats.clock_doubted_ms / 1_000,
        ),
        (
            "clock_skew_seconds",
            "Clock skew between this node and the voters; 0 while it is within the tolerance",
            stats.clock_skew_ms / 1_000,
        ),
        ("reads_held_bytes", "Memory held by reads that clients have not received yet", stats.reads_held_bytes),
        ("damaged_ranges", "Offset ranges lost because of damaged files", stats.damaged_ranges),
        ("partitions_unavailable", "Partitions with missing files", stats.partitions_unavailable),
        (
            "replicas_catching_up",
            "Replicas on this node that are catching up with their leader",
            replication.catching_up,
        ),
        ("compaction_failing", "Partitions whose last compaction failed", stats.compaction_failing),
        ("group_members", "Members of consumer groups", stats.groups.members),
        ("transactions_open", "Transactions that are open or ending", stats.transactions_open),
        ("modules", "Modules", stats.modules),
        ("module_instances", "Module instances", modules.instances),
        ("module_memory_bytes", "Memory used by module instances", modules.memory_bytes),
        ("module_memory_bytes_max", "Memory limit for module instances", modules.memory_bytes_max),
        ("module_jobs_running", "Module calls that are running", modules.running),
        ("module_jobs_waiting", "Module calls that are waiting to run", modules.waiting),
        ("processors", "Processors", streams.processors),
        ("processors_failed", "Processors that stopped because of an error", streams.processors_failed),
        ("processor_state_bytes", "Memory used by processor state", streams.processor_state_bytes),
        ("processor_state_bytes_max", "Memory limit for processor state", streams.processor_state_bytes_max),
        ("processor_state_file_bytes", "Size of the processors' state files", streams.processor_state_file_bytes),
        ("sql_queries", "Running queries", sql.running),
        ("sql_viewers", "Subscribers of running queries, including each subscriber of a shared query", sql.viewers),
        ("sql_limited_queries", "Running queries that count toward the query limit, such as scans", sql.limited),
        ("sql_idle_queries", "Shared queries that are waiting for a subscriber", sql.idle),
        ("sql_key_indexes", "Key indexes and column indexes", sql.key_indexes),
        ("sql_memory_bytes", "Memory used by queries and key indexes", sql.memory_bytes),
        ("sql_memory_bytes_max", "Memory limit for queries and key indexes", sql.memory_bytes_max),
    ] {
        registry.register(name, help, gauge(value));
    }
    cluster::register(&mut registry, &engine.describe_cluster());
    cluster::register_links(&mut registry, &engine.broken_links());
    register_disk(&mut registry, engine);
    topics.register(&mut registry, engine);
    store::register(&mut registry, &stats, backup_service, tables);
    registry.register("groups", "Consumer groups", groups(&stats.groups));
    registry.register(
        "processor_commit_seconds",
        "Duration of processor commits",
        FilledHistogram(streams.processor_commits),
    );
    for (name, help, value) in [
        ("appended_records", "Records appended", stats.appended_records),
        ("appended_bytes", "Bytes of record batches appended", stats.appended_bytes),
        ("groups_written", "Write calls to the log, each for a group of appends", stats.groups_written),
        ("syncs", "Fsyncs of log segments and of the journal", stats.syncs),
        ("duplicates", "Appends recognised as duplicates", stats.duplicates),
        ("read_bytes", "Bytes of record batches read", stats.read_bytes),
        ("tail_cache_hits", "Log reads served from memory", stats.tail_cache_hits),
        ("file_reads", "Log reads served from files", stats.file_reads),
        ("zero_copy_bytes", "Bytes of record batches read for zero-copy transfer (sendfile)", stats.mapped_bytes),
        ("segments_removed", "Segments that retention removed", stats.segments_removed),
        ("compaction_passes", "Completed compactions", stats.compaction_passes),
        ("compaction_read_bytes", "Segment bytes read by compaction", stats.compaction_read_bytes),
        ("compaction_written_bytes", "Segment bytes written by compaction", stats.compaction_written_bytes),
        ("compaction_failures", "Failed compactions", stats.compaction_failures),
        ("replica_copied_bytes", "Bytes replicated from leaders", replication.copied_bytes),
        ("replica_truncations", "Truncations of replicas that had diverged from their leader", replication.truncations),
        ("replica_restarts", "Replicas that restarted from their leader's log start offset", replication.restarts),
        ("replica_resignations", "Damaged replicas that were replaced with a new copy", replication.resignations),
        ("isr_expands", "Times that a follower joined the in-sync replicas (ISR)", replication.isr_expands),
        ("isr_shrinks", "Times that a follower left the in-sync replicas (ISR)", replication.isr_shrinks),
        (
            "unclean_elections",
            "Unclean leader elections won by a replica on this node, which may be missing committed records",
            replication.unclean_elections,
        ),
        ("group_rebalances", "Rebalances of consumer groups", stats.group_rebalances),
        ("dead_letters", "Records copied to dead-letter topics", stats.dead_letters),
        (
            "partitioner_fallbacks",
            "Requests partitioned by murmur2 because the topic's partitioner module failed",
            stats.partitioner_fallbacks,
        ),
        (
            "module_rollbacks",
            "Module versions that this node rolled back because they failed their trial (canary release)",
            stats.module_rollbacks,
        ),
        ("records_rejected", "Records rejected by validators or schemas", stats.records_rejected),
        ("processor_records_in", "Records read by processors", streams.processor_records_in),
        ("processor_records_out", "Records written by processors", streams.processor_records_out),
        ("processor_records_skipped", "Records skipped by processors", streams.processor_skipped),
        (
            "processor_records_late",
            "Late records, counted once for each window that they missed",
            streams.processor_late,
        ),
        (
            "processor_records_unsorted",
            "Records that arrived too late to be sorted for a stateful module",
            streams.processor_unsorted,
        ),
        ("processor_errors", "Records that failed in processors", streams.processor_errors),
        ("transactions_begun", "Transactions begun", stats.transactions_begun),
        ("transactions_committed", "Transactions committed", stats.transactions_committed),
        ("transactions_aborted", "Transactions aborted for any reason", stats.transactions_aborted),
        ("transactions_timed_out", "Transactions aborted because they timed out", stats.transactions_timed_out),
    ] {
        registry.register(name, help, counter(value));
    }
    registry
}

/// The time of the heavy work of each principal.
pub(super) fn register_work(registry: &mut Registry) {
    let seconds = Family::<WorkLabels, Counter<f64, AtomicU64>>::default();
    // A family without a series would be missing from the page.
    let of_broker = WorkLabels { principal: Principal::broker().to_string(), kind: WorkKind::Small.as_str() };
    seconds.get_or_create(&of_broker).inc_by(0.0);
    for WorkTime { principal, kind, time } in work_times() {
        seconds.get_or_create(&WorkLabels { principal, kind: kind.as_str() }).inc_by(time.as_secs_f64());
    }
    registry.register(
        "work_seconds",
        "Time that heavy work has spent on a core, by principal and kind of work",
        seconds,
    );
}

/// The metrics of this node's disk. They come from memory, so they are also there while the disk hangs.
fn register_disk(registry: &mut Registry, engine: &Engine) {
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

fn groups(stats: &GroupStats) -> Family<GroupLabels, Gauge> {
    let groups = Family::<GroupLabels, Gauge>::default();
    for (state, count) in [
        ("empty", stats.empty),
        ("assigning", stats.assigning),
        ("reconciling", stats.reconciling),
        ("stable", stats.stable),
    ] {
        let labels = GroupLabels { state };
        groups.get_or_create(&labels).set(i64::try_from(count).unwrap_or(i64::MAX));
    }
    groups
}
