//! The aggregate of a query that is a module: the records and the groups that the module gets.

use bytes::Bytes;
use levada_extension::{CallBatch, Group, Groups, ModuleCallError, SectionWriter};

use super::aggregator::{check_size, of_group};
use super::encoding::failed;
use super::state::module_part;
use crate::expression::Bound;
use crate::faults::Faults;

use crate::limits::SQL_AGGREGATE_CALL_BYTES_MAX;
use crate::rows::{RowDecoder, read_module_result};
use crate::types::Type;
use crate::value::Value;

pub(super) struct ModuleCall {
    /// As it is written, for messages.
    pub(super) text: String,
    pub(super) arguments: Vec<Bound>,
    pub(super) returns: Type,
}

impl ModuleCall {
    /// The same records, whose values are the argument as JSON. Several arguments are an array.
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
                    all => {
                        Value::Array(all.iter().map(|it| it.evaluate(&row, faults)).collect()).write_json(&mut value)
                    }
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

/// The same groups, with the module's parts of their accumulators.
pub(super) fn module_groups(groups: &Groups) -> Result<Groups, ModuleCallError> {
    let inner = groups.groups.iter().map(|group| {
        let parts = group.accumulators.iter().map(|whole| module_part(whole).map(|part| whole.slice_ref(part)));
        let accumulators = parts.collect::<Result<Vec<Bytes>, _>>().map_err(|error| of_group(error, &group.key))?;
        Ok(Group { key: group.key.clone(), window: group.window, accumulators, records: group.records.clone() })
    });
    Ok(Groups { moment: groups.moment, groups: inner.collect::<Result<_, ModuleCallError>>()? })
}

/// The module's answers, if there are as many as expected.
pub(super) fn counted<T>(answers: Vec<T>, expected: usize) -> Result<Vec<T>, ModuleCallError> {
    match answers.len() {
        count if count == expected => Ok(answers),
        count => Err(failed(format!("the module returned {count} results; expected {expected}"))),
    }
}
