//! `CURRENT_DATE` and `CURRENT_TIMESTAMP`. They are no reserved words: a column or a field of that name wins.
//!
//! The planner writes them as `NOW()`. So in a document these names are always columns or fields.

use super::trees;
use crate::syntax::{Expr, Name, Provenance};
use crate::types::Type;

/// The expression that reads the clock, if the name is one of the two.
pub(in crate::plan) fn value(name: &Name) -> Option<Expr> {
    if name.is("CURRENT_DATE") {
        return Some(trees::cast(Expr::call("NOW", Vec::new(), name.span), &Type::Date));
    }
    name.is("CURRENT_TIMESTAMP").then(|| Expr::call("NOW", Vec::new(), name.span))
}

/// The first of these fields that a record has, or else the clock.
pub(in crate::plan) fn after_fields(mut fields: Vec<Expr>, clock: Expr, name: &Name) -> Expr {
    if fields.is_empty() {
        return clock;
    }
    fields.push(clock);
    Expr::call("COALESCE", fields, name.span).with(Provenance::ClockAfterFields)
}

/// The clock in a result of [`after_fields`], for a group, which has no fields.
pub(in crate::plan) fn without_fields(expr: &Expr) -> Option<Expr> {
    if expr.provenance == Provenance::ClockAfterFields { expr.children().pop().cloned() } else { None }
}
