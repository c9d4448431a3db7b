//! One document, run in memory: for bounded queries, push queries and dry runs. It has the steps, the merge and the
//! operator of a processor's tasks, and no transaction, no change log and no internal topic.
//!
//! The caller reads the records. It calls [`MemoryRun::advance`] again and again, which does one slice of work or asks
//! for the next records of an input. Not here: which records these are (`levada_queries`, `dry_runs`).

mod compiled;
mod flaws;
mod group_queues;
mod groups;
mod input_queues;
mod reports;
mod state;
mod steps;
mod tally;
mod types;

use std::collections::VecDeque;
use std::sync::Arc;

use levada_engine::{EngineHandle, ModuleUser, PartitionHandle};
use levada_extension::{Aggregator, CallBatch, ModuleWork, Moment};
use levada_metadata::ProcessorSpec;
use levada_model::{CollectTree, ModuleDigest, ModuleRef, Offset, Timestamp, TopicName};
use levada_streams::{PendingRows, supports_merge};
use levada_threads::{boxed, run_blocking};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use crate::error::ProcessorError;
use crate::operator::OperatorPlan;
use crate::operator::aggregator::LoadedAggregator;
use crate::operator::lost_versions::lost_versions;
use crate::operator::removal::{NEEDS_REMOVE, lacks_remove};
use crate::operator::reordering::OrderCheck;
use crate::operator::time_bounds::has_append_times;
use crate::steps::outcome::BatchOutcome;
use crate::steps::slices::{SliceSize, Slices};
use crate::tasks::mixed_sources::{has_mixed_source, may_reorder_groups};
pub use compiled::{CompiledDocument, SharedOperators};
use flaws::TracedResult;
pub use groups::KeptGroups;
use state::State;
pub(crate) use steps::Steps;
use tally::InputOffset;
pub(crate) use tally::{Cause, Failure, LateRecord, Subject, Tally};
pub use types::{InputRole, RunError, RunMode, RunStep, SinkRecord};

/// The moment of all calls of a dry run, so that the same one has the same result.
pub(crate) const DRY_RUN_MOMENT: Moment = Moment { time: Timestamp(0), seed: 0 };

/// A document that runs in memory.
pub struct MemoryRun {
    engine: EngineHandle,
    slices: Slices,
    user: ModuleUser,
    mode: RunMode,
    /// The time set by [`stop_clock`](Self::stop_clock).
    stopped_at: Option<Timestamp>,
    has_append_times: bool,
    /// The steps of each source topic.
    steps: Vec<(TopicName, Steps)>,
    inputs: Vec<Input>,
    operator: Option<OperatorPart>,
    tally: Arc<Mutex<Tally>>,
    /// The result that [`trace_flaws`](Self::trace_flaws) traces.
    traced: Option<Box<TracedResult>>,
    /// The number of records for the sink so far.
    given: u64,
}

/// The records of one partition, or of an earlier stage.
struct Input {
    /// The index of its topic's steps.
    steps: usize,
    role: InputRole,
    /// Records that have not passed the steps yet.
    batches: VecDeque<CallBatch>,
    /// Whether the caller has more in this round.
    has_more: bool,
}

/// What a document with state has besides its steps.
struct OperatorPart {
    aggregator: LoadedAggregator,
    module: Option<ModuleRef>,
    /// Shared with the job that works on it, which a busy host may drop.
    state: Arc<Mutex<State>>,
    after: Steps,
    /// The operator's last results, which have not passed `after` yet. Their offsets are indexes of `causes`.
    results: VecDeque<CallBatch>,
    result_batches: u64,
    causes: Vec<Cause>,
}

