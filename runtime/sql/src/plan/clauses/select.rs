//! One `SELECT`, in two passes. The first resolves its names, from the inner queries to the outer ones, so each knows
//! the columns of its sources. The second builds its relations, from the outer queries to the inner ones, so each knows
//! what its reader needs.
//!
//! This file has the first pass. The second one is in `build`, and in the files beside that.

mod aggregates;
mod build;
mod inner;
mod keyed_groups;
mod over;
mod sources;
mod subqueries;

use std::sync::Arc;

use levada_model::Timestamp;

pub(in crate::plan) use self::inner::Heading;
use self::inner::Inner;
use super::joins::JoinClause;
use super::outputs::Outputs;
use super::temporal;
use crate::binder::bind_as;
use crate::error::SqlError;
use crate::faults::Faults;
use crate::plan::catalog::{Column, column_index};
use crate::plan::expressions::names::{NamedSource, Names};
use crate::plan::expressions::{meanings, module_calls, ratios, trees};
use crate::plan::planner::{Mode, Planner, Wish};
use crate::plan::reads::bounds::NoColumns;
use crate::plan::types::OpenFields;
use crate::syntax::{Expr, ExprKind, Name, Query, SelectItem, SortItem};
use crate::types::Type;
use crate::value::Value;

/// A `SELECT` whose names are resolved. The second pass changes its expressions, so that they always name the columns
/// of the relation that it has built so far.
pub(in crate::plan) struct Select<'a> {
    query: Arc<Query>,
    names: Names<'a>,
    /// The inner query of each source, or `None` for a stored source and for a function of earlier sources.
    inner: Vec<Option<Inner<'a>>>,
    joins: Vec<JoinClause>,
    /// The conditions that no relation applies yet.
    conditions: Vec<Expr>,
    outputs: Outputs,
    /// The group keys, or `None` if the query does not aggregate. If its window names a time, that is the last value.
    groups: Option<Vec<Expr>>,
    /// The sets of `ROLLUP` and its like, as indexes of the groups.
    sets: Vec<Vec<usize>>,
    having: Option<Expr>,
    qualify: Vec<Expr>,
    distinct_on: Vec<Expr>,
    partition: Vec<Expr>,
    order: Vec<SortItem>,
    limit: Option<u64>,
    offset: u64,
    /// Values of which no reader needs a larger one than this. For a rank, that is its limit.
    maximums: Vec<(Expr, u64)>,
    /// Whether it is the outermost query.
    is_result: bool,
    /// What its reader needs. The second pass knows that.
    wish: Wish,
}

impl<'a> Select<'a> {
    /// `outer` has the sources of the query in whose expression it stands. It is none for the outermost query.
    pub(in crate::plan) fn new(
        query: Arc<Query>,
        planner: &'a Planner<'a>,
        outer: Option<&[NamedSource]>,
    ) -> Result<Self, SqlError> {
        let mut select = Self {
            names: Names::of_query(&query, planner, outer.unwrap_or_default()),
            query: query.clone(),
            inner: Vec::new(),
            joins: Vec::new(),
            conditions: Vec::new(),
            outputs: Outputs::default(),
            groups: None,
            sets: Vec::new(),
            having: None,
            qualify: Vec::new(),
            distinct_on: Vec::new(),
            partition: Vec::new(),
            order: Vec::new(),
            limit: None,
            offset: 0,
            maximums: Vec::new(),
            is_result: outer.is_none(),
            wish: Wish::Any,
        };
        if query.is_values && planner.mode != Mode::Bounded {
            let detail =
                "VALUES has no records to follow: INSERT its rows into a table and read that, or run the query once";
            return Err(SqlError::invalid(query.span, detail));
        }
        if query.is_function && planner.mode != Mode::Bounded {
            let detail = "this function has no records to follow: give it a column of a stream, or run the query once";
            return Err(SqlError::invalid(query.span, detail));
        }
        temporal::reject_first(&query)?;
        query.sources().try_for_each(|source| select.add_source(source))?;
        meanings::check_sources(&select.names);
        for (clause, next) in query.joins.iter().zip(1..) {
            select.joins.push(JoinClause::new(clause, next, &mut select.names)?);
            temporal::check_time(&query, clause, &mut select.names)?;
        }
        if let Some(time) = &query.window_time {
            let time = select.names.resolve(time)?;
            select.names.window_time = meanings::of(&time, &select.names);
        }
        select.outputs = Outputs::of_items(&query.items, select.is_result, &mut select.names)?;
        select.resolve_clauses(&query).and(Ok(select))
    }

