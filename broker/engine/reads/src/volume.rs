//! The volume of a topic over time. A search in the time index finds the batch in which a bucket begins, and one pass
//! over that batch finds all further buckets in it. So the cost does not grow with the records, and no batch is
//! unpacked for each bucket.

use std::sync::Arc;

use futures_util::future::try_join_all;
use levada_api::TopicVolume;
use levada_engine_errors::FetchError;
use levada_log::Batch;
use levada_model::{ByteBudget, Offset, Principal, Timestamp, limits};
use levada_node_context::Context;
use levada_partition::Isolation;
use levada_threads::{CpuWork, boxed, run_for};
use levada_topic_catalog::{PartitionHandle, Topic, refresh_marks};

use super::partition_reader::{PartitionReader, offset_for_time};

/// Partitions that are searched at once, so that their calls to other nodes overlap.
const PARTITIONS_AT_ONCE: usize = 8;
/// Bytes of batches in one pass. A larger batch is read whole.
const PASS_BYTES: usize = 16 << 10;

/// The time range of a volume request, and its number of buckets.
#[derive(Clone, Copy, Debug)]
pub struct VolumeRequest {
    /// The start; none means the time of the first record.
    pub from: Option<Timestamp>,
    /// The end, which is not included; none means after now.
    pub to: Option<Timestamp>,
    /// The maximum number of buckets.
    pub buckets: u64,
}

/// The offset and the time of a record.
type TimedOffset = (Offset, Timestamp);

/// Counts the offsets of a topic below the last stable ones.
#[boxed]
pub async fn volume(
    context: &Context,
    memory: &ByteBudget,
    topic: &Topic,
    request: VolumeRequest,
    now: Timestamp,
) -> Result<TopicVolume, FetchError> {
    refresh_marks(topic.state_full().partitions()).await?;
    let partitions: Vec<_> = topic.state().partitions().filter(|partition| partition.is_available()).cloned().collect();
    let mut firsts = Vec::new();
    for some in partitions.chunks(PARTITIONS_AT_ONCE) {
        let found =
            try_join_all(some.iter().map(|partition| first_since(memory.owner(), partition, request.from))).await?;
        firsts.extend(some.iter().zip(found).filter_map(|(partition, first)| Some((partition, first?))));
    }
    let to = request.to.unwrap_or(Timestamp(now.0 + 1));
    let first_time = firsts.iter().map(|(_, (_, time))| *time).min();
    let from = request.from.unwrap_or(first_time.unwrap_or(to).min(Timestamp(to.0 - 1)));
    let to = to.max(from);
    let count = request.buckets.min(limits::VOLUME_SEARCHES_MAX / partitions.len().max(1) as u64).max(1);
    let length_ms = to.0.abs_diff(from.0);
    let bucket_ms = length_ms.div_ceil(count).max(1);

    let mut counts = vec![0; length_ms.div_ceil(bucket_ms) as usize];
    for some in firsts.chunks(PARTITIONS_AT_ONCE) {
        let tallies = some.iter().map(|&(partition, first)| {
            let reader = PartitionReader::new(context, topic, partition, Isolation::ReadCommitted).with_memory(memory);
            let end = partition.last_stable_offset();
            count_partition(reader, Tally { from, to, bucket_ms, end, first, counts: Vec::new() })
        });
        for (bucket, count) in try_join_all(tallies).await?.into_iter().flat_map(|tally| tally.counts) {
            counts[bucket] += count;
        }
    }
    Ok(TopicVolume { from: from.0, to: to.0, bucket_ms, counts })
}

/// The first record of a time or later; without a time, the first of all.
async fn first_since(
    who: &Principal,
    partition: &Arc<PartitionHandle>,
    time: Option<Timestamp>,
) -> Result<Option<TimedOffset>, FetchError> {
    let end = partition.last_stable_offset();
    if end <= partition.log_start() {
        return Ok(None);
    }
    offset_for_time(who, partition, time.unwrap_or(Timestamp(0)), end, Isolation::ReadCommitted).await
}

/// Completes the tally of a partition, by passes and searches in turn.
async fn count_partition(reader: PartitionReader<'_>, mut tally: Tally) -> Result<Tally, FetchError> {
    while tally.bucket_end().is_some() {
        let mut passed = tally.first.0.advance(1);
        if passed < tally.end {
            match reader.peek(passed, usize::MAX, PASS_BYTES).await {
                Ok(fetched) => {
                    passed = fetched.next_offset;
                    let bytes = fetched.unpacking_bytes();
                    tally = run_for(reader.memory.owner(), CpuWork::Unpack, bytes, move || {
                        // The whole read moves here, with its share of the memory.
                        let fetched = fetched;
                        fetched.batches.iter().for_each(|batch| tally.pass(batch));
                        tally
                    })
                    .await;
                }
                // Retention has removed these records since the search.
                Err(FetchError::BelowStart { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        let next = match tally.bucket_end() {
            Some(time) if passed < tally.end => {
                offset_for_time(reader.memory.owner(), reader.partition, time, tally.end, Isolation::ReadCommitted)
                    .await?
            }
            Some(_) => None,
            None => break,
        };
        tally.begin_bucket(next.unwrap_or((tally.end, tally.to)));
    }
    Ok(tally)
}

/// The offsets of one partition in the buckets that have some, counted up to the current bucket.
struct Tally {
    from: Timestamp,
    to: Timestamp,
    bucket_ms: u64,
    /// The offset at which the count ends.
    end: Offset,
    /// The first record of the current bucket.
    first: TimedOffset,
    /// The index and the count of each earlier bucket.
    counts: Vec<(usize, u64)>,
}

impl Tally {
    fn bucket(&self) -> u64 {
        self.first.1.0.abs_diff(self.from.0) / self.bucket_ms
    }

    /// The end of the current bucket; `None` after the last one.
    fn bucket_end(&self) -> Option<Timestamp> {
        let end = self.from.0.saturating_add_unsigned((self.bucket() + 1).saturating_mul(self.bucket_ms));
        (self.first.1 < self.to).then_some(Timestamp(end).min(self.to))
    }

    /// Ends the current bucket at the first record of a later one.
    fn begin_bucket(&mut self, next: TimedOffset) {
        self.counts.push((self.bucket() as usize, next.0.0.saturating_sub(self.first.0.0)));
        self.first = next;
    }

    /// Begins each bucket whose first record is in this batch. Records that cannot be read begin none, as in a search.
    fn pass(&mut self, batch: &Batch) {
        let header = batch.header();
        let mut records = None;
        while let Some(time) = self.bucket_end().filter(|time| *time <= header.max_timestamp && !header.is_control()) {
            let records = records.get_or_insert_with(|| batch.records().into_iter().flatten().map_while(Result::ok));
            let next = records.find(|record| record.timestamp >= time && record.offset > self.first.0);
            let Some(next) = next.filter(|record| record.offset < self.end) else { return };
            self.begin_bucket((next.offset, next.timestamp));
        }
    }
}
