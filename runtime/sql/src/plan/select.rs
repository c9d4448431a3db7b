//! From `SELECT` to stages, for each kind of query. Not here: their sinks, and what `WITH` sets.

use levada_api::{EmitWord, KeyFormatWord, ProcessorAggregate, ProcessorRow, ProcessorTable, RowFormat};

use super::catalog::{Catalog, Column, column_index, row_kind};
use super::grouping::{self, Clauses, Grouping};
use super::joins::{Joins, Shape};
use super::names::Names;
use super::outputs::Outputs;
use super::stages::{Stages, stage_row};
use super::types::{OpenFields, QuerySource, Settings, SortKey, Stage};
use super::{bounds, expectations, ratios, trees};
use crate::error::{Span, SqlError};
use crate::syntax::{Expr, ExprKind, Name, Query};
use crate::types::Type;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Bounded,
    Push,
    Persistent,
}

/// A query whose names are resolved.
pub(super) struct Select<'a> {
    query: &'a Query,
    mode: Mode,
    names: Names<'a>,
    joins: Joins,
    conditions: Vec<Expr>,
    outputs: Outputs,
    /// How many of the named outputs were selected. `ORDER BY` adds the others.
    selected: usize,
    /// None unless it aggregates.
    groups: Option<Vec<Expr>>,
    having: Option<Expr>,
    /// Indexes of outputs, each with whether it is descending.
    order: Vec<(usize, bool)>,
    /// Of the result.
    shape: Shape,
    /// The indexes of the outputs that are its key, in the key's order. There are none unless all are selected.
    key: Vec<usize>,
}

/// The stages of a query, and its result.
pub(super) struct Compiled {
    pub(super) stages: Vec<Stage>,
    pub(super) sources: Vec<QuerySource>,
    pub(super) columns: Vec<Column>,
    pub(super) hidden_columns: Vec<String>,
    pub(super) open_fields: Vec<OpenFields>,
    pub(super) order_by: Vec<SortKey>,
    pub(super) shape: Shape,
    /// The names of the key columns, in the key's order.
    pub(super) key: Vec<String>,
    pub(super) is_windowed: bool,
    /// That of the first source. A key from `GROUP BY` or `PARTITION BY` is text, so that a look-up finds it.
    pub(super) format: RowFormat,
}

impl<'a> Select<'a> {
    pub(super) fn new(
        query: &'a Query,
        mode: Mode,
        catalog: &'a dyn Catalog,
        settings: &Settings<'a>,
    ) -> Result<Self, SqlError> {
        let mut names = Names::new(catalog, settings.params);
        names.has_window = query.window.is_some();
        names.sampled_fields = settings.sampled_fields;
        names.add_source(&query.from)?;
        query.joins.iter().try_for_each(|join| names.add_source(&join.source))?;
        let joins = Joins::new(&query.joins, mode == Mode::Bounded, &mut names)?;
        let outputs = Outputs::of_items(&query.items, &mut names)?;
        let (selected, shape) = (outputs.named.len(), joins.shape.clone());
        let (conditions, groups, having, order, key) = Default::default();
        let mut select =
            Self { query, mode, names, joins, conditions, outputs, selected, groups, having, order, shape, key };
        select.resolve_clauses()?;
        select.check_clauses()?;
        select.find_key()?;
        if mode != Mode::Persistent || !settings.has_older_node {
            for relation in &mut select.names.relations {
                relation.declaration.row.decodes_payload = relation.has_payload();
            }
        }
        Ok(select)
    }

    pub(super) fn is_table(&self) -> bool {
        self.shape.is_table
    }

    pub(super) fn is_aggregate(&self) -> bool {
        self.groups.is_some()
    }

    pub(super) fn limit(&mut self) -> Result<Option<u64>, SqlError> {
        let Some(limit) = &self.query.limit else { return Ok(None) };
        match self.names.resolve(limit).map(|value| value.kind) {
            Ok(ExprKind::Number(digits)) if digits.parse::<u64>().is_ok() => Ok(digits.parse().ok()),
            Err(error) if matches!(limit.kind, ExprKind::Parameter(_)) => Err(error),
            _ => Err(SqlError::invalid(limit.span, "invalid LIMIT: expected a whole number from 0")),
        }
    }

