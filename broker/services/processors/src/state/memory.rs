//! The limit for the memory of all windows of a node, and who must give up memory near it. Not here: how
//! (`checkpoints`).
//!
//! Each owner has an equal share, which its processors divide, and their tasks divide that again. Near the limit, a
//! task frees what it uses above its share. Standbys have no share: they use what the tasks leave. Iterations and
//! uncommitted changes cannot be freed, so each has a small part of the limit.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use levada_model::Principal;
use levada_model::limits::{self, PROCESSOR_BATCHES_EACH_MAX};
use levada_streams::Windows;
use parking_lot::Mutex;
use tokio::sync::futures::Notified;
use tokio::sync::{Notify, Semaphore, SemaphorePermit};

use crate::definition::Role;

/// Windows that have no work of their own react to [`StateMemory::growth`] at most this often.
pub(crate) const GROWTH_PAUSE: Duration = Duration::from_millis(100);
/// Memory is short above the first part of the limit, and is then freed down to the second.
const SHORT_PERCENT: u64 = 70;
const TARGET_PERCENT: u64 = 60;
/// The part of the limit by which the standbys together size their checkpoints and caches.
const STANDBYS_PERCENT: u64 = 30;
/// Below the limit, the change log must have grown by this part of the memory that a checkpoint frees. Above the limit,
/// even a checkpoint is due that mostly compares unchanged parts.
const CHANGED_DIVISOR: u64 = 16;
/// The change log after a checkpoint stays below this part of the limit.
const UNSAVED_LOG_DIVISOR: u64 = 4;
/// The iterations of one processor together use about this part of the limit, and so do the uncommitted changes of one
/// task.
const WORK_DIVISOR: u64 = 8;
/// The memory of one changed window during an iteration: its plan, its row, and its old values.
const ITERATION_WINDOW_BYTES: u64 = 700;
/// The minimum number of windows in an iteration. With fewer, it would spend most of its time on overhead.
const ITERATION_WINDOWS_MIN: usize = 1_000;
/// The cache of a state file needs only the upper pages of its tree. The operating system caches the others.
const FILE_CACHE_BYTES_MAX: u64 = 16 << 20;

/// The memory of the windows of all processors.
pub(crate) struct StateMemory {
    pub(crate) limit_bytes: u64,
    tasks: Total,
    standbys: Total,
    /// The number of processors of each owner.
    processors: Mutex<HashMap<Principal, u64>>,
    grown: Notify,
}

/// The part of one processor.
pub(crate) struct MemoryShare {
    all: Arc<StateMemory>,
    owner: Principal,
    tasks: Total,
    /// An iteration takes one permit or more.
    iterations: Semaphore,
}

/// The part of one task or standby.
pub(crate) struct MemoryUse {
    share: Arc<MemoryShare>,
    /// The role and the bytes that are counted, or `None` without windows.
    counted: Mutex<Option<(Role, u64)>>,
}

/// The memory of some tasks or standbys, and their number.
#[derive(Default)]
struct Total {
    bytes: AtomicU64,
    count: AtomicU64,
}

impl StateMemory {
    pub(crate) fn new(limit_bytes: u64) -> Self {
        let (tasks, standbys) = Default::default();
        Self { limit_bytes, tasks, standbys, processors: Mutex::default(), grown: Notify::new() }
    }

    pub(crate) fn used_bytes(&self) -> u64 {
        self.tasks.bytes() + self.standbys.bytes()
    }

    /// Completes when any windows grow after this call, while memory is short.
    pub(crate) fn growth(&self) -> Notified<'_> {
        self.grown.notified()
    }

    fn is_short(&self) -> bool {
        self.used_bytes() > self.percent(SHORT_PERCENT)
    }

    fn percent(&self, percent: u64) -> u64 {
        (self.limit_bytes / 100).saturating_mul(percent)
    }

    fn windows_per_permit(&self) -> usize {
        let windows = self.limit_bytes / WORK_DIVISOR / ITERATION_WINDOW_BYTES;
        (usize::try_from(windows).unwrap_or(usize::MAX) / PROCESSOR_BATCHES_EACH_MAX).max(1)
    }
}

