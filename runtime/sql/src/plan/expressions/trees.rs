//! Walks over expressions, and builds small ones.

use levada_model::json;
use serde_json::value::RawValue;

use crate::error::{Span, SqlError};
use crate::limits::SQL_PARAMETER_DEPTH_MAX;
use crate::syntax::{Expr, ExprKind, Name, Operator, Provenance};
use crate::types::Type;

/// A callback that gets an expression and whether it is in a lambda, and returns whether it has handled all of it.
pub(in crate::plan) type Visitor<'a> = dyn FnMut(&mut Expr, bool) -> Result<bool, SqlError> + 'a;

/// Offers each part of an expression, from the outside, except the variables of lambdas.
pub(in crate::plan) fn rewrite(expr: &mut Expr, visitor: &mut Visitor<'_>) -> Result<(), SqlError> {
    rewrite_within(expr, &mut Vec::new(), visitor)
}

/// The columns that an expression uses, with repetitions.
pub(in crate::plan) fn columns(expr: &Expr) -> Vec<&Name> {
    if let Some(name) = expr.as_column() {
        return vec![name];
    }
    let mut found: Vec<_> = expr.children().into_iter().flat_map(columns).collect();
    if let ExprKind::Lambda { parameters, .. } = &expr.kind {
        found.retain(|name| variable(name, parameters).is_none());
    }
    found
}

/// The first call of a function that passes the test.
pub(in crate::plan) fn find_call<'a>(expr: &'a Expr, test: &dyn Fn(&Name) -> bool) -> Option<&'a Expr> {
    match &expr.kind {
        ExprKind::Call { name, .. } if test(name) => Some(expr),
        _ => expr.children().into_iter().find_map(|child| find_call(child, test)),
    }
}

pub(in crate::plan) fn has_subquery(expr: &Expr) -> bool {
    matches!(expr.kind, ExprKind::Query(_)) || expr.children().into_iter().any(has_subquery)
}

/// Whether it has only literals and operators.
pub(in crate::plan) fn is_constant(expr: &Expr) -> bool {
    let is_literal =
        !matches!(expr.kind, ExprKind::Column { .. } | ExprKind::Call { .. } | ExprKind::Over(_) | ExprKind::Query(_));
    is_literal && expr.children().into_iter().all(is_constant)
}

pub(in crate::plan) fn depth(expr: &Expr) -> usize {
    1 + expr.children().into_iter().map(depth).max().unwrap_or(0)
}

/// The conditions that must all be true.
pub(in crate::plan) fn conjuncts(condition: Expr) -> Vec<Expr> {
    match condition.kind {
        ExprKind::And(list) => list.into_iter().flat_map(conjuncts).collect(),
        _ => vec![condition],
    }
}

/// The text of conditions that must all be true.
pub(in crate::plan) fn condition_text(conditions: Vec<Expr>) -> Option<String> {
    all(conditions).map(|condition| condition.to_string())
}

/// The condition that all of these are true. None without any.
pub(in crate::plan) fn all(mut conditions: Vec<Expr>) -> Option<Expr> {
    if conditions.len() <= 1 {
        return conditions.pop();
    }
    let span = conditions[0].span;
    Some(Expr::new(ExprKind::And(conditions), span))
}

pub(in crate::plan) fn equal(left: Expr, right: Expr) -> Expr {
    binary(Operator::Equal, left, right)
}

pub(in crate::plan) fn binary(operator: Operator, left: Expr, right: Expr) -> Expr {
    right.wrapped_in(|right| ExprKind::Binary { operator, left: left.into(), right: right.into() })
}

/// The value where the condition is true, and otherwise NULL.
pub(in crate::plan) fn only_if(condition: Expr, value: Expr) -> Expr {
    value.wrapped_in(|value| ExprKind::Case { operand: None, branches: vec![(condition, value)], otherwise: None })
}

/// Whether a call of this name can be the right side of `= ANY(array)`. A declared function wins.
pub(in crate::plan) fn is_quantifier(function: &Name) -> bool {
    ["ANY", "SOME", "ALL"].iter().any(|word| function.is(word))
}

pub(in crate::plan) fn cast(value: Expr, to: &Type) -> Expr {
    value.wrapped_in(|value| ExprKind::Cast { value: value.into(), to: to.clone() })
}

