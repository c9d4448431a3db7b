//! The parts of a processor's document that run on records: `row`, `select`, `call`, the sides of a join, and the
//! sink's row.
//!
//! A [`RowChain`] compiles consecutive parts into a [`RowProgram`]. That makes one pass over a batch: it scans each
//! value once, converts a column when an expression first needs it, and writes no JSON between the parts.

mod calls;
mod chain;
mod ends;
mod excess;
mod fields;
mod group_rows;
mod joins;
mod outcome;
mod program;
mod ranks;
mod routing;
mod run;

use std::sync::LazyLock;

use levada_api::{ProcessorDocument, ProcessorRow, ProcessorStep, RowKindWord, SelectStep};

use self::calls::follow_steps;
use crate::error::SqlError;
use crate::syntax::{ColumnDefinition, SelectItem, parse_select_list};
use crate::types::Type;

pub use calls::RowCall;
pub(crate) use calls::read_module_result;
pub(crate) use chain::pseudo_column;
pub use chain::{Columns, RowChain};
pub(crate) use fields::RowDecoder;
pub use group_rows::{GroupRow, GroupRows};
pub use joins::RowJoin;
pub(crate) use joins::bind_checked_key;
pub use outcome::{RowOutcome, RowOutput, RowRejection};
pub use program::RowProgram;
pub use ranks::Rank;
pub(crate) use routing::time_ms;
pub use routing::{Route, RouteValue, RoutedRecord, RoutingColumn, RoutingTerm};
pub(crate) use run::to_time;

/// Each row with which a document reads a topic, with the steps after it.
pub fn source_rows<'a>(document: &'a ProcessorDocument, topic: &str) -> Vec<(&'a ProcessorRow, &'a [ProcessorStep])> {
    let sides: Vec<_> = document.join.iter().flat_map(|join| [&join.left, &join.right]).collect();
    let inputs = sides.iter().flat_map(|side| &side.inputs).chain(&document.inputs);
    let mut rows: Vec<_> =
        inputs.filter(|input| input.topic == topic).map(|input| (&input.row, &input.steps[..])).collect();
    rows.extend(
        sides
            .iter()
            .filter(|side| side.inputs.is_empty() && side.topic == topic)
            .map(|side| (&side.row, &side.steps[..])),
    );
    if sides.is_empty() && document.inputs.is_empty() && document.sources.iter().any(|source| source.topic == topic) {
        static OPEN: LazyLock<ProcessorRow> = LazyLock::new(ProcessorRow::default);
        rows.push((document.row.as_ref().unwrap_or(&OPEN), &document.steps));
    }
    rows
}

/// Whether each column of a step's result is the column of its input with the same name.
pub fn keeps_places(step: &SelectStep) -> bool {
    let Some(columns) = &step.columns else { return true };
    parse_select_list(columns).unwrap_or_default().iter().all(|item| match item {
        SelectItem::All { .. } => true,
        SelectItem::Fields { .. } => false,
        SelectItem::Value { value, alias } => {
            value.as_column().is_some_and(|name| alias.as_ref().is_none_or(|alias| alias.text == name.text))
        }
    })
}

/// The columns and the undeclared fields of a source that its steps use, or pass on.
///
/// # Errors
/// If the row or a step is invalid.
pub fn read_columns(row: &ProcessorRow, steps: &[ProcessorStep]) -> Result<Vec<ColumnDefinition>, SqlError> {
    let selects = steps.iter().take_while(|step| matches!(step, ProcessorStep::Select(_))).count();
    follow_steps(RowChain::of_source(row)?, &steps[..selects])?.into_read_columns(row)
}

/// Compiles the inputs, the row, the steps, the join and the sink's row of a document. `results` has the columns of its
/// SQL aggregate, its rank or its `over`. The span of an error counts in the text of the part that has it.
pub(crate) fn check_rows(document: &ProcessorDocument, results: Option<&[(String, Type)]>) -> Result<(), SqlError> {
    let sides = document.join.iter().flat_map(|join| [&join.left, &join.right]);
    for input in sides.flat_map(|side| &side.inputs).chain(&document.inputs) {
        follow_steps(RowChain::of_source(&input.row)?, &input.steps)?;
    }
    let first = match &document.join {
        Some(join) => RowChain::of_rows(&RowJoin::new(join)?.columns()),
        None => RowChain::of_source(document.row.as_ref().unwrap_or(&ProcessorRow::default()))?,
    };
    let last = follow_steps(first, &document.steps)?;
    let mut last =
        results.map_or(last, |named| RowChain::of_rows(&Columns::of_aggregate(named).of_kind(document.over.is_none())));
    if let Some(after) = &document.after {
        let columns = last.columns().of_kind(after.kind == RowKindWord::Table);
        last = follow_steps(RowChain::of_rows(&columns), &after.steps)?;
    }
    document.sink.row.as_ref().map_or(Ok(()), |sink| last.into_sink(sink).map(drop))
}
