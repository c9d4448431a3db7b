//! Finds the terms `column = value` at the front of a `WHERE`, which are tested before the other columns of a row are
//! read.

use super::name::Name;
use super::tree::{Expr, ExprKind};

/// The field that marks a [join key](Expr::into_join_key).
const JOIN_KEY: &str = "join key";

impl Expr {
    /// Gives this constant a tag that the text of a definition keeps. `IN` compares a list of these as a join does.
    pub(crate) fn into_join_key(self) -> Self {
        let name = Name::exact(JOIN_KEY);
        let tagged = self.wrapped_in(|key| ExprKind::Struct(vec![(name.clone(), key)]));
        tagged.wrapped_in(|value| ExprKind::Field { value: value.into(), name })
    }

    pub(crate) fn is_join_key(&self) -> bool {
        let ExprKind::Field { value, name } = &self.kind else { return false };
        name.text == JOIN_KEY && matches!(value.kind, ExprKind::Struct(_))
    }

    /// Whether it only reads a column: the column itself, a field of it, or the text of its bytes, as that of a header.
    pub(crate) fn is_plain_read(&self) -> bool {
        match &self.kind {
            ExprKind::Field { value, .. } => value.is_plain_read(),
            ExprKind::Call { name, arguments, .. } if name.is("FROM_BYTES") || name.is("JSON_CONTAINER") => {
                matches!(&arguments[..], [bytes, Self { kind: ExprKind::String(_), .. }] if bytes.is_plain_read())
            }
            kind => matches!(kind, ExprKind::Column { .. }),
        }
    }

    /// Conditions that together mean this one: each equality at the start of an `AND`, and then the rest. A row that
    /// fails one of them needs no column of the later ones.
    pub(crate) fn into_filters(self) -> Vec<Self> {
        let ExprKind::And(mut filters) = self.kind else { return vec![self] };
        let rest = filters.split_off(filters.iter().take_while(|term| is_equality(term)).count());
        if rest.len() > 1 {
            filters.push(Self::new(ExprKind::And(rest), self.span));
        } else {
            filters.extend(rest);
        }
        filters
    }
}

fn is_equality(term: &Expr) -> bool {
    match &term.kind {
        ExprKind::In { value, list, is_negated: false } => value.is_plain_read() && list.iter().all(is_value),
        _ => term.equal_operands(|read, value| read.is_plain_read() && is_value(value)).is_some(),
    }
}

fn is_value(expr: &Expr) -> bool {
    matches!(expr.kind, ExprKind::Parameter(_) | ExprKind::Number(_) | ExprKind::String(_) | ExprKind::Boolean(_))
        || expr.is_join_key()
        || expr.as_packed_list().is_some()
}
