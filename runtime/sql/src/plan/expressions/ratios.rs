//! Ratios such as `1.0 * errors / requests`, in which a literal with a point only asks for a fraction.
//!
//! As a `DECIMAL`, such a quotient reserves most of its digits for the largest `BIGINT`, and keeps as few as 6 after
//! the point. So the planner divides it as a `DOUBLE`. A query that has chosen `DECIMAL` for a column or in a cast
//! keeps that type.

use std::collections::BTreeSet;

use super::meanings::Meaning;
use super::names::Names;
use super::trees::{self, rewrite};
use super::typing::{ExprContext, Typing};
use crate::aggregates::result_type;
use crate::binder::{Scope, bind};
use crate::error::SqlError;
use crate::over::over_type;
use crate::syntax::{Expr, ExprKind, Operator, Provenance};
use crate::types::Type;

/// Gives types to expressions that may have aggregates, and notes their quotients that lose decimals.
struct Quotients<'a> {
    names: &'a Names<'a>,
    /// The numbers of these divisions.
    short: BTreeSet<u32>,
}

/// Lets each ratio in a resolved expression have all its digits.
pub(in crate::plan) fn widen(expr: &mut Expr, names: &Names<'_>) -> Result<(), SqlError> {
    if !has_division(expr) {
        return Ok(());
    }
    // The binder works on copies of some parts, so only a number tells the divisions apart.
    let mut numbered = expr.clone();
    for_each_division(&mut numbered, &mut |division, number| division.provenance = Provenance::Quotient(number))?;
    let mut quotients = Quotients { names, short: BTreeSet::new() };
    // The checks of its clause report an error, in better words.
    if bind(&numbered, &mut quotients).is_err() {
        return Ok(());
    }
    for_each_division(expr, &mut |division, number| {
        if quotients.short.contains(&number)
            && !has_chosen_decimal(division, names)
            && let ExprKind::Binary { left, .. } = &mut division.kind
        {
            **left = trees::cast((**left).clone(), &Type::Double);
        }
    })
}

pub(in crate::plan) fn has_division(expr: &Expr) -> bool {
    expr.parts().iter().any(|part| matches!(part.kind, ExprKind::Binary { operator: Operator::Divide, .. }))
}

pub(in crate::plan) fn has_chosen_decimal(expr: &Expr, names: &Names<'_>) -> bool {
    let mut types = expr.parts().into_iter().filter_map(|part| match &part.kind {
        ExprKind::Cast { to, .. } => Some(to),
        ExprKind::Column { name, .. } if names.meaning_of(name) == Some(Meaning::Fraction) => None,
        ExprKind::Column { name, .. } => names.origin(name).map(|origin| &origin.sql_type),
        ExprKind::Call { name, .. } => names.module(name).map(|module| &module.returns),
        _ => None,
    });
    types.any(|ty| ty.contains(|part| matches!(part, Type::Decimal { .. })))
}

impl Scope for Quotients<'_> {
    fn resolve(&mut self, expr: &Expr, is_in_lambda: bool) -> Result<Option<(usize, Type)>, SqlError> {
        let sql_type = match &expr.kind {
            ExprKind::Call { name, .. } if let Some(module) = self.names.module(name) => Some(module.returns.clone()),
            // It binds the arguments itself, so their quotients are noted too.
            ExprKind::Over(call) => Some(over_type(call, expr.span, self)?),
            _ => result_type(expr, self)?,
        };
        match sql_type {
            Some(sql_type) => Ok(Some((0, sql_type))),
            None => Typing { names: self.names, context: ExprContext::Result }.resolve(expr, is_in_lambda),
        }
    }

    fn note_short_quotient(&mut self, division: &Expr) {
        if let Provenance::Quotient(number) = division.provenance {
            self.short.insert(number);
        }
    }
}

/// Numbers the divisions from the outside.
fn for_each_division(expr: &mut Expr, visit: &mut dyn FnMut(&mut Expr, u32)) -> Result<(), SqlError> {
    let mut number = 0;
    rewrite(expr, &mut |part, _| {
        if matches!(part.kind, ExprKind::Binary { operator: Operator::Divide, .. }) {
            visit(part, number);
            number += 1;
        }
        Ok(false)
    })
}
