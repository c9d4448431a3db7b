//! The range that the conditions on a source leave for one of its time columns, so that an index can exclude the other
//! records. The conditions themselves still apply. Not here: the bounds that need no index (`bounds`).

use std::fmt;
use std::ops::RangeInclusive;
use std::sync::Arc;

use levada_api::{ProcessorRow, ProcessorStep};
use levada_model::Timestamp;

use super::equalities::source_conditions;
use crate::binder::bind;
use crate::expression::{Bound, Node};
use crate::faults::Faults;
use crate::plan::expressions::trees;
use crate::plan::types::{QueryPlan, Stage};
use crate::rows::{RoutingColumn, RowChain, source_rows, time_ms};
use crate::syntax::{Expr, Operator};
use crate::types::Type;

/// No row with a time outside of it passes `WHERE`.
#[derive(Clone)]
pub struct TimeRange {
    /// The column, whose routes are [times](crate::RouteValue::time_ms).
    pub column: RoutingColumn,
    limits: Arc<[Limit]>,
}

/// A column of a source, and a time that needs no row.
pub(in crate::plan) struct TimeComparison {
    pub(in crate::plan) column: RoutingColumn,
    pub(in crate::plan) value: Bound,
    /// Whether the comparison is NULL for each record whose route has no time.
    pub(in crate::plan) is_exact: bool,
}

/// One comparison of the column.
struct Limit {
    end: End,
    /// An expression without columns.
    value: Bound,
    reads_clock: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    Lower,
    Upper,
}

/// Gives ranges to the tables with windows, and to the streams of a bounded query.
pub(in crate::plan) fn add_ranges(plan: &mut QueryPlan) {
    for Stage { document, reads, .. } in &mut plan.stages {
        for read in reads {
            let [(row, steps)] = source_rows(document, &read.topic)[..] else { continue };
            // The log itself finds the time of a record.
            let has_start = read.source.is_some_and(|source| plan.sources[source].time_from.is_some());
            let has_index = if read.is_table { row.windowed } else { !plan.is_push && !has_start };
            if has_index {
                let mut limits = limits_in(steps, row);
                // A push query has no single `NOW()`. And a live query must see the rows that the clock will let in.
                limits.retain(|(_, limit)| !limit.reads_clock || (!plan.is_push && limit.end == End::Lower));
                read.range = TimeRange::of_best_column(limits);
            }
        }
    }
}

impl TimeRange {
    /// The milliseconds for this value of `NOW()`. A limit that fails excludes nothing, so that the query warns of it.
    pub fn at(&self, now: Timestamp) -> RangeInclusive<i64> {
        let mut least = i64::MIN;
        let mut greatest = i64::MAX;
        for Limit { end, value, .. } in self.limits.iter() {
            let mut faults = Faults::new(now);
            match (time_ms(&value.evaluate(&[], &mut faults), value.ty()), end) {
                _ if !faults.take().is_empty() => (),
                (Some(ms), End::Lower) => least = least.max(ms),
                (Some(ms), End::Upper) => greatest = greatest.min(ms),
                (None, _) => (),
            }
        }
        least..=greatest
    }

    /// A column that is compared with the clock most likely grows with the offsets.
    fn of_best_column(limits: Vec<(RoutingColumn, Limit)>) -> Option<Self> {
        let (column, _) = limits.iter().min_by_key(|(_, limit)| (!limit.reads_clock, !limit.value.ty().is_time()))?;
        let column = column.clone();
        let limits = limits.into_iter().filter(|(own, _)| *own == column).map(|(_, limit)| limit).collect();
        Some(Self { column, limits })
    }
}

impl fmt::Debug for TimeRange {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "a range of {}", self.column)
    }
}

fn limits_in(steps: &[ProcessorStep], row: &ProcessorRow) -> Vec<(RoutingColumn, Limit)> {
    let mut limits = Vec::new();
    for term in source_conditions(steps) {
        for (small, large, _) in term.orders() {
            limits.extend(limit(large, End::Lower, small, row).or_else(|| limit(small, End::Upper, large, row)));
        }
    }
    limits
}

fn limit(column: &Expr, end: End, value: &Expr, row: &ProcessorRow) -> Option<(RoutingColumn, Limit)> {
    let compared = TimeComparison::new(column, value, row)?;
    Some((compared.column, Limit { end, value: compared.value, reads_clock: value.reads_clock() }))
}

impl TimeComparison {
    /// The conversions of both sides come from the bound comparison, so that they are what the query itself uses.
    pub(in crate::plan) fn new(column: &Expr, value: &Expr, row: &ProcessorRow) -> Option<Self> {
        if !column.is_plain_read() || !trees::columns(value).is_empty() {
            return None;
        }
        let comparison = trees::binary(Operator::Less, column.clone(), value.clone());
        let bound = bind(&comparison, &mut RowChain::of_source(row).ok()?).ok()?;
        let Node::Tests { value: compared, mut tests, .. } = bound.into_node() else { return None };
        let test = tests.pop()?;
        let is_window = column.as_column().is_some_and(|name| name.is("WINDOWSTART") || name.is("WINDOWEND"));
        // Milliseconds since 1970 exceed an INT. A smaller number is rather an amount.
        let ty = match (compared.ty(), test.other.ty()) {
            (_, ty @ (Type::Timestamp | Type::Date)) | (Type::BigInt | Type::Json, ty @ Type::BigInt) => ty.clone(),
            (Type::BigInt, Type::Int) if is_window => Type::BigInt,
            _ => return None,
        };
        let is_exact = *compared.ty() == ty || (test.conversion.is_some() && ty == Type::Timestamp);
        let column = RoutingColumn::of_time(row, column, test.conversion, ty.clone())?;
        Some(Self { column, value: test.other.widened(ty), is_exact })
    }
}
