//! Metric samples: what the broker did in one second, and its sizes at the end of that second.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::groups::GroupState;
use crate::processors::ProcessorState;

/// Recent metric samples.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct SampleList {
    /// The samples, oldest first.
    pub samples: Vec<Sample>,
}

/// What the broker did in one interval. Divide a count by `interval_ms` to get a rate.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Sample {
    /// The end of the interval, in milliseconds since 1970. It increases with each sample.
    pub time: i64,
    /// The length of the interval: about 1000.
    pub interval_ms: u64,
    /// The metrics of the responding node.
    pub broker: BrokerSample,
    /// The responding node's 100 busiest topics, busiest first, excluding idle and internal topics.
    pub topics: Vec<TopicSample>,
    /// The 100 groups with the highest lag, highest first, excluding internal groups.
    pub groups: Vec<GroupSample>,
    /// At most 100 processors: failed ones first, then by lag.
    pub processors: Vec<ProcessorSample>,
    /// How many topics, groups and processors did not fit into the lists.
    pub omitted: OmittedSamples,
    /// The `broker` and `topics` metrics of all nodes; absent in a single-node cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<ClusterSample>,
}

/// The metrics of all nodes for one interval. The counts of other nodes come from their latest samples, scaled to this
/// interval.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ClusterSample {
    /// The totals over `nodes`. For `write_p99_ms` and `topics`, the maximum is used instead.
    pub broker: BrokerSample,
    /// The 100 busiest topics, busiest first, summed over the topics that the nodes report.
    pub topics: Vec<TopicSample>,
    /// The nodes that responded, ordered by id.
    pub nodes: Vec<NodeSample>,
    /// The nodes that are missing from `nodes`, because they are down or slow.
    pub missing_nodes: Vec<u32>,
}

/// The metrics of one node for one interval.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct NodeSample {
    /// The node's id.
    pub node: u32,
    /// The node's metrics.
    pub broker: BrokerSample,
}

/// The broker's metrics for one interval.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct BrokerSample {
    /// Records that were stored, excluding internal topics.
    pub records_in: u64,
    /// Records that clients and processors read, before any filter, excluding internal topics.
    pub records_out: u64,
    /// Bytes of batches that were stored, in all topics.
    pub bytes_in: u64,
    /// Bytes of batches that were read, in all topics.
    pub bytes_out: u64,
    /// Records that validators rejected.
    pub records_rejected: u64,
    /// Records that became dead letters.
    pub dead_letters: u64,
    /// The 99th percentile latency of partition appends, from entering the queue until being stored; null if there were
    /// no appends. It can overestimate by up to 13 %.
    #[schema(required = true)]
    pub write_p99_ms: Option<f64>,
    /// CPU time of all modules.
    pub module_cpu_ms: f64,
    /// Current memory use of module instances.
    pub module_memory_bytes: u64,
    /// Current size of all log segments.
    pub log_bytes: u64,
    /// Number of currently open HTTP connections, including WebSockets.
    pub connections: u64,
    /// Number of currently open transactions.
    pub transactions_open: u64,
    /// Current number of topics, excluding internal topics.
    pub topics: u64,
}

/// The metrics of a topic for one interval.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TopicSample {
    /// The topic's name.
    pub topic: String,
    /// Records that were stored.
    pub records_in: u64,
    /// Records that were read.
    pub records_out: u64,
    /// Bytes of batches that were stored.
    pub bytes_in: u64,
}

/// The metrics of a consumer group for one interval.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GroupSample {
    /// The group's name.
    pub group: String,
    /// The group's current state.
    pub state: GroupState,
    /// Current number of members.
    pub members: u64,
    /// The group's current lag, summed over its committed offsets.
    pub lag: u64,
    /// How far the group's committed offsets advanced. The first commit in a partition does not count.
    pub committed: u64,
}

/// The metrics of a processor for one interval.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ProcessorSample {
    /// The processor's name.
    pub processor: String,
    /// The processor's current state.
    pub state: ProcessorState,
    /// The processor's current lag, summed over its tasks.
    pub lag: u64,
    /// Records that the processor read.
    pub records_in: u64,
    /// Records that the processor wrote.
    pub records_out: u64,
    /// Records that failed.
    pub errors: u64,
}

/// How many entries a sample leaves out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OmittedSamples {
    /// Number of omitted topics that were not idle.
    pub topics: u64,
    /// Number of omitted groups.
    pub groups: u64,
    /// Number of omitted processors.
    pub processors: u64,
}
