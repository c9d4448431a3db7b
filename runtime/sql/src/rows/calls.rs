//! The step `call`: a module gets the arguments as the values of records, and its results become a column.

use levada_api::{CallStep, ProcessorStep};
use levada_extension::{CallBatch, CallRecord, EmittedPart, MalformedRecord, SectionWriter, Verdict};
use levada_model::json;

use super::chain::{Columns, RowChain};
use super::outcome::{Draft, Outputs, RowOutcome, RowRejection};
use super::program::{GroupEnd, KeyEnd, RowProgram, ValueEnd};
use super::run::Run;
use crate::binder::{bind, bind_as};
use crate::cast::expected;
use crate::error::SqlError;
use crate::faults::{Faults, excerpt};
use crate::formats::invalid;
use crate::limits::SQL_VALUE_BYTES_MAX;
use crate::syntax::{ExprKind, Name, parse_expression, parse_expressions, parse_type};
use crate::time_units::{Doubts, Role};
use crate::types::Type;
use crate::value::{Failure, Value};

/// A compiled `call`.
pub struct RowCall {
    step: usize,
    arguments: RowProgram,
    has_condition: bool,
    column: String,
    returns: Type,
    columns: Columns,
}

impl RowCall {
    /// Compiles the call of the step with this index, whose input rows have these columns.
    ///
    /// # Errors
    /// If its SQL is invalid for the columns.
    pub fn new(step: usize, call: &CallStep, columns: &Columns) -> Result<Self, SqlError> {
        if columns.named.iter().any(|column| column.0 == call.column) {
            return Err(invalid(format!("the column {} is there twice: rename one", Name::exact(&call.column))));
        }
        let mut chain = RowChain::of_rows(columns);
        let mut list = parse_expressions(&call.arguments)?;
        let mut condition = None;
        if let Some(when) = &call.when {
            let when = parse_expression(when)?;
            let bound = bind_as(&when, &Type::Boolean, &mut chain)?;
            condition = Some(chain.compute(vec![bound]).start);
            // An argument may fail for the other rows, which would give a warning.
            for argument in list.iter_mut().filter(|argument| argument.as_column().is_none()) {
                argument.kind =
                    ExprKind::Case { operand: None, branches: vec![(when.clone(), argument.clone())], otherwise: None };
            }
        }
        let list = list.iter().map(|argument| bind(argument, &mut chain)).collect::<Result<_, _>>()?;
        let slots = chain.compute(list);
        let returns = parse_type(&call.returns)?;
        let arguments = chain.into_program(KeyEnd::Dropped, ValueEnd::Arguments(slots, condition), GroupEnd::None);
        let mut columns = columns.clone();
        columns.named.push((call.column.clone(), returns.clone()));
        Ok(Self { step, arguments, has_condition: condition.is_some(), column: call.column.clone(), returns, columns })
    }

    /// The columns after it.
    pub fn columns(&self) -> Columns {
        self.columns.clone()
    }

    /// Runs it on a batch of JSON rows. `module` gets one batch with the arguments, and returns a verdict for each
    /// record.
    ///
    /// # Errors
    /// That of `module`, or if the batch is not in the format of a log.
    pub fn run<E: From<MalformedRecord>>(
        &self,
        batch: &CallBatch,
        module: impl FnOnce(&CallBatch) -> Result<Vec<Verdict>, E>,
    ) -> Result<RowOutcome, E> {
        let (run, rows, arguments) = self.prepare(batch)?;
        let verdicts = arguments.map(|arguments| module(&arguments)).transpose()?;
        Ok(self.finish(run, &rows, verdicts.unwrap_or_default()))
    }

