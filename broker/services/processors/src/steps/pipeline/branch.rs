//! What the steps of one branch do to a batch: each stage is one pass over its records.
//!
//! Not here: which stages a document has (`build`), and on which thread and on how many records they run (`pipeline`).

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_engine::{Extension, Trial, judge_each};
use levada_extension::{
    CallBatch, CallSection, MalformedRecord, ModuleCallError, ModuleVersion, OutputRoom, Seed, Transform, Verdict,
    WithExceptions,
};
use levada_model::{Offset, PartitionIndex, Timestamp};
use levada_sql::{RowCall, RowOutcome, RowOutput, RowProgram};

use crate::steps::inputs::Handover;
use crate::steps::keys::{Changes, Keying};
use crate::steps::outcome::{BatchOutcome, InputRecord, Output, Rejection, StepError};
use crate::steps::rules::{ModuleRules, WithRules};
use crate::steps::scan::Scan;

/// The steps of a document, or of one side of its join.
pub(super) struct Branch {
    pub(super) stages: Vec<Stage>,
    pub(super) step_count: usize,
}

/// One pass over a batch.
pub(super) enum Stage {
    Scan(Scan),
    Module(ModuleStep),
    /// Steps of SQL.
    Rows(Box<RowProgram>),
    /// Steps of SQL that come before an operator.
    Keyed(Box<RowProgram>, Keying),
    /// A module's result becomes a column.
    Call(ModuleStep, Box<RowCall>),
    Changes(Changes),
    Handover(Handover),
}

/// A step that is a module.
pub(super) struct ModuleStep {
    pub(super) index: usize,
    /// The extension for a module without rules. With rules, each batch brings its own extension.
    pub(super) extension: Extension<dyn Transform>,
    pub(super) rules: Option<Box<ModuleRules<dyn Transform>>>,
    /// The [`Output::to`] for each name.
    pub(super) outputs: BTreeMap<String, u8>,
}

/// What a batch has for one step, besides the version of its module.
#[derive(Clone)]
pub(super) struct StepSetup {
    pub(super) trial: Option<Trial>,
    pub(super) with_rules: Option<Arc<WithRules<dyn Transform>>>,
    /// Tells this use of the module from all others.
    pub(super) seed: u64,
}

/// The version of one step's module, with its trial and its rules.
pub(super) type VersionOfStep<'a> = (&'a dyn ModuleVersion, &'a StepSetup);

impl Branch {
    pub(super) fn judge<'a>(
        &self,
        versions: impl Iterator<Item = VersionOfStep<'a>>,
        batch: CallBatch,
    ) -> Result<(BatchOutcome, Vec<Output>), StepError> {
        let (mut judged, mut outputs) = self.run_stages(versions, batch)?;
        if !judged.outputs.is_empty() {
            outputs.append(&mut judged.outputs);
            sort_by_offset(&mut outputs);
        }
        Ok((judged, outputs))
    }

    /// Returns the records of the last stage. The outcome has those that name an output, which skip the later stages.
    fn run_stages<'a>(
        &self,
        mut versions: impl Iterator<Item = VersionOfStep<'a>>,
        mut batch: CallBatch,
    ) -> Result<(BatchOutcome, Vec<Output>), StepError> {
        let mut judged = BatchOutcome::new(self.step_count);
        // None: the batch is unchanged.
        let mut outputs: Option<Vec<Output>> = None;
        for stage in &self.stages {
            if let Stage::Handover(handover) = stage {
                let mut rows = outputs.map_or_else(|| outputs_of(&batch), Ok)?;
                let partition = batch.sections.first().map_or(PartitionIndex(0), |section| section.partition);
                handover.apply(&mut rows, partition, &mut judged);
                outputs = Some(rows);
                continue;
            }
            if let Some(outputs) = outputs {
                let Some(next) = next_batch(&batch, outputs) else { return Ok((judged, Vec::new())) };
                batch = next;
            }
            outputs = match stage {
                Stage::Scan(scan) => scan.run(&batch, &mut judged)?,
                Stage::Module(step) => {
                    let verdicts = step.verdicts(versions.next().expect("it has one"), &batch)?;
                    step.apply(&batch, verdicts, &mut judged).map_err(|fault| step.error(fault))?
                }
                Stage::Rows(program) => Some(take_rows(program.run(&batch)?, None, &mut judged)?),
                Stage::Keyed(program, keying) => Some(take_rows(program.run(&batch)?, Some(*keying), &mut judged)?),
                Stage::Call(step, call) => {
                    Some(step.call(versions.next().expect("it has one"), call, &batch, &mut judged)?)
                }
                Stage::Changes(changes) => Some(changes.run(&batch, &mut judged)?),
                Stage::Handover(_) => unreachable!("it takes the outputs as they are"),
            };
        }
        let outputs = outputs.map_or_else(|| outputs_of(&batch), Ok)?;
        Ok((judged, outputs))
    }

    pub(super) fn modules(&self) -> impl Iterator<Item = &ModuleStep> {
        self.stages.iter().filter_map(|stage| match stage {
            Stage::Module(step) | Stage::Call(step, _) => Some(step),
            Stage::Scan(_) | Stage::Rows(_) | Stage::Keyed(..) | Stage::Changes(_) | Stage::Handover(_) => None,
        })
    }
}

