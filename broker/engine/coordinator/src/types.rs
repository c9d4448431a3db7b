//! Requests to the coordinator of groups, and their results. Those of Kafka clients are in `kafka`.
//!
//! Not here: errors (`error`).

pub(crate) mod kafka;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use levada_extension::{AssignorInput, TopicPartition};
use levada_model::{
    GroupName, InstanceId, LeaderEpoch, MemberId, Offset, PartitionIndex, Tick, TimeRange, Timestamp, TopicId,
    TopicName, TransactionOutcome,
};
use serde::{Deserialize, Serialize};

use crate::{ClassicResponse, ClassicView, Producer, Refusal};

/// The settings of a coordinator. All in milliseconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CoordinatorOptions {
    /// How long the first assignment of an empty group waits for more members (`group.initial.rebalance.delay.ms`).
    pub initial_rebalance_delay_ms: u64,
    /// Minimum time between two rebalances of a group, so that many joins cause one rebalance.
    pub rebalance_interval_ms: u64,
    /// How long committed offsets are kept at least, after the group became empty (`offsets.retention.minutes`).
    pub offsets_retention_ms: u64,
}

/// The time of an event. Time-outs use ticks; the time of day is only for what is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Now {
    /// The monotonic time.
    pub tick: Tick,
    /// The time of day. New data is stored with the latest possible time. The age of stored data counts up to the
    /// earliest.
    pub time: TimeRange,
}

/// The number of a rebalance within its group. It increases with each new assignment, also after restarts.
///
/// The first generation of a group is the number of seconds since 2020. So a group that was deleted, or has expired,
/// and is created again repeats no generation: no group has a rebalance every second for ever.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Generation(pub u32);

impl Generation {
    /// The next generation. The first one of a group depends on the time of day.
    pub(crate) fn next(self, now: Timestamp) -> Self {
        /// 2020-01-01, in milliseconds since 1970: seconds since then fit into Kafka's 32 bits with a sign until 2088.
        const ZERO_MS: i64 = 1_577_836_800_000;
        if self != Self::default() {
            return Self(self.0.saturating_add(1));
        }
        let seconds = now.0.saturating_sub(ZERO_MS) / 1_000;
        Self(seconds.clamp(1, i32::MAX.into()).try_into().expect("it was clamped"))
    }
}

/// The generation in which a member became the owner of a partition. With the partition it identifies one uninterrupted
/// ownership.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct AssignmentEpoch(pub u32);

/// The topics, as the coordinator needs them. The engine's catalog implements this.
pub trait TopicsView {
    /// Changes when a topic or partition is created or deleted.
    fn version(&self) -> u64;
    /// The topics that have changed after a version; `None` if that is not known any more.
    fn changed_since(&self, version: u64) -> Option<Vec<TopicId>>;
    /// The topic with this name, if it exists.
    fn topic(&self, name: &TopicName) -> Option<TopicInfo>;
    /// Whether this topic exists, with any name.
    fn has(&self, id: TopicId) -> bool;
    /// The last stable offset of each readable partition of this topic, in order.
    fn ends(&self, id: TopicId) -> Vec<(PartitionIndex, Offset)>;
    /// Whether a partition may have records from this offset on, or gets its next record there. It is false only if
    /// retention has passed the offset, and has left no later record.
    fn retains(&self, partition: TopicPartition, offset: Offset) -> bool;
    /// The active version of the module that a vote names. None for a built-in assignor, and for a vote that names
    /// its version.
    fn assignor_version(&self, _vote: &str) -> Option<u32> {
        None
    }
}

/// A topic and its readable partitions, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicInfo {
    pub id: TopicId,
    /// Partitions that can be read, including retiring ones.
    pub partitions: Vec<PartitionIndex>,
}

/// A record for the coordinator's partition. No value is a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CoordinatorRecord {
    pub key: Bytes,
    pub value: Option<Bytes>,
}

impl CoordinatorRecord {
    /// Bytes of key and value.
    pub fn size_bytes(&self) -> usize {
        self.key.len() + self.value.as_ref().map_or(0, Bytes::len)
    }
}

/// A result with its effects. The state has changed already, so the caller may return the result only when all
/// `records` of this and all earlier steps are durable, in the order of the steps. If they cannot be stored, the
/// coordinator must be loaded again.
#[derive(Clone, Debug)]
#[must_use]
pub struct Step<T> {
    /// The result for the caller.
    pub result: T,
    /// Records to append as one batch.
    pub records: Vec<CoordinatorRecord>,
    /// A part of a transaction to append; `None` if there are `records`.
    pub transactional: Option<TransactionalAppend>,
    /// Members whose partitions have changed: their waiting fetches must check again.
    pub changed: Vec<(GroupName, MemberId)>,
    /// Assignments to compute. The result of each goes to [`Coordinator::assigned`](crate::Coordinator::assigned).
    pub assign: Vec<AssignTask>,
    /// Answers to joins and syncs of classic members, of this step or of earlier ones.
    pub responses: Vec<ClassicResponse>,
    /// Queues that have changed: their waiting workers must check again, and they may have
    /// [dead records](crate::Coordinator::dead_records).
    pub queues: BTreeSet<GroupName>,
}

