//! Queues: each rule with an example, and all rules against a naive model.

mod acknowledgements;
mod host;
mod kit;
mod lifetime;
mod limits;
mod members;
mod model;
mod receives;
mod transactions;
mod waiting;
