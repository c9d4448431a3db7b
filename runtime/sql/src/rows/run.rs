//! One pass of a program over a batch. The file is long because each operation works on the buffers of that pass.

use std::borrow::Cow;
use std::mem;
use std::sync::Arc;

use jiff::tz::TimeZone;
use levada_api::WindowBoundWord;
use levada_extension::{CallBatch, CallHeader, CallRecord, MalformedRecord};
use levada_model::json::{self, Choice};
use levada_model::{Offset, Timestamp};

use super::excess::{read_rest, subject_of_part, warn_of_cut_time, warn_of_lost_part, with_excess};
use super::fields::FoundFields;
use super::group_rows::GroupRow;
use super::outcome::{Draft, Outputs, RowOutcome, RowRejection};
use super::program::{
    ColumnSource, GroupEnd, KeyEnd, Load, NullKey, Operation, Reader, RowProgram, Spread, ValueEnd, write_value,
};
use crate::cast::expected;
use crate::connect::{PAYLOAD, Payloads};
use crate::expression::Bound;
use crate::faults::{Faults, excerpt};
use crate::formats::delimited::{self, Cell, LineRole};
use crate::formats::{UNDECODED, ValueLayout, is_frame, kafka, read_window, write_partition_key};
use crate::limits::SQL_RECORD_WORK_BYTES_MAX;
use crate::time_pattern::TimePattern;
use crate::time_units::{Doubts, Role};
use crate::types::Type;
use crate::unchanged_values::{check_for_placeholder, contains_placeholder, warn_of_placeholder};
use crate::value::{Failure, Value};

const JOIN_KEY: &str = "the key of the join";

/// The record that a pass has reached.
#[derive(Clone, Copy)]
struct Input<'a> {
    offset: Offset,
    /// The record's event time, once it has been read.
    timestamp: Timestamp,
    key: Option<&'a [u8]>,
    /// The value, or `None` for a tombstone.
    value: Option<&'a [u8]>,
}

/// One pass. Its buffers serve all records.
pub(super) struct Run<'a> {
    program: &'a RowProgram,
    input: Input<'a>,
    partition: i64,
    headers: Vec<CallHeader<'a>>,
    json: &'a str,
    found: FoundFields<'a>,
    payloads: Payloads<'a>,
    cells: Vec<Cell<'a>>,
    key_values: Vec<Value<'a>>,
    slots: Vec<Value<'a>>,
    /// Whether an object that it returns whole can have Debezium's placeholder.
    may_return_placeholder: bool,
    pub(super) faults: Faults,
    pub(super) outputs: Outputs,
    pub(super) outcome: RowOutcome,
}

impl RowProgram {
    /// Runs it on a batch.
    ///
    /// # Errors
    /// If the batch is not in the format of a log.
    pub fn run(&self, batch: &CallBatch) -> Result<RowOutcome, MalformedRecord> {
        let mut run = Run::new(self, batch.moment.time);
        // The rows of a group or a join are checked after their operator, which may not use the marked value.
        run.may_return_placeholder = matches!(self.group, GroupEnd::None)
            && batch.sections.iter().any(|section| contains_placeholder(&section.records));
        run.outputs.bytes.reserve(batch.sections.iter().map(|section| section.records.len()).sum());
        match self.group_rows.is_some() {
            true => run.outputs.group_rows.reserve(batch.record_count()),
            false => run.outputs.list.reserve(batch.record_count()),
        }
        run.outcome.inputs.reserve(if self.reader.is_source { batch.record_count() } else { 0 });
        run.outcome.passed.iter_mut().for_each(|(_, passed)| passed.reserve(batch.record_count()));
        for record in batch.records() {
            levada_model::cancellation_point();
            run.push_record(&record?)?;
        }
        Ok(run.finish())
    }

    /// Whether its outputs are its inputs, so that it need not run.
    pub fn is_identity(&self) -> bool {
        let ends = (&self.key, &self.value, &self.group, &self.time);
        self.steps.is_empty() && matches!(ends, (KeyEnd::Unchanged, ValueEnd::Unchanged, GroupEnd::None, None))
    }
}

