//! The words that say which rows of a table a join sees. A query that runs once joins the current rows, unless the
//! table has `FOR SYSTEM_TIME AS OF`. In a query that continues, a stream gets the row of its record's time, unless the
//! table has `FOR CURRENT ROWS`.

use crate::error::SqlError;
use crate::plan::catalog::{self, Catalog, Declaration};
use crate::plan::expressions::names::Names;
use crate::plan::planner::{Mode, Planner};
use crate::plan::relations::relation::{Operation, Relation};
use crate::syntax::{Expr, ExprKind, Join, Name, Query, SelectItem, Source, SourceInput};

const RULE: &str = "FOR SYSTEM_TIME AS OF needs a stream that is joined with a stored table, on the table's key: write FROM stream s JOIN \
                    table FOR SYSTEM_TIME AS OF s.time t ON …, or remove the clause";

pub(in crate::plan) fn reject_first(query: &Query) -> Result<(), SqlError> {
    match query.from.as_ref().and_then(|from| from.as_of.as_ref()) {
        Some(time) => Err(SqlError::invalid(time.span, RULE)),
        None => Ok(()),
    }
}

/// Marks the tables in the rows of a source that has `FOR CURRENT ROWS`.
pub(in crate::plan) fn apply_current_rows(source: &Source, rows: &mut Relation) -> Result<(), SqlError> {
    let Some(span) = source.current_rows else { return Ok(()) };
    if rows.shape.kind.is_stream() {
        let detail = "these rows are a stream, and only a table has current rows: write FOR CURRENT ROWS after the table that \
                      the stream joins";
        return Err(SqlError::invalid(span, detail));
    }
    rows.change_scans(|scan| scan.is_current = scan.read.is_table);
    Ok(())
}

/// Whether a stored source is read as if it had `FOR CURRENT ROWS`. Without a stream, no join looks up the versions of
/// a table anyway.
pub(in crate::plan) fn implies_current_rows(source: &Source, declaration: &Declaration, planner: &Planner<'_>) -> bool {
    planner.mode == Mode::Bounded
        && declaration.is_table()
        && source.as_of.is_none()
        && !planner.is_in_as_of.get()
        && (declaration.is_mirrored() || planner.sources.borrow().iter().any(|source| !source.is_table))
}

/// Builds the rows of a source. The tables in an inner query with `FOR SYSTEM_TIME AS OF` keep their versions.
pub(in crate::plan) fn build_source<T>(source: &Source, planner: &Planner<'_>, build: impl FnOnce() -> T) -> T {
    let before = planner.is_in_as_of.replace(planner.is_in_as_of.get() || source.as_of.is_some());
    let rows = build();
    planner.is_in_as_of.set(before);
    rows
}

/// Checks the time of a join that has `FOR SYSTEM_TIME AS OF`, and notes the join for [`check_joins`].
pub(in crate::plan) fn check_time(query: &Query, clause: &Join, names: &mut Names<'_>) -> Result<(), SqlError> {
    let Some(time) = &clause.source.as_of else { return Ok(()) };
    let planner = names.planner;
    let time = names.resolve(time)?;
    planner.temporal_joins.borrow_mut().push(clause.span);
    let origin = time.as_column().and_then(|column| names.origin(column));
    let of_first = origin.filter(|origin| origin.source.is_none_or(|index| index == 0)).zip(query.from.as_ref());
    if !of_first.is_some_and(|(origin, from)| is_time(&origin.name, from, planner.catalog)) {
        planner.warn(format!(
            "each record gets the table's row of its own time, and not that of FOR SYSTEM_TIME AS OF {}: name the stream's time there, \
             which is ROWTIME, or the column of its property TIMESTAMP. Or write FOR CURRENT ROWS",
            names.shown(&time)
        ));
    }
    Ok(())
}

/// Checks, in the tree of a whole query, that each join with these words looks up the rows of a table.
pub(in crate::plan) fn check_joins(result: &Relation, planner: &Planner<'_>) -> Result<(), SqlError> {
    for span in planner.temporal_joins.borrow().iter().copied() {
        let mut relations = result.inputs_first().into_iter();
        let join = relations.find(|relation| matches!(&relation.operation, Operation::Join(join) if join.span == span));
        if !join.is_some_and(|join| !join.inputs[0].shape.is_table() && join.inputs[1].shape.is_table()) {
            return Err(SqlError::invalid(span, RULE));
        }
    }
    Ok(())
}

/// Whether a column of a source has the time of its rows. The relations do not tell that, because they drop unused
/// columns.
fn is_time(column: &Name, source: &Source, catalog: &dyn Catalog) -> bool {
    let query = match &source.input {
        _ if column.is("ROWTIME") => return true,
        SourceInput::Stored(name) => {
            let declared = catalog::source(name, catalog).ok().and_then(|found| found.0.row.timestamp);
            return column.find(declared.as_deref()) == Ok(Some(0));
        }
        SourceInput::Query(query) if source.columns.is_empty() => query,
        SourceInput::Query(_) | SourceInput::Set(_) => return false,
    };
    let mut inner_names = query.items.iter().filter_map(|item| match item {
        SelectItem::All { .. } => Some(column),
        SelectItem::Value { value: Expr { kind: ExprKind::Column { name, .. }, .. }, alias } => {
            let shown = alias.as_ref().unwrap_or(name);
            if column.text.eq_ignore_ascii_case(&shown.text) { Some(name) } else { None }
        }
        SelectItem::Value { .. } | SelectItem::Fields { .. } => None,
    });
    inner_names.next_back().zip(query.from.as_ref()).is_some_and(|(name, from)| is_time(name, from, catalog))
}
