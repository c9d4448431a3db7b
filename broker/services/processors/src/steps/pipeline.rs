//! The steps of a processor, run on a batch of records. If one of them is a module, they run in one job on a thread of
//! the host. Such a job processes as many of the first records as its time slice allows.
//!
//! The steps have no effects, so a batch that fails can be processed again in parts. Not here: what each step does
//! (`branch`), and what happens to records that fail (`batches`).

mod branch;
mod build;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use levada_engine::{Decoder, EngineHandle, ModuleUser, TimeSlice};
use levada_extension::{CallBatch, ModuleDigest, ModuleLoadError, ModuleVersion, ModuleWork, Seed};
use levada_model::{ModuleRef, Offset, run_while};
use levada_sql::AggregatePlan;
use levada_threads::{CpuWork, run_for, run_schema_work};
use parking_lot::Mutex;

use super::decoding::Decoding;
use super::input::Input;
use super::keys::Keying;
use super::outcome::{BatchOutcome, Rejection, StepError};
use super::rules::RulesError;
use super::slices::{BATCH_TIME, SliceSize, Slices, work_clock};
use branch::{Branch, ModuleStep, Stage, StepSetup, note_times, sort_by_offset};
pub(crate) use build::steps_at;

/// The time after which SQL steps give up on a batch of several records. The batch is then processed in parts.
const SQL_BATCH_TIME_MAX: Duration = Duration::from_secs(1);
/// A read has at most this many times the bytes that the steps have last processed in one time slice.
const READ_GROWTH: usize = 2;
/// Smaller reads save nothing.
const READ_BYTES_MIN: usize = 64 << 10;

/// The steps of a processor.
pub(crate) struct Pipeline {
    /// One branch for each input and each side of a join that reads the topic. The right side is first.
    branches: Vec<Branch>,
    /// The decoding, which only the records of a source need.
    decoding: Option<Decoding>,
    /// The records of a batch, if its steps are SQL without modules. Their work does not follow from their size.
    sql_size: Mutex<SliceSize>,
    /// The value of [`Pipeline::read_bytes_max`].
    read_bytes_max: AtomicUsize,
}

/// The versions of a pipeline's modules that were active at the same moment, by step, and for whom they run.
#[derive(Clone)]
pub(crate) struct ModuleVersions {
    steps: Vec<Arc<dyn ModuleVersion>>,
    setups: Vec<StepSetup>,
    user: ModuleUser,
    engine: EngineHandle,
    /// The schemas of one batch; see [`Pipeline::with_schemas`].
    decoder: Option<Box<Decoder>>,
}

/// The result of the steps for the first records of a batch.
pub(crate) struct StepResult {
    /// The number of these records.
    pub(crate) records: usize,
    pub(crate) judged: Result<BatchOutcome, StepError>,
}

/// The records of a read that have passed the steps.
pub(crate) struct SteppedInput {
    pub(crate) input: Input,
    pub(crate) judged: Result<BatchOutcome, StepError>,
    pub(crate) versions: Arc<ModuleVersions>,
}

impl Pipeline {
    fn of_branches(mut branches: Vec<Branch>) -> Self {
        // Each viewer of a push query keeps its pipelines.
        branches.shrink_to_fit();
        branches.iter_mut().for_each(|branch| branch.stages.shrink_to_fit());
        Self {
            branches,
            decoding: None,
            sql_size: Mutex::new(SliceSize::MAX),
            read_bytes_max: AtomicUsize::new(usize::MAX),
        }
    }

    /// Whether its outputs are its inputs.
    pub(crate) fn is_identity(&self) -> bool {
        self.decoding.is_none() && matches!(&self.branches[..], [only] if only.stages.is_empty())
    }

    /// The size of the next read. Slow steps use only the first records of a read, and the task must read the others
    /// again.
    pub(crate) fn read_bytes_max(&self) -> usize {
        self.read_bytes_max.load(Ordering::Relaxed)
    }

    /// Lets steps that are one pass of SQL give [group rows](BatchOutcome::group_rows) for these aggregates.
    pub(crate) fn give_group_rows(&mut self, aggregates: &AggregatePlan) {
        if let [Branch { stages, .. }] = &mut self.branches[..]
            && let [Stage::Keyed(program, Keying::Group(_))] = &mut stages[..]
        {
            program.give_group_rows(&aggregates.read_columns());
        }
    }