impl<'a> Run<'a> {
    pub(super) fn new(program: &'a RowProgram, now: Timestamp) -> Self {
        let passed = program.steps.iter().map(|step| (*step, Vec::new())).collect();
        Self {
            program,
            input: Input { offset: Offset(0), timestamp: now, key: None, value: None },
            partition: 0,
            headers: Vec::new(),
            json: "null",
            found: Vec::new(),
            payloads: Payloads::default(),
            cells: Vec::new(),
            key_values: Vec::new(),
            slots: vec![Value::Null; program.slots],
            may_return_placeholder: false,
            faults: Faults::new(now).watching(program.reader.watched_digits),
            outputs: Outputs::default(),
            outcome: RowOutcome { passed, ..RowOutcome::default() },
        }
    }

    pub(super) fn push_record(&mut self, record: &CallRecord<'a>) -> Result<(), MalformedRecord> {
        (self.partition, self.headers) = (record.partition.0.into(), record.headers()?);
        let CallRecord { offset, timestamp, key, value, .. } = *record;
        self.push(Input { offset, timestamp, key, value });
        Ok(())
    }

    pub(super) fn finish(mut self) -> RowOutcome {
        let (outputs, group_rows) = self.outputs.finish();
        RowOutcome { outputs, group_rows, faults: self.faults.take(), ..self.outcome }
    }

    fn push(&mut self, input: Input<'a>) {
        if self.outputs.is_full() {
            self.outcome.is_too_large = true;
            return;
        }
        self.input = input;
        self.faults.begin(input.offset);
        let outputs = self.outputs.list.len();
        let bytes = self.outputs.bytes.len();
        let group_rows = self.outputs.group_rows.len();
        let values = self.outputs.values.len();
        let result = self.read();
        let time = matches!(result, Ok(true)).then_some(self.input.timestamp);
        if self.program.reader.is_source {
            self.outcome.inputs.push((input.offset, input.timestamp, time));
        }
        match (time, self.input.value) {
            (Some(_), Some(_)) => self.operate(&self.program.operations),
            (Some(_), None) => {
                self.outcome.passed.iter_mut().for_each(|(_, passed)| passed.push(input.offset));
                self.write(false);
            }
            (None, _) => (),
        }
        let too_large = self.faults.too_large().map(str::to_owned);
        let is_too_large = too_large.is_some();
        if let Some(reason) = too_large.or(result.err()) {
            self.outputs.list.truncate(outputs);
            self.outputs.group_rows.truncate(group_rows);
            self.outputs.values.truncate(values);
            self.outputs.bytes.truncate(bytes);
            self.outcome.rejected.push(RowRejection { offset: input.offset, step: None, reason, is_too_large });
        }
    }

    /// Finds the columns and the time of the input. Returns false if it is skipped.
    fn read(&mut self) -> Result<bool, String> {
        let reader = &self.program.reader;
        if reader.is_source && reader.is_table && self.input.key.is_none() {
            self.faults.skip("a row of a table", "needs a key", &Value::Null);
            return Ok(false);
        }
        if let (Some(value), Some(layout)) = (self.input.value, reader.value) {
            self.read_value(value, layout)?;
        }
        if reader.is_source && !reader.is_table && self.input.value.is_none() {
            self.faults.skip_tombstone();
            return Ok(false);
        }
        match (&reader.key, self.input.key) {
            (Some(layout), Some(key)) => {
                layout.read(key, &mut self.key_values, &mut doubts_of("the key", reader, &mut self.faults))?;
            }
            _ => self.key_values.clear(),
        }
        let Some((load, pattern)) = &reader.time else { return Ok(true) };
        if self.input.value.is_none() {
            return Ok(true);
        }
        let time = self.load(load).and_then(|value| {
            to_time(value, pattern.as_ref(), &mut Doubts::counted(Role::RowTime, &load.label, &mut self.faults))
        });
        match time {
            Ok(Value::Timestamp(ms, _)) => self.input.timestamp = Timestamp(ms),
            Ok(_) => self.faults.skip(&load.label, "is missing or NULL, and should have the time", &Value::Null),
            Err(_) => {
                let example = self.example(load);
                self.faults.skip(&load.label, "is no time: check its TIMESTAMP_FORMAT", &example);
            }
        }
        Ok(matches!(time, Ok(Value::Timestamp(..))))
    }

