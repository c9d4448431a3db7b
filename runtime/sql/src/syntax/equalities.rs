//! Moves the conditions that select one customer's rows to the front of each `WHERE`.

use super::queries::Query;
use super::statements::Statement;
use super::tree::{Expr, ExprKind, Operator};

impl Statement {
    /// Puts `column = value` and `column IN (values)` before the other terms of each `WHERE … AND …`. The result stays the same. But a
    /// row that these terms exclude reaches no other term, and so causes no warning and no error there.
    pub fn put_equalities_first(&mut self) {
        if let Some(query) = self.query_mut() {
            reorder(query);
        }
    }
}

impl Expr {
    /// Conditions that together mean this one: each equality at the start of an `AND`, and then the rest. A row that fails one of them
    /// needs no column of the later ones.
    pub(crate) fn into_filters(self) -> Vec<Self> {
        let ExprKind::And(mut filters) = self.kind else { return vec![self] };
        let rest = filters.split_off(filters.iter().take_while(|term| is_equality(term)).count());
        if rest.len() > 1 {
            filters.push(Self { kind: ExprKind::And(rest), span: self.span });
        } else {
            filters.extend(rest);
        }
        filters
    }
}

fn reorder(query: &mut Query) {
    if let Some(Expr { kind: ExprKind::And(terms), .. }) = &mut query.condition {
        terms.sort_by_key(|term| !is_equality(term));
    }
    query.inner_queries_mut().into_iter().for_each(reorder);
}

fn is_equality(term: &Expr) -> bool {
    match &term.kind {
        ExprKind::Binary { operator: Operator::Equal, left, right } => {
            (is_column(left) && is_value(right)) || (is_value(left) && is_column(right))
        }
        ExprKind::In { value, list, is_negated: false } => is_column(value) && list.iter().all(is_value),
        _ => false,
    }
}

fn is_column(expr: &Expr) -> bool {
    match &expr.kind {
        ExprKind::Field { value, .. } => is_column(value),
        kind => matches!(kind, ExprKind::Column { .. }),
    }
}

fn is_value(expr: &Expr) -> bool {
    matches!(expr.kind, ExprKind::Parameter(_) | ExprKind::Number(_) | ExprKind::String(_) | ExprKind::Boolean(_))
}
