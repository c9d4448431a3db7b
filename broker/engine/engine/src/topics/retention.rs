//! Retention of topics with a tier. The leader raises the log start by a command, and only then removes segments.
//!
//! It needs a quorum and no store: without the manifest it judges the local segments alone. Not here: local retention
//! and the manifest without the removed objects (`tier`).

use std::sync::Arc;
use std::time::Duration;

use levada_log::RetentionLimits;
use levada_metadata::{Command, Image, TierChange, TierEntry, TierRow};
use levada_model::{LeaderEpoch, Offset, Timestamp};
use levada_node_context::Context;
use levada_object_store::Entry;
use levada_partition::Partition;
use levada_threads::{boxed, join_all, run_blocking};
use tokio::time::{Instant, timeout_at};

use super::TopicChanges;

/// How long one maintenance waits for manifests. Those that arrive later are in the cache for the next one.
const MANIFESTS_WAIT: Duration = Duration::from_secs(5);
/// The maximum number of partitions that are judged at the same time.
const PARTITIONS_AT_ONCE: usize = 16;
/// The maximum number of entries of one command.
const COMMAND_ENTRIES_MAX: usize = 1_000;

/// A partition that this node leads, as one image has it.
struct TieredLog {
    replica: Arc<Partition>,
    epoch: LeaderEpoch,
    row: Arc<TierRow>,
    limits: RetentionLimits,
    log_start: Offset,
    /// The records from here on stay: they are not stable, or in the active segment, or a table or queue needs them.
    kept_from: Offset,
}

/// Raises the log starts of the partitions that this node leads, and removes their segments below.
#[boxed]
pub(crate) async fn apply_retention(topics: &Arc<TopicChanges>) {
    let context = topics.context();
    let image = context.metadata.image();
    let now = context.directory.deletion_range().earliest;
    let logs = tiered_logs(topics, &image);
    let deadline = Instant::now() + MANIFESTS_WAIT;
    let mut raised = Vec::new();
    for some in logs.chunks(PARTITIONS_AT_ONCE) {
        let starts = join_all(some.iter().map(|log| log.next_start(context, &image, now, deadline))).await;
        raised.extend(some.iter().zip(starts).filter(|(log, start)| *start > log.log_start));
    }
    for some in raised.chunks(COMMAND_ENTRIES_MAX) {
        if let Err(error) = topics.remove(|| raise_starts(topics, some)).await {
            return tracing::warn!(%error, "the retention of topics with a tier is postponed");
        }
    }
}

fn tiered_logs(topics: &TopicChanges, image: &Image) -> Vec<TieredLog> {
    let context = topics.context();
    let mut logs = Vec::new();
    for topic in context.catalog.topics().iter().filter(|topic| image.stored.contains_key(&topic.id())) {
        let state = topic.state();
        let limits = RetentionLimits { bytes: state.config.retention_bytes, ms: state.config.retention_ms };
        // With older settings than the row's, the command would not be refused.
        let is_current = image.topics.get(topic.name()).is_some_and(|stored| stored.version == state.image.version);
        if !is_current || state.config.cleanup.compact || limits == RetentionLimits::default() {
            continue;
        }
        for replica in state.replicas() {
            let (id, index) = replica.key();
            let (Some(epoch), Some(row)) = (replica.leads_in(), image.tier(id, index).cloned()) else { continue };
            let log_start = row.start.unwrap_or_else(|| replica.local_start());
            let kept_from =
                replica.last_stable_offset().min(replica.active_base()).min(topics.kept_from(image, id, index));
            if kept_from > log_start {
                logs.push(TieredLog { replica, epoch, row, limits, log_start, kept_from });
            }
        }
    }
    logs
}

