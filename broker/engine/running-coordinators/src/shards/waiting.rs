//! How requests wait: until a step is durable ([`Receipt`]), and for news, such as a new assignment of a member
//! ([`Watch`]).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use levada_log::AppendError;
use levada_model::Offset;
use levada_partition::{PartitionError, PendingAppend};
use levada_threads::WatchedValue;
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc};

use super::error::ShardError;

/// A batch in the partition's queue.
pub(super) struct QueuedBatch {
    pub(super) append: PendingAppend,
    /// The offset after the batch.
    pub(super) end: Offset,
}

/// Which batches of one loaded coordinator are durable.
pub(super) struct Progress(WatchedValue<ProgressState>);

struct ProgressState {
    /// Everything before this offset is durable.
    durable: Offset,
    /// Why the first batch failed; `None` after it is stored.
    failed: Option<PartitionError>,
    /// The results of all batches are known, and there will be no more.
    has_ended: bool,
}

/// An offset in the log that must be durable before the caller gets its result.
pub(crate) struct Receipt {
    progress: Arc<Progress>,
    end: Offset,
}

impl Progress {
    pub(super) fn new(durable: Offset) -> Self {
        Self(WatchedValue::new(ProgressState { durable, failed: None, has_ended: false }))
    }

    /// Waits for the results of all batches, in order. Calls `on_result` with whether a batch was stored, up to the
    /// first that was not, and notifies the waiting requests after that.
    pub(super) async fn follow(
        self: Arc<Self>,
        mut batches: mpsc::UnboundedReceiver<QueuedBatch>,
        on_result: impl Fn(bool),
    ) {
        let _guard = EndGuard(&self);
        while let Some(QueuedBatch { append, end }) = batches.recv().await {
            let result = match append.result().await {
                // The log has this batch at another offset, so all batches after it expect the wrong one.
                Ok(appended) if appended.duplicate => {
                    Err(PartitionError::Rejected(AppendError::OffsetMismatch { next_offset: appended.base_offset }))
                }
                result => result,
            };
            match result {
                Ok(appended) => {
                    debug_assert!(appended.base_offset < end, "it was stored at the expected offset");
                    on_result(true);
                    self.0.modify(|state| state.durable = end);
                }
                Err(error) if self.0.read(|state| state.failed.is_none()) => {
                    on_result(false);
                    self.0.modify(|state| state.failed = Some(error));
                }
                Err(_) => (),
            }
        }
    }

    pub(super) fn receipt(self: &Arc<Self>, end: Offset) -> Receipt {
        Receipt { progress: self.clone(), end }
    }

    /// Returns when the results of all batches are known, so that the end of the log does not move.
    pub(super) async fn until_ended(&self) {
        self.0.wait_for(|state| state.has_ended.then_some(())).await;
    }
}

impl Receipt {
    /// Returns when everything before the offset is durable.
    ///
    /// # Errors
    /// The error of the first batch that failed.
    pub(crate) async fn durable(self) -> Result<(), ShardError> {
        let decided = self.progress.0.wait_for(|state| match &state.failed {
            _ if state.durable >= self.end => Some(Ok(())),
            Some(error) => Some(Err(ShardError::from(error))),
            None => state.has_ended.then_some(Err(ShardError::Loading)),
        });
        decided.await
    }
}

/// Ends the wait of all requests, also if the runtime ends.
struct EndGuard<'a>(&'a Progress);

impl Drop for EndGuard<'_> {
    fn drop(&mut self) {
        self.0.0.modify(|state| state.has_ended = true);
    }
}

/// Requests that wait for news, by what they wait for. No notification is lost: a request registers first, and reads
/// the state after that.
pub(crate) struct Watches<W>(Mutex<BTreeMap<W, Vec<Arc<WatchEntry>>>>);

struct WatchEntry {
    has_news: AtomicBool,
    woken: Arc<Notify>,
}

/// The registration of a request. It ends when this is dropped.
pub(crate) struct Watch<W: Ord> {
    watches: Arc<Watches<W>>,
    watched: W,
    entry: Arc<WatchEntry>,
}

impl<W> Default for Watches<W> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<W: Clone + Ord> Watches<W> {
    /// Notifies `woken` of all news from now on.
    pub(crate) fn register(self: &Arc<Self>, watched: &W, woken: &Arc<Notify>) -> Watch<W> {
        let entry = Arc::new(WatchEntry { has_news: AtomicBool::new(false), woken: woken.clone() });
        self.0.lock().entry(watched.clone()).or_default().push(entry.clone());
        Watch { watches: self.clone(), watched: watched.clone(), entry }
    }

    pub(super) fn notify(&self, watched: &W) {
        self.0.lock().get(watched).into_iter().flatten().for_each(|entry| entry.notify());
    }

    /// Notifies all requests: everything may have changed.
    pub(super) fn notify_all(&self) {
        self.0.lock().values().flatten().for_each(|entry| entry.notify());
    }
}

impl WatchEntry {
    fn notify(&self) {
        self.has_news.store(true, Ordering::Release);
        self.woken.notify_one();
    }
}

impl<W: Ord> Watch<W> {
    pub(crate) fn has_news(&self) -> bool {
        self.entry.has_news.load(Ordering::Acquire)
    }
}

impl<W: Ord> Drop for Watch<W> {
    fn drop(&mut self) {
        let mut watches = self.watches.0.lock();
        if let Some(entries) = watches.get_mut(&self.watched) {
            entries.retain(|entry| !Arc::ptr_eq(entry, &self.entry));
            if entries.is_empty() {
                watches.remove(&self.watched);
            }
        }
    }
}
