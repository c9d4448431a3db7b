//! The list of the bounded, push and live queries that run.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The queries that run in the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RunningQueryList {
    /// At most 1,000 entries, those with the most CPU time first.
    pub queries: Vec<RunningQuery>,
    /// How many more there are.
    pub omitted: u64,
    /// The nodes whose queries are missing: they are down or slow, or a node has an older version.
    pub missing_nodes: Vec<u32>,
}

/// All runs of one text for one principal on one node. The runs differ in their parameters or options.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RunningQuery {
    /// The first 2,000 characters of the `SELECT`, without the values of its parameters.
    pub sql: String,
    /// The principal of the viewers.
    pub principal: String,
    /// The subjects of some viewers that hold tickets, at most 10.
    pub subjects: Vec<String>,
    /// The node to which the viewers are connected.
    pub node: u32,
    /// The topics that the query reads.
    pub topics: Vec<String>,
    /// Whether the query continues after the stored records.
    pub push: bool,
    /// The clients that get its rows. A shared run stays for 30 seconds after its last viewer.
    pub viewers: u64,
    /// The runs that compute the rows.
    pub runs: u64,
    /// When the oldest run began, in milliseconds since 1970.
    pub since: i64,
    /// Whether a new record reaches only the runs whose `WHERE` names its value.
    pub routed: bool,
    /// Whether viewers with equal parameters and options share a run.
    pub shared: bool,
    /// Whether an index finds the first rows, so that a run scans no table.
    pub indexed: bool,
    /// The records that the runs have read.
    pub read: u64,
    /// The memory of their states and rows.
    pub memory_bytes: u64,
    /// How long they have computed, in milliseconds. On a busy node it is more than the CPU time.
    pub cpu_ms: u64,
    /// Statements that give the same rows without a scan for each value of a parameter.
    #[schema(required = true)]
    pub advice: Option<String>,
    /// Only a live query has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub live: Option<LiveCosts>,
}

/// What the versions of a live query cost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LiveCosts {
    /// How often the runs have computed the query.
    pub computations: u64,
    /// How many of these computations have given a new version.
    pub versions: u64,
    /// The mean time of one computation, in microseconds.
    pub cpu_us: u64,
    /// The mean number of records that one computation reads.
    pub read: u64,
    /// When the clock starts a computation.
    pub clock: LiveClock,
    /// Whether its aggregate can keep its groups, so that a computation reads only the new records.
    pub keeps_groups: bool,
}

/// When the clock starts a computation of a live query.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum LiveClock {
    /// Never, because the query does not read the clock.
    None,
    /// When a row enters or leaves a range of time, or a value such as `CURRENT_DATE` changes.
    OnChange,
    /// In each second.
    EachSecond,
}
