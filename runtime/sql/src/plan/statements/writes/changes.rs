//! `UPDATE`, and `DELETE` with any condition: a bounded query gives the place of each row, and the values that depend
//! on the row. Not here: how these values get into a record (`edit`), and how it is stored (`levada_queries`).

use levada_api::ProcessorRow;
use levada_model::{Offset, PartitionIndex, json};

use super::edit::{Assignment, NewValue, RowEdit, RowTime, Slot};
use super::{Evaluator, ProposedRows, delete_keys, layout_of};
use crate::error::{Span, SqlError};
use crate::faults::excerpt;
use crate::formats::ValueLayout;
use crate::functions::is_aggregate;
use crate::plan::catalog::{self, Catalog, Declaration};
use crate::plan::expressions::assigned_json::{self, JsonTarget};
use crate::plan::expressions::module_calls::is_explode;
use crate::plan::plan_expanded;
use crate::plan::planner::{Mode, Planner};
use crate::plan::statements::views;
use crate::plan::types::{Plan, QueryPlan, Settings};
use crate::rows::pseudo_column;
use crate::syntax::{ColumnDefinition, ColumnRole, Expr, ExprKind, Name, Query, SelectItem, Statement, StatementKind};
use crate::types::Type;

/// The first columns of the query, each with its name in a row.
const PLACE: [(&str, &str); 2] = [("ROWPARTITION", "at 0"), ("ROWOFFSET", "at 1")];

/// A statement that changes the rows which a query selects.
#[derive(Clone, Debug)]
pub struct ChangePlan {
    pub name: String,
    pub topic: String,
    /// The target's columns and formats.
    pub row: ProcessorRow,
    /// The query that gives one row for each row to change.
    pub query: QueryPlan,
    /// No row with another key is among them, if the condition shows that.
    pub keys: Option<Vec<Vec<u8>>>,
    /// The edit of an `UPDATE`, or `None` for `DELETE`.
    pub edit: Option<RowEdit>,
    /// Set for `INSERT … ON CONFLICT`.
    pub proposed: Option<ProposedRows>,
}

impl ChangePlan {
    /// Where the record of a row of the query is.
    pub fn place_of(row: &str) -> Option<(PartitionIndex, Offset)> {
        let [partition, offset] = PLACE.map(|(_, name)| json::member(row, name));
        Some((PartitionIndex(partition?.parse().ok()?), Offset(offset?.parse().ok()?)))
    }
}

pub(in crate::plan) fn update(
    statement: &Statement,
    (name, columns, query): (&Name, &[Name], &Query),
    catalog: &dyn Catalog,
    settings: &Settings<'_>,
) -> Result<Plan, SqlError> {
    let target = changed_table(name, "updated", catalog)?;
    let (layout, [_, schema]) = layout_of(&target, catalog, name.span)?;
    let planner = Planner::new(catalog, settings, Mode::Bounded);
    let mut evaluator = Evaluator::new(&planner);
    let mut assignments: Vec<Assignment> = Vec::new();
    let mut computed = Vec::new();
    for (column, value) in columns.iter().zip(query.expressions()) {
        let (slot, sql_type) = find_slot(column, &target, &layout.columns, layout.value)?;
        if assignments.iter().any(|earlier| earlier.slot.overlaps(&slot)) {
            return Err(SqlError::invalid(column.span, format!("{column} gets a second value here: remove one")));
        }
        check_one_row(value)?;
        let mut value = value.clone();
        let json_target = if target.row.columns.is_some() { JsonTarget::Column } else { JsonTarget::Field };
        assigned_json::mark(&mut value, &sql_type, json_target);
        let new = if is_literal(&value) {
            NewValue::Constant(evaluator.evaluate(&value, &sql_type)?)
        } else {
            let member = format!("new {}", computed.len());
            computed.push(SelectItem::Value { value, alias: Some(Name::exact(&member)) });
            NewValue::Computed { member, sql_type: Type::Null }
        };
        let row_time = RowTime::of(column, &target.row)?;
        assignments.push(Assignment { column: column.clone(), slot, sql_type, row_time, new });
    }
    let mut plan = select(statement, &target, Query { items: computed, ..query.clone() }, catalog, settings)?;
    for (assignment, value) in assignments.iter_mut().zip(query.expressions()) {
        let NewValue::Computed { member, sql_type } = &mut assignment.new else { continue };
        let column = plan.columns.iter().find(|column| column.name == *member).expect("the query selects it");
        check_type(value, &column.sql_type, &assignment.column, &assignment.sql_type)?;
        sql_type.clone_from(&column.sql_type);
        if *sql_type == Type::String && assignment.sql_type == Type::Json && target.row.columns.is_some() {
            plan.warnings.extend(edited_text_warning(value, &assignment.column));
        }
    }
    plan.warnings.append(&mut evaluator.warnings);
    let values = layout.columns.iter().filter(|column| column.role == ColumnRole::Value);
    let columns = values.map(|column| (column.name.text.clone(), column.sql_type.clone())).collect();
    let edit = RowEdit {
        assignments,
        format: target.row.format,
        columns: if target.row.columns.is_some() { Some(columns) } else { None },
        schema: schema.filter(|schema| schema.new.is_none()).map(|schema| schema.sink),
    };
    Ok(change(target, plan, Some(edit)))
}

