//! Nodes, rows and random numbers for tests.

use levada_model::{DirectoryId, Incarnation, NodeId};
use levada_replication::{Membership, NodeDetails, NodeImage, Nodes};
use uuid::Uuid;

/// A linear congruential generator, so that a seed means the same run with every version of every library.
pub(crate) struct Random(pub(crate) u64);

impl Random {
    pub(crate) fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.0 >> 33) as usize % bound
    }
}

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
            kafka_listeners: Default::default(),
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