async fn raise_starts(topics: &Arc<TopicChanges>, raised: &[(&TieredLog, Offset)]) -> Result<(), String> {
    let change = topics.begin_removal().await.map_err(|error| error.to_string())?;
    let context = topics.context().clone();
    let entries = raised.iter().map(|(log, start)| {
        let (topic, partition) = log.replica.key();
        let change = TierChange::RaiseStart { start: *start };
        TierEntry { topic, partition, leader_epoch: log.epoch, version: log.row.version, change }
    });
    context.metadata.propose(Command::ChangeTiers(entries.collect())).await.map_err(|error| error.to_string())?;
    let replicas: Vec<_> = raised.iter().map(|(log, _)| log.replica.clone()).collect();
    let removed = run_blocking(move || {
        let _change = change;
        let image = context.metadata.image();
        for replica in replicas {
            if let Some((_, topic)) = image.topics.by_id(replica.key().0) {
                replica.set_tier(image.tier_facts(topic, replica.index()));
            }
            // An entry that was refused has changed no facts, and so removes nothing.
            if let Err(error) = replica.retain(context.directory.deletion_range(), Offset(0))
                && !error.is_out_of_files()
            {
                context.directory.fence(&error);
            }
        }
    });
    removed.await;
    Ok(())
}

impl TieredLog {
    /// The log start that the limits allow. It may be below the present one.
    async fn next_start(&self, context: &Context, image: &Image, now: Timestamp, deadline: Instant) -> Offset {
        let local_start = self.replica.local_start();
        let mut start = self.log_start;
        if start < local_start {
            match self.first_kept_object(context, image, now, deadline).await {
                Some(base) if base < local_start => return base,
                // The objects below the local start are older than any segment, so they go with the first one.
                found => start = start.max(found.unwrap_or_default()),
            }
        }
        let replica = self.replica.clone();
        let limits = self.limits;
        let kept_from = self.kept_from;
        let judged =
            run_blocking(move || replica.reader().expiry_start(limits, now, start.max(local_start), kept_from));
        let judged = judged.await.inspect_err(|error| tracing::warn!(%error, "retention cannot judge a segment"));
        start.max(judged.ok().flatten().unwrap_or_default())
    }

    /// Where the oldest object begins that stays, or the end of the objects. None if the manifest cannot be read now.
    async fn first_kept_object(
        &self,
        context: &Context,
        image: &Image,
        now: Timestamp,
        deadline: Instant,
    ) -> Option<Offset> {
        let root = &context.store.as_ref()?.root;
        let (topic, index) = self.replica.key();
        let end = self.row.end;
        // Else each maintenance would add a call for each partition to those that hang.
        if Instant::now() >= deadline && root.failure().is_some() {
            return None;
        }
        let mut total_bytes = self.row.bytes;
        if self.limits.bytes.is_some() {
            let replica = self.replica.clone();
            total_bytes += run_blocking(move || replica.reader().size_bytes_from(end)).await.ok()?;
        }
        let tier = root.store(image.store.as_ref()?.id).tier(topic, index);
        // From the first entry on: the row's bytes include those of objects below the log start.
        let is_kept = &mut |object: &Entry| {
            let is_kept = self.keeps(object, total_bytes, now);
            total_bytes = total_bytes.saturating_sub(object.bytes);
            is_kept
        };
        let found = timeout_at(deadline, tier.find_object(self.row.manifest.as_ref()?, Offset(0), is_kept)).await;
        let found = found.ok()?.inspect_err(|error| tracing::debug!(%error, "retention judges only local segments"));
        Some(found.ok()?.map_or(end, |object| object.base))
    }

    /// Whether the oldest object stays, while it and all later records have so many bytes. An object can be much larger
    /// than a size limit that was lowered, so it stays until the later records fill half of the limit.
    fn keeps(&self, object: &Entry, total_bytes: u64, now: Timestamp) -> bool {
        let later_bytes = total_bytes.saturating_sub(object.bytes);
        let is_too_much = self.limits.bytes.is_some_and(|most| total_bytes > most && later_bytes >= (most / 2).max(1));
        let is_too_old = self.limits.ms.is_some_and(|ms| now.0.saturating_sub(object.newest(now).0) > ms);
        object.end > self.log_start && (object.end > self.kept_from || !(is_too_much || is_too_old))
    }
}
