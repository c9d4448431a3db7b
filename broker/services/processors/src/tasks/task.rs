//! What all tasks of processors do: run iterations and commit, until they are stopped or cannot continue. Not here:
//! what an iteration does (`forward`, `repartition`, `operator`).
//!
//! If no record is the cause (the host is busy, a module cannot be loaded, the disk is full), a task waits and reports
//! the reason. While it waits, it keeps no engine alive.
//!
//! The file is long because it has the whole loop of a task: iterations, commits and waits share its state.

pub(crate) mod batches;
mod bisection;
mod commit_pace;
pub(crate) mod commit_session;
mod error_rule;
mod migration_stop;
mod plan;
mod read_ahead;
mod removals;
mod rules_check;
pub(crate) mod source;
pub(crate) mod stage_rows;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use levada_engine::{Committed, ExpectedCommit, refresh_marks};
use levada_extension::{LogLevel, TopicPartition};
use levada_metadata::Occurrence;
use levada_model::{Backoff, Offset, TopicId, limits};
use levada_partition::Isolation;
use tokio::sync::{Notify, Semaphore, SemaphorePermit};
use tokio::task::yield_now;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::registry::batch_permits::BatchPermit;
use crate::registry::processors::Processors;
use crate::state::positions::{Position, committed_counts};
use crate::steps::findings::WarningRule;
use crate::steps::rules::RulesError;
use crate::task_error::{Halt, TaskEnd};
use crate::types::ProcessorWaiting;
use commit_pace::{CommitPace, Uncommitted, Workload};
use commit_session::CommitSession;
pub(crate) use plan::Plan;
use source::Source;
use stage_rows::delete_read_rows;

/// The longest wait before a retry.
const RETRY_WAIT_MAX: Duration = Duration::from_secs(1);
/// The waits before a retry.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), RETRY_WAIT_MAX);

/// A task that needs more iterations after a wait has much to do, so the commits of other tasks do not wait for its
/// commit.
const EXPECTED_ITERATIONS_MAX: u32 = 4;

/// What distinguishes the kinds of tasks.
pub(crate) trait Work {
    /// Opens the task's session, and sets its sources to their committed positions.
    async fn open(&mut self, task: &mut Task, processors: &Processors) -> Result<(), Halt>;

    /// Processes the next records, about one batch.
    async fn run_iteration(&mut self, task: &mut Task, processors: &Processors) -> Result<Iteration, Halt>;

    /// Commits the work, and reports it.
    async fn commit(&mut self, task: &mut Task, processors: &Processors) -> Result<(), Halt>;

    /// Checks that the modules after the steps accept their current rules.
    async fn check_rules(&mut self, _: &Processors) -> Result<(), RulesError> {
        Ok(())
    }

    /// Follows each `open`, when the task ends or starts again. Forgets what is not committed.
    async fn close(&mut self, task: &mut Task) {
        task.sources.iter().for_each(|source| source.progress.lock().position = None);
    }
}

/// The result of an iteration. Nothing after the positions is stored.
pub(crate) enum Iteration {
    /// There may be more records.
    Done,
    /// There may be more records, but the task must commit first.
    Commit,
    /// There were no records. The duration is the longest wait before the next iteration.
    Nothing(Option<Duration>),
    /// The next iteration comes after this time, also if there are records.
    Pause(Duration),
    /// A record or a window of the source with this index failed, and is retried after a wait.
    Retry(usize, ProcessorWaiting),
}

/// What all kinds of tasks have.
pub(crate) struct Task {
    pub(crate) plan: Arc<Plan>,
    /// The sources. Only a repartition task has more than one.
    pub(crate) sources: Vec<Source>,
    pub(crate) session: CommitSession,
    pace: CommitPace,
    /// The commit of the records that ended a wait, until it is made, and the number of iterations that may still pass.
    expected_commit: Option<(ExpectedCommit, u32)>,
    /// When the rules are checked next, or `None` if no module of the processor has rules.
    next_rules_check: Option<Instant>,
}

impl Task {
    pub(crate) fn new(plan: Arc<Plan>, sources: Vec<Source>) -> Self {
        let pace = CommitPace::new(plan.clone());
        let next_rules_check = (!plan.spec.rules_topics().is_empty()).then(Instant::now);
        Self { plan, sources, session: CommitSession::default(), pace, expected_commit: None, next_rules_check }
    }

