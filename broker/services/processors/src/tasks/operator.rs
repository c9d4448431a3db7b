//! The task that gives one partition to an operator of any kind: a partition of the source, or of the repartitioned
//! records.
//! Not here: what the operator does (`levada_streams`), one call of it (`fold`), its commits (`change_log`), its start
//! (`restore`, `migration`), its rows (`output`), what fails (`failures`), and how its stream time advances without
//! records (`clocks`).

mod change_log;
mod clocks;
mod emitted_output;
mod failures;
mod fold;
mod migration;
pub(crate) mod output;
mod restore;
mod result_output;
pub(crate) mod standby;

use std::ops::ControlFlow::{self, Break, Continue};
use std::sync::Arc;
use std::time::Duration;

use levada_extension::{ModuleDigest, ModuleWork, Moment};
use levada_model::{Offset, Timestamp, limits};
use levada_streams::ONE_GROUP;
use levada_threads::run_blocking;
use tokio::sync::OnceCell;
use tokio::time::timeout;

use super::mixed_sources::{MixingWatch, has_mixed_source, may_reorder_groups};
use super::real_time::{CaughtUpTime, WriteWatch};
use super::task::commit_session::CommitSession;
use super::task::source::{Batch, Source};
use super::task::stage_rows::delete_before;
use super::task::{Iteration, Task, Work};
use super::wall_clock::WallClock;
use crate::definition::TaskId;
use crate::kinds::properties::OperatorInput;
use crate::operator::OperatorPlan;
use crate::operator::aggregator::LoadedAggregator;
use crate::operator::reordering::OrderCheck;
use crate::registry::processors::Processors;
use crate::registry::runner_notices::{Notice, NotifyRunner};
use crate::state::checkpoints::{Load, Rest};
use crate::state::commit_note::UsedModule;
use crate::state::stores::{StateGuard, Store};
use crate::steps::repartitioned::partition_of;
use crate::steps::rules::RulesError;
use crate::steps::slices::SliceSize;
use crate::task_error::Halt;
use fold::FoldOutcome;
use output::FailedWindows;

/// The longest time until an idle task notices that its state file has failed in a query, or has garbage.
const FILE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a task waits for the first batches of the others. A task that cannot start must not stop them all.
const FIRST_BATCHES_WAIT_MAX: Duration = Duration::from_secs(20);
/// The maximum bytes that the steps after the operator make in one iteration, unless they come from one row.
const RESULTS_BYTES_MAX: usize = 32 << 20;

/// The work of an operator task.
pub(crate) struct OperatorTask {
    store: Arc<Store>,
    operator_plan: Arc<OperatorPlan>,
    /// The version of the aggregator's module. For another one, the runner starts another task.
    digest: Option<ModuleDigest>,
    /// Set when the tasks of all nodes have checked the source. Present until the first iteration, if several tasks
    /// read the source directly.
    first_batches: Option<Arc<OnceCell<()>>>,
    /// The used modules, for the next commit.
    modules: Vec<UsedModule>,
    /// The batch whose first records are done.
    batch: Option<Batch>,
    /// The time of the last repartitioned record, if that was a time record.
    quiet_at: Option<Timestamp>,
    /// The wall clock, if this task reads the source directly. Otherwise the repartition task has it.
    wall_clock: Option<WallClock>,
    /// The time for the default grace period, under the same condition.
    caught_up: Option<CaughtUpTime>,
    write_watch: WriteWatch,
    /// The end of the source when the task began, if it reads the source directly.
    replay_end: Offset,
    failed_windows: FailedWindows,
    /// The failed attempts for the next rows, the next timer, or the next waiting record.
    attempts: u32,
    /// The row limit of the operator's next call. It halves when the later steps make too much output of the rows.
    rows_max: usize,
    /// Watches for a mixed source. Only a repartition task can hold stream time for one.
    mixing: MixingWatch,
    /// The check for an aggregate that depends on order. It applies while the watch finds a mixed stream.
    order_check: Option<(OrderCheck, MixingWatch)>,
    /// The record limit of the next call, for SQL aggregates. Their work does not follow from the size of the records.
    sql_size: SliceSize,
}

