//! Transactions: their coordinators, the markers that end them, and what producers and operators do.
//!
//! Not here: the rules of transactions (`levada_coordinator`), how a coordinator keeps its state (`shards`), the
//! records of a transaction and transactions of one request (the engine's `write`).

mod coordinator;
mod kafka;
mod kind;
mod markers;
mod requests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use levada_coordinator::{
    Producer, Progress, TransactionCoordinator, TransactionHandle, TransactionOutcome, TransactionView,
};
use levada_engine_errors::TransactionError;
use levada_extension::TopicPartition;
use levada_model::{GroupName, PartitionIndex, ProducerId, TransactionalId, ordered};
use levada_node_context::Context;
use levada_threads::boxed;
use parking_lot::Mutex;

use crate::groups::{Groups, PendingOffsets};
use crate::shards::{CoordinatorHandle, Route, ShardSet, TopicCreator};
use requests::init_reply;

pub use coordinator::KeptResult;
pub use kind::TransactionKind;
pub use markers::{LeaderMarkers, MarkerSender, Sent, is_written};

/// The most producers whose coordinators a node remembers.
const PRODUCERS_REMEMBERED_MAX: usize = 100_000;

/// A handle to one coordinator of transactions on this node.
pub type TransactionsCoordinator = CoordinatorHandle<TransactionKind>;
/// The way to such a coordinator from any node.
pub type TransactionRoute = Route<TransactionKind>;

/// A page of the transactions that are open or being ended.
#[derive(Clone, Debug, Default)]
pub struct OpenTransactions {
    /// The open transactions by transactional id, each with its first [`TRANSACTION_PARTITIONS_LISTED_MAX`] partitions.
    ///
    /// [`TRANSACTION_PARTITIONS_LISTED_MAX`]: levada_model::limits::TRANSACTION_PARTITIONS_LISTED_MAX
    pub transactions: Vec<TransactionView>,
    /// The next page begins after this id; none on the last page.
    pub next_after: Option<TransactionalId>,
    /// The number of coordinators whose transactions are missing, because they could not be read.
    pub unread: usize,
}

pub struct Transactions {
    context: Arc<Context>,
    groups: Arc<Groups>,
    shards: Arc<ShardSet<TransactionKind>>,
    /// The coordinators of some producers, which are on other nodes. A producer id never gets another one.
    remote_producers: Mutex<BTreeMap<ProducerId, PartitionIndex>>,
    /// The longest time-out that a user's producer may choose.
    pub timeout_ms_max: u64,
}

impl Transactions {
    /// Loads no coordinator yet: see [`start_ticker`](crate::start_ticker).
    pub fn new(
        context: Arc<Context>,
        topics: Arc<dyn TopicCreator>,
        groups: Arc<Groups>,
        timeout_max: Duration,
    ) -> Self {
        let markers = LeaderMarkers::new(context.clone(), groups.clone());
        let shards =
            Arc::new(ShardSet::new(TransactionKind::new(&context, Arc::new(markers)), context.clone(), topics));
        let timeout_ms_max = timeout_max.as_millis().try_into().unwrap_or(u64::MAX);
        Self { context, groups, shards, remote_producers: Mutex::default(), timeout_ms_max }
    }

    /// Checks the request of a user's producer to start, before anything is stored for it.
    pub fn check_producer(&self, id: &TransactionalId, timeout_ms: u64) -> Result<(), TransactionError> {
        let checked = TransactionCoordinator::check_init(id, timeout_ms, self.timeout_ms_max);
        init_reply(checked.map(Progress::Done), drop).map(drop)
    }

    /// The coordinators of all transactions.
    pub fn shards(&self) -> &Arc<ShardSet<TransactionKind>> {
        &self.shards
    }

    /// Starts a producer under a transactional id, also one of the broker's own. Earlier producers with this id are
    /// fenced, and their open transaction is aborted before this returns. Transactions are aborted after `timeout_ms`.
    #[boxed]
    pub async fn start_producer(&self, id: &TransactionalId, timeout_ms: u64) -> Result<Producer, TransactionError> {
        let coordinator = self.shards.ensure_route(id.as_str()).await?;
        let producer =
            coordinator.call_in_order(|last| coordinator.start_producer(id.clone(), timeout_ms, last)).await?;
        self.remember(producer.id, &coordinator);
        Ok(producer)
    }

