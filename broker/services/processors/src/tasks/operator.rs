//! The task that gives one partition to an operator of any kind: a partition of the source, or of the regrouped records.
//! Not here: what the operator does (`levada_streams`), its commits (`change_log`), its start
//! (`restore`), its rows (`output`), what fails (`failures`), and how its stream time advances without records (`clocks`).

mod change_log;
mod clocks;
mod emitted_output;
mod failures;
pub(crate) mod output;
mod restore;
mod result_output;
pub(crate) mod standby;

use std::ops::ControlFlow::{self, Break, Continue};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use levada_extension::{CallBatch, LogLevel, ModuleDigest, Moment, Seed};
use levada_model::{Feature, Offset, Timestamp, limits};
use levada_streams::{Calls, MigrationCursor, ProcessError};
use levada_threads::run_blocking;
use tokio::sync::OnceCell;
use tokio::time::{Instant, timeout};

use super::mixed_sources::MixingWatch;
use super::task::batches::FailedPart;
use super::task::commit_session::CommitSession;
use super::task::source::{Batch, Source};
use super::task::stage_rows::delete_before;
use super::task::{Task, Turn, Work};
use super::wall_clock::WallClock;
use crate::definition::TaskId;
use crate::kinds::properties::OperatorInput;
use crate::operator::OperatorPlan;
use crate::operator::aggregator::LoadedAggregator;
use crate::registry::processors::Processors;
use crate::registry::runner_notices::{Notice, NotifyRunner};
use crate::state::checkpoints::{Load, Rest};
use crate::state::commit_note::UsedModule;
use crate::state::stores::{OperatorState, StateGuard, Store};
use crate::steps::outcome::{BatchOutcome, Output, Rejection};
use crate::steps::regrouped::partition_of;
use crate::steps::rules::RulesError;
use crate::steps::slices::{BATCH_TIME, SliceSize, work_clock};
use crate::task_error::Halt;
use crate::types::ProcessorWaiting;
use emitted_output::store_emitted;
use output::{FailedWindows, OperatorOutput, source_location};
use result_output::ResultOutput;

/// The longest time until an idle task notices that its state file has failed in a query, or has garbage.
const FILE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a task waits for the first batches of the others. A task that cannot start must not stop them all.
const FIRST_BATCHES_WAIT_MAX: Duration = Duration::from_secs(20);
/// A migration is one transaction.
const MIGRATION_TIME_MAX: Duration = Duration::from_millis(limits::PROCESSOR_TRANSACTION_TIMEOUT_MS);
/// Most bytes that the steps after the operator make in one turn, unless they are of one row.
const RESULTS_BYTES_MAX: usize = 32 << 20;

/// The work of an operator task.
pub(crate) struct OperatorTask {
    store: Arc<Store>,
    operator_plan: Arc<OperatorPlan>,
    /// The version of the aggregator's module. For another one, the runner starts another task.
    digest: Option<ModuleDigest>,
    /// Until the first turn, if several tasks read the source itself: set when those of all nodes have checked it.
    first_batches: Option<Arc<OnceCell<()>>>,
    /// For the next commit.
    modules: Vec<UsedModule>,
    /// The batch whose first records are done.
    batch: Option<Batch>,
    /// If the last regrouped record was a time record: its time.
    quiet_at: Option<Timestamp>,
    /// Only if it reads the source itself. Otherwise the regroup task has it.
    wall_clock: Option<WallClock>,
    failed_windows: FailedWindows,
    /// The failed attempts for the next rows, the next timer, or the next waiting record.
    attempts: u32,
    /// Most rows of the next call of the operator. It halves when the steps after it make too much of them.
    rows_max: usize,
    /// Only a regroup task can hold stream time for a mixed source.
    mixing: MixingWatch,
    /// Most records of the next call, if the aggregates are SQL. Their work does not follow from their size.
    sql_size: SliceSize,
}

/// The result of one call of the operator.
enum FoldOutcome {
    /// So many outputs are in the windows, and their rows are stored.
    Outputs(usize),
    /// The first record fails.
    RecordFailed(Rejection),
    /// The value of a window cannot be computed now, or a timer or a waiting record fails.
    Retry(ProcessorWaiting),
}

impl Work for OperatorTask {
    async fn open(&mut self, task: &mut Task, processors: &Processors) -> Result<(), Halt> {
        task.session =
            CommitSession::open(processors, &task.plan.definition, TaskId::Operator(self.store.index)).await?;
        self.store.restore(processors, &self.operator_plan).await?;
        let reads_source = self.store.shared.layout.groups.is_none();
        self.wall_clock = (reads_source && self.operator_plan.has_wall_clock()).then(WallClock::new);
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
        let began = Instant::now();
        self.take_over(task, processors).await.map_err(|halt| match halt {
            // A retry would not be quicker.
            Halt::Restart(_) if began.elapsed() >= MIGRATION_TIME_MAX => Halt::failed(format!(
                "the migration of the state took longer than the {} s that its transaction may last: use the earlier version of the \
                 module, or reset the processor",
                MIGRATION_TIME_MAX.as_secs()
            )),
            halt => halt,
        })
    }