impl ModuleStep {
    /// The module with the config that a batch uses.
    pub(super) fn configured<'a>(&'a self, setup: &'a StepSetup) -> &'a Extension<dyn Transform> {
        setup.with_rules.as_deref().map_or(&self.extension, |with_rules| &with_rules.extension)
    }

    /// Calls the module once, with the arguments of all rows.
    fn call(
        &self,
        version: VersionOfStep<'_>,
        call: &RowCall,
        batch: &CallBatch,
        judged: &mut BatchOutcome,
    ) -> Result<Vec<Output>, StepError> {
        let outcome = call.run(batch, |arguments| self.verdicts(version, arguments))?;
        let rejected: Vec<_> = outcome.rejected.iter().map(|rejected| rejected.offset).collect();
        let outputs = take_rows(outcome, None, judged)?;
        let module = self.extension.module();
        for offset in rejected {
            judged.rejected.entry(offset).and_modify(|rejection| rejection.module = Some(module.clone()));
        }
        Ok(outputs)
    }

    fn verdicts(&self, (version, setup): VersionOfStep<'_>, batch: &CallBatch) -> Result<Vec<Verdict>, StepError> {
        let transform = self.configured(setup).create_on_trial(version, setup.trial.as_ref());
        let transform = transform.map_err(|error| StepError::Busy(format!("{}: {error}", self.extension.module())))?;
        let mut batch = batch.clone();
        batch.moment.seed = Seed(batch.moment.seed).with(setup.seed).0;
        let WithExceptions { results: mut verdicts, exceptions } =
            judge_each(&*transform, &batch).map_err(|fault| self.error(fault))?;
        for exception in exceptions {
            verdicts[exception.index] = Verdict::Reject(exception.reason);
        }
        for verdict in &mut verdicts {
            if let Err(fault) = self.extension.emits().check(verdict) {
                *verdict = Verdict::Reject(fault.to_string());
            }
        }
        Ok(verdicts)
    }

    fn error(&self, fault: ModuleCallError) -> StepError {
        match fault {
            ModuleCallError::Busy(busy) => StepError::Busy(busy.reason),
            fault => StepError::Failed(Rejection { stopped_by: fault.stopped_by(), ..self.rejection(fault) }),
        }
    }

