//! The one way in which all workers get records: the coordinator locks them, and this node reads them.
//!
//! A request that waits locks nothing, so a client that disconnects meanwhile costs no delivery.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use levada_access_control::{AccessCheck, Permit};
use levada_coordinator::{
    Acknowledgement, DeliveredRun, MissingRecords, QueueDelivery, QueueReceive, RangeAcknowledgements,
};
use levada_engine_errors::{ClusterError, FetchError, GroupError, QueueError};
use levada_extension::TopicPartition;
use levada_model::{GroupName, LockId, Offset, Operation, Principal, QueueEpoch, Resource, limits};
use levada_partition::Isolation;
use levada_reads::{Content, IDLE_READS_MIN, PartitionReader, RangeForm, Spans};
use levada_threads::boxed;
use levada_topic_catalog::{PartitionHandle, Topic};
use tokio::time::{Instant, sleep_until, timeout_at};

use super::{Queues, queue_result};
use crate::groups::GroupKind;
use crate::queue_types::{Outcomes, ReceiveReply, Refusals};
use crate::shards::Route;

/// How long a request that may wait delays the error of a read. Kafka clients fetch again at once, and each try costs
/// two syncs.
const FAILED_READ_WAIT: Duration = Duration::from_millis(250);

/// A request for records, from a worker that has the permissions.
pub(super) struct Worker<'a> {
    pub(super) who: &'a Principal,
    /// Repeats the check of the permissions.
    pub(super) check: AccessCheck<'a>,
    pub(super) queue: &'a GroupName,
    pub(super) route: Route<GroupKind>,
    pub(super) request: QueueReceive,
    pub(super) form: RangeForm,
    pub(super) wait: Duration,
}

/// What a worker gets.
#[derive(Default)]
pub(super) struct TakenRecords {
    pub(super) refusals: Refusals,
    /// Each has at least one record.
    pub(super) parts: Vec<TakenPart>,
    /// The locks of these partitions were given back.
    pub(super) failed: Vec<(TopicPartition, FetchError)>,
    /// Why the wait has ended without records, unless the queue has none.
    pub(super) error: Option<QueueError>,
}

/// The locked records of one partition.
pub(super) struct TakenPart {
    pub(super) topic: Arc<Topic>,
    pub(super) partition: Arc<PartitionHandle>,
    pub(super) epoch: QueueEpoch,
    /// The run of each range of `read`.
    pub(super) runs: Vec<DeliveredRun>,
    pub(super) read: Spans,
}

impl Queues {
    /// Applies the outcomes, and waits for records. An error means that the outcomes may not be stored.
    pub(super) async fn take(&self, mut worker: Worker<'_>, outcomes: Outcomes) -> Result<TakenRecords, QueueError> {
        let max_bytes = self.context.access.meter(worker.who).limit_read(worker.request.max_bytes as usize);
        let free = self.context.directory.reads().of(worker.who).share(max_bytes, limits::READ_BYTES_DEFAULT).bytes();
        worker.request.max_bytes = free as u64;
        let deadline = Instant::now() + worker.wait;
        let mut locked = worker.lock(outcomes, worker.wait.is_zero()).await?;
        let mut taken = TakenRecords { refusals: std::mem::take(&mut locked.refusals), ..TakenRecords::default() };
        taken.error = self.read_or_wait(&worker, locked, deadline, &mut taken).await.err();
        Ok(taken)
    }

    /// Ends the locks of a holder. If that fails, they end when their time is over.
    #[boxed]
    pub async fn expire_locks(&self, queue: &GroupName, lock: LockId) {
        let expired = async { Ok::<_, QueueError>(self.route(queue).await?.expire_locks(queue.clone(), lock).await?) };
        if let Err(error) = expired.await {
            tracing::debug!(%queue, %error, "the locks of a worker that has gone were not ended");
        }
    }

    /// Reads what is locked. While that is nothing, waits and locks again.
    async fn read_or_wait(
        &self,
        worker: &Worker<'_>,
        mut locked: ReceiveReply,
        deadline: Instant,
        taken: &mut TakenRecords,
    ) -> Result<(), QueueError> {
        let mut permit = None;
        let mut is_last = worker.wait.is_zero();
        let mut reads_left = IDLE_READS_MIN;
        loop {
            if locked.delivery.runs.is_empty() {
                if is_last {
                    return locked.failure.map_or(Ok(()), |(index, error)| Err(error.in_partition(index).into()));
                }
                let wait = pin!(timeout_at(deadline, self.wait_in_line(worker, &mut permit)));
                let waited = self.context.access.while_allowed(worker.who, worker.check, wait).await?;
                is_last = waited.is_err() || Instant::now() >= deadline;
                waited.unwrap_or(Ok(()))?;
            } else {
                permit = None;
                self.read_locked(worker, &locked.delivery, taken).await;
                reads_left -= 1;
                if !taken.parts.is_empty() || reads_left == 0 {
                    return Ok(());
                }
                if !taken.failed.is_empty() {
                    sleep_until(deadline.min(Instant::now() + FAILED_READ_WAIT)).await;
                    return Ok(());
                }
                // All records were missing, and the next ones may exist.
            }
            if is_last {
                permit = None;
            }
            locked = worker.lock(Outcomes::none(), is_last).await?;
        }
    }

