//! The aggregates of a query, as one [`Aggregator`](levada_extension::Aggregator).
//!
//! All aggregates are made of three parts: counts, exact sums, and lists of values.
//! `broker/docs/internals/formats/sql-accumulator.md` describes how they are stored. Not here: windows and groups
//! (`levada_streams`), and the descriptions for users (`functions`).

mod aggregator;
mod bounded;
mod call;
mod encoding;
mod entry_calls;
mod key;
mod list;
mod memory;
mod module;
mod plan;
mod running;
mod site;
mod split;
mod state;
mod statistics;
mod sum;
mod tail;
#[cfg(test)]
mod tests;

pub use aggregator::{AggregateFaults, SqlAggregator};
pub(crate) use aggregator::{check_size, gather};
pub(crate) use encoding::{Reader, StateError, put, put_bytes, too_large};
pub(crate) use key::write_order_key;
pub use plan::AggregatePlan;
pub(crate) use plan::{AggregateModule, AggregateQuery};
pub(crate) use site::result_type;
pub use state::GroupState;
