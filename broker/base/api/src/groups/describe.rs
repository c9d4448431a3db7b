//! Descriptions of groups.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{AssignorConfig, GroupPartition};
use crate::forecast::Forecast;

/// A page of groups, by name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GroupList {
    /// The groups.
    pub groups: Vec<GroupSummary>,
    /// The `cursor` of the next page; null on the last page.
    #[schema(required = true)]
    pub next_cursor: Option<String>,
}

/// A group in a list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GroupSummary {
    /// Its name.
    pub group: String,
    /// Its state.
    pub state: GroupState,
    /// Number of members.
    #[schema(value_type = u32)]
    pub members: usize,
}

/// The state of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum GroupState {
    /// The group has no members. Its offsets are kept for a while.
    Empty,
    /// A new assignment will be computed.
    Assigning,
    /// Members are giving up partitions for others.
    Reconciling,
    /// Every member has its partitions.
    Stable,
}

impl GroupState {
    /// The value as text.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Empty => "empty",
            Self::Assigning => "assigning",
            Self::Reconciling => "reconciling",
            Self::Stable => "stable",
        }
    }
}

/// The state of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum MemberState {
    /// The member waits for a new assignment.
    Assigning,
    /// The member has to give up partitions, or waits for partitions of others.
    Reconciling,
    /// The member has all its partitions.
    Stable,
    /// The member gets no partitions, because the group has more members than partitions.
    Idle,
}

impl MemberState {
    /// The value as text.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Assigning => "assigning",
            Self::Reconciling => "reconciling",
            Self::Stable => "stable",
            Self::Idle => "idle",
        }
    }
}

/// A group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GroupDescription {
    /// Its name.
    pub group: String,
    /// Its state.
    pub state: GroupState,
    /// Its generation.
    pub generation: u32,
    /// The assignor; null if the group never had a member.
    #[schema(required = true)]
    pub assignor: Option<String>,
    /// The config of the assignor; absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, value_type = Option<Object>)]
    pub assignor_config: Option<AssignorConfig>,
    /// Why a built-in assignor replaced the requested one; absent if it did not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub fallback: Option<AssignorFallback>,
    /// Its members, ordered by id.
    pub members: Vec<GroupMember>,
    /// Its committed offsets, ordered by topic and partition.
    pub offsets: Vec<GroupLag>,
    /// When its lag is gone at the present rates: 0 if it keeps up, null if never. See `forecast`.
    #[serde(default)]
    #[schema(required = true)]
    pub catch_up_ms: Option<u64>,
    /// When retention can first remove records that it has not read, at the present rates; null if never. See
    /// `forecast`.
    #[serde(default)]
    #[schema(required = true)]
    pub loss_in_ms: Option<u64>,
    /// Whether these two are known, and what they mean; absent at a node of an older version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub forecast: Option<Forecast>,
}

/// A failed assignor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AssignorFallback {
    /// The generation.
    pub generation: u32,
    /// The requested assignor.
    pub assignor: String,
    /// The error.
    pub reason: String,
}

/// A member of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GroupMember {
    /// Its id.
    pub member_id: String,
    /// Its fixed name, which it keeps after a restart, if it has one.
    #[schema(required = true)]
    pub instance_id: Option<String>,
    /// The client's name (`User-Agent`).
    pub client: String,
    /// The topics that it reads.
    pub topics: Vec<String>,
    /// The partitions that it keeps.
    pub assignment: Vec<GroupPartition>,
    /// The partitions that it has to give up.
    pub revoked: Vec<GroupPartition>,
    /// Its state.
    pub state: MemberState,
    /// Milliseconds since its last fetch. Before its first fetch, since it joined or the broker started. Null if its
    /// fetches do not go through the group, as those of Kafka clients.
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
    /// The offset to read next.
    pub committed: u64,
    /// The end of the partition.
    pub high_watermark: u64,
    /// Number of offsets between `committed` and the last stable offset, without deleted ones.
    pub lag: u64,
    /// Age of the record to read next, in milliseconds; 0 if there is none, null if it is unknown.
    #[schema(required = true)]
    pub lag_ms: Option<u64>,
    /// When it was committed, in milliseconds since 1970.
    pub committed_at: i64,
}
