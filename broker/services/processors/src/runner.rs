//! Runs this node's tasks of a processor. They are started again when the document or the version of its aggregator
//! changes or a task leaves, and stopped when the processor is paused, its owner lacks a permission, or one of them
//! fails.
//! Not here: how they start (`start`), and the standbys (`roles`).
//!
//! A runner keeps no engine alive while it waits.

mod follow;
mod roles;
mod start;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use levada_engine::{ANSWER_WAIT_MAX, EngineHandle};
use levada_extension::LogLevel;
use levada_metadata::{ProcessorImage, find_cycle};
use levada_model::{CollectTree, PartitionIndex, ProcessorName};
use levada_partition::{PartitionKey, WaitingReader};
use levada_threads::WatchedValue;
use tokio::task::{JoinError, JoinSet};
use tokio::time::Instant;

use crate::definition::{Definition, TaskId};
use crate::document::permissions::{describe_cycle, read_topics, why_denied};
use crate::registry::control::Control;
use crate::registry::processors::Processors;
use crate::registry::runner_notices::{Notice, NotifyRunner};
use crate::state::stores::Stores;
use crate::steps::findings::Findings;
use crate::task_error::{Failure, Halt, TaskEnd};
use crate::tasks::task::reached;
use crate::types::ProcessorState;
use roles::Keeper;

/// The wait before tasks are started again after an error.
const RETRY_WAIT: Duration = Duration::from_millis(100);
/// The wait before tasks are started again if a restore waits for the disk.
const DISK_RETRY_WAIT: Duration = Duration::from_secs(1);

/// Runs the tasks of a processor.
pub(crate) struct Runner {
    name: ProcessorName,
    control: Arc<Control>,
    processors: Weak<Processors>,
    /// What the tasks have followed.
    current: Option<Definition>,
    /// The running tasks. Each returns the partitions that it read.
    tasks: JoinSet<(Vec<PartitionKey>, TaskEnd)>,
    /// The partitions that tasks read.
    running: BTreeSet<PartitionKey>,
    stop: Arc<WatchedValue<bool>>,
    failure: Option<Failure>,
    /// Why the owner may not run the processor. Unlike a failure, this ends by itself, and each node finds it in the
    /// metadata.
    denial: Option<String>,
    /// Whether the other nodes must be notified of the failure.
    is_failure_new: bool,
    /// The tasks that came to this node, and may have an open transaction from before.
    unfenced: BTreeSet<TaskId>,
    stores: Option<Arc<Stores>>,
    /// The keeper of each store that has a role on this node.
    keepers: BTreeMap<PartitionIndex, Keeper>,
    /// Whether a task has panicked since the stores were created. Its windows may be half changed.
    has_panicked: bool,
    /// Whether an operator task has found a group of another task.
    must_repartition: bool,
    /// The waiters for changes of the processor's topics.
    waiters: Vec<WaitingReader>,
}

impl Runner {
    pub(crate) fn new(name: ProcessorName, control: Arc<Control>, processors: Weak<Processors>) -> Self {
        Self {
            name,
            control,
            processors,
            current: None,
            tasks: JoinSet::new(),
            running: BTreeSet::new(),
            stop: Arc::default(),
            failure: None,
            denial: None,
            is_failure_new: false,
            unfenced: BTreeSet::new(),
            stores: None,
            keepers: BTreeMap::new(),
            has_panicked: false,
            must_repartition: false,
            waiters: Vec::new(),
        }
    }

    /// Runs until the processor is deleted, or the engine is closed or dropped.
    pub(crate) async fn run(mut self) {
        let control = self.control.clone();
        let _end = EndOnDrop(control.clone());
        tokio::select! {
            biased;
            () = self.follow_changes() => {}
            () = control.closing.notified() => {}
        }
        self.tasks.shutdown().await;
        while let Some(&index) = self.keepers.keys().next() {
            self.stop_keeper(index).await;
        }
        self.stores = None;
    }

