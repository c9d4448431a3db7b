//! The requests of a load as calls of an engine, and what their errors mean. Not here: which engine is called.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use levada_engine::{
    Engine, ExecuteRecord, ExecuteRequest, FetchError, FetchRequest, GroupError, Idempotence, Isolation, OffsetCommit,
    PartitionError, ProduceError, ProduceRequest, Produced, Producer, ReadForm, StartPosition, StoreError,
    TransactionError, TransactionHandle, TransactionOffset, TransactionOffsets,
};
use levada_harness::{me, to};
use levada_history::{
    Broker, Marks, Partition, ReadResult, Refusal, Setting, TransactionOutcome, Value, View, Workload,
};
use levada_log::AppendError;
use levada_model::{ClusterError, GroupName, Offset, ProducerEpoch, ProducerId, Sequence, TransactionalId};
use parking_lot::Mutex;
use tokio::time::Instant;

/// Most records in a read. It is small, so that reads end at many offsets.
const READ_RECORDS_MAX: usize = 50;

/// The engines that a load calls: one that restarts, or the nodes of a cluster.
pub(crate) trait Engines: Send + Sync {
    /// How long a reader waits for new records.
    const READ_WAIT: Duration;
    /// Then a read may come from a follower, whose marks lag, and a response can be lost without a restart.
    const IS_CLUSTER: bool;

    /// Calls an engine. If that ends meanwhile, the result is [`Refusal::Unknown`].
    fn ask<'a, T, F>(&'a self, work: impl FnOnce(Engine) -> F + Send + 'a) -> BoxFuture<'a, Result<T, Refusal>>
    where
        T: Send + 'a,
        F: Future<Output = Result<T, Refusal>> + Send + 'a;
}

pub(crate) struct Client<E> {
    pub(crate) engines: E,
    transaction_timeout: Duration,
    /// When each transaction was first requested.
    begins: Mutex<BTreeMap<(ProducerId, ProducerEpoch), Instant>>,
}

impl<E: Engines> Client<E> {
    /// A load on these engines that has not begun.
    pub(crate) fn load(engines: E, setting: Setting) -> Arc<Workload<Self>> {
        let transaction_timeout = Duration::from_millis(setting.timeout_ms);
        Arc::new(Workload::new(Self { engines, transaction_timeout, begins: Mutex::default() }, setting))
    }
}

fn wrong(error: impl std::fmt::Debug) -> Refusal {
    Refusal::Wrong(format!("{error:?}"))
}

/// The checks of the history find a request that had an effect although its error said that it had none.
fn of_cluster(error: &ClusterError) -> Refusal {
    if error.possible { Refusal::Unknown } else { Refusal::Later }
}

pub(crate) fn of_transaction(error: &TransactionError) -> Refusal {
    match error {
        TransactionError::ProducerFenced => Refusal::Fenced,
        TransactionError::Ended { .. } => Refusal::Ended,
        TransactionError::ConcurrentTransactions | TransactionError::Overloaded => Refusal::Later,
        TransactionError::Loading | TransactionError::Closing | TransactionError::Fenced(_) => Refusal::Unknown,
        TransactionError::Cluster(error) => of_cluster(error),
        TransactionError::Unanswered(_) => Refusal::Unknown,
        TransactionError::Produce { error, .. } => of_produce(error),
        TransactionError::Append { fault, .. } => of_append(fault),
        TransactionError::Group(error) => of_group(error),
        other => wrong(other),
    }
}

fn of_produce(error: &ProduceError) -> Refusal {
    match error {
        ProduceError::Transaction(error) => of_transaction(error),
        ProduceError::Cluster(error) => of_cluster(error),
        ProduceError::DiskLow { .. } => Refusal::Later,
        ProduceError::Closing | ProduceError::Fenced(_) => Refusal::Unknown,
        other => wrong(other),
    }
}

fn of_append(fault: &StoreError) -> Refusal {
    match fault {
        StoreError::Partition(PartitionError::Rejected(AppendError::ProducerFenced { .. })) => Refusal::Fenced,
        StoreError::Partition(PartitionError::Cluster(error)) => of_cluster(error),
        StoreError::Partition(PartitionError::PlacementChanged) => Refusal::Later,
        StoreError::Partition(PartitionError::Uncommitted(_)) | StoreError::OtherTry(_) => Refusal::Unknown,
        StoreError::Transaction(error) => of_transaction(error),
        StoreError::Partition(PartitionError::Overloaded(_)) | StoreError::Partition(PartitionError::OutOfFiles(_)) => {
            Refusal::Later
        }
        StoreError::Partition(PartitionError::Closing) | StoreError::Partition(PartitionError::Fenced(_)) => {
            Refusal::Unknown
        }
        other => wrong(other),
    }
}