impl<T> Step<T> {
    /// A result without effects.
    pub fn empty(result: T) -> Self {
        Self {
            result,
            records: Vec::new(),
            transactional: None,
            changed: Vec::new(),
            assign: Vec::new(),
            responses: Vec::new(),
            queues: BTreeSet::new(),
        }
    }

    /// Maps the result, and keeps the effects.
    pub fn map<U>(self, map: impl FnOnce(T) -> U) -> Step<U> {
        let Self { result, records, transactional, changed, assign, responses, queues } = self;
        Step { result: map(result), records, transactional, changed, assign, responses, queues }
    }

    /// This step and a later one as one step, so that one batch stores both.
    ///
    /// # Panics
    /// If one of them is part of a transaction.
    pub fn and<U>(mut self, later: Step<U>) -> Step<(T, U)> {
        assert!(self.transactional.is_none() && later.transactional.is_none(), "only plain steps can be joined");
        let second = self.absorb(later);
        self.map(|first| (first, second))
    }

    /// Adds the effects of a later step, and returns its result.
    pub(crate) fn absorb<U>(&mut self, later: Step<U>) -> U {
        self.records.extend(later.records);
        self.changed.extend(later.changed);
        self.assign.extend(later.assign);
        self.responses.extend(later.responses);
        self.queues.extend(later.queues);
        later.result
    }
}

/// The name of the assignor and its config in a vote.
pub fn split_vote(vote: &str) -> (&str, Option<&str>) {
    vote.split_once(' ').map_or((vote, None), |(name, config)| (name, Some(config)))
}

/// An assignment to compute. The state machine does not do this, since it may take long.
#[derive(Clone, Debug)]
pub struct AssignTask {
    pub group: GroupName,
    /// Identifies the task when its result is returned.
    pub token: u64,
    /// The assignor as members named it: a built-in name or `module:NAME`, which a space and a config may follow.
    pub assignor: Arc<str>,
    /// The principal of a member that has voted for the assignor, or else of the first one, or of a classic group's
    /// leader; `None` if members have no principals.
    pub principal: Option<Arc<str>>,
    /// The input. The engine adds the lags from `committed`.
    pub input: AssignorInput,
    /// Whether it is for a classic group, whose rebalance has begun with the joins.
    pub is_classic: bool,
}

/// An assignor's result was invalid, so the built-in one, or a classic group's leader, replaced it for this generation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssignorFallback {
    pub generation: Generation,
    pub assignor: Arc<str>,
    pub reason: String,
}

/// Where a group starts to read a topic that is new to it, as its member requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Start {
    /// The group starts at the log start.
    Earliest,
    /// The group starts at the end of the log.
    Latest,
    /// The group starts at the first record of this time or later.
    Time(Timestamp),
}

/// Where a group starts in a partition without a committed offset. Fixed when the group started to read the topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PartitionStart {
    /// The group starts at the log start.
    Earliest,
    /// The group starts at this offset, which was the end of the log when the start was fixed.
    Offset(Offset),
    /// The group starts at the first record of `time` or later, but not after `end`.
    Time {
        time: Timestamp,
        /// The end when the group began to read the topic.
        end: Offset,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewMember {
    /// The member's new id, generated by the engine.
    pub member_id: MemberId,
    /// The id of a static member, which survives restarts (KIP-345).
    pub instance_id: Option<InstanceId>,
    /// The client's own name (its user agent).
    pub client: String,
    /// The name of the principal that may use the member. The engine sets it; `None` means any principal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub principal: Option<Arc<str>>,
    /// Topics, at least one, each once.
    pub topics: Vec<TopicName>,
    /// The assignor that it votes for, with its config: any text.
    pub assignor: Arc<str>,
    /// The coordinator removes a member that is silent for longer.
    pub session_timeout_ms: u64,
    /// How long the member may take to release partitions.
    pub rebalance_timeout_ms: u64,
    /// The coordinator removes a member that does not fetch for longer.
    pub max_poll_interval_ms: u64,
    /// Where the group starts in topics that are new to it.
    pub start: Start,
}

/// The response to a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberView {
    pub member_id: MemberId,
    pub generation: Generation,
    /// The partitions that it owns, including revoked ones, in order.
    pub owned_partitions: Vec<OwnedPartition>,
    /// When the coordinator takes the revoked partitions; `None` without any.
    pub revoke_deadline: Option<Tick>,
    pub state: MemberState,
    /// How often a waiting fetch must send a heartbeat, so that the coordinator does not remove the member.
    pub heartbeat_within_ms: u64,
}

