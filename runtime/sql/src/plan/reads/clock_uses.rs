//! How the result of a live query depends on `NOW()`, so that its run can sleep until the clock matters, and keep its
//! groups.

use std::sync::Arc;
use std::{fmt, ptr};

use levada_api::CallStep;
use levada_model::Timestamp;

use super::bounds::NoColumns;
use super::equalities::named_item;
use super::ranges::TimeComparison;
use crate::aggregates::AggregatePlan;
use crate::binder::bind;
use crate::expression::Bound;
use crate::faults::Faults;
use crate::once::JoinResult;
use crate::plan::documents::texts_of_aggregate;
use crate::plan::expressions::trees;
use crate::plan::relations::relation::{Operation, Relation, Scan};
use crate::rows::{RoutingColumn, time_ms};
use crate::syntax::{Expr, ExprKind, SelectItem, parse_select_list};
use crate::types::Type;

/// What lets the run of a live query save work.
#[derive(Clone, Debug, Default)]
pub struct LivePlan {
    /// The clock changes the result only through these values.
    pub clock_uses: Vec<ClockUse>,
    /// Whether the aggregate over its only source can keep its groups from one computation to the next.
    pub keeps_groups: bool,
}

/// An expression that reads the clock and no column.
#[derive(Clone)]
pub struct ClockUse {
    value: Arc<Bound>,
    /// Set if the query only compares the value with a stored column. Then a change matters only when it passes a row's
    /// time.
    pub compared: Option<ComparedColumn>,
    /// What a change of the value does to kept groups.
    pub effect: GroupEffect,
}

/// A column with times.
#[derive(Clone)]
pub struct ComparedColumn {
    pub topic: String,
    /// The column, whose routes are [times](crate::RouteValue::time_ms).
    pub column: RoutingColumn,
    /// Whether the comparison is NULL for each record whose route has no time.
    pub is_exact: bool,
}

/// What a change of a [`ClockUse`] does to kept groups.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum GroupEffect {
    /// Nothing, because only the rest of the plan has it.
    None,
    /// The groups are computed again.
    Discards,
    /// The value is the start of a range in `WHERE`, which rows leave.
    Expires {
        /// Whether a row with exactly that time has left.
        is_strict: bool,
    },
}

impl ClockUse {
    /// The value at this time, if that is a time.
    pub fn time_ms(&self, now: Timestamp) -> Option<i64> {
        time_ms(&self.value.evaluate(&[], &mut Faults::new(now)), self.value.ty())
    }

    /// Whether the value differs between two times.
    pub fn differs(&self, one: Timestamp, other: Timestamp) -> bool {
        let [one, other] = [one, other].map(|now| self.value.evaluate(&[], &mut Faults::new(now)));
        one.compare(&other).is_ne()
    }

    /// Whether the value changes in each of the seconds after this time.
    pub fn changes_each_second(&self, now: Timestamp) -> bool {
        [now.0, now.0 + 1_000].into_iter().all(|ms| self.differs(Timestamp(ms), Timestamp(ms + 1_000)))
    }
}

impl fmt::Debug for ClockUse {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.value.label())
    }
}

impl LivePlan {
    pub(in crate::plan) fn new(result: &Relation, now: Timestamp) -> Self {
        let aggregate = aggregate_of_source(result);
        let grouped = aggregate.as_ref().map(|(_, rows, _)| rows.inputs_first()).unwrap_or_default();
        let mut clock_uses = Vec::new();
        for rows in result.inputs_first() {
            let is_grouped = grouped.iter().any(|relation| ptr::eq(*relation, rows));
            for mut clock_use in uses_of(rows) {
                if !is_grouped {
                    clock_use.effect = GroupEffect::None;
                } else if !clock_use.changes_each_second(now) {
                    clock_use.effect = GroupEffect::Discards;
                }
                clock_uses.push(clock_use);
            }
        }
        let moving =
            clock_uses.iter().filter(|usage| usage.effect != GroupEffect::None && usage.changes_each_second(now));
        let moving: Vec<_> = moving.map(|usage| usage.effect).collect();
        let keeps_groups = aggregate.is_some_and(|(scan, _, calls)| match moving[..] {
            [] => calls.ignores_order(),
            [GroupEffect::Expires { .. }] => !scan.shape.is_table() && calls.can_subtract_states(),
            _ => false,
        });
        Self { clock_uses, keeps_groups }
    }
}

/// The query's only source, the aggregate without a window directly over that source, and the plan of the aggregate.
fn aggregate_of_source(result: &Relation) -> Option<(&Relation, &Relation, AggregatePlan)> {
    let all = result.inputs_first();
    let mut scans = all.iter().enumerate().filter(|(_, rows)| matches!(rows.operation, Operation::Scan(_)));
    let (at, scan) = scans.next()?;
    if scans.next().is_some() {
        return None;
    }
    // A relation with one input directly follows that input.
    let rows = all[at + 1..]
        .iter()
        .find(|relation| !matches!(relation.operation, Operation::Filter(_) | Operation::Project(_)))?;
    match &rows.operation {
        Operation::Aggregate(aggregate) if aggregate.window.is_none() && aggregate.calls.module.is_none() => {
            Some((*scan, *rows, AggregatePlan::of_document(&aggregate.calls, false).ok()?))
        }
        _ => None,
    }
}

