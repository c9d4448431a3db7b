//! The transactions of a mirror's task. It is the only writer of its topics, so it knows the offset of each record at
//! once, and waits for the disk only before a commit. Each result of an append is compared with that offset.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use levada_engine::{
    AcceptedAppend, FetchRequest, Isolation, PartitionHandle, Producer, ReadForm, StartPosition, Topic, TopicPartition,
    TransactionHandle, TransactionOutcome,
};
use levada_log::{BatchBuilder, NewBatch, RecordRef, SequenceCheck};
use levada_model::limits::MIRROR_TRANSACTION_TIMEOUT_MS;
use levada_model::{Offset, Operation, PartitionIndex, Record, Resource, Sequence, Timestamp, TransactionalId};
use levada_partition::NewAppend;
use levada_threads::run_blocking;
use tokio::time::{sleep, timeout};

use super::halt::Halt;
use super::progress::Progress;
use crate::context::MirrorContext;

/// The bytes of records that are appended together.
const SEND_BYTES: usize = 256 << 10;
/// PostgreSQL moves values out of a row from about 2 kB on. So an update rarely omits a value of a smaller row.
const LARGE_ROW_BYTES: usize = 1 << 10;
/// A batch ends after this many bytes of large rows. An update that keeps a large value reads its row's whole batch.
const LARGE_BATCH_BYTES: usize = 16 << 10;
/// The maximum number of bytes of batches that are read back at once.
const READ_BYTES: usize = 1 << 20;
/// Reading past this many large rows costs about as much as another fetch.
const NEAR_OFFSETS: u64 = 32;
/// The approximate size of a record in a batch, excluding its key and value.
const RECORD_BYTES: usize = 10;
/// The task waits while more than this many bytes are on their way to the disk.
const PENDING_BYTES_MAX: usize = 4 << 20;
/// The task waits while the queue of one partition has at least this many appends.
const QUEUED_APPENDS_MAX: usize = 16;
/// The task must also look after its slot while no coordinator answers.
const FENCE_WAIT: Duration = Duration::from_secs(30);

/// A table is its index in the list that [`open_tables`](Self::open_tables) got.
pub(super) struct Writer {
    context: MirrorContext,
    progress: Arc<Progress>,
    producer: Producer,
    transaction: Option<TransactionHandle>,
    /// The tables, and then the internal topic.
    outputs: Vec<Output>,
    unsent_bytes: usize,
    /// Each with its expected offset, and its size.
    pending: VecDeque<(AcceptedAppend, Offset, usize)>,
    pending_bytes: usize,
    /// When the first of the unsent records was written.
    now: Timestamp,
    /// When the transaction whose changes it writes committed in the database. That is their timestamp, unless the
    /// database's clock is ahead.
    pub(super) commit_time: Option<Timestamp>,
}

struct Output {
    topic: Arc<Topic>,
    partition: Arc<PartitionHandle>,
    /// The offset of the next record.
    next: Offset,
    /// The topic's end offset, as the commit record stores it.
    end: Offset,
    committed_end: Offset,
    unsent: Option<Unsent>,
    is_in_transaction: bool,
}

#[derive(Default)]
struct Unsent {
    builders: Vec<BatchBuilder>,
    bytes: usize,
    /// The first offset of the last batch, which the result of the append must name.
    batch_start: Offset,
    /// The size of the large rows in the last batch.
    large_bytes: usize,
}

impl Writer {
    /// Fences the earlier attempts on all nodes. Returns when their last transaction has ended.
    pub(super) async fn open(context: &MirrorContext, progress: &Arc<Progress>) -> Result<Self, Halt> {
        let engine = &context.engine;
        let fence = async {
            // A task whose node has lost the lead must not fence its successor.
            engine.catch_up().await?;
            let topic = engine.open_topic(context.topic).await.ok_or(Halt::wait("its topic is being opened"))?;
            if !only_partition(&topic)?.is_led_here() {
                return Err(Halt::wait("it moves to another node"));
            }
            let id = TransactionalId::of_mirror(&context.name);
            let producer = engine.transactions().start_producer(&id, MIRROR_TRANSACTION_TIMEOUT_MS).await?;
            engine.transactions().wait_for_markers(&id).await?;
            Ok((producer, Output::open(topic).await?))
        };
        let fenced = timeout(FENCE_WAIT, fence).await;
        let (producer, commits) = fenced.map_err(|_| Halt::wait("the broker cannot begin a transaction"))??;
        Ok(Self {
            context: context.clone(),
            progress: progress.clone(),
            producer,
            transaction: None,
            outputs: vec![commits],
            unsent_bytes: 0,
            pending: VecDeque::new(),
            pending_bytes: 0,
            now: engine.now(),
            commit_time: None,
        })
    }

    /// Replaces the tables, before the first record. Fails if a table cannot get records, so that the database makes no
    /// copy in vain.
    pub(super) async fn open_tables(&mut self, topics: Vec<Arc<Topic>>) -> Result<(), Halt> {
        self.outputs.drain(..self.outputs.len() - 1);
        for (index, topic) in topics.into_iter().enumerate() {
            self.check(&topic)?;
            self.outputs.insert(index, Output::open(topic).await?);
        }
        Ok(())
    }

