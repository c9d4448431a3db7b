//! The calls that run at a transaction's coordinator. Records and offsets go from the client's node to their own
//! leaders.
//!
//! A call that names a transaction can be repeated at any time, because a handle never names a later transaction.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use levada_coordinator::{
    AddError, BodyDigest, Executing, InitError, KafkaTransaction, Now, Producer, Progress, ResolveError,
    TransactionCoordinator, TransactionHandle, TransactionOutcome, TransactionState, TransactionStep, TransactionUse,
    TransactionView, TransactionalIdView,
};
use levada_engine_errors::TransactionError;
use levada_extension::TopicPartition;
use levada_model::base64_bytes::Base64Bytes;
use levada_model::{GroupName, ProducerId, TransactionalId, limits};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::timeout;

use super::requests::{Durability, Reply, begin_reply, end_reply, execute_reply, init_reply, unless_waiting};
use super::{TransactionKind, TransactionsCoordinator, producer_of};
use crate::shards::{LastChange, OrderedReply, coordinator_calls};

/// The most transactions of one coordinator in [`KnownPartitions`].
const KNOWN_MAX: usize = 10_000;

/// The digest of a request with an `Idempotency-Key`, and the result that is stored with its commit.
pub type KeptResult = (BodyDigest, Base64Bytes);

/// A start that arrives late would fence the producer of the client's retry.
type StartReply = OrderedReply<Producer, Producer>;
type InitStep = TransactionStep<Result<Progress<Producer>, InitError>>;

coordinator_calls! {
    TransactionKind: TransactionCall -> TransactionReply;

    OncePerEpoch StartProducer = start_producer(id: TransactionalId, timeout_ms: u64, last: LastChange<Producer>) -> StartReply
        => start_after(&id, last, |machine, now, spare| machine.init(now, &id, timeout_ms, spare));
    Gathered KnowsProducer = knows_producer(id: ProducerId) -> bool
        => read_latest(|machine| machine.knows_producer(id));
    // A producer id never gets another transactional id.
    Unconfirmed IdOfProducer = id_of_producer(id: ProducerId) -> TransactionalId;
    Repeatable Begin = begin(producer: Producer) -> TransactionHandle;
    // Partitions and groups reject what arrives after the marker of its transaction.
    // This was decided when the producer id was assigned, and never changes.
    Unconfirmed IsInternal = is_internal(id: ProducerId) -> bool => read_latest(|machine| machine.is_internal(id));
    Unconfirmed AddPartitions = add_partitions(transaction: TransactionHandle, partitions: Vec<TopicPartition>) -> ();
    Unconfirmed AddGroup = add_group(transaction: TransactionHandle, group: GroupName) -> ()
        => add(transaction, Durability::Required, |machine, now| machine.add_offsets(now, transaction, &group));
    Idempotent End = end(transaction: TransactionHandle, outcome: TransactionOutcome, kept: Option<KeptResult>) -> Producer;
    Repeatable WaitForMarkers = wait_for_markers(id: TransactionalId) -> ();

    Repeatable BeginExecution = begin_execution(id: TransactionalId, body: Option<BodyDigest>) -> Executing;
    Repeatable Executed = executed(id: TransactionalId, body: BodyDigest) -> Option<Base64Bytes>;

    Gathered OpenIds = open_ids(after: Option<TransactionalId>, limit: usize) -> Vec<TransactionalId>
        => read_durable(|machine| machine.open_ids(after.as_ref(), limit));
    Repeatable Views = views(ids: Vec<TransactionalId>) -> Vec<TransactionView> => read_durable(|machine| {
        ids.iter().filter_map(|id| machine.transaction(id, limits::TRANSACTION_PARTITIONS_LISTED_MAX)).collect()
    });
    Gathered ListIds = list_ids() -> Vec<TransactionalIdView> => read_durable(TransactionCoordinator::list_ids);
    Repeatable DescribeId = describe_id(id: TransactionalId) -> Option<TransactionalIdView>
        => read_durable(|machine| machine.describe_id(&id));

    OncePerEpoch StartKafkaProducer = start_kafka_producer(
        id: TransactionalId, timeout_ms: u64, old: Option<Producer>, last: LastChange<Producer>
    ) -> StartReply
        => start_after(&id, last, |machine, now, spare| machine.init_kafka(now, &id, timeout_ms, old, spare));
    Repeatable Resolve = resolve(transaction: KafkaTransaction, pair: Producer, purpose: TransactionUse)
        -> TransactionHandle;
    // The pair of an older client also names its next transaction.
    OncePerEpoch EndKafka = end_kafka(transaction: KafkaTransaction, pair: Producer, outcome: TransactionOutcome) -> Producer;
}