impl Work for OperatorTask {
    async fn open(&mut self, task: &mut Task, processors: &Processors) -> Result<(), Halt> {
        task.session =
            CommitSession::open(processors, &task.plan.definition, TaskId::Operator(self.store.index)).await?;
        self.store.restore(processors, &self.operator_plan).await?;
        let reads_source = self.store.shared.layout.groups.is_none();
        self.wall_clock = (reads_source && self.operator_plan.has_wall_clock()).then(WallClock::new);
        self.caught_up = (reads_source && self.operator_plan.counts_real_time()).then(CaughtUpTime::new);
        self.write_watch = WriteWatch::default();
        if reads_source {
            self.replay_end = task.sources[0].partition.last_stable_offset();
        }
        if self.operator_plan.depends_on_order() {
            let check = OrderCheck { began: processors.engine.now() };
            self.order_check = Some((check, MixingWatch::new(may_reorder_groups)));
        }
        let committed = self.state().await.position();
        task.begin_at(0, committed).await?;
        let mut state = self.state().await;
        state.operator.reconfigure(self.operator_plan.options);
        // A shorter grace makes timers and waiting records due without a new record.
        if self.operator_plan.properties.input == OperatorInput::Event
            && let Some(time) = state.operator.stream_time()
        {
            state.operator.advance_to(time);
        }
        state.waits_for_time = self.operator_plan.waits_for_time();
        state.note.set_position(task.sources[0].position);
        // Below feature level 14 they are only in the change log, and a new input has a new position.
        task.sources[0].owes_findings = !state.note.counts.findings.is_empty();
        task.sources[0].counts.findings.add(&state.note.counts.missing_findings(self.store.shared.change_log.name()));
        self.modules.clone_from(&state.note.modules);
        drop(state);
        self.delete_read_records(&task.sources[0], processors).await;
        self.take_over(task, processors).await?;
        self.ask_for_owed_rows(processors).await
    }

    async fn run_iteration(&mut self, task: &mut Task, processors: &Processors) -> Result<Iteration, Halt> {
        if let Some(first_batches) = self.first_batches.take() {
            return self.run_first_iteration(task, processors, &first_batches).await;
        }
        if self.store.tidy(&processors.engine, Load::Busy).await? == Rest::Commit {
            task.note_change();
            return Ok(Iteration::Commit);
        }
        self.follow_clocks(task, processors).await?;
        let state = self.state().await;
        let has_backlog = state.operator.has_backlog() || state.operator.owes_rows();
        self.store.delete_swept(processors, state).await;
        let iteration = if has_backlog || task.sources[0].has_news() {
            self.process(task, processors, has_backlog).await?
        } else {
            if self.operator_plan.spec.idle_ms.is_some() {
                task.refresh_sources().await?;
            }
            self.store.tidy(&processors.engine, Load::Idle).await?;
            self.run_idle_iteration(&task.sources[0], processors).await?
        };
        let state = self.state().await;
        self.store.count_memory(&state);
        // Also without records: a sweep continues, and idle time closes windows.
        if state.operator.has_changes() {
            task.note_change();
        }
        // A storage quota sees changes only after their commit.
        let room = processors.engine.room_for_state(&task.plan.definition.name).unwrap_or(0);
        let is_much = state.operator.uncommitted_bytes() as u64 > self.store.memory.uncommitted_bytes_max().min(room);
        // Without any state, it cannot get a file while it waits.
        let may_have_file = state.operator.part_count() > 0 || state.operator.has_file();
        Ok(match iteration {
            Iteration::Done if is_much => Iteration::Commit,
            Iteration::Nothing(None) if may_have_file => Iteration::Nothing(Some(FILE_CHECK_INTERVAL)),
            iteration => iteration,
        })
    }

    async fn commit(&mut self, task: &mut Task, processors: &Processors) -> Result<(), Halt> {
        self.store.commit(task, processors, &self.modules).await?;
        self.delete_read_records(&task.sources[0], processors).await;
        Ok(())
    }

    async fn check_rules(&mut self, processors: &Processors) -> Result<(), RulesError> {
        self.load_with_rules(processors).await?;
        self.operator_plan.after.check_rules(&processors.engine, &self.operator_plan.user).await
    }

    async fn close(&mut self, _: &mut Task) {
        (self.batch, self.quiet_at, self.failed_windows) = (None, None, FailedWindows::default());
        if let Some(mut state) = self.store.lock_any().await {
            let store = self.store.clone();
            run_blocking(move || {
                state.operator.rollback();
                store.count_memory(&state);
            })
            .await;
        }
    }
}

