//! Removing the first records of partitions. Each leader moves its log start, and its followers follow.

use std::collections::BTreeSet;
use std::sync::Arc;

use levada_engine_errors::TopicError;
use levada_model::{Offset, PartitionIndex, TopicName};
use levada_partition::{FenceError, PartitionError};
use levada_threads::{join_all, run_to_completion};
use levada_topic_catalog::{PartitionHandle, refresh_marks};

use super::{PARTITIONS_AT_ONCE, TopicChanges, Truncated};

impl TopicChanges {
    /// Removes the records of these partitions before these offsets, even if the caller stops waiting.
    pub(crate) async fn truncate_topic(
        self: &Arc<Self>,
        name: &TopicName,
        offsets: Vec<(PartitionIndex, Offset)>,
    ) -> Result<Vec<Truncated>, TopicError> {
        let this = self.clone();
        let wanted = self.check_truncation(name, offsets).await?;
        run_to_completion(async move { this.remove(|| this.truncate_logs(&wanted)).await }).await
    }

    async fn check_truncation(
        &self,
        name: &TopicName,
        offsets: Vec<(PartitionIndex, Offset)>,
    ) -> Result<Vec<(Arc<PartitionHandle>, Offset)>, TopicError> {
        let topic = self.context.existing_topic(name).await?;
        let mut wanted = Vec::with_capacity(offsets.len());
        let mut named = BTreeSet::new();
        for (index, before) in offsets {
            self.context.learn_partition(&topic, index).await?;
            let partition = topic.state().partition(index).cloned();
            wanted.push((
                partition.ok_or_else(|| TopicError::NoPartition { topic: name.clone(), partition: index })?,
                before,
            ));
            if !named.insert(index) {
                return Err(TopicError::Repeated(index));
            }
        }
        // A leader that answers need not be settled, which full disks can prevent.
        let starts: Vec<_> = wanted.iter().map(|(partition, _)| partition.ask_log_start()).collect();
        let starts = join_all(starts).await;
        let refreshed = refresh_marks(
            wanted.iter().zip(starts).filter(|(_, start)| start.is_none()).map(|((partition, _), _)| partition),
        );
        refreshed.await?;
        for (partition, before) in &wanted {
            self.context.learn_offset(partition, *before).await?;
            partition.check_available()?;
            let high_watermark = partition.high_watermark();
            if *before > high_watermark {
                return Err(TopicError::BeyondEnd { partition: partition.index(), before: *before, high_watermark });
            }
        }
        Ok(wanted)
    }

    async fn truncate_logs(
        self: &Arc<Self>,
        wanted: &[(Arc<PartitionHandle>, Offset)],
    ) -> Result<Vec<Truncated>, TopicError> {
        let change = self.begin_removal().await?;
        // This waits for the followers. Those on this node's full disk follow in the maintenance, which needs the lock.
        let _change = (self.context.is_alone() || !self.context.directory.is_full()).then_some(change);
        let mut truncated = Vec::with_capacity(wanted.len());
        // A single node waits for no follower, and keeps few files open.
        for some in wanted.chunks(if self.context.is_alone() { 1 } else { PARTITIONS_AT_ONCE }) {
            let starts: Vec<_> = some.iter().map(|(partition, before)| partition.truncate_front(*before)).collect();
            for (start, (partition, _)) in join_all(starts).await.into_iter().zip(some) {
                let log_start_offset = start.map_err(|error| topic_error(error, wanted.len() > 1))?;
                truncated.push(Truncated { partition: partition.index(), log_start_offset });
            }
        }
        Ok(truncated)
    }
}

/// `has_others` is whether other partitions may be truncated.
fn topic_error(error: PartitionError, has_others: bool) -> TopicError {
    match error {
        PartitionError::OutOfFiles(_) => TopicError::OutOfFiles,
        PartitionError::Cluster(error) => error.or_possible(has_others).into(),
        PartitionError::Fenced(error) => TopicError::Fenced(error.or_possible(has_others)),
        error => TopicError::Fenced(FenceError::new(error).or_possible(has_others)),
    }
}
