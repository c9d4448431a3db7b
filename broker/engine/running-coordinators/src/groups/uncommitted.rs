//! The lag of a group in the partitions in which it has no committed offset. It counts from the group's start or, if
//! that is not known, from the log start.
//!
//! Not here: which partitions these are (`levada_coordinator`), and their forecast (`forecast`).

use std::time::Duration;

use levada_api::UncommittedLag;
use levada_coordinator::{PartitionStart, Reading, ReadingOrigin, UncommittedPartition};
use levada_engine_errors::GroupError;
use levada_extension::TopicPartition;
use levada_metadata::StartPosition;
use levada_model::{GroupName, Offset, Principal, Timestamp, ordered};
use levada_partition::Isolation;
use levada_reads::PartitionReader;
use levada_threads::{boxed, join_all};
use tokio::time::{Instant, timeout_at};

use super::Groups;
use super::marks::refresh_soon;
use super::offsets::LAG_READS_MAX;

/// How long all searches for start times may take together. Then the remaining starts are not known.
const SEARCH_WAIT: Duration = Duration::from_secs(1);

impl Groups {
    /// The readings of an existing group in the partitions in which it has no committed offset.
    #[boxed]
    pub async fn uncommitted(&self, group: &GroupName) -> Result<Vec<Reading>, GroupError> {
        let partitions = self.existing_coordinator(group).await?.uncommitted(group.clone()).await?;
        self.context.learn_partitions(&partitions, |partition| partition.at).await?;
        Ok(self.find_starts(&partitions).await)
    }

    /// The lags of such readings, sorted, without those of deleted topics and dropped partitions.
    #[boxed]
    pub async fn uncommitted_lags(&self, readings: &[Reading]) -> Vec<UncommittedLag> {
        refresh_soon(readings.iter().filter_map(|reading| self.context.partition_at(reading.at)).collect()).await;
        let mut lags = Vec::new();
        let mut positions = Vec::new();
        for Reading { at, next, origin, .. } in readings {
            let Some(topic) = self.context.catalog.topics().by_id(at.topic).cloned() else { continue };
            let Some(partition) = self.context.partition_at(*at) else { continue };
            let next = partition.log_start().max(*next);
            lags.push(UncommittedLag {
                topic: topic.name().to_string(),
                partition: at.partition.0,
                start: (*origin != ReadingOrigin::UnknownStart).then_some(next.0),
                high_watermark: partition.high_watermark().0,
                lag: partition.lag(next, Isolation::ReadCommitted),
                lag_ms: None,
            });
            positions.push((next, topic, partition));
        }
        for (lag, lag_ms) in lags.iter_mut().zip(self.time_lags(positions).await) {
            lag.lag_ms = lag_ms;
        }
        ordered::sort_by(&mut lags, |a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        lags
    }

    /// Returns the partitions without a committed offset. Empty unless the group's coordinator is loaded on this node.
    pub(super) fn uncommitted_here(&self, group: &GroupName) -> Vec<UncommittedPartition> {
        let Some(coordinator) = self.shards.by_key(group.as_str()) else { return Vec::new() };
        let now = self.context.directory.time_range().latest;
        coordinator.read_loaded(|machine| machine.uncommitted(group, &*self.context.catalog, now)).unwrap_or_default()
    }

    /// One reading for each partition. It searches the logs for the offsets of start times.
    pub(super) async fn find_starts(&self, partitions: &[UncommittedPartition]) -> Vec<Reading> {
        let mut readings: Vec<_> = partitions.iter().map(UncommittedPartition::reading).collect();
        let mut searches = Vec::new();
        for (index, partition) in partitions.iter().enumerate() {
            if let Some(PartitionStart::Time { time, end }) = partition.start {
                searches.push((index, partition.at, time, end));
            }
        }
        let deadline = Instant::now() + SEARCH_WAIT;
        for some in searches.chunks(LAG_READS_MAX) {
            let found = join_all(some.iter().map(|(_, at, time, _)| self.find_time(*at, *time)));
            let Ok(found) = timeout_at(deadline, found).await else { break };
            for ((index, _, _, end), offset) in some.iter().zip(found) {
                if let Some(offset) = offset {
                    readings[*index].next = offset.min(*end);
                    readings[*index].origin = ReadingOrigin::Start;
                }
            }
        }
        readings
    }

    /// The first offset of a time or later; `None` if the log cannot be searched now.
    async fn find_time(&self, at: TopicPartition, time: Timestamp) -> Option<Offset> {
        let topic = self.context.catalog.topics().by_id(at.topic).cloned()?;
        let partition = self.context.partition_at(at)?;
        let reader = PartitionReader::new(&self.context, &topic, &partition, Isolation::ReadCommitted);
        let found = reader.resolve(&Principal::broker(), StartPosition::Time(time)).await;
        found.inspect_err(|error| tracing::debug!(%error, "the start of a group is not known")).ok()
    }
}
