//! The times of a cluster. They decide only when something is tried: no guarantee depends on them.

/// All times of the cluster's rules. Tests shorten them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClusterTiming {
    /// The time between two heartbeats of a node.
    pub heartbeat_ms: u64,
    /// A node without a heartbeat for this long is dead.
    pub session_ms: u64,
    /// A follower that was last complete this long ago leaves the in-sync set.
    pub replica_lag_ms: u64,
    /// A follower that has not fetched for this long no longer shows its leader that it still leads.
    pub contact_ms: u64,
    /// The first replica becomes the leader again when it has been in sync for this long.
    pub preferred_leader_ms: u64,
    /// The copies and the vote of a node go to other nodes when it has been dead for this long.
    pub replace_dead_ms: u64,
}

impl Default for ClusterTiming {
    fn default() -> Self {
        Self {
            heartbeat_ms: 500,
            session_ms: 6_000,
            replica_lag_ms: 10_000,
            contact_ms: 2_000,
            preferred_leader_ms: 30_000,
            replace_dead_ms: 600_000,
        }
    }
}
