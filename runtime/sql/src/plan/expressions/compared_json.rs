//! A string that is cast to `JSON` and compared with a JSON value, as in `data->'tags' = '[]'::jsonb`.
//!
//! In a statement that is not stored, it is the JSON that it spells, as in PostgreSQL. A definition or a ticket is
//! planned again from its text, so there it stays a JSON string, and gets a warning. So does a string without a
//! cast, because it also finds the JSON strings that have its text.
//! Not here: queries over mirrored tables (`meanings`), and assigned values (`assigned_json`).

use levada_model::json;

use super::names::Names;
use super::trees;
use crate::plan::planner::Mode;
use crate::syntax::{Expr, ExprKind, Operator, Provenance, WrittenType};
use crate::types::Type;
use crate::value::spells_container;

/// Rewrites one node of a resolved expression, if it is such a comparison.
pub(super) fn write_out(expr: &mut Expr, names: &Names<'_>) {
    let (literals, others): (Vec<_>, Vec<_>) =
        compared_operands(expr).into_iter().partition(|operand| spelled_json(operand).is_some());
    if literals.is_empty() || names.reads_database() || !others.first().is_some_and(|other| is_json(other, names)) {
        return;
    }
    // `NULLIF` can give an operand to an assignment, which parses it.
    for literal in literals.into_iter().filter(|literal| !matches!(literal.provenance, Provenance::AssignedJson { .. }))
    {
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

/// The values that a node compares with each other. Any other node has none.
fn compared_operands(expr: &mut Expr) -> Vec<&mut Expr> {
    if matches!(expr.kind, ExprKind::Between { .. } | ExprKind::In { .. }) {
        return expr.children_mut();
    }
    match &mut expr.kind {
        ExprKind::Binary { operator, left, right }
            if operator.opposite().is_some()
                || matches!(operator, Operator::IsDistinctFrom | Operator::IsNotDistinctFrom) =>
        {
            std::iter::once(&mut **left).chain(quantified_values(right)).collect()
        }
        ExprKind::Case { operand: Some(operand), branches, .. } => {
            std::iter::once(&mut **operand).chain(branches.iter_mut().map(|(value, _)| value)).collect()
        }
        ExprKind::Call { name, arguments, .. } if name.is("NULLIF") => arguments.iter_mut().collect(),
        _ => Vec::new(),
    }
}

/// The elements of `ANY(ARRAY[…])` or `ALL(ARRAY[…])`, or else the operand itself.
fn quantified_values(operand: &mut Expr) -> Vec<&mut Expr> {
    if !matches!(&operand.kind, ExprKind::Call { name, .. } if trees::is_quantifier(name)) {
        return vec![operand];
    }
    let Some(array) = operand.children_mut().pop() else { return Vec::new() };
    if array.provenance == Provenance::Cast(WrittenType::ComparedJson)
        && let ExprKind::Cast { value, to: Type::Array(_) } = &array.kind
        && let ExprKind::Array(elements) = &value.kind
        && !elements.is_empty()
    {
        let casts = elements.iter().map(|element| trees::cast(element.clone(), &Type::Json).with(array.provenance));
        *array = value.replaced_by(ExprKind::Array(casts.collect()));
    }
    if matches!(array.kind, ExprKind::Array(_)) { array.children_mut() } else { vec![array] }
}

/// The JSON in the cast of a string, or in a string such as `'"x"'` or `'[1, 2]'`. The binder reads numbers and
/// booleans itself, and the text of an empty object or array finds that value.
fn spelled_json(operand: &Expr) -> Option<&str> {
    let text = match &operand.kind {
        ExprKind::Cast { value, to: Type::Json } if let ExprKind::String(text) = &value.kind => text,
        ExprKind::String(text) if text.starts_with('"') && operand.parameter().is_none() => text,
        ExprKind::String(text) if spells_container(text) && !matches!(text.as_str(), "[]" | "{}") => text,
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
    !is_key
        && names
            .result_type(value)
            .ok()
            .is_none_or(|sql_type| [Type::Json, Type::Array(Type::Json.into())].contains(&sql_type))
}
