//! The arithmetic of forecasts: when a reader of one partition catches up, and when retention overtakes it.
//!
//! Both assume that the reader and the producers keep their rates. Not here: how rates are measured (`levada_model`),
//! and where the numbers come from (the engine).

use levada_extension::TopicPartition;
use levada_model::limits::FORECAST_MS_MAX;
use levada_model::{Offset, Rate, RateMeter, Timestamp};
use serde::{Deserialize, Serialize};

use crate::PartitionStart;

/// A reader in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reading {
    pub at: TopicPartition,
    /// The next offset that it has to read. An offset below the log start stands for the log start.
    pub next: Offset,
    /// How fast that moves; `None` if that is not known yet.
    pub rate: Option<Rate>,
    /// Nodes send each other only commits, and a leader does not need this.
    #[serde(skip)]
    pub origin: ReadingOrigin,
}

/// Where the offset of a [`Reading`] comes from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReadingOrigin {
    /// The reader has committed it.
    #[default]
    Commit,
    /// The reader has no commit in the partition, and starts there.
    Start,
    /// The reader has no commit, and its start is not known. The offset is the log start, so the lag is an upper bound.
    UnknownStart,
}

/// A partition that a group reads, and in which it has no committed offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UncommittedPartition {
    pub at: TopicPartition,
    /// Where the group starts. `None` if the client decides, as a Kafka consumer does by its `auto.offset.reset`.
    pub start: Option<PartitionStart>,
    /// Whether the group began to read the topic so recently that no commit is due yet.
    pub is_new: bool,
}

/// A partition at one moment.
#[derive(Clone, Debug)]
pub struct LogEnd {
    pub now: Timestamp,
    pub start: Offset,
    /// The last stable offset.
    pub end: Offset,
    /// Has the first offset of each append.
    pub appends: RateMeter,
}

/// What retention has to remove in a partition, and its limits.
#[derive(Clone, Debug)]
pub struct Retention {
    /// `retention.ms`.
    pub ms: Option<i64>,
    /// `retention.bytes`.
    pub bytes: Option<u64>,
    /// The active segment is sealed at this age.
    pub segment_ms: i64,
    /// The active segment is sealed at this size.
    pub segment_bytes: u64,
    /// The size of a full piece: that of a segment, or of an object.
    pub piece_bytes: u64,
    /// Oldest first, without gaps, at least from the reader on. The last one gets the appends.
    pub pieces: Vec<Piece>,
    /// The active segment, of which nothing is removed.
    pub active: Piece,
    /// The first append to it.
    pub active_since: Timestamp,
}

/// Records that retention removes together: a segment, or an object of a tier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Piece {
    pub base: Offset,
    /// The offset after the last.
    pub end: Offset,
    pub bytes: u64,
    /// The time from which the age of the piece counts.
    pub newest: Timestamp,
}

/// When a lag is gone. Of several partitions, the greatest counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CatchUp {
    /// The reader catches up after this many milliseconds; 0 if it keeps up.
    In(u64),
    /// A rate is not known yet.
    Measuring,
    /// The producers are at least as fast as the reader.
    Never,
}

/// The forecast for a reader in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outlook {
    /// The offsets that it has to read.
    pub lag: u64,
    /// When the reader will have read these offsets.
    pub catch_up: CatchUp,
    /// When retention may first remove one that it has not read. While measuring: if it reads nothing more.
    pub loss_in_ms: Option<u64>,
}

impl UncommittedPartition {
    /// Returns the partition's [`Reading`]. Only the log knows the offset of a start time, so that start is unknown.
    pub fn reading(&self) -> Reading {
        let (next, origin) = match self.start {
            Some(PartitionStart::Earliest) => (Offset(0), ReadingOrigin::Start),
            Some(PartitionStart::Offset(offset)) => (offset, ReadingOrigin::Start),
            Some(PartitionStart::Time { .. }) | None => (Offset(0), ReadingOrigin::UnknownStart),
        };
        Reading { at: self.at, next, rate: if self.is_new { None } else { Some(Rate::STOPPED) }, origin }
    }
}

impl CatchUp {
    /// The lag is no more than what arrives between the reader's commits.
    pub const KEEPS_UP: Self = Self::In(0);
}

impl LogEnd {
    /// The forecast for a reader. `retention` is none if the topic has no limit, and is not needed if the reader keeps
    /// up.
    pub fn outlook(&self, reading: &Reading, retention: Option<&Retention>) -> Outlook {
        let next = reading.next.max(self.start);
        let lag = self.end.0.saturating_sub(next.0);
        let written = self.appends.rate(self.now);
        let catch_up = match (reading.rate, written) {
            _ if lag == 0 => CatchUp::KEEPS_UP,
            // A reader that had nothing to read has not stopped.
            (Some(Rate::STOPPED), _) if self.appends.has_just_passed(next, self.now) => CatchUp::Measuring,
            (Some(Rate::STOPPED), _) => CatchUp::Never,
            (Some(read), Some(written)) => catch_up(lag as f64, read, written),
            (None, _) | (_, None) => CatchUp::Measuring,
        };
        let loss_in_ms = match retention {
            Some(retention) if catch_up != CatchUp::KEEPS_UP => {
                let read = if catch_up == CatchUp::Measuring { 0.0 } else { reading.rate.map_or(0.0, Rate::per_ms) };
                Race::new(retention, self.now, next, read, written.map_or(0.0, Rate::per_ms)).loss_in_ms()
            }
            _ => None,
        };
        Outlook { lag, catch_up, loss_in_ms }
    }
}

