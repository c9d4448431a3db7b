//! What the caller of a run in memory gives and gets.

use levada_model::{Offset, Record, Timestamp};
use thiserror::Error;

use crate::error::ProcessorError;
use crate::steps::outcome::{Output, RowRole};

/// What a run is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunMode {
    /// One round, in which no record is late. Each row of the result comes once.
    Bounded {
        /// The value of `NOW()`.
        now: Timestamp,
        /// Whether an aggregate without records has a row.
        has_one_row: bool,
    },
    /// Any number of rounds. After the first one, a running aggregate or a join of tables gives its current rows, and
    /// then changes.
    Push,
    /// One round, with the rows that a new processor would write. Its modules have their own instances.
    DryRun {
        /// The number of that processor's tasks, each of which has its own stream time.
        tasks: u32,
        /// Stream time moves there after the last record.
        until: Option<Timestamp>,
        /// The present time. No record advances stream time beyond it.
        present: Timestamp,
    },
}

/// Selects the outputs of the steps that an input provides.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InputRole {
    /// The input provides all outputs.
    All,
    /// The stream of a stream-table join.
    Left,
    /// The table of a stream-table join. These inputs are read before the others.
    Right,
}

/// A record for the sink, after its number and its time.
pub type SinkRecord = (Offset, Timestamp, Record);

/// What a call of [`advance`](super::MemoryRun::advance) has done.
#[derive(Debug)]
pub enum RunStep {
    /// The run has no output, because it needs a [`push`](super::MemoryRun::push).
    Needs {
        /// The index of the input.
        input: usize,
        /// The approximate number of records to supply at once.
        records: usize,
    },
    /// A slice of work, with these results. There may be none.
    Gave(Vec<SinkRecord>),
    /// The run has no output, because the round is over.
    Ended,
}

/// Why a run cannot continue.
#[derive(Debug, Error)]
pub enum RunError {
    /// A value of a query is beyond its limit.
    #[error("{0}")]
    TooLarge(String),
    /// A one-time query needs versions of a table's rows that are gone.
    #[error("{0}")]
    LostHistory(String),
    /// A processor error. The caller may retry after [`ProcessorError::Busy`].
    #[error(transparent)]
    Processor(#[from] ProcessorError),
}

impl InputRole {
    /// Whether an output is for the operator.
    pub(super) fn takes(self, output: &Output, mode: RunMode) -> bool {
        let is_right = matches!(output.role, RowRole::Right | RowRole::RightWithoutKey);
        match self {
            // A bounded query gets each row of a table once, so a row that fails a condition has nothing to delete.
            Self::All => output.record.value.is_some() || !matches!(mode, RunMode::Bounded { .. }),
            Self::Left => !is_right,
            Self::Right => is_right,
        }
    }
}