    /// Runs until it is stopped or cannot continue.
    pub(crate) async fn run(mut self, mut work: impl Work) -> TaskEnd {
        let mut backoff = BACKOFF;
        let end = loop {
            let began = Instant::now();
            let result = self.run_from_committed(&mut work).await;
            self.sources.iter_mut().for_each(|source| source.ahead = None);
            self.expected_commit = None;
            self.pace.take();
            if let Some(processors) = self.plan.processors.upgrade() {
                std::mem::take(&mut self.session).abort(&processors).await;
            }
            work.close(&mut self).await;
            match result {
                Ok(()) | Err(Halt::Shutdown | Halt::Finished) => break TaskEnd::Stopped,
                Err(Halt::Repartition) => break TaskEnd::Repartition,
                Err(_) if self.plan.is_outdated() => break TaskEnd::Stopped,
                Err(Halt::Failed(failure)) => break TaskEnd::Failed(failure),
                Err(Halt::Restart(reason) | Halt::Backoff(reason)) => {
                    let topic = self.sources[0].topic.name();
                    let partition = self.sources[0].partition.index();
                    tracing::warn!(processor = %self.plan.definition.name, %topic, %partition, %reason, "a task of a processor restarts");
                    self.set_waiting(Some(reason));
                }
            }
            if began.elapsed() > RETRY_WAIT_MAX {
                backoff.reset();
            }
            if !self.sleep(backoff.next_wait()).await {
                break TaskEnd::Stopped;
            }
        };
        self.set_waiting(None);
        self.report_rules(None);
        end
    }

    /// Sets a source to its committed position. If an unclean election has lost records before it, the source begins at
    /// the first new record instead.
    pub(super) async fn begin_at(&mut self, source: usize, committed: Position) -> Result<(), Halt> {
        let source = &mut self.sources[source];
        let topic = source.topic.name();
        let partition = source.partition.index();
        let epoch = source.partition.leader_epoch();
        let read_in = committed.leader_epoch.unwrap_or(epoch);
        let next = source.partition.surviving_position(committed.next, read_in).await?;
        if next < committed.next {
            let message = "processed records were lost, and new records at their offsets are processed too";
            let to = committed.next;
            tracing::warn!(processor = %self.plan.definition.name, %topic, %partition, from = %next, %to, message);
            self.plan.log(LogLevel::Warn, &format!("{message}: {topic} partition {partition}, offsets {next} to {to}"));
        }
        source.begin_at(Position { next, leader_epoch: committed.leader_epoch.max(Some(epoch)), ..committed });
        source.count_taken_back(next..committed.next);
        Ok(())
    }

    /// Continues the counts that were committed with the positions. A task without state calls it before `begin_at`.
    pub(crate) fn continue_counts(&self, committed: &BTreeMap<TopicPartition, Committed>) {
        for source in &self.sources {
            let at = TopicPartition { topic: source.topic.id(), partition: source.partition.index() };
            source.progress.lock().continue_counts(committed_counts(committed, &self.plan.definition, at));
        }
    }

    /// Notes that there is output or state to commit.
    pub(super) fn note_change(&mut self) {
        self.pace.note_change();
    }

    /// Gets the ends of the sources from their leaders. Only after this, a source without news has no further records.
    pub(super) async fn refresh_sources(&self) -> Result<(), Halt> {
        let refreshed = refresh_marks(self.sources.iter().map(|source| &source.partition));
        tokio::select! {
            biased;
            refreshed = refreshed => refreshed.map_err(|error| Halt::Backoff(error.to_string())),
            () = self.plan.stopped() => Err(Halt::Finished),
        }
    }

    /// Prepares the commit of the session with the positions that have changed. For `tag`, see `positions`.
    pub(super) async fn prepare_commit(&mut self, processors: &Processors, tag: Option<TopicId>) -> Result<(), Halt> {
        let engine = &processors.engine;
        let definition = &self.plan.definition;
        let changed = self.sources.iter().filter(|source| source.has_changed());
        let positions = changed
            .map(|source| {
                source.position.to_commit(engine, definition, &source.partition, tag, Some(&source.total_counts()))
            })
            .collect();
        self.session.prepare(processors, &self.plan.group, positions).await
    }

