//! The fetch of a Kafka consumer: whole batches of many partitions, with one wait for all of them.
//!
//! Such a consumer advances only past the batches that it receives. So a gap batch covers the offsets at the end of a
//! read that have no batch to return: they were compacted, aborted, lost, or replaced by a rebuild.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use levada_engine_errors::{FetchError, KafkaReadError};
use levada_log::Batch;
use levada_model::{
    Backoff, ByteBudget, Denied, HeldBytes, LeaderEpoch, Offset, Operation, Principal, Resource, limits,
};
use levada_node_context::Context;
use levada_partition::{Isolation, WaitingReader};
use levada_threads::boxed;
use tokio::sync::Notify;

use super::lookup::{LeaderPartition, PartitionAddress};
use super::{BUSY_BACKOFF, Deadline};

/// One read of many partitions.
#[derive(Clone, Debug)]
pub struct KafkaFetch {
    /// The partitions, in the order in which they get their share of `max_bytes`.
    pub partitions: Vec<KafkaFetchPartition>,
    /// The read waits until it has so many bytes, reaches a limit, or a partition has an error that is not the store's.
    pub min_bytes: usize,
    /// The byte limit of all batches, including omitted ones. The first batch is returned whatever its size.
    pub max_bytes: usize,
    /// The longest wait. A read without a batch waits longer for records that come from the store.
    pub wait: Duration,
    /// Whether to return batches of open and aborted transactions.
    pub isolation: Isolation,
    /// Whether the batches go to a socket without TLS, so that they may be [mapped](KafkaFetched::mapped).
    pub may_map: bool,
}

/// What to read of one partition.
#[derive(Clone, Debug)]
pub struct KafkaFetchPartition {
    pub address: PartitionAddress,
    pub from: Offset,
    /// The byte limit of the partition's batches. Its first batch may be larger.
    pub max_bytes: usize,
}

/// What was read of one partition.
#[derive(Debug)]
pub struct KafkaFetched {
    /// Batches that come before the others, as in [`MappedBatches`](levada_partition::MappedBatches).
    pub mapped: Option<Bytes>,
    /// The first may begin before the requested offset, and the last may be a gap batch.
    pub batches: Vec<Batch>,
    pub last_stable_offset: Offset,
    pub high_watermark: Offset,
    pub log_start_offset: Offset,
}

/// The read of one partition, which continues when records arrive.
struct PartitionRead {
    source: LeaderPartition,
    /// The offset after the last batch; without batches, the requested offset.
    batches_end: Offset,
    next_offset: Offset,
    bytes_left: usize,
    mapped: Option<Bytes>,
    batches: Vec<Batch>,
}

/// What the reads of all partitions share.
struct Progress<'a> {
    context: &'a Context,
    isolation: Isolation,
    may_map: bool,
    /// The bytes that were read. One holder for all partitions, because a small holder always gets its memory.
    held: HeldBytes,
    bytes_left: usize,
    /// Whether to respond without waiting for `min_bytes`.
    is_complete: bool,
    /// Whether the memory for reads was full.
    is_overloaded: bool,
    /// Whether the last pass has left out a partition whose records come from the store.
    is_loading: bool,
}

/// Returns a result for each partition of the request, in its order, and the memory of their batches.
#[boxed]
pub async fn kafka_fetch(
    context: &Context,
    who: &Principal,
    request: KafkaFetch,
) -> (Vec<Result<KafkaFetched, KafkaReadError>>, HeldBytes) {
    let KafkaFetch { partitions, min_bytes, max_bytes, wait, isolation, may_map } = request;
    let bytes_left = context.access.meter(who).limit_read(max_bytes);
    context.catalog.passes.yield_before_pass(partitions.len()).await;
    let mut reads: Vec<_> = partitions.iter().map(|wanted| PartitionRead::new(context, who, wanted)).collect();
    let held = context.directory.reads().of(who).join();
    let mut progress = Progress {
        context,
        isolation,
        may_map,
        held,
        bytes_left,
        is_complete: false,
        is_overloaded: false,
        is_loading: false,
    };
    let deadline = Deadline::new(wait, false);
    let woken = Arc::new(Notify::new());
    let mut backoff = BUSY_BACKOFF;
    let mut is_confirmed = false;
    let check = &|| check_all(context, who, &partitions);
    loop {
        context.catalog.passes.yield_before_pass(reads.len()).await;
        advance_all(&mut reads, &mut progress).await;
        let waits_for_store = progress.is_loading && progress.held.bytes() == 0;
        let continues = if progress.has_enough(min_bytes) || (deadline.is_over() && !waits_for_store) {
            false
        } else if std::mem::take(&mut progress.is_overloaded) {
            let memory = pin!(wait_for_memory(progress.held.budget(), &deadline, &mut backoff));
            progress.held.bytes() == 0 && context.access.while_allowed(who, check, memory).await.unwrap_or(false)
        } else {
            let _waiters: Vec<_> = reads.iter().flatten().map(|read| read.register(isolation, &woken)).collect();
            let wait = pin!(deadline.wait_for_news(&woken, waits_for_store));
            reads.iter().flatten().any(|read| read.has_changed(&progress))
                || context.access.while_allowed(who, check, wait).await.unwrap_or(false)
        };
        if !continues && (std::mem::replace(&mut is_confirmed, true) || !confirm(&mut reads, &progress).await) {
            break;
        }
    }
    context.catalog.passes.yield_before_pass(reads.len()).await;
    let mut results = Vec::with_capacity(reads.len());
    for (read, wanted) in reads.into_iter().zip(&partitions) {
        // The permission may have ended since.
        results.push(match read.and_then(|read| authorize(context, who, wanted).map(|()| read)) {
            Ok(read) => Ok(read.finish(context).await),
            Err(error) => Err(error),
        });
    }
    (results, progress.held)
}

