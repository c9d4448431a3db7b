//! Numbers for the metrics page.

use levada_model::{TopicId, TopicName};
use levada_partition::SyncStats;
use levada_running_coordinators::GroupStats;
use levada_topic_catalog::Topic;

use super::Engine;
use crate::topics::describe_tier;

/// Numbers since the start, and current sizes. Counters only grow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    pub topics: u64,
    pub partitions: u64,
    /// Bytes of all log segments on this node.
    pub log_bytes: u64,
    /// Bytes in the object store of the partitions that this node leads.
    pub store_bytes: u64,
    /// The approximate number of bytes of these partitions that are not uploaded yet.
    pub store_pending_bytes: u64,
    /// Appends in the queues of partitions.
    pub waiting_appends: u64,
    pub appended_records: u64,
    /// Bytes of batches appended.
    pub appended_bytes: u64,
    /// Groups of appends written (one write call each).
    pub groups_written: u64,
    /// Syncs of segment files.
    pub syncs: u64,
    /// Appends that were recognized as duplicates.
    pub duplicates: u64,
    /// Bytes of batches read, from memory and from files.
    pub read_bytes: u64,
    /// Reads from the tail cache.
    pub tail_cache_hits: u64,
    pub file_reads: u64,
    /// Bytes of batches that were read without a copy, for `sendfile`.
    pub mapped_bytes: u64,
    /// Bytes in the tail cache.
    pub tail_cache_bytes: u64,
    /// Bytes in memory of reads that clients have not received yet.
    pub reads_held_bytes: u64,
    /// Ranges of offsets that are lost to damage.
    pub damaged_ranges: u64,
    /// Partitions that can neither be read nor written, since their logs are not in their directories.
    pub partitions_unavailable: u64,
    /// The difference between the clock and the expected time, or the majority's, while nothing is deleted because of
    /// its age; else 0.
    pub clock_doubted_ms: u64,
    /// The difference between the clock and those of the voters, if it is far from them; else 0.
    pub clock_skew_ms: u64,
    pub segments_removed: u64,
    /// Successful passes of compaction.
    pub compaction_passes: u64,
    /// Bytes of segments that these passes read.
    pub compaction_read_bytes: u64,
    /// Bytes of segments that they wrote.
    pub compaction_written_bytes: u64,
    pub compaction_failures: u64,
    /// Partitions whose last pass failed.
    pub compaction_failing: u64,
    /// Consumer groups and their members, of the coordinators that are loaded.
    pub groups: GroupStats,
    pub group_rebalances: u64,
    /// Records that were copied to dead letters.
    pub dead_letters: u64,
    pub modules: u64,
    /// How often the built-in partitioner replaced a module that failed.
    pub partitioner_fallbacks: u64,
    /// The trials that this node rolled back because a call failed.
    pub module_rollbacks: u64,
    /// Records that validators rejected.
    pub records_rejected: u64,
    /// Transactions that are open or being ended, of the coordinators that are loaded.
    pub transactions_open: u64,
    /// Transactions that began. One without records before a restart counts again.
    pub transactions_begun: u64,
    pub transactions_committed: u64,
    /// Transactions that were aborted, for whatever reason.
    pub transactions_aborted: u64,
    /// Transactions that were aborted because of their timeout.
    pub transactions_timed_out: u64,
}

/// A topic on this node. Its counts begin at the start; those of appends fall when a partition is dropped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicStats {
    pub id: TopicId,
    pub name: TopicName,
    /// Records that this node stored as a leader.
    pub records_in: u64,
    /// Bytes of batches that this node stored as a leader.
    pub bytes_in: u64,
    /// Records that were read, before any filter.
    pub records_out: u64,
    /// Bytes of their batches.
    pub bytes_out: u64,
    /// Bytes of the segments of its replicas.
    pub log_bytes: u64,
}

