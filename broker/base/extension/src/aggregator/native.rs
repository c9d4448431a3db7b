//! The built-in aggregators. The documentation of each one describes its accumulator.

mod exact;

use std::cmp::Ordering;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use levada_model::{Number as JsonNumber, json};

use self::exact::ExactSum;
use super::{Aggregator, Group, Groups, RangeFold, merge_into_ranges};
use crate::{CallBatch, CallRecord, JsonPointer, ModuleCallError};

/// The version of their accumulators.
const STATE_VERSION: u32 = 1;
/// The size of a sum's accumulator, without what an exact sum adds.
const SUM_BYTES: usize = 40;

/// A built-in aggregator. Except for `Count`, they use the number at a pointer in the record's value, also one in
/// quotes, and ignore records without one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NativeAggregator {
    /// The number of records, including tombstones.
    Count,
    /// The sum; null without numbers. It is an exact integer while all numbers are 64-bit integers. Otherwise only the
    /// result is rounded, so the order of the records does not matter.
    Sum(JsonPointer),
    /// The smallest number, with its original digits; null without numbers.
    Min(JsonPointer),
    /// The largest number, with its original digits; null without numbers.
    Max(JsonPointer),
    /// The mean, as a double; null without numbers.
    Avg(JsonPointer),
}

impl NativeAggregator {
    pub fn build(self) -> Arc<dyn Aggregator> {
        match self {
            Self::Count => Arc::new(Native(Count)),
            Self::Sum(pointer) => Arc::new(Native(ExactSum(Sum { pointer, worth: Worth::Total }))),
            Self::Avg(pointer) => Arc::new(Native(ExactSum(Sum { pointer, worth: Worth::Mean }))),
            Self::Min(pointer) => Arc::new(Native(Extreme { pointer, wanted: Ordering::Less })),
            Self::Max(pointer) => Arc::new(Native(Extreme { pointer, wanted: Ordering::Greater })),
        }
    }
}

/// The operations of one aggregator on its accumulators.
trait Fold: Send + Sync {
    /// A decoded accumulator. The default has no records.
    type State: Clone + Default;

    /// What the aggregator uses of a record. It is read once, however many windows contain the record.
    fn of_record(&self, record: &CallRecord<'_>) -> Self::State;
    /// Reads what [`write`](Self::write) wrote.
    fn read(&self, bytes: &[u8]) -> Option<Self::State>;
    fn write(&self, state: &Self::State, out: &mut Vec<u8>);
    /// Adds an accumulator of a later time.
    fn merge(&self, state: &mut Self::State, later: &Self::State);
    /// Whether the result stays the same if this accumulator is merged with its neighbours first.
    fn is_associative(&self, _: &Self::State) -> bool {
        true
    }
    /// Reverts a merge; none if this is not possible.
    fn remove(&self, state: &mut Self::State, added: &Self::State) -> Option<()>;
    /// Writes the value, as JSON text.
    fn value(&self, state: &Self::State, out: &mut Vec<u8>);
}

/// The items of a result, in one buffer.
#[derive(Default)]
struct Answers {
    bytes: Vec<u8>,
    starts: Vec<usize>,
}

impl Answers {
    /// The buffer to which the caller appends the next item.
    fn begin_item(&mut self) -> &mut Vec<u8> {
        self.starts.push(self.bytes.len());
        &mut self.bytes
    }

    fn finish<T: From<Bytes>>(mut self) -> Vec<T> {
        self.starts.push(self.bytes.len());
        let bytes = Bytes::from(self.bytes);
        self.starts.windows(2).map(|pair| bytes.slice(pair[0]..pair[1]).into()).collect()
    }
}

struct Native<F>(F);

impl<F: Fold> Native<F> {
    fn read(&self, group: &Group, accumulator: &[u8]) -> Result<F::State, ModuleCallError> {
        self.0
            .read(accumulator)
            .ok_or_else(|| failed(format!("group {:?} has an accumulator of another aggregator", group.key)))
    }

