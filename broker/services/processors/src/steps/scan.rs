//! The built-in steps. All that read the same value share one scan of its JSON: the timestamp, filters, new keys, the
//! group key and the aggregate's number. A record is copied out of its batch only if it passes.

mod flaws;

use std::borrow::Cow;
use std::ops::Range;

use bytes::Bytes;
use levada_extension::{
    CallBatch, CallRecord, JsonFilter, JsonMap, JsonPointer, JsonPointerError, JsonPointers, MalformedRecord,
};
use levada_metadata::{KeyPointers, OperatorSpec, ProcessorSpec, ProcessorStep};
use levada_model::{Counting, JsonTest, NULL_KEY, TimeReading, TimeUnit, Timestamp, TopicName, json, limits};
use levada_streams::group_key;

use super::keys::is_null;
use super::outcome::{BatchOutcome, InputRecord, Output, Rejection, StepError};
use super::repartitioned;
use crate::kinds::properties::{OperatorInput, OperatorProperties, ResultMeaning, TimeUse};
use crate::kinds::properties_of;
pub(crate) use flaws::describe_field;

/// Consecutive built-in steps, up to one that changes the value. They name pointers by their indexes in `pointers`.
#[derive(Default)]
pub(super) struct Scan {
    pointers: JsonPointers,
    /// Whether the scan gets the stored records.
    is_first: bool,
    time: Option<usize>,
    time_unit: Option<TimeUnit>,
    /// Whether a tombstone keeps its own timestamp, although the time of other records is in their value.
    keeps_tombstones: bool,
    /// Whether a value that is not JSON fails if it should have the time or the group key. Otherwise it is skipped.
    needs_json: bool,
    /// See [`ProcessorSpec::keeps_null_keys`].
    pub(super) keeps_null_keys: bool,
    /// The steps, with their indexes in the definition.
    steps: Vec<(usize, Step)>,
    end: End,
    /// What the aggregate at the end of the scan does with the time.
    time_use: TimeUse,
    /// Whether the operator at the end of the scan takes NULL as a group.
    has_null_group: bool,
    number: Option<usize>,
}

enum Step {
    Filter(JsonFilter, usize),
    Rekey(KeyFields),
}

/// The fields that make a key.
struct KeyFields {
    pointers: Vec<JsonPointer>,
    is_of_key: bool,
    /// The indexes of the fields among the pointers of the scan, if the fields are in the value.
    indexes: Vec<usize>,
}

/// The key that some fields make.
struct FoundKey<'a> {
    text: Cow<'a, str>,
    /// How many of the fields are null or missing.
    nulls: usize,
}

/// The key of a record after the steps so far.
enum NewKey<'a> {
    Unchanged,
    Null,
    Text(Cow<'a, str>),
}

/// What happens to the records that pass the steps.
#[derive(Default)]
enum End {
    #[default]
    Pass,
    /// A step with this index changes their value.
    Map(usize, JsonMap),
    /// The records get a group key, from these pointers or from their own key.
    Group(Option<KeyFields>),
    /// The records come from the internal topic, with their group key.
    Repartitioned,
}

impl Scan {
    /// The scan of stored records, with their own timestamps.
    pub(crate) fn first() -> Self {
        Self { is_first: true, ..Self::default() }
    }

    /// The scan of a source's records, with the times that the document names for it.
    pub(super) fn of_source(spec: &ProcessorSpec, topic: &TopicName) -> Result<Self, JsonPointerError> {
        // In a window, the timestamp of a tombstone would be a time of another clock.
        let keeps_tombstones = spec.operator.is_none()
            && spec.steps.iter().any(|step| matches!(step, ProcessorStep::Rekey(key) if key.is_of_key()));
        let needs_json = properties_of(spec).is_some_and(|properties| properties.input == OperatorInput::Event);
        let mut scan = Self { keeps_tombstones, needs_json, ..Self::first() };
        if let Some((pointer, unit)) = spec.time_of(topic) {
            (scan.time, scan.time_unit) = (Some(scan.add(pointer)?), unit);
        }
        Ok(scan)
    }

