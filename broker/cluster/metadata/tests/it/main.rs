//! The metadata from outside.

mod arbitrary;
mod migrations;
mod naive;
mod nodes;
mod rebalance;
mod registry;
mod serialized;
mod sharing;
mod sql;
mod states;
mod store;
