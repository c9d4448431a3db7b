//! One term for several equalities, so that an index serves them together. The route of a record combines those of the
//! columns, in their order.
//!
//! If a later column cannot be computed, the route combines only the columns before it. The term has these routes too.
//! So a query for team 7 still reads a bad row of team 7 and warns, but does not read the bad rows of other teams.

use levada_api::ProcessorRow;

use super::{Route, RouteValue, RoutedRecord, RoutingColumn, RoutingTerm, hash};
use crate::binder::bind;
use crate::limits::SQL_KEYS_MAX;
use crate::rows::chain::RowChain;
use crate::syntax::{Expr, ExprKind, Operator};
use crate::types::Type;
use crate::value::Value;

/// The most columns of a combination. Each costs a pass over the records that its index reads.
const COLUMNS_MAX: usize = 8;

impl RoutingTerm {
    /// Builds the term of a test without a value: `done`, `NOT done`, `done IS FALSE` or `closed_at IS NULL`. The
    /// column is the test itself.
    pub(crate) fn of_flag(test: &Expr, row: &ProcessorRow) -> Option<Self> {
        let tested: &Expr = match &test.kind {
            ExprKind::Not(value) | ExprKind::IsNull { value, .. } => value,
            ExprKind::Binary { operator: Operator::IsDistinctFrom | Operator::IsNotDistinctFrom, left, right }
                if matches!(right.kind, ExprKind::Boolean(_)) =>
            {
                left
            }
            _ => test,
        };
        if !tested.is_plain_read() || *bind(test, &mut RowChain::of_source(row).ok()?).ok()?.ty() != Type::Boolean {
            return None;
        }
        Some(Self { column: RoutingColumn::new(row, test, None)?, values: vec![RouteValue::of(Value::Boolean(true))] })
    }

    /// A term that each row meets if it meets this one and all others. It leaves out a term that would give it too many
    /// values or columns. None of the terms may be a combination.
    pub(crate) fn and_all(self, others: Vec<Self>) -> Self {
        let mut terms = vec![self];
        for term in others {
            match terms.iter_mut().find(|known| known.column == term.column) {
                Some(known) => known.values.retain(|value| term.values.binary_search(value).is_ok()),
                None => terms.push(term),
            }
        }
        let Self { column, mut values } = terms.remove(0);
        // Conditions that differ only in the order of their later terms share an index.
        terms.sort_by_cached_key(|term| term.column.to_string());
        let mut parts = column.0.to_vec();
        let mut longest = values.clone();
        for term in terms {
            if parts.len() < COLUMNS_MAX && longest.len().saturating_mul(term.values.len()) <= SQL_KEYS_MAX {
                let pairs = longest.iter().flat_map(|start| term.values.iter().map(|next| combine(*start, *next)));
                longest = pairs.collect();
                values.extend_from_slice(&longest);
                parts.extend_from_slice(&term.column.0);
            }
        }
        values.sort_unstable();
        values.dedup();
        Self { column: RoutingColumn(parts.into()), values }
    }
}

impl RoutingColumn {
    /// Whether it combines the columns of several equalities.
    pub fn is_combination(&self) -> bool {
        self.0.len() > 1
    }
}

/// Continues the routes of a first column with those of the later columns. All are in the order of their offsets.
pub(super) fn extend_routes(records: &mut [RoutedRecord], later: Vec<Vec<RoutedRecord>>) {
    let mut columns: Vec<_> = later.into_iter().map(|routes| routes.into_iter().peekable()).collect();
    for record in records {
        for column in &mut columns {
            let Route::Value(start) = record.route else { break };
            while column.next_if(|other| other.offset < record.offset).is_some() {}
            match column.next_if(|other| other.offset == record.offset).map_or(Route::All, |own| own.sure_route()) {
                Route::Value(next) => record.route = Route::Value(combine(start, next)),
                Route::Nobody => record.route = Route::Nobody,
                Route::All => break,
            }
        }
    }
}

fn combine(start: RouteValue, next: RouteValue) -> RouteValue {
    RouteValue(hash([start.0.to_le_bytes(), next.0.to_le_bytes()].as_flattened()))
}
