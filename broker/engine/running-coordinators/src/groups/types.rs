//! Requests and results of the calls on consumer groups.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use levada_api::{AssignorFallback, ClassicGroup, GroupLag, GroupMember, OffsetReset, UncommittedLag};
use levada_coordinator::{AssignmentEpoch, GroupState, MemberState, Start};
use levada_metadata::StartPosition;
use levada_model::{
    GroupName, InstanceId, MemberId, ModuleRef, Offset, PartitionIndex, Timestamp, TopicId, TopicName, limits,
};
use levada_reads::Fetched;

use super::forecast::Forecast;

/// The settings of all consumer groups and queues.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupOptions {
    /// How long the first assignment of an empty group waits for more members.
    pub initial_rebalance_delay: Duration,
    /// The least time between two rebalances of a group, so that several joins cause one.
    pub rebalance_interval: Duration,
    /// How long committed offsets are kept after the group became empty.
    pub offsets_retention: Duration,
    /// The maximum memory for the open records of the queues that this node coordinates.
    pub queue_memory_bytes: usize,
}

impl Default for GroupOptions {
    fn default() -> Self {
        Self {
            initial_rebalance_delay: Duration::from_millis(limits::INITIAL_REBALANCE_DELAY_MS),
            rebalance_interval: Duration::from_millis(limits::REBALANCE_INTERVAL_MS),
            offsets_retention: Duration::from_millis(limits::OFFSETS_RETENTION_MS),
            queue_memory_bytes: (1 << 30) / limits::QUEUE_MEMORY_DIVISOR,
        }
    }
}

/// The number of consumer groups in each state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GroupStats {
    /// The number of groups without members.
    pub empty: u64,
    /// A new assignment is being computed.
    pub assigning: u64,
    /// Members give up partitions, or begin to read them.
    pub reconciling: u64,
    /// Every member has its assignment.
    pub stable: u64,
    pub members: u64,
}

/// A commit of one partition that does not come from a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetCommit {
    pub topic: TopicName,
    pub partition: PartitionIndex,
    /// The next offset to read.
    pub offset: StartPosition,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedOffset {
    pub topic: TopicName,
    pub partition: PartitionIndex,
    /// The next offset to read.
    pub committed: Offset,
    pub high_watermark: Offset,
    /// Offsets between the committed one, or the log start if that is higher, and the last stable one.
    pub lag: u64,
    pub committed_at: Timestamp,
}

/// The positions of a member, as in a cursor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupCursor {
    pub group: GroupName,
    /// The positions, sorted by topic and partition, with at most one for each partition.
    pub positions: Vec<GroupPosition>,
}

/// The position of a member in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupPosition {
    pub topic: TopicId,
    pub partition: PartitionIndex,
    /// The holding in which the records before `next` were delivered.
    pub epoch: AssignmentEpoch,
    /// The next offset to read.
    pub next: Offset,
}

/// The assignors, by the names that members use.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum AssignorName {
    /// Each member gets neighbouring partitions of each topic.
    Range,
    /// The members get the partitions in turn.
    RoundRobin,
    /// Evenly, with as few moved partitions as possible.
    Sticky,
    /// Assigns partitions in the same way as `sticky`.
    #[default]
    CooperativeSticky,
    Module {
        module: ModuleRef,
        /// The module's config: JSON text of at most `ASSIGNOR_CONFIG_BYTES_MAX`. `None` means `{}`.
        config: Option<Box<str>>,
    },
}

impl AssignorName {
    /// The text with which members vote for it: its name and, for a module with a config, a space and the config.
    pub fn vote(&self) -> Cow<'static, str> {
        match self {
            Self::Range => "range".into(),
            Self::RoundRobin => "round-robin".into(),
            Self::Sticky => "sticky".into(),
            Self::CooperativeSticky => "cooperative-sticky".into(),
            Self::Module { module, config: None } => format!("module:{module}").into(),
            Self::Module { module, config: Some(config) } => format!("module:{module} {config}").into(),
        }
    }
}

