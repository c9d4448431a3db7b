//! What a task has stored and not committed yet, and the transaction of it. A task does not wait for the disk after
//! each append, but before its commit.
//!
//! Each task has a transactional id of its own, so that the open transaction of an earlier task is aborted first, and
//! the earlier task can store nothing more. If the result of a commit was lost, the committed position shows whether it
//! succeeded.

use std::sync::Arc;

use levada_access::Owner;
use levada_engine::{
    Accepted, AcceptedAppend, Committed, Encoding, ExpectedCommit, Idempotence, PartitionHandle, ProduceError,
    ProduceRecord, ProduceRequest, Producer, RecordFault, Topic, TopicState, TransactionError, TransactionHandle,
    TransactionOutcome,
};
use levada_extension::{ModuleCallError, TopicPartition};
use levada_log::{BatchBuilder, NewBatch, SequenceCheck};
use levada_metadata::Guarantee;
use levada_model::{GroupName, Offset, Principal, ProcessorName, Record, Sequence, Timestamp, limits};
use levada_partition::NewAppend;
use levada_threads::{CpuWork, run_for};

use crate::definition::{Definition, TaskId};
use crate::registry::holds::Ticket;
use crate::registry::processors::Processors;
use crate::steps::outcome::Rejection;
use crate::task_error::Halt;

/// The maximum number of records in one append.
const PORTION_RECORDS_MAX: usize = 10_000;
/// The maximum bytes of one append, unless it has a single record.
const PORTION_BYTES_MAX: usize = 1 << 20;
/// The bytes on their way to the disk above which a task waits for them.
const PENDING_BYTES_MAX: usize = 8 << 20;
/// The number of pending appends above which a task waits for them.
const PENDING_APPENDS_MAX: usize = 1_024;
/// A task also waits if a partition has this many waiting appends, so that many tasks together do not fill its queue.
const QUEUED_APPENDS_MAX: usize = 16;

/// The result of storing outputs.
pub(crate) enum Stored {
    /// All outputs are on their way to the disk.
    All,
    /// Nothing is stored: the topic refuses these outputs, each with the reason.
    Refused(Vec<(usize, String)>),
    /// Nothing is stored: the topic's validator failed, perhaps on a single output.
    Failed(Rejection),
}

/// The uncommitted appends of a task. The default has no transactions.
#[derive(Default)]
pub(crate) struct CommitSession {
    producer: Option<Producer>,
    transaction: Option<TransactionHandle>,
    /// Whether outputs and dead letters are in the transaction. Records of internal topics always are.
    has_outputs: bool,
    pending: Vec<PendingWrite>,
    pending_bytes: usize,
    /// The offset of the last record that it has stored in an internal topic.
    pub(crate) last_internal: Option<Offset>,
    /// The outputs' source has accepted times up to this one, so no topic refuses them.
    pub(crate) accepted_until: Option<Timestamp>,
    /// Tells a backup whether the task has uncommitted work.
    ticket: Option<Ticket>,
}

enum PendingWrite {
    Outputs(Accepted),
    /// An append to an internal topic, with its number of records.
    Internal(AcceptedAppend, u64),
}

impl Processors {
    /// Aborts the open transaction of a task, wherever it runs. It can store nothing more before it starts again.
    pub(crate) async fn fence(&self, name: &ProcessorName, task: TaskId) -> Result<Producer, TransactionError> {
        self.engine
            .transactions()
            .start_producer(&task.transactional_id(name), limits::PROCESSOR_TRANSACTION_TIMEOUT_MS)
            .await
    }
}

impl CommitSession {
    /// Fences the earlier runs of a task, on all nodes. Returns when their last transaction has ended.
    pub(crate) async fn open(processors: &Processors, definition: &Definition, task: TaskId) -> Result<Self, Halt> {
        let mut ticket = processors.holds.enter(&definition.name, task).await;
        definition.confirm(&processors.engine, Some(task)).await?;
        let mut session = Self::default();
        if definition.is_transactional() {
            session.producer = Some(processors.fence(&definition.name, task).await?);
            session.has_outputs = definition.image.spec.guarantee == Guarantee::ExactlyOnce;
            // Again, so that a change of the metadata and a fence after it stop the task for certain.
            definition.confirm(&processors.engine, Some(task)).await?;
        }
        ticket.end_work();
        Ok(Self { ticket: Some(ticket), ..session })
    }

    /// Creates a session for work that is not a task. A backup does not hold it.
    pub(crate) fn of_producer(producer: Producer) -> Self {
        Self { producer: Some(producer), ..Self::default() }
    }

