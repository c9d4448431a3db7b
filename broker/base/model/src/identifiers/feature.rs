//! Feature levels, which let a cluster upgrade node by node. Not here: the levels of a cluster's nodes
//! (`levada_replication::Nodes`).
//!
//! Each release has one level, which all its features share. A feature is something that the previous release cannot
//! read, or would compute in another way: a command, a stored field, a peer call or a form of records.

use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::NodeId;

/// The level of this release.
pub const FEATURE_LEVEL: u32 = 19;

/// The level of a node's release, or of a cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct FeatureLevel(u32);

/// A node does not know a feature of the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error(
    "node {node} runs an older version, which does not know {feature}; upgrade all nodes first (with --hold-upgrade, a node counts \
     as older until `levada cluster finalize`)"
)]
pub struct OlderNode {
    /// The first such node.
    pub node: NodeId,
    pub feature: &'static str,
}

impl FeatureLevel {
    /// The level with this number.
    pub const fn new(number: u32) -> Self {
        Self(number)
    }

    /// Whether a node of this level knows all features of this release.
    pub const fn is_upgraded(self) -> bool {
        self.0 >= FEATURE_LEVEL
    }

    /// Returns the level as a number, to show it to operators.
    pub const fn number(self) -> u32 {
        self.0
    }
}
