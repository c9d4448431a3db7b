//! What a node asks of a partition's replica, and the answers. Batches travel beside these messages, unchanged.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use levada_engine_errors::{ClusterError, QueryError};
use levada_log::{
    AbortedTransaction, AppendNumbers, BatchBuf, BatchError, Damage, ProducerState, Removal, SequenceCheck,
};
use levada_model::{LeaderEpoch, Offset, PartitionIndex, Principal, Timestamp, TopicId};
use levada_partition::{
    Acks, AppendResults, Conflicts, Isolation, NewAppend, Partition, PartitionError, PartitionUnavailable, Repeat,
};
use levada_peers::PeerCall;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// Requests for partitions of one node. Each request and each reply has the number of its raw parts.
#[derive(Serialize, Deserialize)]
pub struct PartitionCalls(pub(crate) Vec<(Request, usize)>);

impl PeerCall for PartitionCalls {
    const NAME: &'static str = "partitions";
    type Response = Vec<(Result<Reply, ClusterError>, usize)>;
}

/// A partition in the leader epoch that the caller knows. A node with another epoch does not answer for it.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Target {
    pub(crate) topic: TopicId,
    pub(crate) partition: PartitionIndex,
    pub(crate) epoch: LeaderEpoch,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Request {
    pub(crate) target: Target,
    pub(crate) query: Query,
    /// A node that has not reached this version of the topic does not answer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) topic_version: Option<u64>,
}

/// The state of one replica.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Marks {
    pub(crate) log_start: Offset,
    pub(crate) local_start: Offset,
    pub(crate) last_stable: Offset,
    pub(crate) high_watermark: Offset,
    pub(crate) dropped_end: Offset,
    #[serde(default, skip_serializing_if = "Removal::is_empty")]
    pub(crate) removal: Removal,
    pub(crate) size_bytes: u64,
    pub(crate) unavailable: Option<PartitionUnavailable>,
}

/// An answer, with the marks of the replica after it.
#[derive(Serialize, Deserialize)]
pub struct Reply {
    pub(crate) marks: Marks,
    pub(crate) answer: Result<Answer, QueryError>,
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Query {
    /// One part for each append, with its batches.
    Append(Vec<AppendOptions>),
    Read {
        from: Offset,
        max_bytes: usize,
        bound: Offset,
        isolation: Isolation,
    },
    /// Nothing but the marks of the settled leader.
    Marks,
    /// Answered when all that the leader has accepted is committed.
    Committed,
    /// Runs [`LogQuery::FindRepeats`] at a final leader.
    FinalRepeats(Vec<AppendNumbers>),
    /// Answered with the log start when the replica has removed the records before this offset.
    StartsAt(Offset),
    /// Work on the log, which blocks.
    Log(LogQuery),
}

/// A query of a replica's log. See the methods of the same names in `queries` and `cold_lookups`.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum LogQuery {
    /// A search by time. It names the owner of the search.
    OffsetForTime(Timestamp, Offset, Isolation, Principal),
    OffsetOfLast {
        count: u64,
        end: Offset,
        isolation: Isolation,
        max_bytes: u64,
    },
    EpochAt(Offset),
    EndOfEpoch(LeaderEpoch),
    EndOfBatch(Offset),
    FirstKeyless(Offset, Offset),
    FindRepeats(Vec<AppendNumbers>),
    ProducerStates,
    RequireKeys(Uuid, bool),
    TruncateFront(Offset),
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Answer {
    Nothing,
    Appended(Vec<AppendResults>),
    /// One part, with the batches.
    Chunk {
        gaps: Vec<Damage>,
        next_offset: Offset,
        aborted: Vec<AbortedTransaction>,
    },
    Offset(Offset),
    Record(Offset, Timestamp),
    Epoch(LeaderEpoch, Offset),
    Repeats(Vec<Repeat>),
    Producers(Vec<ProducerState>),
    Truncated(Result<Offset, PartitionError>),
    /// The answer of a log that begins at this offset, after records that only the store has.
    Local(Offset, Box<Answer>),
}

/// A [`NewAppend`] without its batches.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct AppendOptions {
    check: SequenceCheck,
    expected_offset: Option<Offset>,
    #[serde(default, skip_serializing_if = "Conflicts::is_all")]
    conflicts: Conflicts,
    keyless: bool,
    acks: Acks,
    pub(crate) admission: Admission,
}

/// When a leader accepts an append, besides the checks of its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Admission {
    /// The leader accepts the append unless the partition is retiring.
    Active,
    AlsoIfRetiring,
    /// Like `Active`, but only while the topic places records as it did at this version.
    PlacedAt(u64),
}

/// Requests share a call only with those that take about as long.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum QueueKind {
    /// Appends that wait for the followers.
    Commits,
    Appends,
    Files,
    Memory,
    /// Searches that can wait for followers or the controller.
    Searches,
}

impl Query {
    pub(crate) fn queue(&self) -> QueueKind {
        match self {
            Self::Append(appends) if appends.iter().any(|append| append.acks == Acks::All) => QueueKind::Commits,
            Self::Committed => QueueKind::Commits,
            Self::Append(_) => QueueKind::Appends,
            Self::Marks | Self::StartsAt(_) | Self::Log(LogQuery::FindRepeats(_)) => QueueKind::Memory,
            Self::FinalRepeats(_) => QueueKind::Searches,
            Self::Read { .. } | Self::Log(_) => QueueKind::Files,
        }
    }