    /// Adds a record to the open transaction, and returns its offset. The caller must [`send`](Self::send) when it
    /// [is full](Self::is_full).
    pub(super) fn write(&mut self, table: usize, key: &[u8], value: Option<&[u8]>) -> Offset {
        if self.unsent_bytes == 0 {
            self.now = self.context.engine.now();
        }
        let output = &mut self.outputs[table];
        let offset = output.next;
        let unsent = output.unsent.get_or_insert_default();
        if unsent.builders.is_empty() || unsent.large_bytes >= LARGE_BATCH_BYTES {
            let producer = Some((self.producer.id, self.producer.epoch, Sequence(0)));
            let new = NewBatch { producer, transactional: true, ..NewBatch::default() };
            unsent.builders.push(BatchBuilder::new(new, 0));
            unsent.batch_start = offset;
            unsent.large_bytes = 0;
        }
        let time = self.commit_time.map_or(self.now, |time| time.min(self.now));
        unsent.builders.last_mut().expect("it has one").push_parts(time, Some(key), value, &[]);
        let bytes = RECORD_BYTES + key.len() + value.map_or(0, <[u8]>::len);
        if bytes >= LARGE_ROW_BYTES {
            unsent.large_bytes += bytes;
        }
        unsent.bytes += bytes;
        self.unsent_bytes += bytes;
        output.next = offset.advance(1);
        output.end = output.next;
        offset
    }

    pub(super) fn is_full(&self) -> bool {
        self.unsent_bytes >= SEND_BYTES
    }

    pub(super) fn has_records(&self) -> bool {
        self.unsent_bytes > 0 || self.transaction.is_some()
    }

    /// Whether the next [`send`](Self::send) waits for the owner's quota.
    pub(super) fn is_throttled(&self) -> bool {
        self.context.engine.check_write_quota(&self.context.owner).is_err()
    }

    /// The end of a table's records, with those of the open transaction.
    pub(super) fn end(&self, table: usize) -> Offset {
        self.outputs[table].end
    }

    pub(super) fn committed_end(&self, table: usize) -> Offset {
        self.outputs[table].committed_end
    }

    /// Appends the written records. It waits only if many are on their way.
    pub(super) async fn send(&mut self) -> Result<(), Halt> {
        let was_throttled = self.wait_for_quota().await;
        self.append(false).await?;
        while self.pending_bytes > PENDING_BYTES_MAX || self.has_long_queue() {
            self.wait_for_oldest().await?;
        }
        self.progress.set_held_up(was_throttled);
        Ok(())
    }

    /// Whether a record can be read without a wait for the disk.
    pub(super) fn has_stored(&self, table: usize, offset: Offset) -> bool {
        offset < self.outputs[table].partition.high_watermark()
    }

    /// The records at the first of some ascending offsets, also in the open transaction, up to a size.
    pub(super) async fn read_back(&mut self, table: usize, offsets: &[Offset]) -> Result<Vec<RecordRef>, Halt> {
        if offsets.last().is_some_and(|last| !self.has_stored(table, *last)) {
            self.send().await?;
            self.wait_for_all().await?;
        }
        let Output { topic, partition, .. } = &self.outputs[table];
        // A fetch for each scattered row would cost several times as much as its update.
        if let Some(replica) = partition.readable_replica() {
            let offsets = offsets.to_vec();
            let read = move || replica.reader().records_at(&offsets, READ_BYTES, replica.high_watermark());
            let records = run_blocking(read).await;
            if !records.is_empty() {
                return Ok(records);
            }
        }
        let near = offsets.windows(2).take_while(|pair| pair[1].0 - pair[0].0 <= NEAR_OFFSETS).count();
        let request = FetchRequest {
            from: StartPosition::Offset(offsets[0]),
            max_records: (offsets[near].0 - offsets[0].0) as usize + 1,
            max_bytes: if near == 0 { LARGE_ROW_BYTES } else { READ_BYTES },
            wait: Duration::from_secs(1),
            isolation: Isolation::ReadUncommitted,
            filter: None,
            form: ReadForm::Records,
        };
        let mut fetched = self.context.engine.fetch_from(topic, PartitionIndex(0), request).await?;
        let mut records = fetched.take_records().collect::<Result<Vec<_>, _>>().map_err(Halt::wait)?;
        records.retain(|read| offsets.binary_search(&read.offset).is_ok());
        Ok(records)
    }

