//! Arguments and results of the calls on topics.

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_api::{PartitionState, Tier};
use levada_model::{LeaderEpoch, NodeId, Offset, PartitionIndex, TopicId, TopicName};
use serde_json::Value;

#[derive(Clone, Debug)]
pub struct CreateTopic {
    pub name: TopicName,
    /// How many partitions, at least 1.
    pub partitions: u32,
    /// Settings that differ from the defaults.
    pub config: BTreeMap<String, Value>,
}

/// A change of a topic.
#[derive(Clone, Debug, Default)]
pub struct AlterTopic {
    /// The new number of active partitions: missing ones are added at once, surplus ones retire.
    pub partitions: Option<u32>,
    /// The replicas of each partition that becomes active; empty: chosen by load and rack.
    pub assignments: Vec<Vec<NodeId>>,
    /// Settings to set, or (none) to put back to their default.
    pub config: BTreeMap<String, Option<Value>>,
    /// Change only if the topic is at this version.
    pub if_version: Option<u64>,
    /// Change the number of partitions although that moves the keys of a compacted topic.
    pub may_move_keys: bool,
}

impl AlterTopic {
    /// Whether it changes the retention and nothing else. A full disk does not prevent that.
    pub(super) fn is_only_retention(&self) -> bool {
        self.partitions.is_none()
            && !self.config.is_empty()
            && self.config.keys().all(|setting| {
                matches!(
                    setting.as_str(),
                    "retention.ms" | "retention.bytes" | "local.retention.ms" | "local.retention.bytes"
                )
            })
    }
}

/// A topic as it is.
#[derive(Clone, Debug, PartialEq)]
pub struct TopicDescription {
    pub name: TopicName,
    pub id: TopicId,
    /// Whether it is the broker's own.
    pub internal: bool,
    /// Counts its changes; the ETag.
    pub version: u64,
    /// The number of active partitions.
    pub partition_count: u32,
    /// All partitions, also retiring ones, by number.
    pub partitions: Vec<PartitionDescription>,
    /// The settings that were set explicitly.
    pub config: BTreeMap<String, Value>,
    /// All settings that are in effect.
    pub effective_config: BTreeMap<String, Value>,
    /// How often since the start murmur2 stood in for the module that is the partitioner.
    pub partitioner_fallbacks: u64,
    /// The reason for the last such fallback.
    pub partitioner_fault: Option<String>,
    /// The records since the start whose partitions Kafka's producers have chosen instead of that module.
    pub placed_by_kafka: u64,
}

/// A partition as it is.
#[derive(Clone, Debug, PartialEq)]
pub struct PartitionDescription {
    pub partition: PartitionIndex,
    /// The node that leads it, if a live one does.
    pub leader: Option<NodeId>,
    /// The leader's term.
    pub leader_epoch: LeaderEpoch,
    pub replicas: Vec<NodeId>,
    /// The in-sync replicas.
    pub isr: Vec<NodeId>,
    pub log_start_offset: Offset,
    /// The offset before which readers may read.
    pub high_watermark: Offset,
    /// The offset before which `read_committed` readers may read.
    pub last_stable_offset: Offset,
    /// Bytes of the log segments of one replica.
    pub size_bytes: u64,
    /// Whether it takes writes.
    pub state: PartitionState,
    /// Why the partition can neither be read nor written, or `None` if it can.
    pub unavailable: Option<Arc<str>>,
    /// What the partition has in object storage, if its topic uses tiered storage.
    pub tier: Option<Tier>,
}

/// A page of a listing.
#[derive(Clone, Debug, PartialEq)]
pub struct TopicPage {
    /// The topics, by name.
    pub topics: Vec<TopicDescription>,
    /// The last name, if there are more.
    pub next_after: Option<TopicName>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Truncated {
    pub partition: PartitionIndex,
    /// The partition's log start after the truncation.
    pub log_start_offset: Offset,
}
