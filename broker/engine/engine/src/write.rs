//! The ways in which records are stored: a produce, a dead letter, and a transaction of one request (`execute`).
//!
//! Not here: how an append reaches the leader of its partition (`levada_topic_catalog`).

pub(crate) mod dead_letters;
pub(crate) mod execute;
pub(crate) mod produce;
