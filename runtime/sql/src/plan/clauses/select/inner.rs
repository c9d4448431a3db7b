//! A query in `FROM`, and set operations. The outer query first sees its heading, and later says what it wants of it.
//!
//! The relation of an inner query has only named columns. For its `*` over undeclared fields, it gets a column for each
//! field that the outer query names. If that has a `*` too, it also gets the whole JSON object as a column.

use std::sync::Arc;

use super::Select;
use super::over::row_number;
use crate::error::{Span, SqlError};
use crate::plan::catalog::Column;
use crate::plan::clauses::grouping::{Clauses, Grouping};
use crate::plan::clauses::outputs::{Outputs, Spread};
use crate::plan::expressions::names::{Names, spread_column, without_prefix};
use crate::plan::expressions::{meanings, trees};
use crate::plan::planner::{Mode, Planner, Wish};
use crate::plan::relations::relation::{Operation, Relation};
use crate::plan::relations::shape::{Kind, Shape};
use crate::plan::types::OpenFields;
use crate::syntax::{Expr, ExprKind, Name, Query, SelectItem, SetKind, SetOperation, parse_expression};
use crate::types::Type;

/// One query, or the operands of a set operation.
pub(super) struct Inner<'a> {
    selects: Vec<Select<'a>>,
    set: Option<SetOperation>,
    pub(super) heading: Heading,
}

/// The columns of a query.
#[derive(Clone)]
pub(in crate::plan) struct Heading {
    pub(in crate::plan) columns: Vec<Column>,
    /// Each `*` over undeclared fields.
    pub(in crate::plan) spreads: Vec<OpenFields>,
}

/// What an outer query needs of an inner one.
#[derive(Clone, Default)]
pub(super) struct Wanted {
    /// For each column of the heading: its name, or none if it is not used.
    pub(super) names: Vec<Option<String>>,
    pub(super) fields: Vec<Name>,
    pub(super) has_spreads: bool,
    /// Indexes of columns, each with the largest value that a row may have there.
    pub(super) maximums: Vec<(usize, u64)>,
    pub(super) wish: Wish,
}

impl<'a> Inner<'a> {
    pub(super) fn of_query(query: &Arc<Query>, planner: &'a Planner<'a>) -> Result<Self, SqlError> {
        let select = Select::new(query.clone(), planner, Some(&[]))?;
        Ok(Self { heading: select.heading()?, selects: vec![select], set: None })
    }

    /// The columns have the names of the first operand, and the common types of all.
    pub(super) fn of_set(set: &SetOperation, planner: &'a Planner<'a>) -> Result<Self, SqlError> {
        let mut all = Self { set: Some(set.clone()), ..Self::of_query(&set.operands[0], planner)? };
        for query in &set.operands[1..] {
            let Self { selects, heading, .. } = Self::of_query(query, planner)?;
            let own = &mut all.heading;
            let count = heading.columns.len();
            if heading.spreads.iter().map(|spread| &spread.prefix).ne(own.spreads.iter().map(|spread| &spread.prefix)) {
                return Err(SqlError::invalid(
                    query.span,
                    "one query has a * over undeclared fields, and the other has not: name the columns",
                ));
            }
            if count != own.columns.len() {
                let detail = format!(
                    "this query has {count} columns, and the first one has {}: select the same number",
                    own.columns.len()
                );
                return Err(SqlError::invalid(query.span, detail));
            }
            for (own, other) in own.columns.iter_mut().zip(heading.columns) {
                own.add_meaning_of(&other);
                own.sql_type = own.sql_type.common(&other.sql_type).ok_or_else(|| {
                    let name = Name::exact(&own.name);
                    SqlError::invalid(
                        query.span,
                        format!(
                            "{name} is {} in the first query, but {} here: write CAST",
                            own.sql_type, other.sql_type
                        ),
                    )
                })?;
            }
            all.selects.extend(selects);
        }
        meanings::check_set(&all.heading.columns, !(set.kind == SetKind::Union && set.is_all), planner);
        Ok(all)
    }

