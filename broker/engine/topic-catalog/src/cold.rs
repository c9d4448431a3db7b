//! Where a read gets its records: from a log, or from the store if they are below the local start. All readers come
//! through here.
//!
//! Objects never change and have only committed records. So the node that is asked reads them itself, also without a
//! replica, and no call between nodes ever waits for the store.
//!
//! Not here: which replica's log is read (`queries`), and lookups in the store (`cold_lookups`).

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use levada_engine_errors::{ColdReadError, QueryError};
use levada_log::{ReadChunk, ReadError};
use levada_model::{Backoff, Offset, PartitionIndex};
use levada_object_store::{StoreError, Tier};
use levada_partition::Isolation;
use levada_threads::boxed;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::handle::{Load, PartitionHandle, RETRY_BACKOFF};

/// How long a read waits for the store.
pub const STORE_WAIT: Duration = Duration::from_secs(10);
/// How long the result of a load is kept after a reader has got it, so that all readers that waited for it get it.
const RESULT_KEEP: Duration = Duration::from_secs(1);
/// The maximum number of loads of one partition. A further reader waits for the store in its read.
const LOADS_MAX: usize = 256;

/// The objects of a partition, as one image has them.
pub(crate) struct Objects {
    pub(crate) tier: Tier,
    pub(crate) manifest: Arc<str>,
    /// The log start. The first object can begin before it.
    pub(crate) start: Offset,
    pub(crate) end: Offset,
}

/// Reading.
impl PartitionHandle {
    /// Works like [`Partition::read`](levada_partition::Partition::read), but the chunk may end earlier. Only an offset
    /// below the log start is out of range, whatever the disks and object storage have.
    #[boxed]
    pub async fn read(
        &self,
        from: Offset,
        max_bytes: usize,
        bound: Offset,
        isolation: Isolation,
    ) -> Result<ReadChunk, QueryError> {
        let mut row_wait = None;
        loop {
            if let Some(objects) = self.objects_at(from) {
                return self.read_objects(&objects, from, max_bytes, bound, isolation).await;
            }
            match self.read_log(from, max_bytes, bound, isolation).await {
                Err(QueryError::Log(ReadError::BelowStart { .. })) => (),
                read => return read,
            }
            let log_start = self.log_start();
            if from < log_start {
                return Err(ReadError::BelowStart { requested: from, log_start }.into());
            }
            // Local retention has passed the offset. This node learns that, and the row, in any order.
            if self.objects_at(from).is_none() {
                Box::pin(row_wait.get_or_insert_with(RowWait::new).wait(self, from)).await?;
            }
        }
    }

    /// Whether a read at `from` goes to the store.
    pub fn is_cold_at(&self, from: Offset) -> bool {
        self.is_tiered.load(Ordering::Relaxed) && from < self.local_start() && from >= self.log_start()
    }

    /// The end of the partition's objects, if it has some.
    pub fn stored_end(&self) -> Option<Offset> {
        Some(self.objects()?.end)
    }

    pub(crate) fn objects(&self) -> Option<Objects> {
        let image = self.routes.metadata.image();
        let row = image.tier(self.topic_id(), self.index())?;
        let tier = self.routes.store.as_ref()?.store(image.store.as_ref()?.id).tier(self.topic_id(), self.index());
        Some(Objects { tier, manifest: row.manifest.clone()?, start: row.start?, end: row.end })
    }

    /// Returns the objects to read, or `None` if the record is not cold or this node's image lacks its object so far.
    fn objects_at(&self, from: Offset) -> Option<Objects> {
        if self.is_cold_at(from) { self.objects().filter(|objects| from < objects.end) } else { None }
    }

    #[boxed]
    async fn read_objects(
        &self,
        objects: &Objects,
        from: Offset,
        max_bytes: usize,
        bound: Offset,
        isolation: Isolation,
    ) -> Result<ReadChunk, QueryError> {
        // A replica follows the row a moment later.
        if from < objects.start {
            return Err(ReadError::BelowStart { requested: from, log_start: objects.start }.into());
        }
        let batches = self.ask_store(objects.tier.load(&objects.manifest, from)).await?;
        Ok(match isolation {
            Isolation::ReadCommitted => batches.read_committed(max_bytes, bound),
            Isolation::ReadUncommitted => batches.read(max_bytes, bound),
        })
    }

    /// Waits for a call of the store, at most [`STORE_WAIT`].
    pub(crate) async fn ask_store<T>(&self, call: BoxFuture<'_, Result<T, StoreError>>) -> Result<T, ColdReadError> {
        match timeout_at(Instant::now() + STORE_WAIT, call).await {
            Ok(result) => result.map_err(|error| self.store_error(&error)),
            Err(_) => Err(self.warn(unavailable(self.index(), "the object store has not answered"))),
        }
    }

