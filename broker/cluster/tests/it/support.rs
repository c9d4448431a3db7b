//! Nodes and rows for tests.

use levada_cluster::{Membership, NodeDetails, NodeImage, Nodes};
use levada_model::{DirectoryId, Incarnation, NodeId};
use uuid::Uuid;

/// Live nodes with ids from 1, in their first incarnation.
pub(crate) fn nodes(count: u32) -> Nodes {
    let nodes = (1..=count).map(|id| {
        let node = NodeImage {
            directory: DirectoryId(Uuid::from_u128(id.into())),
            incarnation: Incarnation(1),
            registrations: Vec::new(),
            is_live: true,
            membership: Membership::Active,
            details: NodeDetails::default(),
        };
        (NodeId(id), node)
    });
    Nodes(nodes.collect())
}

pub(crate) fn node_mut(nodes: &mut Nodes, id: NodeId) -> &mut NodeImage {
    nodes.0.get_mut(&id).expect("the node exists")
}

pub(crate) fn ids(numbers: &[u32]) -> Vec<NodeId> {
    numbers.iter().copied().map(NodeId).collect()
}