    /// Announces a commit in a moment, if it has transactions.
    pub(super) fn expect_commit(&self, processors: &Processors) -> Option<ExpectedCommit> {
        processors.engine.expect_commit(self.producer?)
    }

    /// Whether the session has something to commit.
    pub(crate) fn has_work(&self) -> bool {
        self.ticket.as_ref().is_some_and(Ticket::is_working)
    }

    /// Returns when a backup needs its commit.
    pub(super) async fn commit_wanted(&self) {
        match &self.ticket {
            Some(ticket) => ticket.commit_wanted().await,
            None => std::future::pending().await,
        }
    }

    /// Adds partitions to the transaction. One call for all of them waits for the disk once.
    pub(crate) async fn add_partitions(
        &mut self,
        processors: &Processors,
        partitions: &[TopicPartition],
    ) -> Result<(), Halt> {
        let Some(transaction) = self.begin(processors).await? else { return Ok(()) };
        Ok(processors.engine.transactions().add_partitions(transaction, partitions).await?)
    }

    /// The transaction for outputs and dead letters; none without `exactly-once`.
    pub(super) async fn output_transaction(
        &mut self,
        processors: &Processors,
    ) -> Result<Option<TransactionHandle>, Halt> {
        self.begin_work().await;
        if self.has_outputs { self.begin(processors).await } else { Ok(None) }
    }

    /// Stores records in a user's topic, all or none.
    pub(crate) async fn produce(
        &mut self,
        processors: &Processors,
        owner: &Owner,
        topic: &Arc<Topic>,
        records: Vec<ProduceRecord>,
        encoding: Option<Arc<Encoding>>,
    ) -> Result<Stored, Halt> {
        let once = match self.output_transaction(processors).await? {
            Some(transaction) => Idempotence::Transaction { transaction, sequence: None },
            None => Idempotence::No,
        };
        let bytes = records.iter().map(|record| record.record.size_bytes()).sum();
        // A transaction usually stores its positions next, without a wait for these records.
        let waits_for_next = matches!(once, Idempotence::Transaction { .. });
        let accepted_until = self.accepted_until;
        let request =
            ProduceRequest { records, once, encoding, waits_for_next, accepted_until, ..ProduceRequest::default() };
        let accepted = match processors.engine.produce_to(owner, topic, request).await {
            Err(ProduceError::Records(wrong))
                if wrong
                    .iter()
                    .any(|(_, fault)| matches!(fault, RecordFault::Retiring(_) | RecordFault::NoPartition(_))) =>
            {
                return Err(Halt::Restart(format!("the partitions of {} have changed", topic.name())));
            }
            Err(ProduceError::Records(wrong)) => {
                let wrong = wrong.into_iter().map(|(index, error)| (index, error.to_string()));
                return Ok(Stored::Refused(wrong.collect()));
            }
            // If the module cannot be called now, the task waits: no record is the cause.
            Err(ProduceError::Validator { module, fault, .. })
                if !matches!(
                    fault,
                    ModuleCallError::Busy(_) | ModuleCallError::NotLoaded { .. } | ModuleCallError::Off
                ) =>
            {
                return Ok(Stored::Failed(Rejection { module: Some(module), ..Rejection::new(fault) }));
            }
            accepted => accepted?,
        };
        let queued = topic.state().partitions().map(|partition| partition.waiting_appends()).max();
        self.add_pending(PendingWrite::Outputs(accepted), bytes, queued.unwrap_or(0)).await?;
        Ok(Stored::All)
    }

    /// Stores records in a partition of an internal topic, which was added to the transaction. No limit of a topic
    /// applies: they come from records that were accepted once.
    pub(crate) async fn append(
        &mut self,
        who: &Principal,
        partition: &Arc<PartitionHandle>,
        records: Vec<(Timestamp, Record)>,
    ) -> Result<(), Halt> {
        let transaction = self.transaction.expect("the partition was added to the transaction");
        let producer = Some((transaction.producer_id, transaction.producer_epoch, Sequence(0)));
        let new = NewBatch { producer, transactional: true, ..NewBatch::default() };
        let mut rest = records.into_iter();
        while rest.len() > 0 {
            let count = portion_len(rest.as_slice().iter().map(|(_, record)| record.size_bytes()));
            let portion: Vec<_> = rest.by_ref().take(count).collect();
            let bytes = portion.iter().map(|(_, record)| record.size_bytes()).sum();
            let keyless = portion.iter().any(|(_, record)| record.key.is_none());
            let batch = run_for(who, CpuWork::Check, bytes, move || {
                let mut builder = BatchBuilder::new(new, bytes);
                portion.iter().for_each(|(time, record)| builder.push(*time, record));
                builder.finish().expect("it is not compressed")
            });
            let batches = vec![batch.await];
            let check = SequenceCheck::Assigned;
            let append =
                partition.push(NewAppend { keyless, waits_for_next: true, ..NewAppend::new(batches, check) })?;
            self.add_pending(PendingWrite::Internal(append, count as u64), bytes, partition.waiting_appends()).await?;
        }
        Ok(())
    }

