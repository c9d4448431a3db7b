//! Lookups by time, by count and by leader epoch. A replica answers for its log, and says where that begins. The node
//! that has asked then searches the objects below that offset, so that local retention cannot hide records between the
//! two steps.

use std::time::Duration;

use levada_engine_errors::{ColdReadError, FetchError, QueryError};
use levada_log::{AbortedBatches, ReadError};
use levada_model::{LeaderEpoch, Offset, Principal, Timestamp, limits};
use levada_object_store::{Entry, StoreError};
use levada_partition::Isolation;
use levada_threads::boxed;
use tokio::time::{Instant, timeout_at};

use crate::cold::{Objects, RowWait};
use crate::handle::PartitionHandle;
use crate::messages::{Answer, LogQuery};

/// How long the epoch of an offset may take. A response does without it, so that a consumer can start while the store
/// is down.
const EPOCH_WAIT: Duration = Duration::from_millis(500);
/// What one read costs at least when records are counted backwards.
const STEP_BYTES: u64 = 16 << 10;

impl PartitionHandle {
    /// The first record of a time or later below `bound`, which must be a bound of the isolation. The search is work of
    /// `who`.
    #[boxed]
    pub async fn offset_for_time(
        &self,
        who: &Principal,
        time: Timestamp,
        bound: Offset,
        isolation: Isolation,
    ) -> Result<Option<(Offset, Timestamp)>, QueryError> {
        let owner = who.without_login();
        let (answer, cold_end) = self.ask(LogQuery::OffsetForTime(time, bound, isolation, owner)).await?.split();
        if let Some(end) = cold_end.map(|end| end.min(bound))
            && let Some(Objects { tier, manifest, start, .. }) = self.objects_below(end).await?
        {
            let search = tier.offset_for_time(who, &manifest, time, start..end, isolation == Isolation::ReadCommitted);
            if let Some(found) = self.ask_store(search).await? {
                return Ok(Some(found));
            }
        }
        Ok(if let Answer::Record(offset, time) = answer { Some((offset, time)) } else { None })
    }

    /// The first of the last `count` records below `end`. It reads about `max_bytes` at most.
    #[boxed]
    pub async fn offset_of_last(
        &self,
        count: u64,
        end: Offset,
        isolation: Isolation,
        max_bytes: u64,
    ) -> Result<Offset, QueryError> {
        let (answer, cold_end) = self.ask(LogQuery::OffsetOfLast { count, end, isolation, max_bytes }).await?.split();
        let first = answer.offset().ok_or_else(|| self.invalid_answer())?;
        if cold_end.is_none_or(|cold_end| first > cold_end) {
            return Ok(first);
        }
        match self.count_backwards(count, end, isolation, max_bytes).await {
            Err(QueryError::Log(ReadError::BelowStart { log_start, .. })) => Ok(log_start),
            counted => counted,
        }
    }

