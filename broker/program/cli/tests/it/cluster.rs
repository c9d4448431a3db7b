//! Clusters of real processes. Not here: the rules under all orders of events, which the engine's simulation tests.

mod any_node;
mod bad_input;
mod broken_links;
mod chain;
mod earlier_release;
mod failover;
mod founding;
mod gate;
mod history;
mod inlets;
mod links;
mod node_keys;
pub(crate) mod nodes;
mod operation;
mod processor_limit;
mod projects;
mod queues;
mod socket;