    /// The names and types of its columns, for the query around it.
    pub(in crate::plan) fn heading(&self) -> Result<Heading, SqlError> {
        let columns = self.outputs.named.iter().map(|output| self.names.result_column(&output.name, &output.value));
        Ok(Heading { columns: columns.collect::<Result<_, SqlError>>()?, spreads: self.open_fields() })
    }

    /// The columns of the outer query that it uses, as they are written.
    pub(in crate::plan) fn outer_columns(&self) -> &[Expr] {
        &self.names.outer_columns
    }

    pub(in crate::plan) fn open_fields(&self) -> Vec<OpenFields> {
        self.outputs.open.iter().map(|spread| spread.fields.clone()).collect()
    }

    /// Returns the `LIMIT` if it ends the query. With `ORDER BY`, a continuous query keeps its top-N instead.
    pub(in crate::plan) fn ending_limit(&self) -> Option<u64> {
        if self.mode() == Mode::Bounded || self.order.is_empty() { self.limit } else { None }
    }

    /// Whether it has `PARTITION BY`, or aggregates.
    pub(in crate::plan) fn makes_key(&self) -> bool {
        self.groups.is_some() || !self.partition.is_empty()
    }

    /// Adds the values of `PARTITION BY` as columns to a stored stream that selects `*`, because its sink needs them by
    /// name. A table whose columns come from a schema gets its `ROWKEY` in the same way.
    pub(in crate::plan) fn add_partition_columns(&mut self) -> Result<(), SqlError> {
        if self.mode() != Mode::Persistent
            || !self.query.items.iter().any(|item| matches!(item, SelectItem::All { .. }))
        {
            return Ok(());
        }
        if let ([source], None) = (&self.names.sources[..], &self.groups)
            && let Some(stored) = source.stored.as_ref().filter(|stored| stored.declaration.is_table())
            && stored.declaration.row.format.value.schema_type().is_some()
            && !source.columns.iter().any(|column| column.is_key)
        {
            let key = self.names.column_of(0, &Name::exact("ROWKEY"), self.query.span)?;
            self.outputs.carry(&key)?;
        }
        for (index, value) in self.partition.iter().enumerate() {
            if value.as_column().is_some() {
                self.outputs.carry(value)?;
            } else if self.outputs.position(value).is_none() {
                self.outputs.push(self.outputs.unused_name(format!("col_{index}")), value.clone())?;
            }
        }
        Ok(())
    }

    /// Gives the result the columns of a declared stream, which are matched by name. Those that are not selected are
    /// NULL.
    pub(in crate::plan) fn fit_into(&mut self, target: &[Column]) -> Result<(), SqlError> {
        if !self.outputs.open.is_empty() {
            return Err(SqlError::invalid(self.query.span, "the stream has declared columns: name them instead of *"));
        }
        let mut values = vec![None; target.len()];
        for output in &self.outputs.named {
            let name = Name { span: output.value.span, is_quoted: false, text: output.name.clone() };
            let index = column_index(&name, target)?;
            // A ratio is a `DOUBLE`, although it is written with decimals.
            let takes_ratio =
                matches!(target[index].sql_type, Type::Decimal { .. }) && ratios::has_division(&output.value);
            self.names
                .check_result(&output.value, if takes_ratio { &Type::Double } else { &target[index].sql_type })?;
            if values[index].replace(output.value.clone()).is_some() {
                return Err(SqlError::invalid(name.span, format!("the column {name} has two values: remove one")));
            }
        }
        self.outputs = Outputs::default();
        for (column, value) in target.iter().zip(values) {
            let value = value.unwrap_or(Expr::new(ExprKind::Null, self.query.span));
            let text = value.to_string();
            let from = self.names.result_type(&value)?;
            let value = trees::convert(value, &from, &column.sql_type);
            self.partition.iter_mut().filter(|part| part.to_string() == text).for_each(|part| *part = value.clone());
            self.outputs.push(column.name.clone(), value)?;
        }
        Ok(())
    }

