//! Transactions: their coordinators, the markers that end them, and what producers and operators do.
//!
//! Not here: the rules of transactions (`levada_coordinator`), how a coordinator keeps its state (`shards`), the
//! records of a transaction (`produce`), and transactions of one request (`execute`).

mod kafka;
mod kind;
mod markers;
mod participants;
mod requests;

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_coordinator::{
    AddError, Now, Producer, Progress, TransactionCoordinator, TransactionHandle, TransactionOutcome, TransactionState,
    TransactionStep, TransactionView,
};
use levada_extension::TopicPartition;
use levada_model::{GroupName, Operation, Principal, ProducerId, Resource, TransactionalId, limits};

use crate::context::Context;
use crate::error::TransactionError;
use crate::groups::{Groups, PendingOffsets, PendingOffsetsError};
use crate::shards::{CoordinatorHandle, ShardError, ShardSet};
use crate::topics::TopicChanges;
use requests::{CoordinatorRequest, begin_reply, init_reply, unless_waiting};

pub(crate) use kind::TransactionKind;
pub(crate) use markers::LocalMarkers;
#[cfg(test)]
pub(crate) use markers::{MarkerSender, Sent, is_written};
pub(crate) use requests::{Durability, Reply, StepReply, end_reply};

/// A handle to one coordinator of transactions.
pub(crate) type TransactionsCoordinator = CoordinatorHandle<TransactionKind>;

/// A page of the transactions that are open or being ended.
#[derive(Clone, Debug, Default)]
pub struct OpenTransactions {
    /// By transactional id, each with the first [`TRANSACTION_PARTITIONS_LISTED_MAX`] of its partitions.
    ///
    /// [`TRANSACTION_PARTITIONS_LISTED_MAX`]: levada_model::limits::TRANSACTION_PARTITIONS_LISTED_MAX
    pub transactions: Vec<TransactionView>,
    /// The next page begins after this id; none on the last page.
    pub next_after: Option<TransactionalId>,
    /// The number of coordinators whose transactions are missing, because they could not be read.
    pub unread: usize,
}

/// The transactions.
pub(crate) struct Transactions {
    context: Arc<Context>,
    groups: Arc<Groups>,
    shards: Arc<ShardSet<TransactionKind>>,
}

impl Transactions {
    pub(crate) fn new(topics: Arc<TopicChanges>, groups: Arc<Groups>) -> Self {
        let context = topics.context().clone();
        let markers = LocalMarkers::new(context.clone(), groups.clone());
        let shards = Arc::new(ShardSet::new(TransactionKind::new(Arc::new(markers)), topics));
        Self { context, groups, shards }
    }

    /// The coordinators of all transactions.
    pub(crate) fn shards(&self) -> &Arc<ShardSet<TransactionKind>> {
        &self.shards
    }

    /// Starts a producer under a transactional id, also one of the broker's own. Earlier producers with this id are
    /// fenced, and their open transaction is aborted before this returns. Transactions are aborted after `timeout_ms`.
    ///
    /// # Errors
    /// See [`TransactionError`].
    pub(crate) async fn start_producer(
        &self,
        id: &TransactionalId,
        timeout_ms: u64,
    ) -> Result<Producer, TransactionError> {
        let coordinator = self.shards.ensure_by_key(id.as_str()).await?;
        self.request(&coordinator, Durability::Required, |machine, now, producer_id| {
            machine.init(now, id, timeout_ms, producer_id).map(init_reply)
        })
        .await
    }

    /// Begins a transaction of a producer. Repeated while the transaction is open, it returns the same one.
    ///
    /// # Errors
    /// See [`TransactionError`].
    pub(crate) async fn begin(&self, producer: Producer) -> Result<TransactionHandle, TransactionError> {
        let Producer { id, epoch } = producer;
        let coordinator = self.coordinator_of_producer(id).await?;
        let coordinator = coordinator.ok_or(TransactionError::UnknownProducer(id, epoch))?;
        self.request(&coordinator, Durability::NotNeeded, |machine, now, producer_id| {
            unless_waiting(machine, producer, |machine| {
                machine.begin(now, id, epoch, producer_id).map(|result| begin_reply(producer, result))
            })
        })
        .await
    }

    /// Ends a transaction. Returns when the outcome can be read, with the epoch of the producer's next transaction. The
    /// same end again returns the same.
    ///
    /// # Errors
    /// See [`TransactionError`].
    pub(crate) async fn end(
        &self,
        transaction: TransactionHandle,
        outcome: TransactionOutcome,
    ) -> Result<Producer, TransactionError> {
        let coordinator = self.coordinator_of(transaction)?;
        self.request(&coordinator, Durability::AfterWait, |machine, now, _| {
            unless_waiting(machine, producer_of(transaction), |machine| {
                machine.end(now, transaction, outcome).map(|result| end_reply(transaction, result))
            })
        })
        .await
    }