    /// The steps that are modules: index, module, and the digest of its version.
    pub(crate) fn digests<'a>(
        &'a self,
        versions: &'a ModuleVersions,
    ) -> impl Iterator<Item = (usize, &'a ModuleRef, ModuleDigest)> {
        let steps = self.modules().zip(&versions.steps);
        steps.map(|(step, version)| (step.index, step.extension.module(), version.describe().digest))
    }

    /// The modules of the steps, each with its version.
    pub(crate) fn loaded<'a>(
        &'a self,
        versions: &'a ModuleVersions,
    ) -> impl Iterator<Item = (&'a ModuleRef, &'a Arc<dyn ModuleVersion>)> {
        self.modules().map(|step| step.extension.module()).zip(&versions.steps)
    }

    /// The active versions of the modules, with their current rules. A caller reads its records first, so that they see
    /// all older rules.
    ///
    /// # Errors
    /// When a module cannot be used now.
    pub(crate) async fn versions(
        &self,
        engine: &EngineHandle,
        user: &ModuleUser,
    ) -> Result<Arc<ModuleVersions>, String> {
        self.load(engine, user).await.map(Arc::new).map_err(RulesError::into_wait_reason)
    }

    /// Checks that the modules accept their current rules.
    pub(crate) async fn check_rules(&self, engine: &EngineHandle, user: &ModuleUser) -> Result<(), RulesError> {
        self.load(engine, user).await.map(drop)
    }

    async fn load(&self, engine: &EngineHandle, user: &ModuleUser) -> Result<ModuleVersions, RulesError> {
        let mut steps = Vec::new();
        let mut setups = Vec::new();
        for step in self.modules() {
            let module = step.extension.module();
            let version = engine.load_module(module).await;
            let version = version.map_err(|error| RulesError::Busy(format!("module {module}: {error}")))?;
            let trial = user.trial(module, &*version).await;
            let trial = trial.map_err(|error| RulesError::Busy(format!("module {module}: {error}")))?;
            let with_rules = match &step.rules {
                Some(rules) => Some(Box::pin(rules.current(engine, user, &version, trial.as_ref())).await?),
                None => None,
            };
            setups.push(StepSetup { trial, with_rules, seed: user.own_seed(steps.len() as u64) });
            steps.push(version);
        }
        Ok(ModuleVersions { steps, setups, user: user.clone(), engine: engine.clone(), decoder: None })
    }

    /// Returns `versions` with the schemas that the records of a batch need.
    ///
    /// # Errors
    /// If this node may lack one of them, and cannot catch up.
    pub(crate) async fn with_schemas(
        &self,
        versions: &Arc<ModuleVersions>,
        batch: &CallBatch,
    ) -> Result<Arc<ModuleVersions>, String> {
        let Some(decoding) = &self.decoding else { return Ok(versions.clone()) };
        let decoder = decoding.decoder(&versions.engine, batch).await.map_err(|error| {
            format!("this node lacks a schema that the records name, and cannot ask for it: {error}")
        })?;
        let Some(decoder) = decoder else { return Ok(versions.clone()) };
        Ok(Arc::new(ModuleVersions { decoder: Some(Box::new(decoder)), ..ModuleVersions::clone(versions) }))
    }

    /// Runs the steps on the first records of a batch: on as many as fit a time slice if a step is SQL or a module,
    /// else on all.
    pub(crate) async fn run(self: &Arc<Self>, versions: &Arc<ModuleVersions>, batch: CallBatch) -> StepResult {
        let this = self.clone();
        let records = batch.record_count();
        let all = match self.with_schemas(versions, &batch).await {
            Ok(all) => all,
            Err(reason) => return StepResult { records, judged: Err(StepError::Busy(reason)) },
        };
        if versions.steps.is_empty() && self.has_sql() {
            return Slices::of_tasks(versions.user.who()).run(move || this.judge_front(&all, batch)).await;
        }
        if versions.steps.is_empty() {
            let bytes = batch.sections.iter().map(|section| section.records.len()).sum::<usize>();
            let judged = if all.decoder.is_some() {
                run_schema_work(versions.user.who(), bytes, move || this.judge(&all, batch)).await
            } else {
                run_for(versions.user.who(), CpuWork::Parse, bytes, move || this.judge(&all, batch)).await
            };
            return StepResult { records, judged };
        }
        let result =
            versions.user.run(&versions.steps, ModuleWork::Process, move || this.judge_slice(&all, batch)).await;
        result.unwrap_or_else(|busy| StepResult { records, judged: Err(StepError::Busy(busy.reason)) })
    }

    /// Takes the first records of the batches, and runs the steps. A batch that fails is processed again in parts, and
    /// a record that fails alone is rejected after so many attempts.
    ///
    /// # Errors
    /// Why a module cannot be called now.
    pub(crate) async fn run_next(
        self: &Arc<Self>,
        versions: &Arc<ModuleVersions>,
        batches: &mut VecDeque<CallBatch>,
        attempts_max: u32,
    ) -> Result<Option<BatchOutcome>, String> {
        let mut attempts = 0;
        while let Some(mut part) = batches.pop_front() {
            let StepResult { records, judged } = self.run(versions, part.clone()).await;
            if records < part.record_count()
                && let Ok((front, back)) = part.split_at(records)
            {
                batches.push_front(back);
                part = front;
            }
            let rejection = match judged {
                Ok(judged) => return Ok(Some(judged)),
                Err(StepError::Busy(reason)) => return Err(reason),
                Err(StepError::Failed(rejection)) => rejection,
            };
            if part.record_count() > 1
                && let Ok((front, back)) = part.split_at(part.record_count() / 2)
            {
                batches.push_front(back);
                batches.push_front(front);
                continue;
            }
            attempts += 1;
            if attempts >= attempts_max {
                let at = part.records().find_map(Result::ok).map_or(Offset(0), |record| record.offset);
                let mut judged = BatchOutcome::new(self.step_count());
                judged.rejected.insert(at, Rejection { attempts, ..rejection });
                return Ok(Some(judged));
            }
            batches.push_front(part);
        }
        Ok(None)
    }

    /// Runs the steps on all records of a batch, which may have no section. None if the outputs have more than
    /// `bytes_max` bytes.
    pub(crate) async fn run_all(
        self: &Arc<Self>,
        versions: &Arc<ModuleVersions>,
        batch: CallBatch,
        attempts_max: u32,
        bytes_max: usize,
    ) -> Result<Option<BatchOutcome>, String> {
        let mut batches = if batch.sections.is_empty() { VecDeque::new() } else { VecDeque::from([batch]) };
        let mut all = BatchOutcome::new(self.step_count());
        let mut bytes = 0;
        while let Some(next) = self.run_next(versions, &mut batches, attempts_max).await? {
            bytes += next.outputs.iter().map(|output| size_of_val(output) + output.record.size_bytes()).sum::<usize>();
            if bytes > bytes_max {
                return Ok(None);
            }
            all.extend(next);
        }
        Ok(Some(all))
    }

    /// Like [`run`](Self::run), for the input of a read. The read then ends after the records that were processed.
    pub(crate) async fn run_input(self: &Arc<Self>, versions: Arc<ModuleVersions>, mut input: Input) -> SteppedInput {
        if input.batch.sections.is_empty() {
            return SteppedInput { input, judged: Ok(BatchOutcome::default()), versions };
        }
        let StepResult { records, judged } = self.run(&versions.for_read(&input), input.batch.clone()).await;
        let is_whole = records >= input.batch.record_count();
        input.keep_first(records);
        let fitting_bytes = match is_whole {
            true => self.read_bytes_max(),
            false => input.batch.sections.iter().map(|section| section.records.len()).sum(),
        };
        self.read_bytes_max.store(fitting_bytes.saturating_mul(READ_GROWTH).max(READ_BYTES_MIN), Ordering::Relaxed);
        SteppedInput { input, judged, versions }
    }

    /// Runs steps of SQL on as many of the first records as fit the time of a batch.
    fn judge_front(&self, versions: &ModuleVersions, mut batch: CallBatch) -> StepResult {
        let records_max = self.sql_size.lock().0;
        if batch.record_count() > records_max
            && let Ok((front, _)) = batch.split_at(records_max)
        {
            batch = front;
        }
        let records = batch.record_count();
        let began = work_clock();
        let judged = self.judge(versions, batch);
        self.sql_size.lock().aim_at(BATCH_TIME, records, work_clock() - began);
        StepResult { records, judged }
    }

    fn judge_slice(&self, versions: &ModuleVersions, batch: CallBatch) -> StepResult {
        let cpu = || versions.steps.first().map_or(Duration::ZERO, |version| version.thread_cpu());
        let all = batch.record_count();
        let steps = self.modules().zip(&versions.setups);
        let first_records = steps.map(|(step, setup)| step.configured(setup).first_call_records()).min().unwrap_or(all);
        let mut slice = TimeSlice::new(&cpu, batch, first_records);
        let mut done = BatchOutcome::new(self.step_count());
        let mut records = 0;
        loop {
            let (part_records, judged) = match slice.next_call() {
                Ok(Some(part)) => (part.record_count(), self.judge(versions, part)),
                Ok(None) => return StepResult { records, judged: Ok(done) },
                Err(error) => (all - records, Err(error.into())),
            };
            match judged {
                Ok(part) => {
                    done.extend(part);
                    records += part_records;
                }
                // The records before the error are done. The next job begins with it.
                Err(_) if records > 0 => return StepResult { records, judged: Ok(done) },
                Err(error) => return StepResult { records: part_records, judged: Err(error) },
            }
        }
    }

    /// Runs the steps on a whole batch, on this thread. The versions are [with its schemas](Self::with_schemas).
    pub(crate) fn judge(&self, versions: &ModuleVersions, batch: CallBatch) -> Result<BatchOutcome, StepError> {
        match self.decoding.as_ref().zip(versions.decoder.as_deref()) {
            Some((decoding, decoder)) => decoding
                .judge(&versions.engine, decoder.clone(), &batch, &|decoded| self.judge_decoded(versions, decoded)),
            None => self.judge_decoded(versions, batch),
        }
    }

    fn judge_decoded(&self, versions: &ModuleVersions, batch: CallBatch) -> Result<BatchOutcome, StepError> {
        if batch.sections.is_empty() {
            return Ok(BatchOutcome::new(self.step_count()));
        }
        if batch.record_count() <= 1 || !self.has_sql() {
            return self.judge_branches(versions, batch);
        }
        let deadline = work_clock() + SQL_BATCH_TIME_MAX;
        let judged = run_while(move || work_clock() < deadline, || self.judge_branches(versions, batch));
        judged.unwrap_or_else(|| Err(StepError::Failed(Rejection::new("the records take too long together"))))
    }

    fn judge_branches(&self, versions: &ModuleVersions, batch: CallBatch) -> Result<BatchOutcome, StepError> {
        let (last, others) = self.branches.split_last().expect("a pipeline has a branch");
        let mut versions = versions.steps.iter().map(|version| &**version).zip(&versions.setups);
        let mut earlier = Vec::new();
        for branch in others {
            let own: Vec<_> = versions.by_ref().take(branch.modules().count()).collect();
            earlier.push(branch.judge(own.into_iter(), batch.clone())?);
        }
        let (mut judged, mut outputs) = last.judge(versions, batch)?;
        if !earlier.is_empty() {
            let mut all = Vec::new();
            for (of_branch, mut given) in earlier {
                note_times(&mut judged, of_branch.inputs.iter().map(|input| (input.offset, input.time)));
                judged.add_unused(of_branch);
                all.append(&mut given);
            }
            all.append(&mut outputs);
            sort_by_offset(&mut all);
            outputs = all;
        }
        for index in 1..outputs.len() {
            if outputs[index].offset == outputs[index - 1].offset {
                outputs[index].item_index = outputs[index - 1].item_index + 1;
            }
        }
        Ok(judged.finish(outputs))
    }

    fn has_sql(&self) -> bool {
        let mut stages = self.branches.iter().flat_map(|branch| &branch.stages);
        stages.any(|stage| matches!(stage, Stage::Rows(_) | Stage::Keyed(..) | Stage::Call(..)))
    }

    fn step_count(&self) -> usize {
        self.branches.last().map_or(0, |branch| branch.step_count)
    }

    fn modules(&self) -> impl Iterator<Item = &ModuleStep> {
        self.branches.iter().flat_map(Branch::modules)
    }
}

impl ModuleVersions {
    /// A module that cannot ask for the seeds of records gets a new seed for each read, and keeps it for all parts of
    /// the read.
    fn for_read(self: &Arc<Self>, input: &Input) -> Arc<Self> {
        let mut versions = self.clone();
        for (index, version) in self.steps.iter().enumerate() {
            if !version.needs_records_interface()
                && let Some(first) = input.records().next()
            {
                let setup = &mut Arc::make_mut(&mut versions).setups[index];
                setup.seed = Seed(setup.seed).with(first.offset.0).0;
            }
        }
        versions
    }

    /// Separate instances for one dry run, which shows the failures of a version also during its trial. Blocks.
    ///
    /// # Errors
    /// When one cannot be created.
    pub(crate) fn for_dry_run(&self, engine: &EngineHandle) -> Result<Arc<Self>, ModuleLoadError> {
        let versions = self.steps.iter().map(|version| engine.dry_run_version(&**version));
        Ok(Arc::new(Self {
            steps: versions.collect::<Result<_, _>>()?,
            setups: self.setups.iter().map(|setup| StepSetup { trial: None, ..setup.clone() }).collect(),
            ..self.clone()
        }))
    }
}