pub(in crate::plan) fn delete(
    statement: &Statement,
    (name, query): (&Name, &Query),
    catalog: &dyn Catalog,
    settings: &Settings<'_>,
) -> Result<Plan, SqlError> {
    let target = changed_table(name, "deleted", catalog)?;
    if !statement.has_returning()
        && let Some(plan) = delete_keys(name, query, &target, catalog, settings)?
    {
        return Ok(plan);
    }
    let plan = select(statement, &target, query.clone(), catalog, settings)?;
    Ok(change(target, plan, None))
}

/// Checks that the list after `RETURNING` gives one row for each changed row. Its plan is that of a `SELECT`.
pub(in crate::plan) fn check_returning(statement: &Statement, catalog: &dyn Catalog) -> Result<(), SqlError> {
    let Some(query) = &statement.returning else { return Ok(()) };
    for part in query.expressions().into_iter().flat_map(Expr::parts) {
        let changes_rows = match &part.kind {
            ExprKind::Call { name, .. } => match catalog::find_function(name, catalog)? {
                Some(declared) => declared.is_aggregate,
                None => is_aggregate(name) || is_explode(part),
            },
            ExprKind::Over(_) => true,
            _ => false,
        };
        if changes_rows {
            let detail = format!(
                "RETURNING computes one row from each changed row, so it cannot have {}: return the columns that \
                 it reads",
                excerpt(part)
            );
            return Err(SqlError::invalid(part.span, detail));
        }
    }
    Ok(())
}

fn change(target: Declaration, query: QueryPlan, edit: Option<RowEdit>) -> Plan {
    // The changed table is the only one in `FROM`, and the queries in expressions come after it.
    let keys = query.sources.first().and_then(|source| source.keys.clone());
    let Declaration { name, topic, row, .. } = target;
    Plan::Change(Box::new(ChangePlan { name, topic, row, query, keys, edit, proposed: None }))
}

fn changed_table(name: &Name, done: &str, catalog: &dyn Catalog) -> Result<Declaration, SqlError> {
    views::reject_as_target(name, catalog)?;
    let target = catalog::target(name, catalog)?;
    if !target.is_table() {
        return Err(SqlError::invalid(
            name.span,
            format!("{name} is a stream: only the rows of a table can be {done}"),
        ));
    }
    Ok(target)
}

/// Plans the query, with the place of each row before its columns.
fn select(
    statement: &Statement,
    target: &Declaration,
    mut query: Query,
    catalog: &dyn Catalog,
    settings: &Settings<'_>,
) -> Result<QueryPlan, SqlError> {
    let span = query.from.as_ref().map_or(Span::default(), |source| source.span);
    let columns = target.columns()?;
    if let Some(own) = columns.iter().find(|own| PLACE.iter().any(|(name, _)| own.name.eq_ignore_ascii_case(name))) {
        let detail = format!("the column {} hides the place of each record: declare the table without it", own.name);
        return Err(SqlError::invalid(span, detail));
    }
    // `ON CONFLICT` has a second source with these columns.
    let table =
        query.from.as_ref().and_then(|source| source.alias.clone()).unwrap_or_else(|| Name::exact(&target.name));
    let location = PLACE.map(|(column, name)| {
        let column = ExprKind::Column { source: Some(table.clone()), name: Name { span, ..Name::exact(column) } };
        SelectItem::Value { value: Expr::new(column, span), alias: Some(Name::exact(name)) }
    });
    query.items.splice(..0, location);
    let select = Statement { kind: StatementKind::Select(query.into()), ..statement.clone() };
    let Plan::Query(plan) = plan_expanded(&select, catalog, settings)? else { unreachable!("it is a SELECT") };
    Ok(*plan)
}