    /// The whole commit of a task without state.
    pub(super) async fn commit_positions(&mut self, processors: &Processors, tag: Option<TopicId>) -> Result<(), Halt> {
        self.prepare_commit(processors, tag).await?;
        self.session.commit(processors).await?;
        self.sources.iter_mut().for_each(|source| source.report_commit(processors, |_| ()));
        Ok(())
    }

    /// Waits for the permits to process a batch: first one of this processor, then one of all processors. None if the
    /// task must stop or commit before that. It first waits for records that come from the store, so that no other task
    /// waits for them.
    pub(crate) async fn permits(&self, processors: &Processors) -> Option<BatchPermit> {
        let permits = async {
            for source in &self.sources {
                source.partition.wait_for_load(source.position.next).await;
            }
            self.plan.permits.take(&processors.batch_pools, self.plan.has_modules()).await
        };
        tokio::select! {
            biased;
            () = self.plan.stopped() => None,
            permits = permits => Some(permits),
            () = self.session.commit_wanted() => None,
            () = self.pace.position_wanted() => None,
            () = reached(self.pace.next_commit()) => None,
        }
    }

    /// Runs from the committed positions. Returns when it is stopped.
    async fn run_from_committed(&mut self, work: &mut impl Work) -> Result<(), Halt> {
        self.check_topics()?;
        let processors = self.plan.processors.upgrade().ok_or(Halt::Shutdown)?;
        if let Err(halt) = work.open(self, &processors).await {
            // A migration of the state needs the rules.
            if matches!(halt, Halt::Backoff(_)) {
                self.check_rules(work, &processors).await?;
            }
            return Err(halt);
        }
        drop(processors);
        self.refresh_sources().await?;
        let mut backoff = BACKOFF;
        loop {
            let processors = self.plan.processors.upgrade().ok_or(Halt::Shutdown)?;
            if self.plan.is_stopped() {
                return self.commit(work, &processors).await;
            }
            if processors.holds.is_holding() {
                self.wait_for_backup(work, processors).await?;
                continue;
            }
            let iteration = self.run_iteration(work, &processors).await;
            drop(processors);
            self.expected_commit.take_if(|(_, iterations_left)| {
                *iterations_left -= 1;
                *iterations_left == 0 || !matches!(iteration, Ok(Iteration::Done))
            });
            match iteration {
                Ok(Iteration::Retry(source, waiting)) => {
                    let wait = BACKOFF.wait_after(waiting.attempts.unwrap_or(1));
                    self.sources[source].progress.lock().waiting = Some(waiting);
                    self.sleep(wait).await;
                }
                Err(Halt::Backoff(reason)) if self.is_whole() => {
                    tracing::debug!(processor = %self.plan.definition.name, %reason, "a task of a processor waits");
                    self.set_waiting(Some(reason));
                    self.sleep(backoff.next_wait()).await;
                }
                Ok(iteration) => {
                    backoff.reset();
                    match iteration {
                        Iteration::Nothing(wait_max) => {
                            self.wait(wait_max).await;
                            if self.pace.may_commit_now() || self.reads_repartitioned() {
                                self.expect_commit();
                            }
                        }
                        Iteration::Pause(time) => _ = self.sleep(time).await,
                        _ => (),
                    }
                }
                Err(halt) => return Err(halt),
            }
        }
    }

    /// One record or one moment often wakes several tasks. If each announces its commit, they share their syncs.
    fn expect_commit(&mut self) {
        if let Some(processors) = self.plan.processors.upgrade() {
            self.expected_commit =
                self.session.expect_commit(&processors).map(|commit| (commit, EXPECTED_ITERATIONS_MAX));
        }
    }

    /// Commits what it has written, and waits while a backup holds the tasks.
    async fn wait_for_backup(&mut self, work: &mut impl Work, processors: Arc<Processors>) -> Result<(), Halt> {
        if self.session.has_work() {
            self.commit(work, &processors).await?;
        }
        self.expected_commit = None;
        let holds = processors.holds.clone();
        drop(processors);
        self.plan.until_stopped(holds.wait_until_holding(false)).await;
        Ok(())
    }

