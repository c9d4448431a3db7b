//! The coordinator of transactions from outside.

mod cases;
mod elections;
mod execute;
mod explore;
mod kafka;
mod kit;
mod markers;
mod model;
mod producers;
mod properties;
mod reservations;
mod restarts;
mod rules;
