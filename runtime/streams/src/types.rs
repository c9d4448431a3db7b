//! What goes into an operator, and what comes out.

use bytes::Bytes;
use levada_extension::{Aggregator, EmittedRecord, GroupWindow, ModuleCallError, Moment};
use levada_model::limits::GROUP_KEY_BYTES_MAX;
use levada_model::{Header, Offset, PartitionIndex, Record, Timestamp, TopicName};
use thiserror::Error;

use crate::inline::GroupKey;
use crate::pairs::Pairs;

/// The largest time of a record, and the largest length of a window: 2^53 − 1, which every JSON reader gets exactly.
pub const TIME_MS_MAX: i64 = (1 << 53) - 1;
/// The part of a key with a timer ends this much after that timer, so after all parts without one.
pub(crate) const TIMER_BASE: i64 = 1 << 54;

/// How records are put into windows. All lengths are between 1 and [`TIME_MS_MAX`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Windows {
    /// One running aggregate for each key.
    None,
    /// Windows `[start, end)` that begin at the multiples of the advance. They are *tumbling* if it equals the size.
    Hopping {
        /// The length of a window.
        size_ms: i64,
        /// The time between the starts of two windows, which is at most the size.
        advance_ms: i64,
    },
    /// Windows `[end − difference, end]`: one for each different set of records (KIP-450).
    Sliding {
        /// The largest distance of two records in a window.
        difference_ms: i64,
    },
    /// Windows `[start, end]` from the first to the last record of a period of activity.
    Session {
        /// The largest distance of two consecutive records in a session.
        gap_ms: i64,
    },
    /// A key closes at its timer. Only [stateful modules](crate::OperatorOptions::Stateful) use this.
    Timers {
        /// How long a key without a timer stays.
        ttl_ms: Option<i64>,
    },
}

/// How long a window stays open after stream time has passed its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Grace {
    /// Until stream time is this much later: 0 to [`TIME_MS_MAX`] milliseconds.
    EventTime(i64),
    /// For 24 to 25 hours of [real time](crate::Operator::pass_real_time).
    RealTime,
}

/// When a window gives a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Emit {
    /// The window gives a row for each of its records.
    Changes,
    /// The window gives one row when it closes.
    Final,
}

/// The settings of an aggregate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WindowOptions {
    pub windows: Windows,
    pub grace: Grace,
    /// When a window gives a row.
    pub emit: Emit,
    /// Hopping windows begin this much after the multiples of their advance. It is less than the advance; 0 for other
    /// windows.
    pub offset_ms: i64,
}

/// Why the operator skips a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SkipCause {
    /// The record's time or one of its windows is outside 0 to [`TIME_MS_MAX`].
    Time,
    /// The record's group key is too long.
    LongGroup,
    /// The record is a tombstone. As in Kafka Streams, only hopping and session windows count these. A stateful module
    /// gets them. In SQL, no stream has them.
    Tombstone,
}

impl Grace {
    /// How far stream time must be after the end of a window.
    pub fn event_time_ms(self) -> i64 {
        match self {
            Self::EventTime(ms) => ms,
            Self::RealTime => 0,
        }
    }
}

impl WindowOptions {
    /// Why the operator skips a record; none if it uses it.
    pub fn skip_cause(&self, record: &KeyedRecord<'_>) -> Option<SkipCause> {
        if !(self.offset_ms..=TIME_MS_MAX).contains(&record.time.0) || self.last_end(record.time.0) > TIME_MS_MAX {
            return Some(SkipCause::Time);
        }
        if record.group.len() > GROUP_KEY_BYTES_MAX {
            return Some(SkipCause::LongGroup);
        }
        let counts_tombstones =
            matches!(self.windows, Windows::Hopping { .. } | Windows::Session { .. } | Windows::Timers { .. });
        (record.value.is_none() && !counts_tombstones).then_some(SkipCause::Tombstone)
    }

    /// The end of the last window that can have a row with a record of this time.
    fn last_end(&self, time: i64) -> i64 {
        match self.windows {
            Windows::None | Windows::Session { .. } | Windows::Timers { .. } => time,
            Windows::Hopping { size_ms, advance_ms } => time - (time - self.offset_ms) % advance_ms + size_ms,
            Windows::Sliding { difference_ms } => time + difference_ms,
        }
    }
}

