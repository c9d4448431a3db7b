//! Clusters of whole engines on one thread, with paused time, simulated disks and a simulated network.
//!
//! `LEVADA_LOG=debug` with `--nocapture` prints the log with the simulated time. `info,net=debug` has the messages
//! between nodes, and `net=trace` also their fetches and heartbeats.

mod any_node;
pub(crate) mod availability;
mod balance;
mod belonging;
mod clocks;
mod copies;
mod deposed;
mod forecasts;
mod founding;
mod full_disks;
pub(crate) mod groups;
mod hung_disks;
mod idle;
mod membership;
mod old_copies;
mod operations;
mod planted;
mod queues;
mod recovery;
mod registry;
mod replicas;
mod restarts;
mod retries;
mod seeds;
mod transactions;
pub(crate) mod versions;
mod watermarks;
