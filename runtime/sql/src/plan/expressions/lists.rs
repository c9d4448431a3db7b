//! A JSON array as the value of a `?`. In `IN (?)`, the planner writes its elements out, so the term routes and indexes
//! a query as a written list does. In any other comparison, such a value is usually a mistake.

use super::names::Names;
use super::trees;
use crate::error::{Span, SqlError};
use crate::functions::{Takes, built_in};
use crate::intervals::is_comparison;
use crate::syntax::{Expr, ExprKind, Operator, Provenance};
use crate::types::Type;

const AS_ONE_VALUE: &str = "is a list or an object, but is compared as one value: write IN (?) with a list of plain values, or \
                            CAST(? AS JSON) to compare the whole";

/// Writes out the lists in a resolved expression, and warns of those that stay one value.
pub(in crate::plan) fn write_out(expr: &mut Expr, names: &Names<'_>) -> Result<(), SqlError> {
    expr.children_mut().into_iter().try_for_each(|child| write_out(child, names))?;
    if let ExprKind::In { value, list, is_negated } = &expr.kind
        && let [only] = &list[..]
        && let Some(elements) = elements(only)
        && !is_one_value(&elements, value, names)
    {
        *expr = membership((**value).clone(), elements.into_iter().cloned().collect(), only, *is_negated, expr.span);
    }
    match whole_value(expr, names) {
        // The bearer of a ticket gets no warning about the text.
        Some((value, other))
            if other != Type::Json
                && names.planner.ticket.as_ref().is_some_and(|ticket| ticket.has_page_value(value)) =>
        {
            return Err(rejection(value.span));
        }
        Some((value, _)) => {
            let other = expr.children().into_iter().find(|other| nested_value(other).is_none()).unwrap_or(value);
            names.planner.notes.add_slip(format!("the ? beside {} {AS_ONE_VALUE}", names.shown(other)));
        }
        None => (),
    }
    Ok(())
}

/// `value [NOT] IN (list)`, also for an empty list. `array` is where the elements come from.
pub(in crate::plan) fn membership(
    value: Expr,
    mut list: Vec<Expr>,
    array: &Expr,
    is_negated: bool,
    span: Span,
) -> Expr {
    let is_empty = list.is_empty();
    if is_empty {
        list.push(array.replaced_by(ExprKind::Null));
    }
    let test = Expr::new(ExprKind::In { value: value.into(), list, is_negated }, span);
    if !is_empty {
        return test;
    }
    // SQL has no empty list. The test stays beside its result, because it may be the selector of a ticket.
    let terms = vec![test, Expr::new(ExprKind::Boolean(is_negated), span)];
    Expr::new(if is_negated { ExprKind::Or(terms) } else { ExprKind::And(terms) }, span).with(Provenance::EmptyList)
}

/// Whether the tested value is such a list itself: an `ARRAY`, or the key of several columns.
fn is_one_value(elements: &[&Expr], tested: &Expr, names: &Names<'_>) -> bool {
    let is_flat = !elements.is_empty() && elements.iter().all(|element| self::elements(element).is_none());
    (is_flat && names.is_composite_key(tested)) || matches!(names.result_type(tested), Ok(Type::Array(_)))
}

/// A filter need not tell FALSE from NULL. So there, the test of an empty list is a plain `IN (NULL)`.
pub(in crate::plan) fn simplify_filter(condition: &mut Expr) {
    match &mut condition.kind {
        ExprKind::And(terms) if condition.provenance == Provenance::EmptyList => {
            *condition = terms.swap_remove(0);
        }
        ExprKind::And(terms) | ExprKind::Or(terms) => terms.iter_mut().for_each(simplify_filter),
        _ => (),
    }
}

/// Rejects a list or an object that is compared with a plain value. `DELETE` would report a row and delete none.
pub(in crate::plan) fn reject_whole_values(conditions: &[Expr], names: &Names<'_>) -> Result<(), SqlError> {
    let mut found = conditions.iter().flat_map(Expr::parts).filter_map(|part| whole_value(part, names));
    found.find(|(_, other)| *other != Type::Json).map_or(Ok(()), |(value, _)| Err(rejection(value.span)))
}

fn rejection(span: Span) -> SqlError {
    SqlError::invalid(span, format!("the value of this ? {AS_ONE_VALUE}"))
}

/// Finds a `?` with a list or an object that is compared with what is probably a plain value. Returns that `?` and the
/// type of the other value.
fn whole_value<'e>(expr: &'e Expr, names: &Names<'_>) -> Option<(&'e Expr, Type)> {
    let is_test = matches!(
        expr.kind,
        ExprKind::Like { .. }
            | ExprKind::Binary { operator: Operator::IsDistinctFrom | Operator::IsNotDistinctFrom, .. }
    );
    if !is_test && !is_comparison(expr) {
        return None;
    }
    let operands = expr.children();
    let value = operands.iter().copied().find_map(nested_value)?;
    let other = operands.iter().find(|operand| nested_value(operand).is_none())?;
    // The key of several columns is the text of an array.
    let other_type = if names.is_row_key(other) { Type::Json } else { names.result_type(other).ok()? };
    let is_element =
        matches!(expr.kind, ExprKind::In { .. }) && operands.iter().any(|operand| std::ptr::eq(*operand, value));
    let is_doubtful = match &other_type {
        Type::Json => elements(value).is_some() && !is_element,
        known => !known.is_nested(),
    };
    is_doubtful.then_some((value, other_type))
}

/// The `?` with a list or an object that an operand is, or whose text it only adjusts, as in `LOWER(?)`.
fn nested_value(operand: &Expr) -> Option<&Expr> {
    let adjusts_text = match &operand.kind {
        ExprKind::Call { name, .. } => {
            built_in(name).is_some_and(|function| function.traits.takes == Takes::ComparedString)
        }
        kind => matches!(kind, ExprKind::Binary { operator: Operator::Concat, .. }),
    };
    if adjusts_text {
        return operand.children().into_iter().find_map(nested_value);
    }
    trees::nested_parameter(operand).and(Some(operand))
}

/// Returns the elements of a `?` that holds a list, each as if it had a `?` of its own.
pub(in crate::plan) fn elements(value: &Expr) -> Option<Vec<&Expr>> {
    let ExprKind::Array(casts) = trees::nested_parameter(value)? else { return None };
    Some(casts.iter().flat_map(Expr::children).collect())
}
