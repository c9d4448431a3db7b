//! What a follower and its leader send each other about one partition. Not here: how it travels (the engine).

use std::collections::BTreeSet;

use levada_log::Removal;
use levada_model::{Incarnation, LeaderEpoch, NodeId, Offset, PartitionIndex, TopicId};
use levada_replication::Divergence;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

/// Names a partition in the whole cluster.
pub type PartitionKey = (TopicId, PartitionIndex);

/// The follower that sends a fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Fetcher {
    pub node: NodeId,
    /// The registration of that node.
    pub incarnation: Incarnation,
    /// Rises with each fetch of the node.
    pub serial: u64,
}

/// What a follower has of one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FetchPosition {
    /// The leader's epoch in the follower's image.
    pub epoch: LeaderEpoch,
    /// The end of its log. All before is as safe as the topic promises.
    pub from: Offset,
    /// The epoch of the follower's last batch, or `None` if its log is empty.
    pub last_epoch: Option<LeaderEpoch>,
    pub high_watermark: Offset,
    /// The follower's local start offset.
    pub log_start: Offset,
    /// How many replies in a row had a wrong checksum.
    pub bad_replies: u8,
}

/// The leader's reply for one partition. Raw bytes come with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FetchReply {
    /// The bytes are the next batches, or none.
    Batches(LeaderMarks),
    /// The follower must cut its log.
    Diverged(Divergence),
    /// The follower must drop its log. The bytes are the snapshot from which it begins again.
    Restart,
}

/// The marks that a follower takes from its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderMarks {
    pub high_watermark: Offset,
    pub log_start: Offset,
    /// The local start, if it is above the log start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub local_start: Option<Offset>,
    /// The end of the tombstones and markers that compaction has removed. A copy lacks them too.
    pub dropped_end: Offset,
    /// What compaction has removed from the leader's log, if the batches have holes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub removal: Option<Removal>,
}

impl LeaderMarks {
    /// The first offset on the leader's disk.
    pub(super) fn first_local(&self) -> Offset {
        self.local_start.unwrap_or(self.log_start)
    }
}

/// The partitions that have changed while a follower waits. With it, the cost of a fetch does not depend on the idle
/// partitions.
#[derive(Debug, Default)]
pub struct ChangedPartitions {
    keys: Mutex<BTreeSet<PartitionKey>>,
    changed: Notify,
}

impl ChangedPartitions {
    /// Returns the partitions that have changed since the last call.
    pub fn take(&self) -> BTreeSet<PartitionKey> {
        std::mem::take(&mut self.keys.lock())
    }

    /// Returns when a partition may have changed. Only one task waits here.
    pub async fn wait(&self) {
        self.changed.notified().await;
    }

    pub(super) fn add(&self, key: PartitionKey) {
        if self.keys.lock().insert(key) {
            self.changed.notify_one();
        }
    }
}