/// The aggregator for a call of the operator, and the context of the call.
#[derive(Clone, Copy)]
pub struct Calls<'a> {
    /// A module blocks the thread while it runs. A join or a table never calls it.
    pub aggregator: &'a dyn Aggregator,
    /// The wall-clock time, and the random seed for a module.
    pub moment: Moment,
    /// The topic that the task reads.
    pub topic: &'a TopicName,
    /// The partition that the task reads.
    pub partition: PartitionIndex,
}

/// A record after the steps, with its group key and its event time.
#[derive(Clone, Copy, Debug)]
pub struct KeyedRecord<'a> {
    /// The group key, the join key, or the key of a table's row.
    pub group: &'a str,
    /// What the record is for the operator.
    pub role: Role<'a>,
    /// Offsets never decrease. Records with the same offset are used together or not at all.
    pub offset: Offset,
    /// The record's location as the aggregator sees it, if that is not the task's input.
    pub origin: Option<RecordPlace<'a>>,
    /// The number of records that the steps have made of the same stored record before this one.
    pub item_index: u32,
    /// The event time.
    pub time: Timestamp,
    /// The timestamp that the record has in its source.
    pub stored_at: Timestamp,
    /// The time to which the record advances stream time: its event time, but no later than its arrival.
    pub advances_to: Timestamp,
    /// The time to which a later [release](crate::Operator::release_time) advances stream time. It is later than
    /// `advances_to` if the record's arrival is only a guess.
    pub reaches: Timestamp,
    /// Whether stream time advances only with a later [release](crate::Operator::release_time).
    pub is_held: bool,
    /// The key for the aggregator.
    pub key: Option<&'a [u8]>,
    /// The value for the aggregator, or the row of a join or a table; none is a tombstone.
    pub value: Option<&'a [u8]>,
    /// The headers for the aggregator.
    pub headers: &'a [Header],
    /// The record with the bytes that its topic stores, if the steps have decoded them. Only a [`WaitingRecord`] keeps
    /// it.
    pub stored: Option<&'a Record>,
}

/// A record that has waited in the state of a sorted stateful module. Its fields are those of its [`KeyedRecord`].
#[derive(Clone, Debug)]
pub struct WaitingRecord {
    pub group: GroupKey,
    /// The event time.
    pub time: Timestamp,
    /// The timestamp that the record has in its source.
    pub stored_at: Timestamp,
    /// What the module gets.
    pub record: Record,
    /// The record with the bytes that its topic stores.
    pub stored: Option<Box<Record>>,
    /// A short name needs no allocation in this type.
    pub(crate) topic: GroupKey,
    pub(crate) partition: PartitionIndex,
    pub(crate) offset: Offset,
    pub(crate) item_index: u32,
}

impl WaitingRecord {
    /// Where its source has the record.
    pub fn place(&self) -> RecordPlace<'_> {
        RecordPlace { topic: &self.topic, partition: self.partition, offset: self.offset }
    }
}

impl<'a> KeyedRecord<'a> {
    /// Where its source has the record.
    pub(crate) fn place(&self, calls: Calls<'a>) -> RecordPlace<'a> {
        let Calls { topic, partition, .. } = calls;
        self.origin.unwrap_or(RecordPlace { topic: topic.as_str(), partition, offset: self.offset })
    }

    /// The size of what the aggregator gets.
    pub(crate) fn size_bytes(&self) -> usize {
        let headers = self.headers.iter().map(|header| header.name.len() + header.value.as_ref().map_or(0, Bytes::len));
        self.key.map_or(0, <[u8]>::len) + self.value.map_or(0, <[u8]>::len) + headers.sum::<usize>()
    }
}

/// Where a record is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordPlace<'a> {
    /// The name of its topic.
    pub topic: &'a str,
    pub partition: PartitionIndex,
    pub offset: Offset,
}

