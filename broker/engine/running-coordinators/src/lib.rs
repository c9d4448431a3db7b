//! The running coordinators of consumer groups, queues and transactions, and the way to them from any node.
//!
//! Groups and transactions keep their state in the partitions of an internal topic (`shards`). Queues use the
//! coordinators of groups. Start with [`Groups`], [`Queues`] or [`Transactions`].
//!
//! Not here: their rules, which need no I/O (`levada_coordinator`), and all that stores the records of users, such as
//! dead letters (`levada_engine`).

mod groups;
mod pattern;
mod queue_types;
mod queues;
mod shards;
mod transactions;

pub use groups::{
    AssignorName, AssignorVote, CommitWhat, CommittedOffset, Forecast, GroupActivity, GroupCursor, GroupDescription,
    GroupFetch, GroupFetched, GroupKind, GroupOptions, GroupPart, GroupPosition, GroupSelection, GroupSettingError,
    GroupStats, GroupTopic, Groups, HoldReplies, JoinGroup, KafkaGroupError, Lag, LastFetches, Loss, Membership,
    OffsetCommit, PendingOffsets, QueueHolds, ReadOutlooks, RejectRecords, TransactionOffset, TransactionOffsets,
    UnknownAssignor, highest_reset_epoch, new_member_id, pending_error, refuse_internal, split_reset_epoch,
    with_reset_epoch,
};
pub use pattern::{PatternError, select_by_pattern};
pub use queue_types::OwnWorker;
pub use queues::{
    Acknowledge, Acquired, DEFAULT_REJECT_REASON, PutQueue, Queues, Receive, Received, ReceivedPart, ShareFetch,
    ShareFetched, ShareGroup, ShareOffset, SharePartition, missing_records, new_lock_id, queue_result,
};
pub use shards::{
    CoordinatorHandle, Entry, Kind, LeaderEpochs, RELOAD_BACKOFF, Route, ShardCall, ShardSet, TopicCreator, index_of,
    start_ticker, topic_config, update_topic_config,
};
pub use transactions::{
    KeptResult, LeaderMarkers, MarkerSender, OpenTransactions, Sent, TransactionKind, TransactionRoute, Transactions,
    TransactionsCoordinator, is_written, producer_of,
};
