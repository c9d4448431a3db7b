//! A new cluster from one node, after the old one has lost its quorum for ever, and what is lost by that.

use std::path::Path;

use levada_metadata::Image;
use levada_model::{ClusterId, NodeId, PartitionIndex, TopicId, TopicName};
use levada_threads::random_id;

use super::store::open_error;
use super::{Metadata, ReplicatedMetadata};
use crate::error::OpenError;

/// A cluster that was founded again from one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveredCluster {
    /// The cluster's new id.
    pub id: ClusterId,
    /// What the node may lack.
    pub losses: RecoveryLosses,
}

/// The partitions for which a node was neither in sync nor eligible. Changes that never reached the node cannot count.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecoveryLosses {
    /// The partitions for which the committed metadata say so.
    pub incomplete: Vec<(TopicName, PartitionIndex)>,
    /// The partitions for which only the last entries of the node's log say so, which it does not know as committed. A
    /// controller that has lost its quorum still writes such entries.
    pub uncertain: Vec<(TopicName, PartitionIndex)>,
}

impl ReplicatedMetadata {
    /// Founds a new cluster with what this node has. Blocks.
    pub fn recover(self, data_dir: &Path) -> Result<RecoveredCluster, OpenError> {
        let id = ClusterId(random_id());
        let (node, losses) = self.recover_in_memory(data_dir, id)?;
        {
            let mut identity = self.host.identity.lock();
            (identity.member, identity.is_old_copy) = (Some((id, node)), false);
            identity.original_address = None;
            identity.is_founding = false;
        }
        self.quorum.flush().map_err(|error| open_error(data_dir, &error.reason))?;
        Ok(RecoveredCluster { id, losses })
    }

    /// What [`recover`](Self::recover) would lose. Stores nothing.
    pub fn dry_run_recovery(self, data_dir: &Path) -> Result<RecoveryLosses, OpenError> {
        Ok(self.recover_in_memory(data_dir, ClusterId(random_id()))?.1)
    }

    /// The whole log is applied, since each of its entries may have been acknowledged.
    fn recover_in_memory(&self, data_dir: &Path, id: ClusterId) -> Result<(NodeId, RecoveryLosses), OpenError> {
        // Only applied entries are in the stored image, and these are committed.
        let committed = self.image();
        let member = self.host.identity.lock().member;
        let Some((_, node)) = member.filter(|(_, node)| committed.nodes.get(*node).is_some()) else {
            return Err(open_error(data_dir, "this node has never been in a cluster; recover from another node"));
        };
        let mut losses = RecoveryLosses::default();
        let led = self.lead_alone(node, |image| {
            losses = RecoveryLosses::find(node, &committed, image);
            image.recover(node, id);
            Ok(())
        });
        led.map_err(|detail| open_error(data_dir, &detail))?;
        Ok((node, losses))
    }
}

impl RecoveryLosses {
    /// A replica that only `newest` has in sync lacks nothing: its leader counts it from the proposal on.
    fn find(node: NodeId, committed: &Image, newest: &Image) -> Self {
        let mut losses = Self::default();
        for (name, topic) in newest.topics.iter() {
            for (partition, _) in topic.rows().filter(|(_, row)| !row.has_committed(node)) {
                let is_certain = lacks(committed, node, name, topic.id, partition);
                let list = if is_certain { &mut losses.incomplete } else { &mut losses.uncertain };
                list.push((name.clone(), partition));
            }
        }
        losses
    }
}

/// Whether the image has the partition, and the node is neither in sync nor eligible there.
fn lacks(image: &Image, node: NodeId, name: &TopicName, id: TopicId, partition: PartitionIndex) -> bool {
    let topic = image.topics.get(name).filter(|topic| topic.id == id);
    topic.and_then(|topic| image.view(topic, partition)).is_some_and(|view| !view.row.has_committed(node))
}
