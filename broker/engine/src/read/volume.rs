//! The volume of a topic over time. It comes from searches in the time indexes, so its cost does not grow with the records.

use std::sync::Arc;

use levada_model::{Timestamp, limits};
use levada_partition::Isolation;

use super::partition_reader::offset_for_time;
use crate::catalog::{PartitionHandle, Topic, refresh_marks};
use crate::error::FetchError;

/// Which time to divide into how many buckets.
#[derive(Clone, Copy, Debug)]
pub struct VolumeRequest {
    /// The start; none means the time of the first record.
    pub from: Option<Timestamp>,
    /// The end, which is not included; none means after now.
    pub to: Option<Timestamp>,
    /// Most buckets.
    pub buckets: u64,
}

/// The number of offsets in equal periods.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Volume {
    /// The start of the first bucket.
    pub from: Timestamp,
    /// The end of the last bucket, which may be shorter than the others.
    pub to: Timestamp,
    /// The length of a bucket.
    pub bucket_ms: u64,
    /// For each bucket, the offsets between the position of its start and that of its end, in all available partitions.
    pub counts: Vec<u64>,
}

/// Counts the offsets of a topic below the last stable ones.
///
/// # Errors
/// See [`FetchError`].
pub(crate) async fn volume(topic: &Topic, request: VolumeRequest, now: Timestamp) -> Result<Volume, FetchError> {
    refresh_marks(topic.state_full().partitions()).await?;
    let partitions: Vec<_> = topic.state().partitions().filter(|partition| partition.is_available()).cloned().collect();
    let to = request.to.unwrap_or(Timestamp(now.0 + 1));
    let from = match request.from {
        Some(from) => from,
        None => first_time(&partitions).await?.unwrap_or(to).min(Timestamp(to.0 - 1)),
    };
    let to = to.max(from);
    let buckets = request.buckets.min(limits::VOLUME_SEARCHES_MAX / partitions.len().max(1) as u64).max(1);
    let length_ms = to.0.abs_diff(from.0);
    let bucket_ms = length_ms.div_ceil(buckets).max(1);
    let mut volume = Volume { from, to, bucket_ms, counts: vec![0; length_ms.div_ceil(bucket_ms) as usize] };
    for partition in &partitions {
        volume.add(partition).await?;
    }
    Ok(volume)
}

impl Volume {
    /// Adds the offsets of a partition, with one search for each bucket that has some.
    async fn add(&mut self, partition: &Arc<PartitionHandle>) -> Result<(), FetchError> {
        let end = partition.last_stable_offset();
        let mut next = offset_for_time(partition, self.from, end, Isolation::ReadCommitted).await?;
        let mut bucket_end = self.from;
        for count in &mut self.counts {
            bucket_end = Timestamp(bucket_end.0.saturating_add_unsigned(self.bucket_ms)).min(self.to);
            if let Some((first, _)) = next.filter(|(_, time)| *time < bucket_end) {
                next = offset_for_time(partition, bucket_end, end, Isolation::ReadCommitted).await?;
                *count += next.map_or(end, |(offset, _)| offset).0.saturating_sub(first.0);
            }
        }
        Ok(())
    }
}

/// The lowest timestamp of the first records of the partitions.
async fn first_time(partitions: &[Arc<PartitionHandle>]) -> Result<Option<Timestamp>, FetchError> {
    let mut firsts = Vec::with_capacity(partitions.len());
    for partition in partitions {
        let end = partition.last_stable_offset();
        firsts.extend(offset_for_time(partition, Timestamp(0), end, Isolation::ReadCommitted).await?);
    }
    Ok(firsts.into_iter().map(|(_, time)| time).min())
}
