//! Reading records: of one partition, of whole topics, and of any set of partitions. Every reader uses the same read of
//! a partition ([`PartitionReader`]), which ends at the high watermark or the last stable offset.
//!
//! Not here: reads of group members (`levada_running_coordinators`), which use a [`PartitionSet`] too.

mod counting;
mod fetched;
mod filter;
mod kafka;
mod lookup;
mod outline;
mod partition_reader;
mod partition_set;
mod ranges;
mod recent;
mod sections;
mod topic_reader;
mod volume;

use std::sync::Arc;
use std::time::Duration;

use levada_engine_errors::FetchError;
use levada_metadata::StartPosition;
use levada_model::{Backoff, ByteBudget, Offset, PartitionIndex, Principal, Timestamp};
use levada_node_context::Context;
use levada_partition::Isolation;
use levada_threads::boxed;
use levada_topic_catalog::{STORE_WAIT, Topic, refresh_marks};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until, timeout_at};

use filter::Room;
use partition_reader::offset_for_time;

pub use counting::unpacking_bytes;
pub use fetched::{Fetched, FetchedRecords, Filtered, UnpackedStart, detach};
pub use filter::RecordFilter;
pub use kafka::{KafkaFetch, KafkaFetchPartition, KafkaFetched, kafka_fetch};
pub use lookup::{FoundOffset, LeaderPartition, OffsetQuery, PartitionAddress};
pub use outline::{ReadOutline, isolation_of, key_hash};
pub use partition_reader::PartitionReader;
pub use partition_set::PartitionSet;
pub use ranges::{Content, RangeForm, Span, Spans};
pub use recent::RecentBatches;
pub use sections::{Sections, call_section};
pub use topic_reader::{Positions, TopicPart, TopicReader, TopicStart, TopicsReader, TopicsStart};
pub use volume::{VolumeRequest, volume};

/// How many reads without a visible record one response may take, even if the client does not wait.
pub const IDLE_READS_MIN: u32 = 64;
/// Like [`IDLE_READS_MIN`], for reads through a filter.
const IDLE_FILTERED_READS_MIN: u32 = 8;
/// How often a reader asks the leaders after its deadline, if notifications or failed reads come in between.
const CONFIRMATIONS_MAX: u32 = 8;

/// The waits of a reader while its filter has no room.
const BUSY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(500));

/// One read of one partition.
#[derive(Clone, Debug)]
pub struct FetchRequest {
    pub from: StartPosition,
    /// The maximum number of records.
    pub max_records: usize,
    /// The byte limit, of stored batches or, if one batch is larger, of its records. The first record is returned
    /// whatever its size.
    pub max_bytes: usize,
    /// How long to wait for the first record.
    pub wait: Duration,
    /// Whether to read records of open and aborted transactions.
    pub isolation: Isolation,
    /// Returns only records that pass it. The position moves over all others. A record that replaces another one has
    /// its offset.
    pub filter: Option<RecordFilter>,
    /// The form of the result. A read with a filter supports only [`ReadForm::Records`].
    pub form: ReadForm,
}

/// What a client does with the batches of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadForm {
    /// The reader takes the records of the batches. So the read continues after control batches.
    Records,
    /// The reader takes the batches as they are stored. So the read may end with control batches alone.
    Stored,
    /// Like `Stored`, for a socket without TLS. So the read may return the batches [mapped](Fetched::mapped).
    Mapped,
}

/// The offset of a partition for a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeOffset {
    pub partition: PartitionIndex,
    /// The first offset of the time or later; the end if there is none.
    pub offset: Offset,
    /// The timestamp of the record at the offset, if there is one.
    pub timestamp: Option<Timestamp>,
}