/// Where a column of `SET` is in a value, and its type.
fn find_slot(
    name: &Name,
    target: &Declaration,
    columns: &[ColumnDefinition],
    layout: ValueLayout,
) -> Result<(Slot, Type), SqlError> {
    let is_open = target.row.columns.is_none();
    let names = columns.iter().map(|column| column.name.text.as_str());
    let found = name.find(names.clone())?;
    let reason = match found.map(|index| (index, &columns[index])) {
        Some((index, ColumnDefinition { name, sql_type, role: ColumnRole::Value })) => {
            let slot = match layout {
                ValueLayout::Object => Slot::Member(name.clone()),
                ValueLayout::Unwrapped | ValueLayout::Kafka => Slot::Whole,
                ValueLayout::Delimited(_) => {
                    Slot::Cell(columns[..index].iter().filter(|column| column.role == ColumnRole::Value).count())
                }
            };
            return Ok((slot, sql_type.clone()));
        }
        Some((_, column)) if !column.role.is_key() => "it is a header, and the headers of a row stay",
        None if name.is("ROWVALUE") && is_open => return Ok((Slot::Whole, Type::Json)),
        None if pseudo_column(name, false).is_none() => {
            return if is_open {
                Ok((Slot::Member(name.clone()), Type::Json))
            } else {
                Err(name.unknown("column", names))
            };
        }
        None if !name.is("ROWKEY") => "it describes the record, so name a column of the row",
        Some(_) | None => "it is the key, so INSERT a row with the new key, and DELETE the old row",
    };
    Err(SqlError::invalid(name.span, format!("{name} cannot be set: {reason}")))
}

/// A row that has changed is read again alone, so its value must not depend on the other selected rows.
fn check_one_row(value: &Expr) -> Result<(), SqlError> {
    for part in value.parts() {
        let reason = match &part.kind {
            ExprKind::Call { name, .. } if name.is("EXPLODE") => "gives many values, and SET takes one: write array[1]",
            ExprKind::Call { name, .. } if !is_aggregate(name) => continue,
            ExprKind::Call { .. } | ExprKind::Over(_) => "reads many rows, and SET reads one: put it into (SELECT …)",
            _ => continue,
        };
        return Err(SqlError::invalid(part.span, format!("{} {reason}", excerpt(part))));
    }
    Ok(())
}

/// Whether a value follows the rules of `INSERT`. A call does not, because a module may answer each row differently.
fn is_literal(value: &Expr) -> bool {
    let parts = value.parts();
    !parts.iter().any(|part| matches!(part.kind, ExprKind::Column { .. } | ExprKind::Call { .. } | ExprKind::Query(_)))
}

/// Warns about a `STRING` that is assigned to a `JSON` column. `CONCAT` has a warning of its own.
fn edited_text_warning(value: &Expr, column: &Name) -> Option<String> {
    let is_concat = matches!(&value.kind, ExprKind::Call { name, .. } if name.is("CONCAT") || name.is("CONCAT_WS"));
    let reads_column = value.parts().iter().any(|part| match &part.kind {
        ExprKind::Column { name, .. } => name.text.eq_ignore_ascii_case(&column.text),
        _ => false,
    });
    (reads_column && !is_concat).then(|| {
        format!(
            "{} is a string, which replaces the JSON in {column}: write (…)::JSON to parse it, or TO_JSON(…) to store \
             the string",
            excerpt(value)
        )
    })
}

/// A whole number may be too large for its column. That is checked for each row.
fn check_type(value: &Expr, from: &Type, column: &Name, to: &Type) -> Result<(), SqlError> {
    let narrows = matches!(
        (from, to),
        (Type::BigInt, Type::Int | Type::Timestamp)
            | (Type::Double, Type::Decimal { .. })
            | (Type::Timestamp, Type::Date)
    );
    if narrows || from.converts_to(to) {
        return Ok(());
    }
    let remedy = if from.casts_to(to) { format!(": write CAST(… AS {to})") } else { String::new() };
    Err(SqlError::invalid(value.span, format!("{} is {from}, but {column} is {to}{remedy}", excerpt(value))))
}
