//! What the runner of a processor shares with the requests of operators.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;

use levada_model::{PartitionIndex, Timestamp};
use levada_partition::PartitionKey;
use levada_threads::WatchedValue;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::deferred_positions::DeferredPositions;
use super::log_lines::LineLog;
use crate::definition::Definition;
use crate::state::progress::Progress;
use crate::state::stores::Stores;
use crate::task_error::Failure;
use crate::types::ProcessorState;

/// The state of a processor, and requests to its runner.
pub(crate) struct Control {
    /// Counts the changes of which the runner was notified.
    pub(crate) changes: AtomicU64,
    /// Whether a failed processor must start again.
    pub(crate) retries: AtomicBool,
    pub(crate) woken: Arc<Notify>,
    status: WatchedValue<Status>,
    pub(crate) closing: Notify,
    pub(crate) progress: Mutex<BTreeMap<PartitionKey, Arc<Progress>>>,
    pub(crate) deferred_positions: Arc<DeferredPositions>,
    /// The state of its operator tasks, after it was restored.
    pub(crate) stores: WatchedValue<Option<Arc<Stores>>>,
    /// The failure of a task on another node, until the runner takes it.
    pub(crate) failed_elsewhere: Mutex<Option<(Definition, Failure)>>,
    /// The operator tasks of this node that have not checked the groups of their first batch yet.
    pub(crate) unchecked: WatchedValue<BTreeSet<PartitionIndex>>,
    /// Why the rules of a task on this node cannot be used, by the task's first partition. The map also has the reason
    /// why the version of a materialized view has failed.
    pub(crate) rules_faults: Mutex<BTreeMap<PartitionKey, String>>,
    /// The stream time that each operator task of a shadow must reach, until the task takes it.
    pub(crate) times_to_reach: Mutex<BTreeMap<PartitionIndex, Timestamp>>,
    pub(crate) log: LineLog,
}

#[derive(Clone, Debug)]
struct Status {
    /// The last change that the tasks have followed.
    followed: u64,
    state: ProcessorState,
    /// Why tasks start later.
    waiting: Option<String>,
}

impl Control {
    pub(crate) fn new(paused: bool) -> Self {
        let state = if paused { ProcessorState::Paused } else { ProcessorState::Running };
        Self {
            changes: AtomicU64::new(0),
            retries: AtomicBool::new(false),
            woken: Arc::default(),
            status: WatchedValue::new(Status { followed: 0, state, waiting: None }),
            closing: Notify::new(),
            progress: Mutex::default(),
            deferred_positions: Arc::default(),
            stores: WatchedValue::new(None),
            failed_elsewhere: Mutex::default(),
            unchecked: WatchedValue::default(),
            rules_faults: Mutex::default(),
            times_to_reach: Mutex::default(),
            log: LineLog::default(),
        }
    }

    /// A processor whose tasks wait for a fix of the rules counts as failed, like one whose owner lacks a permission.
    pub(crate) fn state(&self) -> ProcessorState {
        match (self.runner_state(), self.rules_fault()) {
            (ProcessorState::Running, Some(reason)) => ProcessorState::Failed { reason, at: None },
            (state, _) => state,
        }
    }

    /// The state without regard to the rules.
    pub(crate) fn runner_state(&self) -> ProcessorState {
        self.status.read(|status| status.state.clone())
    }

    /// Returns why a task of this node waits for a fix of the rules.
    pub(crate) fn rules_fault(&self) -> Option<String> {
        self.rules_faults.lock().values().next().cloned()
    }

    /// Why tasks start later.
    pub(crate) fn waiting(&self) -> Option<String> {
        self.status.read(|status| status.waiting.clone())
    }

    /// Waits until the operator tasks of this node have checked the groups of their first batches.
    pub(crate) async fn first_batches_checked(&self) {
        self.unchecked.wait_for(|tasks| tasks.is_empty().then_some(())).await;
    }

    /// Publishes the state, and the change that the tasks have followed, if they have.
    pub(crate) fn publish(&self, followed: Option<u64>, state: ProcessorState, waiting: Option<String>) {
        self.status.modify(|status| *status = Status { followed: followed.unwrap_or(status.followed), state, waiting });
    }

    /// Notifies the runner that the metadata have changed. With `retries`, a failed processor starts again. Returns the
    /// number of this change.
    pub(crate) fn notify(&self, retries: bool) -> u64 {
        if retries {
            *self.failed_elsewhere.lock() = None;
            self.retries.store(true, Ordering::Release);
            self.status.modify(|status| {
                if matches!(status.state, ProcessorState::Failed { .. }) {
                    status.state = ProcessorState::Running;
                }
            });
        }
        let number = self.changes.fetch_add(1, Ordering::AcqRel) + 1;
        self.woken.notify_one();
        number
    }

    /// Waits until the tasks have followed a change: old tasks have ended, and new ones run with committed positions.
    pub(crate) async fn followed(&self, change: u64) {
        self.status.wait_for(|status| (status.followed >= change).then_some(())).await;
    }

    /// The runner has ended.
    pub(crate) fn end(&self) {
        self.stores.modify(Option::take);
        self.status.modify(|status| {
            status.followed = u64::MAX;
            status.waiting = None;
            if thread::panicking() {
                status.state = ProcessorState::Failed { reason: "its runner panicked".to_owned(), at: None };
            }
        });
    }

    /// Ends the runner, and the tasks wherever they are.
    pub(crate) fn close(&self) {
        self.closing.notify_one();
        self.end();
    }

    pub(crate) fn progress(&self, partition: PartitionKey) -> Arc<Progress> {
        self.progress.lock().entry(partition).or_default().clone()
    }
}