impl TransactionsCoordinator {
    async fn id_of_producer(&self, id: ProducerId) -> Result<TransactionalId, TransactionError> {
        self.read_latest(|machine| machine.id_of_producer(id).cloned()).await?.ok_or(TransactionError::NotFound)
    }

    async fn begin(&self, producer: Producer) -> Result<TransactionHandle, TransactionError> {
        self.request(Durability::NotNeeded, |machine, now, spare| {
            unless_waiting(machine, producer, |machine| {
                machine.begin(now, producer.id, producer.epoch, spare).map(|result| begin_reply(producer, result))
            })
        })
        .await
    }

    async fn add_partitions(
        &self,
        transaction: TransactionHandle,
        partitions: Vec<TopicPartition>,
    ) -> Result<(), TransactionError> {
        let known = &self.set().kind().known;
        let is_known = known.has(transaction, &partitions);
        let durability = if is_known { Durability::NotNeeded } else { Durability::Required };
        self.add(transaction, durability, |machine, now| machine.add_partitions(now, transaction, &partitions)).await?;
        if !is_known {
            known.add(transaction, &partitions);
        }
        Ok(())
    }

    async fn end(
        &self,
        transaction: TransactionHandle,
        outcome: TransactionOutcome,
        kept: Option<KeptResult>,
    ) -> Result<Producer, TransactionError> {
        self.request(Durability::AfterWait, |machine, now, _| {
            unless_waiting(machine, producer_of(transaction), |machine| {
                let step = match &kept {
                    Some((body, result)) => machine.commit_execution(now, transaction, *body, result.0.clone()),
                    None => machine.end(now, transaction, outcome),
                };
                step.map(|result| end_reply(transaction, result))
            })
        })
        .await
    }

    async fn wait_for_markers(&self, id: TransactionalId) -> Result<(), TransactionError> {
        let woken = Arc::default();
        let mut watch = None;
        loop {
            let open = self.read_latest(|machine| machine.transaction(&id, 0)).await?;
            match (open.map(|open| open.state), &watch) {
                (None | Some(TransactionState::Ongoing), _) => return Ok(()),
                (Some(TransactionState::Prepared(_)), None) => watch = Some(self.watches().register(&id, &woken)),
                (Some(TransactionState::Prepared(_)), Some(_)) => woken.notified().await,
            }
        }
    }

    async fn begin_execution(
        &self,
        id: TransactionalId,
        body: Option<BodyDigest>,
    ) -> Result<Executing, TransactionError> {
        let request = self.request(Durability::NotNeeded, |machine, now, spare| {
            let step = machine.execute(now, &id, limits::EXECUTE_TIMEOUT_MS, body, spare);
            step.map(|result| execute_reply(body.is_some(), result))
        });
        self.take_over(&id, request).await
    }

    async fn executed(&self, id: TransactionalId, body: BodyDigest) -> Result<Option<Base64Bytes>, TransactionError> {
        let request = self.request(Durability::NotNeeded, |machine, now, _| {
            machine.executed(now, &id, body).map(|result| execute_reply(true, result))
        });
        Ok(self.take_over(&id, request).await?.map(Base64Bytes))
    }

    async fn resolve(
        &self,
        transaction: KafkaTransaction,
        pair: Producer,
        purpose: TransactionUse,
    ) -> Result<TransactionHandle, TransactionError> {
        self.request(Durability::NotNeeded, |machine, now, spare| {
            machine.resolve(now, &transaction, pair, purpose.clone(), spare).map(|resolved| match resolved {
                Ok(Progress::Done(handle)) => Ok(Reply::Done(handle)),
                Ok(Progress::Wait(id)) => Ok(Reply::Wait(id)),
                Err(ResolveError::NeedsProducerId) => Ok(Reply::NeedsProducerId),
                Err(ResolveError::UnknownProducer) => Err(TransactionError::UnknownProducer(pair.id, pair.epoch)),
                Err(ResolveError::Transaction(error)) => Err(error.into()),
            })
        })
        .await
    }

