//! Transactions of one request: checked as a whole, then begun, written and ended for a client that sends nothing else.
//!
//! After the begin, the transaction belongs to a task of the broker: a client that disconnects leaves no open
//! transaction. The task runs at the node of the client, and continues if the coordinator moves.

mod accept;
mod ids;
mod result;

use std::collections::BTreeMap;
use std::panic::resume_unwind;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use levada_coordinator::{BodyDigest, Executing, TransactionHandle, TransactionOutcome};
use levada_engine_errors::{ClusterCause, ProduceError, QueueError, StoreError, TransactionError};
use levada_model::base64_bytes::Base64Bytes;
use levada_model::{Backoff, Principal, TopicName, limits};
use levada_partition::PartitionError;
use levada_running_coordinators::{
    Groups, KeptResult, PendingOffsets, Queues, TransactionOffsets, TransactionRoute, Transactions,
};
use levada_schema_registry::PartEncoding;
use levada_topic_catalog::leader_deadline;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::write::produce::{Idempotence, Placed, ProduceRecord, ProduceRequest, Produced, RecordWriter};
use accept::PendingAccept;
use ids::{ExecuteId, ExecuteIds};

pub use accept::TransactionAccept;

/// The waits before the end of a transaction is requested again from a coordinator that accepts no changes.
const END_BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(100));

/// A transaction of one request: all or nothing.
#[derive(Clone, Debug, Default)]
pub struct ExecuteRequest {
    /// Records for any topics.
    pub records: Vec<ExecuteRecord>,
    /// Offsets that are committed with them.
    pub group_offsets: Option<TransactionOffsets>,
    /// Records of a queue that are accepted with them.
    pub accept: Option<TransactionAccept>,
    /// An `Idempotency-Key` with the SHA-256 of the request's body.
    pub key: Option<(String, [u8; 32])>,
    /// The schemas that the records name, by their index.
    pub encodings: BTreeMap<usize, [Option<PartEncoding>; 2]>,
    /// Whether the records are tombstones for stored values. See [`ProduceRequest::is_erasure`].
    pub is_erasure: bool,
}

/// A record of a transaction of one request.
#[derive(Clone, Debug)]
pub struct ExecuteRecord {
    pub topic: TopicName,
    pub record: ProduceRecord,
}

/// The result of a transaction of one request: it is committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Executed {
    /// Where each record is, in the order of the request.
    pub records: Vec<ExecutedRecord>,
    /// Whether an earlier request with the same key did it.
    pub duplicate: bool,
}

/// The location of a record of a transaction of one request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExecutedRecord {
    pub topic: TopicName,
    /// The record's location in the topic.
    pub placed: Placed,
}

/// Runs transactions of one request.
#[derive(Clone)]
pub(crate) struct Executor {
    groups: Arc<Groups>,
    queues: Arc<Queues>,
    transactions: Arc<Transactions>,
    writer: Arc<RecordWriter>,
    ids: Arc<ExecuteIds>,
}

impl Executor {
    pub(crate) fn new(
        groups: Arc<Groups>,
        queues: Arc<Queues>,
        transactions: Arc<Transactions>,
        writer: Arc<RecordWriter>,
    ) -> Self {
        Self { groups, queues, transactions, writer, ids: Arc::default() }
    }

    /// Commits all of a request, or nothing. If the future is dropped after the begin, the transaction continues.
    ///
    /// # Errors
    /// See [`TransactionError`]. Nothing is committed then, unless the error says that it may be.
    pub(crate) async fn execute(&self, who: &Principal, request: ExecuteRequest) -> Result<Executed, TransactionError> {
        let deadline = (!self.transactions.shards().context().is_alone()).then(leader_deadline);
        while deadline.is_some_and(|deadline| Instant::now() < deadline) {
            match self.attempt(who, request.clone()).await {
                Err(error) if is_failover(&error) => {
                    tracing::debug!(%error, "a transaction of one request begins again")
                }
                // The commit may be stored. Then the next attempt finds its result.
                Err(TransactionError::Loading) if request.key.is_some() => {
                    return self.attempt(who, request).await.map_err(|_| TransactionError::Loading);
                }
                result => return result,
            }
        }
        self.attempt(who, request).await
    }