    async fn follow_changes(&mut self) {
        loop {
            let change = self.control.changes.load(Ordering::Acquire);
            let Some(processors) = self.processors.upgrade() else { return };
            let Some(definition) = Definition::find(&processors.engine.image(), &self.name) else {
                let removal = processors.remove_unused_files();
                drop(processors);
                self.stop_tasks().await;
                self.drop_stores().await;
                removal.await;
                match self.processors.upgrade() {
                    Some(processors) if !processors.remove(&self.name) => continue,
                    _ => return,
                }
            };
            let node = processors.engine.node();
            let has_other_logs =
                self.current.as_ref().is_some_and(|current| !current.logs_at(node).eq(definition.logs_at(node)));
            self.release_moved(&processors.engine, &definition).await;
            self.follow(&processors, &definition).await;
            self.follow_roles(&processors, &definition).await;
            if has_other_logs {
                processors.remove_unused_files().await;
            }
            self.follow_permissions(&processors.engine, &definition.image).await;
            self.take_failure(&definition);
            let mut waiting = None;
            // Running tasks report their own waits.
            self.take_disk_waits();
            match self.start(&processors, &definition).await {
                Ok(()) => {}
                // The metadata have changed.
                Err(Halt::Repartition | Halt::Finished) => continue,
                Err(Halt::Shutdown) => return,
                Err(_) if definition.is_outdated(&processors.engine) => continue,
                Err(Halt::Failed(failure)) => self.fail(failure),
                Err(Halt::Restart(reason) | Halt::Backoff(reason)) => {
                    if self.control.waiting().as_ref() != Some(&reason) {
                        tracing::warn!(processor = %self.name, %reason, "the tasks of a processor start later");
                    }
                    waiting = Some(reason);
                }
            }
            self.share_failure(&processors.engine, &definition).await;
            drop(processors);
            if self.failure.is_some() {
                self.stop_tasks().await;
            }
            // The disk can stay full for long, and an operator may want to pause or reset the processor meanwhile.
            let waits_for_disk = self.take_disk_waits();
            let wait = if waits_for_disk { DISK_RETRY_WAIT } else { RETRY_WAIT };
            let retry_at = waiting.as_ref().map(|_| Instant::now() + wait);
            let followed = (waiting.is_none() || waits_for_disk).then_some(change);
            self.control.publish(followed, self.state(definition.image.paused), waiting);
            self.wait(retry_at).await;
        }
    }

    /// Stops all tasks if some have left this node, and forgets those that have left.
    async fn release_moved(&mut self, engine: &EngineHandle, next: &Definition) {
        let node = engine.node();
        let current = self.current.clone();
        let moved: BTreeSet<_> =
            current.iter().flat_map(|current| current.moved_tasks(node, Some(next))).collect_tree();
        self.unfenced.retain(|task| !moved.contains(task));
        self.unfenced.extend(next.moved_tasks(node, current.as_ref()));
        let Some(current) = current else { return };
        if moved.is_empty() || engine.image().was_always_alone() {
            return;
        }
        tracing::debug!(%node, processor = %self.name, ?moved, "tasks of a processor leave this node");
        self.stop_tasks().await;
        self.control.progress.lock().retain(|partition, _| !moved.contains(&current.reader_of(*partition)));
        for task in moved {
            if let (TaskId::Operator(index), Some(stores)) = (task, &self.stores) {
                stores.all[index.0 as usize].leave_task().await;
            }
        }
    }

    /// Takes the failure that another node has reported, unless the processor was changed since.
    fn take_failure(&mut self, definition: &Definition) {
        let reported = self.control.failed_elsewhere.lock().take_if(|(of, _)| of.is_same(definition));
        self.failure = self.failure.take().or(reported.map(|(_, failure)| failure));
    }

    /// Stops the tasks of the other nodes after a failure. Those of a node that does not answer continue.
    async fn share_failure(&mut self, engine: &EngineHandle, definition: &Definition) {
        if let Some(failure) = self.failure.clone()
            && std::mem::take(&mut self.is_failure_new)
            && definition.confirm(engine, None).await.is_ok()
        {
            let notice = Notice::Failed { version: definition.image.version, failure };
            engine.ask_others(&NotifyRunner { name: self.name.clone(), notice }, ANSWER_WAIT_MAX).await;
        }
    }

    /// Stops the tasks if the processor was changed or has failed.
    async fn follow(&mut self, processors: &Processors, next: &Definition) {
        // A materialized view computes its rows again, whether it has failed or not.
        let can_retry = self.failure.is_some() || next.image.spec.view().is_some();
        let retries = self.control.retries.swap(false, Ordering::AcqRel) && can_retry;
        let is_changed = retries || self.current.as_ref().is_none_or(|current| !current.is_same_except_positions(next));
        // New positions alone do not start a failed processor.
        let is_reset = self.current.as_ref().is_some_and(|current| current.reset_epoch() != next.reset_epoch());
        if is_changed || is_reset || self.failure.is_some() {
            self.stop_tasks().await;
        }
        if is_reset {
            self.control
                .progress
                .lock()
                .values()
                .for_each(|report| report.lock().counts.findings = Findings::default());
        }
        let before = self.current.replace(next.clone());
        if !is_changed {
            return;
        }
        self.failure = self.find_running_cycle(processors, &next.image);
        if self.stores.as_ref().map(|stores| &stores.shared.layout) != next.state.as_ref().map(|state| &state.layout) {
            self.drop_stores().await;
            self.must_repartition = false;
            self.control.progress.lock().clear();
            self.control.unchecked.modify(BTreeSet::clear);
        }
        if before.is_some_and(|before| before.image.spec.steps != next.image.spec.steps) {
            let of_stores = self.stores.iter().flat_map(|stores| &stores.all).map(|store| &store.progress);
            for progress in self.control.progress.lock().values().chain(of_stores) {
                progress.lock().counts.steps_out.clear();
            }
        }
    }