    /// Runs an iteration, and commits if it is time for that.
    async fn run_iteration(&mut self, work: &mut impl Work, processors: &Processors) -> Result<Iteration, Halt> {
        let checked =
            self.check_topics().and_then(|()| self.check_quota()).and_then(|()| self.check_allowance(processors));
        // Before the iteration: then the task keeps its state while it waits, and the rows between two stages stop too.
        let iteration = match checked
            .and_then(|()| Ok(self.plan.sinks().try_for_each(|sink| processors.engine.check_disks(sink))?))
        {
            Ok(()) => match self.check_rules(work, processors).await {
                Ok(()) => work.run_iteration(self, processors).await,
                Err(halt) => Err(halt),
            },
            Err(halt) => Err(halt),
        };
        self.note_uncommitted();
        let commits = match &iteration {
            Ok(iteration @ (Iteration::Done | Iteration::Nothing(_) | Iteration::Pause(_) | Iteration::Commit)) => {
                // An iteration that only asks the store again does not end the wait for it.
                if !self.sources.iter().any(|source| source.partition.is_loading_at(source.position.next)) {
                    self.set_waiting(None);
                }
                let workload = match iteration {
                    Iteration::Nothing(_) if processors.commits.available_permits() > 0 => Workload::Idle,
                    Iteration::Nothing(_) => Workload::IdleOnBusyNode,
                    _ => Workload::Busy,
                };
                self.pace.decide(workload) || matches!(iteration, Iteration::Commit)
            }
            // Before a long wait, so that readers get what is done.
            Ok(Iteration::Retry(..)) | Err(Halt::Backoff(_) | Halt::Failed(_) | Halt::Finished | Halt::Repartition) => {
                self.is_whole()
            }
            Err(Halt::Restart(_) | Halt::Shutdown) => false,
        };
        if commits {
            self.commit(work, processors).await?;
        }
        // A commit may leave work, such as the rest of a sweep.
        if commits && matches!(iteration, Ok(Iteration::Nothing(_))) { Ok(Iteration::Done) } else { iteration }
    }

    /// Notes what an iteration has left to commit. Stream time and findings count as state.
    fn note_uncommitted(&mut self) {
        let has_moved = self.sources.iter().any(Source::has_moved);
        let has_findings = self.sources.iter().any(|source| source.owes_findings || !source.counts.findings.is_empty());
        if has_moved && self.reads_repartitioned() {
            // The records have waited for the commit of the repartition task, which sets the pace.
            self.pace.grant_credit();
            self.pace.note_change();
        } else if self.session.has_work() || has_findings || (has_moved && self.plan.has_stream_time) {
            self.pace.note_change();
        } else if has_moved {
            self.pace.note_move();
        }
    }

    fn reads_repartitioned(&self) -> bool {
        self.plan.definition.repartition_topic() == Some(self.sources[0].topic.id())
    }

    /// Commits the work, if there is any.
    async fn commit(&mut self, work: &mut impl Work, processors: &Processors) -> Result<(), Halt> {
        assert!(self.is_whole(), "stored outputs are never committed without the position after their inputs");
        let Some(uncommitted) = self.pace.take() else { return Ok(()) };
        let permits = match uncommitted {
            Uncommitted::Position(_) => &processors.position_commits,
            Uncommitted::Changes => &processors.commits,
        };
        let began = Instant::now();
        let _permit = self.commit_permit(permits).await;
        let has_findings = self.prepare_findings(processors);
        work.commit(self, processors).await.map_err(|halt| match halt {
            Halt::Backoff(reason) => Halt::Restart(reason),
            halt => halt,
        })?;
        self.expected_commit = None;
        processors.counters.commits.lock().add(began.elapsed());
        if matches!(uncommitted, Uncommitted::Changes) {
            self.pace.note_commit(began);
        }
        if has_findings {
            processors.recent_findings.forget(&self.plan.definition.name);
            self.log_findings(processors);
        }
        for source in &self.sources {
            delete_read_rows(source, processors).await;
        }
        Ok(())
    }