impl MemoryShare {
    pub(crate) fn new(all: Arc<StateMemory>, owner: Principal) -> Self {
        *all.processors.lock().entry(owner.clone()).or_default() += 1;
        Self { all, owner, tasks: Total::default(), iterations: Semaphore::new(PROCESSOR_BATCHES_EACH_MAX) }
    }

    /// The number of changed windows at which an iteration ends. Large iterations are faster, so few tasks divide all
    /// permits among them.
    pub(crate) fn iteration_windows_max(&self) -> usize {
        let tasks = usize::try_from(self.tasks.count()).unwrap_or(usize::MAX).clamp(1, PROCESSOR_BATCHES_EACH_MAX);
        let windows = self.all.windows_per_permit().saturating_mul(PROCESSOR_BATCHES_EACH_MAX / tasks);
        windows.clamp(ITERATION_WINDOWS_MIN, limits::WINDOW_PLAN_ROWS_MAX)
    }

    /// Waits for the memory of an iteration. An iteration cannot be smaller than the windows of one record. If they
    /// need more than their part, fewer tasks run an iteration at once.
    pub(crate) async fn reserve_iteration(&self, windows: Windows) -> SemaphorePermit<'_> {
        let of_record = match windows {
            Windows::None | Windows::Session { .. } | Windows::Timers { .. } => 1,
            Windows::Hopping { size_ms, advance_ms } => usize::try_from(size_ms / advance_ms).unwrap_or(usize::MAX),
            Windows::Sliding { .. } => limits::WINDOWS_PER_RECORD_MAX,
        };
        let permits = of_record.max(self.iteration_windows_max()).div_ceil(self.all.windows_per_permit());
        let permits = u32::try_from(permits.min(PROCESSOR_BATCHES_EACH_MAX)).expect("it is small");
        self.iterations.acquire_many(permits).await.expect("it is never closed")
    }

    /// What the processor may keep while memory is short.
    fn bytes(&self) -> u64 {
        let processors = self.all.processors.lock();
        self.all.percent(TARGET_PERCENT) / processors.len() as u64 / processors[&self.owner]
    }
}

impl Drop for MemoryShare {
    fn drop(&mut self) {
        self.all.processors.lock().retain(|owner, count| {
            *count -= u64::from(*owner == self.owner);
            *count > 0
        });
    }
}

impl MemoryUse {
    pub(crate) fn new(share: Arc<MemoryShare>) -> Self {
        Self { share, counted: Mutex::default() }
    }

    /// Notes the role and the size of the windows; none after they were dropped.
    pub(crate) fn count(&self, new: Option<(Role, u64)>) {
        let mut counted = self.counted.lock();
        let all = &self.share.all;
        let old = std::mem::replace(&mut *counted, new);
        for (total, role) in [(&self.share.tasks, Role::Task), (&all.tasks, Role::Task), (&all.standbys, Role::Standby)]
        {
            let [old, new] = [old, new].map(|counted| counted.filter(|(of, _)| *of == role).map(|(_, bytes)| bytes));
            total.replace(old, new);
        }
        if new.map(|(_, bytes)| bytes) > old.map(|(_, bytes)| bytes) && all.is_short() {
            all.grown.notify_waiters();
        }
    }

    /// How much memory it should free. Tasks do not count the standbys, because these give up their memory first.
    pub(super) fn excess_bytes(&self) -> u64 {
        let share = &self.share;
        let all = &self.share.all;
        let Some((role, own)) = *self.counted.lock() else { return 0 };
        let used = if role == Role::Task { all.tasks.bytes() } else { all.used_bytes() };
        if used <= all.percent(SHORT_PERCENT) {
            return 0;
        }
        let of_node = used - all.percent(TARGET_PERCENT);
        match role {
            Role::Standby => of_node.min(own),
            Role::Task => {
                let of_processor = share.tasks.bytes().saturating_sub(share.bytes());
                of_node.min(of_processor).min(own.saturating_sub(self.share_bytes()))
            }
        }
    }

    /// Whether memory is worth a checkpoint that frees `unsaved_bytes`, after `log_bytes` of changes. A checkpoint
    /// writes about a page for each key, so it must be large.
    pub(super) fn needs_checkpoint(&self, unsaved_bytes: u64, log_bytes: u64) -> bool {
        let is_above_limit = self.share.all.used_bytes() >= self.share.all.limit_bytes;
        self.excess_bytes() > 0
            && unsaved_bytes > self.share_bytes() / 2
            && (log_bytes >= unsaved_bytes / CHANGED_DIVISOR || is_above_limit)
    }