/// A partition that a member owns.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnedPartition {
    pub partition: TopicPartition,
    pub topic: TopicName,
    /// Identifies the ownership.
    pub epoch: AssignmentEpoch,
    /// Whether the member must release it with its next fetch. It gets no more records of it.
    pub revoked: bool,
    /// The next offset to read, if any was committed.
    pub committed: Option<Offset>,
    /// The partition's leader epoch at that commit.
    pub committed_in: Option<LeaderEpoch>,
    /// Where to start if nothing is committed.
    pub start: PartitionStart,
    /// Whether a committed offset has expired, so that the group starts again.
    pub expired: bool,
    /// Whether the first offset to read is not known yet: an open transaction has offsets of the partition (KIP-447),
    /// or the start is not fixed. A new owner of the partition waits and is notified.
    pub undecided: bool,
}

/// The state of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberState {
    /// The group will rebalance.
    Assigning,
    /// The member must release partitions, or waits for some.
    Reconciling,
    /// The member owns all its partitions.
    Stable,
    /// The member is stable and has no partitions.
    Idle,
}

/// A commit of one partition by a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberCommit {
    pub partition: TopicPartition,
    /// The next offset to read. The engine has checked that it is not beyond the end.
    pub offset: Offset,
    pub leader_epoch: LeaderEpoch,
    /// The ownership epoch in which the records of a cursor were delivered. Such a commit never moves the offset back.
    /// `None` means an explicit offset, which may move it back.
    pub epoch: Option<AssignmentEpoch>,
}

/// The results of a commit by partition, in the order of the request. `Ok` is the committed offset.
pub type CommitResults = Vec<Result<Committed, Refusal>>;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Committed {
    /// The next offset to read.
    pub offset: Offset,
    /// The partition's leader epoch at the commit.
    pub leader_epoch: LeaderEpoch,
    /// The time of the commit.
    pub committed_at: Timestamp,
    /// The consumer's own metadata; empty for commits over HTTP.
    pub metadata: String,
}

/// The state of a group (the names of KIP-848).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GroupState {
    /// The group has no members, and its offsets will expire.
    Empty,
    /// The group will get a new assignment.
    Assigning,
    /// Members release partitions, and others wait for these.
    Reconciling,
    /// Each member owns all its partitions.
    Stable,
}

/// An entry in the list of groups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupSummary {
    pub group: GroupName,
    pub state: GroupState,
    pub members: usize,
}

/// The description of a group.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct GroupView {
    pub state: GroupState,
    pub generation: Generation,
    /// The assignor in use; `None` for a group that never had a member.
    pub assignor: Option<Arc<str>>,
    /// Why the present assignment is from the built-in assignor or from the leader, if it replaced an invalid one.
    pub fallback: Option<AssignorFallback>,
    /// The state of the classic protocol, or `None` unless the members have chosen one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub classic: Option<ClassicView>,
    /// The members, sorted by id.
    pub members: Vec<MemberSummary>,
    pub offsets: Vec<(TopicPartition, Committed)>,
}

/// An entry in the list of members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberSummary {
    /// The member as it sees itself.
    pub view: MemberView,
    pub instance_id: Option<InstanceId>,
    /// The client's own name.
    pub client: String,
    pub topics: Vec<TopicName>,
    /// The partitions of a classic consumer, as its leader or a module has assigned them. They need not exist.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub classic_assignment: BTreeMap<TopicName, BTreeSet<PartitionIndex>>,
}

/// When a member last fetched. This is not stored, so a coordinator that is loaded counts from then.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LastFetch {
    /// The last fetch, or the join before the first fetch.
    pub at: Tick,
    /// The member is removed this long after it.
    pub max_poll_interval_ms: u64,
}

/// A part of a transaction to append to the log. Such a step has no other records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TransactionalAppend {
    /// Records that take effect when their transaction commits, as one transactional batch.
    Offsets {
        /// The producer, with the epoch of its transaction.
        producer: Producer,
        /// The records to append. Never empty.
        records: Vec<CoordinatorRecord>,
    },
    /// The end of a producer's transaction, as a control batch.
    Marker(OffsetsMarker),
}

/// The end of a transaction in the coordinator's partition. It applies to all groups there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct OffsetsMarker {
    /// The producer, with the epoch of the marker, which is higher than that of the transaction (KIP-890).
    pub producer: Producer,
    /// The epoch of the transaction coordinator.
    pub coordinator_epoch: i32,
    /// Whether the transaction commits or aborts.
    pub outcome: TransactionOutcome,
}
