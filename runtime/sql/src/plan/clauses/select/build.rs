//! The second pass of a `SELECT`: its relations, in the order in which SQL applies the clauses. Not here: the relations
//! of one clause (the files beside this one).

use levada_api::EmitWord;
use levada_model::ordered;

use super::Select;
use crate::error::{Span, SqlError};
use crate::functions::Reads;
use crate::once::{OnceSort, SortKey};
use crate::plan::catalog::Column;
use crate::plan::clauses::outputs::Outputs;
use crate::plan::expressions::names::outer_index;
use crate::plan::expressions::trees::{self, rewrite};
use crate::plan::planner::{Mode, Wish};
use crate::plan::relations::relation::{Operation, Relation};
use crate::plan::relations::shape::{Kind, Shape};
use crate::syntax::{Expr, ExprKind, Name, SelectItem, SortOrder};

/// Is offered each part of an expression before its columns are carried. It returns whether it has dealt with all of
/// that part.
pub(super) type Carrier<'a> = dyn FnMut(&mut Expr, &mut Outputs) -> Result<bool, SqlError> + 'a;

impl Select<'_> {
    pub(in crate::plan) fn build(mut self, wish: Wish) -> Result<Relation, SqlError> {
        self.wish = wish;
        self.check_clauses()?;
        let wish_of_sources = match () {
            () if self.mode() == Mode::Bounded && self.depends_on_order() => Wish::Live,
            () if self.query.window.is_some() => Wish::Stream,
            () if self.groups.is_some() || self.query.is_distinct || self.keeps_top() => Wish::Any,
            () if !self.distinct_on.is_empty() => Wish::Any,
            () if self.has_over() => self.wish_of_over(wish),
            () => wish,
        };
        let is_plain = !self.has_later_relations();
        let shows_key = is_plain && self.find_subquery(true).is_none() && self.reads_only_stored_rows();
        let mut rows = self.source_rows(wish_of_sources)?;
        self.check_source(&rows)?;
        rows = self.add_subqueries(rows, wish_of_sources)?;
        if self.groups.is_some() && is_plain && self.results().into_iter().any(|value| self.has_later_call(value)) {
            self.check_key(&self.shape_of_groups()?, shows_key)?;
        } else if self.groups.is_some() && is_plain {
            let (keys, selected) = self.add_sort_columns()?;
            let shape = self.shape_of_groups()?;
            self.check_key(&shape, shows_key)?;
            let outputs = std::mem::take(&mut self.outputs);
            let having = self.having.take();
            let rows = self.aggregate(rows, outputs, having)?;
            return Ok(self.sort(rows, &keys, selected));
        }
        if self.groups.is_some() {
            rows = self.aggregate_parts(rows, wish)?;
            rows = self.add_subqueries(rows, wish)?;
        }
        rows = self.add_over(rows, wish)?;
        if self.query.is_distinct {
            rows = self.add_distinct(rows)?;
        }
        if !self.distinct_on.is_empty() {
            rows = self.add_distinct_on(rows)?;
        }
        if self.keeps_top() {
            rows = self.add_top(rows)?;
        }
        if !self.partition.is_empty() {
            rows.shape = Shape::keyed_by(&self.partition, rows.shape.kind.without_key(), &self.names)?;
        }
        let (keys, selected) = self.add_sort_columns()?;
        self.check_key(&rows.shape, shows_key)?;
        let rows = rows.select(std::mem::take(&mut self.conditions), std::mem::take(&mut self.outputs), &self.names)?;
        Ok(self.sort(rows, &keys, selected))
    }

    /// Applies the conditions that are ready, and keeps only the values that the query still needs, each as a column.
    pub(super) fn narrow(&mut self, rows: Relation, carrier: &mut Carrier<'_>) -> Result<Relation, SqlError> {
        let (waiting, ready) = std::mem::take(&mut self.conditions).into_iter().partition(trees::has_subquery);
        self.conditions = waiting;
        self.name_whole_value()?;
        let mut carried = Outputs::default();
        let columns = self.values().into_iter().flat_map(trees::columns);
        // The window, and the join with the outer query, come later and have these columns.
        let later: Vec<_> = columns
            .filter(|name| self.names.is_window_bound(name) || outer_index(name).is_some())
            .map(|name| name.text.clone())
            .collect();
        for value in self.values_mut() {
            rewrite(value, &mut |expr, is_in_lambda| {
                let is_later = expr.as_column().is_some_and(|name| later.contains(&name.text));
                Ok(is_later || (!is_in_lambda && carrier(expr, &mut carried)?) || carried.carry_column(expr)?)
            })?;
        }
        self.outputs.note_changes();
        // Another order of the columns is not worth a step for each result of an aggregate.
        if let Operation::Aggregate(_) = rows.operation {
            ordered::sort_by_key(&mut carried.named, |output| {
                rows.columns.iter().position(|column| column.name == output.name)
            });
        }
        let rows = rows.select(ready, carried, &self.names)?.checked(self.query.span)?;
        self.names.define(&rows.columns);
        Ok(rows)
    }

    /// Narrows the rows before the join with the next subquery. A join calls no module, so this computes the operands
    /// that do.
    pub(super) fn narrow_for_subquery(&mut self, rows: Relation) -> Result<Relation, SqlError> {
        let with_calls = self.find_subquery(false).filter(|query| self.names.find_module_call(query).is_some());
        let Some(text) = with_calls.map(Expr::to_string) else { return self.narrow(rows, &mut |_, _| Ok(false)) };
        self.narrow(rows, &mut |expr, carried| {
            if !matches!(expr.kind, ExprKind::Query(_)) || expr.to_string() != text {
                return Ok(false);
            }
            for operand in expr.children_mut() {
                *operand = carried.carry(operand)?;
            }
            Ok(true)
        })
    }

    /// Narrows the rows, and computes the selected values in the same step.
    pub(super) fn compute_outputs(&mut self, rows: Relation) -> Result<Relation, SqlError> {
        self.name_whole_value()?;
        let selected: Vec<_> = self.outputs.values_mut().into_iter().map(|value| value.to_string()).collect();
        self.narrow(rows, &mut |expr, carried| carried.carry_listed(expr, &selected))
    }

    /// The expressions that follow the aggregation, if there is one.
    pub(super) fn results(&self) -> Vec<&Expr> {
        let order = self.distinct_on.iter().chain(self.order.iter().map(|item| &item.value));
        self.outputs.values().into_iter().chain(&self.having).chain(&self.qualify).chain(order).collect()
    }

    /// All expressions that no relation computes yet.
    pub(super) fn values(&self) -> Vec<&Expr> {
        let of_rows = self.conditions.iter().chain(self.groups.iter().flatten()).chain(&self.partition);
        of_rows.chain(self.results()).collect()
    }

    pub(super) fn values_mut(&mut self) -> Vec<&mut Expr> {
        let mut values = self.outputs.values_mut();
        values.extend(self.conditions.iter_mut().chain(self.groups.iter_mut().flatten()).chain(&mut self.partition));
        values.extend(
            self.having.iter_mut().chain(&mut self.qualify).chain(self.order.iter_mut().map(|item| &mut item.value)),
        );
        values.extend(&mut self.distinct_on);
        values.extend(self.maximums.iter_mut().map(|(value, _)| value));
        values
    }

    /// Whether `ORDER BY` and `LIMIT` ask a query that continues for its first rows.
    pub(super) fn keeps_top(&self) -> bool {
        self.mode() != Mode::Bounded && !self.order.is_empty() && self.limit.is_some()
    }

    /// Whether it has an aggregate whose result depends on the order in which the rows come. Any module may.
    fn depends_on_order(&self) -> bool {
        self.results().into_iter().flat_map(Expr::parts).any(|part| match &part.kind {
            ExprKind::Call { name, clauses, .. } if self.names.is_aggregate(name) => {
                self.names.built_in(name).is_none_or(|function| function.traits.reads == Reads::RowOrder)
                    && clauses.as_ref().is_none_or(|clauses| clauses.order_by.is_empty())
            }
            _ => false,
        })
    }

    /// Resolves `ROWVALUE` before `*` becomes its fields.
    fn name_whole_value(&mut self) -> Result<(), SqlError> {
        if self.outputs.open.iter().any(|spread| matches!(spread.item, SelectItem::All { .. })) {
            self.names.column_of(0, &Name::exact("ROWVALUE"), self.query.span)?;
        }
        Ok(())
    }

    /// Whether the result needs more relations after the aggregate, or after the conditions.
    fn has_later_relations(&self) -> bool {
        let is_later = |part: &&Expr| match &part.kind {
            ExprKind::Over(_) => true,
            ExprKind::Call { name, .. } => self.names.is_grouping(name),
            _ => false,
        };
        self.query.is_distinct
            || self.keeps_top()
            || !self.distinct_on.is_empty()
            || !self.sets.is_empty()
            || !self.qualify.is_empty()
            || self.results().into_iter().any(|value| {
                value.parts().iter().any(is_later)
                    || self.has_later_part(value, &|part| matches!(part.kind, ExprKind::Query(_)))
            })
    }

    /// Rejects the clauses that do not fit each other, or the kind of query.
    pub(super) fn check_clauses(&self) -> Result<(), SqlError> {
        let query = &*self.query;
        let continues = self.mode() != Mode::Bounded;
        let is_aggregate = self.groups.is_some();
        let partition = query.partition_by.first().map(|value| value.span);
        let limit = if self.order.is_empty() { query.limit.as_ref().map(|limit| limit.span) } else { None };
        let own_final = query.emit.filter(|emit| emit.0 == EmitWord::Final);
        first_error([
            (
                query.window.map(|window| window.span),
                !is_aggregate,
                "a window needs an aggregate: select one, such as COUNT(*)",
            ),
            (
                own_final.map(|emit| emit.1),
                own_final.is_some() && query.all_queries().iter().all(|query| query.window.is_none()),
                "only a window has a final row: add WINDOW, or write EMIT CHANGES",
            ),
            (
                query.distinct_on.first().map(|value| value.span),
                continues,
                "only a query that ends has DISTINCT ON: write QUALIFY ROW_NUMBER() OVER (PARTITION BY … ORDER BY …) = 1",
            ),
            (partition, is_aggregate, "the key of an aggregate is its group: remove PARTITION BY"),
            (partition, !self.is_result, "only the result has a key to choose: move PARTITION BY to the outer query"),
            (
                query.order_by.first().map(|item| item.value.span),
                continues && self.limit.is_none(),
                "only a query that ends can be sorted: add LIMIT to keep the first rows, or write a SELECT without EMIT",
            ),
            (
                limit,
                self.mode() == Mode::Persistent && self.is_result,
                "a persistent query does not end: remove LIMIT, or add ORDER BY to keep the first rows",
            ),
            (
                limit,
                continues && !self.is_result,
                "an inner query that continues needs an order for its LIMIT: add ORDER BY",
            ),
            (
                query.offset.as_ref().map(|offset| offset.span),
                continues,
                "only a query that ends has OFFSET: number the rows with ROW_NUMBER, and keep those BETWEEN two numbers",
            ),
            (
                Some(query.span),
                continues && query.from.is_none(),
                "a SELECT without FROM has no records to follow: run it once, without EMIT and CREATE",
            ),
        ])
    }

    /// Rejects the clauses that need a stream.
    fn check_source(&self, rows: &Relation) -> Result<(), SqlError> {
        // A bounded query has each row of a computed table once.
        if rows.shape.kind != Kind::Table || (self.mode() == Mode::Bounded && !rows.is_stored()) {
            return Ok(());
        }
        let query = &*self.query;
        let values = self.values();
        let remedy = match rows.is_stored() {
            true => "declare a stream on its topic, in which each update of a row counts again",
            false => "give the windows of the inner query EMIT FINAL, or run the query once",
        };
        let rules = [
            (
                query.window.map(|window| window.span),
                true,
                format!(
                    "a table has no windows: {remedy}. For its current rows, write LIVE SELECT with TUMBLE or HOP in FROM"
                ),
            ),
            (
                query.partition_by.first().map(|value| value.span),
                true,
                "a table keeps its key: use GROUP BY instead of PARTITION BY".to_owned(),
            ),
            (
                first_call(&values, &["EXPLODE"]),
                self.mode() != Mode::Bounded,
                match rows.is_stored() {
                    true => "a table that changes has one row for each key: run the query once to use EXPLODE or HOP"
                        .to_owned(),
                    false => format!("a table that changes has one row for each key: {remedy} to use EXPLODE or HOP"),
                },
            ),
            (
                first_call(&values, &["EARLIEST_BY_OFFSET", "LATEST_BY_OFFSET"]),
                true,
                format!("the rows of a table have no order: use MIN or MAX, or {remedy}"),
            ),
        ];
        first_error(rules)
    }

    /// A stream with `PARTITION BY` must have its key as columns. So must a table with the key of a source or a group,
    /// so that a look-up finds its rows. Other tables may have a key that only tells their rows apart.
    fn check_key(&self, shape: &Shape, shows_key: bool) -> Result<(), SqlError> {
        let needs_key = !self.partition.is_empty() || (shows_key && shape.is_table() && self.outputs.open.is_empty());
        if needs_key
            && self.is_result
            && self.mode() == Mode::Persistent
            && shape.project(&self.outputs).key_columns().is_none()
        {
            let detail = format!("the result needs its key as columns: select {}", shape.key_text(&self.names));
            return Err(SqlError::invalid(self.query.span, detail));
        }
        Ok(())
    }

    /// Gives each value of a bounded `ORDER BY` an output. Returns their indexes, and the number of outputs before.
    fn add_sort_columns(&mut self) -> Result<(Vec<(usize, SortOrder)>, usize), SqlError> {
        let mut keys = Vec::new();
        let selected = self.outputs.named.len();
        if self.names.planner.mode != Mode::Bounded {
            return Ok((keys, selected));
        }
        for item in &self.order {
            let index = self.outputs.position(&item.value).unwrap_or(self.outputs.named.len());
            if index == self.outputs.named.len() {
                self.outputs.push(self.outputs.unused_name(format!("ORDER BY {index}")), item.value.clone())?;
            }
            keys.push((index, item.order));
        }
        Ok((keys, selected))
    }

    /// The outermost query ends at a plain `LIMIT` by itself.
    fn sort(&self, rows: Relation, keys: &[(usize, SortOrder)], selected: usize) -> Relation {
        let needs_sort = !keys.is_empty() || self.offset > 0 || (self.limit.is_some() && !self.is_result);
        if self.mode() != Mode::Bounded || !needs_sort {
            return rows;
        }
        let keys = keys.iter().map(|&(index, order)| {
            let Column { name, sql_type, .. } = rows.columns[index].clone();
            SortKey { column: name, sql_type, order }
        });
        let hidden: Vec<_> = rows.columns[selected..].iter().map(|column| column.name.clone()).collect();
        let hidden_values: Vec<_> = hidden.iter().map(|name| Expr::column(name, Span::default())).collect();
        let sort = OnceSort { keys: keys.collect(), hidden, offset: self.offset, limit: self.limit };
        let mut sorted = rows.then(Operation::Sort(sort), []);
        sorted.columns.truncate(selected);
        // Which rows it has can depend on all others, so they are neither records nor final.
        sorted.shape.kind = if sorted.shape.is_table() { Kind::Table } else { Kind::Rows };
        sorted.shape = sorted.shape.without_values(&hidden_values);
        sorted
    }
}

/// The error of the first clause that the query has and must not have. A rule has the place of a clause, whether that
/// clause is forbidden, and the text of its error.
fn first_error<T: Into<String>>(rules: impl IntoIterator<Item = (Option<Span>, bool, T)>) -> Result<(), SqlError> {
    for (clause, is_forbidden, detail) in rules {
        if is_forbidden && let Some(span) = clause {
            return Err(SqlError::invalid(span, detail));
        }
    }
    Ok(())
}

fn first_call(values: &[&Expr], functions: &[&str]) -> Option<Span> {
    let found =
        values.iter().find_map(|value| trees::find_call(value, &|name| functions.iter().any(|one| name.is(one))));
    found.map(|call| call.span)
}
