//! `UNNEST` or `GENERATE_SERIES` of the columns of earlier sources. Such a source has no rows of its own: its join is a
//! select list with `EXPLODE`. Not here: the place of that list among the other joins (`joins`).

use levada_api::JoinKindWord;

use super::joins::SourceSet;
use super::outputs::Outputs;
use super::select::Heading;
use crate::error::SqlError;
use crate::plan::catalog::Column;
use crate::plan::expressions::names::Names;
use crate::plan::expressions::{clock, trees};
use crate::syntax::{Expr, ExprKind, Join, JoinCondition, Name, Query, SelectItem, Source, SourceInput};
use crate::types::Type;

/// The query of a source that is a function of columns.
pub(in crate::plan) fn function(source: &Source) -> Option<&Query> {
    let SourceInput::Query(query) = &source.input else { return None };
    let mut columns = query.expressions().into_iter().flat_map(trees::columns);
    let mut parts = query.expressions().into_iter().flat_map(Expr::parts);
    let uses_columns = query.is_function
        && (columns.any(|name| clock::value(name).is_none())
            || parts.any(|part| matches!(part.kind, ExprKind::Column { source: Some(_), .. })));
    uses_columns.then_some(query)
}

/// The names of its columns. They get their types in [`elements`], because no name can be resolved before all sources
/// are known.
pub(in crate::plan) fn heading(function: &Query) -> Heading {
    let columns = function.items.iter().filter_map(|item| match item {
        SelectItem::Value { alias: Some(name), .. } => Some(Column::new(&name.text, Type::Null)),
        _ => None,
    });
    Heading { columns: columns.collect(), spreads: Vec::new() }
}

/// The columns that the function adds to the joined rows. `next` is the index of its source.
pub(in crate::plan) fn elements(
    function: &Query,
    clause: &Join,
    next: usize,
    names: &mut Names<'_>,
) -> Result<Outputs, SqlError> {
    check_clause(clause)?;
    let span = function.span;
    let mut elements = Outputs::default();
    names.visible = next;
    for (index, value) in function.expressions().into_iter().enumerate() {
        let value = names.resolve(value)?;
        let is_constant = trees::columns(&value).is_empty() && !trees::has_subquery(&value);
        if !is_constant && !SourceSet::before(next).has_columns_of(&value, names) {
            let detail = "this function can use the columns of the sources before it, but no query and no outer column: \
                          compute its arguments in an inner query";
            return Err(SqlError::invalid(span, detail));
        }
        names.type_of(&value)?;
        let name = Name::exact(&names.sources[next].columns[index].name);
        names.sources[next].columns[index] = names.result_column(&name.text, &value)?;
        let column = names.column_of(next, &name, span)?;
        elements.push(column.as_column().expect("it is a column").text.clone(), value)?;
    }
    if clause.kind == JoinKindWord::Left {
        // The longest array decides the number of rows.
        let one = Expr::new(ExprKind::Array(vec![Expr::new(ExprKind::Boolean(true), span)]), span);
        elements.push(names.new_name("kept"), Expr::call("EXPLODE", vec![one], span))?;
    }
    Ok(elements)
}

fn check_clause(clause: &Join) -> Result<(), SqlError> {
    let is_always = matches!(clause.condition, JoinCondition::On(Expr { kind: ExprKind::Boolean(true), .. }));
    let is_known = clause.kind == JoinKindWord::Inner || (clause.kind == JoinKindWord::Left && is_always);
    if is_known && clause.within_ms.is_none() && clause.grace_ms.is_none() {
        return Ok(());
    }
    let detail = "each row is joined with its own elements: write CROSS JOIN, or LEFT JOIN … ON TRUE to keep a row without \
                  elements, and choose elements with FILTER(array, x => …)";
    Err(SqlError::invalid(clause.span, detail))
}