    pub(super) fn add_filter(
        &mut self,
        step: usize,
        pointer: &str,
        tests: &[JsonTest],
    ) -> Result<(), JsonPointerError> {
        let filter = Step::Filter(JsonFilter::new(pointer.parse()?, tests.to_vec()), self.add(pointer)?);
        self.steps.push((step, filter));
        Ok(())
    }

    pub(super) fn add_rekey(&mut self, step: usize, key: &KeyPointers) -> Result<(), JsonPointerError> {
        let key = self.add_key(key)?;
        self.steps.push((step, Step::Rekey(key)));
        Ok(())
    }

    pub(super) fn end_with_map(self, step: usize, map: JsonMap) -> Self {
        Self { end: End::Map(step, map), ..self }
    }

    /// Ends it with the group key at these pointers, or else the record's key, and with what the aggregate needs.
    pub(super) fn end_with_group(
        mut self,
        spec: &OperatorSpec,
        properties: &OperatorProperties,
        group_by: Option<&KeyPointers>,
    ) -> Result<Self, JsonPointerError> {
        self.number = spec.kind.pointer().map(|pointer| self.add(pointer)).transpose()?;
        self.time_use = properties.time_use;
        self.needs_json = properties.input == OperatorInput::Event;
        self.has_null_group = self.keeps_null_keys && properties.results == ResultMeaning::Aggregates;
        self.end = End::Group(group_by.map(|key| self.add_key(key)).transpose()?);
        Ok(self)
    }

    /// The scan of repartitioned records, which have their group key.
    pub(super) fn of_repartitioned(
        spec: &OperatorSpec,
        properties: &OperatorProperties,
    ) -> Result<Self, JsonPointerError> {
        Ok(Self { end: End::Repartitioned, ..Self::first().end_with_group(spec, properties, None)? })
    }

    /// Whether the scan gets the stored records.
    pub(crate) fn is_first(&self) -> bool {
        self.is_first
    }

    /// Whether the scan passes all records unchanged.
    pub(crate) fn is_empty(&self) -> bool {
        self.time.is_none() && self.steps.is_empty() && matches!(self.end, End::Pass)
    }

    /// The outputs for a batch; none if they are the batch itself. Everything else goes to `judged`.
    pub(crate) fn run(&self, batch: &CallBatch, judged: &mut BatchOutcome) -> Result<Option<Vec<Output>>, StepError> {
        let is_empty = self.is_empty();
        let mut outputs = Vec::with_capacity(if is_empty { 0 } else { batch.record_count() });
        let mut found = Vec::new();
        let mut bytes = 0;
        judged.inputs.reserve(if self.is_first { batch.record_count() } else { 0 });
        for record in batch.records() {
            let record = record?;
            if let End::Repartitioned = self.end {
                judged.quiet_at = None;
                if record.key.is_none() {
                    judged.notices.extend(repartitioned::notice_of(&record).map(|notice| (record.offset, notice)));
                    match repartitioned::released_time(&record) {
                        Some(released) => judged.releases.push((record.offset, released)),
                        None => judged.quiet_at = Some(record.timestamp),
                    }
                    continue;
                }
            }
            self.pointers.find(record.value.unwrap_or_default(), &mut found);
            let time = self.time_of(&record, &found, judged);
            if self.is_first {
                judged.inputs.push(InputRecord { offset: record.offset, stored_at: record.timestamp, time });
            }
            if is_empty {
                continue;
            }
            let Some(time) = time else { continue };
            let Some(output) = self.run_steps(&record, time, &found, judged)? else { continue };
            // A map can multiply the bytes. Then the task continues with smaller batches.
            if matches!(self.end, End::Map(..)) && bytes > limits::MODULE_OUTPUT_BYTES_MAX {
                return Err(StepError::Failed(Rejection::new("the new values are too large together")));
            }
            bytes += output.record.value.as_ref().map_or(0, Bytes::len);
            outputs.push(output);
        }
        Ok((!is_empty).then_some(outputs))
    }

