//! Follows a column of a persistent query's result back to the query's source.

use levada_api::{ProcessorAggregate, ProcessorDocument, ProcessorStep, SqlAggregate};

use super::equalities::input_column;
use crate::rows::RoutingTerm;
use crate::syntax::{Name, parse_columns, parse_expression};

/// For a term on the result of a stage, the same term on the stage's source: the rows that the first selects depend only on the records
/// that the second selects. None unless the stage passes the term's column unchanged, and combines only rows with one value in it.
#[must_use]
pub fn term_at_source(term: &RoutingTerm, stage: &ProcessorDocument) -> Option<RoutingTerm> {
    let ProcessorDocument { join: None, rank: None, over: None, stateful: None, .. } = stage else { return None };
    if !stage.inputs.is_empty() || stage.table.as_ref().is_some_and(|table| table.old_rows) {
        return None;
    }
    let mut name = parse_expression(&term.column.to_string()).ok()?.as_column()?.clone();
    if let Some(after) = &stage.after {
        name = before_steps(name, &after.steps)?;
    }
    match &stage.aggregate {
        Some(ProcessorAggregate { sql: Some(aggregate), .. }) if !aggregate.subtract => {
            name = group_column(&name, aggregate)?
        }
        Some(_) => return None,
        None => (),
    }
    term.moved_to(&stage.row.clone().unwrap_or_default(), before_steps(name, &stage.steps)?)
}

fn before_steps(name: Name, steps: &[ProcessorStep]) -> Option<Name> {
    steps.iter().try_rfold(name, |name, step| match step {
        ProcessorStep::Select(select) => input_column(&name, select.columns.as_deref()),
        ProcessorStep::Call(call) if name.find([&*call.column]) == Ok(None) => Some(name),
        _ => None,
    })
}

/// The column of `GROUP BY` that a column of the result shows.
fn group_column(name: &Name, aggregate: &SqlAggregate) -> Option<Name> {
    let name = input_column(name, aggregate.columns.as_deref())?;
    let input = parse_columns(&aggregate.input).ok()?;
    input.iter().any(|column| column.role.is_key() && column.name.text == name.text).then_some(name)
}
