//! Partitions on simulated disks, each test on one thread with paused time.

mod committing;
mod pauses;
mod replicas;
mod stable;
mod support;
mod tier;