    pub(super) fn build(mut self, wanted: &Wanted) -> Result<Relation, SqlError> {
        let Some(set) = self.set.take() else { return self.selects.remove(0).into_inner(wanted) };
        let planner = self.selects[0].names.planner;
        let mut wanted = wanted.clone();
        let is_plain = set.kind == SetKind::Union && set.is_all;
        let wish = wanted.wish;
        if !is_plain {
            // All columns decide whether two rows are equal.
            for (index, name) in wanted.names.iter_mut().enumerate() {
                name.get_or_insert_with(|| format!("column {index}"));
            }
            (wanted.has_spreads, wanted.maximums) = (true, Vec::new());
        }
        if !is_plain || wish == Wish::Table {
            wanted.wish = Wish::Any;
        }
        let mut operands = Vec::new();
        for select in self.selects {
            operands.push(in_common_types(select.into_inner(&wanted)?, &self.heading, &wanted, planner)?);
        }
        match set.kind {
            SetKind::Union if is_plain => Ok(union(operands, wish, planner.mode)),
            SetKind::Union => Select::distinct(union(operands, Wish::Any, planner.mode), set.span, planner),
            SetKind::Except | SetKind::Intersect => compare(operands, &set, planner),
        }
    }
}

impl Select<'_> {
    /// The relation of an inner query. It has the wanted columns, and perhaps more.
    pub(super) fn into_inner(mut self, wanted: &Wanted) -> Result<Relation, SqlError> {
        let Outputs { named, open } = std::mem::take(&mut self.outputs);
        // Without these rows, others would be within a `LIMIT`.
        if self.limit.is_none() && self.offset == 0 && self.distinct_on.is_empty() {
            self.maximums =
                wanted.maximums.iter().map(|(index, maximum)| (named[*index].value.clone(), *maximum)).collect();
        }
        let mut unwanted = Vec::new();
        for (output, name) in named.into_iter().zip(&wanted.names) {
            match name {
                Some(name) => self.outputs.push(name.clone(), output.value)?,
                None => unwanted.push(output.value),
            }
        }
        for field in &wanted.fields {
            if self.outputs.named.iter().all(|output| output.name != field.text) {
                let value = self.field_among(field, &open)?;
                self.outputs.push(field.text.clone(), value)?;
            }
        }
        if wanted.has_spreads || self.query.is_distinct {
            for (index, spread) in open.iter().enumerate() {
                let object = match spread.item.value() {
                    Some(value) => value.clone(),
                    None => self.names.column_of(0, &Name::exact("ROWVALUE"), self.query.span)?,
                };
                self.outputs.push(spread_column(index), object)?;
            }
        }
        // A column that no reader uses can still decide how many rows there are.
        for value in unwanted {
            if self.query.is_distinct || trees::find_call(&value, &|name| name.is("EXPLODE")).is_some() {
                self.outputs.push(self.outputs.unused_name("unused".to_owned()), value)?;
            }
        }
        let span = self.query.span;
        self.build(wanted.wish)?.checked(span)
    }

    /// The value of a field that one of these `*` passes.
    fn field_among(&mut self, field: &Name, open: &[Spread]) -> Result<Expr, SqlError> {
        let mut values: Vec<Expr> = Vec::new();
        for spread in open {
            let Some(rest) = without_prefix(field, &spread.prefix) else { continue };
            let value = match (spread.source, &spread.item) {
                (None, SelectItem::Fields { value, .. }) => {
                    Expr::new(ExprKind::Field { value: value.clone().into(), name: rest }, field.span)
                }
                (source, _) => self.names.column_of(source.unwrap_or(0), &rest, field.span)?,
            };
            let is_json = self.names.result_type(&value)? == Type::Json;
            values.push(if is_json { value } else { trees::cast(value, &Type::Json) });
        }
        values.dedup_by_key(|value| value.to_string());
        Ok(match <[Expr; 1]>::try_from(values) {
            Ok([only]) => only,
            Err(values) => Expr::call("COALESCE", values, field.span),
        })
    }
}

