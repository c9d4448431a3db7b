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
    /// Whether it only reads a column: the column itself, a field of it, or the text of its bytes, as that of a header.
    pub(crate) fn is_plain_read(&self) -> bool {
        match &self.kind {
            ExprKind::Field { value, .. } => value.is_plain_read(),
            ExprKind::Call { name, arguments, .. } if name.is("FROM_BYTES") => {
                matches!(&arguments[..], [bytes, Self { kind: ExprKind::String(_), .. }] if bytes.is_plain_read())
            }
            kind => matches!(kind, ExprKind::Column { .. }),
        }
    }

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
            (left.is_plain_read() && is_value(right)) || (is_value(left) && right.is_plain_read())
        }
        ExprKind::In { value, list, is_negated: false } => value.is_plain_read() && list.iter().all(is_value),
        _ => false,
    }
}

fn is_value(expr: &Expr) -> bool {
    matches!(expr.kind, ExprKind::Parameter(_) | ExprKind::Number(_) | ExprKind::String(_) | ExprKind::Boolean(_))
}