impl TopicStats {
    pub(super) fn of(topic: &Topic) -> Self {
        let state = topic.state();
        let appended = state.partitions().map(|partition| partition.appended());
        let (records_in, bytes_in) = appended.fold((0, 0), |sum, (records, bytes)| (sum.0 + records, sum.1 + bytes));
        Self {
            id: topic.id(),
            name: topic.name().clone(),
            records_in,
            bytes_in,
            records_out: topic.records_read().get(),
            bytes_out: topic.bytes_read().get(),
            log_bytes: state.replicas().map(|replica| replica.size_bytes()).sum(),
        }
    }
}

impl Engine {
    /// The numbers of each topic, also of the broker's own.
    pub fn topic_stats(&self) -> Vec<TopicStats> {
        self.parts.context.catalog.topics().iter().map(|topic| TopicStats::of(topic)).collect()
    }

    /// The syncs of the data directory.
    pub fn sync_stats(&self) -> SyncStats {
        self.parts.context.directory.sync_stats()
    }

    /// Numbers for the metrics page.
    pub fn stats(&self) -> Stats {
        let context = &self.parts.context;
        let logs = context.directory.counters();
        let engine = &context.counters;
        let topics = context.catalog.topics();
        let metadata = context.metadata.image();
        let skew = self.clock_skew_of(context.node());
        let majority_difference_ms = skew.filter(|skew| skew.uses_majority_time).map(|skew| skew.ahead_ms);
        let doubted_ms = context.directory.clock().doubted_difference_ms().or(majority_difference_ms);
        let mut stats = Stats {
            topics: topics.count() as u64,
            appended_records: logs.appended_records.get(),
            appended_bytes: logs.appended_bytes.get(),
            groups_written: logs.groups_written.get(),
            syncs: logs.syncs.get(),
            duplicates: logs.duplicates.get(),
            read_bytes: logs.read_bytes.get(),
            tail_cache_hits: logs.tail_cache_hits.get(),
            file_reads: logs.file_reads.get(),
            mapped_bytes: logs.mapped_bytes.get(),
            tail_cache_bytes: context.directory.tail_cache_bytes() as u64,
            clock_doubted_ms: doubted_ms.map_or(0, i64::unsigned_abs),
            clock_skew_ms: skew.map_or(0, |skew| skew.ahead_ms.unsigned_abs()),
            reads_held_bytes: context.directory.reads().used_bytes() as u64,
            segments_removed: logs.segments_removed.get(),
            compaction_passes: logs.compaction_passes.get(),
            compaction_read_bytes: logs.compaction_read_bytes.get(),
            compaction_written_bytes: logs.compaction_written_bytes.get(),
            compaction_failures: logs.compaction_failures.get(),
            groups: self.parts.groups.stats(),
            group_rebalances: engine.group_rebalances.get(),
            dead_letters: engine.dead_letters.get(),
            modules: metadata.modules.len() as u64,
            partitioner_fallbacks: engine.partitioner_fallbacks.get(),
            module_rollbacks: engine.module_rollbacks.get(),
            records_rejected: engine.records_rejected.get(),
            transactions_open: self.parts.transactions.open_count(),
            transactions_begun: engine.transactions_begun.get(),
            transactions_committed: engine.transactions_committed.get(),
            transactions_aborted: engine.transactions_aborted.get(),
            transactions_timed_out: engine.transactions_timed_out.get(),
            ..Stats::default()
        };
        for topic in topics.iter() {
            for partition in topic.state().partitions() {
                stats.partitions += 1;
                stats.waiting_appends += partition.waiting_appends() as u64;
                if let Some(tier) = describe_tier(partition, &metadata)
                    && partition.is_led_here()
                {
                    stats.store_bytes += tier.bytes;
                    stats.store_pending_bytes += tier.pending_bytes;
                }
                let Some(partition) = partition.replica() else { continue };
                stats.log_bytes += partition.size_bytes();
                stats.damaged_ranges += partition.damage_count() as u64;
                stats.partitions_unavailable += u64::from(!partition.is_available());
                stats.compaction_failing += u64::from(partition.compaction_failure().is_some());
            }
        }
        stats
    }
}