    /// Whether it is a step of the search for an earlier attempt of a request. An append without bytes only waits for
    /// others.
    pub(crate) fn is_search(&self, parts: &[Bytes]) -> bool {
        matches!(self, Self::Committed | Self::FinalRepeats(_) | Self::Log(LogQuery::FindRepeats(_)))
            || parts.iter().any(Bytes::is_empty)
    }

    /// The bytes of batches that the answer may have, unless one batch is larger.
    pub(crate) fn response_bytes(&self) -> usize {
        if let Self::Read { max_bytes, .. } = self { *max_bytes } else { 0 }
    }

    /// A follower can answer if its bound for this isolation has reached this offset. None: only the leader can.
    pub(crate) fn needs(&self) -> Option<(Isolation, Offset)> {
        match *self {
            Self::Read { bound, isolation, .. } => Some((isolation, bound)),
            Self::Log(
                LogQuery::OffsetForTime(_, end, isolation, _) | LogQuery::OffsetOfLast { end, isolation, .. },
            ) => Some((isolation, end)),
            Self::Log(LogQuery::EpochAt(offset)) => {
                Some((Isolation::ReadUncommitted, Offset(offset.0.saturating_add(1))))
            }
            Self::Log(LogQuery::FirstKeyless(_, end)) => Some((Isolation::ReadUncommitted, end)),
            Self::StartsAt(_) => Some((Isolation::ReadUncommitted, Offset(0))),
            Self::Append(_) | Self::Marks | Self::Committed | Self::FinalRepeats(_) | Self::Log(_) => None,
        }
    }
}

impl LogQuery {
    /// Whether its answer can depend on cold records.
    pub(crate) fn searches_all(&self) -> bool {
        matches!(self, Self::OffsetForTime(..) | Self::OffsetOfLast { .. } | Self::EpochAt(_) | Self::EndOfEpoch(_))
    }
}

impl Answer {
    /// The answer of the log, and its start if there are cold records before it.
    pub(crate) fn split(self) -> (Self, Option<Offset>) {
        if let Self::Local(start, answer) = self { (*answer, Some(start)) } else { (self, None) }
    }

    pub(crate) fn offset(self) -> Option<Offset> {
        if let Self::Offset(offset) = self { Some(offset) } else { None }
    }

    pub(crate) fn epoch(self) -> Option<(LeaderEpoch, Offset)> {
        if let Self::Epoch(epoch, offset) = self { Some((epoch, offset)) } else { None }
    }
}

impl QueueKind {
    /// Returns the time after which a call counts as lost.
    pub(crate) fn call_wait(self) -> Duration {
        Duration::from_secs(match self {
            // Longer than a leader waits for a follower that hangs.
            Self::Commits | Self::Appends => 15,
            Self::Files => 8,
            Self::Memory | Self::Searches => 3,
        })
    }
}

impl AppendOptions {
    pub(crate) fn of(append: &NewAppend, admission: Admission) -> Self {
        let NewAppend { check, expected_offset, conflicts, keyless, acks, .. } = *append;
        Self { check, expected_offset, conflicts, keyless, acks, admission }
    }

    /// The append of these batches for the leader of `epoch`. It has its own copy, because the log stamps offsets into
    /// it.
    pub(crate) fn append(self, batches: &Bytes, epoch: LeaderEpoch) -> Result<NewAppend, BatchError> {
        let mut bytes = BytesMut::from(&batches[..]);
        let mut batches = Vec::new();
        while !bytes.is_empty() {
            batches.push(BatchBuf::parse(&mut bytes)?);
        }
        let Self { check, expected_offset, conflicts, keyless, acks, .. } = self;
        Ok(NewAppend {
            expected_offset,
            conflicts,
            keyless,
            acks,
            leader_epoch: Some(epoch),
            ..NewAppend::new(batches, check)
        })
    }
}

impl Marks {
    pub(crate) fn of(replica: &Partition) -> Self {
        // In this order, so that none is beyond the next.
        Self {
            log_start: replica.log_start(),
            local_start: replica.local_start(),
            last_stable: replica.last_stable_offset(),
            high_watermark: replica.high_watermark(),
            dropped_end: replica.dropped_end(),
            removal: replica.removal(),
            size_bytes: replica.size_bytes(),
            unavailable: replica.check_available().err(),
        }
    }

    pub(crate) fn empty_at(start: Offset) -> Self {
        Self { log_start: start, last_stable: start, high_watermark: start, ..Self::default() }
    }

    pub(crate) fn raise(&mut self, to: Self) {
        *self = Self {
            log_start: self.log_start.max(to.log_start),
            local_start: self.local_start.max(to.local_start),
            last_stable: self.last_stable.max(to.last_stable),
            high_watermark: self.high_watermark.max(to.high_watermark),
            dropped_end: self.dropped_end.max(to.dropped_end),
            removal: self.removal.union(to.removal),
            ..to
        };
    }
}
