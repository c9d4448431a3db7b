//! The kinds of operators, and their settings. Not here: those of windows (`types`).

use levada_model::Timestamp;

use crate::types::{Emit, Grace, KeyedRecord, Role, SkipCause, TIMER_BASE, WindowOptions, Windows};

/// The highest [store](OperatorOptions::store).
pub(crate) const STORE_MAX: u16 = 4;

/// What an operator does with its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OperatorOptions {
    /// An aggregate. Each result without a value is a tombstone.
    Windows(WindowOptions),
    /// An aggregate of an SQL query over a stream. Only a window that has a row in the sink gets a tombstone.
    Query(WindowOptions),
    /// An SQL aggregate over a table, without windows. It [subtracts](Role::Removed) old rows, and deletes empty
    /// groups.
    Subtracting,
    /// Matches the rows of two sides by their keys.
    Join(JoinOptions),
    /// Passes the changes of a table, without the tombstones of keys that have no row.
    Table {
        /// Whether a change has the old row too. Otherwise the state has only the keys.
        gives_old_rows: bool,
    },
    /// Gives the rows of each group to [a function](levada_extension::OrderedRows), together with the [old
    /// rows](Role::Removed).
    Rank,
    /// Gives the rows of each group to such a function in the order of their times.
    Over {
        /// How far stream time must be after a row: 0 to [`TIME_MS_MAX`](crate::TIME_MS_MAX).
        grace_ms: i64,
        /// Whether the function needs all rows of one time together. They then wait until stream time has passed the
        /// grace.
        waits_for_peers: bool,
    },
    /// Gives the records and timers of each key to a stateful module.
    Stateful {
        /// How far stream time must be after a timer: 0 to [`TIME_MS_MAX`](crate::TIME_MS_MAX).
        grace_ms: i64,
        /// How long a key without a timer stays; none: without end.
        ttl_ms: Option<i64>,
        /// Whether the module gets the records in the order of their times. Records and timers then wait until stream
        /// time has passed the grace, so that all records of one time are there.
        is_sorted: bool,
    },
}

/// The settings of a join.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JoinOptions {
    /// What its sides are.
    pub shape: JoinShape,
    /// The kind of join, which decides which rows without a partner it gives.
    pub kind: JoinKind,
}

/// The sides of a join. All lengths are between 0 and [`TIME_MS_MAX`](crate::TIME_MS_MAX).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JoinShape {
    /// A record of the left stream gets the row of the right table that was valid at its time. The kind is inner or
    /// left.
    StreamTable {
        /// How long a replaced row is kept.
        history: Grace,
    },
    /// A left record at the time `t` matches the right records in `[t − before, t + after]`.
    Streams {
        /// How much earlier the right record may be.
        before_ms: i64,
        /// How much later it may be.
        after_ms: i64,
        /// The stream time for which a record is kept after the time of its last possible partner.
        grace_ms: i64,
    },
    /// Two tables, on both keys.
    Tables,
    /// Two tables, on the key of the right one. One operator must get all records. The kind is inner or left.
    ForeignKey {
        /// Whether a pair has the time of its left row, and not the later time of both.
        keeps_left_time: bool,
    },
}

/// The sides whose rows give a pair also without a partner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JoinKind {
    /// Neither side.
    Inner,
    Left,
    Right,
    /// Both sides.
    Full,
}

/// The module of this crate that processes the records of an operator.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Machine {
    Planner,
    Joiner,
    Sequencer,
    Keyed,
}

impl From<WindowOptions> for OperatorOptions {
    fn from(options: WindowOptions) -> Self {
        Self::Windows(options)
    }
}

