//! Tests of statements, queries and look-ups, on simulated disks and in simulated time.

mod orders;
mod persistent;
mod support;

mod bounded;
mod cases;
mod changes;
mod cold;
mod doubts;
mod dry_runs;
mod indexes;
mod key_index;
mod key_index_files;
mod limits;
mod live;
mod liveness;
mod meanings;
mod mirrors;
mod push;
mod query_access;
mod relations;
mod routing;
mod schemas;
mod shares;
mod statements;
mod tables;
mod tickets;
mod viewers;
