//! Metric samples: what the broker did in one second, and its sizes at the end of that second.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::groups::GroupState;
use crate::processors::ProcessorState;

/// Recent samples.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct SampleList {
    /// The samples, oldest first.
    pub samples: Vec<Sample>,
}

/// What the broker did in one interval. Divide a count by `interval_ms` to get a rate.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Sample {
    /// The end of the interval, in milliseconds since 1970. It is higher in each sample.
    pub time: i64,
    /// The length of the interval: about 1000.
    pub interval_ms: u64,
    /// The node that responds.
    pub broker: BrokerSample,
    /// Its 100 busiest topics, busiest first, without idle and internal ones.
    pub topics: Vec<TopicSample>,
    /// The 100 groups with the highest lag, highest first, without internal ones.
    pub groups: Vec<GroupSample>,
    /// At most 100 processors: failed ones first, then by lag.
    pub processors: Vec<ProcessorSample>,
    /// How many did not fit into these lists.
    pub omitted: OmittedSamples,
    /// `broker` and `topics` of all nodes; absent if the cluster has one node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub cluster: Option<ClusterSample>,
}

/// All nodes in one interval. The counts of another node are those of its latest sample, scaled to this interval.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ClusterSample {
    /// The sums of `nodes`; for `write_p99_ms` and `topics`, the highest.
    pub broker: BrokerSample,
    /// The 100 busiest topics, busiest first: the sums of what the nodes list.
    pub topics: Vec<TopicSample>,
    /// The nodes that have answered, by id.
    pub nodes: Vec<NodeSample>,
    /// The other nodes: they are down or slow, or a node has an older version.
    pub missing_nodes: Vec<u32>,
}

/// One node in one interval.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct NodeSample {
    /// Its id.
    pub node: u32,
    /// Its numbers.
    pub broker: BrokerSample,
}

/// The broker in one interval.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct BrokerSample {
    /// Records that were stored, without those of internal topics.
    pub records_in: u64,
    /// Records that clients and processors have read, before any filter, without those of internal topics.
    pub records_out: u64,
    /// Bytes of batches that were stored, in all topics.
    pub bytes_in: u64,
    /// Bytes of batches that were read, in all topics.
    pub bytes_out: u64,
    /// Records that validators rejected.
    pub records_rejected: u64,
    /// Records that became dead letters.
    pub dead_letters: u64,
    /// 99 % of the appends to partitions took at most this long, from entering the queue until they were stored; null
    /// without appends. It is up to 13 % too high.
    #[schema(required = true)]
    pub write_p99_ms: Option<f64>,
    /// CPU time of all modules.
    pub module_cpu_ms: f64,
    /// Memory of module instances now.
    pub module_memory_bytes: u64,
    /// Bytes of all log segments now.
    pub log_bytes: u64,
    /// Open HTTP connections now, with WebSockets.
    pub connections: u64,
    /// Open transactions now.
    pub transactions_open: u64,
    /// Number of topics now, without internal ones.
    pub topics: u64,
}

/// A topic in one interval.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TopicSample {
    /// Its name.
    pub topic: String,
    /// Records that were stored.
    pub records_in: u64,
    /// Records that were read.
    pub records_out: u64,
    /// Bytes of batches that were stored.
    pub bytes_in: u64,
}

/// A consumer group in one interval.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GroupSample {
    /// Its name.
    pub group: String,
    /// Its state now.
    pub state: GroupState,
    /// Number of members now.
    pub members: u64,
    /// The sum of the lags of its committed offsets now.
    pub lag: u64,
    /// How far its committed offsets have moved forward. The first commit in a partition does not count.
    pub committed: u64,
}

/// A processor in one interval.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ProcessorSample {
    /// Its name.
    pub processor: String,
    /// Its state now.
    pub state: ProcessorState,
    /// The sum of the lags of its tasks now.
    pub lag: u64,
    /// Records that it has read.
    pub records_in: u64,
    /// Records that it has written.
    pub records_out: u64,
    /// Records that failed.
    pub errors: u64,
}

/// How many entries a sample leaves out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OmittedSamples {
    /// Topics that were not idle.
    pub topics: u64,
    /// Groups.
    pub groups: u64,
    /// Processors.
    pub processors: u64,
}