    fn mode(&self) -> Mode {
        self.names.planner.mode
    }

    fn resolve_clauses(&mut self, query: &Query) -> Result<(), SqlError> {
        let is_all = self.groups_by_all();
        let (mut groups, indexes) =
            if is_all { (self.all_groups()?, Vec::new()) } else { self.resolve_key(&query.group_by.values)? };
        groups.extend(query.window_time.as_ref().map(|time| self.names.resolve(time)).transpose()?);
        self.sets = query.group_by.sets.iter().map(|set| set.iter().map(|index| indexes[*index]).collect()).collect();
        let aliases = self.outputs.aliases();
        self.having = query.having.as_ref().map(|having| self.names.resolve_with(having, &aliases)).transpose()?;
        if let Some(qualify) = &query.qualify {
            let qualify = self.names.resolve_with(qualify, &aliases)?;
            self.names.check_result(&qualify, &Type::Boolean)?;
            self.qualify = trees::conjuncts(qualify);
        }
        for item in &query.order_by {
            let value = self.sort_value(&item.value)?;
            self.order.push(SortItem { value, order: item.order });
        }
        self.distinct_on = query.distinct_on.iter().map(|value| self.sort_value(value)).collect::<Result<_, _>>()?;
        meanings::check_order(&mut self.order, &self.names);
        self.order.iter_mut().for_each(|item| meanings::order_by_length(&mut item.value, &self.names));
        let distinct = if query.is_distinct { self.outputs.values() } else { self.distinct_on.iter().collect() };
        self.check_equal_values(&groups.iter().collect::<Vec<_>>());
        self.check_equal_values(&distinct);
        let has_calls = self.results().into_iter().any(|value| self.names.find_aggregate(value).is_some());
        if has_calls || is_all || self.having.is_some() || !groups.is_empty() || !self.sets.is_empty() {
            let selected = self.outputs.named.iter_mut().map(|output| &mut output.value);
            let order = self.distinct_on.iter_mut().chain(self.order.iter_mut().map(|item| &mut item.value));
            let values = selected.chain(&mut self.having).chain(&mut self.qualify).chain(order);
            meanings::settle_results(values, &groups, &self.names);
            self.aggregate_keyed_columns(&groups)?;
            self.outputs.note_changes();
            self.groups = Some(groups);
        } else {
            self.partition = self.resolve_key(&query.partition_by)?.0;
        }
        // After the others, because the fields that it names would hide aliases.
        if let Some(condition) = &query.condition {
            self.conditions = self.names.condition(condition)?;
        }
        self.limit = query.limit.as_ref().map(|limit| self.row_count("LIMIT", limit)).transpose()?;
        self.offset = query.offset.as_ref().map_or(Ok(0), |offset| self.row_count("OFFSET", offset))?;
        self.complete_joins()
    }

    /// Whether it has `GROUP BY ALL`. A column, a field or an alias of that name wins.
    fn groups_by_all(&self) -> bool {
        let sources = &self.names.sources;
        let sampled = self.names.planner.settings.sampled_fields.iter().flat_map(|(_, fields)| fields);
        let mut names = sampled.chain(self.outputs.named.iter().map(|output| &output.name));
        self.query.group_by.has_only_all()
            && !sources.iter().any(|source| source.has_column("ALL"))
            && !names.any(|name| name.eq_ignore_ascii_case("ALL"))
    }

