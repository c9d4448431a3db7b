//! The gauges and counters of the engine and its services, which are read for each request of the page.

use std::fmt;

use levada_engine::{GroupStats, Health};
use prometheus_client::encoding::{EncodeLabelSet, EncodeLabelValue, LabelValueEncoder};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::topics::TopicMetrics;
use super::{FilledHistogram, cluster, counter, disk, gauge, store};
use crate::backend::Backend;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct GroupLabels {
    state: StateLabel,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct StateLabel(&'static str);

impl EncodeLabelValue for StateLabel {
    fn encode(&self, encoder: &mut LabelValueEncoder<'_>) -> fmt::Result {
        self.0.encode(encoder)
    }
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
        ("ready", "1 if writes are accepted", serving),
        ("topics", "Topics", stats.topics),
        ("partitions", "Partitions", stats.partitions),
        ("log_bytes", "Bytes of all log segments", stats.log_bytes),
        ("tail_cache_bytes", "Bytes of recent batches in memory", stats.tail_cache_bytes),
        (
            "clock_doubted_seconds",
            "Difference between the clock and the expected time while retention by age is suspended, else 0",
            stats.clock_doubted_ms / 1_000,
        ),
        (
            "clock_skew_seconds",
            "Difference between the clock and those of the voters while it is far from them, else 0",
            stats.clock_skew_ms / 1_000,
        ),
        ("reads_held_bytes", "Bytes of the log in memory that clients have not read yet", stats.reads_held_bytes),
        ("damaged_ranges", "Ranges of offsets lost to damage", stats.damaged_ranges),
        ("partitions_unavailable", "Partitions with missing files", stats.partitions_unavailable),
        ("replicas_catching_up", "Replicas of this node that copy to get in sync", replication.catching_up),
        ("compaction_failing", "Partitions whose last compaction failed", stats.compaction_failing),
        ("group_members", "Members of consumer groups", stats.groups.members),
        ("transactions_open", "Transactions that are open or ending", stats.transactions_open),
        ("modules", "Modules", stats.modules),
        ("module_instances", "Module instances", modules.instances),
        ("module_memory_bytes", "Memory of module instances", modules.memory_bytes),
        ("module_memory_bytes_max", "Limit of module_memory_bytes", modules.memory_bytes_max),
        ("module_jobs_running", "Running calls of modules", modules.running),
        ("module_jobs_waiting", "Waiting calls of modules", modules.waiting),
        ("processors", "Processors", streams.processors),
        ("processors_failed", "Processors that stopped because of an error", streams.processors_failed),
        ("processor_state_bytes", "Memory of the state of processors", streams.processor_state_bytes),
        ("processor_state_bytes_max", "Limit of processor_state_bytes", streams.processor_state_bytes_max),
        ("processor_state_file_bytes", "Size of the state files of processors", streams.processor_state_file_bytes),
        ("sql_queries", "Running queries", sql.running),
        ("sql_viewers", "Clients that get the rows of running queries. Those of a shared run count each", sql.viewers),
        ("sql_limited_queries", "Runs that count for the limit of queries, such as those that scan", sql.limited),
        ("sql_idle_queries", "Shared runs that wait for a viewer", sql.idle),
        ("sql_key_indexes", "Indexes of the keys of topics, and of columns", sql.key_indexes),
        ("sql_memory_bytes", "Memory of queries and key indexes", sql.memory_bytes),
        ("sql_memory_bytes_max", "Limit of sql_memory_bytes", sql.memory_bytes_max),
    ] {
        registry.register(name, help, gauge(value));
    }
    cluster::register(&mut registry, &engine.describe_cluster());
    disk::register(&mut registry, engine);
    topics.register(&mut registry, engine);
    store::register(&mut registry, &stats, backup_service, tables);
    registry.register("groups", "Consumer groups", groups(&stats.groups));
    registry.register(
        "processor_commit_seconds",
        "Duration of commits of processors",
        FilledHistogram(streams.processor_commits),
    );
    for (name, help, value) in [
        ("appended_records", "Records appended", stats.appended_records),
        ("appended_bytes", "Bytes of batches appended", stats.appended_bytes),
        ("groups_written", "Groups of batches written", stats.groups_written),
        ("syncs", "Syncs of records, in a segment or in the journal", stats.syncs),
        ("duplicates", "Appends recognised as duplicates", stats.duplicates),
        ("read_bytes", "Bytes of batches read", stats.read_bytes),
        ("tail_cache_hits", "Reads from memory", stats.tail_cache_hits),
        ("file_reads", "Reads from files", stats.file_reads),
        ("zero_copy_bytes", "Bytes of batches that were read without a copy, for sendfile", stats.mapped_bytes),
        ("segments_removed", "Segments that retention removed", stats.segments_removed),
        ("compaction_passes", "Completed compactions", stats.compaction_passes),
        ("compaction_read_bytes", "Segment bytes read by compaction", stats.compaction_read_bytes),
        ("compaction_written_bytes", "Segment bytes written by compaction", stats.compaction_written_bytes),
        ("compaction_failures", "Failed compactions", stats.compaction_failures),
        ("replica_copied_bytes", "Bytes copied from leaders", replication.copied_bytes),
        ("replica_truncations", "Logs that were cut where they differed from the leader's", replication.truncations),
        ("replica_restarts", "Replicas that began again at the leader's log start", replication.restarts),
        ("replica_resignations", "Damaged replicas that were copied again", replication.resignations),
        ("isr_expands", "Followers that joined an in-sync set", replication.isr_expands),
        ("isr_shrinks", "Followers that left an in-sync set", replication.isr_shrinks),
        (
            "unclean_elections",
            "Elections of a replica here that may lack committed records",
            replication.unclean_elections,
        ),
        ("group_rebalances", "Rebalances of consumer groups", stats.group_rebalances),
        ("dead_letters", "Records copied to dead letters", stats.dead_letters),
        (
            "partitioner_fallbacks",
            "Requests partitioned by murmur2 because the topic's module failed",
            stats.partitioner_fallbacks,
        ),
        (
            "module_rollbacks",
            "Versions of modules that failed their trial, and that this node rolled back",
            stats.module_rollbacks,
        ),
        ("records_rejected", "Records rejected by validators or schemas", stats.records_rejected),
        ("processor_records_in", "Records read by processors", streams.processor_records_in),
        ("processor_records_out", "Records written by processors", streams.processor_records_out),
        ("processor_records_skipped", "Records skipped by processors", streams.processor_skipped),
        ("processor_records_late", "Records that came too late, once for each window", streams.processor_late),
        ("processor_records_unsorted", "Records that came too late to be sorted", streams.processor_unsorted),
        ("processor_errors", "Records that failed in processors", streams.processor_errors),
        ("transactions_begun", "Transactions begun", stats.transactions_begun),
        ("transactions_committed", "Transactions committed", stats.transactions_committed),
        ("transactions_aborted", "Transactions aborted for any reason", stats.transactions_aborted),
        ("transactions_timed_out", "Transactions aborted because of their time-out", stats.transactions_timed_out),
    ] {
        registry.register(name, help, counter(value));
    }
    registry
}

fn groups(stats: &GroupStats) -> Family<GroupLabels, Gauge> {
    let groups = Family::<GroupLabels, Gauge>::default();
    for (state, count) in [
        ("empty", stats.empty),
        ("assigning", stats.assigning),
        ("reconciling", stats.reconciling),
        ("stable", stats.stable),
    ] {
        let labels = GroupLabels { state: StateLabel(state) };
        groups.get_or_create(&labels).set(i64::try_from(count).unwrap_or(i64::MAX));
    }
    groups
}