pub(crate) fn of_group(error: &GroupError) -> Refusal {
    match error {
        GroupError::Loading | GroupError::Closing | GroupError::Fenced(_) => Refusal::Unknown,
        GroupError::Cluster(error) => of_cluster(error),
        GroupError::Overloaded => Refusal::Later,
        other => wrong(other),
    }
}

pub(crate) fn of_fetch(error: FetchError) -> Refusal {
    match error {
        FetchError::Cluster(_) => Refusal::Later,
        // Records were lost. A reader that starts at the beginning finds out which.
        FetchError::Closing | FetchError::BeyondEnd { .. } => Refusal::Unknown,
        other => wrong(other),
    }
}

pub(crate) fn offsets(produced: Result<Produced, ProduceError>) -> Result<Vec<Offset>, Refusal> {
    let placed = produced.map_err(|error| of_produce(&error))?.records.into_iter();
    placed.map(|placed| placed.map_err(|fault| of_append(&fault))?.offset.ok_or_else(|| wrong("no offset"))).collect()
}

async fn produce(
    engine: Engine,
    partition: &Partition,
    once: Idempotence,
    values: Vec<Value>,
) -> Result<Vec<Offset>, Refusal> {
    offsets(engine.produce(&me(), &partition.topic, of(partition, once, &values)).await)
}

fn of(partition: &Partition, once: Idempotence, values: &[Value]) -> ProduceRequest {
    let records = values.iter().map(|value| to(partition.index.0, &value.to_string())).collect();
    ProduceRequest { records, once, ..ProduceRequest::default() }
}

fn with_transaction(group: &GroupName, partition: &Partition, offset: Offset) -> TransactionOffsets {
    let offset = TransactionOffset { topic: partition.topic.clone(), partition: partition.index, offset };
    TransactionOffsets { group: group.clone(), member_id: None, offsets: vec![offset] }
}

impl<E: Engines> Broker for Client<E> {
    type Producer = Producer;
    type Transaction = TransactionHandle;

    async fn start(&self, id: &str, timeout_ms: u64) -> Result<Producer, Refusal> {
        let id = TransactionalId::new(id).expect("an id");
        self.engines
            .ask(|engine: Engine| async move {
                engine.init_transactional_producer(&me(), &id, timeout_ms).await.map_err(|error| of_transaction(&error))
            })
            .await
    }

    async fn begin(&self, producer: &Producer) -> Result<TransactionHandle, Refusal> {
        let Producer { id, epoch } = *producer;
        let requested = *self.begins.lock().entry((id, epoch)).or_insert_with(Instant::now);
        let begun = self.engines.ask(|engine: Engine| async move {
            engine.begin_transaction(&me(), id, epoch).await.map_err(|error| of_transaction(&error))
        });
        match begun.await {
            Err(Refusal::Fenced) if E::IS_CLUSTER && requested.elapsed() >= self.transaction_timeout => {
                Err(Refusal::Ended)
            }
            other => other,
        }
    }

    async fn send(
        &self,
        transaction: &TransactionHandle,
        partition: &Partition,
        sequence: Option<u32>,
        values: &[Value],
    ) -> Result<Vec<Offset>, Refusal> {
        let sequence = sequence.map(|sequence| Sequence(i32::try_from(sequence).expect("few")));
        let once = Idempotence::Transaction { transaction: *transaction, sequence };
        self.engines.ask(|engine| produce(engine, partition, once, values.to_vec())).await
    }

    async fn add_offset(
        &self,
        transaction: &TransactionHandle,
        group: &GroupName,
        partition: &Partition,
        offset: Offset,
    ) -> Result<(), Refusal> {
        let offsets = with_transaction(group, partition, offset);
        self.engines
            .ask(|engine: Engine| async move {
                engine
                    .add_transaction_offsets(&me(), *transaction, offsets)
                    .await
                    .map_err(|error| of_transaction(&error))
            })
            .await
    }