    fn read_value(&mut self, value: &'a [u8], layout: ValueLayout) -> Result<(), String> {
        let reader = &self.program.reader;
        match layout {
            ValueLayout::Kafka => return Ok(()),
            ValueLayout::Delimited(delimiter) => {
                let columns = reader.value_columns.unwrap_or(0);
                let split = delimited::split(value, LineRole::Value, delimiter, columns, &mut self.cells);
                return split.map_err(|cause| format!("the value does not fit the format DELIMITED: {cause}"));
            }
            ValueLayout::Object | ValueLayout::Unwrapped => (),
        }
        self.json = reader.fields.find(value, &mut self.found).map_err(|error| match is_frame(value) {
            true => format!("the value is not JSON ({error}): {UNDECODED}"),
            false => {
                format!("the value is not JSON ({error}): for other text, declare a VALUE_FORMAT, DELIMITED or KAFKA")
            }
        })?;
        if self.json == "null" {
            self.input.value = None;
        } else if layout == ValueLayout::Object && reader.value_columns.is_some() && !self.json.starts_with('{') {
            return Err(format!("the value {} is no JSON object: set WRAP_SINGLE_VALUE=false", excerpt(&self.json)));
        }
        Ok(())
    }

    fn operate(&mut self, operations: &'a [Operation]) {
        for (index, operation) in operations.iter().enumerate() {
            match operation {
                Operation::Load(slot, load) => {
                    self.slots[*slot] = self.load_column(load).unwrap_or_else(|failure| self.load_rest(load, failure));
                    self.warn_of_cut_times(load);
                    if self.program.reader.warns_of_json_null {
                        self.warn_of_json_null(load);
                    }
                    check_for_placeholder(&self.slots[*slot], &mut self.faults);
                }
                Operation::AddExcess { slot, from, load } => {
                    self.slots[*slot] = match self.example(load) {
                        Value::Json(Cow::Borrowed(written)) => with_excess(&self.slots[*from], &load.ty, written),
                        _ => self.slots[*from].clone(),
                    };
                }
                Operation::Compute(slot, bound) => self.slots[*slot] = bound.evaluate(&self.slots, &mut self.faults),
                Operation::Find { slot, name, is_exact, among } => {
                    self.slots[*slot] = self.find(name, *is_exact, among)
                }
                Operation::Filter(condition) if condition.is_true(&self.slots, &mut self.faults) => (),
                Operation::Filter(_) if self.program.reader.is_table => return self.write(false),
                Operation::Filter(_) => return,
                Operation::Explode(arrays) => return self.explode(arrays, &operations[index + 1..]),
                Operation::Passed(step) => self.outcome.passed[*step].1.push(self.input.offset),
            }
        }
        // A row can have one large value in many columns.
        let row_bytes = self.program.row_bytes(&self.slots);
        if row_bytes > SQL_RECORD_WORK_BYTES_MAX {
            return self.faults.fail("the row", Failure::TooLarge, &Value::Null);
        }
        if let Some(end) = &self.program.group_rows
            && let Some(key) = self.outputs.part(|out| end.write_key(&self.slots, out))
        {
            let Input { offset, timestamp, .. } = self.input;
            let columns = end.copy_columns(&self.slots, &mut self.outputs.values);
            self.outputs.other_bytes += row_bytes;
            return self.outputs.group_rows.push(GroupRow { offset, timestamp, key, columns });
        }
        self.write(true);
    }

