//! How far the rounds of a query read one partition. Not here: when they begin (`sources::rounds`).

use std::time::Duration;

use levada_engine::{FetchError, Isolation};
use levada_model::Offset;
use levada_processors::DelayedEnds;
use tokio::time::Instant;

use crate::error::QueryCause;
use crate::reader::Reader;

pub(super) struct PartitionFeed {
    pub(super) reader: Reader,
    /// The round reads up to here.
    pub(super) end: Offset,
    /// Later ends, which wait for the delay.
    delayed: DelayedEnds<Instant, Offset>,
}

impl PartitionFeed {
    pub(super) fn new(reader: Reader) -> Self {
        Self { end: reader.next, reader, delayed: DelayedEnds::default() }
    }

    /// Moves the end of the round to the one that the partition had `delay` ago.
    pub(super) fn note_end(&mut self, delay: Duration) -> Result<(), QueryCause> {
        if !self.reader.is_in(&self.reader.topic.state()) {
            self.end = self.reader.next;
            self.delayed = DelayedEnds::default();
            return Ok(());
        }
        self.check(false)?;
        self.reader.partition.check_available().map_err(FetchError::from)?;
        let end = self.reader.partition.last_stable_offset();
        let now = Instant::now();
        if delay.is_zero() {
            self.end = end;
        } else if end > self.noted_end() {
            self.delayed.note(end, now, delay);
        }
        if let Some(end) = self.delayed.take_due(now) {
            self.end = end;
        }
        Ok(())
    }

    /// When a delayed end may be read.
    pub(super) fn due_at(&self) -> Option<Instant> {
        self.delayed.next_due()
    }

    /// The offsets after the last end that was noted.
    pub(super) fn unnoted_offsets(&self) -> u64 {
        self.lag_after(self.noted_end())
    }

    fn noted_end(&self) -> Offset {
        self.delayed.newest().copied().unwrap_or(self.end)
    }

    pub(super) fn lag_after(&self, next: Offset) -> u64 {
        let Reader { topic, partition, .. } = &self.reader;
        if self.reader.is_in(&topic.state()) { partition.lag(next, Isolation::ReadCommitted) } else { 0 }
    }

    /// Ends a query whose client may have rows that no longer exist.
    pub(super) fn check(&self, is_table: bool) -> Result<(), QueryCause> {
        let cause = if self.reader.is_unclean() {
            "had an unclean election, which may have lost records"
        } else if is_table && self.reader.may_lack_tombstone() {
            "has dropped tombstones before the query could read them"
        } else {
            return Ok(());
        };
        let topic = self.reader.topic.name();
        let partition = self.reader.partition.index();
        Err(QueryCause::Busy(format!("{topic} partition {partition} {cause}: run the query again")))
    }
}
