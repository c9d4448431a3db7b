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
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
#[error(
    "node {node} runs an older version, which does not know {}; upgrade all nodes first (with --hold-upgrade, a node counts \
     as older until `levada cluster finalize`)",
    .feature.unwrap_or("this feature")
)]
#[serde(transparent)]
pub struct OlderNode {
    /// The first such node.
    pub node: NodeId,
    /// The feature; `None` in an error from another node.
    #[serde(skip)]
    pub feature: Option<&'static str>,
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_names_its_feature_and_is_sent_as_only_its_node() {
        let error = OlderNode { node: NodeId(2), feature: Some("views") };
        let text = "node 2 runs an older version, which does not know views; upgrade all nodes first (with --hold-upgrade, \
                    a node counts as older until `levada cluster finalize`)";
        assert_eq!(error.to_string(), text);
        assert_eq!(serde_json::to_string(&error).expect("JSON"), "2");
        let received: OlderNode = serde_json::from_str("2").expect("a node");
        assert_eq!(received.to_string(), text.replace("views", "this feature"));
    }
}