/// One pass over the partitions.
async fn advance_all(reads: &mut [Result<PartitionRead, KafkaReadError>], progress: &mut Progress<'_>) {
    progress.is_loading = false;
    for result in reads {
        while let Ok(read) = result
            && let Err(error) = read.advance(progress).await
        {
            match read.rebuilt_start(progress.context, &error) {
                Some(start) => read.next_offset = start,
                None => *result = Err(error.into()),
            }
        }
        // A client fetches again at once. So an error of the store, which lasts, waits for records of the other
        // partitions.
        progress.is_complete |= !matches!(result, Ok(_) | Err(KafkaReadError::Fetch(FetchError::Store(_))));
    }
}

fn authorize(context: &Context, who: &Principal, wanted: &KafkaFetchPartition) -> Result<(), KafkaReadError> {
    Ok(context.authorize(who, Operation::Read, Resource::Topic(&wanted.address.topic)).map_err(FetchError::from)?)
}

/// Whether the fetch may wait. If not, the response has the error of each partition.
fn check_all(context: &Context, who: &Principal, partitions: &[KafkaFetchPartition]) -> Result<(), Denied> {
    context.authorize_topics(who, Operation::Read, partitions.iter().map(|wanted| &wanted.address.topic))
}

/// Waits until the memory for reads has room for a usual read. Returns false at the deadline. A read learns only from
/// the file that its batch does not fit, so hundreds of fetches that only retried would keep all cores busy.
async fn wait_for_memory(budget: &ByteBudget, deadline: &Deadline, backoff: &mut Backoff) -> bool {
    while deadline.wait_for_room(backoff).await {
        if budget.used_bytes() + limits::READ_BYTES_DEFAULT <= budget.bytes_max() {
            return true;
        }
    }
    false
}

/// Asks the leaders on other nodes before a response without batches, and those that did not answer a read. The client
/// gets the errors, and then looks for the leaders itself. Returns whether any was asked.
async fn confirm(reads: &mut [Result<PartitionRead, KafkaReadError>], progress: &Progress<'_>) -> bool {
    let mut asked = Vec::new();
    for result in reads {
        let Ok(read) = &*result else { continue };
        let partition = &read.source.partition;
        let is_unsure = progress.held.bytes() == 0 || partition.is_stalled_at(read.next_offset, progress.isolation);
        if is_unsure && read.is_empty() && !partition.is_fresh() {
            let partition = partition.clone();
            asked.push(async move {
                if let Err(error) = partition.try_refresh().await {
                    *result = Err(FetchError::from(error).into());
                }
            });
        }
    }
    !join_all(asked).await.is_empty()
}

impl KafkaFetched {
    /// The bytes of all its batches, in order.
    pub fn pieces(&self) -> Vec<Bytes> {
        self.mapped.iter().cloned().chain(Batch::pieces(&self.batches)).collect()
    }

    /// Whether it has no batch.
    pub fn is_empty(&self) -> bool {
        self.mapped.is_none() && self.batches.is_empty()
    }
}

impl Progress<'_> {
    /// Whether to respond now. Fetches that wait with batches must not fill the memory for reads.
    fn has_enough(&self, min_bytes: usize) -> bool {
        let bytes = self.held.bytes();
        let budget = self.held.budget();
        self.is_complete || bytes >= min_bytes || (bytes > 0 && budget.used_bytes() > budget.bytes_max() / 2)
    }

    /// The memory for reads is full. A fetch that has batches already reads no more.
    fn note_overload(&mut self) {
        self.is_overloaded = true;
        if self.held.bytes() > 0 {
            self.bytes_left = 0;
        }
    }
}

