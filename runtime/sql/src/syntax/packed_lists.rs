//! The values of a long `IN` list as one string of JSON. The planner prints, parses and copies a condition many times,
//! which would be slow with an expression for each value. Not here: how they are compared (`operators`).

use super::lexer::{Token, TokenKind};
use super::name::Name;
use super::tree::{Expr, ExprKind};
use crate::types::Type;

/// The field that marks a packed list, and has its values.
const VALUES_FIELD: &str = "packed list";

impl Expr {
    /// Turns a string with a JSON array into the only element of an `IN` list. `IN` compares the array's values as a
    /// join would compare a column of this type.
    pub(crate) fn into_packed_list(self, sql_type: &Type) -> Self {
        let null = self.replaced_by(ExprKind::Null);
        let typed = null.wrapped_in(|value| ExprKind::Cast { value: value.into(), to: sql_type.clone() });
        self.wrapped_in(|values| {
            ExprKind::Struct(vec![(Name::exact(VALUES_FIELD), values), (Name::exact("of type"), typed)])
        })
    }

    /// The JSON array and the type of a packed list.
    pub(crate) fn as_packed_list(&self) -> Option<(&str, &Type)> {
        let ExprKind::Struct(fields) = &self.kind else { return None };
        let [(name, values), (_, typed)] = &fields[..] else { return None };
        match (&values.kind, &typed.kind) {
            (ExprKind::String(values), ExprKind::Cast { to, .. }) if name.text == VALUES_FIELD => Some((values, to)),
            _ => None,
        }
    }
}

/// How much of a text its packed lists take.
pub(super) fn packed_bytes(tokens: &[Token<'_>]) -> usize {
    let fields = tokens
        .windows(3)
        .filter(|field| field[0].kind == TokenKind::QuotedName && field[0].text.trim_matches('"') == VALUES_FIELD);
    fields.map(|field| field[2].text.len()).sum()
}
