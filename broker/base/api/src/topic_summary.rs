//! Totals over many topics, with the first few topics. Not here: the description of one topic (`topics`).

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::topics::Topic;

/// A summary of the topics that match a request.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct TopicSummary {
    /// The totals over all matching topics, regardless of the limit.
    pub totals: TopicTotals,
    /// The first topics in the requested order.
    pub topics: Vec<Topic>,
}

/// Totals over a set of topics.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct TopicTotals {
    /// The number of topics.
    pub topics: u64,
    /// Number of topics that use tiered storage.
    pub tiered_topics: u64,
    /// Number of topics with an unavailable or leaderless partition.
    pub unavailable_topics: u64,
    /// Number of active and retiring partitions.
    pub partitions: u64,
    /// Number of partitions with an out-of-sync replica.
    pub partitions_not_in_sync: u64,
    /// Number of stored offsets, including those of transaction markers and of records that compaction has removed.
    pub offsets: u64,
    /// Bytes on local disks, counting one replica of each partition.
    pub local_bytes: u64,
    /// Bytes in object storage.
    pub store_bytes: u64,
    /// Bytes waiting to be uploaded to object storage.
    pub pending_bytes: u64,
}