impl MemoryRun {
    /// A run without inputs. The run keeps the versions of modules that are active now.
    ///
    /// # Errors
    /// If the document is invalid, or a module cannot be used now.
    #[boxed]
    pub async fn new(
        engine: &EngineHandle,
        slices: &Slices,
        user: &ModuleUser,
        spec: &ProcessorSpec,
        compiled: &CompiledDocument,
        mode: RunMode,
    ) -> Result<Self, ProcessorError> {
        let is_dry_run = matches!(mode, RunMode::DryRun { .. });
        let mut steps = Vec::with_capacity(spec.sources.len());
        for (source, pipeline) in spec.sources.iter().zip(&compiled.pipelines) {
            steps.push((source.topic.clone(), Steps::new(engine, user, pipeline.clone(), is_dry_run).await?));
        }
        let tally = Arc::new(Mutex::new(Tally::new(is_dry_run)));
        let mut operator = None;
        if let Some(operator_plan) = compiled.operator_plan.clone() {
            let after = Steps::new(engine, user, operator_plan.after.clone(), is_dry_run).await?;
            let aggregator = load_aggregator(engine, &operator_plan, None, is_dry_run).await?;
            let merges = match aggregator.version() {
                Some(_) => aggregator.run(ModuleWork::Read, can_merge).await,
                None => aggregator.create().map(|instance| can_merge(&*instance)),
            };
            let module = operator_plan.module().cloned();
            if mode == RunMode::Push
                && let Some((module, version)) = module.as_ref().zip(aggregator.version())
                && lacks_remove(engine, user.who(), spec, version).await?
            {
                let at = "/aggregate/sql/module/module";
                return Err(ProcessorError::field(at, format!("{NEEDS_REMOVE} {module}")));
            }
            let mut state = State::new(operator_plan, aggregator.clone(), merges.map_err(ProcessorError::busy)?, mode);
            if has_mixed_source(&engine.image(), spec) {
                state.clock.note_mixed();
            }
            if state.operator_plan.depends_on_order() && may_reorder_groups(&engine.image(), spec) {
                state.order_check = Some(OrderCheck { began: engine.now() });
            }
            operator = Some(OperatorPart {
                aggregator,
                module,
                state: Arc::new(Mutex::new(state)),
                after,
                results: VecDeque::new(),
                result_batches: 0,
                causes: Vec::new(),
            });
        }
        Ok(Self {
            engine: engine.clone(),
            slices: slices.clone(),
            user: user.clone(),
            mode,
            stopped_at: None,
            has_append_times: has_append_times(engine, spec),
            steps,
            inputs: Vec::new(),
            operator,
            tally,
            traced: None,
            given: 0,
        })
    }

    /// The inputs that each partition of a source needs. The table of a stream-table join may have the stream's topic.
    pub fn roles(&self, topic: &TopicName) -> Vec<InputRole> {
        let state = self.state();
        let Some(join) = state.as_ref().and_then(|state| state.operator_plan.stream_table()) else {
            return vec![InputRole::All];
        };
        let sides = [(InputRole::Left, &join.left), (InputRole::Right, &join.right)];
        sides
            .into_iter()
            .filter(|(_, side)| side.topics().any(|read| read == topic.as_str()))
            .map(|(role, _)| role)
            .collect()
    }

    /// Adds an input between two rounds. Inputs are numbered from 0.
    ///
    /// # Panics
    /// If the topic is no source of the document.
    pub fn add_input(&mut self, topic: &TopicName, role: InputRole) {
        let steps = self.steps.iter().position(|(source, _)| source == topic).expect("the topic is a source");
        self.inputs.push(Input { steps, role, batches: VecDeque::new(), has_more: false });
        if let Some(mut state) = self.state() {
            state.queues.add_input(role == InputRole::Right);
        }
    }

    /// Lets a join of tables give each change in its first round too, in place of its current rows. It is for
    /// [`RunMode::Push`].
    pub fn give_history(&mut self) {
        if let Some(mut state) = self.state() {
            state.clock.end_history();
        }
    }

    /// Fixes `NOW()` for a run in [`RunMode::Push`] that is a stage of a bounded query.
    pub fn stop_clock(&mut self, now: Timestamp) {
        self.stopped_at = Some(now);
    }

    /// `has_more` says which inputs may have records in this round.
    pub fn begin_round(&mut self, has_more: &dyn Fn(usize) -> bool) {
        self.inputs.iter_mut().enumerate().for_each(|(index, input)| input.has_more = has_more(index));
        let present = match self.mode {
            RunMode::DryRun { present, .. } => present,
            RunMode::Bounded { .. } | RunMode::Push => self.engine.now(),
        };
        if let Some(mut state) = self.state() {
            state.begin_round(present, self.has_append_times);
        }
    }

    /// Frees memory by closing the oldest windows, if the query allows that. Returns whether it has closed any.
    pub fn close_oldest_windows(&self) -> bool {
        self.state().is_some_and(|mut state| state.close_oldest())
    }

    /// Gives an input its next records, which are of one partition. None ends it for this round.
    pub fn push(&mut self, input: usize, batch: Option<CallBatch>) {
        self.inputs[input].has_more = batch.is_some();
        if let Some(mut batch) = batch.filter(|batch| !batch.sections.is_empty()) {
            if self.mode != RunMode::Push || self.stopped_at.is_some() {
                batch.moment.time = self.moment().time;
            }
            self.inputs[input].batches.push_back(batch);
        }
    }