    fn of_records(&self, batch: &CallBatch) -> Result<Vec<F::State>, ModuleCallError> {
        batch.records().map(|record| Ok(self.0.of_record(&record?))).collect()
    }

    /// The only accumulator of a group.
    fn only(&self, group: &Group) -> Result<F::State, ModuleCallError> {
        match &group.accumulators[..] {
            [accumulator] => self.read(group, accumulator),
            others => Err(failed(format!("group {:?} has {} accumulators; expected one", group.key, others.len()))),
        }
    }
}

impl<F: Fold> Aggregator for Native<F> {
    fn state_version(&self) -> u32 {
        STATE_VERSION
    }

    fn fold(&self, groups: &Groups, batch: &CallBatch, each_record: bool) -> Result<Vec<Bytes>, ModuleCallError> {
        let records = self.of_records(batch)?;
        let mut accumulators = Answers::default();
        for group in &groups.groups {
            let mut state = match group.accumulators.is_empty() {
                true => F::State::default(),
                false => self.only(group)?,
            };
            for index in &group.records {
                self.0.merge(&mut state, record_at(&records, *index)?);
                if each_record {
                    self.0.write(&state, accumulators.begin_item());
                }
            }
            if !each_record {
                self.0.write(&state, accumulators.begin_item());
            }
        }
        Ok(accumulators.finish())
    }

    fn result(&self, groups: &Groups) -> Result<Vec<Option<Bytes>>, ModuleCallError> {
        let mut values = Answers::default();
        for group in &groups.groups {
            self.0.value(&self.only(group)?, values.begin_item());
        }
        Ok(values.finish())
    }

    fn merge(&self, groups: &Groups) -> Result<Vec<Bytes>, ModuleCallError> {
        let mut merged = Answers::default();
        for group in &groups.groups {
            let mut state = F::State::default();
            for accumulator in &group.accumulators {
                self.0.merge(&mut state, &self.read(group, accumulator)?);
            }
            self.0.write(&state, merged.begin_item());
        }
        Ok(merged.finish())
    }

    fn subtract(&self, groups: &Groups, batch: &CallBatch) -> Result<Vec<Bytes>, ModuleCallError> {
        let records = self.of_records(batch)?;
        let mut remaining = Answers::default();
        for group in &groups.groups {
            let mut state = self.only(group)?;
            for index in &group.records {
                self.0.remove(&mut state, record_at(&records, *index)?).ok_or(ModuleCallError::Unsupported)?;
            }
            self.0.write(&state, remaining.begin_item());
        }
        Ok(remaining.finish())
    }

    fn migrate(&self, from_version: u32, groups: &Groups) -> Result<Vec<Bytes>, ModuleCallError> {
        if from_version != STATE_VERSION {
            return Err(ModuleCallError::Unsupported);
        }
        groups.groups.iter().map(|group| self.only(group).map(|_| group.accumulators[0].clone())).collect()
    }

    fn as_range_fold(&self) -> Option<&dyn RangeFold> {
        Some(self)
    }
}

impl<F: Fold> RangeFold for Native<F> {
    fn fold_ranges(
        &self,
        accumulators: &[Option<&[u8]>],
        batch: &CallBatch,
        ranges: &[Range<usize>],
    ) -> Result<Vec<Bytes>, ModuleCallError> {
        let states =
            accumulators.iter().map(|bytes| bytes.map_or(Some(F::State::default()), |bytes| self.0.read(bytes)));
        let states: Option<Vec<_>> = states.collect();
        let mut states =
            states.ok_or_else(|| failed("a window has an accumulator of another aggregator".to_owned()))?;
        let records = self.of_records(batch)?;
        if records.iter().all(|record| self.0.is_associative(record)) {
            merge_into_ranges(&mut states, ranges.iter().cloned().zip(records), |state, later| {
                self.0.merge(state, later)
            });
        } else {
            for (range, record) in ranges.iter().zip(&records) {
                states[range.clone()].iter_mut().for_each(|state| self.0.merge(state, record));
            }
        }
        let mut folded = Answers::default();
        states.iter().for_each(|state| self.0.write(state, folded.begin_item()));
        Ok(folded.finish())
    }
}

fn record_at<T>(records: &[T], index: u32) -> Result<&T, ModuleCallError> {
    records
        .get(index as usize)
        .ok_or_else(|| failed(format!("a group contains record {index}; the call has {}", records.len())))
}

fn failed(reason: String) -> ModuleCallError {
    ModuleCallError::Failed { reason }
}

/// The number of records. Accumulator: u64, little-endian.
struct Count;

impl Fold for Count {
    type State = u64;

