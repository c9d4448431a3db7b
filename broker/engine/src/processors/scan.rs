//! The built-in steps. All that read the same value share one scan of its JSON: the timestamp, filters, new keys, the group key
//! and the aggregate's number. A record is copied out of its batch only if it passes.

use std::borrow::Cow;
use std::ops::Range;

use bytes::Bytes;
use levada_extension::{CallBatch, CallRecord, JsonFilter, JsonMap, JsonPointerError, JsonPointers, MalformedRecord};
use levada_model::{JsonTest, Timestamp, limits};
use levada_streams::{TIME_MS_MAX, group_key};

use super::outcome::{BatchOutcome, InputRecord, Output, Rejection, StepError};
use super::regrouped;
use crate::metadata::{AggregationSpec, KeyPointers};

/// Consecutive built-in steps, up to one that changes the value. They name pointers by their indexes in `pointers`.
#[derive(Default)]
pub(super) struct Scan {
    pointers: JsonPointers,
    /// Whether it gets the stored records.
    is_first: bool,
    time: Option<usize>,
    /// With their indexes in the document.
    steps: Vec<(usize, Step)>,
    end: End,
    number: Option<usize>,
}

enum Step {
    Filter(JsonFilter, usize),
    Rekey(Vec<usize>),
}

/// What happens to the records that pass the steps.
#[derive(Default)]
enum End {
    #[default]
    Pass,
    /// A step with this index changes their value.
    Map(usize, JsonMap),
    /// They get a group key: from these pointers, or their own key.
    Group(Option<Vec<usize>>),
    /// They come from the internal topic, with their group key.
    Regrouped,
}

