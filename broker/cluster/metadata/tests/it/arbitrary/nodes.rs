//! Random nodes, changes of the rows of partitions, and rebalances.

use std::sync::Arc;

use levada_metadata::{Move, PartitionImage, RebalanceChange, Registration, Stage};
use levada_model::{
    DirectoryId, FEATURE_LEVEL, FeatureLevel, Incarnation, NodeId, Offset, PartitionIndex, RegistrationId,
};
use levada_replication::{IsrProposal, NodeDetails, ReplicaChange, RowChange};
use uuid::Uuid;

use super::draw::{Draw, one_of};

impl Draw<'_> {
    pub(super) fn node(&mut self) -> NodeId {
        let other = NodeId(self.below(5));
        self.existing(self.image.nodes.0.keys().copied(), other)
    }

    pub(super) fn directory(&mut self) -> DirectoryId {
        DirectoryId(Uuid::from_u128(self.below(4)))
    }

    pub(super) fn details(&mut self) -> NodeDetails {
        // Logs of earlier releases are replayed too, and a stale copy has another effect in them.
        let feature_level = FeatureLevel::new(if self.one_in(8) { 17 } else { FEATURE_LEVEL });
        NodeDetails { rack: self.maybe(Self::text), feature_level, ..NodeDetails::default() }
    }

    /// Usually it begins the incarnation after `last`. The two ids stand for two copies of the node's directory.
    pub(super) fn registration(&mut self, node: NodeId, last: u64) -> Registration {
        let incarnation = if self.one_in(4) { self.near(last).max(1) } else { last + 1 };
        Registration {
            node,
            incarnation: Incarnation(incarnation),
            id: RegistrationId(Uuid::from_u128(self.below(2))),
            details: self.details(),
            kept: self.one_in(2),
        }
    }

    pub(super) fn row_changes<T>(&mut self, change: fn(&mut Self, &PartitionImage) -> T) -> Vec<RowChange<T>> {
        let topic = self.topic();
        self.list(1..3, |draw| {
            let (partition, row) = draw.partition(&topic, Stage::Active);
            RowChange { topic: topic.id, partition, version: draw.near(row.version), change: change(draw, &row) }
        })
    }

    pub(super) fn replica(&mut self, row: &PartitionImage) -> NodeId {
        let other = self.node();
        self.existing(row.replicas.iter().copied(), other)
    }

    pub(super) fn replica_change(&mut self, row: &PartitionImage) -> ReplicaChange {
        one_of!(self, ReplicaChange {
            1 => Elect(self.replica(row)),
            1 => ElectUnclean(self.replica(row)),
            2 => Reassign(self.distinct_nodes()),
            1 => Complete,
        })
    }

    pub(super) fn isr_proposal(&mut self, row: &PartitionImage) -> IsrProposal {
        let mut members = Vec::new();
        for &node in &row.replicas {
            if row.leader == Some(node) || !self.one_in(3) {
                let incarnation = self.image.nodes.get(node).map_or(0, |node| node.incarnation.0);
                members.push((node, Incarnation(self.near(incarnation))));
            }
        }
        IsrProposal { epoch: self.epoch(row), members, epoch_start: self.maybe(|draw| Offset(draw.below(9))) }
    }

    pub(super) fn rebalance_change(&mut self) -> RebalanceChange {
        let last = self.image.rebalance.as_ref().map_or(0, |last| last.number);
        one_of!(self, RebalanceChange {
            3 => Begin {
                number: self.near(last + 1),
                is_automatic: self.one_in(2),
                bytes_per_second: self.below(9),
                nodes: self.distinct_nodes(),
                moves: Arc::new(self.moves()),
            },
            1 => Limit(self.below(9)),
            3 => Continue { number: self.near(last), until: self.below(4) },
            1 => End { number: self.near(last) },
            1 => Cancel,
        })
    }

    /// Draws at most one move for each partition, as in a real plan.
    fn moves(&mut self) -> Vec<Move> {
        let topic = self.topic();
        let moves = (0..self.below(4)).map(|index: u32| Move {
            topic: topic.name.clone(),
            partition: PartitionIndex(index),
            from: topic.partitions.get(index as usize).map(|row| row.replicas.clone()).unwrap_or_default(),
            to: self.distinct_nodes(),
            bytes: self.below(9),
        });
        moves.collect()
    }

    fn distinct_nodes(&mut self) -> Vec<NodeId> {
        let mut nodes = Vec::new();
        for node in self.list(0..4, Self::node) {
            if !nodes.contains(&node) {
                nodes.push(node);
            }
        }
        nodes
    }
}
