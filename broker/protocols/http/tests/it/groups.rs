//! Consumer groups over HTTP.

mod commits;
mod crowd;
mod dead_letters;
mod instances;
mod latest;
pub(crate) mod member;
mod polls;
mod power_cut;
mod rebalance;
mod retention;
mod sharing;
pub(crate) mod timed;
mod topics;