/// What a record is for its operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role<'a> {
    /// A record of an aggregate, which adds it, or of a table.
    Row,
    /// An old row, for an aggregate that subtracts. Its group gives the new value, or a tombstone if it is empty.
    Removed,
    /// Like `Removed`, but the next record of the group is its new row. Only that record gives a value.
    Replaced,
    /// A new row that an aggregate or a rank over a table has failed to add. The operator will not subtract it. An
    /// aggregate gives the value of its group, which a [`Replaced`](Self::Replaced) row may have changed.
    Failed,
    /// A record of the left side of a join.
    Left,
    /// A record of the right side.
    Right,
    /// A record of a table that 0.4.0 has read ahead and repartitioned. It is valid from time 0 if the state has
    /// nothing for its key. It does not advance stream time.
    Copy,
    /// A left record whose join key is NULL. It matches nothing, and its pair has the group as its key.
    LeftWithoutKey,
    /// A right record whose join key is NULL, treated like `LeftWithoutKey`.
    RightWithoutKey,
    /// A left row with this foreign key. In such a join, the group of each left record is its own key.
    Referrer(&'a str),
}

/// The result for the first records of a batch.
#[derive(Debug, Default)]
pub struct Outcome {
    /// The number of these records. It is 0 if the call only continued a backlog, only fired the timers before the
    /// first record, or used up its time in the search for an event that fails.
    pub used: usize,
    /// The rows of an aggregate. Their order does not depend on where batches or commits end.
    pub rows: Vec<Row>,
    /// The pairs of a join or a table. Their order does not depend on where batches or commits end.
    pub pairs: Pairs,
    /// The records of a stateful module. For each key, they do not depend on where batches or commits end.
    pub emitted: Vec<Emission>,
    /// Windows whose value the aggregator could not compute, or a timer on which a stateful module has failed. Their
    /// rows have no value. That of a timer has its time, and the key's state.
    pub failed: Vec<(Row, ModuleCallError)>,
    /// The records that a sorted stateful module has handled. Such a module gets no record directly from the batch.
    pub handled: Vec<WaitingRecord>,
    /// The record on which such a module has failed. The record waits no longer, and the outcome has nothing else.
    pub failed_record: Option<Box<(WaitingRecord, ModuleCallError)>>,
    /// The records that were left out because a script [throws on them](crate::Operator::skip_exceptions), by their
    /// indexes. All records with the same offset were left out too.
    pub exceptions: Vec<(usize, ModuleCallError)>,
    /// Records that came too late for at least one window, or too late to be sorted.
    pub late: Vec<LateRecord>,
    /// The indexes of the records that an SQL aggregate has added to a window after a record with a later time.
    pub overtaken: Vec<usize>,
    /// Records with a [`SkipCause`], and old rows of a group that has no rows.
    pub skipped: u64,
}

/// The value of a window.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    pub key: GroupKey,
    /// The window, or `None` for a running aggregate.
    pub window: Option<GroupWindow>,
    /// The latest time of the window's records.
    pub timestamp: Timestamp,
    /// JSON text; none is a tombstone.
    pub value: Option<Bytes>,
    /// The accumulator, for a dead letter. It is empty if the window has none.
    pub accumulator: Bytes,
}

/// A record that a stateful module has emitted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Emission {
    /// The group key of its event.
    pub key: GroupKey,
    /// The index of the event's record in the batch, or in [`Outcome::handled`] if that has any; none for a timer.
    pub input: Option<usize>,
    /// The index of its output; none for the sink.
    pub output: Option<usize>,
    /// The emitted record. One that a timer emits has all its parts.
    pub record: EmittedRecord,
}

/// A record that closed windows have rejected, or whose version of a table's row is gone. In a join of streams, it has
/// still joined the records that were left.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LateRecord {
    /// The record's index in the batch.
    pub index: usize,
    /// The windows. Each one counts as one late record. A record for a sorted stateful module has none, and still
    /// reaches the module.
    pub windows: Vec<GroupWindow>,
    /// The stream time when the record arrived.
    pub stream_time: Timestamp,
}

/// Why a batch has no outcome. The state is unchanged.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ProcessError {
    /// The aggregator or the state file cannot be used now. No record is the cause.
    #[error(transparent)]
    Unavailable(ModuleCallError),
    /// The first record of the batch fails, or another one with its offset.
    #[error(transparent)]
    Record(ModuleCallError),
}

impl From<ModuleCallError> for ProcessError {
    fn from(error: ModuleCallError) -> Self {
        match error {
            ModuleCallError::Busy(_) | ModuleCallError::Off | ModuleCallError::NotLoaded { .. } => {
                Self::Unavailable(error)
            }
            _ => Self::Record(error),
        }
    }
}
