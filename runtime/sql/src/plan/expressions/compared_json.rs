//! A string that is cast to `JSON` and compared with a JSON value, as in `data->'tags' = '[]'::jsonb`.
//!
//! In a statement that is not stored, it is the JSON that it spells, as in PostgreSQL. A definition or a ticket is
//! planned again from its text, so there it stays a JSON string, and gets a warning.
//! Not here: queries over mirrored tables (`meanings`), and assigned values (`assigned_json`).

use levada_model::json;

use super::names::Names;
use crate::plan::planner::Mode;
use crate::syntax::{Expr, ExprKind, Provenance, WrittenType};
use crate::types::Type;

/// For one node of a resolved expression.
pub(super) fn write_out(expr: &mut Expr, names: &Names<'_>) {
    if !expr.compares_operands() {
        return;
    }
    let (literals, others): (Vec<_>, Vec<_>) =
        expr.children_mut().into_iter().partition(|operand| spelled_json(operand).is_some());
    if literals.is_empty() || names.reads_database() || !others.first().is_some_and(|other| is_json(other, names)) {
        return;
    }
    for literal in literals {
        let is_parsed =
            literal.provenance == Provenance::Cast(WrittenType::ComparedJson) && names.planner.mode != Mode::Persistent;
        let remedy = match &literal.kind {
            _ if spelled_json(literal) == Some("null") => "write IS NULL, which is also true for a missing field",
            ExprKind::Cast { value, .. } if is_parsed => {
                *literal = Expr::call("PARSE_JSON", vec![(**value).clone()], literal.span);
                continue;
            }
            _ => "write PARSE_JSON('…') for that value, or TO_JSON('…') for the string",
        };
        let shown = names.shown(literal);
        names.planner.notes.add_slip(format!("{shown} is a string here, and not the JSON that it spells: {remedy}"));
    }
}

/// The JSON in the cast of a string, or in a literal such as `'"x"'`. The binder reads the other literals itself.
fn spelled_json(operand: &Expr) -> Option<&str> {
    let text = match &operand.kind {
        ExprKind::Cast { value, to: Type::Json } if let ExprKind::String(text) = &value.kind => text,
        ExprKind::String(text) if text.starts_with('"') && operand.parameter().is_none() => text,
        _ => return None,
    };
    json::check(text.as_bytes()).ok()
}

/// A key column does not count: `INSERT` does not parse its value, and the same expression must find the row again.
fn is_json(value: &Expr, names: &Names<'_>) -> bool {
    let is_key = value.as_column().and_then(|name| names.origin(name)).is_some_and(|origin| {
        let columns = origin.source.map_or(&[][..], |index| &names.sources[index].columns[..]);
        columns.iter().any(|column| column.is_key && column.name == origin.name.text)
    });
    // The variable of a lambda has no type yet.
    !is_key && names.result_type(value).ok().is_none_or(|sql_type| sql_type == Type::Json)
}