    /// The records that have not failed, each with one output of the run; and the batch for the module.
    fn prepare<'a>(
        &'a self,
        batch: &'a CallBatch,
    ) -> Result<(Run<'a>, Vec<CallRecord<'a>>, Option<CallBatch>), MalformedRecord> {
        let mut run = Run::new(&self.arguments, batch.moment.time);
        let mut rows = Vec::new();
        for record in batch.records() {
            levada_model::cancellation_point();
            let record = record?;
            run.push_record(&record)?;
            if run.outputs.list.len() > rows.len() {
                rows.push(record);
            }
        }
        let mut writer = SectionWriter::default();
        let mut first = None;
        if !run.outcome.is_too_large {
            for (row, draft) in rows.iter().zip(&run.outputs.list) {
                let Some(value) = draft.value.clone() else { continue };
                writer.push(row.offset, row.timestamp, None, Some(&run.outputs.bytes[value]), &[]);
                first.get_or_insert(row);
            }
        }
        let section = first.map(|row| writer.finish(row.topic.clone(), row.partition));
        Ok((run, rows, section.map(|section| CallBatch { moment: batch.moment, sections: vec![section] })))
    }

    fn finish(&self, mut run: Run<'_>, rows: &[CallRecord<'_>], verdicts: Vec<Verdict>) -> RowOutcome {
        let arguments = std::mem::take(&mut run.outputs);
        let mut verdicts = verdicts.into_iter();
        let Outputs { bytes, list, .. } = arguments;
        for (row, draft) in rows.iter().zip(list) {
            run.faults.begin(row.offset);
            let start = run.outputs.bytes.len();
            let result = match draft.value.clone() {
                Some(argument) => Some((verdicts.next().unwrap_or(Verdict::Drop), &bytes[argument])),
                None if self.has_condition && row.value.is_some() => Some((Verdict::Drop, &[][..])),
                // A tombstone has no arguments, and passes.
                None => None,
            };
            let written = result.map(|(verdict, argument)| {
                self.write_row(row, &verdict, argument, &mut run.faults, &mut run.outputs.bytes)
            });
            match written.transpose() {
                Ok(written) => {
                    let value = written.map(|()| start..run.outputs.bytes.len());
                    let key = run.outputs.copy(row.key);
                    run.outputs.list.push(Draft { key, value, ..draft });
                }
                Err(reason) => {
                    let step = Some(self.step);
                    let is_too_large = run.faults.too_large().is_some();
                    run.outcome.rejected.push(RowRejection { offset: row.offset, step, reason, is_too_large });
                }
            }
        }
        run.outcome.rejected.sort_by_key(|rejection| rejection.offset);
        run.outcome.passed = vec![(self.step, run.outputs.list.iter().map(|draft| draft.offset).collect())];
        run.finish()
    }

    /// Writes the row with the result as its last member.
    fn write_row(
        &self,
        row: &CallRecord<'_>,
        verdict: &Verdict,
        argument: &[u8],
        faults: &mut Faults,
        out: &mut Vec<u8>,
    ) -> Result<(), String> {
        let result = match verdict {
            Verdict::Reject(reason) => return Err(reason.clone()),
            Verdict::Pass => Some(argument),
            Verdict::Drop => None,
            Verdict::Emit(records) if records.len() > 1 => {
                return Err(format!("the module emitted {} records, but a function has one result", records.len()));
            }
            Verdict::Emit(records) => records.first().and_then(|record| match &record.value {
                EmittedPart::Input => Some(argument),
                EmittedPart::Given(value) => value.as_deref(),
            }),
        };
        let value =
            result.map_or(Value::Null, |result| read_module_result(result, &self.column, &self.returns, faults));
        if let Some(reason) = faults.too_large() {
            return Err(reason.to_owned());
        }
        let members =
            row.value.and_then(|row| row.trim_ascii_end().strip_suffix(b"}")).ok_or("the row is no JSON object")?;
        out.extend_from_slice(members);
        if !members.trim_ascii_end().ends_with(b"{") {
            out.push(b',');
        }
        json::write_string(&self.column, out);
        out.push(b':');
        value.write_json(out);
        out.push(b'}');
        Ok(())
    }
}

/// A module's result in the declared type. One that does not fit is NULL, and is counted for `subject`.
pub(crate) fn read_module_result<'a>(result: &'a [u8], subject: &str, ty: &Type, faults: &mut Faults) -> Value<'a> {
    let json = json::check(result);
    let value = match json {
        _ if result.len() > SQL_VALUE_BYTES_MAX => Err(Failure::TooLarge),
        Ok(json) => Value::read_json(json, ty, &mut Doubts::counted(Role::Column, subject, faults)),
        Err(_) => Err(expected(&Type::Json)),
    };
    value.unwrap_or_else(|failure| {
        let example = json.map_or_else(|_| Value::String(String::from_utf8_lossy(result)), Value::json);
        faults.fail(&excerpt(&subject), failure, &example);
        Value::Null
    })
}

/// The chain in which these steps end.
pub(super) fn follow_steps(mut chain: RowChain, steps: &[ProcessorStep]) -> Result<RowChain, SqlError> {
    for (index, step) in steps.iter().enumerate() {
        match step {
            ProcessorStep::Select(select) => chain.select(index, select)?,
            ProcessorStep::Call(call) => {
                chain = RowChain::of_rows(&RowCall::new(index, call, &chain.columns())?.columns())
            }
            ProcessorStep::Filter(_) | ProcessorStep::Rekey(_) => chain = RowChain::of_rows(&chain.columns()),
            _ => chain = RowChain::of_rows(&chain.columns().opened()),
        }
    }
    Ok(chain)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use levada_model::Timestamp;

    use super::*;

    #[test]
    fn a_result_in_seconds_is_used_with_a_warning() {
        let mut faults = Faults::new(Timestamp(0));
        let time = read_module_result(b"1767225605", "f", &Type::Timestamp, &mut faults);
        assert_matches!(time, Value::Timestamp(1_767_225_605, _));
        assert!(faults.take()[0].cause.contains("a time in f that is read as milliseconds, but looks like seconds"));
    }
}
