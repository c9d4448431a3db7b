//! The relations for `OVER`. A rank whose readers need only its first rows keeps only these. `DISTINCT`, and `ORDER BY`
//! with `LIMIT` in a query that continues, are such ranks too.

use super::Select;
use super::sources::maximum_of;
use crate::error::{Span, SqlError};
use crate::limits::SQL_TOP_ROWS_MAX;
use crate::over::{OverPlan, Ranking, Top, sorting_text};
use crate::plan::catalog::Column;
use crate::plan::clauses::outputs::Outputs;
use crate::plan::expressions::names::Names;
use crate::plan::expressions::trees;
use crate::plan::planner::{Mode, Planner, Wish};
use crate::plan::relations::relation::{Operation, Relation};
use crate::plan::relations::shape::{KeyPart, Kind, Shape, has_value};
use crate::syntax::{Expr, ExprKind, Name, Operator, OverCall, OverWindow, SortItem};
use crate::types::Type;

/// What the first value of `ORDER BY` has to do with time.
#[derive(Clone, Copy, PartialEq, Eq)]
enum TimeOrder {
    /// The value is already the time of the rows.
    Own,
    /// The value is another time, which the rows must get.
    Other,
    None,
}

impl Select<'_> {
    pub(super) fn has_over(&self) -> bool {
        !self.over_calls().is_empty()
    }

    /// Returns the kind of input that `OVER` needs. Only a rank with a limit can read a table.
    pub(super) fn wish_of_over(&self, wish: Wish) -> Wish {
        let has_only_ranks = self.over_calls().iter().all(|call| self.limit_of(call).is_some());
        if self.mode() == Mode::Bounded || (has_only_ranks && wish != Wish::Stream) { Wish::Any } else { Wish::Stream }
    }

    /// Replaces each call by a column. `QUALIFY` becomes a condition.
    pub(super) fn add_over(&mut self, mut rows: Relation, wish: Wish) -> Result<Relation, SqlError> {
        while let Some(last) = self.over_calls().pop() {
            // The others must see the rows that a rank drops. In the order of time, a rank can be a stream instead.
            let can_be_stream = |call: &OverCall| {
                rows.shape.kind != Kind::Table && self.time_order(call, &rows.shape) != TimeOrder::None
            };
            let mut calls = self.over_calls();
            // A top breaks ties in its own way, which the other calls of the same order would contradict.
            let is_alone =
                |call: &OverCall| calls.iter().filter(|other| sorting_text(other) == sorting_text(call)).count() == 1;
            let is_top = |call: &OverCall| self.limit_of(call).is_some() && is_alone(call);
            let tops: Vec<_> = calls.iter().filter(|call| is_top(call)).map(sorting_text).collect();
            let rank = calls.iter().position(|call| is_top(call) && !(wish == Wish::Stream && can_be_stream(call)));
            let rank = rank.map(|index| calls.remove(index));
            rows = match (calls.first().map(sorting_text), rank) {
                (Some(sorting), _) => {
                    calls.retain(|call| sorting_text(call) == sorting);
                    let mut rows = self.add_calls(rows, &calls)?;
                    // A top is no real stream, even if its rows are final.
                    if tops.contains(&sorting) && rows.shape.kind.is_stream() {
                        rows.shape.kind = Kind::Rows;
                    }
                    rows
                }
                (None, rank) => self.add_rank(rows, &rank.unwrap_or(last))?,
            };
        }
        self.maximums.clear();
        self.conditions.append(&mut self.qualify);
        self.drop_met_conditions(&rows);
        Ok(rows)
    }

    pub(super) fn add_distinct(&mut self, rows: Relation) -> Result<Relation, SqlError> {
        let rows = self.compute_outputs(rows)?;
        distinct(rows, self.outputs.values(), self.query.span, &self.names)
    }

    pub(super) fn add_top(&mut self, rows: Relation) -> Result<Relation, SqlError> {
        let rows = self.compute_outputs(rows)?;
        let call = row_number(Vec::new(), std::mem::take(&mut self.order), self.query.span);
        self.keep_first(rows, call, self.limit.unwrap_or(0))
    }

    /// Keeps the first row, in the query's order, of those that are equal in the values of `DISTINCT ON`.
    pub(super) fn add_distinct_on(&mut self, mut rows: Relation) -> Result<Relation, SqlError> {
        if self.outputs.explodes() {
            rows = self.compute_outputs(rows)?;
        }
        let call = row_number(std::mem::take(&mut self.distinct_on), self.order.clone(), self.query.span);
        self.keep_first(rows, call, 1)
    }

    /// The rows for which a call of `ROW_NUMBER` is at most `count`.
    fn keep_first(&mut self, rows: Relation, call: Expr, count: u64) -> Result<Relation, SqlError> {
        let limit = Expr::new(ExprKind::Number(count.to_string()), call.span);
        let kind = ExprKind::Binary { operator: Operator::LessOrEqual, left: call.into(), right: limit.into() };
        self.qualify = vec![Expr::new(kind, self.query.span)];
        self.add_over(rows, Wish::Table)
    }

    /// Each different row of a relation once.
    pub(super) fn distinct(rows: Relation, span: Span, planner: &Planner<'_>) -> Result<Relation, SqlError> {
        let names = Names::of_columns(&rows.columns, planner);
        let all = Outputs::of_columns(&rows.columns)?;
        distinct(rows, all.values(), span, &names)?.select(Vec::new(), all, &names)
    }

    /// Returns the distinct calls with `OVER`.
    fn over_calls(&self) -> Vec<OverCall> {
        let mut calls: Vec<OverCall> = Vec::new();
        for part in self.results().into_iter().flat_map(Expr::parts) {
            if let ExprKind::Over(call) = &part.kind
                && calls.iter().all(|known| known.to_string() != call.to_string())
            {
                calls.push((**call).clone());
            }
        }
        calls
    }

    /// The largest value that a reader needs of a rank.
    fn limit_of(&self, call: &OverCall) -> Option<u64> {
        Ranking::of(&call.name)?;
        let stated = self.qualify.iter().filter_map(maximum_of).map(|(value, maximum, _)| (value, maximum));
        let all = stated.chain(self.maximums.iter().map(|(value, maximum)| (value, *maximum)));
        let text = call.to_string();
        all.filter(|(value, _)| value.to_string() == text).map(|(_, maximum)| maximum.max(1)).min()
    }

    fn time_order(&self, call: &OverCall, shape: &Shape) -> TimeOrder {
        let Some(SortItem { value, .. }) = call.window.order_by.first().filter(|first| !first.order.is_descending)
        else {
            return TimeOrder::None;
        };
        if has_value(&shape.times, value) {
            return TimeOrder::Own;
        }
        let is_bound = shape.window.iter().flatten().any(|values| has_value(values, value));
        if is_bound || matches!(self.names.type_of(value), Ok(Type::Timestamp | Type::Date)) {
            TimeOrder::Other
        } else {
            TimeOrder::None
        }
    }

    /// Gives the values of some calls columns, and replaces each call by a new name. Returns the calls over these
    /// columns. `tie` is one more value for their order.
    fn carry_calls(
        &mut self,
        rows: Relation,
        calls: &[OverCall],
        tie: Option<&SortItem>,
    ) -> Result<(Relation, Vec<(Column, Expr)>), SqlError> {
        let mut added = Vec::new();
        for call in calls {
            let value = Expr::new(ExprKind::Over(Box::new(call.clone())), call.name.span);
            added.push((Column::new(&self.names.new_name("over"), self.names.result_type(&value)?), value));
        }
        let texts: Vec<_> = calls.iter().map(OverCall::to_string).collect();
        let rows = self.narrow(rows, &mut |expr, carried| {
            let ExprKind::Over(call) = &mut expr.kind else { return Ok(false) };
            let Some(index) = texts.iter().position(|text| *text == call.to_string()) else { return Ok(false) };
            call.window.order_by.extend(tie.cloned());
            let sorting = call.window.partition_by.len() + call.window.order_by.len();
            let mut values = expr.children_mut();
            let first_sorting = values.len() - sorting;
            for (_, value) in
                values.iter_mut().enumerate().filter(|(at, value)| *at >= first_sorting || !trees::is_constant(value))
            {
                **value = carried.carry(value)?;
            }
            let column = Expr::column(&added[index].0.name, expr.span);
            added[index].1 = std::mem::replace(expr, column);
            Ok(true)
        })?;
        self.names.define(&added.iter().map(|(column, _)| column.clone()).collect::<Vec<_>>());
        Ok((rows, added))
    }

    fn add_calls(&mut self, rows: Relation, calls: &[OverCall]) -> Result<Relation, SqlError> {
        let continues = self.mode() != Mode::Bounded;
        let span = calls[0].name.span;
        let time = self.time_order(&calls[0], &rows.shape);
        if continues && (rows.shape.kind == Kind::Table || time == TimeOrder::None) {
            return Err(SqlError::invalid(span, not_continuous(&calls[0], rows.shape.kind)));
        }
        let (mut rows, added) = self.carry_calls(rows, calls, None)?;
        let (columns, mut calls): (Vec<_>, Vec<_>) =
            added.into_iter().map(|(column, call)| (column.clone(), (column.name, call))).unzip();
        // The grace is no part of the calls, because it may change while the state stays.
        let graces = calls.iter_mut().filter_map(|(_, call)| over_window(call)?.grace_ms.take());
        let grace_ms = graces.max().or(self.names.planner.settings.is_stored.then_some(0));
        let plan = OverPlan::new(&rows.types(), &calls, None)?;
        if continues {
            plan.check_continuous()?;
            if grace_ms.is_none() {
                let detail = "in a query that continues, OVER sorts the rows by time, so it must state how long it waits \
                              for late records: add `GRACE PERIOD 1 MINUTE` before its closing parenthesis";
                return Err(SqlError::invalid(span, detail));
            }
            let window = over_window(&mut calls[0].1).expect("it has OVER").clone();
            let first = &window.order_by[0].value;
            let kind = rows.shape.kind.without_key();
            if time == TimeOrder::Other {
                let column = first.as_column().expect("the values of the calls have columns");
                rows = rows.with_time(column.text.clone(), kind);
            }
            let times = vec![first.clone()];
            let shape = Shape { times, ..Shape::keyed_by(&window.partition_by, kind, &self.names)? };
            return Ok(Relation { shape, ..rows.then(Operation::Over { calls, grace_ms }, columns) });
        }
        Ok(rows.then(Operation::Over { calls, grace_ms }, columns))
    }

    fn add_rank(&mut self, rows: Relation, call: &OverCall) -> Result<Relation, SqlError> {
        let limit = self.limit_of(call).expect("only a rank with a limit is left");
        let tie = self.tie(call, &rows)?;
        let (rows, mut added) = self.carry_calls(rows, std::slice::from_ref(call), tie.as_ref())?;
        let (column, call) = added.remove(0);
        rank(rows, column, call, limit, &self.names)
    }

    /// Returns a tiebreaker that puts the later of two equal records of a stored stream first in a descending order. So
    /// the newest row of a key is its last record, even within one millisecond.
    fn tie(&mut self, call: &OverCall, rows: &Relation) -> Result<Option<SortItem>, SqlError> {
        let has_offsets = matches!(rows.operation, Operation::Scan(_)) && rows.shape.kind.is_stream();
        match call.window.order_by.last() {
            Some(last) if has_offsets && Ranking::of(&call.name) == Some(Ranking::RowNumber) => Ok(Some(SortItem {
                value: self.names.column_of(0, &Name::exact("ROWOFFSET"), last.value.span)?,
                order: last.order,
            })),
            _ => Ok(None),
        }
    }
}