    async fn attempt(&self, who: &Principal, request: ExecuteRequest) -> Result<Executed, TransactionError> {
        let key = request.key.clone();
        let execution = match self.check(who, request).await {
            Ok(execution) => execution,
            Err(refusal) => return self.first_result(who, key, refusal).await,
        };
        match tokio::spawn(execution.run()).await {
            Ok(result) => result,
            Err(error) => match error.try_into_panic() {
                Ok(panic) => resume_unwind(panic),
                // The runtime has ended.
                Err(_) => Err(TransactionError::Closing),
            },
        }
    }

    /// The first result of a request that is refused now, because something that it needs has changed since.
    async fn first_result(
        &self,
        who: &Principal,
        key: Option<(String, [u8; 32])>,
        refusal: TransactionError,
    ) -> Result<Executed, TransactionError> {
        if refusal.is_denied() {
            return Err(refusal);
        }
        let Some((key, digest)) = key else { return Err(refusal) };
        let id = self.take_id(who, Some(&key)).await;
        let Some(coordinator) = self.transactions.shards().route(id.as_str()).await? else { return Err(refusal) };
        let executed = coordinator.executed(id.clone(), BodyDigest(digest)).await?;
        executed.map_or(Err(refusal), |result| stored_result(result.0))
    }

    async fn take_id(&self, who: &Principal, key: Option<&str>) -> ExecuteId {
        self.ids.take(self.transactions.shards().context().node(), who, key).await
    }

    /// Refuses what can be refused before anything is stored.
    pub(crate) async fn check(&self, who: &Principal, request: ExecuteRequest) -> Result<Execution, TransactionError> {
        let ExecuteRequest { records, group_offsets, accept, key, mut encodings, is_erasure } = request;
        let group_offsets = group_offsets.filter(|offsets| !offsets.offsets.is_empty());
        let accept = match accept {
            // Otherwise a worker that has lost its receipts would store its outputs twice, without an error.
            Some(accept) if accept.receipts.is_empty() => {
                return Err(
                    QueueError::Invalid("accept has no receipt: name at least one, or omit accept".into()).into()
                );
            }
            Some(accept) => Some(self.check_accept(who, accept).await?),
            None if records.is_empty() && group_offsets.is_none() => return Err(TransactionError::Empty),
            None => None,
        };
        let count = records.len();
        let mut parts: BTreeMap<TopicName, TopicRecords> = BTreeMap::new();
        for (index, new) in records.into_iter().enumerate() {
            let part = parts.entry(new.topic).or_default();
            if let Some(own) = encodings.remove(&index) {
                Arc::make_mut(part.request.encoding.get_or_insert_default()).records.insert(part.indexes.len(), own);
            }
            part.indexes.push(index);
            part.request.is_erasure = is_erasure;
            part.request.records.push(new.record);
        }
        if count > limits::REQUEST_RECORDS_MAX
            && let Some(topic) = parts.keys().next()
        {
            return Err(produce_error(topic, &[0], ProduceError::TooManyRecords));
        }
        let mut partition_counts = Vec::with_capacity(parts.len());
        for (topic, part) in &mut parts {
            let checked = self.writer.check_request(who, topic, &mut part.request).await;
            partition_counts.push(checked.map_err(|error| produce_error(topic, &part.indexes, error))?);
        }
        if key.is_some() {
            let counts = parts.iter().zip(partition_counts);
            let counts = counts.map(|((topic, part), partitions)| (topic, part.indexes.len(), partitions));
            let limit = limits::EXECUTE_ANSWER_BYTES_MAX;
            if result::size_bytes_max(counts) > limit {
                return Err(TransactionError::AnswerTooLarge { limit });
            }
        }
        let group_offsets = match group_offsets {
            Some(offsets) => Some(self.groups.check_pending(offsets).await?),
            None => None,
        };
        let body = key.as_ref().map(|(_, digest)| BodyDigest(*digest));
        let id = self.take_id(who, key.as_ref().map(|(key, _)| &**key)).await;
        let coordinator = self.transactions.shards().ensure_route(id.as_str()).await?;
        let executor = self.clone();
        Ok(Execution { executor, who: who.clone(), coordinator, id, body, parts, count, group_offsets, accept })
    }
}

