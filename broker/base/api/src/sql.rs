//! SQL: a request, and the lines of its response.
//!
//! Not here: the language (`levada_sql`), and the parts of a processor's definition that SQL adds (`processors`).

mod apply;
mod bearer_line;
mod cell;
mod chunk;
mod line;
mod projects;
mod request;
mod running;

pub use apply::{ApplySql, Assumed, AssumedSchema, AssumedTopic, ChangeAction, PlannedChange, SqlFile, SqlPlan};
pub use bearer_line::{BEARER_WARNING, BearerLine};
pub use cell::{cell_text, csv_cell};
pub use chunk::SqlChunk;
pub use line::{
    SqlChange, SqlColumn, SqlColumns, SqlDone, SqlKind, SqlLine, SqlLineFields, SqlLineType, SqlResult, SqlVersion,
};
pub use projects::{Fate, Projects};
pub use request::SqlRequest;
pub use running::{LiveClock, LiveCosts, RunningQuery, RunningQueryList};
