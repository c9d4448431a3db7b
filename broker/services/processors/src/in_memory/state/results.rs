//! The results of an operator in memory as records, each with its cause.

use std::sync::Arc;

use bytes::Bytes;
use levada_extension::{ModuleCallError, Moment, SectionWriter};
use levada_model::{Offset, Timestamp};
use levada_sql::SqlAggregator;
use levada_streams::{Calls, ONE_GROUP, Outcome, Row};

use super::{Results, State};
use crate::in_memory::tally::{Cause, Subject, Tally};
use crate::in_memory::types::RunError;
use crate::kinds::properties::FailingUnit;
use crate::operator::OperatorPlan;
use crate::operator::emitted::{complete_record, handled_inputs};
use crate::steps::outcome::Rejection;
use crate::tasks::operator::output::describe_failed;

impl State {
    /// The row of an aggregate without `GROUP BY` that has had no record.
    pub(super) fn empty_group(&self, moment: Moment) -> Outcome {
        let row = Row {
            key: ONE_GROUP.into(),
            window: None,
            timestamp: Timestamp(0),
            value: None,
            accumulator: Bytes::new(),
        };
        match self.aggregator.value_without_records(moment.time) {
            Ok(value) => Outcome { rows: vec![Row { value, ..row }], ..Outcome::default() },
            Err(error) => Outcome { failed: vec![(row, error)], ..Outcome::default() },
        }
    }

    /// Adds the results and the failures of an outcome. `first` is the index of the first output that the outcome has
    /// used.
    pub(super) fn add_results(
        &self,
        first: usize,
        outcome: &Outcome,
        calls: Calls<'_>,
        tally: &mut Tally,
        (batch, causes): &mut Results,
    ) -> Result<(), RunError> {
        let last = self.merged.last;
        let mut sections = self.operator_plan.form.records(outcome, calls).sections;
        let first_cause = causes.len() as u64;
        for row in &outcome.rows {
            let subject =
                if tally.trace.is_some() { Subject::Window(Arc::from(&*row.key), row.window) } else { Subject::Record };
            causes.push(Cause { subject, ..Cause::of_record(last) });
        }
        let positions =
            outcome.pairs.iter().map(|pair| pair.record.map_or(last, |index| self.merged.origins[first + index].0));
        causes.extend(positions.map(Cause::of_record));
        let mut emitted = SectionWriter::default();
        let handled = handled_inputs(outcome.handled.clone());
        for (index, emission) in (0..).zip(&outcome.emitted) {
            let inputs = handled.as_deref().unwrap_or_else(|| &self.merged.outputs[first..]);
            let (timestamp, record) = complete_record(emission, inputs, self.operator_plan.sink_format);
            emitted.push(Offset(index), timestamp, record.key.as_deref(), record.value.as_deref(), &record.headers);
            let subject =
                if emission.input.is_some() { Subject::Record } else { Subject::Timer(Arc::from(&*emission.key)) };
            let waited = emission.input.and_then(|input| outcome.handled.get(input));
            let position = waited.map_or(last, |record| tally.place_of(record));
            causes.push(Cause { position, subject, output: emission.output });
        }
        if !outcome.emitted.is_empty() {
            sections.push(emitted.finish(calls.topic.clone(), calls.partition));
        }
        for mut section in sections {
            section.base_offset = section.base_offset.advance(first_cause);
            batch.sections.push(section);
        }
        if let Some((record, error)) = outcome.failed_record.as_deref() {
            tally.note_missing_output(error);
            let rejection = rejection(&self.operator_plan, error, error.to_string());
            tally.reject(tally.place_of(record), Some(&record.group), None, &rejection)?;
        }
        for (row, error) in &outcome.failed {
            tally.note_missing_output(error);
            let unit = self.operator_plan.properties.failing_unit;
            let timer = (unit == FailingUnit::Timer).then_some(row.timestamp);
            let subject = describe_failed(unit, row);
            let rejection = rejection(&self.operator_plan, error, format!("{subject} failed: {error}"));
            tally.reject(last, Some(&row.key), timer, &rejection)?;
        }
        Ok(())
    }
}

pub(super) fn rejection(operator_plan: &OperatorPlan, error: &ModuleCallError, reason: String) -> Rejection {
    Rejection {
        module: operator_plan.module().cloned(),
        stopped_by: error.stopped_by(),
        is_too_large: SqlAggregator::is_too_large(error),
        ..Rejection::new(reason)
    }
}