    /// Commits the written records with these of the internal topic. After an error, the outcome is not known.
    pub(super) async fn commit(&mut self, records: &[Record]) -> Result<(), Halt> {
        let was_throttled = self.wait_for_quota().await;
        for record in records {
            self.write(self.outputs.len() - 1, record.key.as_deref().unwrap_or_default(), record.value.as_deref());
        }
        let transaction = self.append(true).await?;
        self.wait_for_all().await?;
        self.producer = self.context.engine.transactions().end(transaction, TransactionOutcome::Commit).await?;
        self.transaction = None;
        for output in &mut self.outputs {
            output.committed_end = output.end;
            if std::mem::take(&mut output.is_in_transaction) {
                // The marker has an offset too.
                output.next = output.next.advance(1);
            }
        }
        self.progress.set_held_up(was_throttled);
        Ok(())
    }

    /// Ends the open transaction at once, so that consumers do not wait for it. If this fails, the next attempt does
    /// it.
    pub(super) async fn abort(self) {
        if let Some(transaction) = self.transaction
            && let Err(error) = self.context.engine.transactions().end(transaction, TransactionOutcome::Abort).await
        {
            tracing::debug!(%transaction, %error, "a transaction of a mirror is aborted later");
        }
    }

    /// Returns whether it had to wait. From here on, the task counts as held up.
    #[expect(clippy::disallowed_methods, reason = "the quota names the wait")]
    async fn wait_for_quota(&self) -> bool {
        self.progress.set_held_up(true);
        let mut has_waited = false;
        // A commit without changes takes nothing of the quota.
        while self.unsent_bytes > 0
            && let Err(exceeded) = self.context.engine.check_write_quota(&self.context.owner)
        {
            self.progress.set_reason(Some(format!("it waits for a quota of its owner: {exceeded}")));
            sleep(exceeded.wait).await;
            has_waited = true;
        }
        if has_waited {
            self.progress.set_reason(None);
        }
        has_waited
    }

    /// Appends the unsent records. With `is_last`, the tables share their fsync with the internal topic.
    async fn append(&mut self, is_last: bool) -> Result<TransactionHandle, Halt> {
        let MirrorContext { engine, owner, .. } = &self.context;
        let transaction = match self.transaction {
            Some(transaction) => transaction,
            None => *self.transaction.insert(engine.transactions().begin(self.producer).await?),
        };
        let mut added = Vec::new();
        for output in self.outputs.iter().filter(|output| output.unsent.is_some()) {
            self.check(&output.topic)?;
            if !output.is_in_transaction {
                added.push(TopicPartition { topic: output.topic.id(), partition: output.partition.index() });
            }
        }
        if !added.is_empty() {
            engine.transactions().add_partitions(transaction, &added).await?;
        }
        for output in &mut self.outputs {
            let Some(Unsent { builders, bytes, batch_start, .. }) = output.unsent.take() else { continue };
            output.is_in_transaction = true;
            let is_table = !output.topic.name().is_internal();
            let batches = builders.into_iter().map(|builder| builder.finish().expect("it is not compressed"));
            let new = NewAppend::new(batches.collect(), SequenceCheck::Assigned);
            let append = output.partition.push(NewAppend { waits_for_next: is_last && is_table, ..new })?;
            self.pending.push_back((append, batch_start, bytes));
            self.pending_bytes += bytes;
            if is_table {
                engine.charge_write(owner, bytes);
            }
        }
        self.unsent_bytes = 0;
        Ok(transaction)
    }

    /// The checks of a produce that apply.
    fn check(&self, topic: &Topic) -> Result<(), Halt> {
        let MirrorContext { engine, owner, .. } = &self.context;
        if !topic.name().is_internal() {
            engine.check_access(owner.principal(), Operation::Write, Resource::Topic(topic.name()))?;
            engine.check_storage_quota(topic.name())?;
        }
        Ok(engine.check_disks(topic)?)
    }

    fn has_long_queue(&self) -> bool {
        self.pending.len() >= QUEUED_APPENDS_MAX
            && self.outputs.iter().any(|output| output.partition.waiting_appends() >= QUEUED_APPENDS_MAX)
    }

    async fn wait_for_all(&mut self) -> Result<(), Halt> {
        while !self.pending.is_empty() {
            self.wait_for_oldest().await?;
        }
        Ok(())
    }

    async fn wait_for_oldest(&mut self) -> Result<(), Halt> {
        let (append, expected, bytes) = self.pending.pop_front().expect("the caller has seen one");
        self.pending_bytes -= bytes;
        if append.result().await?.base_offset != expected {
            // A new coordinator may write a marker twice.
            return Err(Halt::Again("a topic has other offsets than expected".to_owned()));
        }
        Ok(())
    }
}

impl Output {
    async fn open(topic: Arc<Topic>) -> Result<Self, Halt> {
        let partition = only_partition(&topic)?;
        partition.refresh().await?;
        let end = partition.high_watermark();
        Ok(Self { topic, partition, next: end, end, committed_end: end, unsent: None, is_in_transaction: false })
    }
}

pub(super) fn only_partition(topic: &Topic) -> Result<Arc<PartitionHandle>, Halt> {
    let partition = topic.state().partition(PartitionIndex(0)).cloned();
    partition.ok_or_else(|| Halt::Wait(format!("{} has no partition", topic.name())))
}