fn catch_up(lag: f64, read: Rate, written: Rate) -> CatchUp {
    // Such a reader has the rate of the producers, so the difference of the two is only noise.
    if lag <= read.per_ms().min(written.per_ms()) * read.patience_ms() as f64 {
        return CatchUp::KEEPS_UP;
    }
    foreseeable(time_for(lag, read.per_ms() - written.per_ms()).ceil()).map_or(CatchUp::Never, CatchUp::In)
}

/// A reader, and the log start after it. Times are milliseconds from now, infinite for never. Rates are per
/// millisecond.
struct Race<'a> {
    retention: &'a Retention,
    now: Timestamp,
    next: Offset,
    read: f64,
    written: f64,
    written_bytes: f64,
    /// When the active segment is sealed.
    sealed_in: f64,
}

impl<'a> Race<'a> {
    fn new(retention: &'a Retention, now: Timestamp, next: Offset, read: f64, written: f64) -> Self {
        let recent = retention.pieces.iter().rfind(|piece| piece.end > piece.base && piece.bytes > 0);
        let written_bytes =
            recent.map_or(0.0, |piece| written * piece.bytes as f64 / (piece.end.0 - piece.base.0) as f64);
        let is_old_in = retention.segment_ms as f64 - age(retention.active_since, now);
        let is_full_in = time_for(retention.segment_bytes as f64 - retention.active.bytes as f64, written_bytes);
        Self { retention, now, next, read, written, written_bytes, sealed_in: is_old_in.min(is_full_in).max(0.0) }
    }

    /// The first removal of a piece whose end the reader has not reached by then.
    fn loss_in_ms(&self) -> Option<u64> {
        let Retention { pieces, piece_bytes, active, .. } = self.retention;
        let (last, complete) = pieces.split_last()?;
        let unread = &complete[complete.partition_point(|piece| piece.end <= self.next)..];
        let mut bytes = unread.iter().chain([last]).map(|piece| piece.bytes as f64).sum::<f64>();
        let mut removed_in = 0.0_f64;
        for piece in unread {
            let held_for = if piece.end > active.base { self.sealed_in } else { 0.0 };
            removed_in = removed_in.max(held_for).max(self.expires_in(age(piece.newest, self.now), bytes));
            if self.is_unread(self.distance(piece.end), removed_in) {
                return foreseeable(removed_in);
            }
            bytes -= piece.bytes as f64;
        }
        let grows_for = self.sealed_in.min(time_for(*piece_bytes as f64 - last.bytes as f64, self.written_bytes));
        let last_age = if self.written > 0.0 { -grows_for } else { age(last.newest, self.now) };
        removed_in = removed_in.max(self.sealed_in).max(self.expires_in(last_age, bytes));
        if self.is_unread(self.distance(last.end) + self.written * grows_for, removed_in) {
            return foreseeable(removed_in);
        }
        foreseeable(removed_in.max(self.later_loss_in(self.distance(last.end), grows_for)))
    }

    /// Forecasts the loss for the pieces that begin after `begins_in`. They are all alike, so a reader that is at least
    /// as fast as the producers loses records of the first one, or none.
    fn later_loss_in(&self, lag: f64, begins_in: f64) -> f64 {
        if self.written == 0.0 {
            return f64::INFINITY;
        }
        let Retention { segment_ms, piece_bytes, .. } = *self.retention;
        let period = time_for(piece_bytes as f64, self.written_bytes).min(segment_ms as f64).max(1.0);
        let kept_for = self.expires_in(0.0, self.written_bytes * period);
        // A piece that is complete when the lag exceeds this is removed before the reader reaches its end.
        let lag_max = self.read * kept_for;
        let first = begins_in + period;
        let wait = time_for(lag_max - lag - (self.written - self.read) * first, self.written - self.read);
        first + (wait / period).ceil() * period + kept_for
    }

    /// When the limits allow the removal of a piece of this age. `bytes` are its own, and those of all later ones.
    fn expires_in(&self, age: f64, bytes: f64) -> f64 {
        let by_time = self.retention.ms.map_or(f64::INFINITY, |ms| ms as f64 - age);
        let by_size =
            self.retention.bytes.map_or(f64::INFINITY, |most| time_for(most as f64 - bytes, self.written_bytes));
        by_time.min(by_size).max(0.0)
    }

    /// Whether the reader reads fewer than so many offsets in this time.
    fn is_unread(&self, offsets: f64, time: f64) -> bool {
        time_for(offsets, self.read) > time
    }

    fn distance(&self, end: Offset) -> f64 {
        end.0 as f64 - self.next.0 as f64
    }
}

/// The time until an amount is exceeded at a rate.
fn time_for(amount: f64, rate: f64) -> f64 {
    match (amount < 0.0, rate > 0.0) {
        (true, _) => 0.0,
        (false, true) => amount / rate,
        (false, false) => f64::INFINITY,
    }
}

fn age(time: Timestamp, now: Timestamp) -> f64 {
    now.0 as f64 - time.0 as f64
}

/// Converts a forecast time to whole milliseconds. Returns `None` if it counts as never, or is not a number.
fn foreseeable(ms: f64) -> Option<u64> {
    (ms <= FORECAST_MS_MAX as f64).then_some(ms as u64)
}
