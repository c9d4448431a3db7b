//! The outcome of a processor's steps for a batch. Everything names the offset of its input, so that a task can use the
//! first part of a batch and count exactly that.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use levada_engine::RecordLocation;
use levada_extension::MalformedRecord;
use levada_model::{ModuleRef, Offset, Record, Timestamp, WarningCode};
use levada_sql::{Fault, GroupRows};
use levada_streams::{LostVersions, ReleasedTime};
use serde::{Deserialize, Serialize};

use super::findings::WarningRule;

/// What a repartition task tells all operator tasks. The names are part of the format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum TaskNotice {
    /// The task has run and has caught up for so many further milliseconds.
    CaughtUp(u64),
    /// The sources accept writes since this time, and may have refused them before.
    Writable(Timestamp),
    /// The table of the join had lost versions before the task began.
    LostVersions(LostVersions),
}

/// The result for a batch. All lists are in the order of the offsets.
#[derive(Default)]
pub(crate) struct BatchOutcome {
    pub(crate) inputs: Vec<InputRecord>,
    pub(crate) outputs: Vec<Output>,
    /// The rows that replace the outputs after
    /// [`Pipeline::give_group_rows`](super::pipeline::Pipeline::give_group_rows).
    pub(crate) group_rows: GroupRows,
    /// Records that a step rejects. They have no outputs.
    pub(crate) rejected: BTreeMap<Offset, Rejection>,
    /// Records without a valid time, or without the key that the document names.
    pub(crate) skipped: Vec<Offset>,
    /// Why records are skipped, or probably misread.
    pub(super) flaws: BTreeMap<RecordFlawKind, RecordFlaw>,
    /// Why the SQL steps skip or probably misread records, with the expressions that failed.
    pub(super) faults: Vec<RecordFlaw>,
    /// A record for each expression that failed.
    pub(crate) failed_expressions: Vec<Offset>,
    /// The records that each step passed on.
    pub(crate) passed: Vec<Vec<Offset>>,
    /// When the repartition task had read everything, if the batch ends with one of its time records.
    pub(crate) quiet_at: Option<Timestamp>,
    /// The release records of the repartition task.
    pub(crate) releases: Vec<(Offset, ReleasedTime)>,
    /// What some of these records tell besides.
    pub(crate) notices: Vec<(Offset, TaskNotice)>,
}

/// What a built-in step cannot use. Each kind has one text for a document.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum RecordFlawKind {
    NoTime,
    OtherUnit,
    CompactDate,
    TimeRange,
    /// The filter at this step index drops the record because of the type of its field.
    Filter(usize),
    /// The filter at this step index passes the record although it lacks the field.
    Untested(usize),
    /// A field is not mapped. The indexes are those of the map and of its field.
    Unmapped(usize, usize),
    /// The record has no key for the rekey with this index, or for the group.
    NoKey {
        step: Option<usize>,
        is_tombstone: bool,
    },
    NoGroup,
    LeftNullGroup,
    /// A rekey with this index, or else the group, has found null.
    NullKey(Option<usize>),
}

/// The records of a batch with one kind of flaw.
pub(super) struct RecordFlaw {
    pub(crate) code: WarningCode,
    pub(crate) cause: String,
    pub(crate) rule: WarningRule,
    /// What is wrong with the first record.
    pub(crate) detail: String,
    pub(crate) offsets: Vec<Offset>,
}

/// A stored record that the steps have read.
#[derive(Clone, Copy)]
pub(crate) struct InputRecord {
    pub(crate) offset: Offset,
    /// The record's timestamp in the log.
    pub(crate) stored_at: Timestamp,
    /// The record's event time, if it has one.
    pub(crate) time: Option<Timestamp>,
}

/// An output of the steps.
#[derive(Clone)]
pub(crate) struct Output {
    /// The offset of its input.
    pub(crate) offset: Offset,
    /// The output's index among those of its input, like [`item_index`](levada_streams::KeyedRecord::item_index).
    pub(crate) item_index: u32,
    /// The output's event time.
    pub(crate) timestamp: Timestamp,
    /// The timestamp of its input in the log.
    pub(crate) stored_at: Timestamp,
    pub(crate) record: Record,
    /// `record` with the stored bytes of the parts that were decoded and are unchanged, if it has any and a task may
    /// write them. With the sink format `source`, its changed parts are encoded too.
    pub(crate) stored: Option<Box<Record>>,
    /// The topic's index in the [named outputs](levada_metadata::ProcessorSpec::named_outputs), or `None` for the sink.
    pub(crate) to: Option<u8>,
    /// The group key in UTF-8, if the processor has state.
    pub(crate) group: Bytes,
    pub(crate) role: RowRole,
    /// The part of its value that a built-in aggregate reads; empty if it has none.
    pub(crate) number: Range<usize>,
    /// The header with the origin, if the input is a repartitioned record.
    pub(crate) origin: Option<Bytes>,
}

/// What an output is to the operator; see [`Role`](levada_streams::Role). The numbers are part of the format of
/// repartitioned records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RowRole {
    Row = 0,
    Removed = 1,
    Replaced = 2,
    Left = 3,
    Right = 4,
    /// Only 0.4.0 has written it.
    Copy = 5,
    LeftWithoutKey = 6,
    RightWithoutKey = 7,
    /// The key of its record is the foreign key.
    Referrer = 8,
    /// Only an operator task gives an output this role, so no repartitioned record has it.
    Failed,
}

/// Returns where the input of an output is stored.
pub(crate) type Locate<'a> = &'a dyn Fn(&Output) -> RecordLocation;