    async fn end_kafka(
        &self,
        transaction: KafkaTransaction,
        pair: Producer,
        outcome: TransactionOutcome,
    ) -> Result<Producer, TransactionError> {
        let handle = self.resolve(transaction, pair, TransactionUse::End(outcome)).await?;
        self.end(handle, outcome, None).await
    }

    /// Runs `init` only while `last` is the last start of the id, also after each wait.
    async fn start_after(
        &self,
        id: &TransactionalId,
        last: LastChange<Producer>,
        init: impl Fn(&mut TransactionCoordinator, Now, Option<ProducerId>) -> InitStep,
    ) -> Result<StartReply, TransactionError> {
        self.request(Durability::Required, |machine, now, spare| {
            match self.reject_outdated(last, machine.last_start(id)) {
                Some(rejected) => TransactionStep::empty(Ok(Reply::Done(rejected))),
                None => init(machine, now, spare).map(|result| init_reply(result, OrderedReply::Done)),
            }
        })
        .await
    }

    async fn add(
        &self,
        transaction: TransactionHandle,
        durability: Durability,
        add: impl Fn(&mut TransactionCoordinator, Now) -> TransactionStep<Result<(), AddError>>,
    ) -> Result<(), TransactionError> {
        self.request(durability, |machine, now, _| {
            unless_waiting(machine, producer_of(transaction), |machine| {
                add(machine, now).map(|result| result.map(Reply::Done).map_err(TransactionError::from))
            })
        })
        .await
    }

    /// Runs a request that waits for an earlier transaction of one request, and aborts that one if it takes long. Its
    /// node may be dead, or may never have got its handle.
    async fn take_over<T>(
        &self,
        id: &TransactionalId,
        request: impl Future<Output = Result<T, TransactionError>>,
    ) -> Result<T, TransactionError> {
        let mut request = pin!(request);
        if !self.context().is_alone()
            && let Some(earlier) = self.read_latest(|machine| machine.transaction(id, 0)).await?
        {
            if let Ok(result) = timeout(Duration::from_millis(limits::EXECUTE_TAKEOVER_MS), &mut request).await {
                return result;
            }
            // It stays committed if that was decided meanwhile.
            drop(self.step(|machine, now, _| machine.end(now, earlier.transaction, TransactionOutcome::Abort)).await?);
        }
        request.await
    }
}

type Known = BTreeMap<TransactionHandle, BTreeSet<TopicPartition>>;

/// The partitions that open transactions have durably, by the number of their coordinator, so that a producer does not
/// wait for the disk when it writes to them again. It may forget them at any time.
pub(super) struct KnownPartitions(Vec<Mutex<Known>>);

impl Default for KnownPartitions {
    fn default() -> Self {
        Self((0..limits::TRANSACTION_STATE_PARTITIONS).map(|_| Mutex::default()).collect())
    }
}

impl KnownPartitions {
    fn of(&self, transaction: TransactionHandle) -> MutexGuard<'_, Known> {
        self.0[transaction.coordinator.0 as usize].lock()
    }

    fn has(&self, transaction: TransactionHandle, partitions: &[TopicPartition]) -> bool {
        let all = self.of(transaction);
        all.get(&transaction).is_some_and(|known| partitions.iter().all(|partition| known.contains(partition)))
    }

    fn add(&self, transaction: TransactionHandle, partitions: &[TopicPartition]) {
        let mut all = self.of(transaction);
        // Transactions that ended before this call stay, so their number has a limit.
        if all.len() >= KNOWN_MAX {
            all.clear();
        }
        all.entry(transaction).or_default().extend(partitions);
    }

    /// Removes a transaction whose outcome is decided.
    pub(super) fn remove(&self, transaction: TransactionHandle) {
        self.of(transaction).remove(&transaction);
    }
}
