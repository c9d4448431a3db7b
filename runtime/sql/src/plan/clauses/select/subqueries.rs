//! Queries in expressions. Each becomes a join that gives the outer rows the columns from which its value is computed.
//!
//! A bounded query joins on the conditions of the inner query that use outer columns. A query that continues has only
//! `IN` without such conditions, which is a join with the table of the different inner rows.

use levada_api::JoinKindWord;

use super::Select;
use super::inner::Wanted;
use super::over::{rank, row_number};
use crate::coercion::comparison_type;
use crate::error::{Span, SqlError};
use crate::once::{JoinResult, OnceJoin, OnceSort};
use crate::plan::catalog::Column;
use crate::plan::clauses::outputs::Outputs;
use crate::plan::expressions::names::{Names, outer_index};
use crate::plan::expressions::trees::{self, rewrite};
use crate::plan::planner::{Mode, Wish};
use crate::plan::relations::relation::{Join, Operation, Relation};
use crate::plan::relations::shape::{Kind, has_value};
use crate::syntax::{
    AggregateClauses, Expr, ExprKind, Operator, SortItem, SortOrder, Subquery, SubqueryKind, parse_expression,
};
use crate::types::Type;

/// The rows of an inner query, before its conditions with outer columns. Its expressions name the columns of both
/// queries.
struct Partners {
    rows: Relation,
    conditions: Vec<Expr>,
    /// The select list.
    values: Vec<Expr>,
    /// Whether the values have aggregates.
    is_aggregate: bool,
    /// The order that decides which row is the first, for a query with `LIMIT 1`.
    first_by: Option<Vec<SortItem>>,
}