    fn of_record(&self, _: &CallRecord<'_>) -> u64 {
        1
    }

    fn read(&self, bytes: &[u8]) -> Option<u64> {
        bytes.try_into().ok().map(u64::from_le_bytes)
    }

    fn write(&self, state: &u64, out: &mut Vec<u8>) {
        out.extend_from_slice(&state.to_le_bytes());
    }

    fn merge(&self, state: &mut u64, later: &u64) {
        *state = state.saturating_add(*later);
    }

    fn remove(&self, state: &mut u64, added: &u64) -> Option<()> {
        *state = state.saturating_sub(*added);
        Some(())
    }

    fn value(&self, state: &u64, out: &mut Vec<u8>) {
        write_number(state, out);
    }
}

/// The sum and the mean of numbers. Integers and doubles have separate sums, so the sum of integers is exact.
///
/// Accumulator, little-endian: i128 sum of the integers, u64 their number, f64 sum of the doubles, u64 their number.
struct Sum {
    pointer: JsonPointer,
    worth: Worth,
}

enum Worth {
    Total,
    Mean,
}

#[derive(Clone, Default)]
struct Sums {
    integers: i128,
    integer_count: u64,
    doubles: f64,
    double_count: u64,
}

impl Fold for Sum {
    type State = Sums;

    /// A number beyond the range of doubles is ignored.
    fn of_record(&self, record: &CallRecord<'_>) -> Sums {
        match record.value.and_then(|value| self.pointer.find(value)).and_then(JsonNumber::from_json) {
            Some(JsonNumber::Integer(integers)) => Sums { integers, integer_count: 1, ..Sums::default() },
            Some(JsonNumber::Double(doubles)) if doubles.is_finite() => {
                Sums { doubles, double_count: 1, ..Sums::default() }
            }
            _ => Sums::default(),
        }
    }

    fn read(&self, bytes: &[u8]) -> Option<Sums> {
        let (integers, rest) = bytes.split_first_chunk()?;
        let (integer_count, rest) = rest.split_first_chunk()?;
        let (doubles, rest) = rest.split_first_chunk()?;
        let (double_count, _) = rest.split_first_chunk().filter(|(_, exact)| exact.len() % size_of::<f64>() == 0)?;
        Some(Sums {
            integers: i128::from_le_bytes(*integers),
            integer_count: u64::from_le_bytes(*integer_count),
            doubles: f64::from_le_bytes(*doubles),
            double_count: u64::from_le_bytes(*double_count),
        })
    }

    fn write(&self, state: &Sums, out: &mut Vec<u8>) {
        out.extend_from_slice(&state.integers.to_le_bytes());
        out.extend_from_slice(&state.integer_count.to_le_bytes());
        out.extend_from_slice(&state.doubles.to_le_bytes());
        out.extend_from_slice(&state.double_count.to_le_bytes());
    }

    fn merge(&self, state: &mut Sums, later: &Sums) {
        state.integers = state.integers.saturating_add(later.integers);
        state.integer_count = state.integer_count.saturating_add(later.integer_count);
        state.doubles += later.doubles;
        state.double_count = state.double_count.saturating_add(later.double_count);
    }