/// The records of one topic.
#[derive(Default)]
struct TopicRecords {
    /// The indexes of the records in the whole request.
    indexes: Vec<usize>,
    request: ProduceRequest,
}

/// A transaction of one request, after its checks.
pub(crate) struct Execution {
    executor: Executor,
    who: Principal,
    pub(crate) coordinator: TransactionRoute,
    id: ExecuteId,
    body: Option<BodyDigest>,
    parts: BTreeMap<TopicName, TopicRecords>,
    /// The number of all records.
    count: usize,
    group_offsets: Option<PendingOffsets>,
    accept: Option<PendingAccept>,
}

impl Execution {
    async fn run(self) -> Result<Executed, TransactionError> {
        match self.begin().await? {
            Executing::Begun(transaction) => self.write_and_end(transaction).await,
            Executing::Replayed(bytes) => stored_result(bytes),
        }
    }

    pub(crate) async fn begin(&self) -> Result<Executing, TransactionError> {
        self.coordinator.begin_execution(self.id.clone(), self.body).await
    }

    pub(crate) async fn write_and_end(mut self, transaction: TransactionHandle) -> Result<Executed, TransactionError> {
        let result = match self.write(transaction).await {
            Ok(records) => {
                let committed = self.commit(transaction, &records).await;
                committed.map(|()| Executed { records, duplicate: false })
            }
            Err(error) => Err(error),
        };
        if result.is_err() {
            self.abort(transaction).await;
        }
        result.map_err(loading_if_lost)
    }

