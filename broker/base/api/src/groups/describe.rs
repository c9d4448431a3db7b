//! Descriptions of groups.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{AssignorConfig, GroupPartition};
use crate::forecast::Forecast;
use crate::word::words;

/// A page of consumer groups, ordered by name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GroupList {
    /// The groups.
    pub groups: Vec<GroupSummary>,
    /// The `cursor` of the next page; null on the last page.
    #[schema(required = true)]
    pub next_cursor: Option<String>,
}

/// A summary of a consumer group, as shown in a list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GroupSummary {
    /// The group's name.
    pub group: String,
    /// The group's state.
    pub state: GroupState,
    /// Number of members.
    #[schema(value_type = u32)]
    pub members: usize,
}

words! {
    /// The state of a consumer group.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, ToSchema)]
    pub enum GroupState {
        /// The group has no members. Its offsets are kept for a while.
        Empty = "empty",
        /// A new assignment will be computed.
        Assigning = "assigning",
        /// Members are giving up partitions for others.
        Reconciling = "reconciling",
        /// Every member owns its assigned partitions.
        Stable = "stable",
    }
}

words! {
    /// The state of a member.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, ToSchema)]
    pub enum MemberState {
        /// The member waits for a new assignment.
        Assigning = "assigning",
        /// The member must give up partitions, or is waiting for other members to give up theirs.
        Reconciling = "reconciling",
        /// The member has all its partitions.
        Stable = "stable",
        /// The assignor gives the member no partitions, for example because there are more members than partitions.
        Idle = "idle",
    }
}

/// A consumer group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GroupDescription {
    /// The group's name.
    pub group: String,
    /// The group's state.
    pub state: GroupState,
    /// The group's generation.
    pub generation: u32,
    /// The assignor; null if the group never had a member, or if its classic members assign the partitions themselves.
    #[schema(required = true)]
    pub assignor: Option<String>,
    /// The config of the assignor; absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    pub assignor_config: Option<AssignorConfig>,
    /// Why the assignor that is set for the group is not used; absent if it is used, or if none is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub assignor_warning: Option<String>,
    /// Present if the members use Kafka's classic group protocol.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub classic: Option<ClassicGroup>,
    /// Why the group fell back from the requested assignor to a built-in one, or in a classic group to the assignment
    /// of its leader; absent if it did not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fallback: Option<AssignorFallback>,
    /// The group's members, ordered by id.
    pub members: Vec<GroupMember>,
    /// The group's committed offsets, ordered by topic and partition.
    pub offsets: Vec<GroupLag>,
    /// The partitions that the group reads and in which it has no committed offset, ordered by topic and partition;
    /// absent if there are none. The group's lag is the sum of the lags here and in `offsets`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub uncommitted: Vec<UncommittedLag>,
    /// Estimated time until the group has no lag, at current throughput: 0 if it is keeping up, null if it will never
    /// catch up. See `forecast`.
    #[serde(default)]
    #[schema(required = true)]
    pub catch_up_ms: Option<u64>,
    /// Estimated time until retention can first delete records that the group has not read, at current throughput; null
    /// if never. See `forecast`.
    #[serde(default)]
    #[schema(required = true)]
    pub loss_in_ms: Option<u64>,
    /// Whether `catch_up_ms` and `loss_in_ms` are known, and what they mean.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forecast: Option<Forecast>,
}

/// A group whose members use Kafka's classic group protocol.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ClassicGroup {
    /// The assignment strategy that the members have agreed on, such as `range`.
    pub protocol: String,
    /// Why an assignor module cannot assign the group's partitions; absent if it can.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub module_obstacle: Option<String>,
}

/// A fallback to a built-in assignor, or to the leader of a classic group, after the requested assignor failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AssignorFallback {
    /// The group generation in which the assignor failed.
    pub generation: u32,
    /// The requested assignor.
    pub assignor: String,
    /// Why the assignor failed.
    pub reason: String,
}

/// A member of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GroupMember {
    /// The member's id.
    pub member_id: String,
    /// The instance id of a static member, which stays the same across restarts; null for other members.
    #[schema(required = true)]
    pub instance_id: Option<String>,
    /// The client's name (`User-Agent`).
    pub client: String,
    /// The topics that the member reads.
    pub topics: Vec<String>,
    /// The partitions that the member keeps.
    pub assignment: Vec<GroupPartition>,
    /// The partitions that the member must give up.
    pub revoked: Vec<GroupPartition>,
    /// The member's state.
    pub state: MemberState,
    /// Milliseconds since the member's last fetch. Before its first fetch, the time since it joined or the broker
    /// started. Null if its fetches do not go through the group, as with Kafka clients.
    #[schema(required = true)]
    pub last_fetch_ago_ms: Option<u64>,
    /// The member is removed when `last_fetch_ago_ms` reaches this value.
    #[schema(required = true)]
    pub max_poll_interval_ms: Option<u64>,
}

/// The committed offset and the lag of a group in one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GroupLag {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: u32,
    /// The committed offset, which is the next offset to read.
    pub committed: u64,
    /// The partition's high watermark.
    pub high_watermark: u64,
    /// Number of offsets between `committed` and the last stable offset, excluding deleted offsets.
    pub lag: u64,
    /// Age of the next record to read, in milliseconds; 0 if there is none, null if the age is unknown.
    #[schema(required = true)]
    pub lag_ms: Option<u64>,
    /// When the offset was committed, in milliseconds since 1970.
    pub committed_at: i64,
}

/// The lag of a group in a partition in which it has no committed offset.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UncommittedLag {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: u32,
    /// The offset at which the group starts. Null if the broker does not know it, as for Kafka consumers, which apply
    /// their own `auto.offset.reset`. `lag` and `lag_ms` then count from the log start, and are upper bounds.
    #[schema(required = true)]
    pub start: Option<u64>,
    /// The partition's high watermark.
    pub high_watermark: u64,
    /// Number of offsets between `start` and the last stable offset.
    pub lag: u64,
    /// Age of the first record to read, in milliseconds; 0 if there is none, null if the age is unknown.
    #[schema(required = true)]
    pub lag_ms: Option<u64>,
}
