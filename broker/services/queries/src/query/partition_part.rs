//! How far the rounds of a query read one partition. Not here: when they begin (`sources::rounds`).

use levada_engine::{FetchError, Isolation};
use levada_model::Offset;

use crate::error::QueryCause;
use crate::reader::Reader;

pub(super) struct PartitionPart {
    pub(super) reader: Reader,
    /// The round reads up to here.
    pub(super) end: Offset,
    /// The end that the partition had at the last round. A delay keeps `end` before it.
    pub(super) noted_end: Offset,
    /// How far the feed of the topic had read at the last round, if the query follows that feed.
    pub(super) fed_end: Option<Offset>,
}

impl PartitionPart {
    pub(super) fn new(reader: Reader) -> Self {
        Self { end: reader.next, noted_end: reader.next, fed_end: None, reader }
    }

    /// Notes the end of the partition: that of the topic's feed, unless the round `must_reach_end`. A partition that
    /// its topic no longer has ends at the reader's position.
    pub(super) fn note_end(&mut self, must_reach_end: bool) -> Result<(), QueryCause> {
        if !self.reader.is_in(&self.reader.topic.state()) {
            self.noted_end = self.reader.next;
            return Ok(());
        }
        self.check(false)?;
        self.reader.partition.check_available().map_err(FetchError::from)?;
        self.noted_end = match self.fed_end {
            Some(end) if !must_reach_end => end.max(self.noted_end),
            _ => self.reader.partition.last_stable_offset(),
        };
        Ok(())
    }

    /// Moves the end of the round forward to a bound, but not beyond the noted end.
    pub(super) fn extend_round(&mut self, bound: Offset) {
        self.end = self.end.max(bound).min(self.noted_end);
    }

    /// The number of offsets that the partition has after `next`.
    pub(super) fn lag_after(&self, next: Offset) -> u64 {
        let Reader { topic, partition, .. } = &self.reader;
        if self.reader.is_in(&topic.state()) { partition.lag(next, Isolation::ReadCommitted) } else { 0 }
    }

    /// Ends a query whose client may have rows that no longer exist.
    pub(super) fn check(&self, is_table: bool) -> Result<(), QueryCause> {
        let cause = if self.reader.is_unclean() {
            "had an unclean election, which may have lost records"
        } else if is_table && self.reader.may_lack_tombstone {
            "has dropped tombstones before the query could read them"
        } else {
            return Ok(());
        };
        let topic = self.reader.topic.name();
        let partition = self.reader.partition.index();
        Err(QueryCause::Busy(format!("{topic} partition {partition} {cause}: run the query again")))
    }
}
