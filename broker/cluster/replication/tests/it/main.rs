//! The rules of replication from outside.

mod balance;
mod comparison;
mod controller;
mod links;
mod model;
mod replicas;
mod support;
mod voting;
