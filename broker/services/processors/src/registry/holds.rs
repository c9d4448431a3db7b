//! Lets a backup hold the tasks of this node for a moment, and keep what it needs until it is stored.
//!
//! A task *works* from its first write up to its commit. A hold makes the tasks commit and wait. When none works any
//! more, the hold *closes*: no task can begin to work. Not here: the steps of a backup, and their time limits
//! (`backups`).

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::Arc;

use levada_model::{LeaderEpoch, Offset, ProcessorName};
use levada_partition::{CompactionLimit, PartitionKey};
use levada_threads::WatchedValue;
use uuid::Uuid;

use crate::definition::{Definition, TaskId};

/// The offset before which each partition's records can be deleted, and the epoch in which a task decided that.
pub(crate) type Deletions = BTreeMap<PartitionKey, (Offset, LeaderEpoch)>;

/// The backups that are being made, and the tasks that they must wait for.
#[derive(Default)]
pub(crate) struct Holds {
    state: WatchedValue<State>,
    /// Apart from the state, so that a commit wakes no other task.
    is_holding: WatchedValue<bool>,
}

/// Says that a task has fenced its predecessors, and knows the outcome of all its transactions. Without a task, it
/// stands for a deletion.
pub(crate) struct Ticket {
    holds: Arc<Holds>,
    number: u64,
    is_working: bool,
}

#[derive(Default)]
struct State {
    backups: BTreeMap<Uuid, Backup>,
    tasks: BTreeMap<u64, (ProcessorName, TaskId)>,
    working: BTreeSet<u64>,
    next_number: u64,
    deferred: Deletions,
}

struct Backup {
    phase: Phase,
    _limits: Vec<CompactionLimit>,
}

enum Phase {
    Draining,
    /// The tasks of these processors on this node are at rest.
    Closed(Vec<Definition>),
    Released,
}

impl Holds {
    /// Makes the tasks commit and wait. Deletions wait, and the limits apply, until [`end`](Self::end).
    pub(crate) fn begin(&self, id: Uuid, limits: Vec<CompactionLimit>) {
        self.change(|state| state.backups.insert(id, Backup { phase: Phase::Draining, _limits: limits }));
    }

    /// Returns when no task works, and no deletion runs.
    pub(crate) async fn drained(&self) {
        self.state.wait_for(|state| state.working.is_empty().then_some(())).await;
    }

    /// Lets no task begin to work. Returns the tasks that have a ticket, each with whether it still works.
    pub(crate) fn close(&self, id: Uuid) -> Vec<(ProcessorName, TaskId, bool)> {
        self.note_at_rest(id, Vec::new());
        self.state.read(|state| {
            let tasks = state.tasks.iter();
            tasks.map(|(number, (name, task))| (name.clone(), *task, state.working.contains(number))).collect()
        })
    }

    /// Notes which processors are at rest, unless the hold is over.
    pub(crate) fn note_at_rest(&self, id: Uuid, at_rest: Vec<Definition>) {
        self.change(|state| {
            if let Some(backup) = state.backups.get_mut(&id).filter(|backup| !matches!(backup.phase, Phase::Released)) {
                backup.phase = Phase::Closed(at_rest);
            }
        });
    }

    /// Lets the tasks continue. Returns the processors that were at rest; none unless the hold was still closed.
    pub(crate) fn release(&self, id: Uuid) -> Option<Vec<Definition>> {
        self.change(|state| match mem::replace(&mut state.backups.get_mut(&id)?.phase, Phase::Released) {
            Phase::Closed(at_rest) => Some(at_rest),
            Phase::Draining | Phase::Released => None,
        })
    }

    /// Forgets a backup, and returns the deletions that have waited. None if the backup is not known.
    pub(crate) fn end(&self, id: Uuid) -> Option<Deletions> {
        self.change(|state| state.backups.remove(&id).map(|_| mem::take(&mut state.deferred)))
    }

    /// Whether the tasks must commit and wait.
    pub(crate) fn is_holding(&self) -> bool {
        self.is_holding.read(|is_holding| *is_holding)
    }

    pub(crate) async fn wait_until_holding(&self, wanted: bool) {
        self.is_holding.wait_for(|is_holding| (*is_holding == wanted).then_some(())).await;
    }

    /// The ticket of a task that is about to fence its predecessors. That counts as work.
    pub(crate) async fn enter(self: &Arc<Self>, name: &ProcessorName, task: TaskId) -> Ticket {
        let mut ticket =
            Ticket { holds: self.clone(), number: self.state.modify(State::take_number), is_working: false };
        ticket.begin_work().await;
        self.state.modify(|state| state.tasks.insert(ticket.number, (name.clone(), task)));
        ticket
    }

    /// The ticket for a deletion. While a backup is made there is none, and [`end`](Self::end) returns the deletion.
    pub(crate) fn begin_deletion(self: &Arc<Self>, key: PartitionKey, before: (Offset, LeaderEpoch)) -> Option<Ticket> {
        self.state.modify(|state| {
            if !state.backups.is_empty() {
                state.deferred.insert(key, before);
                return None;
            }
            let number = state.take_number();
            state.working.insert(number);
            Some(Ticket { holds: self.clone(), number, is_working: true })
        })
    }

    fn change<R>(&self, change: impl FnOnce(&mut State) -> R) -> R {
        self.state.modify(|state| {
            let result = change(state);
            let is_holding = state.backups.values().any(|backup| !matches!(backup.phase, Phase::Released));
            self.is_holding.modify(|value| *value = is_holding);
            result
        })
    }
}

impl Ticket {
    pub(crate) fn is_working(&self) -> bool {
        self.is_working
    }

    /// Comes before each write. It waits while a hold is closed, but not before: the task may have permits that a
    /// working task needs for its commit.
    pub(crate) async fn begin_work(&mut self) {
        let state = &self.holds.state;
        let number = self.number;
        while !self.is_working {
            state.wait_for(|state| (!state.is_closed()).then_some(())).await;
            self.is_working = state.modify(|state| !state.is_closed() && state.working.insert(number));
        }
    }

    /// Follows each commit whose records can be read.
    pub(crate) fn end_work(&mut self) {
        if mem::take(&mut self.is_working) {
            self.holds.state.modify(|state| state.working.remove(&self.number));
        }
    }

    /// Returns when a hold needs the commit of this task.
    pub(crate) async fn commit_wanted(&self) {
        if self.is_working { self.holds.wait_until_holding(true).await } else { std::future::pending().await }
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.holds.state.modify(|state| {
            state.working.remove(&self.number);
            state.tasks.remove(&self.number);
        });
    }
}

impl State {
    fn is_closed(&self) -> bool {
        self.backups.values().any(|backup| matches!(backup.phase, Phase::Closed(_)))
    }

    fn take_number(&mut self) -> u64 {
        self.next_number += 1;
        self.next_number
    }
}
