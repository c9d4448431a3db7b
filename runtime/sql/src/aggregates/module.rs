//! The aggregates of a query that a module computes: the records and the groups that the module gets.

use std::sync::Arc;

use bytes::Bytes;
use levada_extension::{Aggregator, CallBatch, Group, Groups, ModuleCallError, SectionWriter};

use super::aggregator::{check_size, of_group};
use super::encoding::{Reader, StateError, failed, put_bytes};
use super::state::module_part;
use crate::expression::Bound;
use crate::faults::Faults;

use crate::limits::SQL_AGGREGATE_CALL_BYTES_MAX;
use crate::rows::{RowDecoder, read_module_result};
use crate::types::Type;
use crate::value::Value;

pub(super) struct ModuleCall {
    /// The call as it is written in the query, for messages.
    pub(super) text: String,
    pub(super) arguments: Vec<Bound>,
    pub(super) returns: Type,
}

/// The module with the config of each call. With several calls, its part of an accumulator has theirs in order, each
/// with its length.
pub(super) struct CalledModules(pub(super) Vec<Arc<dyn Aggregator>>);

impl ModuleCall {
    /// Returns the batch with each record's value replaced by the argument as JSON. Several arguments are an array.
    pub(super) fn batch(
        &self,
        batch: &CallBatch,
        decoder: &RowDecoder,
        faults: &mut Faults,
    ) -> Result<CallBatch, ModuleCallError> {
        let mut records = batch.records();
        let mut sections = Vec::new();
        let mut row = Vec::new();
        let mut value = Vec::new();
        let mut bytes = 0;
        for section in &batch.sections {
            let mut writer = SectionWriter::default();
            for record in records.by_ref().take(section.record_count as usize) {
                let record = record?;
                faults.begin(record.offset);
                decoder.decode(record.value.unwrap_or(b"{}"), &mut row, faults);
                value.clear();
                match &self.arguments[..] {
                    [only] => only.evaluate(&row, faults).write_json(&mut value),
                    all => Value::Array(all.iter().map(|argument| argument.evaluate(&row, faults)).collect())
                        .write_json(&mut value),
                }
                bytes += value.len();
                check_size(faults, bytes > SQL_AGGREGATE_CALL_BYTES_MAX)?;
                writer.push(record.offset, record.timestamp, record.key, Some(&value), &[]);
            }
            sections.push(writer.finish(section.topic.clone(), section.partition));
        }
        Ok(CallBatch { moment: batch.moment, sections })
    }

    /// The module's result in the declared type. Without a result it is NULL.
    pub(super) fn value<'a>(&self, result: Option<&'a [u8]>, faults: &mut Faults) -> Value<'a> {
        result.map_or(Value::Null, |result| read_module_result(result, &self.text, &self.returns, faults))
    }
}

impl CalledModules {
    /// The answers of each call, which gets its index, and the groups with its own accumulators.
    pub(super) fn call_each<T>(
        &self,
        groups: &Groups,
        expected: usize,
        mut call: impl FnMut(usize, &dyn Aggregator, &Groups) -> Result<Vec<T>, ModuleCallError>,
    ) -> Result<Vec<Vec<T>>, ModuleCallError> {
        let modules = self.0.iter().enumerate();
        modules
            .map(|(index, module)| counted(call(index, &**module, &self.groups_of(index, groups)?)?, expected))
            .collect()
    }

    /// Runs calls that return accumulators. Returns the module's part of each new one, or none without a module.
    pub(super) fn new_parts(
        &self,
        groups: &Groups,
        expected: usize,
        call: impl FnMut(usize, &dyn Aggregator, &Groups) -> Result<Vec<Bytes>, ModuleCallError>,
    ) -> Result<Vec<Bytes>, ModuleCallError> {
        let mut answers = self.call_each(groups, expected, call)?;
        if answers.len() <= 1 {
            return Ok(answers.pop().unwrap_or_default());
        }
        let parts = (0..expected).map(|index| {
            let mut part = Vec::new();
            answers.iter().for_each(|of_call| put_bytes(&mut part, &of_call[index]));
            Bytes::from(part)
        });
        Ok(parts.collect())
    }

    fn groups_of(&self, call: usize, groups: &Groups) -> Result<Groups, ModuleCallError> {
        let inner = groups.groups.iter().map(|group| {
            let parts =
                group.accumulators.iter().map(|whole| self.part_of(call, whole).map(|part| whole.slice_ref(part)));
            let accumulators = parts.collect::<Result<Vec<Bytes>, _>>().map_err(|error| of_group(error, &group.key))?;
            Ok(Group { key: group.key.clone(), window: group.window, accumulators, records: group.records.clone() })
        });
        Ok(Groups { moment: groups.moment, groups: inner.collect::<Result<_, ModuleCallError>>()? })
    }

    fn part_of<'a>(&self, call: usize, accumulator: &'a [u8]) -> Result<&'a [u8], StateError> {
        let part = module_part(accumulator)?;
        if self.0.len() == 1 {
            return Ok(part);
        }
        let mut reader = Reader(part);
        for _ in 0..call {
            reader.bytes()?;
        }
        reader.bytes()
    }
}

/// The module's answers, if there are as many as expected.
fn counted<T>(answers: Vec<T>, expected: usize) -> Result<Vec<T>, ModuleCallError> {
    match answers.len() {
        count if count == expected => Ok(answers),
        count => Err(failed(format!("the module returned {count} results; expected {expected}"))),
    }
}