/// Why a record, a batch or a window failed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rejection {
    /// The module that failed, if it was one.
    pub(crate) module: Option<ModuleRef>,
    /// The index of the step that failed, if it was one.
    pub(crate) step: Option<usize>,
    pub(crate) attempts: u32,
    pub(crate) reason: String,
    /// Whether a value of SQL was beyond its limit.
    pub(crate) is_too_large: bool,
    /// Whether a script has thrown, so that the record gets no further attempt.
    pub(crate) is_exception: bool,
    /// See [`ModuleCallError::stopped_by`](levada_extension::ModuleCallError::stopped_by).
    pub(crate) stopped_by: Option<String>,
}

/// Why a batch has no result.
pub(crate) enum StepError {
    /// No record is the cause. A retry may succeed.
    Busy(String),
    /// The work failed, perhaps because of one record.
    Failed(Rejection),
}

impl BatchOutcome {
    /// The records that count for a warning, in no order, and perhaps more than once.
    pub(crate) fn flawed_offsets(&self) -> impl Iterator<Item = Offset> {
        let of_flaws = self.flaws.values().chain(&self.faults).flat_map(|flaw| &flaw.offsets);
        of_flaws.chain(self.rejected.keys()).copied()
    }

    /// Creates the outcome of this number of steps for no records.
    pub(crate) fn new(steps: usize) -> Self {
        Self { passed: vec![Vec::new(); steps], ..Self::default() }
    }

    /// Adds the result for the following records.
    pub(crate) fn extend(&mut self, mut next: Self) {
        assert!(next.group_rows.list.is_empty(), "the batches of a bounded GROUP BY are not joined");
        self.inputs.append(&mut next.inputs);
        match self.outputs.is_empty() {
            true => std::mem::swap(&mut self.outputs, &mut next.outputs),
            false => self.outputs.append(&mut next.outputs),
        }
        self.passed.iter_mut().zip(&mut next.passed).for_each(|(passed, next)| passed.append(next));
        self.add_unused(next);
    }

    /// Adds the records that another pass has rejected, skipped or found a flaw in.
    pub(super) fn add_unused(&mut self, next: Self) {
        self.faults.extend(next.faults);
        self.failed_expressions.extend(next.failed_expressions);
        self.rejected.extend(next.rejected);
        self.skipped.extend(next.skipped);
        for (kind, mut flaw) in next.flaws {
            let offsets = std::mem::take(&mut flaw.offsets);
            self.flaws.entry(kind).or_insert(flaw).offsets.extend(offsets);
        }
    }

    /// Adds what SQL could not use.
    pub(crate) fn add_faults(&mut self, faults: Vec<Fault>) {
        for Fault { code, cause, detail, offsets, .. } in faults {
            if code == WarningCode::NullValue {
                self.failed_expressions.extend(&offsets);
            } else if matches!(code, WarningCode::Skipped | WarningCode::TombstonesSkipped) {
                self.skipped.extend(&offsets);
            }
            self.faults.push(RecordFlaw { offsets, ..RecordFlaw::new(code, cause, detail) });
        }
    }

    /// Notes a flaw of a record. Only the first record of a kind is described.
    pub(super) fn note(&mut self, kind: RecordFlawKind, offset: Offset, describe: impl FnOnce() -> RecordFlaw) {
        self.flaws.entry(kind).or_insert_with(describe).offsets.push(offset);
    }

    /// Marks a record as skipped, and notes its flaw.
    pub(super) fn skip(&mut self, kind: RecordFlawKind, offset: Offset, describe: impl FnOnce() -> RecordFlaw) {
        self.skipped.push(offset);
        self.note(kind, offset, describe);
    }

    /// Completes it with the outputs of the last step.
    pub(crate) fn finish(mut self, mut outputs: Vec<Output>) -> Self {
        // If a later step rejects one of a record's outputs, the record is rejected, with all of them.
        outputs.retain(|output| !self.rejected.contains_key(&output.offset));
        let mut inputs = self.inputs.iter().peekable();
        for output in &mut outputs {
            while inputs.next_if(|input| input.offset < output.offset).is_some() {}
            output.stored_at = inputs.peek().map_or(output.timestamp, |input| input.stored_at);
        }
        self.skipped.sort_unstable();
        self.failed_expressions.sort_unstable();
        self.flaws.values_mut().for_each(|flaw| flaw.offsets.sort_unstable());
        Self { outputs, ..self }
    }
}

impl RecordFlaw {
    pub(crate) fn new(code: WarningCode, cause: impl Into<String>, detail: impl Into<String>) -> Self {
        Self { code, cause: cause.into(), rule: WarningRule::Recent, detail: detail.into(), offsets: Vec::new() }
    }

    /// Creates the flaw of a skipped record.
    pub(crate) fn skipped(cause: impl Into<String>, detail: impl Into<String>) -> Self {
        Self::new(WarningCode::Skipped, cause, detail)
    }
}

impl Output {
    pub(crate) fn new(offset: Offset, timestamp: Timestamp, record: Record) -> Self {
        Self {
            offset,
            item_index: 0,
            timestamp,
            stored_at: timestamp,
            record,
            stored: None,
            to: None,
            group: Bytes::new(),
            role: RowRole::Row,
            number: 0..0,
            origin: None,
        }
    }

    /// The output's record, as a task writes it to the topic of a user.
    pub(crate) fn as_stored(&self) -> &Record {
        self.stored.as_deref().unwrap_or(&self.record)
    }
}

impl Rejection {
    /// Creates a rejection after one attempt, with no step or module as the cause.
    pub(crate) fn new(reason: impl ToString) -> Self {
        Self { attempts: 1, reason: reason.to_string(), ..Self::default() }
    }
}

impl From<MalformedRecord> for StepError {
    fn from(error: MalformedRecord) -> Self {
        Self::Failed(Rejection::new(error))
    }
}
