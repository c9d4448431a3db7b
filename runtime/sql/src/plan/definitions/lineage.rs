//! Follows a column of a stored result back to the source of its query.

use levada_api::{KeyFormatWord, ProcessorAggregate, ProcessorDocument, ProcessorRow, ProcessorStep, SqlAggregate};

use crate::plan::reads::equalities::{input_column, named_item};
use crate::rows::{RoutingColumn, RoutingTerm};
use crate::syntax::{Expr, ExprKind, Name, parse_columns, parse_expression, parse_select_list};
use crate::types::Type;

impl RoutingColumn {
    /// The column of a stage's source that becomes this column of its result, by the rule of [`term_at_source`].
    pub fn passed_by(stage: &ProcessorDocument, name: &str, sql_type: &Type) -> Option<Self> {
        let name = name_at_source(Name::exact(name), stage)?;
        Self::unconverted(&stage.row.clone().unwrap_or_default(), name, sql_type)
    }
}

/// Translates a term on the result of a stage into the same term on the stage's source: the rows that the first selects
/// depend only on the records that the second selects. Returns `None` unless the stage passes the term's column
/// unchanged, and combines only rows with one value in it.
pub fn term_at_source(term: &RoutingTerm, stage: &ProcessorDocument) -> Option<RoutingTerm> {
    let name = parse_expression(&term.column.to_string()).ok()?.as_column()?.clone();
    term.moved_to(&stage.row.clone().unwrap_or_default(), name_at_source(name, stage)?)
}

/// Whether two rows of a stage without state have the same key only if their records have the same key.
pub fn keeps_keys(stage: &ProcessorDocument) -> bool {
    let Some(row) = &stage.row else { return false };
    let sink = stage.sink.row.clone().unwrap_or_default();
    if sink.format.key == KeyFormatWord::None || !stage.inputs.is_empty() {
        return false;
    }
    let passed = sink.key.iter().filter_map(|name| name_at_source(Name::exact(name), stage));
    sink.key.is_empty() || has_whole_key(row, &passed.collect::<Vec<_>>())
}

/// Whether the records of each group have one key. `steps` are all steps between `row` and the aggregate.
pub fn groups_by_key(row: &ProcessorRow, steps: &[ProcessorStep], aggregate: &SqlAggregate) -> bool {
    let input = parse_columns(&aggregate.input).unwrap_or_default();
    let mut passed = Vec::new();
    for key in input.into_iter().filter(|column| column.role.is_key()) {
        passed.extend(group_elements(&key.name, steps).into_iter().flatten().flatten());
        passed.extend(before_steps(key.name, steps));
    }
    has_whole_key(row, &passed)
}

fn has_whole_key(row: &ProcessorRow, names: &[Name]) -> bool {
    let columns = row.columns.as_deref().and_then(|text| parse_columns(text).ok()).unwrap_or_default();
    let mut key = columns.iter().filter(|column| column.role.is_key()).peekable();
    key.peek().is_some() && key.all(|column| names.iter().any(|name| name.means(&column.name.text)))
}

/// Returns a column's name in the source of a stage. It is the same column only if it has the same type.
fn name_at_source(mut name: Name, stage: &ProcessorDocument) -> Option<Name> {
    let ProcessorDocument { join: None, rank: None, over: None, stateful: None, .. } = stage else { return None };
    if !stage.inputs.is_empty() || stage.table.as_ref().is_some_and(|table| table.old_rows) {
        return None;
    }
    if let Some(after) = &stage.after {
        name = before_steps(name, &after.steps)?;
    }
    match &stage.aggregate {
        Some(ProcessorAggregate { sql: Some(aggregate), .. }) if !aggregate.subtract => {
            match input_column(&name, aggregate.columns.as_deref()) {
                Some(group) if is_group_key(&group, aggregate) => before_steps(group, &stage.steps),
                Some(_) => None,
                None => element_of_group(&name, aggregate, &stage.steps),
            }
        }
        Some(_) => None,
        None => before_steps(name, &stage.steps),
    }
}

fn before_steps(name: Name, steps: &[ProcessorStep]) -> Option<Name> {
    steps.iter().try_rfold(name, |name, step| match step {
        ProcessorStep::Select(select) => input_column(&name, select.columns.as_deref()),
        ProcessorStep::Call(call) if !name.means(&call.column) => Some(name),
        _ => None,
    })
}

fn is_group_key(name: &Name, aggregate: &SqlAggregate) -> bool {
    let input = parse_columns(&aggregate.input).unwrap_or_default();
    input.iter().any(|column| column.role.is_key() && column.name.text == name.text)
}

/// A query that keeps NULL as a group has one key, an array of its columns. With several types, these pass as `JSON`.
fn element_of_group(name: &Name, aggregate: &SqlAggregate, steps: &[ProcessorStep]) -> Option<Name> {
    let results = parse_select_list(aggregate.columns.as_deref()?).ok()?;
    let ExprKind::Index { value, index } = &without_cast(named_item(&results, name)?, None).kind else { return None };
    let key = value.as_column().filter(|key| is_group_key(key, aggregate))?;
    group_elements(key, steps)?.into_iter().nth(index.to_string().parse::<usize>().ok()?.checked_sub(1)?)?
}

/// Returns, for a group key that is an array, the source column that each element passes unchanged.
fn group_elements(key: &Name, steps: &[ProcessorStep]) -> Option<Vec<Option<Name>>> {
    let (ProcessorStep::Select(last), earlier) = steps.split_last()? else { return None };
    let inputs = parse_select_list(last.columns.as_deref()?).ok()?;
    let ExprKind::Array(elements) = &named_item(&inputs, key)?.kind else { return None };
    let columns = elements.iter().map(|element| without_cast(element, Some(&Type::Json)).as_column());
    Some(columns.map(|column| before_steps(column?.clone(), earlier)).collect())
}

/// Strips a cast. If `only` is set, a cast to any other type stays.
fn without_cast<'e>(expr: &'e Expr, only: Option<&Type>) -> &'e Expr {
    match &expr.kind {
        ExprKind::Cast { value, to } if only.is_none_or(|only| only == to) => value,
        _ => expr,
    }
}
