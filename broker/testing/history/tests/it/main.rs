//! The checks, with histories written by hand: for each guarantee one that keeps it and one that breaks it.

mod builder;
mod groups;
mod memory;
mod records;
mod workload;
