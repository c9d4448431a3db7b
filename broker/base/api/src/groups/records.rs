//! The responses to a member's fetches and heartbeats. `record_out` writes the records themselves.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{GroupPartition, MemberState};
use crate::record_schema::{GapCause, GroupRecord};

/// The body of a fetch request, for a cursor that is too long for a URL.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"cursor": ""}))]
pub struct ReadGroup {
    /// The cursor from the last response to this member; empty if there is none.
    pub cursor: String,
}

/// The response to a member's fetch, with records from its partitions.
#[derive(Debug, ToSchema)]
pub struct GroupRecords {
    /// The records, in order within each partition.
    pub records: Vec<GroupRecord>,
    /// Offsets that were skipped; absent if there are none.
    pub gaps: Option<Vec<GroupGap>>,
    /// Partitions in which the member's position was reset; absent if there are none.
    pub resets: Option<Vec<OffsetReset>>,
    /// The cursor after the returned records. Use it for the next fetch and to commit.
    pub cursor: String,
    /// The group's generation.
    pub generation: u32,
    /// The partitions that the member keeps.
    pub assignment: Vec<GroupPartition>,
    /// The partitions that the member must give up. Its next fetch releases them.
    pub revoked: Vec<GroupPartition>,
    /// The deadline at which the revoked partitions are taken from the member, in milliseconds since 1970; null if
    /// there are none.
    #[schema(required = true)]
    pub revoke_deadline_ms: Option<i64>,
    /// The state of the member.
    pub state: MemberState,
}

/// The response to a heartbeat, with the member's assignment and state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GroupHeartbeat {
    /// The group's generation.
    pub generation: u32,
    /// The partitions that the member keeps.
    pub assignment: Vec<GroupPartition>,
    /// The partitions that the member must give up. Its next fetch releases them.
    pub revoked: Vec<GroupPartition>,
    /// The deadline at which the revoked partitions are taken from the member, in milliseconds since 1970; null if
    /// there are none.
    #[schema(required = true)]
    pub revoke_deadline_ms: Option<i64>,
    /// The state of the member.
    pub state: MemberState,
}

/// A range of offsets in one of the group's topics that can no longer be read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GroupGap {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: u32,
    /// The first missing offset.
    pub from: u64,
    /// The offset after the last missing one.
    pub to: u64,
    /// Why the offsets are missing.
    pub cause: GapCause,
}

/// An offset reset in a partition where the member could not continue from its position.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OffsetReset {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: u32,
    /// The offset at which the member continues.
    pub offset: u64,
    /// Why the position was reset.
    pub cause: ResetCause,
}

/// Why a member's position was reset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ResetCause {
    /// The committed offset has expired, so `start` was used.
    Expired,
    /// The records at the position were deleted, so the member continues at the log start offset.
    BelowStart,
    /// The position was beyond the end of the partition, so `start` was used.
    BeyondEnd,
}
