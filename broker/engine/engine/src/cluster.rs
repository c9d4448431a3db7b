//! This node's part in the control of the cluster: heartbeats, links, clocks, the work of the controller, and what
//! operators see.
//!
//! Not here: the rules (`levada_replication`), and the election of the controller (`levada_raft`).

mod clocks;
mod controller;
mod disk_reports;
mod heartbeats;
mod links;
pub(crate) mod rebalance;
mod service_state;
mod types;
pub(crate) mod upgrade;
mod upkeep;

pub(crate) use clocks::{Clocks, ReadClock};
pub(crate) use controller::run_controller;
pub(crate) use disk_reports::{ReportDisk, measure_disk, report_disk};
pub(crate) use heartbeats::{Heartbeat, Heartbeats, Ping};
pub(crate) use links::{LinkMonitor, ReadLinks};
pub use rebalance::RebalanceDescription;
pub(crate) use rebalance::ReplicaSizes;
pub use service_state::OutOfService;
pub(crate) use service_state::watch_service_state;
pub use types::{ClusterDescription, Election, ElectionOutcome, NodeDescription, PartitionReplicas};
pub(crate) use upkeep::run_upkeep;