    /// Each addition of doubles rounds. The last digits must not depend on where batches end.
    fn is_associative(&self, state: &Sums) -> bool {
        state.double_count == 0
    }

    fn remove(&self, state: &mut Sums, added: &Sums) -> Option<()> {
        state.integers = state.integers.saturating_sub(added.integers);
        state.integer_count = state.integer_count.saturating_sub(added.integer_count);
        state.double_count = state.double_count.saturating_sub(added.double_count);
        // Removes the rounding error with the last double.
        state.doubles = if state.double_count == 0 { 0.0 } else { state.doubles - added.doubles };
        Some(())
    }

    fn value(&self, state: &Sums, out: &mut Vec<u8>) {
        let count = state.integer_count.saturating_add(state.double_count);
        match self.worth {
            _ if count == 0 => out.extend_from_slice(b"null"),
            Worth::Total if state.double_count == 0 => write_number(state.integers, out),
            Worth::Total => write_number(state.integers as f64 + state.doubles, out),
            Worth::Mean => write_number((state.integers as f64 + state.doubles) / count as f64, out),
        }
    }
}

/// Writes a number as JSON text; null if a sum exceeds the range of doubles.
fn write_number(number: impl serde::Serialize, out: &mut Vec<u8>) {
    serde_json::to_writer(out, &number).expect("a number has a JSON form");
}

/// The smallest or the largest number. Of equal numbers the first one is kept. Records cannot be removed.
///
/// Accumulator: the JSON text of the number as it was produced; empty without numbers.
struct Extreme {
    pointer: JsonPointer,
    /// How a number that replaces the accumulator compares with it.
    wanted: Ordering,
}

/// A number and its text.
#[derive(Clone)]
struct Number {
    text: String,
    number: JsonNumber,
}

impl Fold for Extreme {
    type State = Option<Number>;

    fn of_record(&self, record: &CallRecord<'_>) -> Option<Number> {
        let json = self.pointer.find(record.value?)?;
        Number::parse(json).or_else(|| Number::parse_quoted(json))
    }

    fn read(&self, bytes: &[u8]) -> Option<Option<Number>> {
        if bytes.is_empty() {
            return Some(None);
        }
        // Checked as JSON, because it is returned as JSON.
        Number::parse(json::check(bytes).ok()?).map(Some)
    }

    fn write(&self, state: &Option<Number>, out: &mut Vec<u8>) {
        out.extend_from_slice(state.as_ref().map_or("", |number| &number.text).as_bytes());
    }

    fn remove(&self, _: &mut Option<Number>, _: &Option<Number>) -> Option<()> {
        None
    }

    fn merge(&self, state: &mut Option<Number>, later: &Option<Number>) {
        let Some(later) = later else { return };
        if state.as_ref().is_none_or(|state| later.number.compare(state.number) == self.wanted) {
            *state = Some(later.clone());
        }
    }

    fn value(&self, state: &Option<Number>, out: &mut Vec<u8>) {
        out.extend_from_slice(state.as_ref().map_or("null", |number| &number.text).as_bytes());
    }
}

impl Number {
    fn parse(text: &str) -> Option<Self> {
        Some(Self { text: text.to_owned(), number: JsonNumber::parse(text)? })
    }

    /// Parses a number in a JSON string. The number keeps its digits, unless JSON forbids them, as in `007`.
    fn parse_quoted(json: &str) -> Option<Self> {
        let digits = json::string(json)?;
        let number = JsonNumber::from_json(json)?;
        let text = match number {
            _ if json::check(digits.trim().as_bytes()).is_ok() => digits.trim().to_owned(),
            JsonNumber::Integer(integer) => integer.to_string(),
            JsonNumber::Double(double) => serde_json::Value::from(double).to_string(),
        };
        Some(Self { text, number })
    }
}