    /// The event time of a record. Without one, the record is skipped.
    fn time_of(&self, record: &CallRecord<'_>, found: &[Option<&str>], judged: &mut BatchOutcome) -> Option<Timestamp> {
        let Some(at) = self.time else { return Some(record.timestamp) };
        if record.value.is_none() && self.keeps_tombstones {
            return Some(record.timestamp);
        }
        match found[at]
            .and_then(json::text)
            .map(|text| TimeReading::of(&text, self.time_unit.map_or(Counting::Assumed, Counting::Stated)))
        {
            Some(Ok(reading)) => {
                let mut is_usable = true;
                let time = reading.or_warn(|doubt| is_usable = self.judge_unit(record, at, doubt, judged)).ms;
                return is_usable.then_some(time);
            }
            _ if self.reject_non_json(record, "timestamp", judged) => (),
            other => self.skip_time(record, at, other.and_then(Result::err), judged),
        }
        None
    }

    fn run_steps(
        &self,
        record: &CallRecord<'_>,
        time: Timestamp,
        found: &[Option<&str>],
        judged: &mut BatchOutcome,
    ) -> Result<Option<Output>, MalformedRecord> {
        let mut key = NewKey::Unchanged;
        for (index, step) in &self.steps {
            match step {
                Step::Filter(filter, at) if filter.keeps_found(found[*at]) => {
                    if found[*at].is_none() && filter.compares_values() {
                        self.note_untested(record, *index, *at, judged);
                    }
                }
                Step::Filter(filter, at) => {
                    if !filter.can_compare(found[*at]) {
                        self.note_filtered(record, *index, *at, judged);
                    }
                    return Ok(None);
                }
                Step::Rekey(fields) => {
                    let old_key = key.bytes(record);
                    let found_key = fields.find(old_key, found);
                    if found_key.nulls > 0 && !fields.allows_null(self.keeps_null_keys, record, old_key) {
                        fields.skip(Some(*index), record, old_key, judged);
                        return Ok(None);
                    }
                    let has_no_key = found_key.nulls > 0 && found_key.nulls == fields.pointers.len();
                    if found_key.nulls > 0 {
                        fields.note_null(Some(*index), record, old_key, judged);
                    }
                    key = if has_no_key { NewKey::Null } else { NewKey::Text(found_key.text) };
                }
            }
            judged.passed[*index].push(record.offset);
        }
        let mut output = Output::new(record.offset, time, record.to_record()?);
        match key {
            NewKey::Unchanged => (),
            NewKey::Null => output.record.key = None,
            NewKey::Text(key) => output.record.key = Some(shared(key, &output)),
        }
        if let (Some(number), Some(value)) = (self.number.and_then(|at| found[at]), record.value) {
            output.number = range_in(value, number);
        }
        Ok(self.finish(record, output, found, judged))
    }

    fn finish(
        &self,
        record: &CallRecord<'_>,
        mut output: Output,
        found: &[Option<&str>],
        judged: &mut BatchOutcome,
    ) -> Option<Output> {
        let group = match &self.end {
            End::Pass => return Some(output),
            End::Map(step, map) => return apply_map(*step, map, record, output, judged),
            End::Group(None) if output.record.key.is_none() && self.has_null_group => {
                flaws::note_no_key(record, judged);
                Some(NULL_KEY.into())
            }
            End::Group(None) => output.record.key.clone(),
            End::Group(Some(fields)) => {
                let key = output.record.key.as_deref();
                let group = fields.find(key, found);
                if group.nulls > 0 && !fields.allows_null(self.has_null_group, record, key) {
                    if fields.is_of_key || !self.reject_non_json(record, "group_by", judged) {
                        fields.skip(None, record, key, judged);
                    }
                    return None;
                }
                if group.nulls > 0 {
                    fields.note_null(None, record, key, judged);
                }
                Some(shared(group.text, &output))
            }
            End::Repartitioned => repartitioned::unwrap(&mut output, record.topic),
        };
        // The repartition task has checked the time.
        let has_valid_time = matches!(self.end, End::Repartitioned) || self.time_use.accept(&mut output.timestamp);
        match group.filter(|group| str::from_utf8(group).is_ok()) {
            Some(group) if has_valid_time => return Some(Output { group, ..output }),
            Some(_) => flaws::skip_range(record, output.timestamp, judged),
            None => flaws::skip_group(record, output.record.key.is_some(), judged),
        }
        None
    }