    async fn end(&self, transaction: &TransactionHandle, outcome: TransactionOutcome) -> Result<Producer, Refusal> {
        self.engines
            .ask(|engine: Engine| async move {
                engine.end_transaction(&me(), *transaction, outcome).await.map_err(|error| of_transaction(&error))
            })
            .await
    }

    async fn send_outside(&self, producer: &Producer, partition: &Partition, value: Value) -> Result<Offset, Refusal> {
        // The engine rejects it by its id alone; the partition must, too.
        let once = Idempotence::Producer { id: producer.id, epoch: producer.epoch, sequence: Sequence(0) };
        Ok(self
            .engines
            .ask(|engine: Engine| async move {
                offsets(engine.produce_unchecked(&me(), &partition.topic, of(partition, once, &[value])).await)
            })
            .await?[0])
    }

    async fn store(&self, partition: &Partition, value: Value) -> Result<Offset, Refusal> {
        Ok(self.engines.ask(|engine| produce(engine, partition, Idempotence::No, vec![value])).await?[0])
    }

    async fn commit_offset(&self, group: &GroupName, partition: &Partition, offset: Offset) -> Result<(), Refusal> {
        let commit = OffsetCommit {
            topic: partition.topic.clone(),
            partition: partition.index,
            offset: StartPosition::Offset(offset),
        };
        self.engines
            .ask(|engine: Engine| async move {
                engine
                    .commit_group_offsets(&me(), group, vec![commit], false)
                    .await
                    .map(drop)
                    .map_err(|error| of_group(&error))
            })
            .await
    }

    async fn execute(
        &self,
        key: &str,
        records: &[(Partition, Value)],
        offset: Option<&(GroupName, Partition, Offset)>,
    ) -> Result<Vec<Offset>, Refusal> {
        let request = ExecuteRequest {
            records: records
                .iter()
                .map(|(partition, value): &(Partition, Value)| ExecuteRecord {
                    topic: partition.topic.clone(),
                    record: to(partition.index.0, &value.to_string()),
                })
                .collect(),
            group_offsets: offset.map(|(group, partition, offset)| with_transaction(group, partition, *offset)),
            key: Some((key.to_owned(), [7; 32])),
            ..ExecuteRequest::default()
        };
        self.engines
            .ask(|engine: Engine| async move {
                let executed =
                    engine.execute_transaction(&me(), request).await.map_err(|error| of_transaction(&error))?;
                Ok(executed.records.iter().filter_map(|record| record.placed.offset).collect())
            })
            .await
    }

    async fn read(&self, view: View, partition: &Partition, from: Offset) -> Result<ReadResult, Refusal> {
        let isolation = match view {
            View::Committed => Isolation::ReadCommitted,
            View::Uncommitted => Isolation::ReadUncommitted,
        };
        let request = FetchRequest {
            from: StartPosition::Offset(from),
            max_records: READ_RECORDS_MAX,
            max_bytes: 1 << 20,
            wait: E::READ_WAIT,
            isolation,
            filter: None,
            form: ReadForm::Records,
        };
        let fetched = self
            .engines
            .ask(|engine: Engine| async move {
                engine.fetch(&me(), &partition.topic, partition.index, request).await.map_err(of_fetch)
            })
            .await?;
        let records = fetched.records().map(|record| {
            let record = record.map_err(wrong)?;
            let text = String::from_utf8(record.record.value.unwrap_or_default().to_vec()).map_err(wrong)?;
            Ok((record.offset, text.parse().map_err(Refusal::Wrong)?))
        });
        Ok(ReadResult {
            records: records.collect::<Result<_, Refusal>>()?,
            next: fetched.next_offset,
            marks: (!E::IS_CLUSTER)
                .then_some(Marks { high_watermark: fetched.high_watermark, last_stable: fetched.last_stable_offset }),
        })
    }

    async fn group_offset(&self, group: &GroupName, partition: &Partition) -> Result<Option<Offset>, Refusal> {
        let offsets = self
            .engines
            .ask(|engine: Engine| async move {
                match engine.group_offsets(&me(), group).await {
                    Ok(offsets) => Ok(offsets),
                    Err(GroupError::NotFound(_)) => Ok(Vec::new()),
                    Err(error) => Err(of_group(&error)),
                }
            })
            .await?;
        Ok(offsets
            .iter()
            .find(|committed: &&levada_engine::CommittedOffset| {
                (&committed.topic, committed.partition) == (&partition.topic, partition.index)
            })
            .map(|committed| committed.committed))
    }
}