/// A value in the type that is expected of it. `CAST` would cut the JSON `2.5` to an integer in silence. As an element
/// of JSON, it must fit, or it is NULL and counted.
pub(in crate::plan) fn convert(value: Expr, from: &Type, to: &Type) -> Expr {
    match (from, to) {
        _ if from == to => value,
        (Type::Json, Type::Int | Type::BigInt) => {
            let json = cast(value.wrapped_in(|value| ExprKind::Array(vec![value])), &Type::Json);
            element(cast(json, &Type::Array(to.clone().into())), 1)
        }
        _ => cast(value, to),
    }
}

/// `array[position]`.
pub(in crate::plan) fn element(array: Expr, position: usize) -> Expr {
    let index = Expr::new(ExprKind::Number(position.to_string()), array.span);
    array.wrapped_in(|array| ExprKind::Index { value: array.into(), index: index.into() })
}

/// The value of a `?` as a literal. Arrays and objects have the type `JSON`.
pub(in crate::plan) fn parameter(index: usize, params: &[Box<RawValue>], span: Span) -> Result<Expr, SqlError> {
    let Some(value) = params.get(index) else {
        return Err(SqlError::invalid(span, format!("this ? has no value: give at least {} in params", index + 1)));
    };
    // The text is JSON, so only its depth can fail. Each level of the value needs two in the tree.
    let text = json::check(value.get().as_bytes()).map_err(|_| too_deep(span))?;
    literal(text, span, Provenance::NestedParameter(index as u32))
}

/// The array or the struct in the literal of a `?`.
pub(in crate::plan) fn nested_parameter(literal: &Expr) -> Option<&ExprKind> {
    let ExprKind::Cast { value, to: Type::Json } = &literal.kind else { return None };
    matches!(literal.provenance, Provenance::NestedParameter(_)).then_some(&value.kind)
}

fn too_deep(span: Span) -> SqlError {
    let detail = format!("the value of this ? is nested too deeply: give at most {SQL_PARAMETER_DEPTH_MAX} levels");
    SqlError::too_large(span, detail)
}

/// JSON as a literal. Each cast around an array or an object gets the provenance, and all other nodes inherit it.
pub(in crate::plan) fn literal(text: &str, span: Span, provenance: Provenance) -> Result<Expr, SqlError> {
    literal_within(text, SQL_PARAMETER_DEPTH_MAX, span, provenance)
}

fn literal_within(text: &str, levels: usize, span: Span, provenance: Provenance) -> Result<Expr, SqlError> {
    let inner = levels.checked_sub(1).ok_or_else(|| too_deep(span))?;
    let kind = match text.as_bytes().first() {
        Some(b'n') => ExprKind::Null,
        Some(b't' | b'f') => ExprKind::Boolean(text == "true"),
        Some(b'"') => ExprKind::String(serde_json::from_str(text).map_err(|_| {
            SqlError::invalid(span, "the value of this ? has half a surrogate pair: give valid Unicode")
        })?),
        Some(b'[') => {
            let elements = json::elements(text)
                .map(|element| Ok(cast(literal_within(element, inner, span, provenance)?, &Type::Json)));
            ExprKind::Array(elements.collect::<Result<_, SqlError>>()?)
        }
        Some(b'{') => {
            let fields = json::members(text)
                .map(|(name, value)| Ok((Name::exact(&name), literal_within(value, inner, span, provenance)?)));
            ExprKind::Struct(fields.collect::<Result<_, SqlError>>()?)
        }
        _ => ExprKind::Number(text.to_owned()),
    };
    let value = Expr::new(kind, span).with(provenance.inherited());
    Ok(if text.starts_with(['[', '{']) { cast(value, &Type::Json).with(provenance) } else { value })
}

fn rewrite_within(expr: &mut Expr, variables: &mut Vec<Name>, visitor: &mut Visitor<'_>) -> Result<(), SqlError> {
    if expr.as_column().is_some_and(|name| variable(name, variables).is_some()) {
        return Ok(());
    }
    if visitor(expr, !variables.is_empty())? {
        return match columns(expr).into_iter().find_map(|name| variable(name, variables)) {
            Some(hiding) => Err(SqlError::invalid(
                hiding.span,
                format!("the variable {hiding} hides a column that is used: rename it"),
            )),
            None => Ok(()),
        };
    }
    let outer = variables.len();
    if let ExprKind::Lambda { parameters, .. } = &expr.kind {
        variables.extend_from_slice(parameters);
    }
    for child in expr.children_mut() {
        rewrite_within(child, variables, visitor)?;
    }
    variables.truncate(outer);
    Ok(())
}

fn variable<'a>(name: &Name, variables: &'a [Name]) -> Option<&'a Name> {
    variables.iter().find(|variable| name.means(&variable.text))
}
