//! The sums of many topics, with the first few of them. Not here: the description of one topic (`topics`).

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::topics::Topic;

/// The topics that match a request.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct TopicSummary {
    /// The sums of all these topics, whatever the limit is.
    pub totals: TopicTotals,
    /// The first topics in the requested order.
    pub topics: Vec<Topic>,
}

/// Sums over topics.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct TopicTotals {
    /// The number of topics.
    pub topics: u64,
    /// Topics with a tier.
    pub tiered_topics: u64,
    /// Topics with a partition that is unavailable or has no leader.
    pub unavailable_topics: u64,
    /// Active and retiring partitions.
    pub partitions: u64,
    /// Partitions with a replica that is not in sync.
    pub partitions_not_in_sync: u64,
    /// Stored offsets. Compacted records and transaction markers also count.
    pub offsets: u64,
    /// Bytes on the disks, of one replica of each partition.
    pub local_bytes: u64,
    /// Bytes in the object store.
    pub store_bytes: u64,
    /// Bytes that wait for their upload.
    pub pending_bytes: u64,
}