impl Scan {
    /// The scan of the stored records.
    pub(super) fn first(timestamp: Option<&str>) -> Result<Self, JsonPointerError> {
        let mut scan = Self { is_first: true, ..Self::default() };
        scan.time = timestamp.map(|pointer| scan.add(pointer)).transpose()?;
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

    /// Ends it with what the aggregate needs.
    pub(super) fn end_with_group(
        mut self,
        spec: &AggregationSpec,
        is_regrouped: bool,
    ) -> Result<Self, JsonPointerError> {
        self.number = spec.aggregate.pointer().map(|pointer| self.add(pointer)).transpose()?;
        self.end = match is_regrouped {
            true => End::Regrouped,
            false => End::Group(spec.group_by.as_ref().map(|key| self.add_key(key)).transpose()?),
        };
        Ok(self)
    }

    /// Whether it passes all records as they are.
    pub(super) fn is_empty(&self) -> bool {
        self.time.is_none() && self.steps.is_empty() && matches!(self.end, End::Pass)
    }

    /// The outputs for a batch; none if they are the batch itself. Everything else goes to `judged`.
    pub(super) fn run(&self, batch: &CallBatch, judged: &mut BatchOutcome) -> Result<Option<Vec<Output>>, StepError> {
        let is_empty = self.is_empty();
        let mut outputs = Vec::with_capacity(if is_empty { 0 } else { batch.record_count() });
        let (mut found, mut bytes) = (Vec::new(), 0);
        for record in batch.records() {
            let record = record?;
            if let End::Regrouped = self.end {
                judged.quiet_at = record.key.is_none().then_some(record.timestamp);
                if judged.quiet_at.is_some() {
                    continue;
                }
            }
            self.pointers.find(record.value.unwrap_or_default(), &mut found);
            let time = self.time.map_or(Some(record.timestamp), |time| found[time].and_then(parse_time));
            if self.is_first {
                judged.inputs.push(InputRecord { offset: record.offset, stored_at: record.timestamp, time });
            }
            match time {
                None => judged.skipped.push(record.offset),
                Some(_) if is_empty => (),
                Some(time) => {
                    let Some(output) = self.run_steps(&record, time, &found, judged)? else { continue };
                    // A map can multiply the bytes. Then the task continues with smaller batches.
                    if matches!(self.end, End::Map(..)) && bytes > limits::MODULE_OUTPUT_BYTES_MAX {
                        return Err(StepError::Failed(Rejection::new("the new values are too large together")));
                    }
                    bytes += output.record.value.as_ref().map_or(0, Bytes::len);
                    outputs.push(output);
                }
            }
        }
        Ok((!is_empty).then_some(outputs))
    }

    fn run_steps(
        &self,
        record: &CallRecord<'_>,
        time: Timestamp,
        found: &[Option<&str>],
        judged: &mut BatchOutcome,
    ) -> Result<Option<Output>, MalformedRecord> {
        let mut key = None;
        for (index, step) in &self.steps {
            match step {
                Step::Filter(filter, at) if filter.keeps_found(found[*at]) => (),
                Step::Filter(..) => return Ok(None),
                Step::Rekey(pointers) => {
                    key = key_of(pointers, found);
                    if key.is_none() {
                        judged.skipped.push(record.offset);
                        return Ok(None);
                    }
                }
            }
            judged.passed[*index].push(record.offset);
        }
        let mut output = Output::new(record.offset, time, record.to_record()?);
        if let Some(key) = key {
            output.record.key = Some(shared(key, &output));
        }
        if let (Some(number), Some(value)) = (self.number.and_then(|at| found[at]), record.value) {
            output.number = range_in(value, number);
        }
        Ok(self.finish(output, found, judged))
    }

    fn finish(&self, mut output: Output, found: &[Option<&str>], judged: &mut BatchOutcome) -> Option<Output> {
        let group = match &self.end {
            End::Pass => return Some(output),
            End::Map(step, map) => return apply_map(*step, map, output, judged),
            End::Group(None) => output.record.key.clone(),
            End::Group(Some(pointers)) => key_of(pointers, found).map(|key| shared(key, &output)),
            End::Regrouped => regrouped::unwrap(&mut output),
        };
        match group.filter(|group| str::from_utf8(group).is_ok() && (0..=TIME_MS_MAX).contains(&output.timestamp.0)) {
            Some(group) => Some(Output { group, ..output }),
            None => {
                judged.skipped.push(output.offset);
                None
            }
        }
    }

    fn add(&mut self, pointer: &str) -> Result<usize, JsonPointerError> {
        Ok(self.pointers.add(&pointer.parse()?))
    }

    fn add_key(&mut self, key: &KeyPointers) -> Result<Vec<usize>, JsonPointerError> {
        key.as_slice().iter().map(|pointer| self.add(pointer)).collect()
    }
}

/// Changes the value. A tombstone stays one.
fn apply_map(step: usize, map: &JsonMap, mut output: Output, judged: &mut BatchOutcome) -> Option<Output> {
    if let Some(value) = &mut output.record.value {
        match map.apply(value, limits::MODULE_OUTPUT_BYTES_MAX) {
            Ok(mapped) => *value = mapped.into(),
            Err(error) => {
                judged.rejected.entry(output.offset).or_insert(Rejection { step: Some(step), ..Rejection::new(error) });
                return None;
            }
        }
    }
    judged.passed[step].push(output.offset);
    Some(output)
}

fn key_of<'a>(pointers: &[usize], found: &[Option<&'a str>]) -> Option<Cow<'a, str>> {
    match pointers {
        [at] => group_key(&[found[*at]]),
        _ => group_key(&pointers.iter().map(|at| found[*at]).collect::<Vec<_>>()),
    }
}

/// A key that was found in the value of an output. If possible, it shares the value's memory.
fn shared(key: Cow<'_, str>, output: &Output) -> Bytes {
    match (key, &output.record.value) {
        (Cow::Borrowed(key), Some(value)) => value.slice_ref(key.as_bytes()),
        (key, _) => key.into_owned().into(),
    }
}

/// The place of a text that is a part of the value.
fn range_in(value: &[u8], part: &str) -> Range<usize> {
    let start = part.as_ptr().addr() - value.as_ptr().addr();
    start..start + part.len()
}

/// The timestamp in JSON text: a number of milliseconds since 1970, or a string in the format of RFC 3339.
fn parse_time(json: &str) -> Option<Timestamp> {
    if json.starts_with('"') {
        let text: String = serde_json::from_str(json).ok()?;
        return Some(Timestamp(text.parse::<jiff::Timestamp>().ok()?.as_millisecond()));
    }
    json.parse().ok().map(Timestamp)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_milliseconds_or_rfc_3339() {
        assert_eq!(parse_time("1700000000123"), Some(Timestamp(1_700_000_000_123)));
        assert_eq!(parse_time(r#""2023-11-14T22:13:20.123Z""#), Some(Timestamp(1_700_000_000_123)));
        assert_eq!(parse_time(r#""2023-11-14T23:13:20.123+01:00""#), Some(Timestamp(1_700_000_000_123)));
        for none in ["1.5", "true", "null", r#""soon""#, "{}", "99999999999999999999"] {
            assert_eq!(parse_time(none), None, "{none}");
        }
    }
}