    /// Stores the records of all topics at once, the offsets, and the accept.
    async fn write(&mut self, transaction: TransactionHandle) -> Result<Vec<ExecutedRecord>, TransactionError> {
        let mut writes = JoinSet::new();
        for (topic, TopicRecords { indexes, mut request }) in std::mem::take(&mut self.parts) {
            let writer = self.executor.writer.clone();
            let who = self.who.clone();
            request.once = Idempotence::Transaction { transaction, sequence: None };
            writes.spawn(async move {
                let produced = match writer.begin(&who, &topic, request).await {
                    Ok(accepted) => Ok(accepted.produced().await),
                    Err(error) => Err(error),
                };
                let records = executed_records(produced, &topic, &indexes)?;
                Ok(indexes.into_iter().zip(records).collect())
            });
        }
        if let Some(offsets) = self.group_offsets.take() {
            let transactions = self.executor.transactions.clone();
            writes.spawn(async move { transactions.add_offsets(transaction, offsets).await.map(|()| Vec::new()) });
        }
        if let Some(accept) = self.accept.take() {
            let executor = self.executor.clone();
            writes.spawn(async move { executor.add_accept(transaction, accept).await.map(|()| Vec::new()) });
        }
        let mut records = vec![None; self.count];
        let mut first_error = None;
        // Also after an error: no write may be in progress when the transaction is aborted.
        while let Some(written) = writes.join_next().await {
            let written: Result<Vec<_>, _> = written.unwrap_or_else(|error| resume_unwind(error.into_panic()));
            match written {
                Ok(placed) => placed.into_iter().for_each(|(index, record)| records[index] = Some(record)),
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        match first_error {
            Some(error) => Err(error),
            None => Ok(records.into_iter().map(|record| record.expect("each record has a topic")).collect()),
        }
    }

    async fn commit(&self, transaction: TransactionHandle, records: &[ExecutedRecord]) -> Result<(), TransactionError> {
        let kept = self.body.map(|body| (body, Base64Bytes(result::encode(records))));
        self.end(transaction, TransactionOutcome::Commit, kept).await
    }

    /// Aborts the transaction at once, so that readers do not wait for its timeout.
    pub(crate) async fn abort(&self, transaction: TransactionHandle) {
        if let Err(error) = self.end(transaction, TransactionOutcome::Abort, None).await {
            tracing::debug!(%transaction, %error, "the coordinator aborts a transaction of one request later");
        }
    }

    /// Ends the transaction. A repeated end returns the same result. So the end is repeated if the coordinator was
    /// unloaded or accepts no changes now, until it is decided or the transaction has timed out.
    #[expect(clippy::disallowed_methods, reason = "the wait is a backoff")]
    async fn end(
        &self,
        transaction: TransactionHandle,
        outcome: TransactionOutcome,
        kept: Option<KeptResult>,
    ) -> Result<(), TransactionError> {
        let mut backoff = END_BACKOFF;
        // Whether an earlier try may have ended it.
        let mut is_possible = false;
        loop {
            let Err(error) = self.coordinator.end(transaction, outcome, kept.clone()).await else { return Ok(()) };
            match error {
                TransactionError::Overloaded => {}
                TransactionError::Loading => is_possible = true,
                TransactionError::Unanswered(why) if matches!(*why, TransactionError::Overloaded) => is_possible = true,
                error if is_possible => return Err(error.unanswered()),
                error => return Err(error),
            }
            sleep(backoff.next_wait()).await;
        }
    }
}

/// Whether the leader of a partition was lost during an append. The transaction will never be committed, so the request
/// can begin again.
fn is_failover(error: &TransactionError) -> bool {
    let TransactionError::Append { fault, .. } = error else { return false };
    matches!(&**fault, StoreError::Partition(PartitionError::Cluster(error))
        if error.possible && error.cause != ClusterCause::NotEnoughReplicas)
}

/// The stored result of an earlier request.
fn stored_result(bytes: Bytes) -> Result<Executed, TransactionError> {
    // Only a later version writes results that this one cannot read.
    let records = result::decode(bytes).ok_or(TransactionError::KeyReused)?;
    Ok(Executed { records, duplicate: true })
}

/// Maps the error to `Loading` if the transaction is unknown, or was aborted for another attempt: its coordinator has
/// lost it in a reload.
fn loading_if_lost(error: TransactionError) -> TransactionError {
    let is_lost = match &error {
        TransactionError::Append { fault, .. } => matches!(&**fault, StoreError::Transaction(error) if is_lost(error)),
        TransactionError::Unanswered(error) => is_lost(error),
        error => is_lost(error),
    };
    if is_lost { TransactionError::Loading } else { error }
}

fn is_lost(error: &TransactionError) -> bool {
    matches!(error, TransactionError::NotFound | TransactionError::ProducerFenced)
}

/// The locations of the records of a topic, or the first error.
fn executed_records(
    produced: Result<Produced, ProduceError>,
    topic: &TopicName,
    indexes: &[usize],
) -> Result<Vec<ExecutedRecord>, TransactionError> {
    let produced = match produced {
        Err(ProduceError::Transaction(error)) => return Err(*error),
        produced => produced.map_err(|error| produce_error(topic, indexes, error))?,
    };
    let records = produced.records.into_iter().map(|placed| match placed {
        Ok(placed) => Ok(ExecutedRecord { topic: topic.clone(), placed }),
        Err(fault) => Err(TransactionError::Append { topic: topic.clone(), fault }),
    });
    records.collect()
}

/// The error for refused records of a topic, with the indexes that these records have in the request.
fn produce_error(topic: &TopicName, indexes: &[usize], error: ProduceError) -> TransactionError {
    let error = match error {
        ProduceError::Records(wrong) => {
            ProduceError::Records(wrong.into_iter().map(|(index, fault)| (indexes[index], fault)).collect())
        }
        error => error,
    };
    let index = indexes.first().copied().unwrap_or_default();
    TransactionError::Produce { topic: topic.clone(), index, error: Box::new(error) }
}