    /// Does everything for a commit except its end. After an error, the transaction is certainly not committed.
    pub(crate) async fn prepare(
        &mut self,
        processors: &Processors,
        group: &GroupName,
        positions: Vec<(TopicPartition, Committed)>,
    ) -> Result<(), Halt> {
        if positions.is_empty() {
            return self.flush().await;
        }
        let Some(transaction) = self.begin(processors).await? else {
            self.flush().await?;
            return Ok(processors.engine.groups().commit_positions(group, positions).await?);
        };
        // The appends continue meanwhile.
        processors.engine.add_positions(transaction, group, positions).await?;
        self.flush().await
    }

    /// Commits a prepared transaction. Returns when it can be read. After an error, the outcome is not known.
    pub(crate) async fn commit(&mut self, processors: &Processors) -> Result<(), Halt> {
        if let Some(transaction) = self.transaction {
            self.producer = Some(processors.engine.transactions().end(transaction, TransactionOutcome::Commit).await?);
            self.transaction = None;
        }
        self.ticket.iter_mut().for_each(Ticket::end_work);
        Ok(())
    }

    /// Aborts uncommitted work at once, so that readers do not wait for its timeout. If this fails, the next task does
    /// it.
    pub(crate) async fn abort(self, processors: &Processors) {
        if let Some(transaction) = self.transaction
            && let Err(error) = processors.engine.transactions().end(transaction, TransactionOutcome::Abort).await
        {
            tracing::debug!(%transaction, %error, "a transaction of a processor is aborted later");
        }
    }

    /// Comes before each write. It waits while a backup holds the tasks.
    async fn begin_work(&mut self) {
        if let Some(ticket) = &mut self.ticket {
            ticket.begin_work().await;
        }
    }

    async fn begin(&mut self, processors: &Processors) -> Result<Option<TransactionHandle>, Halt> {
        self.begin_work().await;
        if let (None, Some(producer)) = (self.transaction, self.producer) {
            self.transaction = Some(processors.engine.transactions().begin(producer).await?);
        }
        Ok(self.transaction)
    }

    async fn add_pending(&mut self, append: PendingWrite, bytes: usize, queued: usize) -> Result<(), Halt> {
        self.pending.push(append);
        self.pending_bytes += bytes;
        let is_much = self.pending_bytes > PENDING_BYTES_MAX || self.pending.len() > PENDING_APPENDS_MAX;
        if is_much || queued >= QUEUED_APPENDS_MAX { self.flush().await } else { Ok(()) }
    }

    /// Waits until all appends are stored. Its errors never allow a commit.
    async fn flush(&mut self) -> Result<(), Halt> {
        self.pending_bytes = 0;
        for pending in std::mem::take(&mut self.pending) {
            match pending {
                PendingWrite::Internal(append, count) => {
                    self.last_internal = Some(append.result().await?.base_offset.advance(count - 1));
                }
                PendingWrite::Outputs(accepted) => {
                    if let Some(error) = accepted.produced().await.records.into_iter().find_map(Result::err) {
                        return Err((&*error).into());
                    }
                }
            }
        }
        Ok(())
    }
}

/// How many of the first records with these sizes are stored in one append: at least one.
pub(crate) fn portion_len(sizes: impl Iterator<Item = usize>) -> usize {
    let mut bytes = 0;
    let fitting = sizes.take(PORTION_RECORDS_MAX).take_while(|size| {
        bytes += size;
        bytes <= PORTION_BYTES_MAX
    });
    fitting.count().max(1)
}

/// The latest timestamp that a topic accepts. A record that is further ahead gets this one.
pub(crate) fn latest_time(topic: &TopicState, now: Timestamp) -> Timestamp {
    Timestamp(now.0.saturating_add(topic.config.timestamp_after_max_ms))
}