impl OperatorTask {
    pub(crate) fn new(
        store: Arc<Store>,
        operator_plan: Arc<OperatorPlan>,
        digest: Option<ModuleDigest>,
        first_batches: Option<Arc<OnceCell<()>>>,
    ) -> Self {
        let modules = Vec::new();
        let failed_windows = FailedWindows::default();
        Self {
            store,
            operator_plan,
            digest,
            first_batches,
            modules,
            batch: None,
            quiet_at: None,
            wall_clock: None,
            caught_up: None,
            write_watch: WriteWatch::default(),
            replay_end: Offset(0),
            failed_windows,
            attempts: 0,
            mixing: MixingWatch::new(has_mixed_source),
            order_check: None,
            rows_max: usize::MAX,
            sql_size: SliceSize::FIRST,
        }
    }

    /// Checks the groups of the first batch, and waits until the other tasks have done so. If one of them finds a group
    /// of this task, stream time must not have advanced yet: the stored records of that group would all be late.
    async fn run_first_iteration(
        &mut self,
        task: &mut Task,
        processors: &Processors,
        first_batches: &OnceCell<()>,
    ) -> Result<Iteration, Halt> {
        let mut iteration = Ok(Iteration::Done);
        // Then the wait for the permits includes the wait for a cold first batch. Its read reports an error.
        drop(task.sources[0].partition.try_load(task.sources[0].position.next));
        if task.sources[0].has_news()
            && let Some(_permits) = task.permits(processors).await
        {
            // The batch is read again later, so that waiting tasks use no memory.
            iteration =
                self.next_batch(task, processors).await.map(|next| next.break_value().unwrap_or(Iteration::Done));
        }
        // After the other errors, the runner stops all tasks.
        if matches!(iteration, Ok(_) | Err(Halt::Backoff(_) | Halt::Restart(_))) {
            task.plan.control.unchecked.modify(|tasks| _ = tasks.remove(&self.store.index));
            let all_checked = first_batches.get_or_init(|| async {
                task.plan.control.first_batches_checked().await;
                // As after the timeout, the task continues without the others.
                _ = NotifyRunner { name: task.plan.definition.name.clone(), notice: Notice::FirstBatches }
                    .deliver(&processors.engine)
                    .await;
            });
            _ = task.plan.until_stopped(timeout(FIRST_BATCHES_WAIT_MAX, all_checked)).await;
        }
        iteration
    }

    /// Writes final rows that wait, fires due timers, or else processes the next records.
    async fn process(
        &mut self,
        task: &mut Task,
        processors: &Processors,
        has_backlog: bool,
    ) -> Result<Iteration, Halt> {
        let Some(_permits) = task.permits(processors).await else { return Ok(Iteration::Done) };
        let shared = self.store.shared.clone();
        let _memory = shared.node.memory.reserve_iteration(self.operator_plan.window_options.windows).await;
        if has_backlog {
            let moment = processors.engine.moment(None);
            let folded = self.fold(task, processors, moment, Arc::default(), 0..0).await?;
            task.sources[0].is_whole = true;
            return match folded {
                FoldOutcome::Outputs(..) => Ok(Iteration::Done),
                FoldOutcome::Retry(waiting) => Ok(Iteration::Retry(0, waiting)),
                FoldOutcome::RecordFailed(rejection) => Err(Halt::failed(rejection.reason)),
            };
        }
        let mut batch = match self.next_batch(task, processors).await? {
            Continue(batch) => batch,
            Break(iteration) => return Ok(iteration),
        };
        let (released, next_release) = batch.releases_around(task.sources[0].position.next);
        let notices = batch.notices_from(task.sources[0].position.next);
        if let Some(released) = released {
            self.follow_release(released, processors.engine.now()).await;
        }
        if let Some((last, _)) = notices.last() {
            // At once, because a notice must not count again if the next record needs another attempt.
            let next = last.advance(1);
            self.follow_notices(notices).await;
            task.settle(processors, &mut batch, next).await?;
            self.keep_rest(task, batch).await;
            return Ok(Iteration::Done);
        }
        let end = next_release.unwrap_or(batch.input.next);
        let first = batch.index_of(task.sources[0].position.next);
        let mut last = batch.index_of(end);
        if self.operator_plan.aggregator.has_expressions() {
            last = last.min(batch.index_of(batch.offset_of(first + self.sql_size.0 - 1).advance(1)));
        }
        let moment = Moment { time: processors.engine.now(), ..batch.input.batch.moment };
        let iteration = match self.fold(task, processors, moment, batch.outputs.clone(), first..last).await? {
            FoldOutcome::Outputs(count, rejected) => {
                batch.judged.rejected.extend(rejected);
                let next = batch.offset_of(first + count).min(end);
                task.settle(processors, &mut batch, next).await?;
                Iteration::Done
            }
            FoldOutcome::RecordFailed(rejection) => {
                self.reject_output(task, processors, moment, &mut batch, first, rejection).await?
            }
            FoldOutcome::Retry(waiting) => Iteration::Retry(0, waiting),
        };
        self.keep_rest(task, batch).await;
        Ok(iteration)
    }

