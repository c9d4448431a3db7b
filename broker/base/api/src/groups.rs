//! Consumer groups: joining, reading, committing and rejecting as a member, and groups as a whole.
//!
//! Not here: the format of cursors, which only the server reads.

mod commit;
mod describe;
mod join;
mod offsets;
mod place;
mod records;
mod reject;

#[cfg(feature = "openapi")]
pub(crate) use self::{commit::CommitFields, offsets::PLACE_RULE};
pub use commit::{CommitGroup, CommittedGroup, RefusedCommit};
pub use describe::{
    AssignorFallback, ClassicGroup, GroupDescription, GroupLag, GroupList, GroupMember, GroupState, GroupSummary,
    MemberState, UncommittedLag,
};
pub use join::{AssignorConfig, AssignorWord, JoinGroup, JoinedGroup, SetGroupAssignor};
pub use offsets::{GroupOffset, GroupOffsets, OffsetPlace, SetGroupOffset, SetGroupOffsets, SetGroupOffsetsResult};
pub use place::{GroupPartition, GroupPlace, GroupStart};
pub use records::{GroupGap, GroupHeartbeat, GroupRecords, OffsetReset, ReadGroup, ResetCause};
pub use reject::{DeadLetters, RejectRecords};