    fn load(&mut self, Load { source, ty, label, .. }: &Load) -> Result<Value<'a>, Failure> {
        let doubts = &mut doubts_of(label, &self.program.reader, &mut self.faults);
        match source {
            ColumnSource::Member(index) => self.found[*index]
                .get()
                .map_err(Failure::Invalid)?
                .map_or(Ok(Value::Null), |json| Value::read_json(json, ty, doubts)),
            ColumnSource::Cell(index) => delimited::read(&self.cells[*index], ty, doubts),
            ColumnSource::KafkaValue => kafka::read(self.input.value.unwrap_or_default(), ty, doubts),
            ColumnSource::JsonValue => Value::read_json(self.json, ty, doubts),
            ColumnSource::MemberOrKeyColumn(index, _) if let Ok(Some(json)) = self.found[*index].get() => {
                Value::read_json(json, ty, doubts)
            }
            ColumnSource::KeyColumn(index) | ColumnSource::MemberOrKeyColumn(_, index) => {
                Ok(self.key_values.get(*index).cloned().unwrap_or_default())
            }
            ColumnSource::KeyText => kafka::read(self.input.key.ok_or(Failure::Null)?, &Type::String, doubts),
            ColumnSource::Window(index) => Ok(Value::Int(read_window(self.input.key.ok_or(Failure::Null)?)?.1[*index])),
            ColumnSource::Time => Ok(Value::Int(self.input.timestamp.0)),
            ColumnSource::Partition => Ok(Value::Int(self.partition)),
            ColumnSource::Offset => Ok(Value::Int(self.input.offset.0.cast_signed())),
            ColumnSource::Headers => Value::Array(self.headers.iter().map(header_struct).collect()).convert(ty),
            ColumnSource::Header(name) => {
                let last = self.headers.iter().rfind(|header| header.0 == name);
                let last = last.or_else(|| self.headers.iter().rfind(|header| header.0.eq_ignore_ascii_case(name)));
                match last.and_then(|header| header.1).ok_or(Failure::Null)? {
                    bytes if *ty == Type::Bytes => Ok(Value::Bytes(bytes.into())),
                    bytes => {
                        Value::read_text(str::from_utf8(bytes).map_err(|_| expected(&Type::String))?.into(), ty, doubts)
                    }
                }
            }
        }
    }

    /// Reads a column for the expressions. A nested one can be far larger than its text, so it counts as work.
    fn load_column(&mut self, load: &Load) -> Result<Value<'a>, Failure> {
        if load.ty.is_nested() {
            self.faults.spend(0)?;
        }
        let value = match self.decode_payload(load) {
            Some(json) => {
                let doubts = &mut doubts_of(&load.label, &self.program.reader, &mut self.faults);
                Value::read_json(&json, &load.ty, doubts).map(Value::into_owned)
            }
            None => self.load(load),
        };
        match value {
            Ok(value) if load.ty.is_nested() => self.faults.spend(value.size_bytes()).map(|()| value),
            other => other,
        }
    }

    fn warn_of_json_null(&mut self, load: &Load) {
        if let (ColumnSource::Member(index), Type::Json) = (&load.source, &load.ty)
            && matches!(self.found[*index].get(), Ok(Some(&"null")))
        {
            let reason = "that is JSON's null, which counts as NULL here, unlike in PostgreSQL";
            self.faults.advise(&load.label, reason, &Value::Null);
        }
    }

    /// A column that has failed. A part that only exceeds its type is NULL alone, and stays if it is a NaN that is only
    /// passed on.
    #[cold]
    fn load_rest(&mut self, load: &Load, failure: Failure) -> Value<'a> {
        let payload = self.decode_payload(load);
        let example = self.example(load);
        let json = payload.map_or_else(|| example.clone(), |payload| Value::Json(payload.into()));
        let mut lost = None;
        let is_json = matches!((&json, failure), (Value::Json(_), Failure::Invalid(_)));
        let doubts = &mut doubts_of(&load.label, &self.program.reader, &mut self.faults);
        let rest = if is_json { read_rest(json, &load.ty, load.is_passed, &mut lost, doubts) } else { None };
        let Some(rest) = rest.filter(|rest| self.faults.spend(rest.size_bytes()).is_ok()) else {
            self.faults.fail(&load.label, failure, &example);
            return Value::Null;
        };
        if let Some((part, failure)) = lost {
            let mut operations = self.program.operations.iter();
            let is_copied = operations.any(
                |operation| matches!(operation, Operation::AddExcess { load: copy, .. } if copy.label == load.label),
            );
            warn_of_lost_part(&subject_of_part(&load.label, &load.ty), (part, failure), is_copied, &mut self.faults);
        }
        rest
    }

    #[inline]
    fn warn_of_cut_times(&mut self, load: &Load) {
        for path in &load.cut_parts {
            let written = match load.source {
                ColumnSource::Member(index) if let Ok(Some(json)) = self.found[index].get() => *json,
                ColumnSource::JsonValue => self.json,
                _ => return,
            };
            warn_of_cut_time(&load.label, &load.ty, written, path, &mut self.faults);
        }
    }

    /// The JSON of a column, if it is a payload that its schema changes.
    fn decode_payload(&mut self, load: &Load) -> Option<String> {
        match load.source {
            ColumnSource::Member(index)
                if self.program.reader.decodes_payload && load.label.eq_ignore_ascii_case(PAYLOAD) =>
            {
                let stored = self.found[index].get().ok()??;
                self.payloads.decode(self.json, stored, &load.ty, &mut self.faults.stated_times)
            }
            _ => None,
        }
    }

    /// What a column has that does not fit its type.
    #[cold]
    fn example(&mut self, load: &Load) -> Value<'a> {
        let is_json = matches!(load.source, ColumnSource::Member(_) | ColumnSource::JsonValue);
        let ty = if is_json { Type::Json } else { Type::String };
        self.load(&load.with_type(ty)).unwrap_or_default()
    }

    fn find(&mut self, name: &str, is_exact: bool, among: &[Spread]) -> Value<'a> {
        if let Err(failure) = among.iter().try_for_each(|spread| self.faults.spend_reading(&self.slots[spread.slot])) {
            self.faults.fail(name, failure, &Value::Null);
            return Value::Null;
        }
        let members = among.iter().flat_map(|spread| {
            let object = if let Value::Json(text) = &self.slots[spread.slot] { text } else { "" };
            json::members(object).map(|(name, value)| (Cow::Borrowed(&*spread.prefix) + name, value))
        });
        match Choice::among(members, name, is_exact).get().map_err(Failure::Invalid) {
            Ok(found) => found.map_or(Value::Null, |json| Value::json(json).into_owned()),
            Err(failure) => {
                self.faults.fail(name, failure, &Value::Null);
                Value::Null
            }
        }
    }

    fn explode(&mut self, arrays: &'a [(usize, Bound)], operations: &'a [Operation]) {
        let lists = arrays.iter().map(|(_, array)| match array.evaluate(&self.slots, &mut self.faults) {
            Value::Array(values) => values,
            _ => Arc::default(),
        });
        let lists: Vec<_> = lists.collect();
        for index in 0..lists.iter().map(|list| list.len()).max().unwrap_or(0) {
            for ((slot, _), list) in arrays.iter().zip(&lists) {
                self.slots[*slot] = list.get(index).cloned().unwrap_or_default();
            }
            let before = self.outputs.memory_bytes();
            self.operate(operations);
            if let Err(failure) = self.faults.spend(self.outputs.memory_bytes() - before + operations.len()) {
                return self.faults.fail("the result of EXPLODE", failure, &Value::Null);
            }
        }
    }

    /// Writes the row, or a tombstone.
    fn write(&mut self, is_row: bool) {
        let program = self.program;
        let slots = &self.slots;
        let key = match &program.key {
            KeyEnd::Unchanged => self.outputs.copy(self.input.key),
            KeyEnd::Columns(layout, range) if is_row => {
                self.outputs.part(|out| layout.write_unless_null(&slots[range.clone()], out))
            }
            KeyEnd::Converted(layout) => self.outputs.part(|out| layout.write(&self.key_values, out)),
            KeyEnd::Dropped | KeyEnd::Columns(..) => None,
        };
        let value = match &program.value {
            _ if !is_row => None,
            ValueEnd::Unchanged => self.outputs.copy(self.input.value),
            end => self.outputs.part(|out| write_value(end, slots, out)),
        };
        if self.may_return_placeholder
            && value.clone().is_some_and(|value| contains_placeholder(&self.outputs.bytes[value]))
        {
            warn_of_placeholder(&mut self.faults);
        }
        if let GroupEnd::Key(types, bounds, _) = &program.group {
            self.add_bounds(types.len() - bounds.len(), bounds);
            self.convert_key(types);
        }
        let group = match &program.group {
            GroupEnd::Slots(range) | GroupEnd::Partition(range) if is_row => Some(&self.slots[range.clone()]),
            GroupEnd::Key(..) if !self.key_values.is_empty() => Some(&self.key_values[..]),
            _ => None,
        };
        let null_key = match program.group {
            GroupEnd::Partition(_) => NullKey::Kept,
            GroupEnd::Key(.., null_key) => null_key,
            GroupEnd::None | GroupEnd::Slots(_) => NullKey::Dropped,
        };
        let has_null = group.is_some_and(|values| values.iter().any(Value::is_null));
        let group = if has_null && null_key == NullKey::Dropped { None } else { group };
        let group = group.and_then(|values| {
            self.outputs.part(|out| {
                write_partition_key(values, out);
                if has_null && null_key == NullKey::Marked {
                    out.push(b' ');
                }
                true
            })
        });
        let timestamp = if is_row { self.sink_time() } else { self.input.timestamp };
        let headers = self.outputs.copy_headers(&self.headers);
        self.outputs.list.push(Draft { offset: self.input.offset, timestamp, key, value, group, headers });
    }

    /// A record cannot have a time before 1970. Its readers in SQL use the column, and report a row that has no time
    /// there.
    fn sink_time(&mut self) -> Timestamp {
        let Some((slot, pattern)) = &self.program.time else { return self.input.timestamp };
        let doubts = &mut Doubts::counted(Role::Column, "the sink's TIMESTAMP", &mut self.faults);
        match to_time(self.slots[*slot].borrowed(), pattern.as_ref(), doubts) {
            Ok(Value::Timestamp(ms, _)) if ms >= 0 => Timestamp(ms),
            _ => self.input.timestamp,
        }
    }

    fn add_bounds(&mut self, columns: usize, bounds: &[WindowBoundWord]) {
        if !bounds.is_empty()
            && let Some(key) = self.input.key
            && let Ok((_, window)) = read_window(key)
        {
            self.key_values.truncate(columns);
            self.key_values.extend(bounds.iter().map(|bound| Value::Int(window[*bound as usize])));
        }
    }

    fn convert_key(&mut self, types: &[Option<Type>]) {
        for (value, ty) in self.key_values.iter_mut().zip(types) {
            let Some(ty) = ty else { continue };
            let old = mem::take(value);
            match old.clone().change_type(ty, false, &mut Doubts::counted(Role::Column, JOIN_KEY, &mut self.faults)) {
                Ok(new) => *value = new,
                Err(failure) => self.faults.fail(JOIN_KEY, failure, &old),
            }
        }
    }
}