impl OperatorOptions {
    /// Why the operator skips a record; none if it uses it.
    #[inline]
    pub fn skip_cause(&self, record: &KeyedRecord<'_>) -> Option<SkipCause> {
        let is_row_needed = match self {
            Self::Windows(options) => return options.skip_cause(record),
            Self::Query(_) | Self::Subtracting | Self::Rank | Self::Over { .. } => true,
            Self::Join(join) => match join.shape {
                JoinShape::StreamTable { .. } => matches!(record.role, Role::Left | Role::LeftWithoutKey),
                JoinShape::Streams { .. } => true,
                JoinShape::Tables | JoinShape::ForeignKey { .. } => false,
            },
            Self::Table { .. } | Self::Stateful { .. } => false,
        };
        // The first row of a table is also that of all times before 1970.
        let is_look_up =
            matches!(self, Self::Join(JoinOptions { shape: JoinShape::StreamTable { .. }, .. })) && is_row_needed;
        let time = if is_look_up { record.time.max(Timestamp(0)) } else { record.time };
        let cause =
            self.windows().skip_cause(&KeyedRecord { time, ..*record }).filter(|cause| *cause != SkipCause::Tombstone);
        cause.or((is_row_needed && record.value.is_none()).then_some(SkipCause::Tombstone))
    }

    pub(crate) fn machine(&self) -> Machine {
        match self {
            Self::Windows(_) | Self::Query(_) | Self::Subtracting => Machine::Planner,
            Self::Join(_) | Self::Table { .. } => Machine::Joiner,
            Self::Rank | Self::Over { .. } => Machine::Sequencer,
            Self::Stateful { .. } => Machine::Keyed,
        }
    }

    /// The number in each block of its changelog that says which kind of operator wrote the block.
    pub(crate) fn store(&self) -> u16 {
        match self {
            Self::Windows(_) | Self::Query(_) | Self::Subtracting => 0,
            Self::Join(_) => 1,
            Self::Table { .. } => 2,
            Self::Stateful { .. } => 3,
            Self::Rank | Self::Over { .. } => 4,
        }
    }

    /// Whether its parts end, so that stream time closes them.
    pub(crate) fn has_ends(&self) -> bool {
        match self {
            Self::Join(join) => matches!(join.shape, JoinShape::StreamTable { .. } | JoinShape::Streams { .. }),
            Self::Over { .. } => true,
            _ => self.windows().windows != Windows::None,
        }
    }

    /// The most by which the time of a final row, of an outer row, or of a timer is before the end of its part.
    pub(crate) fn part_length(&self) -> i64 {
        match (*self, self.windows().windows) {
            (Self::Join(JoinOptions { shape: JoinShape::Streams { before_ms, after_ms, .. }, .. }), _) => {
                before_ms.max(after_ms)
            }
            (_, Windows::Hopping { size_ms: length, .. } | Windows::Sliding { difference_ms: length }) => length,
            (_, Windows::Timers { .. }) => TIMER_BASE,
            (_, Windows::None | Windows::Session { .. }) => 0,
        }
    }

    /// The operator's windows. The parts of a join close like windows, and those of an outer join of streams then give
    /// final rows.
    pub(crate) fn windows(&self) -> WindowOptions {
        // A window closes when stream time reaches its end plus grace. A row stays until stream time has passed that
        // time.
        let (grace, emit) = match *self {
            Self::Windows(options) | Self::Query(options) => return options,
            Self::Stateful { grace_ms, ttl_ms, is_sorted } => {
                return WindowOptions {
                    windows: Windows::Timers { ttl_ms },
                    grace: Grace::EventTime(grace_ms + i64::from(is_sorted)),
                    emit: Emit::Final,
                    offset_ms: 0,
                };
            }
            Self::Join(JoinOptions { shape: JoinShape::StreamTable { history }, .. }) => match history {
                Grace::EventTime(ms) => (Grace::EventTime(ms + 1), Emit::Changes),
                Grace::RealTime => (Grace::RealTime, Emit::Changes),
            },
            Self::Join(JoinOptions { shape: JoinShape::Streams { grace_ms, .. }, kind }) => {
                (Grace::EventTime(grace_ms + 1), if kind == JoinKind::Inner { Emit::Changes } else { Emit::Final })
            }
            Self::Over { grace_ms, waits_for_peers } => {
                (Grace::EventTime(grace_ms + i64::from(waits_for_peers)), Emit::Final)
            }
            Self::Subtracting | Self::Rank | Self::Join(_) | Self::Table { .. } => (Grace::EventTime(0), Emit::Changes),
        };
        WindowOptions { windows: Windows::None, grace, emit, offset_ms: 0 }
    }
}
