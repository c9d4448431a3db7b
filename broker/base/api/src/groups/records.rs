//! The responses to a member's fetches and heartbeats. `record_out` writes the records themselves.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{GroupPartition, MemberState};
use crate::record_schema::{GapCause, GroupRecord};

/// The cursor of a fetch, if it is too long for a URL.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"cursor": ""}))]
pub struct ReadGroup {
    /// The cursor of the member's last response; empty if there is none.
    pub cursor: String,
}

/// Records of a member's partitions.
#[derive(Debug, ToSchema)]
pub struct GroupRecords {
    /// The records, in order within each partition.
    pub records: Vec<GroupRecord>,
    /// Offsets that were skipped; absent if there are none.
    #[schema(nullable = false)]
    pub gaps: Option<Vec<GroupGap>>,
    /// Partitions in which the member could not continue at its position; absent if there are none.
    #[schema(nullable = false)]
    pub resets: Option<Vec<OffsetReset>>,
    /// The cursor after the records, for the next fetch and for a commit.
    pub cursor: String,
    /// The group's generation.
    pub generation: u32,
    /// The partitions that the member keeps.
    pub assignment: Vec<GroupPartition>,
    /// The partitions that the member has to give up. Its next fetch does this.
    pub revoked: Vec<GroupPartition>,
    /// When the revoked partitions are taken from the member, in milliseconds since 1970; null if there are none.
    #[schema(required = true)]
    pub revoke_deadline_ms: Option<i64>,
    /// The state of the member.
    pub state: MemberState,
}

/// The state of a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GroupHeartbeat {
    /// The group's generation.
    pub generation: u32,
    /// The partitions that the member keeps.
    pub assignment: Vec<GroupPartition>,
    /// The partitions that the member has to give up. Its next fetch does this.
    pub revoked: Vec<GroupPartition>,
    /// When the revoked partitions are taken from the member, in milliseconds since 1970; null if there are none.
    #[schema(required = true)]
    pub revoke_deadline_ms: Option<i64>,
    /// The state of the member.
    pub state: MemberState,
}

/// Offsets in a topic of the group that cannot be read any more.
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
    /// The reason.
    pub cause: GapCause,
}

/// A partition in which a member could not continue at its position.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OffsetReset {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: u32,
    /// Where it continues.
    pub offset: u64,
    /// The reason.
    pub cause: ResetCause,
}

/// Why a member could not continue at its position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ResetCause {
    /// The committed offset has expired, so `start` was used.
    Expired,
    /// The records at its position were deleted; it continues at the first offset.
    BelowStart,
    /// Its position was beyond the end, so `start` was used.
    BeyondEnd,
}