    /// Gives the result the columns of a declared stream, which are matched by name. Those that are not selected are NULL.
    pub(super) fn fit_into(&mut self, target: &[Column]) -> Result<(), SqlError> {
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
            self.names.check_value(&output.value, if takes_ratio { &Type::Double } else { &target[index].sql_type })?;
            if values[index].replace(output.value.clone()).is_some() {
                return Err(SqlError::invalid(name.span, format!("the column {name} has two values: remove one")));
            }
        }
        let key_names: Vec<_> = self.key.iter().map(|index| &self.outputs.named[*index]).cloned().collect();
        self.outputs = Outputs::default();
        for (column, value) in target.iter().zip(values) {
            let value = value.unwrap_or(Expr { kind: ExprKind::Null, span: self.query.span });
            let from = self.names.type_of(&value)?;
            self.outputs.push(column.name.clone(), trees::convert(value, &from, &column.sql_type))?;
        }
        self.selected = target.len();
        let key = key_names
            .iter()
            .map(|output| column_index(&Name { is_quoted: false, ..Name::exact(&output.name) }, target));
        self.key = key.collect::<Result<_, _>>()?;
        Ok(())
    }

    /// `start` is where the streams begin.
    pub(super) fn compile(mut self, name: &str, start: &str) -> Result<Compiled, SqlError> {
        let sources = self.sources();
        let keeps_windows = self.names.relations[0].declaration.row.windowed && !self.is_aggregate();
        let mut format = self.names.relations[0].declaration.row.format;
        if self.is_aggregate() || !self.query.partition_by.is_empty() {
            format.key = KeyFormatWord::Text;
        }
        let mut stages = Stages::new(name, start);
        let mut columns = match self.groups.take() {
            Some(groups) => self.add_aggregate(groups, &mut stages)?,
            None => self.add_projection(&mut stages)?,
        };
        self.key.iter().for_each(|index| columns[*index].is_key = true);
        let order_by = self.order.iter().map(|&(index, is_descending)| SortKey {
            column: columns[index].name.clone(),
            sql_type: columns[index].sql_type.clone(),
            is_descending,
        });
        Ok(Compiled {
            order_by: order_by.collect(),
            key: self.key.iter().map(|index| columns[*index].name.clone()).collect(),
            hidden_columns: columns.drain(self.selected..).map(|column| column.name).collect(),
            columns,
            open_fields: self.outputs.open.into_iter().map(|open| open.0).collect(),
            is_windowed: self.names.has_window || keeps_windows,
            format,
            stages: stages.finish(),
            sources,
            shape: self.shape,
        })
    }

    fn resolve_clauses(&mut self) -> Result<(), SqlError> {
        let query = self.query;
        let groups = self.resolve_key(&query.group_by)?;
        let aliases = self.outputs.aliases();
        self.having = query.having.as_ref().map(|having| self.names.resolve_with(having, &aliases)).transpose()?;
        for (value, is_descending) in &query.order_by {
            let index = self.sort_column(value)?;
            self.order.push((index, *is_descending));
        }
        let has_calls = self.outputs.values().into_iter().any(|value| self.names.find_aggregate(value).is_some());
        if has_calls || self.having.is_some() || !query.group_by.is_empty() {
            self.shape = Shape::keyed_by(&groups, true, &self.names)?;
            self.groups = Some(groups);
        } else if !query.partition_by.is_empty() {
            self.shape = Shape::keyed_by(&self.resolve_key(&query.partition_by)?, false, &self.names)?;
        }
        // Last, because the fields that it names would hide aliases.
        if let Some(condition) = &query.condition {
            self.conditions = self.names.condition(condition)?;
        }
        Ok(())
    }

    /// The values of `GROUP BY` or `PARTITION BY`, each once.
    fn resolve_key(&mut self, items: &[Expr]) -> Result<Vec<Expr>, SqlError> {
        let mut key = Outputs::default();
        for item in items {
            key.carry(&self.resolve_item(item)?)?;
        }
        Ok(key.named.into_iter().map(|part| part.value).collect())
    }

    /// Resolves an item of `GROUP BY`, `PARTITION BY` or `ORDER BY`: an expression, or a position in the select list.
    fn resolve_item(&mut self, item: &Expr) -> Result<Expr, SqlError> {
        let selected = &self.outputs.aliases()[..self.selected];
        let ExprKind::Number(digits) = &item.kind else { return self.names.resolve_with(item, selected) };
        // After `*`, positions depend on the records.
        let known = self.outputs.open.first().map_or(self.selected, |open| open.0.at);
        match digits.parse::<usize>() {
            Ok(position) if (1..=known).contains(&position) => self.names.expand(selected[position - 1].1, item.span),
            _ => Err(SqlError::invalid(
                item.span,
                format!("no selected column has the position {digits}: write its name"),
            )),
        }
    }

    /// The index of the output that an item of `ORDER BY` means. It adds one if there is none.
    fn sort_column(&mut self, item: &Expr) -> Result<usize, SqlError> {
        let selected = self.outputs.named[..self.selected].iter().map(|output| output.name.as_str());
        if let Some(index) = item.as_column().map(|name| name.find(selected)).transpose()?.flatten() {
            return Ok(index);
        }
        let value = self.resolve_item(item)?;
        if let Some(index) = self.outputs.position(&value) {
            return Ok(index);
        }
        let index = self.outputs.named.len();
        self.outputs.push(self.outputs.unused_name(format!("ORDER BY {index}")), value).and(Ok(index))
    }

    /// Rejects the clauses that do not fit each other, the sources, or the kind of query.
    fn check_clauses(&self) -> Result<(), SqlError> {
        let query = self.query;
        let (reads_table, is_aggregate) = (self.joins.shape.is_table, self.is_aggregate());
        let window = query.window.map(|window| window.span);
        let partition = query.partition_by.first().map(|value| value.span);
        let values: Vec<_> =
            self.outputs.values().into_iter().chain(&self.having).chain(self.groups.iter().flatten()).collect();
        let rules = [
            (window.filter(|_| !is_aggregate), "a window needs an aggregate: select one, such as COUNT(*)"),
            (window.filter(|_| reads_table), "a table has no windows: declare a stream on its topic"),
            (
                query.emit.filter(|emit| emit.0 == EmitWord::Final && window.is_none()).map(|emit| emit.1),
                "only a window has a final row: add WINDOW, or write EMIT CHANGES",
            ),
            (partition.filter(|_| is_aggregate), "the key of an aggregate is its group: remove PARTITION BY"),
            (partition.filter(|_| reads_table), "a table keeps its key: use GROUP BY instead of PARTITION BY"),
            (
                query.order_by.first().filter(|_| self.mode != Mode::Bounded).map(|key| key.0.span),
                "only a query that ends can be sorted: remove ORDER BY, or write a SELECT without EMIT",
            ),
            (
                query.limit.as_ref().filter(|_| self.mode == Mode::Persistent).map(|limit| limit.span),
                "a persistent query does not end: remove LIMIT",
            ),
            (
                first_call(&values, &["EXPLODE"]).filter(|_| reads_table),
                "a table has one row for each key: declare a stream on its topic to use EXPLODE",
            ),
            (
                first_call(&values, &["EARLIEST_BY_OFFSET", "LATEST_BY_OFFSET"]).filter(|_| reads_table),
                "the rows of a table have no order: use MIN or MAX, or declare a stream on its topic",
            ),
        ];
        match rules.into_iter().find_map(|(span, detail)| Some((span?, detail))) {
            Some((span, detail)) => Err(SqlError::invalid(span, detail)),
            None => Ok(()),
        }
    }

    fn find_key(&mut self) -> Result<(), SqlError> {
        let passes_all = !self.names.is_join() && self.outputs.open.iter().any(|open| open.0.source.is_some());
        let is_repartitioned = !self.query.partition_by.is_empty();
        if passes_all && is_repartitioned && self.mode == Mode::Persistent {
            // `*` has these fields already, but the sink needs them by name.
            for part in self.shape.key.iter().filter(|part| part.values[0].as_column().is_some()) {
                self.outputs.carry(&part.values[0])?;
            }
            self.selected = self.outputs.named.len();
        }
        let found = self.shape.key.iter().map(|part| {
            part.values
                .iter()
                .filter_map(|value| self.outputs.position(value))
                .filter(|index| *index < self.selected)
                .min()
        });
        let needs_key = is_repartitioned || (self.is_table() && self.outputs.open.is_empty());
        // After `ON a.x = b.x AND a.x = b.y`, one column could stand for two parts.
        let found: Option<Vec<_>> = found.collect();
        match found.filter(|key| key.iter().enumerate().all(|(at, index)| !key[..at].contains(index))) {
            Some(key) => self.key = key,
            None if needs_key && self.mode == Mode::Persistent => {
                let detail =
                    format!("the result needs its key as columns: select {}", self.shape.key_text(&self.names));
                return Err(SqlError::invalid(self.query.span, detail));
            }
            None => {}
        }
        Ok(())
    }

    fn sources(&self) -> Vec<QuerySource> {
        let (mut time_from, mut keys) = (None, None);
        if !self.names.is_join() && self.mode != Mode::Persistent {
            time_from =
                bounds::time_from(&self.conditions, &self.names.relations[0]).filter(|_| self.mode == Mode::Bounded);
            keys = bounds::looked_up_keys(&self.conditions, &self.joins.shape, &self.names.relations[0]);
        }
        let conditions: Vec<_> = self.conditions.iter().chain(&self.joins.conditions).collect();
        let mut values = [self.outputs.values(), conditions.clone()].concat();
        values.extend(self.having.iter().chain(self.shape.key.iter().flat_map(|part| &part.values)));
        let sources = self.names.relations.iter().enumerate().map(|(index, relation)| QuerySource {
            name: relation.declaration.name.clone(),
            topic: relation.declaration.topic.clone(),
            span: relation.span,
            is_table: relation.declaration.is_table(),
            is_declared: relation.is_declared,
            time_from,
            keys: keys.take(),
            fields: relation.fields.clone(),
            paths: expectations::paths(&values, index, &self.names),
            compared_key: conditions
                .iter()
                .any(|condition| expectations::compares_key(condition, index, &self.names))
                .then(|| relation.declaration.row.clone()),
        });
        sources.collect()
    }

    /// Adds the stages that read the sources, apply the conditions, and compute these outputs.
    fn add_rows(&self, outputs: Outputs, stages: &mut Stages) -> Result<(), SqlError> {
        let used: Vec<_> = outputs.values().into_iter().chain(&self.conditions).collect();
        self.joins.add_stages(&used, &self.names, stages)?;
        stages.set_steps(outputs.into_steps([self.joins.last_conditions(), &self.conditions].concat(), &self.names)?);
        Ok(())
    }

    fn add_projection(&self, stages: &mut Stages) -> Result<Vec<Column>, SqlError> {
        let columns = self.outputs.columns(&self.names)?;
        self.add_rows(self.outputs.clone(), stages)?;
        // Only state knows whether a row that fails a condition has passed it before. A persistent query on one table always
        // has that state, so that it can get a condition later.
        let has_condition = !self.conditions.is_empty() || !self.joins.last_conditions().is_empty();
        let may_get_one = self.mode == Mode::Persistent && !self.names.is_join();
        if self.is_table() && self.mode != Mode::Bounded && (has_condition || may_get_one) {
            let mut row = ProcessorRow { kind: row_kind(true), ..ProcessorRow::default() };
            if self.mode == Mode::Persistent && self.outputs.open.is_empty() {
                let key: Vec<_> = self.key.iter().map(|index| columns[*index].name.clone()).collect();
                row = stage_row(&in_key_order(&columns, &key), true);
                row.format.key = self.shape.key_format;
            }
            stages.for_state(Some(row)).table = Some(ProcessorTable { old_rows: false });
        }
        Ok(columns)
    }

    fn add_aggregate(&self, groups: Vec<Expr>, stages: &mut Stages) -> Result<Vec<Column>, SqlError> {
        let is_bounded = self.mode == Mode::Bounded;
        let subtracts = self.joins.shape.is_table && !is_bounded;
        let (outputs, having) = (self.outputs.clone(), self.having.clone());
        let grouping =
            Grouping::new(Clauses { groups, outputs, having, keeps_null: is_bounded, subtracts }, &self.names)?;
        self.add_rows(grouping.input, stages)?;
        if subtracts {
            let row = ProcessorRow { kind: row_kind(true), ..ProcessorRow::default() };
            stages.for_state(Some(row)).table = Some(ProcessorTable { old_rows: true });
        }
        let document = stages.for_state(None);
        document.emit = self.query.emit.map(|emit| emit.0).filter(|emit| *emit == EmitWord::Final);
        document.window =
            self.query.window.map(|clause| grouping::window(&clause, document.emit.is_some())).transpose()?;
        document.group_by = Some(grouping.group_by);
        document.aggregate =
            Some(ProcessorAggregate { sql: Some(grouping.aggregate), ..ProcessorAggregate::default() });
        Ok(grouping.columns)
    }
}

/// The columns for a declaration, whose key columns must be in the order of the key. The others keep their places.
pub(super) fn in_key_order(columns: &[Column], key: &[String]) -> Vec<Column> {
    let mut keys = key.iter().filter_map(|name| columns.iter().find(|column| column.name == *name));
    let ordered = columns.iter().map(|column| match key.contains(&column.name).then(|| keys.next()).flatten() {
        Some(next) => Column { is_key: true, ..next.clone() },
        None => column.clone(),
    });
    ordered.collect()
}

fn first_call(values: &[&Expr], functions: &[&str]) -> Option<Span> {
    let found =
        values.iter().find_map(|value| trees::find_call(value, &|name| functions.iter().any(|one| name.is(one))));
    found.map(|call| call.span)
}