impl PartitionRead {
    fn new(context: &Context, who: &Principal, wanted: &KafkaFetchPartition) -> Result<Self, KafkaReadError> {
        authorize(context, who, wanted)?;
        Ok(Self {
            source: LeaderPartition::find(context, &wanted.address)?,
            batches_end: wanted.from,
            next_offset: wanted.from,
            bytes_left: wanted.max_bytes,
            mapped: None,
            batches: Vec::new(),
        })
    }

    fn is_empty(&self) -> bool {
        self.mapped.is_none() && self.batches.is_empty()
    }

    /// Adds the batches that are available now and fit.
    async fn advance(&mut self, progress: &mut Progress<'_>) -> Result<(), FetchError> {
        let is_first = progress.held.bytes() == 0;
        if !is_first && progress.bytes_left == 0 {
            return Ok(());
        }
        if !self.source.partition.try_load(self.next_offset)? {
            progress.is_loading = true;
            return Ok(());
        }
        let bound = self.source.partition.bound(progress.isolation);
        let reader = self.source.reader(progress.context, progress.isolation);
        let reader = reader.with_mapping(progress.may_map && self.is_empty());
        let read = reader.read(self.next_offset, usize::MAX, self.bytes_left.min(progress.bytes_left));
        let Some(read) = self.source.partition.unless_stalled(self.next_offset, progress.isolation, read).await else {
            progress.is_complete = true;
            return Ok(());
        };
        let fetched = match read {
            Ok(fetched) if fetched.next_offset == self.next_offset => return Ok(()),
            Err(FetchError::Overloaded) => {
                progress.note_overload();
                return Ok(());
            }
            fetched => fetched?,
        };
        // Omitted batches count too: they were read, and share their memory with the others.
        let bytes = fetched.held.map_or(0, |held| held.bytes());
        if !is_first && bytes > progress.bytes_left {
            (progress.bytes_left, progress.is_complete) = (0, true);
            return Ok(());
        }
        if !self.is_empty() && bytes > self.bytes_left {
            progress.is_complete = true;
            return Ok(());
        }
        if !progress.held.set(progress.held.bytes() + bytes) {
            progress.held.give_back(bytes);
            progress.note_overload();
            return Ok(());
        }
        if let Some(mapped) = fetched.mapped {
            self.batches_end = mapped.next_offset;
            self.mapped = Some(mapped.bytes);
        }
        self.batches_end = fetched.batches.last().map_or(self.batches_end, |last| last.header().next_offset());
        self.next_offset = fetched.next_offset;
        self.bytes_left = self.bytes_left.saturating_sub(bytes);
        self.batches.extend(fetched.batches);
        progress.bytes_left = progress.bytes_left.saturating_sub(bytes);
        let is_at_limit = self.next_offset < bound || self.bytes_left == 0 || progress.bytes_left == 0;
        progress.is_complete |= is_at_limit || self.batches_end < self.next_offset;
        Ok(())
    }

    /// Where the read continues, if it is below a log start that a rebuild has set. After the error, the consumer would
    /// follow its `auto.offset.reset`, and usually skip the new records.
    fn rebuilt_start(&self, context: &Context, error: &FetchError) -> Option<Offset> {
        let FetchError::BelowStart { partition, log_start_offset: start, .. } = *error else { return None };
        let is_rebuilt = context.metadata.image().is_rebuilt_start(self.source.partition.topic_id(), partition, start);
        (is_rebuilt && start > self.next_offset).then_some(start)
    }

    fn register(&self, isolation: Isolation, woken: &Arc<Notify>) -> WaitingReader {
        self.source.partition.waiters().register(isolation, self.next_offset, woken)
    }

    fn has_changed(&self, progress: &Progress<'_>) -> bool {
        let partition = &self.source.partition;
        (partition.bound(progress.isolation) > self.next_offset && !partition.is_loading_at(self.next_offset))
            || self.source.reader(progress.context, progress.isolation).gone().is_some()
    }

    async fn finish(mut self, context: &Context) -> KafkaFetched {
        if self.batches_end < self.next_offset {
            let last_delta = i32::try_from(self.next_offset.0 - self.batches_end.0 - 1).unwrap_or(i32::MAX - 1);
            // Java stores the epoch with its position. A later one than the log's would look like lost records.
            let epoch = self.source.epoch_at(self.batches_end.advance(last_delta.unsigned_abs().into())).await;
            let gap = levada_log::BatchBuf::gap(last_delta, context.directory.now());
            self.batches.push(gap.stamp(self.batches_end, epoch.unwrap_or(LeaderEpoch(-1))));
        }
        let partition = &self.source.partition;
        KafkaFetched {
            mapped: self.mapped,
            batches: self.batches,
            // First, so that it is not beyond the high watermark.
            last_stable_offset: partition.last_stable_offset(),
            high_watermark: partition.high_watermark(),
            log_start_offset: partition.log_start(),
        }
    }
}