    /// Waits for a permit to commit. The commits that have the permits must not wait for this one meanwhile.
    async fn commit_permit<'a>(&mut self, permits: &'a Semaphore) -> SemaphorePermit<'a> {
        if let Ok(permit) = permits.try_acquire() {
            // The other tasks that have woken announce their commits first.
            yield_now().await;
            return permit;
        }
        let was_expected = self.expected_commit.take().is_some();
        let permit = permits.acquire().await.expect("it is never closed");
        if was_expected {
            self.expect_commit();
        }
        permit
    }

    /// Completes the new findings for a commit. Returns whether there are any.
    pub(super) fn prepare_findings(&mut self, processors: &Processors) -> bool {
        let engine = &processors.engine;
        let keeps_keys =
            self.plan.spec.sql.query.is_some() && self.sources.len() <= limits::OMITTED_KEYS_PARTITIONS_MAX;
        let definition = &self.plan.definition;
        let mut has_any = false;
        for source in self.sources.iter_mut().filter(|source| !source.counts.findings.is_empty()) {
            let image = engine.image();
            let findings = &mut source.counts.findings;
            let occurrence = Occurrence { position: source.position.next, time: engine.now() };
            let accepted = definition.accepted_warnings(&image);
            let accepted =
                accepted.and_then(|accepted| accepted.in_partition(source.topic.id(), source.partition.index()));
            findings.stamp(definition.image.version, occurrence, accepted);
            if !keeps_keys {
                findings.forget_keys();
            }
            has_any = true;
        }
        has_any
    }

    /// Logs each cause once for all tasks of the plan. Late records have their own lines.
    fn log_findings(&self, processors: &Processors) {
        let definition = &self.plan.definition;
        let all = self.sources.iter().map(|source| source.progress.lock().counts.clone());
        for counts in all.filter(|counts| counts.findings.processor_version() == definition.image.version) {
            for (warning, rule) in counts.warnings_with_rules(processors.engine.now()) {
                if rule != WarningRule::Many && self.plan.logged.lock().insert(warning.cause.clone()) {
                    let text = warning.to_string();
                    tracing::warn!(processor = %definition.name, warning = text, "a processor does not use some records");
                    self.plan.log(LogLevel::Warn, &text);
                }
            }
        }
    }

    fn is_whole(&self) -> bool {
        self.sources.iter().all(|source| source.is_whole)
    }

    /// Reports why it waits, if no record is the cause.
    fn set_waiting(&self, reason: Option<String>) {
        let waiting = reason.map(ProcessorWaiting::because);
        if let Some(new) = &waiting
            && self.sources[0].progress.lock().waiting != waiting
        {
            self.plan.log(LogLevel::Warn, &format!("a task waits: {}", new.reason));
        }
        self.sources.iter().for_each(|source| source.progress.lock().waiting.clone_from(&waiting));
    }

    /// Checks that sources, sink and outputs exist.
    fn check_topics(&self) -> Result<(), Halt> {
        if self.plan.sink.is_deleted() {
            return Err(Halt::failed(format!("the sink topic {} was deleted", self.plan.sink.name())));
        }
        if let Some(output) = self.plan.outputs.iter().find(|output| output.is_deleted()) {
            return Err(Halt::failed(format!("the output topic {} was deleted", output.name())));
        }
        self.sources.iter().try_for_each(Source::check)
    }

    /// Checks that the owner has module time left, if an iteration may need some.
    fn check_quota(&self) -> Result<(), Halt> {
        if !self.plan.has_modules() {
            return Ok(());
        }
        Ok(self.plan.user.check_quota()?)
    }

    /// Waits for records, for the next commit, or until it is stopped.
    async fn wait(&self, wait_max: Option<Duration>) {
        let woken = Arc::new(Notify::new());
        let mut waiters = Vec::new();
        for sink in self.plan.sinks() {
            waiters.push(sink.watchers().register(Isolation::ReadUncommitted, Offset(0), &woken));
        }
        for Source { topic, partition, position, .. } in &self.sources {
            waiters.push(partition.waiters().register(Isolation::ReadCommitted, position.next, &woken));
            waiters.push(topic.watchers().register(Isolation::ReadUncommitted, Offset(0), &woken));
        }
        if self.check_topics().is_err() || self.sources.iter().any(Source::has_news) {
            return;
        }
        tokio::select! {
            biased;
            () = woken.notified() => {}
            () = self.session.commit_wanted() => {}
            () = self.plan.stopped() => {}
            () = self.pace.position_wanted() => {}
            () = reached(self.pace.next_commit()) => {}
            () = reached(self.next_rules_check) => {}
            () = reached(wait_max.map(|wait| Instant::now() + wait)) => {}
        }
    }

    /// Waits for a time. Returns false if the task must stop.
    async fn sleep(&self, time: Duration) -> bool {
        timeout_at(Instant::now() + time, self.plan.stopped()).await.is_err()
    }
}

/// Returns at this time; never without one.
pub(crate) async fn reached(time: Option<Instant>) {
    match time {
        Some(time) => sleep_until(time).await,
        None => std::future::pending().await,
    }
}
