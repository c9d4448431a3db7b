//! The rules of replication from outside.

mod controller;
mod model;
mod replicas;
mod support;