    /// Stops the tasks while the owner lacks a permission.
    async fn follow_permissions(&mut self, engine: &EngineHandle, image: &ProcessorImage) {
        let denial = why_denied(engine, image);
        if let Some(reason) = &denial
            && denial != self.denial
        {
            tracing::warn!(processor = %self.name, %reason, "a processor stopped");
            // The line contains no record.
            self.control.log.write(
                engine.now(),
                LogLevel::Error,
                &format!("the processor stopped: {reason}"),
                Some(Arc::default()),
            );
            self.stop_tasks().await;
        }
        self.denial = denial;
    }

    /// A cycle of running processors. The metadata refuse most cycles, but not one through the dead letters with state.
    fn find_running_cycle(&self, processors: &Processors, image: &ProcessorImage) -> Option<Failure> {
        let metadata = processors.engine.image();
        let running = metadata.processors.iter().filter(|(name, other)| !other.paused && !metadata.is_shadow(name));
        let cycle = find_cycle(&self.name, &image.spec, running.map(|(name, other)| (name, &*other.spec)))?;
        if image.paused || metadata.is_shadow(&self.name) {
            return None;
        }
        tracing::warn!(processor = %self.name, %cycle, "a processor does not start");
        let remedy = "change, pause or delete one of them, then resume this one";
        let cycle = describe_cycle(&processors.engine, &processors.engine.owner(&image.owner), &cycle);
        Some(Failure { reason: format!("{cycle}; {remedy}"), at: None })
    }

    /// Stops all tasks after their current batch.
    async fn stop_tasks(&mut self) {
        self.stop.modify(|stops| *stops = true);
        while let Some(ended) = self.tasks.join_next().await {
            self.note_end(ended);
        }
        self.running.clear();
        self.stop = Arc::default();
    }

    fn note_end(&mut self, ended: Result<(Vec<PartitionKey>, TaskEnd), JoinError>) {
        match ended {
            Ok((partitions, end)) => {
                partitions.iter().for_each(|partition| _ = self.running.remove(partition));
                match end {
                    TaskEnd::Stopped => (),
                    TaskEnd::Repartition => self.must_repartition = true,
                    TaskEnd::Failed(failure) => self.fail(failure),
                }
            }
            Err(error) => {
                self.has_panicked = true;
                self.control.stores.modify(Option::take);
                self.fail(Failure { reason: format!("a task panicked: {error}"), at: None });
            }
        }
    }

    /// Keeps the first failure.
    fn fail(&mut self, failure: Failure) {
        if self.failure.is_none() {
            tracing::warn!(processor = %self.name, reason = %failure.reason, "a processor stopped");
            self.log(LogLevel::Error, &format!("the processor stopped: {}", failure.reason));
            (self.failure, self.is_failure_new) = (Some(failure), true);
        }
    }

    fn log(&self, level: LogLevel, message: &str) {
        if let Some(processors) = self.processors.upgrade() {
            let topics = self.current.as_ref().map(|current| read_topics(&current.image.spec));
            self.control.log.write(processors.engine.now(), level, message, topics);
        }
    }

    fn state(&self, paused: bool) -> ProcessorState {
        match (&self.denial, &self.failure) {
            _ if paused => ProcessorState::Paused,
            (Some(reason), _) => ProcessorState::Failed { reason: reason.clone(), at: None },
            (None, Some(Failure { reason, at })) => ProcessorState::Failed { reason: reason.clone(), at: at.clone() },
            (None, None) => ProcessorState::Running,
        }
    }

    /// Waits for a change, the end of a task, or the time of a retry.
    async fn wait(&mut self, retry_at: Option<Instant>) {
        let woken = self.control.woken.clone();
        tokio::select! {
            biased;
            () = woken.notified() => {}
            () = reached(retry_at) => {}
            Some(ended) = self.tasks.join_next() => self.note_end(ended),
        }
    }
}

/// Ends the wait of all requests when the runner ends, for whatever reason.
struct EndOnDrop(Arc<Control>);

impl Drop for EndOnDrop {
    fn drop(&mut self) {
        self.0.end();
    }
}