    fn add(&mut self, pointer: &str) -> Result<usize, JsonPointerError> {
        Ok(self.pointers.add(&pointer.parse()?))
    }

    fn add_key(&mut self, key: &KeyPointers) -> Result<KeyFields, JsonPointerError> {
        let pointers = key.as_slice().iter().map(|pointer| pointer.parse()).collect::<Result<Vec<_>, _>>()?;
        let indexes = if key.is_of_key() {
            Vec::new()
        } else {
            pointers.iter().map(|pointer| self.pointers.add(pointer)).collect()
        };
        Ok(KeyFields { pointers, is_of_key: key.is_of_key(), indexes })
    }
}

impl<'a> FoundKey<'a> {
    fn of(found: &[Option<&'a str>]) -> Self {
        Self { text: group_key(found), nulls: found.iter().filter(|json| is_null(**json)).count() }
    }
}

impl NewKey<'_> {
    fn bytes<'a>(&'a self, record: &CallRecord<'a>) -> Option<&'a [u8]> {
        match self {
            Self::Unchanged => record.key,
            Self::Null => None,
            Self::Text(text) => Some(text.as_bytes()),
        }
    }
}

impl KeyFields {
    /// The new key of a record that has `key` now.
    fn find<'a>(&self, key: Option<&[u8]>, found: &[Option<&'a str>]) -> FoundKey<'a> {
        match self.indexes[..] {
            _ if self.is_of_key => {
                let found: Vec<_> = self.pointers.iter().map(|pointer| pointer.find(key?)).collect();
                let FoundKey { text, nulls } = FoundKey::of(&found);
                FoundKey { text: Cow::Owned(text.into_owned()), nulls }
            }
            [at] => FoundKey::of(&[found[at]]),
            _ => FoundKey::of(&self.indexes.iter().map(|at| found[*at]).collect::<Vec<_>>()),
        }
    }

    /// Whether a record stays although its new key has null. A tombstone has no fields at all, and neither has what is
    /// not JSON.
    fn allows_null(&self, keeps_null: bool, record: &CallRecord<'_>, key: Option<&[u8]>) -> bool {
        let document = if self.is_of_key { key } else { record.value };
        keeps_null && document.map_or(self.is_of_key, |document| json::check(document).is_ok())
    }
}

/// Changes the value. A tombstone stays one.
fn apply_map(
    step: usize,
    map: &JsonMap,
    record: &CallRecord<'_>,
    mut output: Output,
    judged: &mut BatchOutcome,
) -> Option<Output> {
    let mut missing = Vec::new();
    if let Some(value) = &mut output.record.value {
        match map.apply(value, limits::MODULE_OUTPUT_BYTES_MAX, &mut missing) {
            Ok(mapped) => *value = mapped.into(),
            Err(error) => {
                judged.rejected.entry(output.offset).or_insert(Rejection { step: Some(step), ..Rejection::new(error) });
                return None;
            }
        }
    }
    for (field, pointer) in map.inputs().filter(|(field, _)| record.value.is_none() || missing.contains(field)) {
        flaws::note_unmapped(record, (step, field), pointer, judged);
    }
    judged.passed[step].push(output.offset);
    Some(output)
}

/// A key that was found in the value of an output. If possible, it shares the value's memory.
fn shared(key: Cow<'_, str>, output: &Output) -> Bytes {
    match (key, &output.record.value) {
        (Cow::Borrowed(key), Some(value)) if key != NULL_KEY => value.slice_ref(key.as_bytes()),
        (key, _) => key.into_owned().into(),
    }
}

/// Returns the byte range of a string that is a part of the value.
fn range_in(value: &[u8], part: &str) -> Range<usize> {
    let start = part.as_ptr().addr() - value.as_ptr().addr();
    start..start + part.len()
}
