//! This node's part in the control of the cluster: heartbeats, clocks, the work of the controller, and what operators
//! see.
//!
//! Not here: the rules (`levada_replication`), and the election of the controller (`levada_raft`).

mod clocks;
mod controller;
mod disk_reports;
mod heartbeats;
pub(crate) mod rebalance;
mod types;
pub(crate) mod upgrade;
mod upkeep;

pub(crate) use clocks::{Clocks, ReadClock};
pub(crate) use controller::run_controller;
pub(crate) use disk_reports::{ReportDisk, measure_disk, report_disk};
pub(crate) use heartbeats::{Heartbeat, Heartbeats, Ping};
pub use rebalance::RebalanceDescription;
pub(crate) use rebalance::ReplicaSizes;
pub use types::{ClusterDescription, Election, ElectionOutcome, NodeDescription, PartitionReplicas};
pub(crate) use upkeep::run_upkeep;