/// The doubts about a column of the input. The rows of an earlier step were checked there.
#[inline]
fn doubts_of<'d>(column: &'d str, reader: &Reader, faults: &'d mut Faults) -> Doubts<'d> {
    match &reader.time {
        _ if !reader.is_source => Doubts::Settled,
        Some((time, _)) if time.label == column => Doubts::counted(Role::RowTime, column, faults),
        _ => Doubts::counted(Role::Column, column, faults),
    }
}

/// The value of a `TIMESTAMP` column as a time, or NULL.
#[expect(clippy::disallowed_methods, reason = "a pattern states its units")]
pub(crate) fn to_time<'a>(
    value: Value<'a>,
    pattern: Option<&TimePattern>,
    doubts: &mut Doubts<'_>,
) -> Result<Value<'a>, Failure> {
    let Some(pattern) = pattern else { return value.change_type(&Type::Timestamp, true, doubts) };
    match value.cast(&Type::String)? {
        Value::String(text) => pattern.parse(&text, &TimeZone::UTC).map(Value::computed_timestamp),
        null => Ok(null),
    }
}

fn header_struct<'a>((name, value): &CallHeader<'a>) -> Value<'a> {
    let value = value.map_or(Value::Null, |bytes| Value::Bytes(bytes.into()));
    Value::Struct([("key".into(), Value::String((*name).into())), ("value".into(), value)].into())
}
