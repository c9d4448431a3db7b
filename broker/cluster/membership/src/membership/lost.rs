//! Replicas whose directories were lost while their node was down.
//!
//! Such a replica would open as a new, empty one, and could lead while the complete ones are down. So it resigns after
//! the registration and before any directory is created: after a crash in between, the next start finds the same.

use std::cell::LazyCell;
use std::collections::BTreeSet;

use levada_metadata::{Command, Image};
use levada_model::{CollectTree, NodeId};
use levada_partition::LogDirectory;
use levada_replication::RowChange;

/// The resignation of the node's replicas that count as complete and have no directory. The last complete replica of a
/// partition stays: its node may have stopped before it created the directory. Blocks.
pub fn resignation_of_lost(directory: &LogDirectory, image: &Image, node: NodeId) -> Option<Command> {
    let mut lost = Vec::new();
    for (name, topic) in &image.topics {
        // A directory that cannot be read is as good as lost.
        let present = LazyCell::new(|| {
            directory
                .storage()
                .list(&directory.topic_dir(topic.id))
                .unwrap_or_default()
                .into_iter()
                .collect_tree::<BTreeSet<_>>()
        });
        // The registration has changed each older row in which the node was in sync, so one with version 0 is new.
        let complete = topic.rows().filter(|(_, row)| row.version > 0 && row.has_committed(node));
        for (partition, row) in
            complete.filter(|(index, row)| row.replicas.len() > 1 && !present.contains(&index.to_string()))
        {
            if row.can_resign(node) {
                tracing::warn!(topic = %name, %partition, "the directory of a replica is missing; it is copied again");
                lost.push(RowChange { topic: topic.id, partition, version: row.version, change: node });
            } else {
                tracing::warn!(
                    topic = %name, %partition,
                    "the directory of a replica is missing, and no other one is known to be complete; the partition waits for \
                     another replica: start its node, or remove that node if it is lost"
                );
            }
        }
    }
    (!lost.is_empty()).then_some(Command::Resign(lost))
}