    /// Waits until the last transaction of an id can be read, if its outcome is decided.
    ///
    /// # Errors
    /// Those of the coordinator.
    pub(crate) async fn wait_for_markers(&self, id: &TransactionalId) -> Result<(), TransactionError> {
        let Some(coordinator) = self.shards.by_key(id.as_str()) else { return Ok(()) };
        let (woken, mut watch) = (Arc::default(), None);
        loop {
            let open = coordinator.read_latest(|machine| machine.transaction(id, 0)).await?;
            match (open.map(|open| open.state), &watch) {
                (None | Some(TransactionState::Ongoing), _) => return Ok(()),
                (Some(TransactionState::Prepared(_)), None) => watch = Some(coordinator.watches().register(id, &woken)),
                (Some(TransactionState::Prepared(_)), Some(_)) => woken.notified().await,
            }
        }
    }

    /// Adds partitions to a transaction, durably: before each append, and cheap if the transaction has them. From then
    /// on, each of them gets the marker of the transaction's end, even if the append fails.
    ///
    /// # Errors
    /// Of [`TransactionError`], those of a transaction and of the coordinator, and
    /// [`TransactionError::TooManyPartitions`].
    pub(crate) async fn add_partitions(
        &self,
        transaction: TransactionHandle,
        partitions: &[TopicPartition],
    ) -> Result<(), TransactionError> {
        let coordinator = self.coordinator_of(transaction)?;
        let known = &self.shards.kind().known;
        let is_known = known.has(transaction, partitions);
        let durability = if is_known { Durability::NotNeeded } else { Durability::Required };
        self.add(&coordinator, transaction, durability, |machine, now| {
            machine.add_partitions(now, transaction, partitions)
        })
        .await?;
        if !is_known {
            known.add(transaction, partitions);
        }
        Ok(())
    }

    /// Adds checked offsets to a transaction.
    ///
    /// # Errors
    /// See [`TransactionError`].
    pub(crate) async fn add_offsets(
        &self,
        transaction: TransactionHandle,
        offsets: PendingOffsets,
    ) -> Result<(), TransactionError> {
        let group = offsets.group().clone();
        self.add_group(transaction, &group).await?;
        let added = self.groups.add_pending(producer_of(transaction), offsets).await;
        self.explain_pending(transaction, &group, added).await
    }

    /// The result for the client, from the group's result for offsets of a transaction.
    async fn explain_pending(
        &self,
        transaction: TransactionHandle,
        group: &GroupName,
        added: Result<(), PendingOffsetsError>,
    ) -> Result<(), TransactionError> {
        match added {
            Ok(()) => Ok(()),
            // The group only knows that the transaction has ended. Its coordinator knows how.
            Err(PendingOffsetsError::ProducerFenced) => {
                self.add_group(transaction, group).await?;
                Err(TransactionError::ProducerFenced)
            }
            Err(PendingOffsetsError::TransactionOpen) => Err(TransactionError::ConcurrentTransactions),
            Err(PendingOffsetsError::Group(error)) => Err(error.into()),
        }
    }

    /// Checks whether `who` may write in a transaction, or end it as its producer. The transaction of one request
    /// belongs to that request, even if a client knows its id.
    ///
    /// # Errors
    /// [`TransactionError::Denied`], [`TransactionError::NotFound`], and those of the coordinator.
    pub(crate) async fn authorize(
        &self,
        who: &Principal,
        transaction: TransactionHandle,
    ) -> Result<(), TransactionError> {
        self.context.authorize(who, Operation::Write, Resource::Cluster)?;
        let coordinator = self.coordinator_of(transaction)?;
        // This was decided when the producer id was assigned, and never changes.
        let is_internal = coordinator.read_latest(|machine| machine.is_internal(transaction.producer_id)).await?;
        if is_internal { Err(TransactionError::NotFound) } else { Ok(()) }
    }