    /// The selected values that differ between rows, and have no aggregate.
    fn all_groups(&self) -> Result<Vec<Expr>, SqlError> {
        let mut key = Outputs::default();
        for value in self.outputs.values() {
            let is_of_rows = trees::columns(value).iter().any(|name| !self.names.is_window_bound(name));
            let has_over = value.parts().iter().any(|part| matches!(part.kind, ExprKind::Over(_)));
            if is_of_rows && !has_over && self.names.find_aggregate(value).is_none() {
                key.carry(value)?;
            }
        }
        Ok(key.named.into_iter().map(|part| part.value).collect())
    }

    /// The values of `GROUP BY` or `PARTITION BY`, each once, and the index of each item among them.
    fn resolve_key(&mut self, items: &[Expr]) -> Result<(Vec<Expr>, Vec<usize>), SqlError> {
        let mut key = Outputs::default();
        let mut indexes = Vec::new();
        for item in items {
            let value = self.resolve_item(item)?;
            key.carry(&value)?;
            indexes.extend(key.position(&value));
        }
        Ok((key.named.into_iter().map(|part| part.value).collect(), indexes))
    }

    /// Resolves an item of `GROUP BY`, `PARTITION BY` or `ORDER BY`: an expression, or a position in the select list.
    fn resolve_item(&mut self, item: &Expr) -> Result<Expr, SqlError> {
        let selected = self.outputs.aliases();
        let ExprKind::Number(digits) = &item.kind else { return self.names.resolve_with(item, &selected) };
        // After `*`, positions depend on the records.
        let known = self.outputs.open.first().map_or(selected.len(), |spread| spread.fields.at);
        match digits.parse::<usize>() {
            Ok(position) if (1..=known).contains(&position) => self.names.expand(selected[position - 1].1, item.span),
            _ => Err(SqlError::invalid(
                item.span,
                format!("no selected column has the position {digits}: write its name"),
            )),
        }
    }

    /// Resolves an item of `ORDER BY`, where the name of a selected column wins over a column of a source.
    fn sort_value(&mut self, item: &Expr) -> Result<Expr, SqlError> {
        let selected = self.outputs.named.iter().map(|output| output.name.as_str());
        match item.as_column().map(|name| name.find(selected)).transpose()?.flatten() {
            Some(index) => self.names.expand(&self.outputs.named[index].value, item.span),
            None => self.resolve_item(item),
        }
    }

    /// The value of `LIMIT` or `OFFSET`, such as `20`, `LEAST(?, 100)` or `? * 20`.
    fn row_count(&mut self, clause: &str, count: &Expr) -> Result<u64, SqlError> {
        module_calls::reject_calls(count, clause, self.names.planner.catalog)?;
        let parameter = count.parts().into_iter().find(|part| matches!(part.kind, ExprKind::Parameter(_)));
        let value = match self.names.resolve(count) {
            Ok(Expr { kind: ExprKind::Number(digits), .. }) if let Ok(count) = digits.parse() => return Ok(count),
            Ok(value) => whole_constant(&value),
            Err(error) if parameter.is_some() => return Err(error),
            Err(_) => None,
        };
        match value {
            Some(Value::Int(count @ 0..)) => Ok(count.cast_unsigned()),
            // Each run checks the page's value.
            Some(Value::Null) if parameter.is_some() && self.names.planner.settings.lacks_page_values => Ok(1),
            // The bearer of a ticket sees only an error at a `?`.
            _ => Err(SqlError::invalid(
                parameter.unwrap_or(count).span,
                format!("invalid {clause}: expected a whole number from 0"),
            )),
        }
    }
}

/// The value of a resolved expression, if that is a `BIGINT` which depends on no row and no clock.
fn whole_constant(expr: &Expr) -> Option<Value<'static>> {
    if expr.reads_clock() {
        return None;
    }
    let bound = bind_as(expr, &Type::BigInt, &mut NoColumns).ok()?;
    Some(bound.evaluate(&[], &mut Faults::new(Timestamp(0))).into_owned())
}
