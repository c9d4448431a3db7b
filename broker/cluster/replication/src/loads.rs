//! How many replicas each node has. Not here: which node gets the next one (`placement`).

use std::collections::BTreeMap;

use levada_model::NodeId;

use crate::row::{PartitionImage, Stage};

/// The loads of all nodes, as they are after the running reassignments.
#[derive(Clone, Debug, Default)]
pub struct Loads(BTreeMap<NodeId, Load>);

/// The load of one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    pub replicas: usize,
    /// The partitions whose preferred leader it is.
    pub leaders: usize,
}

impl Loads {
    /// The load of a node.
    pub fn of(&self, node: NodeId) -> Load {
        self.0.get(&node).copied().unwrap_or_default()
    }

    pub fn add(&mut self, row: &PartitionImage) {
        self.change(row, |count| *count += 1);
    }

    /// Forgets a partition that was counted with this row.
    pub fn remove(&mut self, row: &PartitionImage) {
        self.change(row, |count| *count -= 1);
    }

    fn change(&mut self, row: &PartitionImage, change: fn(&mut usize)) {
        if row.stage == Stage::Dropped {
            return;
        }
        for (index, node) in row.target().enumerate() {
            let load = self.0.entry(node).or_default();
            change(&mut load.replicas);
            if index == 0 {
                change(&mut load.leaders);
            }
        }
    }
}

impl<'a> FromIterator<&'a PartitionImage> for Loads {
    fn from_iter<I: IntoIterator<Item = &'a PartitionImage>>(rows: I) -> Self {
        let mut loads = Self::default();
        rows.into_iter().for_each(|row| loads.add(row));
        loads
    }
}