    /// Lets a stream-table join notice what its table has lost. Call it after each read of a partition from an offset
    /// on, before these records are pushed. A reader that is ahead of compaction has missed nothing.
    pub fn note_history(&self, partition: &PartitionHandle, from: Offset) {
        if from < partition.removal().end.max(partition.log_start().advance(1))
            && let Some(lost) = lost_versions(partition, self.engine.now())
            && let Some(mut state) = self.state()
        {
            state.lost_versions = Some(state.lost_versions.map_or(lost, |known| known.union(lost)));
        }
    }

    /// Ends all inputs of a dry run, when one of them is [needed](RunStep::Needs). The records that wait for the merge
    /// are lost.
    pub(crate) fn end_inputs(&mut self) {
        for input in &mut self.inputs {
            input.has_more = false;
            input.batches.clear();
        }
        if let Some(mut state) = self.state() {
            state.queues.clear();
        }
    }

    /// Does the next slice of work.
    #[boxed]
    pub async fn advance(&mut self) -> Result<RunStep, RunError> {
        if self.operator.as_ref().is_some_and(|operator| !operator.results.is_empty()) {
            return self.finish_results().await;
        }
        let has_work = self.state().is_some_and(|state| state.has_work());
        if !has_work && let Some(index) = self.empty_input() {
            let input = &self.inputs[index];
            return match input.batches.is_empty() {
                true => Ok(RunStep::Needs { input: index, records: self.read_records(input) }),
                false => self.run_steps(index).await,
            };
        }
        let moment = self.moment();
        let Some(operator) = &mut self.operator else { return Ok(self.end_round()) };
        if !has_work && !operator.state.lock().prepare(&|index| self.inputs[index].is_open(), moment.time) {
            return Ok(self.end_round());
        }
        let state = operator.state.clone();
        let tally = self.tally.clone();
        let rows_max = operator.after.slice_records();
        let job = move |aggregator: &dyn Aggregator| state.lock().work(aggregator, moment, rows_max, &mut tally.lock());
        let results = match operator.aggregator.version() {
            Some(_) => {
                if !matches!(self.mode, RunMode::DryRun { .. }) {
                    self.user.wait_for_quota().await;
                }
                operator.aggregator.run(ModuleWork::Process, job).await
            }
            None if operator.state.lock().has_brief_job() => {
                operator.aggregator.create().map(|instance| job(&*instance))
            }
            None => {
                let aggregator = operator.aggregator.clone();
                self.slices.run(move || Ok(job(&*aggregator.create()?))).await
            }
        };
        let (mut batch, causes) = results.map_err(ProcessorError::busy)??;
        if !batch.sections.is_empty() {
            // The offsets of each batch of results count from 0.
            operator.result_batches += 1;
            batch.moment.seed = batch.moment.seed.wrapping_add(operator.result_batches);
            operator.results.push_back(batch);
        }
        operator.causes = causes;
        Ok(RunStep::Gave(Vec::new()))
    }

    /// Frees the spare room of the lists. A node has up to 100,000 runs that wait for their next round.
    fn end_round(&mut self) -> RunStep {
        self.inputs.shrink_to_fit();
        self.inputs.iter_mut().for_each(|input| input.batches.shrink_to_fit());
        if let Some(operator) = &mut self.operator {
            operator.results.shrink_to_fit();
            operator.causes = Vec::new();
            operator.state.lock().queues.shrink_to_fit();
        }
        RunStep::Ended
    }

    /// Groups need all records anyway, and a read that ends inside a stored batch makes the next one read that batch
    /// again.
    fn read_records(&self, input: &Input) -> usize {
        match self.state().is_some_and(|state| state.groups.is_some()) {
            true => SliceSize::MAX.0,
            false => self.steps[input.steps].1.slice_records(),
        }
    }

    /// The input that must give outputs before the merge can continue.
    fn empty_input(&self) -> Option<usize> {
        let state = self.state();
        let open = self.inputs.iter().enumerate().filter(|(_, input)| input.is_open());
        let empty = open.filter(|(index, _)| state.as_ref().is_none_or(|state| state.queues.is_empty(*index)));
        empty.min_by_key(|(_, input)| input.role != InputRole::Right).map(|(index, _)| index)
    }