pub(super) fn row_number(partition_by: Vec<Expr>, order_by: Vec<SortItem>, span: Span) -> Expr {
    let name = Name { span, ..Name::exact("ROW_NUMBER") };
    let window = OverWindow { partition_by, order_by, ..OverWindow::default() };
    Expr::new(ExprKind::Over(Box::new(OverCall { name, arguments: Vec::new(), clauses: None, window })), span)
}

/// The first rows of each partition. All values of the call are columns.
pub(super) fn rank(
    rows: Relation,
    column: Column,
    mut call: Expr,
    limit: u64,
    names: &Names<'_>,
) -> Result<Relation, SqlError> {
    if limit > SQL_TOP_ROWS_MAX && names.planner.mode != Mode::Bounded {
        let detail = format!(
            "a query that continues keeps at most {SQL_TOP_ROWS_MAX} rows of a top-N: keep fewer, or run it once"
        );
        return Err(SqlError::too_large(call.span, detail));
    }
    let span = call.span;
    let ExprKind::Over(over) = &mut call.kind else { unreachable!("a rank has OVER") };
    // A top takes each row at once, whatever its time is.
    over.window.grace_ms = None;
    let ranking = Ranking::of(&over.name).expect("only a rank has a limit");
    let top = Top { ranking, limit, subtracts: rows.shape.kind == Kind::Table };
    let is_growing = ranking == Ranking::RowNumber && over.window.order_by.is_empty() && !top.subtracts;
    let mut shape =
        Shape::keyed_by(&over.window.partition_by, if is_growing { Kind::Growing } else { Kind::Table }, names)?;
    shape.key.iter_mut().for_each(|part| part.is_nullable = true);
    shape.times.clone_from(&rows.shape.times);
    if !top.has_one_row() {
        let position = if ranking == Ranking::RowNumber { vec![Expr::column(&column.name, span)] } else { Vec::new() };
        shape.key.push(KeyPart::new(position, Type::BigInt));
    }
    Ok(Relation { shape, ..rows.then(Operation::Rank((column.name.clone(), call), top), [column]) })
}