    async fn take_turn(&mut self, task: &mut Task, processors: &Processors) -> Result<Turn, Halt> {
        if let Some(first_batches) = self.first_batches.take() {
            return self.take_first_turn(task, processors, &first_batches).await;
        }
        if self.store.tidy(&processors.engine, Load::Busy).await? == Rest::Commit {
            task.note_change();
            return Ok(Turn::Commit);
        }
        self.follow_wall_clock(task, processors).await?;
        let mut state = self.state().await;
        if let Some(reason) = state.oversized_key.take() {
            return Err(Halt::failed(reason));
        }
        if processors.engine.image().nodes.has(Feature::LargeGroups) {
            state.operator.allow_entries();
        }
        let has_backlog = state.operator.has_backlog();
        self.store.delete_swept(processors, state).await;
        let turn = if has_backlog || task.sources[0].has_news() {
            self.process(task, processors, has_backlog).await?
        } else {
            if self.operator_plan.spec.idle_ms.is_some() {
                task.refresh_sources().await?;
            }
            self.store.tidy(&processors.engine, Load::Idle).await?;
            self.take_idle_turn(&task.sources[0], processors).await?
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
        Ok(match turn {
            Turn::Done if is_much => Turn::Commit,
            Turn::Nothing(None) if may_have_file => Turn::Nothing(Some(FILE_CHECK_INTERVAL)),
            turn => turn,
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
            failed_windows,
            attempts: 0,
            mixing: MixingWatch::default(),
            rows_max: usize::MAX,
            sql_size: SliceSize::FIRST,
        }
    }

    /// If another version of the module made the accumulators, converts all of them in one transaction.
    async fn take_over(&mut self, task: &mut Task, processors: &Processors) -> Result<(), Halt> {
        let (Some(module), Some(digest)) = (self.operator_plan.module(), self.digest) else { return Ok(()) };
        let is_first = self.modules.is_empty();
        let used = UsedModule { step: None, module: module.name.clone(), digest, from: task.sources[0].position.next };
        if !used.add_to(&mut self.modules) || is_first {
            return Ok(());
        }
        let moment = processors.engine.moment(None);
        let step_bytes = (processors.memory.limit_bytes / 16).min(limits::WINDOW_PLAN_BYTES_MAX as u64);
        let mut cursor = MigrationCursor::default();
        let step_bytes = usize::try_from(step_bytes).expect("it is small");
        loop {
            let step = self.run(processors, moment, move |state, calls| {
                (state.operator.migrate(calls, &mut cursor, step_bytes), cursor)
            });
            let migrated;
            (migrated, cursor) = step.await?;
            let is_complete = migrated.map_err(|error| match ProcessError::from(error) {
                ProcessError::Unavailable(error) => Halt::Backoff(error.to_string()),
                ProcessError::Record(error) => Halt::failed(format!(
                    "module {module} cannot migrate the state: {error}; use its earlier version, or reset the processor"
                )),
            })?;
            if is_complete {
                break;
            }
            self.store.write_migration_step(task, processors).await?;
            self.store.tidy(&processors.engine, Load::Busy).await?;
        }
        task.prepare_findings(processors);
        self.store.commit(task, processors, &self.modules).await?;
        task.plan.log(LogLevel::Info, &format!("task {} continues with {digest} of module {module}", self.store.index));
        Ok(())
    }

    /// Checks the groups of the first batch, and waits until the other tasks have done so. If one of them finds a group of this
    /// task, stream time must not have advanced yet: the stored records of that group would all be late.
    async fn take_first_turn(
        &mut self,
        task: &mut Task,
        processors: &Processors,
        first_batches: &OnceCell<()>,
    ) -> Result<Turn, Halt> {
        let mut turn = Ok(Turn::Done);
        // Then the wait for the permits includes the wait for a cold first batch. Its read reports an error.
        drop(task.sources[0].partition.try_load(task.sources[0].position.next));
        if task.sources[0].has_news()
            && let Some(_permits) = task.permits(processors).await
        {
            // The batch is read again later, so that waiting tasks use no memory.
            turn = self.next_batch(task, processors).await.map(|next| next.break_value().unwrap_or(Turn::Done));
        }
        // After the other errors, the runner stops all tasks.
        if matches!(turn, Ok(_) | Err(Halt::Backoff(_) | Halt::Restart(_))) {
            task.plan.control.unchecked.modify(|tasks| _ = tasks.remove(&self.store.index));
            let all_checked = first_batches.get_or_init(|| async {
                task.plan.control.first_batches_checked().await;
                // As after the timeout, the task continues without the others.
                _ = NotifyRunner { name: task.plan.definition.name.clone(), notice: Notice::FirstBatches }
                    .deliver(&processors.engine)
                    .await;
            });
            tokio::select! {
                biased;
                () = task.plan.stopped() => {}
                _ = timeout(FIRST_BATCHES_WAIT_MAX, all_checked) => {}
            }
        }
        turn
    }

    /// Writes final rows that wait, fires due timers, or else processes the next records.
    async fn process(&mut self, task: &mut Task, processors: &Processors, has_backlog: bool) -> Result<Turn, Halt> {
        let Some(_permits) = task.permits(processors).await else { return Ok(Turn::Done) };
        let shared = self.store.shared.clone();
        let _memory = shared.node.memory.reserve_turn(self.operator_plan.window_options.windows).await;
        if has_backlog {
            let moment = processors.engine.moment(None);
            let folded = self.fold(task, processors, moment, Arc::default(), 0..0).await?;
            task.sources[0].is_whole = true;
            return match folded {
                FoldOutcome::Outputs(_) => Ok(Turn::Done),
                FoldOutcome::Retry(waiting) => Ok(Turn::Retry(0, waiting)),
                FoldOutcome::RecordFailed(rejection) => Err(Halt::failed(rejection.reason)),
            };
        }
        let mut batch = match self.next_batch(task, processors).await? {
            Continue(batch) => batch,
            Break(turn) => return Ok(turn),
        };
        let (released, next_release) = batch.releases_around(task.sources[0].position.next);
        if let Some(mut released) = released {
            let now = processors.engine.now();
            if task.sources[0].page_times.are_possible() {
                released.shared = released.shared.map(|shared| shared.min(now));
            }
            self.follow_release(released, now).await;
        }
        let end = next_release.unwrap_or(batch.input.next);
        let first = batch.index_of(task.sources[0].position.next);
        let mut last = batch.index_of(end);
        if self.operator_plan.aggregator.has_expressions() {
            last = last.min(batch.index_of(batch.offset_of(first + self.sql_size.0 - 1).advance(1)));
        }
        let moment = Moment { time: processors.engine.now(), ..batch.input.batch.moment };
        let turn = match self.fold(task, processors, moment, batch.outputs.clone(), first..last).await? {
            FoldOutcome::Outputs(count) => {
                let next = batch.offset_of(first + count).min(end);
                task.settle(processors, &mut batch, next).await?;
                Turn::Done
            }
            FoldOutcome::RecordFailed(rejection) => {
                let failed = FailedPart { first: batch.offset_of(first), middle: None, rejection };
                task.isolate(processors, &mut batch, failed).await?
            }
            FoldOutcome::Retry(waiting) => Turn::Retry(0, waiting),
        };
        if task.sources[0].position.next < batch.input.next {
            self.batch = Some(batch);
        } else {
            self.follow_time_records(&batch).await;
        }
        Ok(turn)
    }

    async fn next_batch(&mut self, task: &mut Task, processors: &Processors) -> Result<ControlFlow<Turn, Batch>, Halt> {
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
            return Err(Halt::Regroup);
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

    /// Gives a range of the outputs to the operator, and stores what it returns. Only [`FoldOutcome::Outputs`] has an effect.
    async fn fold(
        &mut self,
        task: &mut Task,
        processors: &Processors,
        moment: Moment,
        outputs: Arc<Vec<Output>>,
        range: Range<usize>,
    ) -> Result<FoldOutcome, Halt> {
        let operator_plan = self.operator_plan.clone();
        let plan = task.plan.clone();
        let ahead_ms = task.sources[0].ahead_ms();
        let has_page_times = task.sources[0].page_times.are_possible();
        let aggregator = self.load(processors).await?;
        let inputs = outputs.clone();
        let first_input = range.start;
        let counted = aggregator.clone();
        let position = task.sources[0].position.next;
        let rows_max = self.rows_max.min(self.store.shared.node.memory.turn_windows_max());
        // Each event has a seed of its own. Groups and results have no position, so only their calls tell them apart.
        let (time, seed) = match operator_plan.properties.input {
            OperatorInput::Event => (processors.engine.now(), 0),
            _ => (moment.time, Seed(moment.seed).with(position.0).with(first_input as u64).0),
        };
        let moment = Moment { time, seed: plan.user.own_seed(seed) };
        let output = self.store.run(self.state().await, &aggregator, moment, move |state, calls| {
            let outputs = &outputs[range];
            let began = work_clock();
            state.operator.set_plan_rows_max(rows_max);
            let mut records = operator_plan.keyed(outputs, ahead_ms);
            operator_plan.limit_to_present(&mut records, calls.moment.time, has_page_times);
            let outcome = state.operator.process(calls, &records)?;
            let mut output = OperatorOutput::new(&plan, &operator_plan, calls, outputs, outcome);
            let results = output.needs_steps().then(|| operator_plan.results(&output.outcome, calls));
            let used = &outputs[..output.outcome.used];
            let last = (calls.topic.clone(), calls.partition, position);
            counted.count_faults(used, &last, &|output| source_location(output, calls), &mut output.unused);
            Ok((output, results, work_clock() - began))
        });
        let module = self.operator_plan.module().cloned();
        // The work of SQL can be interrupted, and a job that waits for a module can be dropped.
        let output = match self.operator_plan.properties.input {
            OperatorInput::Number => output.await,
            OperatorInput::Record | OperatorInput::Event | OperatorInput::Row => {
                task.plan.unless_too_slow(output).await?
            }
        };
        let (output, results, time) = match output.map_err(Halt::Backoff)? {
            Ok(output) => output,
            Err(ProcessError::Unavailable(error)) => return Err(Halt::Backoff(error.to_string())),
            Err(ProcessError::Record(error)) => {
                return Ok(FoldOutcome::RecordFailed(Rejection { module, ..Rejection::new(error) }));
            }
        };
        self.sql_size.aim_at(BATCH_TIME, output.outcome.used, time);
        if let Some(waiting) = self.retry_failure(task, &output.outcome).await? {
            return Ok(FoldOutcome::Retry(waiting));
        }
        let results = match results {
            Some(batch) => match self.run_after(task, processors, &batch).await? {
                Some(judged) => Some(ResultOutput { batch, judged, inputs: inputs.clone(), first_input }),
                None => return Ok(FoldOutcome::Outputs(0)),
            },
            None => None,
        };
        self.attempts = 0;
        self.rows_max = self.rows_max.saturating_mul(2);
        self.store.count_memory(&*self.state().await);
        task.sources[0].is_whole = false;
        let used = output.outcome.used;
        let change_log = self.store.log_partition();
        let emitting = output.handled.as_deref().unwrap_or(&inputs[first_input..]);
        store_emitted(task, processors, change_log, &output.outcome.emitted, emitting).await?;
        output.store(task, processors, change_log, &mut self.failed_windows, results).await?;
        Ok(FoldOutcome::Outputs(used))
    }

    /// Runs the steps that follow the operator. None if they make too much of so many rows. Then, and if a module cannot be called
    /// now, it reverts the last call of the operator.
    async fn run_after(
        &mut self,
        task: &Task,
        processors: &Processors,
        batch: &CallBatch,
    ) -> Result<Option<BatchOutcome>, Halt> {
        let after = &self.operator_plan.after;
        let attempts = task.plan.spec.on_error.attempts;
        let bytes_max = if self.rows_max > 1 { RESULTS_BYTES_MAX } else { usize::MAX };
        let judged = match after.versions(&processors.engine, &task.plan.user).await {
            Ok(versions) => {
                task.plan.unless_too_slow(after.run_all(&versions, batch.clone(), attempts, bytes_max)).await?
            }
            Err(reason) => Err(reason),
        };
        if !matches!(judged, Ok(Some(_))) {
            self.state().await.operator.undo();
            self.rows_max = (self.rows_max.min(batch.record_count()) / 2).max(1);
        }
        judged.map_err(Halt::Backoff)
    }

    /// Deletes regrouped records before the position, which is committed. About one segment of them stays, so that the newest
    /// windows can be explained.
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

    /// Runs a job on the windows, with the task's aggregator.
    async fn run<R: Send + 'static>(
        &self,
        processors: &Processors,
        moment: Moment,
        job: impl FnOnce(&mut OperatorState, Calls<'_>) -> R + Send + 'static,
    ) -> Result<R, Halt> {
        let aggregator = self.load(processors).await?;
        self.store.run(self.state().await, &aggregator, moment, job).await.map_err(Halt::Backoff)
    }

    async fn load(&self, processors: &Processors) -> Result<LoadedAggregator, Halt> {
        self.load_with_rules(processors).await.map_err(|error| Halt::Backoff(error.into_wait_reason()))
    }

    async fn load_with_rules(&self, processors: &Processors) -> Result<LoadedAggregator, RulesError> {
        let aggregator = self.operator_plan.load(&processors.engine, self.digest).await.map_err(RulesError::Busy)?;
        aggregator.with_current_rules(&processors.engine).await
    }
}