/// The rows of all operands. They are a table if one of them can change, or if all have keys and the reader needs a
/// table.
pub(super) fn union(operands: Vec<Relation>, wish: Wish, mode: Mode) -> Relation {
    let kinds = operands.iter().map(|operand| operand.shape.kind);
    let is_table = kinds.clone().any(|kind| kind == Kind::Table)
        || (wish == Wish::Table && kinds.clone().any(|kind| kind == Kind::Growing));
    // A bounded query has each row once.
    let kind =
        if is_table && mode != Mode::Bounded { Kind::Table } else { kinds.fold(operands[0].shape.kind, Kind::with) };
    Relation::union(operands, kind)
}

/// Projects an operand to the wanted columns, with the types of the heading.
fn in_common_types(
    rows: Relation,
    heading: &Heading,
    wanted: &Wanted,
    planner: &Planner<'_>,
) -> Result<Relation, SqlError> {
    let names = Names::of_columns(&rows.columns, planner);
    let mut outputs = Outputs::default();
    for column in &rows.columns {
        let value = Expr::column(&column.name, Span::default());
        let position = wanted.names.iter().position(|name| name.as_ref() == Some(&column.name));
        let value = match position.map(|at| &heading.columns[at].sql_type) {
            Some(common) if *common != column.sql_type => trees::cast(value, common),
            Some(_) => value,
            None if wanted.fields.iter().any(|field| field.text == column.name) => value,
            None if wanted.has_spreads && column.name.starts_with('*') => value,
            None => continue,
        };
        outputs.push(column.name.clone(), value)?;
    }
    rows.select(Vec::new(), outputs, &names)
}

/// `EXCEPT` and `INTERSECT`: equal rows of both operands form a group, which counts the rows of each. With `ALL`, equal
/// rows are numbered first, so that only those with the same number are equal.
fn compare(operands: Vec<Relation>, set: &SetOperation, planner: &Planner<'_>) -> Result<Relation, SqlError> {
    if set.is_all && planner.mode != Mode::Bounded {
        return Err(SqlError::invalid(
            set.span,
            "only a query that ends has EXCEPT ALL and INTERSECT ALL: remove ALL, or run it once",
        ));
    }
    let selected = Outputs::of_columns(&operands[0].columns)?;
    let mut tagged = Vec::new();
    for (side, mut rows) in operands.into_iter().enumerate() {
        if set.is_all {
            let call = row_number(selected.values().into_iter().cloned().collect(), Vec::new(), set.span);
            let number = Column::new("the copy", Type::BigInt);
            rows = rows.then(Operation::Over { calls: vec![(number.name.clone(), call)], grace_ms: Some(0) }, [number]);
        }
        let names = Names::of_columns(&rows.columns, planner);
        let mut outputs = Outputs::of_columns(&rows.columns)?;
        outputs.push("the side".to_owned(), Expr::new(ExprKind::Number(side.to_string()), set.span))?;
        tagged.push(rows.select(Vec::new(), outputs, &names)?);
    }
    let rows = union(tagged, Wish::Any, planner.mode);
    let having = match set.kind {
        SetKind::Except => r#"SUM("the side") = 0"#,
        _ => r#"SUM("the side") BETWEEN 1 AND COUNT(*) - 1"#,
    };
    let groups =
        rows.columns[..rows.columns.len() - 1].iter().map(|column| Expr::column(&column.name, set.span)).collect();
    let names = Names::of_columns(&rows.columns, planner);
    let subtracts = rows.shape.kind == Kind::Table;
    let clauses =
        Clauses { groups, outputs: selected, having: Some(parse_expression(having)?), has_array_key: true, subtracts };
    Grouping::new(clauses, &names)?.into_relation(rows, Vec::new(), Shape::of_kind(Kind::Table), &names)
}