    /// Begins a transaction of a producer. Repeated while the transaction is open, it returns the same one.
    #[boxed]
    pub async fn begin(&self, producer: Producer) -> Result<TransactionHandle, TransactionError> {
        let coordinator = self.coordinator_of_producer(producer.id).await?;
        coordinator.ok_or(TransactionError::UnknownProducer(producer.id, producer.epoch))?.begin(producer).await
    }

    /// Ends a transaction. Returns when the outcome can be read, with the epoch of the producer's next transaction. The
    /// same end again returns the same.
    #[boxed]
    pub async fn end(
        &self,
        transaction: TransactionHandle,
        outcome: TransactionOutcome,
    ) -> Result<Producer, TransactionError> {
        self.coordinator_of(transaction).await?.end(transaction, outcome, None).await
    }

    /// Waits until the last transaction of an id can be read, if its outcome is decided.
    ///
    /// # Errors
    /// Those of the coordinator.
    #[boxed]
    pub async fn wait_for_markers(&self, id: &TransactionalId) -> Result<(), TransactionError> {
        let Some(coordinator) = self.shards.route(id.as_str()).await? else { return Ok(()) };
        coordinator.wait_for_markers(id.clone()).await
    }

    /// Adds partitions to a transaction, durably: before each append, and cheap if the transaction has them. From then
    /// on, each of them gets the marker of the transaction's end, even if the append fails.
    ///
    /// # Errors
    /// The variants of [`TransactionError`] for a transaction and for the coordinator, and
    /// [`TransactionError::TooManyPartitions`].
    #[boxed]
    pub async fn add_partitions(
        &self,
        transaction: TransactionHandle,
        partitions: &[TopicPartition],
    ) -> Result<(), TransactionError> {
        self.coordinator_of(transaction).await?.add_partitions(transaction, partitions.to_vec()).await
    }

    /// Adds checked offsets to a transaction.
    #[boxed]
    pub async fn add_offsets(
        &self,
        transaction: TransactionHandle,
        pending: PendingOffsets,
    ) -> Result<(), TransactionError> {
        let group = pending.offsets.group.clone();
        self.add_group(transaction, &group).await?;
        let added = self.groups.add_pending(producer_of(transaction), pending).await;
        self.explain_pending(transaction, &group, added).await
    }

    /// The result for the client, from the group's result for offsets of a transaction.
    #[boxed]
    pub async fn explain_pending(
        &self,
        transaction: TransactionHandle,
        group: &GroupName,
        added: Result<(), TransactionError>,
    ) -> Result<(), TransactionError> {
        if matches!(added, Err(TransactionError::ProducerFenced)) {
            // The group only knows that the transaction has ended. Its coordinator knows how.
            self.add_group(transaction, group).await?;
        }
        added
    }

    /// The transactional id of a transaction.
    #[boxed]
    pub async fn id_of(&self, transaction: TransactionHandle) -> Result<TransactionalId, TransactionError> {
        self.coordinator_of(transaction).await?.id_of_producer(transaction.producer_id).await
    }

    /// Works like `id_of`, for a producer.
    #[boxed]
    pub async fn id_of_producer(&self, producer: ProducerId) -> Result<TransactionalId, TransactionError> {
        self.coordinator_of_producer(producer).await?.ok_or(TransactionError::NotFound)?.id_of_producer(producer).await
    }

    /// The transaction of one request belongs to that request, even if a client knows its handle.
    #[boxed]
    pub async fn refuse_internal(&self, transaction: TransactionHandle) -> Result<(), TransactionError> {
        let is_internal = self.coordinator_of(transaction).await?.is_internal(transaction.producer_id).await?;
        if is_internal { Err(TransactionError::NotFound) } else { Ok(()) }
    }