    /// The size of the change log after a checkpoint at which the next one is due.
    pub(super) fn unsaved_log_bytes_max(&self) -> u64 {
        self.share.all.limit_bytes / UNSAVED_LOG_DIVISOR
    }

    /// The size of its changes at which a task commits at once. Only committed values can leave memory.
    pub(crate) fn uncommitted_bytes_max(&self) -> u64 {
        let all = &self.share.all;
        let usual = (all.limit_bytes / WORK_DIVISOR).min(limits::PROCESSOR_UNCOMMITTED_BYTES_MAX);
        if all.tasks.bytes() > all.percent(TARGET_PERCENT) { usual.min(self.share_bytes() / 4) } else { usual }
    }

    /// The size of the cache for its state file.
    pub(super) fn file_cache_bytes(&self) -> usize {
        usize::try_from((self.share_bytes() / 16).min(FILE_CACHE_BYTES_MAX)).expect("it is small")
    }

    fn share_bytes(&self) -> u64 {
        let counted = *self.counted.lock();
        let all = &self.share.all;
        match counted {
            Some((Role::Standby, _)) => all.percent(STANDBYS_PERCENT) / all.standbys.count().max(1),
            _ => self.share.bytes() / self.share.tasks.count().max(1),
        }
    }
}

impl Drop for MemoryUse {
    fn drop(&mut self) {
        self.count(None);
    }
}

impl Total {
    fn bytes(&self) -> u64 {
        self.bytes.load(Relaxed)
    }

    fn count(&self) -> u64 {
        self.count.load(Relaxed)
    }

    /// Notes that a member has `new` bytes instead of `old`. None: it is no member.
    fn replace(&self, old: Option<u64>, new: Option<u64>) {
        self.bytes.fetch_add(new.unwrap_or(0).wrapping_sub(old.unwrap_or(0)), Relaxed);
        self.count.fetch_add(u64::from(new.is_some()).wrapping_sub(u64::from(old.is_some())), Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Creates processors with these numbers of tasks, under a limit of 1,000 bytes.
    fn tasks_of(processors: &[usize]) -> Vec<MemoryUse> {
        let all = Arc::new(StateMemory::new(1_000));
        let shares = processors.iter().flat_map(|tasks| {
            std::iter::repeat_n(Arc::new(MemoryShare::new(all.clone(), Principal::anonymous())), *tasks)
        });
        shares.map(MemoryUse::new).collect()
    }

    fn excess(tasks: &[MemoryUse], used: &[(Role, u64)]) -> Vec<u64> {
        tasks.iter().zip(used).for_each(|(task, used)| task.count(Some(*used)));
        tasks.iter().map(MemoryUse::excess_bytes).collect()
    }

    #[test]
    fn only_a_task_above_its_share_in_a_processor_above_its_share_frees_memory() {
        let tasks = tasks_of(&[2, 2]);
        assert_eq!(excess(&tasks, &[400, 50, 200, 50].map(|bytes| (Role::Task, bytes))), [0; 4]);
        assert_eq!(excess(&tasks, &[500, 50, 200, 50].map(|bytes| (Role::Task, bytes))), [200, 0, 0, 0]);
    }

    #[test]
    fn a_standby_frees_memory_before_a_task_does() {
        let tasks = tasks_of(&[2]);
        assert_eq!(excess(&tasks, &[(Role::Task, 650), (Role::Standby, 200)]), [0, 200]);
        assert_eq!(excess(&tasks, &[(Role::Task, 750), (Role::Standby, 200)]), [150, 200]);
    }

    #[test]
    fn a_checkpoint_for_memory_frees_much_and_follows_small_changes_only_above_the_limit() {
        let tasks = tasks_of(&[1]);
        for (used, unsaved, log, is_due) in [
            (700, 700, 200, false),
            (800, 800, 200, true),
            (800, 200, 200, false),
            (900, 900, 10, false),
            (1_000, 1_000, 10, true),
        ] {
            tasks[0].count(Some((Role::Task, used)));
            assert_eq!(tasks[0].needs_checkpoint(unsaved, log), is_due, "{used} {unsaved} {log}");
        }
    }
}
