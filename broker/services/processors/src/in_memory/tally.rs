//! What a run in memory could not use. A query counts it by cause, and a dry run also lists each record.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use levada_engine::RecordLocation;
use levada_extension::{GroupWindow, ModuleCallError, ModuleResultError};
use levada_model::{Offset, PartitionIndex, Timestamp, TopicName, WarningCode, limits};
use levada_streams::{RecordPlace, WaitingRecord};

use super::RunError;
use crate::steps::counts::Counts;
use crate::steps::findings::WarningRule;
use crate::steps::outcome::{BatchOutcome, Rejection};

const ALL: Range<Offset> = Offset(0)..Offset(u64::MAX);

/// The counts of a run.
pub(crate) struct Tally {
    pub(crate) counts: Counts,
    /// The trace, which only a dry run has.
    pub(crate) trace: Option<Box<Trace>>,
    /// The records that count for a warning. Only for kept groups whose rows leave, which take these places out.
    pub(super) flawed: Option<Vec<InputOffset>>,
    /// The topic and partition of the last records of each input that has had records.
    partitions: Vec<Option<(TopicName, PartitionIndex)>>,
}

/// What only a dry run reports.
#[derive(Default)]
pub(crate) struct Trace {
    /// The causes of the records that the run produced last.
    pub(crate) causes: Vec<Cause>,
    pub(crate) failures: Vec<Failure>,
    pub(crate) late: Vec<LateRecord>,
    /// The first outputs that a stateful module has named, and that its definition lacks.
    pub(crate) missing_outputs: BTreeSet<String>,
    pub(crate) records_in: u64,
    /// The memory of all outputs of the steps.
    pub(crate) output_bytes: usize,
}

/// A record of an input.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct InputOffset {
    pub(crate) input: usize,
    pub(crate) offset: Offset,
}

/// A record or a timer that has failed. A timer has the position of the last record.
pub(crate) struct Failure {
    pub(crate) position: InputOffset,
    /// The key, or `None` for a failure in the steps.
    pub(crate) key: Option<String>,
    pub(crate) timer: Option<Timestamp>,
    pub(crate) reason: String,
    pub(crate) stopped_by: Option<String>,
}

/// A record that came too late for a window.
pub(crate) struct LateRecord {
    pub(crate) position: InputOffset,
    pub(crate) key: String,
    /// The record's event time.
    pub(crate) time: Timestamp,
}

/// The record that has caused a result.
#[derive(Clone)]
pub(crate) struct Cause {
    pub(crate) position: InputOffset,
    pub(crate) subject: Subject,
    /// The index of a stateful module's output; none for the sink.
    pub(crate) output: Option<usize>,
}

/// What a result of a dry run is about. A query does not need to know.
#[derive(Clone)]
pub(crate) enum Subject {
    Record,
    /// The timer of this key.
    Timer(Arc<str>),
    /// The group and the window of an aggregate's row.
    Window(Arc<str>, Option<GroupWindow>),
}

impl Cause {
    pub(super) fn of_record(position: InputOffset) -> Self {
        Self { position, subject: Subject::Record, output: None }
    }
}

impl Tally {
    pub(super) fn new(is_dry_run: bool) -> Self {
        Self { counts: Counts::default(), trace: is_dry_run.then(Box::default), flawed: None, partitions: Vec::new() }
    }

    pub(super) fn note_partition(&mut self, input: usize, partition: (TopicName, PartitionIndex)) {
        self.partitions.resize(self.partitions.len().max(input + 1), None);
        self.partitions[input] = Some(partition);
    }

    /// Where a record is stored. The one row of an aggregate without records has no record.
    pub(super) fn locate(&self, InputOffset { input, offset }: InputOffset) -> RecordLocation {
        let partition = self.partitions.get(input).cloned().flatten();
        let (topic, index) = partition.unwrap_or((TopicName::new("none").expect("it is a name"), PartitionIndex(0)));
        (topic, index, offset)
    }

    /// The place of a record that an input has had.
    pub(super) fn place_of(&self, record: &WaitingRecord) -> InputOffset {
        let RecordPlace { topic, partition, offset } = record.place();
        let mut inputs = self.partitions.iter().map(Option::as_ref);
        let input =
            inputs.position(|input| input.is_some_and(|(name, index)| name.as_str() == topic && *index == partition));
        InputOffset { input: input.expect("each input of a dry run is one partition"), offset }
    }

    /// Counts the outcome of the steps for records of an input.
    pub(super) fn add_input(&mut self, input: usize, judged: &BatchOutcome) -> Result<(), RunError> {
        if let Some(trace) = &mut self.trace {
            // A record that makes a module trap is only among the rejected ones.
            trace.records_in += judged.inputs.len().max(judged.rejected.len()) as u64;
            trace.output_bytes +=
                judged.outputs.iter().map(|output| size_of_val(output) + output.record.size_bytes()).sum::<usize>();
        }
        self.add(judged, &|offset| InputOffset { input, offset })
    }

    pub(super) fn add(
        &mut self,
        judged: &BatchOutcome,
        place_of: &dyn Fn(Offset) -> InputOffset,
    ) -> Result<(), RunError> {
        let mut counts = std::mem::take(&mut self.counts);
        counts.add_located(judged, &ALL, &|offset| self.locate(place_of(offset)));
        self.counts = counts;
        if let Some(flawed) = &mut self.flawed {
            flawed.extend(judged.flawed_offsets().map(place_of));
        }
        judged.rejected.iter().try_for_each(|(offset, rejection)| self.reject(place_of(*offset), None, None, rejection))
    }

    /// Notes the name of the output, if a stateful module has failed because its definition lacks that output.
    pub(super) fn note_missing_output(&mut self, error: &ModuleCallError) {
        let error = match error {
            ModuleCallError::InvalidResult(ModuleResultError::OfKey { error, .. }) => error.as_ref(),
            ModuleCallError::InvalidResult(error) => error,
            _ => return,
        };
        if let ModuleResultError::UnknownOutput { name, .. } = error
            && let Some(trace) = &mut self.trace
            && trace.missing_outputs.len() < limits::STATEFUL_OUTPUTS_MAX
        {
            trace.missing_outputs.insert(name.clone());
        }
    }

    /// Notes a record, a window or a timer that has failed. A query skips it, whatever the document's `on_error` is.
    ///
    /// # Errors
    /// If a query is beyond a limit.
    pub(super) fn reject(
        &mut self,
        position: InputOffset,
        key: Option<&str>,
        timer: Option<Timestamp>,
        rejection: &Rejection,
    ) -> Result<(), RunError> {
        if let Some(trace) = &mut self.trace {
            trace.failures.push(Failure {
                position,
                key: key.map(str::to_owned),
                timer,
                reason: rejection.reason.clone(),
                stopped_by: rejection.stopped_by.clone(),
            });
            return Ok(());
        }
        let location = self.locate(position);
        if rejection.is_too_large {
            let (topic, partition, offset) = location;
            return Err(RunError::TooLarge(format!(
                "{} (offset {offset} of {topic} partition {partition})",
                rejection.reason
            )));
        }
        let (code, cause) = match &rejection.module {
            Some(module) => (WarningCode::ModuleFailed, format!("skipped, because module {module} failed")),
            None => (WarningCode::Skipped, "skipped, because of an error".to_owned()),
        };
        self.counts.errors += 1;
        self.counts.findings.count(code, &cause, WarningRule::Recent, 1, || (location, rejection.reason.clone()));
        Ok(())
    }
}