/// The first row of all that have the same values in these columns.
fn distinct(rows: Relation, values: Vec<&Expr>, span: Span, names: &Names<'_>) -> Result<Relation, SqlError> {
    let mut columns = Vec::new();
    for value in values {
        if !has_value(&columns, value) {
            columns.push(value.clone());
        }
    }
    let mut name = "the copy".to_owned();
    while rows.columns.iter().any(|column| column.name == name) {
        name.push('_');
    }
    rank(rows, Column::new(&name, Type::BigInt), row_number(columns, Vec::new(), span), 1, names)
}

fn over_window(call: &mut Expr) -> Option<&mut OverWindow> {
    if let ExprKind::Over(call) = &mut call.kind { Some(&mut call.window) } else { None }
}

fn not_continuous(call: &OverCall, kind: Kind) -> String {
    let name = &call.name;
    let is_rank = Ranking::of(&call.name).is_some();
    if !is_rank && call.window.order_by.is_empty() {
        return format!(
            "in a query that continues, {name} with OVER needs ORDER BY, because each record would change all rows: for a \
             running total, add ORDER BY ROWTIME. For a share of the total, join the rows with a GROUP BY; without \
             PARTITION BY, select 1 AS one in both, and JOIN ON one. Or run the query once"
        );
    }
    let remedy = match kind {
        _ if is_rank => "keep only the first rows, as in QUALIFY RANK() OVER (…) <= 10, or run the query once",
        Kind::Table => "use it over a stream or over windows with EMIT FINAL, or run the query once",
        _ => "begin ORDER BY with ROWTIME or a TIMESTAMP such as field::TIMESTAMP, ascending, or run the query once",
    };
    let cause =
        if kind == Kind::Table { "cannot follow the changes of a table" } else { "gets the rows in the order of time" };
    format!("in a query that continues, {name} with OVER {cause}: {remedy}")
}