    /// A page of the transactions that are open or being ended, by transactional id after `after`, at most `limit`. If
    /// a coordinator cannot be read, the others are returned.
    ///
    /// # Errors
    /// See [`TransactionError`]; those of a coordinator only if none can be read.
    pub(crate) async fn list(
        &self,
        after: Option<&TransactionalId>,
        limit: usize,
    ) -> Result<OpenTransactions, TransactionError> {
        if self.context.is_closing() {
            return Err(TransactionError::Closing);
        }
        self.shards.load_all();
        let all = self.shards.all();
        // First only the ids, to find those of the page.
        let (mut ids, mut unread, mut last_error) = (BTreeMap::new(), 0, None);
        for (index, coordinator) in all.iter().enumerate() {
            match coordinator.read_durable(|machine| machine.open_ids(after, limit + 1)).await {
                Ok(open) => ids.extend(open.into_iter().map(|id| (id, index))),
                Err(error) => (unread, last_error) = (unread + 1, Some(error)),
            }
            while ids.len() > limit + 1 {
                ids.pop_last();
            }
        }
        if let Some(error) = last_error.filter(|_| unread == all.len()) {
            return Err(error.into());
        }
        let has_more = ids.len() > limit;
        if has_more {
            ids.pop_last();
        }
        let next_after = ids.last_key_value().filter(|_| has_more).map(|(id, _)| id.clone());
        let mut by_coordinator: BTreeMap<_, Vec<_>> = BTreeMap::new();
        ids.into_iter().for_each(|(id, index)| by_coordinator.entry(index).or_default().push(id));
        let mut transactions = Vec::new();
        for (index, ids) in by_coordinator {
            let views = all[index].read_durable(|machine| {
                let views = ids.iter().map(|id| machine.transaction(id, limits::TRANSACTION_PARTITIONS_LISTED_MAX));
                views.flatten().collect::<Vec<_>>()
            });
            match views.await {
                Ok(views) => transactions.extend(views),
                Err(_) => unread += 1,
            }
        }
        transactions.sort_by(|a, b| a.transactional_id.cmp(&b.transactional_id));
        Ok(OpenTransactions { transactions, next_after, unread })
    }

    /// The number of transactions that are open or being ended, of the coordinators that are loaded.
    pub(crate) fn open_count(&self) -> u64 {
        self.shards.read_loaded(TransactionCoordinator::open_count).map(|count| count as u64).sum()
    }

    /// Repeats a request to a coordinator until it has a result. Gives it a new producer id if it needs one.
    pub(crate) async fn request<T>(
        &self,
        coordinator: &TransactionsCoordinator,
        durability: Durability,
        step: impl Fn(&mut TransactionCoordinator, Now, Option<ProducerId>) -> StepReply<T>,
    ) -> Result<T, TransactionError> {
        let mut request = CoordinatorRequest::new(coordinator, durability);
        let mut producer_id = None;
        loop {
            match request.run(|machine, now| step(machine, now, producer_id)).await? {
                Some(result) => return Ok(result),
                None => {
                    let assigned = self.new_producer_id().await;
                    producer_id = Some(assigned.map_err(|error| request.final_error(error))?);
                }
            }
        }
    }

    async fn new_producer_id(&self) -> Result<ProducerId, TransactionError> {
        let id = self.context.producer_ids.give_transactional(&*self.context.metadata).await;
        id.map_err(|error| TransactionError::Fenced { reason: error.to_string(), possible: false })
    }

    async fn add_group(&self, transaction: TransactionHandle, group: &GroupName) -> Result<(), TransactionError> {
        let coordinator = self.coordinator_of(transaction)?;
        self.add(&coordinator, transaction, Durability::Required, |machine, now| {
            machine.add_offsets(now, transaction, group)
        })
        .await
    }

    async fn add(
        &self,
        coordinator: &TransactionsCoordinator,
        transaction: TransactionHandle,
        durability: Durability,
        add: impl Fn(&mut TransactionCoordinator, Now) -> TransactionStep<Result<(), AddError>>,
    ) -> Result<(), TransactionError> {
        self.request(coordinator, durability, |machine, now, _| {
            unless_waiting(machine, producer_of(transaction), |machine| {
                add(machine, now).map(|result| result.map(Reply::Done).map_err(TransactionError::from))
            })
        })
        .await
    }

    /// The coordinator that a transaction names.
    fn coordinator_of(&self, transaction: TransactionHandle) -> Result<TransactionsCoordinator, TransactionError> {
        self.shards.by_index(transaction.coordinator).ok_or(TransactionError::NotFound)
    }

    /// The coordinator that knows a producer, if one does.
    async fn coordinator_of_producer(&self, id: ProducerId) -> Result<Option<TransactionsCoordinator>, ShardError> {
        let coordinators = self.shards.all();
        let known = coordinators
            .iter()
            .find(|coordinator| coordinator.read_loaded(|machine| machine.knows_producer(id)) == Some(true));
        if let Some(known) = known {
            return Ok(Some(known.clone()));
        }
        // Others may have been loaded since, or are not loaded yet. One that cannot be loaded need not be the right
        // one.
        let mut last_error = None;
        for coordinator in coordinators {
            match coordinator.read_latest(|machine| machine.knows_producer(id)).await {
                Ok(true) => return Ok(Some(coordinator)),
                Ok(false) => {}
                Err(error) => last_error = Some(error),
            }
        }
        last_error.map_or(Ok(None), Err)
    }
}

/// Checks a request to start a producer, before anything is stored for it.
///
/// # Errors
/// See [`TransactionError`].
pub(crate) fn check_producer(id: &TransactionalId, timeout_ms: u64) -> Result<(), TransactionError> {
    init_reply(TransactionCoordinator::check_init(id, timeout_ms).map(Progress::Done)).map(drop)
}

fn producer_of(transaction: TransactionHandle) -> Producer {
    Producer { id: transaction.producer_id, epoch: transaction.producer_epoch }
}
