//! Consumer groups: their coordinators, what members do, and offsets that are committed by others.
//!
//! Not here: the rules of groups (`levada_coordinator`), how a coordinator keeps its state (`shards`), dead letters
//! (the engine), and the text form of cursors (the server).

mod activity;
mod assignors;
mod coordinator;
mod fetch;
mod forecast;
mod kafka;
mod kind;
mod marks;
mod member_reader;
mod members;
mod offsets;
mod outlooks;
mod pages;
mod queue_holds;
mod responses;
mod settings;
mod transaction_offsets;
mod types;
mod uncommitted;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use levada_coordinator::{Coordinator, CoordinatorOptions, DeleteError, GroupState, GroupView, StandaloneError};
use levada_engine_errors::GroupError;
use levada_model::{ByteBudget, GroupName, MemberId};
use levada_node_context::Context;
use levada_threads::boxed;
use tokio::sync::Semaphore;

use crate::queue_types::NodeHost;
use crate::shards::{CoordinatorHandle, Route, ShardSet, TopicCreator};

use activity::Ranking;
pub use activity::{GroupActivity, GroupSelection, GroupTopic};
pub use assignors::{AssignorVote, UnknownAssignor};
pub use coordinator::LastFetches;
pub(crate) use coordinator::NEWS_WAIT;
pub use forecast::{Forecast, Lag, Loss};
pub use kafka::KafkaGroupError;
pub use kind::GroupKind;
pub(crate) use kind::Watched;
pub(crate) use marks::{refresh_soon, surviving_soon};
pub use members::new_member_id;
pub use offsets::{highest_reset_epoch, split_reset_epoch, with_reset_epoch};
pub use outlooks::ReadOutlooks;
pub(crate) use pages::{first_of_all, page_of};
pub use queue_holds::{HoldReplies, QueueHolds};
pub use settings::GroupSettingError;
pub(crate) use transaction_offsets::EndTransactionError;
pub use transaction_offsets::{PendingOffsets, pending_error};
pub use types::{
    AssignorName, CommitWhat, CommittedOffset, GroupCursor, GroupDescription, GroupFetch, GroupFetched, GroupOptions,
    GroupPart, GroupPosition, GroupStats, JoinGroup, Membership, OffsetCommit, RejectRecords, TransactionOffset,
    TransactionOffsets,
};

/// The maximum number of logs whose segments are read for forecasts at the same time.
const RETENTION_READS_MAX: usize = 2;

/// A handle to the coordinator of some groups on this node.
pub(crate) type GroupCoordinator = CoordinatorHandle<GroupKind>;
/// The way to such a coordinator from any node.
type GroupRoute = Route<GroupKind>;

pub struct Groups {
    context: Arc<Context>,
    shards: Arc<ShardSet<GroupKind>>,
    ranking: parking_lot::Mutex<Ranking>,
    retention_reads: Arc<Semaphore>,
}

impl Groups {
    /// Loads no coordinator yet: see [`start_ticker`](crate::start_ticker). `scratch_dir` is the folder for temporary
    /// files.
    pub fn new(
        options: &GroupOptions,
        context: Arc<Context>,
        topics: Arc<dyn TopicCreator>,
        scratch_dir: PathBuf,
    ) -> Self {
        let queue_memory = ByteBudget::new(options.queue_memory_bytes, 0);
        // Longer than the log, whose time for a producer begins a little later.
        let producer_expiration_ms = millis(context.directory.producer_expiration()).saturating_mul(2);
        let options = CoordinatorOptions {
            initial_rebalance_delay_ms: millis(options.initial_rebalance_delay),
            rebalance_interval_ms: millis(options.rebalance_interval),
            offsets_retention_ms: millis(options.offsets_retention),
        };
        let queue_host = NodeHost::new(&context, scratch_dir);
        let kind = GroupKind::new(options, queue_memory, queue_host, producer_expiration_ms, context.modules.clone());
        let retention_reads = Arc::new(Semaphore::new(RETENTION_READS_MAX));
        let shards = Arc::new(ShardSet::new(kind, context.clone(), topics));
        Self { context, shards, ranking: parking_lot::Mutex::default(), retention_reads }
    }

    /// The coordinators of all groups.
    pub fn shards(&self) -> &Arc<ShardSet<GroupKind>> {
        &self.shards
    }

    /// The coordinator of a group; `None` if `__consumer_offsets` does not exist.
    async fn coordinator(&self, group: &GroupName) -> Result<Option<GroupRoute>, GroupError> {
        Ok(self.shards.route(group.as_str()).await?)
    }

    /// The coordinator of an existing group.
    async fn existing_coordinator(&self, group: &GroupName) -> Result<GroupRoute, GroupError> {
        if self.context.is_closing() {
            return Err(GroupError::Closing);
        }
        self.coordinator(group).await?.ok_or_else(|| GroupError::NotFound(group.clone()))
    }

    /// The coordinator of a member's group.
    async fn coordinator_of_member(&self, group: &GroupName, member: &MemberId) -> Result<GroupRoute, GroupError> {
        if self.context.is_closing() {
            return Err(GroupError::Closing);
        }
        self.coordinator(group).await?.ok_or_else(|| GroupError::UnknownMember(member.clone()))
    }

    /// A group as its coordinator knows it.
    #[boxed]
    pub async fn view(&self, group: &GroupName) -> Result<(GroupView, LastFetches), GroupError> {
        let found = self.existing_coordinator(group).await?.view(group.clone()).await?;
        let (view, last_fetches) = found.ok_or_else(|| GroupError::NotFound(group.clone()))?;
        self.context.learn_partitions(&view.offsets, |(at, _)| *at).await?;
        Ok((view, last_fetches))
    }

    /// Deletes a group without members, also one of the broker's own.
    #[boxed]
    pub async fn delete(&self, group: &GroupName) -> Result<(), GroupError> {
        self.existing_coordinator(group).await?.delete(group.clone()).await
    }

    /// The number of groups whose coordinator is loaded on this node, by state.
    pub fn stats(&self) -> GroupStats {
        let mut stats = GroupStats::default();
        for summary in self.shards.read_loaded(Coordinator::groups).flatten() {
            stats.members += summary.members as u64;
            *match summary.state {
                GroupState::Empty => &mut stats.empty,
                GroupState::Assigning => &mut stats.assigning,
                GroupState::Reconciling => &mut stats.reconciling,
                GroupState::Stable => &mut stats.stable,
            } += 1;
        }
        stats
    }
}

/// Clients cannot change the broker's own groups, in which processors commit their positions.
pub fn refuse_internal(group: &GroupName) -> Result<(), GroupError> {
    if group.is_internal() { Err(GroupError::Internal(group.clone())) } else { Ok(()) }
}

fn delete_error(group: &GroupName, error: &DeleteError) -> GroupError {
    match error {
        DeleteError::NotFound => GroupError::NotFound(group.clone()),
        DeleteError::Active(members) => GroupError::Active(*members),
    }
}

fn standalone_error(error: StandaloneError) -> GroupError {
    match error {
        StandaloneError::Active(members) => GroupError::Active(members),
        StandaloneError::Queue => GroupError::InconsistentProtocol,
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
