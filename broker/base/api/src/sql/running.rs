//! The list of running one-time, push and live queries.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The queries that are running in the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RunningQueryList {
    /// At most 1,000 entries, those with the most CPU time first.
    pub queries: Vec<RunningQuery>,
    /// Number of entries that were left out of the list.
    pub omitted: u64,
    /// The nodes whose queries are missing from the list, because they are down or slow.
    pub missing_nodes: Vec<u32>,
}

/// All runs of the same SQL text by one principal on one node. The runs differ in their parameters or options.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RunningQuery {
    /// The first 2,000 characters of the `SELECT`, without the values of its parameters.
    pub sql: String,
    /// The principal of the subscribers.
    pub principal: String,
    /// The ticket subjects of up to 10 subscribers that use tickets.
    pub subjects: Vec<String>,
    /// The node to which the subscribers are connected.
    pub node: u32,
    /// The topics that the query reads.
    pub topics: Vec<String>,
    /// Whether the query keeps running after it has read the stored records.
    pub push: bool,
    /// Number of subscribers: the clients that receive the query's rows. A shared run continues for 30 seconds after
    /// its last subscriber has left.
    pub viewers: u64,
    /// Number of runs that compute the rows.
    pub runs: u64,
    /// When the oldest run began, in milliseconds since 1970.
    pub since: i64,
    /// Whether a new record is routed only to the runs whose `WHERE` clause names its value.
    pub routed: bool,
    /// Whether subscribers with the same parameters and options share a run.
    pub shared: bool,
    /// Whether an index finds the initial rows, so that a run needs no table scan.
    pub indexed: bool,
    /// Number of records that the runs have read.
    pub read: u64,
    /// The memory that the runs use for their state and rows.
    pub memory_bytes: u64,
    /// How long the runs have spent computing, in milliseconds. On a busy node, this is more than their CPU time.
    pub cpu_ms: u64,
    /// Suggested statements that give the same rows without a scan for each parameter value.
    #[schema(required = true)]
    pub advice: Option<String>,
    /// The costs of a live query; absent for other queries.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub live: Option<LiveCosts>,
}

/// What it costs to compute the versions of a live query.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LiveCosts {
    /// How often the runs have computed the query.
    pub computations: u64,
    /// How many computations produced a new version.
    pub versions: u64,
    /// The mean time of one computation, in microseconds.
    pub cpu_us: u64,
    /// The mean number of records that one computation reads.
    pub read: u64,
    /// When the passage of time triggers a computation.
    pub clock: LiveClock,
    /// Whether the query's aggregate can keep its groups between computations, so that each computation reads only the
    /// new records.
    pub keeps_groups: bool,
}

/// When the passage of time triggers a computation of a live query.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum LiveClock {
    /// Never, because the query does not read the clock.
    None,
    /// When a row enters or leaves a time range, or a value such as `CURRENT_DATE` changes.
    OnChange,
    /// Every second.
    EachSecond,
}
