//! What a node learns from other nodes before it says that a partition or an offset is not there. A single node learns
//! nothing.

use std::sync::Arc;

use levada_engine_errors::ClusterError;
use levada_extension::TopicPartition;
use levada_model::{Offset, PartitionIndex, TopicName};
use levada_topic_catalog::{PartitionHandle, refresh_marks};

use crate::context::Context;

type PartitionOffset = (Arc<PartitionHandle>, Offset);

impl Context {
    /// The partition, if this node knows it.
    pub fn partition_at(&self, at: TopicPartition) -> Option<Arc<PartitionHandle>> {
        self.catalog.topics().by_id(at.topic)?.state().partition(at.partition).cloned()
    }

    /// Catches up with the metadata if an item's partition is unknown. A partition that stays unknown was deleted.
    pub async fn learn_partitions<T>(&self, items: &[T], at: fn(&T) -> TopicPartition) -> Result<(), ClusterError> {
        if items.iter().all(|item| self.partition_at(at(item)).is_some()) { Ok(()) } else { self.catch_up().await }
    }

    /// Catches up with the metadata if a topic is unknown. A topic that stays unknown does not exist.
    pub async fn learn_topics(&self, names: &[TopicName]) -> Result<(), ClusterError> {
        if names.iter().all(|name| self.catalog.get(name).is_some()) { Ok(()) } else { self.catch_up().await }
    }

    /// Catches up until the items' partitions and offsets are known on this node, unless they do not exist.
    pub async fn learn_offsets<T>(
        &self,
        items: &[T],
        locate: fn(&Self, &T) -> Option<PartitionOffset>,
    ) -> Result<(), ClusterError> {
        if items.iter().any(|item| locate(self, item).is_none()) {
            self.catch_up().await?;
        }
        let located = items.iter().filter_map(|item| locate(self, item));
        let behind: Vec<_> = located
            .filter_map(|(partition, offset)| (offset > partition.high_watermark()).then_some(partition))
            .collect();
        if behind.is_empty() {
            return Ok(());
        }
        refresh_marks(&behind).await?;
        // For a moment, a replaced leader may not know of its successor.
        if items
            .iter()
            .filter_map(|item| locate(self, item))
            .any(|(partition, offset)| offset > partition.high_watermark())
        {
            self.catch_up().await?;
            refresh_marks(&behind).await?;
        }
        Ok(())
    }

    /// The partition of the topic with this name, if this node knows it.
    pub fn partition_named(&self, topic: &TopicName, index: PartitionIndex) -> Option<Arc<PartitionHandle>> {
        self.catalog.get(topic)?.state().partition(index).cloned()
    }
}