/// A request to join. The timeouts are within the bounds of `limits`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinGroup {
    /// Topics to read, at least one, each once, at most `GROUP_TOPICS_MAX`.
    pub topics: Vec<TopicName>,
    /// The assignor for which the member votes.
    pub assignor: AssignorName,
    /// The member is removed after this time without a heartbeat.
    pub session_timeout_ms: u64,
    /// How long the member may take to give up partitions.
    pub rebalance_timeout_ms: u64,
    /// The member is removed after this time without a fetch.
    pub max_poll_interval_ms: u64,
    /// Where the group starts in those of its topics that are new to it.
    pub start: Start,
    /// The id of a static member, which survives restarts (KIP-345).
    pub instance_id: Option<InstanceId>,
    /// The name of the client (its user agent); the first `CLIENT_BYTES_MAX` bytes are kept.
    pub client: String,
}

/// The membership, in every response to a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Membership {
    pub member_id: MemberId,
    pub generation: u32,
    /// The partitions that it holds and keeps, by topic and partition.
    pub assignment: Vec<(TopicName, PartitionIndex)>,
    /// The partitions that it must give up, likewise.
    pub revoked: Vec<(TopicName, PartitionIndex)>,
    /// When the member loses the partitions that it has not given up. `None` if there are no such partitions.
    pub revoke_deadline: Option<Timestamp>,
    pub state: MemberState,
}

#[derive(Clone, Debug)]
pub struct GroupFetch {
    /// The member's positions; `None` means the committed offsets, or where the group started.
    pub cursor: Option<GroupCursor>,
    /// The maximum number of records, of all partitions together.
    pub max_records: usize,
    /// The byte limit of all partitions together. The first record is returned whatever its size.
    pub max_bytes: usize,
    /// How long to wait for records or another assignment.
    pub wait: Duration,
}

/// The result of a member's fetch.
#[derive(Clone, Debug)]
pub struct GroupFetched {
    pub membership: Membership,
    /// One read for each partition with records or gaps.
    pub parts: Vec<GroupPart>,
    /// The positions after these records.
    pub cursor: GroupCursor,
    /// Positions that were changed.
    pub resets: Vec<OffsetReset>,
}

#[derive(Clone, Debug)]
pub struct GroupPart {
    pub topic: TopicName,
    /// The topic's id, as in cursors.
    pub topic_id: TopicId,
    pub fetched: Fetched,
}

/// The offsets of a member's commit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CommitWhat {
    /// Everything that was delivered up to a cursor. Never moves a committed offset back.
    Cursor(GroupCursor),
    /// The next offsets to read. They may be lower than the committed ones.
    Offsets(Vec<(TopicName, PartitionIndex, Offset)>),
}

/// Records that a member cannot process. They are copied to the dead letters of their topics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RejectRecords {
    /// The records to reject: at least one, and at most `REJECT_RECORDS_MAX`.
    pub records: Vec<(TopicName, PartitionIndex, Offset)>,
    /// Why; the header `error` of the dead letters.
    pub reason: String,
    /// The number of attempts, if known; the header `attempts`.
    pub attempts: Option<u32>,
}

/// Offsets of a group that are committed with a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionOffsets {
    pub group: GroupName,
    /// The member that read the records; `None` for a consumer that only stores its offsets here, which is refused
    /// while the group has members.
    pub member_id: Option<MemberId>,
    /// Each partition at most once.
    pub offsets: Vec<TransactionOffset>,
}

/// The offset of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionOffset {
    pub topic: TopicName,
    pub partition: PartitionIndex,
    /// The next offset to read.
    pub offset: Offset,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupDescription {
    pub group: GroupName,
    pub state: GroupState,
    pub generation: u32,
    /// The assignor in use; `None` for a group that never had a member.
    pub assignor: Option<Arc<str>>,
    /// The assignor's config, as JSON text, if it has one.
    pub assignor_config: Option<Arc<str>>,
    /// Why the assignor that is set for a classic group has no effect.
    pub assignor_warning: Option<String>,
    /// Why the assignment is from the built-in assignor, or from a classic leader, instead of the requested assignor.
    pub fallback: Option<AssignorFallback>,
    /// The state of the classic protocol, or `None` unless the members have chosen one.
    pub classic: Option<ClassicGroup>,
    /// The members, sorted by id.
    pub members: Vec<GroupMember>,
    /// The offsets, sorted by topic and partition, without those of deleted topics.
    pub offsets: Vec<GroupLag>,
    /// The partitions that it reads without a committed offset, in the same order.
    pub uncommitted: Vec<UncommittedLag>,
    /// What becomes of the lag in both.
    pub forecast: Forecast,
}