/// Reads a partition; waits at most `request.wait` for the first record.
#[boxed]
pub async fn fetch(
    context: &Context,
    memory: &ByteBudget,
    topic: &Topic,
    partition: PartitionIndex,
    request: FetchRequest,
) -> Result<Fetched, FetchError> {
    context.learn_partition(topic, partition).await?;
    let Some(partition) = topic.state().partition(partition).cloned() else {
        return Err(FetchError::NoPartition { topic: topic.name().clone(), partition });
    };
    let reader = PartitionReader::new(context, topic, &partition, request.isolation).with_memory(memory);
    let reader = reader.with_mapping(request.form == ReadForm::Mapped);
    let as_stored = request.form != ReadForm::Records;
    let mut from = reader.resolve(memory.owner(), request.from).await?;
    // A requested offset must exist; a position that the broker found moves with the log start.
    let mut is_exact = matches!(request.from, StartPosition::Offset(_));
    let filter = request.filter.as_ref();
    let room = Room { records: request.max_records.max(1), bytes: request.max_bytes };
    let mut wanted = if filter.is_some() { room.within_a_call() } else { room };
    let mut deadline = Deadline::new(request.wait, filter.is_some());
    let woken = Arc::new(Notify::new());
    let mut backoff = BUSY_BACKOFF;
    let mut is_confirmed = false;
    // The last read, if it has only moved the position.
    let mut progress = None;
    loop {
        let was_fresh = partition.is_fresh();
        let read = match filter {
            Some(filter) => reader.read_filtered(filter, from, wanted, room).await,
            None => reader.read(from, wanted.records, wanted.bytes).await,
        };
        match read {
            Err(error) if error.is_busy() && deadline.wait_for_room(&mut backoff).await => {}
            Err(FetchError::BelowStart { log_start_offset, .. }) if !is_exact => from = log_start_offset,
            // A retry would do the same work again, and perhaps fail at the same place.
            Err(error) if error.is_busy() => return progress.ok_or(error),
            Err(error) => return Err(error),
            Ok(fetched) if !fetched.is_empty() && as_stored => {
                return Ok(fetched.keep_bytes(room.bytes).await);
            }
            Ok(fetched) if !fetched.is_empty() => {
                return Ok(fetched.keep_bytes(room.bytes).await.unpack_to_start().await);
            }
            Ok(fetched) if as_stored && !fetched.batches.is_empty() => return Ok(fetched),
            // No record of this part counts; those after it may.
            Ok(fetched) if fetched.next_offset > from && deadline.allows_another() => {
                (from, is_exact) = (fetched.next_offset, false);
                // If few records pass, the next call gets more.
                if filter.is_some() {
                    wanted = wanted.doubled();
                    progress = Some(fetched);
                }
            }
            Ok(fetched) if fetched.next_offset > from => return Ok(fetched),
            Ok(fetched) => {
                let _waiter = partition.waiters().register(request.isolation, from, &woken);
                let has_more = partition.bound(request.isolation) > from || reader.gone().is_some();
                if !has_more && !deadline.wait(&woken).await {
                    if is_confirmed || (was_fresh && partition.is_fresh()) {
                        return Ok(fetched);
                    }
                    // Only the leader can say that there are no records.
                    partition.refresh().await?;
                    is_confirmed = true;
                }
            }
        }
    }
}

/// The offsets of a time, in every available partition.
#[boxed]
pub async fn offsets_for_time(who: &Principal, topic: &Topic, time: Timestamp) -> Result<Vec<TimeOffset>, FetchError> {
    let state = topic.state_full();
    refresh_marks(state.partitions()).await?;
    let mut offsets = Vec::with_capacity(state.partitions.len());
    for partition in state.partitions().filter(|partition| partition.is_available()) {
        let end = partition.last_stable_offset();
        let found = offset_for_time(who, partition, time, end, Isolation::ReadCommitted).await?;
        offsets.push(TimeOffset {
            partition: partition.index(),
            offset: found.map_or(end, |(offset, _)| offset),
            timestamp: found.map(|(_, timestamp)| timestamp),
        });
    }
    Ok(offsets)
}

/// When a reader stops waiting.
pub(crate) struct Deadline {
    /// `None` means no deadline.
    at: Option<Instant>,
    reads_left: u32,
    /// How often the reader may still ask the leaders whether it has read all.
    confirmations_left: u32,
    /// Whether they have answered.
    is_confirmed: bool,
}

impl Deadline {
    pub(crate) fn new(wait: Duration, has_filter: bool) -> Self {
        let reads_left = if has_filter { IDLE_FILTERED_READS_MIN } else { IDLE_READS_MIN };
        Self {
            at: Instant::now().checked_add(wait),
            reads_left,
            confirmations_left: CONFIRMATIONS_MAX,
            is_confirmed: false,
        }
    }

    /// Whether a reader that found no record that counts may read on. After some reads only before the deadline: then
    /// the client should learn how far it has come.
    pub(crate) fn allows_another(&mut self) -> bool {
        self.reads_left = self.reads_left.saturating_sub(1);
        self.reads_left > 0 || !self.is_over()
    }

    fn is_over(&self) -> bool {
        self.at.is_some_and(|at| at <= Instant::now())
    }

    /// Waits before a retry with a filter that has no room. Returns false after the deadline.
    pub(crate) async fn wait_for_room(&self, backoff: &mut Backoff) -> bool {
        if self.is_over() {
            return false;
        }
        let end = Instant::now() + backoff.next_wait();
        sleep_until(self.at.map_or(end, |at| at.min(end))).await;
        true
    }

    /// Works like [`wait`](Self::wait), but ignores the deadline while records load from object storage: a client that
    /// does not wait for new records still expects those that exist. Each load ends in time, and then the reader gets
    /// records or an error.
    pub(crate) async fn wait_for_news(&self, woken: &Notify, is_loading: bool) -> bool {
        if is_loading {
            _ = timeout_at(Instant::now() + STORE_WAIT, woken.notified()).await;
        }
        is_loading || self.wait(woken).await
    }

    /// Waits for a notification. Returns false at the deadline.
    pub(crate) async fn wait(&self, woken: &Notify) -> bool {
        match self.at {
            Some(deadline) => timeout_at(deadline, woken.notified()).await.is_ok(),
            None => {
                woken.notified().await;
                true
            }
        }
    }
}
