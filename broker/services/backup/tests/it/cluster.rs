//! Simulated clusters, as in the engine's tests. A cluster of one node is a single broker that can be killed and started again.

#[path = "../../../../engine/engine/tests/it/cluster/harness.rs"]
mod harness;
#[path = "../../../../engine/engine/tests/it/cluster/network.rs"]
mod network;
#[path = "../../../../engine/engine/tests/it/cluster/simulation.rs"]
mod simulation;

pub(crate) use self::harness::Cluster;
pub(crate) use self::network::{Calls, Effect};
use self::simulation::{PATIENCE, pause_since};
pub(crate) use self::simulation::{eventually, pass, simulate};