    /// Waits until the worker is first in line and records are ready. It keeps its permit, unless it leaves records to
    /// the next worker: so it stays first if another node takes the records, and a crowd of workers shares its fsyncs.
    async fn wait_in_line(&self, worker: &Worker<'_>, permit: &mut Option<Permit>) -> Result<(), GroupError> {
        let Worker { queue, route, request: QueueReceive { scope, max_records, .. }, .. } = worker;
        if permit.is_none() {
            *permit = Some(self.lines.of(((*queue).clone(), scope.clone())).take(&Principal::broker()).await);
        }
        let mut ready = 0;
        while ready == 0 {
            ready = route.wait_for_records((*queue).clone(), scope.clone(), max_records + 1).await?;
        }
        if ready > *max_records {
            *permit = None;
        }
        Ok(())
    }

    /// Reads the records of a delivery. Finishes those that do not exist, and gives back those that the worker does not
    /// get.
    async fn read_locked(&self, worker: &Worker<'_>, delivery: &QueueDelivery, taken: &mut TakenRecords) {
        let partitions: Vec<_> = delivery.runs.chunk_by(|a, b| a.partition == b.partition).collect();
        // Only few records of large batches, or records that unpack to very much, reach this limit.
        let max_bytes = match worker.form {
            RangeForm::Batches | RangeForm::Mapped => worker.request.max_bytes as usize,
            RangeForm::Records => limits::READ_BYTES_MAX,
        } / partitions.len();
        let reads = partitions.iter().map(|runs| self.read_partition(worker, delivery.epoch, runs, max_bytes));
        let mut returned = Vec::new();
        let mut missing = Vec::new();
        for (runs, read) in partitions.iter().zip(join_all(reads).await) {
            let partition = runs[0].partition;
            let unread: Vec<_> = match read {
                Ok(part) => {
                    missing.extend(missing_records(&part.partition, &part.read));
                    let unread = part.read.spans.iter().filter(|span| matches!(span.content, Content::Unread));
                    let unread = unread.map(|span| span.offsets.clone()).collect();
                    if part.read.record_count() > 0 {
                        taken.parts.push(part);
                    }
                    unread
                }
                Err(error) => {
                    taken.failed.push((partition, error));
                    runs.iter().map(|run| run.offsets.clone()).collect()
                }
            };
            if !unread.is_empty() {
                let ranges = unread.into_iter().map(|range| (range, Acknowledgement::ReleaseUncounted { delay_ms: 0 }));
                returned.push(RangeAcknowledgements { partition, ranges: ranges.collect() });
            }
        }
        if !returned.is_empty() || !missing.is_empty() {
            let outcomes = Outcomes::Ranges(worker.request.lock, returned, missing);
            // After an error the locks expire.
            drop(worker.route.acknowledge(worker.queue.clone(), outcomes).await);
        }
    }

    async fn read_partition(
        &self,
        worker: &Worker<'_>,
        epoch: QueueEpoch,
        runs: &[DeliveredRun],
        max_bytes: usize,
    ) -> Result<TakenPart, FetchError> {
        let (topic, partition) = self.locate(runs[0].partition).await?;
        self.context.authorize(worker.who, Operation::Read, Resource::Topic(topic.name()))?;
        let memory = self.context.directory.reads().of(worker.who);
        let reader = PartitionReader::new(&self.context, &topic, &partition, Isolation::ReadUncommitted);
        let ranges: Vec<_> = runs.iter().map(|run| run.offsets.clone()).collect();
        let size_bytes: usize = runs.iter().map(|run| run.size_bytes as usize).sum();
        let reader = reader.with_memory(&memory);
        let read =
            reader.read_ranges(&self.recent, &ranges, worker.form, size_bytes, max_bytes.max(size_bytes)).await?;
        topic.records_read().add(read.record_count());
        topic.bytes_read().add(read.memory.bytes() as u64);
        self.context.catalog.note_read(&topic);
        Ok(TakenPart { topic, partition, epoch, runs: runs.to_vec(), read })
    }

    /// A partition that the coordinator has named. If its topic was deleted just now, a retry does not get it again.
    #[boxed]
    pub async fn locate(&self, at: TopicPartition) -> Result<(Arc<Topic>, Arc<PartitionHandle>), ClusterError> {
        self.context.learn_partitions(&[at], |at| *at).await?;
        let topic = self.context.catalog.topics().by_id(at.topic).cloned();
        topic.zip(self.context.partition_at(at)).ok_or_else(|| ClusterError::no_leader(at.partition))
    }
}

impl Worker<'_> {
    async fn lock(&self, outcomes: Outcomes, is_last: bool) -> Result<ReceiveReply, QueueError> {
        queue_result(self.queue, self.route.receive(self.queue.clone(), outcomes, self.request.clone(), is_last).await)
    }
}

/// The offsets of a read that have no record.
pub fn missing_records(partition: &PartitionHandle, read: &Spans) -> Vec<MissingRecords> {
    let at = TopicPartition { topic: partition.topic_id(), partition: partition.index() };
    let log_start = partition.log_start();
    // A record that was read is delivered, even if retention has passed it since.
    let has_records = read.record_count() > 0;
    let missing = read.spans.iter().filter_map(|span| {
        let (offsets, is_lost) = match span.content {
            // The other open records below the log start need no delivery each.
            Content::Lost if span.offsets.end <= log_start && !has_records => (Offset(0)..log_start, true),
            Content::Lost => (span.offsets.clone(), true),
            Content::Compacted => (span.offsets.clone(), false),
            _ => return None,
        };
        Some(MissingRecords { partition: at, offsets, is_lost })
    });
    missing.collect()
}