/// The uses of the clock in one relation, with the effect that they would have below an aggregate.
fn uses_of(rows: &Relation) -> Vec<ClockUse> {
    let mut uses = Vec::new();
    let is_filter = matches!(rows.operation, Operation::Filter(_));
    let (expressions, texts) = expressions_of(&rows.operation);
    expressions.into_iter().for_each(|expr| add_uses(expr, &rows.inputs, is_filter, &mut uses));
    for text in texts {
        // The names in `HAVING` are those of results.
        let is_of_rows = matches!(&rows.operation, Operation::Aggregate(aggregate) if aggregate.calls.calls == *text);
        let inputs = if is_of_rows { &rows.inputs[..] } else { &[] };
        match parse_select_list(text) {
            Ok(items) => {
                items.iter().filter_map(SelectItem::value).for_each(|expr| add_uses(expr, inputs, false, &mut uses))
            }
            Err(error) => add_uses(&Expr::call("NOW", Vec::new(), error.span), &[], false, &mut uses),
        }
    }
    uses
}

/// Returns the expressions that an operation has as trees, and those that it has as text.
fn expressions_of(operation: &Operation) -> (Vec<&Expr>, Vec<&String>) {
    let trees = match operation {
        Operation::Scan(_) | Operation::OneRow | Operation::Union { .. } | Operation::Sort(_) => Vec::new(),
        Operation::Filter(conditions) => conditions.iter().collect(),
        Operation::Project(items) => items.iter().filter_map(SelectItem::value).collect(),
        Operation::Join(join) => join.on.iter().flatten().flatten().collect(),
        Operation::OnceJoin(join) => {
            let of_result = match &join.result {
                JoinResult::Pairs(_) => Vec::new(),
                JoinResult::Exists { values, .. } => values.iter().flatten().collect(),
                JoinResult::Aggregates { calls, .. } => calls.iter().map(|(_, call)| call).collect(),
            };
            join.keys.iter().flatten().chain(&join.conditions).chain(of_result).collect()
        }
        Operation::Rank((_, call), _) => vec![call],
        Operation::Over { calls, .. } => calls.iter().map(|(_, call)| call).collect(),
        Operation::Call(CallStep { arguments, .. }) => return (Vec::new(), vec![arguments]),
        Operation::Aggregate(aggregate) => return (Vec::new(), texts_of_aggregate(&aggregate.calls)),
    };
    (trees, Vec::new())
}

/// Adds the largest parts of an expression that read only the clock. `is_required`: a row must meet the expression.
fn add_uses(expr: &Expr, inputs: &[Relation], is_required: bool, uses: &mut Vec<ClockUse>) {
    if !expr.reads_clock() {
        return;
    }
    if let Some(value) = bind_small_value(expr) {
        return uses.push(ClockUse { value: Arc::new(value), compared: None, effect: GroupEffect::Discards });
    }
    let orders = expr.orders();
    if orders.is_empty() {
        // A variable of a lambda can have the name of a column.
        let inputs = if matches!(expr.kind, ExprKind::Lambda { .. }) { &[] } else { inputs };
        let is_required = is_required && matches!(expr.kind, ExprKind::And(_));
        return expr.children().into_iter().for_each(|child| add_uses(child, inputs, is_required, uses));
    }
    let orders = orders.into_iter().filter(|(small, large, _)| small.reads_clock() || large.reads_clock());
    let compared = orders.map(|(small, large, is_strict)| {
        let of_start = if is_required { GroupEffect::Expires { is_strict } } else { GroupEffect::Discards };
        comparison(large, small, inputs, of_start).or_else(|| comparison(small, large, inputs, GroupEffect::Discards))
    });
    match compared.collect::<Option<Vec<_>>>() {
        Some(compared) => uses.extend(compared),
        None => expr.children().into_iter().for_each(|child| add_uses(child, inputs, false, uses)),
    }
}

/// Returns `None` unless a stored column is compared with a time that needs no row.
fn comparison(column: &Expr, value: &Expr, inputs: &[Relation], effect: GroupEffect) -> Option<ClockUse> {
    let (scan, stored) = stored_column(column, inputs)?;
    let TimeComparison { column, value, is_exact } = TimeComparison::new(stored, value, &scan.row)?;
    let compared = ComparedColumn { topic: scan.read.topic.clone(), column, is_exact };
    Some(ClockUse { value: Arc::new(value), compared: Some(compared), effect })
}

/// The source from which a column of some inputs comes unchanged, and its expression there.
fn stored_column<'a>(column: &'a Expr, inputs: &'a [Relation]) -> Option<(&'a Scan, &'a Expr)> {
    let rows = match inputs {
        [only] => only,
        _ => {
            let name = column.as_column()?;
            inputs.iter().find(|rows| rows.columns.iter().any(|column| column.name == name.text))?
        }
    };
    match &rows.operation {
        Operation::Scan(scan) => Some((scan, column)),
        Operation::Filter(_) | Operation::Join(_) | Operation::OnceJoin(_) => stored_column(column, &rows.inputs),
        Operation::Project(items) => stored_column(named_item(items, column.as_column()?)?, &rows.inputs),
        _ => None,
    }
}

/// Binds a scalar that needs no row, or returns `None`. A series is cheaper to watch through its ends.
fn bind_small_value(expr: &Expr) -> Option<Bound> {
    if !trees::columns(expr).is_empty() {
        return None;
    }
    let value = bind(expr, &mut NoColumns).ok()?;
    let ty = value.ty();
    (ty.is_time() || ty.is_number() || matches!(ty, Type::Boolean | Type::String)).then_some(value)
}
