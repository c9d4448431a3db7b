//! Lets a request make the tasks of a processor commit their deferred positions. Not here: when a task defers its
//! position (`tasks::task::commit_pace`).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use levada_threads::WatchedValue;
use tokio::time::timeout;

/// How long a request waits for the commits. A task may be in a slow iteration, or its disk may hang.
const COMMIT_WAIT_MAX: Duration = Duration::from_millis(250);

/// The deferred positions of one processor on this node. They are numbered in the order in which they were deferred.
#[derive(Default)]
pub(crate) struct DeferredPositions {
    next_number: AtomicU64,
    deferred: WatchedValue<BTreeSet<u64>>,
    /// Apart from the set, so that a commit wakes no other task.
    wanted_below: WatchedValue<u64>,
}

/// A task's position is deferred until this is dropped.
pub(crate) struct DeferredPosition {
    all: Arc<DeferredPositions>,
    number: u64,
}

impl DeferredPositions {
    pub(crate) fn defer(self: &Arc<Self>) -> DeferredPosition {
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        self.deferred.modify(|deferred| deferred.insert(number));
        DeferredPosition { all: self.clone(), number }
    }

    /// Asks for the commit of the positions that are deferred now, and waits a moment for it.
    pub(crate) async fn commit(&self) {
        let Some(last) = self.deferred.read(|deferred| deferred.last().copied()) else { return };
        self.wanted_below.modify(|below| *below = (*below).max(last + 1));
        let committed = self.deferred.wait_for(|deferred| deferred.range(..=last).next().is_none().then_some(()));
        _ = timeout(COMMIT_WAIT_MAX, committed).await;
    }
}

impl DeferredPosition {
    /// Whether a request has asked for its commit.
    pub(crate) fn is_wanted(&self) -> bool {
        self.all.wanted_below.read(|below| self.number < *below)
    }

    /// Returns when a request has asked for its commit.
    pub(crate) async fn wanted(&self) {
        self.all.wanted_below.wait_for(|below| (self.number < *below).then_some(())).await;
    }
}

impl Drop for DeferredPosition {
    fn drop(&mut self) {
        self.all.deferred.modify(|deferred| deferred.remove(&self.number));
    }
}