    /// Applies the verdicts for a batch, with the same contract as [`Scan::run`].
    fn apply(
        &self,
        batch: &CallBatch,
        verdicts: Vec<Verdict>,
        judged: &mut BatchOutcome,
    ) -> Result<Option<Vec<Output>>, ModuleCallError> {
        if verdicts.iter().all(|verdict| *verdict == Verdict::Pass) {
            judged.passed[self.index].extend(batch.records().flatten().map(|record| record.offset));
            return Ok(None);
        }
        let mut outputs =
            Vec::with_capacity(verdicts.iter().filter(|verdict| !matches!(verdict, Verdict::Drop)).count());
        let mut room = OutputRoom::default();
        for (index, (record, verdict)) in batch.records().zip(verdicts).enumerate() {
            let record = record?;
            if let Verdict::Reject(reason) = verdict {
                judged.rejected.entry(record.offset).or_insert(self.rejection(reason));
            } else if verdict != Verdict::Drop {
                let input = record.to_record()?;
                room.take(index, &input, &verdict)?;
                let Verdict::Emit(emitted) = verdict else {
                    outputs.push(Output::new(record.offset, record.timestamp, input));
                    continue;
                };
                for emitted in emitted {
                    let to = emitted.to.as_ref().map(|name| self.outputs[name]);
                    let (timestamp, new) = emitted.in_place_of(record.timestamp, &input);
                    let list = if to.is_some() { &mut judged.outputs } else { &mut outputs };
                    list.push(Output { to, ..Output::new(record.offset, timestamp, new) });
                }
            }
        }
        judged.passed[self.index].extend(outputs.iter().map(|output| output.offset));
        Ok(Some(outputs))
    }

    fn rejection(&self, reason: impl ToString) -> Rejection {
        Rejection { module: Some(self.extension.module().clone()), step: Some(self.index), ..Rejection::new(reason) }
    }
}

/// The outputs of SQL steps. Everything else goes to `judged`.
fn take_rows(outcome: RowOutcome, keying: Option<Keying>, judged: &mut BatchOutcome) -> Result<Vec<Output>, StepError> {
    // The task then continues with smaller batches.
    if outcome.is_too_large {
        let rejection = Rejection { is_too_large: true, ..Rejection::new("the new rows are too large together") };
        return Err(StepError::Failed(rejection));
    }
    if judged.inputs.is_empty() {
        let inputs = outcome.inputs.into_iter();
        judged.inputs = inputs.map(|(offset, stored_at, time)| InputRecord { offset, stored_at, time }).collect();
    } else {
        note_times(judged, outcome.inputs.into_iter().map(|(offset, _, time)| (offset, time)));
    }
    outcome.passed.into_iter().for_each(|(step, offsets)| judged.passed[step] = offsets);
    for rejected in outcome.rejected {
        let rejection =
            Rejection { step: rejected.step, is_too_large: rejected.is_too_large, ..Rejection::new(rejected.reason) };
        judged.rejected.entry(rejected.offset).or_insert(rejection);
    }
    judged.add_faults(outcome.faults);
    judged.group_rows = outcome.group_rows;
    let mut outputs = Vec::with_capacity(outcome.outputs.len());
    for RowOutput { offset, timestamp, record, group } in outcome.outputs {
        let mut output = Output::new(offset, timestamp, record);
        if keying.is_none_or(|keying| keying.apply(&mut output, group, judged)) {
            outputs.push(output);
        }
    }
    Ok(outputs)
}

/// The outputs of a step, as the batch for the next; none without outputs.
fn next_batch(batch: &CallBatch, outputs: Vec<Output>) -> Option<CallBatch> {
    if outputs.is_empty() {
        return None;
    }
    let section = batch.sections.first()?;
    let records = outputs.into_iter().map(|output| (output.offset, output.timestamp, output.record));
    let section = CallSection::at_offsets(section.topic.clone(), section.partition, &records.collect::<Vec<_>>());
    Some(CallBatch { moment: batch.moment, sections: vec![section] })
}

/// Gives the records that have no event time yet the one that a later pass has found.
pub(super) fn note_times(judged: &mut BatchOutcome, times: impl Iterator<Item = (Offset, Option<Timestamp>)>) {
    for (offset, time) in times {
        if let Ok(index) = judged.inputs.binary_search_by_key(&offset, |input| input.offset) {
            judged.inputs[index].time = judged.inputs[index].time.or(time);
        }
    }
}

/// The outputs of one input keep their order.
pub(super) fn sort_by_offset(outputs: &mut [Output]) {
    outputs.sort_by_key(|output| output.offset);
}

fn outputs_of(batch: &CallBatch) -> Result<Vec<Output>, MalformedRecord> {
    let mut outputs = Vec::with_capacity(batch.record_count());
    for record in batch.records() {
        let record = record?;
        outputs.push(Output::new(record.offset, record.timestamp, record.to_record()?));
    }
    Ok(outputs)
}