    /// A page of the transactions that are open or being ended, by transactional id after `after`, at most `limit`. If
    /// a coordinator cannot be read, the others are returned.
    ///
    /// # Errors
    /// See [`TransactionError`]; those of a coordinator only if none can be read.
    #[boxed]
    pub async fn list(
        &self,
        after: Option<&TransactionalId>,
        limit: usize,
        is_visible: &(dyn Fn(&TransactionalId) -> bool + Sync),
    ) -> Result<OpenTransactions, TransactionError> {
        // First only the ids, to find those of the page. With grants, any number of them may be hidden.
        let wanted = if self.context.access.has_principals() { usize::MAX } else { limit + 1 };
        let mut gathered = self.shards.open_ids(after.cloned(), wanted).await?;
        let mut all = Vec::new();
        let mut ids = BTreeMap::new();
        let mut unread = 0;
        let mut last_error = None;
        while let Some((coordinator, open)) = gathered.next().await {
            match open {
                Ok(open) => ids.extend(open.into_iter().filter(is_visible).map(|id| (id, all.len()))),
                Err(error) => (unread, last_error) = (unread + 1, Some(error)),
            }
            all.push(coordinator);
            while ids.len() > limit + 1 {
                ids.pop_last();
            }
        }
        if unread == all.len()
            && let Some(error) = last_error
        {
            return Err(error);
        }
        let has_more = ids.len() > limit;
        if has_more {
            ids.pop_last();
        }
        let next_after = if has_more { ids.last_key_value().map(|(id, _)| id.clone()) } else { None };
        let mut by_coordinator: BTreeMap<_, Vec<_>> = BTreeMap::new();
        ids.into_iter().for_each(|(id, index)| by_coordinator.entry(index).or_default().push(id));
        let mut transactions = Vec::new();
        for (index, ids) in by_coordinator {
            match all[index].views(ids).await {
                Ok(views) => transactions.extend(views),
                Err(_) => unread += 1,
            }
        }
        ordered::sort_by(&mut transactions, |a, b| a.transactional_id.cmp(&b.transactional_id));
        Ok(OpenTransactions { transactions, next_after, unread })
    }

    /// The number of transactions that are open or being ended, of the coordinators that are loaded on this node.
    pub fn open_count(&self) -> u64 {
        self.shards.read_loaded(TransactionCoordinator::open_count).map(|count| count as u64).sum()
    }

    /// Adds a group or a queue to a transaction, durably, so that it gets the marker.
    #[boxed]
    pub async fn add_group(&self, transaction: TransactionHandle, group: &GroupName) -> Result<(), TransactionError> {
        self.coordinator_of(transaction).await?.add_group(transaction, group.clone()).await
    }

    /// The coordinator that a transaction names.
    async fn coordinator_of(&self, transaction: TransactionHandle) -> Result<TransactionRoute, TransactionError> {
        self.shards.route_to(transaction.coordinator).await?.ok_or(TransactionError::NotFound)
    }

    /// The coordinator that knows a producer, if one does.
    async fn coordinator_of_producer(&self, id: ProducerId) -> Result<Option<TransactionRoute>, TransactionError> {
        let known = self.shards.find_loaded(|machine| machine.knows_producer(id));
        if let Some(index) = known.or_else(|| self.remote_producers.lock().get(&id).copied()) {
            return Ok(self.shards.route_to(index).await?);
        }
        // A coordinator that does not answer need not be the right one.
        let mut gathered = self.shards.knows_producer(id).await?;
        let mut last_error = None;
        while let Some((coordinator, knows)) = gathered.next().await {
            match knows {
                Ok(true) => {
                    self.remember(id, &coordinator);
                    return Ok(Some(coordinator));
                }
                Ok(false) => {}
                Err(error) => last_error = Some(error),
            }
        }
        last_error.map_or(Ok(None), Err)
    }

    fn remember(&self, id: ProducerId, coordinator: &TransactionRoute) {
        if coordinator.here().is_none() {
            let mut producers = self.remote_producers.lock();
            if producers.len() >= PRODUCERS_REMEMBERED_MAX {
                producers.pop_first();
            }
            producers.insert(id, coordinator.index());
        }
    }
}

/// The producer of a transaction, with the epoch in which the transaction began.
pub fn producer_of(transaction: TransactionHandle) -> Producer {
    Producer { id: transaction.producer_id, epoch: transaction.producer_epoch }
}