    fn store_error(&self, error: &StoreError) -> ColdReadError {
        let partition = self.index();
        let reason = error.to_string();
        self.warn(match error.is_damage() {
            true => ColdReadError::Damaged { partition, reason },
            false => ColdReadError::Unavailable { partition, reason },
        })
    }

    /// Logs the error, because streams wait without a message, and Kafka's responses have no place for one.
    fn warn(&self, error: ColdReadError) -> ColdReadError {
        if self.routes.store_warning.is_due() {
            tracing::warn!(topic_id = %self.topic_id().0, %error, "a read from object storage failed");
        }
        error
    }
}

/// Loading in the background, for a reader that has other partitions to read, or has something that others wait for.
impl PartitionHandle {
    /// Whether a read at `from` need not wait for the store. Otherwise its records are loaded, and the waiting readers
    /// are notified at the end, as after an append.
    ///
    /// # Errors
    /// When the load has failed. A later call begins a new one.
    pub fn try_load(&self, from: Offset) -> Result<bool, ColdReadError> {
        let Some(objects) = self.objects_at(from).filter(|objects| from >= objects.start) else { return Ok(true) };
        let mut loads = self.loads.lock();
        let now = Instant::now();
        loads.retain(|load| load.result.as_ref().is_none_or(|(_, until)| now < *until));
        if let Some(load) = loads.iter_mut().find(|load| load.from == from) {
            let Some((result, until)) = &mut load.result else { return Ok(false) };
            *until = (now + RESULT_KEEP).min(*until);
            // Also if the cache has lost the records since. Otherwise a reader with a small cache would never get them.
            return result.clone().map(|()| true);
        }
        if let Some(cached) = objects.tier.load(&objects.manifest, from).now_or_never() {
            return cached.map(|_| true).map_err(|error| self.store_error(&error));
        }
        let Some(this) = self.this.upgrade() else { return Ok(true) };
        if loads.len() >= LOADS_MAX {
            return Ok(true);
        }
        loads.push(Load { from, result: None });
        self.routes.spawn(this.run_load(objects, from));
        Ok(false)
    }

    /// Whether the load for a reader at this position has begun and not ended.
    pub fn is_loading_at(&self, position: Offset) -> bool {
        self.is_tiered.load(Ordering::Relaxed) && {
            let from = position.max(self.log_start());
            self.is_cold_at(from) && self.loads.lock().iter().any(|load| load.from == from && load.result.is_none())
        }
    }

    /// Waits for the end of a load that [`try_load`](Self::try_load) has begun, if there is one.
    #[boxed]
    pub async fn wait_for_load(&self, from: Offset) {
        if self.is_loading_at(from) {
            self.routes.until_closed(self.wait_until(|| !self.is_loading_at(from))).await;
        }
    }

    async fn run_load(self: Arc<Self>, objects: Objects, from: Offset) {
        let result = self.ask_store(objects.tier.load(&objects.manifest, from)).await.map(drop);
        if let Some(load) = self.loads.lock().iter_mut().find(|load| load.from == from) {
            load.result = Some((result, Instant::now() + STORE_WAIT));
        }
        self.changed.notify_waiters();
        self.wake_readers();
    }
}

/// The waits for an image with objects whose records have left the disk.
pub(crate) struct RowWait {
    until: Instant,
    backoff: Backoff,
}

impl RowWait {
    pub(crate) fn new() -> Self {
        Self { until: Instant::now() + STORE_WAIT, backoff: RETRY_BACKOFF }
    }

    /// Waits before the next check of the row and the marks.
    pub(crate) async fn wait(&mut self, partition: &PartitionHandle, offset: Offset) -> Result<(), ColdReadError> {
        if partition.routes.store.is_none() || partition.has_ended() || Instant::now() >= self.until {
            let cause = format!("this node has not learned which object has offset {offset}");
            return Err(partition.warn(unavailable(partition.index(), &cause)));
        }
        sleep_until(Instant::now() + self.backoff.next_wait()).await;
        // If the tier was turned off, only the leader's log start says so. Without a leader, the wait continues.
        drop(partition.try_refresh().await);
        Ok(())
    }
}

fn unavailable(partition: PartitionIndex, cause: &str) -> ColdReadError {
    ColdReadError::Unavailable { partition, reason: format!("{cause} in {} s; try again", STORE_WAIT.as_secs()) }
}