    /// The leader epoch of a committed offset, if it is known.
    #[boxed]
    pub async fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        let (answer, cold_end) = self.ask(LogQuery::EpochAt(offset)).await.ok()?.split();
        if let Some((epoch, _)) = answer.epoch() {
            return Some(epoch);
        }
        let Objects { tier, manifest, .. } = cold_end.filter(|end| offset < *end).and_then(|_| self.objects())?;
        timeout_at(Instant::now() + EPOCH_WAIT, tier.epoch_at(&manifest, offset)).await.ok()?.ok()?
    }

    /// The newest epoch of the partition up to `epoch`, and the offset after its records.
    #[boxed]
    pub async fn end_of_epoch(&self, epoch: LeaderEpoch) -> Result<Option<(LeaderEpoch, Offset)>, QueryError> {
        let (answer, cold_end) = self.ask(LogQuery::EndOfEpoch(epoch)).await?.split();
        let found = answer.epoch();
        // The log has only newer epochs, so this one has ended where the log begins, or before.
        if let (None, Some(end)) = (found, cold_end)
            && let Some(Objects { tier, manifest, .. }) = self.objects_below(end).await?
        {
            return Ok(self.ask_store(tier.end_of_epoch(&manifest, epoch)).await?);
        }
        Ok(found)
    }

    /// The objects that end above `from`, oldest first.
    #[boxed]
    pub async fn list_objects(&self, from: Offset) -> Result<Vec<Entry>, StoreError> {
        let mut all = Vec::new();
        if let Some(Objects { tier, manifest, .. }) = self.objects().filter(|objects| objects.end > from) {
            let keep_and_continue = &mut |object: &Entry| {
                all.push(object.clone());
                false
            };
            tier.find_object(&manifest, from, keep_and_continue).await?;
        }
        Ok(all)
    }

    /// Whether an unclean election came after `epoch`. Kafka clients can commit without an epoch, which is -1.
    pub fn is_unclean_since(&self, epoch: LeaderEpoch) -> bool {
        epoch.0 >= 0 && self.view.read().row.unclean > Some(epoch)
    }

    /// Where a reader continues that was at `next` in `epoch`. That is earlier if an unclean election has lost records
    /// that it has read, since new records get their offsets.
    #[boxed]
    pub async fn surviving_position(&self, next: Offset, epoch: LeaderEpoch) -> Result<Offset, FetchError> {
        if !self.is_unclean_since(epoch) {
            return Ok(next);
        }
        let found = self.end_of_epoch(epoch).await.map_err(|error| error.in_partition(self.index()))?;
        Ok(next.min(found.map_or_else(|| self.log_start(), |(_, end)| end)))
    }

    /// Objects with all records from the log start up to `end`; `None` if the log start has reached `end`.
    async fn objects_below(&self, end: Offset) -> Result<Option<Objects>, ColdReadError> {
        let mut row_wait = RowWait::new();
        loop {
            let objects = self.objects();
            let start = self.log_start().max(objects.as_ref().map(|objects| objects.start).unwrap_or_default());
            if start >= end {
                return Ok(None);
            }
            if let Some(objects) = objects.filter(|objects| objects.end >= end) {
                return Ok(Some(Objects { start, ..objects }));
            }
            row_wait.wait(self, Offset(end.0 - 1)).await?;
        }
    }

    /// Computes [`offset_of_last`](Self::offset_of_last) by reading. Each step goes back one offset for each missing
    /// record, so no step goes too far. After `max_bytes`, each offset counts as a record.
    async fn count_backwards(
        &self,
        count: u64,
        end: Offset,
        isolation: Isolation,
        max_bytes: u64,
    ) -> Result<Offset, QueryError> {
        let log_start = self.log_start();
        let mut first = end;
        let mut missing = count;
        let mut bytes_left = max_bytes;
        while missing > 0 && first > log_start {
            let step = Offset(first.0.saturating_sub(missing)).max(log_start)..first;
            first = step.start;
            let mut from = step.start;
            while from < step.end {
                if bytes_left == 0 || step.start == log_start {
                    return Ok(step.start);
                }
                let chunk = self.read(from, limits::READ_BYTES_DEFAULT, step.end, isolation).await?;
                let mut aborted = AbortedBatches::of(&chunk.aborted);
                let mut bytes = 0;
                for header in chunk.batches.iter().map(|batch| batch.header()) {
                    bytes += header.size_bytes as u64;
                    if header.is_control() || aborted.holds(header) {
                        first = first.min(header.base_offset);
                    } else {
                        let offsets =
                            header.next_offset().min(step.end).0.saturating_sub(header.base_offset.max(from).0);
                        missing = missing.saturating_sub(offsets.min(header.record_count.into()));
                    }
                }
                (from, bytes_left) = (chunk.next_offset, bytes_left.saturating_sub(bytes.max(STEP_BYTES)));
            }
        }
        Ok(first.max(log_start))
    }
}