    /// Keeps a batch for the next iteration, unless all its records are done.
    async fn keep_rest(&mut self, task: &Task, batch: Batch) {
        if task.sources[0].position.next < batch.input.next {
            self.batch = Some(batch);
        } else {
            self.follow_time_records(&batch).await;
        }
    }

    /// Lets the operator give the rows that need no record. Another version or config of the aggregator may compute the
    /// rows on which an earlier task has failed.
    async fn ask_for_owed_rows(&self, processors: &Processors) -> Result<(), Halt> {
        let task_count = self.store.shared.layout.task_count;
        if self.operator_plan.has_one_row && partition_of(ONE_GROUP.as_bytes(), task_count) == self.store.index {
            let aggregator = self.load(processors).await?;
            let now = processors.engine.now();
            let created = aggregator.clone();
            let value = aggregator.run(ModuleWork::Process, move |_| created.value_without_records(now));
            let value = value.await.map_err(Halt::Backoff)?;
            self.state().await.operator.give_empty_row(value.map_err(Halt::failed)?);
        }
        self.state().await.operator.retry_unwritten_rows();
        Ok(())
    }

    async fn next_batch(
        &mut self,
        task: &mut Task,
        processors: &Processors,
    ) -> Result<ControlFlow<Iteration, Batch>, Halt> {
        if let Some(batch) = self.batch.take() {
            return Ok(Continue(batch));
        }
        let next = task.next_batch(processors, 0).await?;
        let Continue(batch) = &next else { return Ok(next) };
        let layout = &self.store.shared.layout;
        let mut owners = batch.outputs.iter().map(|output| partition_of(&output.group, layout.task_count));
        if layout.groups.is_none()
            && (owners.any(|owner| owner != self.store.index)
                || (self.operator_plan.shares_time() && layout.task_count > 1)
                || self.mixing.is_mixed(&processors.engine.image(), &task.plan.definition))
        {
            return Err(Halt::Repartition);
        }
        if !batch.input.batch.sections.is_empty() {
            self.quiet_at = batch.judged.quiet_at;
        }
        let from = task.sources[0].position.next;
        for (step, module, digest) in task.sources[0].pipeline.digests(&batch.versions) {
            UsedModule { step: Some(step), module: module.name.clone(), digest, from }.add_to(&mut self.modules);
        }
        for output in batch.outputs.iter().take_while(|output| output.origin.is_some()) {
            for (step, module, digest) in output.step_versions().unwrap_or_default() {
                UsedModule { step: Some(step), module, digest, from: output.offset }.add_to(&mut self.modules);
            }
        }
        Ok(next)
    }

    /// Deletes repartitioned records before the position, which is committed. About one segment of them stays, so that
    /// the newest windows can be explained.
    async fn delete_read_records(&self, Source { partition, position, .. }: &Source, processors: &Processors) {
        let start = partition.log_start();
        let segments = partition.size_bytes() / limits::PROCESSOR_SEGMENT_BYTES;
        if self.store.shared.layout.groups.is_none() || segments < 3 {
            return;
        }
        let segment_offsets = (partition.high_watermark().0 - start.0) / segments;
        let before = Offset(position.next.0.saturating_sub(segment_offsets));
        if before > start.advance(segment_offsets) {
            delete_before(processors, partition.clone(), before).await;
        }
    }

    async fn state(&self) -> StateGuard {
        self.store.lock().await.expect("the task has restored it")
    }

    async fn load(&self, processors: &Processors) -> Result<LoadedAggregator, Halt> {
        self.load_with_rules(processors).await.map_err(|error| Halt::Backoff(error.into_wait_reason()))
    }

    async fn load_with_rules(&self, processors: &Processors) -> Result<LoadedAggregator, RulesError> {
        let aggregator = self.operator_plan.load(&processors.engine, self.digest).await.map_err(RulesError::Busy)?;
        aggregator.with_current_rules(&processors.engine).await
    }
}