    async fn run_steps(&mut self, index: usize) -> Result<RunStep, RunError> {
        let Input { steps, role, batches, .. } = &mut self.inputs[index];
        let section = &batches[0].sections[0];
        let partition = (section.topic.clone(), section.partition);
        let role = *role;
        let traced = self.traced.as_ref().map(|_| (batches[0].clone(), self.tally.lock().counts.findings.total()));
        let mut judged = self.steps[*steps].1.run_next(&self.slices, batches).await?;
        self.tally.lock().note_partition(index, partition);
        self.tally.lock().add_input(index, &judged)?;
        if let Some((batch, total_before)) = traced {
            let counted = self.tally.lock().counts.findings.total() - total_before;
            if counted > 0 {
                // Few runs need this future, and all would have its size.
                Box::pin(self.note_flaws(&batch, judged.flawed_offsets().collect_tree(), counted)).await;
            }
        }
        let Some(operator) = &self.operator else {
            return Ok(self.give(judged, &|offset| Cause::of_record(InputOffset { input: index, offset })));
        };
        judged.outputs.retain(|output| role.takes(output, self.mode));
        operator.state.lock().queues.fill(index, judged);
        Ok(RunStep::Gave(Vec::new()))
    }

    async fn finish_results(&mut self) -> Result<RunStep, RunError> {
        let operator = self.operator.as_mut().expect("only an operator has results");
        let judged = operator.after.run_next(&self.slices, &mut operator.results).await?;
        self.tally.lock().add(&judged, &|index| operator.causes[index.0 as usize].position)?;
        let causes = std::mem::take(&mut operator.causes);
        let step = self.give(judged, &|index| causes[index.0 as usize].clone());
        self.operator.as_mut().expect("it has one").causes = causes;
        Ok(step)
    }

    fn give(&mut self, judged: BatchOutcome, cause_of: &dyn Fn(Offset) -> Cause) -> RunStep {
        if let Some(trace) = &mut self.tally.lock().trace {
            let causes = judged.outputs.iter().map(|output| {
                let cause = cause_of(output.offset);
                Cause { output: output.to.map(usize::from).or(cause.output), ..cause }
            });
            trace.causes = causes.collect();
        }
        let numbered = judged.outputs.into_iter().zip(self.given..);
        let records = numbered.map(|(output, number)| {
            (Offset(number), output.timestamp, output.stored.map_or(output.record, |stored| *stored))
        });
        let records: Vec<_> = records.collect();
        self.given += records.len() as u64;
        RunStep::Gave(records)
    }

    /// Locks the state of the operator, if there is one.
    fn state(&self) -> Option<MutexGuard<'_, State>> {
        Some(self.operator.as_ref()?.state.lock())
    }

    fn moment(&self) -> Moment {
        match self.mode {
            RunMode::Bounded { now, .. } => Moment { time: now, seed: 0 },
            RunMode::Push if let Some(time) = self.stopped_at => Moment { time, seed: 0 },
            RunMode::Push => self.engine.moment(None),
            RunMode::DryRun { .. } => DRY_RUN_MOMENT,
        }
    }
}

/// Stream time over a *mixed* source, whose writers have put sorted records out of order. Without these calls, a round
/// is taken to have all their rows.
impl MemoryRun {
    /// Notes that the run reads the results of an earlier stage: before its first round, and when that stage has ended
    /// a round.
    pub fn follow_stage(&self, earlier: &Self) {
        if let Some((mut state, earlier)) = self.state().zip(earlier.state()) {
            state.follow_stage(&earlier);
        }
    }

    /// Whether the next round could advance stream time, and must wait for the writers of the sources first.
    pub fn needs_writers(&self) -> bool {
        self.state().is_some_and(|state| state.clock.needs_writers(Instant::now()))
    }

    /// Notes how the wait for the writers before this round has ended; none if there was none, or a writer is behind.
    /// Stream time is held only while the state has fewer than `state_bytes_max` bytes.
    pub fn note_writers(&self, waited: Option<(Instant, PendingRows)>, state_bytes_max: usize) {
        if let Some(mut state) = self.state() {
            state.clock.note_writers(waited);
            state.held_bytes_max = state_bytes_max;
        }
    }
}

impl Input {
    fn is_open(&self) -> bool {
        self.has_more || !self.batches.is_empty()
    }
}

/// The aggregator of a document. In a dry run it has its own instances, so that its calls are not in the log and the
/// statistics of its module.
pub(crate) async fn load_aggregator(
    engine: &EngineHandle,
    operator_plan: &OperatorPlan,
    digest: Option<ModuleDigest>,
    is_dry_run: bool,
) -> Result<LoadedAggregator, ProcessorError> {
    let loaded = operator_plan.load(engine, digest).await.map_err(ProcessorError::busy)?;
    let engine = engine.clone();
    match is_dry_run {
        true => run_blocking(move || loaded.for_dry_run(&engine)).await.map_err(ProcessorError::busy),
        false => Ok(loaded),
    }
}

fn can_merge(aggregator: &dyn Aggregator) -> bool {
    supports_merge(aggregator, DRY_RUN_MOMENT) == Ok(true)
}
