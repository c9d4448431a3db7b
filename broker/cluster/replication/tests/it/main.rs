//! The rules of replication from outside.

mod balance;
mod comparison;
mod controller;
mod model;
mod replicas;
mod support;
mod voting;