impl Select<'_> {
    /// The next query to join. Before an aggregation, only those count that the rows of the sources need, unless
    /// `anywhere` is set.
    pub(super) fn find_subquery(&self, anywhere: bool) -> Option<&Expr> {
        let mut values: Vec<_> =
            self.conditions.iter().chain(self.groups.iter().flatten()).chain(&self.partition).collect();
        for result in self.results() {
            match self.groups.is_some() && !anywhere {
                true => values.extend(result.parts().into_iter().filter(|part| self.names.is_aggregate_call(part))),
                false => values.push(result),
            }
        }
        let mut parts = values.into_iter().flat_map(Expr::parts);
        parts.find(|part| {
            matches!(part.kind, ExprKind::Query(_)) && !part.children().into_iter().any(trees::has_subquery)
        })
    }

    /// Rejects a subquery's aggregate of only outer columns, which in SQL would turn the outer query into an
    /// aggregation.
    pub(in crate::plan) fn check_own_aggregates(&self) -> Result<(), SqlError> {
        let calls = self.results().into_iter().flat_map(Expr::parts).filter(|part| self.names.is_aggregate_call(part));
        for call in calls {
            let columns = trees::columns(call);
            if !columns.is_empty() && columns.iter().all(|name| outer_index(name).is_some()) {
                let detail = "this aggregate has only columns of the outer query, so it belongs to that query: write it \
                              there, or give it a column of its own query";
                return Err(SqlError::invalid(call.span, detail));
            }
        }
        Ok(())
    }

    pub(super) fn add_subqueries(&mut self, mut rows: Relation, wish: Wish) -> Result<Relation, SqlError> {
        while self.find_subquery(false).is_some() {
            rows = self.narrow_for_subquery(rows)?;
            let expr = self.find_subquery(false).expect("it has only new names").clone();
            let ExprKind::Query(subquery) = &expr.kind else { unreachable!("it was found as one") };
            let inner = self.names.take_subquery(subquery).ok_or_else(|| {
                SqlError::invalid(
                    expr.span,
                    "this query is used both before and after the aggregation: write it out in each place",
                )
            })?;
            let prefix = self.names.new_name("query");
            let value;
            (rows, value) = match self.mode() {
                Mode::Bounded => self.join_once(rows, inner, (&expr, subquery), &prefix)?,
                _ => self.join_members(rows, inner, (&expr, subquery), &prefix, wish)?,
            };
            self.names.define(&rows.columns);
            let text = expr.to_string();
            for user in self.values_mut() {
                rewrite(user, &mut |part, _| {
                    let is_same = matches!(part.kind, ExprKind::Query(_)) && part.to_string() == text;
                    if is_same {
                        *part = Expr { span: part.span, ..value.clone() };
                    }
                    Ok(is_same)
                })?;
            }
            self.outputs.note_changes();
        }
        Ok(rows)
    }

    /// The outer rows with more columns, and the value of the query in these.
    fn join_once(
        &mut self,
        mut rows: Relation,
        inner: Select<'_>,
        (expr, subquery): (&Expr, &Subquery),
        prefix: &str,
    ) -> Result<(Relation, Expr), SqlError> {
        let span = subquery.query.span;
        let tested = subquery.operands.len() - inner.outer_columns().len();
        let (tested, outer) = subquery.operands.split_at(tested);
        let mut partners = inner.into_partners(subquery.kind, outer, prefix)?;
        // A query that continues has a table here if a later member can change a result. So a later join sees the
        // current rows.
        if subquery.kind == SubqueryKind::In
            && outer.is_empty()
            && rows.shape.kind.is_stream()
            && !is_stored_key(&partners.rows)
            && (!has_value(&self.conditions, expr) || can_lose_rows(&partners.rows))
        {
            rows.shape.kind = Kind::Rows;
        }
        let columns = [rows.types(), partners.rows.types()];
        let mut keys = Vec::new();
        let mut conditions = Vec::new();
        for condition in std::mem::take(&mut partners.conditions) {
            match condition.equal_operands(|one, other| uses_only(one, &columns[0]) && uses_only(other, &columns[1])) {
                Some(pair) => keys.push(pair.map(Expr::clone)),
                None => conditions.push(condition),
            }
        }
        self.names.define(&partners.rows.columns);
        let (result, added, value) = match subquery.kind {
            SubqueryKind::Value => self.value_of(&partners, span, prefix)?,
            SubqueryKind::Any(operator) => {
                partners.values[0] = self.compare_with_any(&tested[0], operator, &partners.values[0])?;
                partners.is_aggregate = true;
                self.value_of(&partners, span, prefix)?
            }
            _ if !partners.values.iter().all(|value| uses_only(value, &columns[1])) => {
                return Err(SqlError::invalid(
                    span,
                    "the query after IN selects an outer column: compare that in its WHERE, with EXISTS",
                ));
            }
            _ => {
                let values =
                    tested.iter().zip(&partners.values).map(|(left, right)| [left.clone(), right.clone()]).collect();
                let is_required = has_value(&self.conditions, expr);
                let result = JoinResult::Exists { column: prefix.to_owned(), values, is_required };
                (result, vec![Column::new(prefix, Type::Boolean)], Expr::column(prefix, span))
            }
        };
        let mut joined =
            rows.then(Operation::OnceJoin(Box::new(OnceJoin { columns, keys, conditions, result })), added);
        joined.inputs.push(partners.rows);
        Ok((joined, value))
    }

    /// `tested operator ANY (SELECT value …)` with aggregates of the value. Only the smallest and the largest one can
    /// decide.
    fn compare_with_any(&self, tested: &Expr, operator: Operator, value: &Expr) -> Result<Expr, SqlError> {
        let span = tested.span;
        let mut value = value.clone();
        let own_type = self.names.type_of(&value)?;
        // Times in text have another order than their texts.
        if let Some(time) = comparison_type(&self.names.type_of(tested)?, &own_type).filter(Type::is_time) {
            value = trees::convert(value, &own_type, &time);
        }
        let extremes: &[&str] = match operator {
            Operator::Greater | Operator::GreaterOrEqual => &["MIN"],
            Operator::Less | Operator::LessOrEqual => &["MAX"],
            _ => &["MIN", "MAX"],
        };
        let tests = extremes.iter().map(|function| {
            // For the checks of a ticket, a `?` before `ANY` meets the inner rows.
            let extreme = Expr::call(function, vec![value.clone()], span).with(tested.provenance.inherited());
            trees::binary(operator, tested.clone(), extreme)
        });
        let rows = Expr::call("COUNT", Vec::new(), span);
        let has_null = trees::binary(Operator::Less, Expr::call("COUNT", vec![value.clone()], span), rows.clone());
        let unknown = Expr::call("NULLIF", vec![has_null, Expr::new(ExprKind::Boolean(true), span)], span);
        let any = Expr::new(ExprKind::Or(tests.chain([unknown]).collect()), span);
        let has_rows = trees::binary(Operator::Greater, rows, Expr::new(ExprKind::Number("0".to_owned()), span));
        let test = Expr::new(ExprKind::And(vec![has_rows, any]), span);
        self.names.check_result(&test, &Type::Boolean).and(Ok(test))
    }

    /// A query as a value is an aggregate over the partners: its own, or the first value.
    fn value_of(
        &self,
        partners: &Partners,
        span: Span,
        prefix: &str,
    ) -> Result<(JoinResult, Vec<Column>, Expr), SqlError> {
        let mut value = match (partners.values[0].clone(), &partners.first_by) {
            (value, _) if partners.is_aggregate => value,
            (value, Some(order_by)) if !order_by.is_empty() => {
                let mut call = Expr::call("FIRST", vec![value], span);
                if let ExprKind::Call { clauses, .. } = &mut call.kind {
                    *clauses =
                        Some(Box::new(AggregateClauses { order_by: order_by.clone(), ..AggregateClauses::default() }));
                }
                call
            }
            (value, _) => {
                Expr::call("EARLIEST_BY_OFFSET", vec![value, Expr::new(ExprKind::Boolean(false), span)], span)
            }
        };
        let mut calls = Vec::new();
        let mut added = Vec::new();
        rewrite(&mut value, &mut |expr, _| {
            let is_call = self.names.is_aggregate_call(expr);
            if is_call {
                added.push(Column::new(&format!("{prefix} value {}", calls.len()), self.names.result_type(expr)?));
                let column = Expr::column(&added[calls.len()].name, expr.span);
                calls.push((added[calls.len()].name.clone(), std::mem::replace(expr, column)));
            }
            Ok(is_call)
        })?;
        if let Some(name) = trees::columns(&value)
            .into_iter()
            .find(|name| partners.rows.columns.iter().any(|column| column.name == name.text))
        {
            return Err(SqlError::invalid(
                name.span,
                "this column differs between the rows of the inner query: aggregate it",
            ));
        }
        calls.push((format!("{prefix} rows"), Expr::call("COUNT", Vec::new(), span)));
        let single = if partners.is_aggregate || partners.first_by.is_some() { None } else { Some(span) };
        Ok((JoinResult::Aggregates { calls, single }, added, value))
    }

    /// `outer` has the values of the outer columns that it uses. The names of its own columns begin with the prefix.
    fn into_partners(mut self, kind: SubqueryKind, outer: &[Expr], prefix: &str) -> Result<Partners, SqlError> {
        if outer.is_empty() {
            let rows = self.into_members(kind, prefix)?;
            let values = rows.columns.iter().map(|column| Expr::column(&column.name, Span::default())).collect();
            let rows = match kind {
                SubqueryKind::Exists => {
                    rows.then(Operation::Sort(OnceSort { limit: Some(1), ..OnceSort::default() }), [])
                }
                _ => rows,
            };
            return Ok(Partners { rows, conditions: Vec::new(), values, is_aggregate: false, first_by: None });
        }
        self.check_correlated(kind)?;
        let is_aggregate = self.groups.take().is_some();
        let has_limit = self.limit.is_some();
        if kind == SubqueryKind::Exists {
            (self.outputs, self.order) = (Outputs::default(), Vec::new());
        }
        let mut rows = self.source_rows(Wish::Any)?;
        // Until the join, the conditions with outer columns are values that the rows must carry.
        self.qualify = self
            .conditions
            .extract_if(.., |condition| trees::columns(condition).iter().any(|name| outer_index(name).is_some()))
            .collect();
        if let Some(value) = self.results().into_iter().find(|value| trees::has_subquery(value)) {
            let detail =
                "a query that uses outer columns has another query only in its other conditions: join that one in FROM";
            return Err(SqlError::invalid(value.span, detail));
        }
        rows = self.add_subqueries(rows, Wish::Any)?;
        let conditions = std::mem::take(&mut self.conditions);
        let mut carried = Outputs::default();
        for value in self.values_mut() {
            rewrite(value, &mut |expr, _| {
                let Some(name) = expr.as_column() else { return Ok(false) };
                *expr = match outer_index(name) {
                    Some(index) => outer[index].clone(),
                    None => carried.carry_as(format!("{prefix} {}", carried.named.len()), expr)?,
                };
                Ok(true)
            })?;
        }
        let mut values: Vec<_> = self.outputs.values().into_iter().cloned().collect();
        if let Some(having) = self.having.take() {
            values = values.into_iter().map(|value| trees::only_if(having.clone(), value)).collect();
        }
        let rows = rows.select(conditions, carried, &self.names)?;
        Ok(Partners {
            rows,
            conditions: self.qualify,
            values,
            is_aggregate,
            first_by: if has_limit { Some(self.order) } else { None },
        })
    }

    /// The relation of a query that uses no outer column.
    fn into_members(self, kind: SubqueryKind, prefix: &str) -> Result<Relation, SqlError> {
        let names = (0..self.outputs.named.len())
            .map(|at| if kind == SubqueryKind::Exists { None } else { Some(format!("{prefix} {at}")) });
        let planner = self.names.planner;
        let names = names.collect::<Vec<_>>();
        let count = names.iter().flatten().count();
        let rows = self.into_inner(&Wanted { names, ..Wanted::default() })?;
        let names = Names::of_columns(&rows.columns, planner);
        let outputs = Outputs::of_columns(&rows.columns[..count])?;
        rows.select(Vec::new(), outputs, &names)
    }

    /// Rejects what would have to be computed for each outer row.
    fn check_correlated(&self, kind: SubqueryKind) -> Result<(), SqlError> {
        self.check_clauses()?;
        let query = &*self.query;
        let is_value = kind == SubqueryKind::Value;
        let is_list = matches!(kind, SubqueryKind::In | SubqueryKind::Any(_));
        let has_limit = self.limit.is_some_and(|limit| limit == 0 || is_list || (is_value && limit > 1));
        let mut of_joins = self.joins.iter().flat_map(|join| &join.conditions).flat_map(trees::columns);
        let features = [
            (!query.group_by.values.is_empty() || query.window.is_some(), "GROUP BY or WINDOW"),
            (self.has_over() || !self.qualify.is_empty(), "OVER"),
            (self.groups.is_some() && !is_value, "aggregate after IN, ANY, ALL or EXISTS"),
            (query.is_distinct && is_value && self.limit.is_none(), "DISTINCT"),
            (!self.distinct_on.is_empty(), "DISTINCT ON"),
            (has_limit || self.offset > 0, "LIMIT or OFFSET, except LIMIT 1 for a value or for EXISTS"),
            (of_joins.any(|name| outer_index(name).is_some()), "outer column in ON"),
            (self.values().iter().any(|value| self.names.find_module_call(value).is_some()), "module"),
        ];
        let Some((_, feature)) = features.into_iter().find(|(is_used, _)| *is_used) else { return Ok(()) };
        let detail = format!("a query that uses outer columns can have no {feature}: join it in FROM instead");
        Err(SqlError::invalid(query.span, detail))
    }

    /// Like [`join_once`](Self::join_once), for a continuous query.
    fn join_members(
        &mut self,
        rows: Relation,
        inner: Select<'_>,
        (expr, subquery): (&Expr, &Subquery),
        prefix: &str,
        wish: Wish,
    ) -> Result<(Relation, Expr), SqlError> {
        let span = subquery.query.span;
        let tested = &subquery.operands;
        // Only as a whole condition, it need not tell FALSE from NULL.
        let only_filters = has_value(&self.conditions, expr);
        let detail = match subquery.kind {
            SubqueryKind::Value => Some(concat!(
                "a query as a value: join its table on a key, or keep the largest rows with RANK. For a share of the ",
                "total, select 1 AS one in the rows and in the total, GROUP BY one there, and JOIN ON one"
            )),
            SubqueryKind::Any(_) => Some(
                "ANY and ALL, except = ANY and <> ALL: join the MIN or MAX on a key, or keep the largest rows with RANK",
            ),
            SubqueryKind::Exists => {
                Some("EXISTS: write value IN (SELECT …) or NOT IN, without columns of the outer query")
            }
            SubqueryKind::In if !inner.outer_columns().is_empty() => {
                Some("outer columns after IN: write (a, b) IN (SELECT x, y …)")
            }
            SubqueryKind::In if tested.len() > 1 && !only_filters => {
                Some("NOT IN or OR with several columns: compare one STRUCT of them")
            }
            SubqueryKind::In => None,
        };
        if let Some(detail) = detail {
            return Err(SqlError::invalid(span, format!("only a query that ends has {detail}")));
        }
        let mut members = inner.into_members(subquery.kind, prefix)?;
        members.change_scans(|scan| scan.needs_history = true);
        let is_keyed = is_stored_key(&members);
        let looks_up = is_keyed
            && rows.shape.kind.sees_own_time(wish == Wish::Stream)
            && matches!(wish, Wish::Stream | Wish::Live);
        let nulls = (!only_filters && !looks_up).then(|| members.clone());
        if !is_keyed {
            members = Self::distinct(members, span, self.names.planner)?;
        }
        let found = self.with_column(members, prefix, Expr::new(ExprKind::Boolean(true), span))?;
        let kind = if only_filters { JoinKindWord::Inner } else { JoinKindWord::Left };
        let join = Join { span, kind, on: [Some(tested.clone()), None], ..Join::default() };
        let mut rows = if looks_up {
            rows.join(found, Join { reads_table: [false, true], ..join })
        } else {
            rows.join_table(found, join, wish)
        };
        if only_filters {
            self.conditions.retain(|condition| condition.to_string() != expr.to_string());
            return Ok((rows, Expr::column(prefix, span)));
        }
        let mut is_unknown = format!("({}) IS NULL", tested[0]);
        if let Some(members) = nulls {
            // The one row of this table has the key `[]`.
            let on = [Some(vec![Expr::new(ExprKind::String("[]".to_owned()), span)]), None];
            rows = rows.join_table(self.has_null(members, prefix)?, Join { span, kind, on, ..Join::default() }, wish);
            is_unknown = format!(r#""{prefix} null" OR ("{prefix} null" IS NOT NULL AND {is_unknown})"#);
        }
        let value =
            parse_expression(&format!(r#"CASE WHEN "{prefix}" THEN TRUE WHEN {is_unknown} THEN NULL ELSE FALSE END"#));
        Ok((rows, value.map_err(|error| error.at(span))?))
    }

    /// A table with one row that says whether the only column of the members has a NULL. Without members, it has no
    /// row.
    fn has_null(&self, members: Relation, prefix: &str) -> Result<Relation, SqlError> {
        let name = format!("{prefix} null");
        let span = self.query.span;
        let kind = ExprKind::IsNull { value: Expr::column(&members.columns[0].name, span).into(), is_negated: false };
        let rows = self.with_column(members, &name, Expr::new(kind, span))?;
        let names = Names::of_columns(&rows.columns, self.names.planner);
        let column = Outputs::of_columns(&rows.columns)?;
        let order = SortItem {
            value: Expr::column(&name, span),
            order: SortOrder { is_descending: true, ..SortOrder::default() },
        };
        let top =
            rank(rows, Column::new("the place", Type::BigInt), row_number(Vec::new(), vec![order], span), 1, &names)?;
        top.select(Vec::new(), column, &names)
    }

    /// Projects `rows` to a single column with this name and value.
    fn with_column(&self, rows: Relation, name: &str, value: Expr) -> Result<Relation, SqlError> {
        let names = Names::of_columns(&rows.columns, self.names.planner);
        let mut outputs = Outputs::default();
        outputs.push(name.to_owned(), value)?;
        rows.select(Vec::new(), outputs, &names)
    }
}

/// Whether the columns are the key of a stored table, so that a stream can look them up.
fn is_stored_key(members: &Relation) -> bool {
    let columns = members.columns.iter().map(|column| column.name.clone()).collect();
    members.has_versions()
        && members.shape.window.is_none()
        && members.shape.is_table()
        && members.shape.key_columns() == Some(columns)
}

/// Whether these rows of a bounded query would change in a query that continues.
fn can_lose_rows(rows: &Relation) -> bool {
    rows.shape.kind == Kind::Table || (rows.shape.kind == Kind::Rows && rows.inputs.iter().any(can_lose_rows))
}

fn uses_only(value: &Expr, columns: &[(String, Type)]) -> bool {
    trees::columns(value).iter().all(|name| columns.iter().any(|column| column.0 == name.text))
}
