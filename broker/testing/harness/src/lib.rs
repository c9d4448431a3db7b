//! What the tests of several crates share. Only tests depend on this crate.
//!
//! Any test can wait with [`Wait`]. The feature `engine` adds engines on simulated disks (`Bench`), disks that block
//! (`Gate`), simulated clusters (`simulate`, `Cluster`), and short forms of the engine's calls.
//!
//! The unit tests of the engine and of the processors can use only the waiting. They compile their crate again, so
//! their types differ from those that this crate uses.
//!
//! Not here: the host of native modules (`levada_fake_host`), and random transactions with their checks
//! (`levada_history`).

#[cfg(feature = "engine")]
mod calls;
#[cfg(feature = "engine")]
mod cluster;
#[cfg(feature = "engine")]
mod gate;
#[cfg(feature = "engine")]
mod keys;
#[cfg(feature = "engine")]
pub mod modules;
#[cfg(feature = "engine")]
mod network;
#[cfg(feature = "engine")]
mod node;
#[cfg(feature = "engine")]
pub mod processors;
#[cfg(feature = "engine")]
pub mod queues;
#[cfg(feature = "engine")]
pub mod schemas;
#[cfg(feature = "engine")]
mod simulation;
mod wait;

pub use self::wait::{LONG, PATIENCE, Pace, Wait, eventually, patiently, pause_between_checks, poll_times, until};
#[cfg(feature = "engine")]
pub use self::{
    calls::{
        all, alter, begin_with, create, fetch, group, me, name, offsets, operator, p, produce, read_from, record,
        request, set, ticket_scope, to, try_all, try_alter, values,
    },
    cluster::{Cluster, ClusterOf, random_seed},
    gate::Gate,
    network::{Call, Calls, Effect, Noise, Process, RuleId, address},
    node::{Bench, Node, OpenNode, START},
    simulation::{pass, simulate, simulate_within},
};
