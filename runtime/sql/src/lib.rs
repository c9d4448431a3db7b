//! SQL: from text to the documents of processors, and what the steps of these documents compute.
//!
//! Not here: topics, clocks and threads. `levada_processors` and `levada_queries` read the records and write the rows.

mod aggregates;
mod arithmetic;
mod binder;
mod calendar;
mod call;
mod cast;
mod coercion;
mod comparison;
mod connect;
mod conversion;
mod embedded;
mod error;
mod expression;
mod faults;
mod formats;
#[cfg(test)]
mod function_tests;
mod functions;
mod interner;
mod intervals;
mod like;
pub mod limits;
mod mixed_kinds;
mod once;
mod operators;
mod over;
pub mod plan;
mod rows;
mod scaled;
mod slips;
pub mod syntax;
mod time_order;
mod time_pattern;
mod time_units;
mod types;
mod unchanged_values;
mod value;

pub use aggregates::{AggregateFaults, AggregatePlan, GroupState, SqlAggregator};
pub use error::{Position, Span, SqlError, SqlErrorKind};
pub use faults::{Fault, Faults};
pub use formats::{KeyColumns, ViewLayout};
pub use functions::{FunctionInfo, FunctionKind, counts_repeated_rows, functions};
pub use once::{OnceOperation, OnceRow, OnceRun, OnceStep};
pub use over::{OverPlan, OverRows};
pub use rows::{
    Columns, GroupRow, GroupRows, Rank, Route, RouteValue, RoutedRecord, RoutingColumn, RoutingTerm, RowCall, RowChain,
    RowJoin, RowOutcome, RowOutput, RowProgram, RowRejection, keeps_places, read_columns, source_rows,
};
pub use types::Type;
pub use value::{Failure, KnownUnit, Members, Value};
