//! The operators that keep state. An aggregate puts records into windows, calls an aggregator, and returns rows. A join
//! or a table stores rows, and returns pairs of them. A stateful module gets the records and timers of each key, and
//! emits records. A rank or `OVER` gives the rows of each group to a function, and returns its rows. Start at
//! [`Operator`].
//!
//! - *Stream time* is the highest time of the records so far. It closes windows. A [`RoundClock`] decides how far the
//!   sources are read, and a [`TaskClock`] or a [`StageClock`] when their records advance stream time.
//! - A *part* is one stored accumulator: that of a window, of a session, or of a *pane* that several windows share.
//!   In a join or a table, it is one stored row. For a stateful module, it is the state and the timer of a key,
//!   or a record that waits to be sorted.
//! - A *group* is one key with its parts. An *evicted* part is only in the [`StateFile`], and not in memory.
//! - *Entries* are values that the aggregator keeps beside a part's accumulator, ordered by their keys.
//! - A *plan* has the aggregator calls that a batch needs. The window code never reads an accumulator.
//!
//! Not here: SQL, I/O, threads and the time of day. The engine reads the records, and writes rows and changes in a
//! transaction.

mod calls;
mod change_log;
mod clock;
mod day_clock;
mod file;
mod inline;
mod joiner;
mod keyed;
mod operator;
mod options;
mod pairs;
mod plan;
mod planner;
mod query;
mod sequencer;
mod state;
mod store;
mod table_history;
mod text;
mod types;

pub use calls::supports_merge;
pub use change_log::{Changes, CommitReader, RestoreError, StoredCommit};
pub use clock::{
    ClockTime, DELAY_STEP, HOLD, HOLD_STEP, HoldStart, PendingRows, Release, ReleasedTime, RoundBounds, RoundClock,
    RoundOrder, RoundStep, SourceEnd, SourceSelection, StageClock, TaskClock, Unread,
};
pub use day_clock::REAL_TIME_GRACE_MAX;
pub use file::{FileError, FileWriter, StateFile};
pub use inline::GroupKey;
pub use operator::{MigrationCursor, Operator};
pub use options::{JoinKind, JoinOptions, JoinShape, OperatorOptions};
pub use pairs::{Pair, Pairs};
pub use query::{Recomputation, Search, StateEntry, StateQuery};
pub use table_history::LostVersions;
pub use text::{ONE_GROUP, group_key, sink_records};
pub use types::{
    Calls, Emission, Emit, Grace, KeyedRecord, LateRecord, Outcome, ProcessError, RecordPlace, Role, Row, SkipCause,
    TIME_MS_MAX, WaitingRecord, WindowOptions, Windows,
};
