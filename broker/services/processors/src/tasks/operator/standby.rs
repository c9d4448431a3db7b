//! A standby is the restore, continued: it applies each commit of a task that runs on another node. It calls no module,
//! and its state answers no query. Not here: which nodes have one (`definition`).
//!
//! No error of a standby reaches its processor. While it waits, it keeps no engine alive.

use std::sync::{Arc, Weak};
use std::time::Duration;

use levada_engine::PartitionHandle;
use levada_model::{Backoff, Offset};
use levada_partition::Isolation;
use levada_threads::run_blocking;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

use crate::registry::processors::Processors;
use crate::state::checkpoints::{GARBAGE_INTERVAL, Load};
use crate::state::memory::{GROWTH_PAUSE, StateMemory};
use crate::state::stores::Store;
use crate::task_error::Halt;
use crate::tasks::task::reached;

/// The waits after errors, until it has read the whole log again.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(10));
/// The shortest time between two checks of the log while the standby does not read it.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Keeps the state of another node's task at the end of its change log.
pub(crate) struct Standby {
    store: Arc<Store>,
    log: Arc<PartitionHandle>,
    processors: Weak<Processors>,
    memory: Arc<StateMemory>,
    /// A log of up to this size needs no standby.
    log_bytes_min: u64,
    backoff: Backoff,
}

impl Standby {
    pub(crate) fn new(store: Arc<Store>, processors: &Arc<Processors>) -> Self {
        Self {
            log: store.log(),
            store,
            processors: Arc::downgrade(processors),
            memory: processors.memory.clone(),
            log_bytes_min: processors.standby_log_bytes,
            backoff: BACKOFF,
        }
    }

    /// Runs until it is dropped, or the engine is closed.
    pub(crate) async fn run(mut self) {
        let change_log = self.store.shared.change_log.clone();
        let partition = self.store.index;
        let mut last_reason = String::new();
        loop {
            let Err(halt) = self.follow().await;
            let (reason, is_damaged) = match halt {
                _ if change_log.is_deleted() => return,
                Halt::Shutdown | Halt::Finished | Halt::Repartition => return,
                Halt::Failed(failure) => (failure.reason, true),
                Halt::Restart(reason) | Halt::Backoff(reason) => (reason, false),
            };
            if reason != last_reason {
                tracing::info!(topic = %change_log.name(), %partition, %reason, "a standby waits");
                last_reason = reason;
            }
            // Windows that cannot move to the disk would take the memory of the tasks.
            if self.store.take_disk_wait() || is_damaged {
                self.store.drop_windows().await;
                self.store.standby_at.lock().iter_mut().for_each(|next| *next = Offset(0));
            }
            if is_damaged {
                // Only a sweep removes the damage.
                let start = self.log.log_start();
                self.wait_for_log(|log| log.log_start() != start).await;
            }
            sleep_until(Instant::now() + self.backoff.next_wait()).await;
        }
    }

    async fn follow(&mut self) -> Result<!, Halt> {
        self.log.refresh().await?;
        self.log.check_available().map_err(|error| Halt::Backoff(error.to_string()))?;
        if self.store.standby_at.lock().is_none() && self.is_log_short().await {
            self.store.drop_with_file().await;
            let mut end = self.log.last_stable_offset();
            while self.is_log_short().await {
                self.wait_for_log(|log| log.last_stable_offset() != end).await;
                end = self.log.last_stable_offset();
            }
        }
        self.store.standby_at.lock().get_or_insert(Offset(0));
        let mut reader = self.store.begin_reading(&self.processors()?.engine).await?;
        loop {
            let processors = self.processors()?;
            *self.store.standby_at.lock() = Some(reader.next);
            if reader.next < self.log.last_stable_offset() {
                reader = self.store.read_next(&processors.engine, &processors.standby_reads, reader).await?;
                continue;
            }
            let woken = Arc::new(Notify::new());
            let growth = self.memory.growth();
            let _waiter = self.log.waiters().register(Isolation::ReadCommitted, reader.next, &woken);
            self.store.check_reader(&reader)?;
            self.store.tidy(&processors.engine, Load::Idle).await?;
            drop(processors);
            if reader.next < self.log.last_stable_offset() {
                continue;
            }
            self.backoff.reset();
            let has_garbage = self.store.lock_any().await.is_some_and(|state| state.operator.file_has_garbage());
            let pause_end = Instant::now() + GROWTH_PAUSE;
            tokio::select! {
                biased;
                () = woken.notified() => {}
                _ = async { tokio::join!(biased; growth, sleep_until(pause_end)) } => {}
                () = reached(has_garbage.then(|| Instant::now() + GARBAGE_INTERVAL)) => {}
            }
        }
    }

    /// Whether the log needs no standby. Its first segment can have deleted blocks, which only a replica can measure.
    async fn is_log_short(&self) -> bool {
        let bytes = self.log.size_bytes();
        let start = self.log.log_start();
        if bytes <= self.log_bytes_min {
            return true;
        }
        let Some(replica) = self.log.replica() else { return false };
        let deleted = run_blocking(move || {
            replica.reader().size_bytes_from(start).map_or(0, |kept| replica.size_bytes().saturating_sub(kept))
        });
        bytes.saturating_sub(deleted.await) <= self.log_bytes_min
    }

    /// Waits until a commit has made a condition true. A log without commits costs nothing.
    async fn wait_for_log(&self, is_ready: impl Fn(&PartitionHandle) -> bool) {
        loop {
            let woken = Arc::new(Notify::new());
            let end = self.log.last_stable_offset();
            let waiter = self.log.waiters().register(Isolation::ReadCommitted, end, &woken);
            if is_ready(&self.log) {
                return;
            }
            if self.log.last_stable_offset() == end {
                woken.notified().await;
            }
            drop(waiter);
            sleep_until(Instant::now() + CHECK_INTERVAL).await;
        }
    }

    fn processors(&self) -> Result<Arc<Processors>, Halt> {
        self.processors.upgrade().ok_or(Halt::Shutdown)
    }
}
