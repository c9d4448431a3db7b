//! A value that `INSERT … VALUES` or `UPDATE` assigns to a `JSON` column stays JSON, as in PostgreSQL: `||` merges, and
//! a cast parses its string. In a query, both give strings, and stored definitions depend on that.
//!
//! [`mark`] finds the parts of an expression that become the stored value. Once their types are known, [`write_out`]
//! replaces these parts with calls. Not here: the functions that it calls (`crate::functions`).

use std::sync::Arc;

use levada_model::json;

use super::names::Names;
use super::{meanings, trees};
use crate::faults::excerpt;
use crate::functions::{Evaluates, Means, built_in};
use crate::syntax::{Expr, ExprKind, Name, Operator, Provenance, SelectItem, SubqueryKind, WrittenType, parse_type};
use crate::types::Type;
use crate::value::spells_container;

const PARSE: &str = "PARSE_JSON";
const CONCAT_VALUES: &str = "CONCAT_VALUES";
const CONCAT_WARNING: &str = "CONCAT and CONCAT_WS give a string, which replaces the JSON value: write || to merge \
    JSON values, or cast the arguments to STRING";

/// What a value is assigned to.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::plan) enum JsonTarget {
    /// A column that is declared as `JSON`.
    Column,
    /// An undeclared field, or a part of a value. It is often meant to be a string, as in `name = first || last`.
    Field,
}

/// Marks the JSON in an expression that is not resolved yet. `to` is the type of its target, such as `ARRAY<JSON>`.
pub(in crate::plan) fn mark(value: &mut Expr, to: &Type, target: JsonTarget) {
    if *to == Type::Json {
        return mark_json(value, target);
    }
    if !has_json(to) {
        return;
    }
    mark_node(value, target);
    match (&mut value.kind, to) {
        (ExprKind::Struct(fields), Type::Struct(declared)) => {
            for (name, field) in fields {
                if let Ok(Some(index)) = name.find(declared.iter().map(|(name, _)| name.as_str())) {
                    mark(field, &declared[index].1, target);
                }
            }
        }
        (ExprKind::Array(_), Type::Array(element)) | (ExprKind::Map(_), Type::Map(element)) => {
            alternatives(value).into_iter().for_each(|part| mark(part, element, target));
        }
        (ExprKind::Array(_) | ExprKind::Map(_), _) => (),
        (ExprKind::Binary { operator: Operator::Concat, left, right }, _) => {
            [left, right].into_iter().for_each(|operand| mark(operand, to, JsonTarget::Field));
        }
        _ => alternatives(value).into_iter().for_each(|choice| mark(choice, to, target)),
    }
}

fn mark_node(value: &mut Expr, target: JsonTarget) {
    if matches!(
        value.provenance,
        Provenance::Plain | Provenance::OtherPrecedence | Provenance::Cast(WrittenType::ComparedJson)
    ) {
        value.provenance = Provenance::AssignedJson { is_column: target == JsonTarget::Column };
    }
}

fn mark_json(value: &mut Expr, target: JsonTarget) {
    mark_node(value, target);
    match &mut value.kind {
        ExprKind::Array(_) | ExprKind::Map(_) => {
            alternatives(value).into_iter().for_each(|element| mark_operand(element, target));
        }
        ExprKind::Binary { operator: Operator::Concat, .. }
        | ExprKind::Cast { to: Type::Json, .. }
        | ExprKind::Struct(_) => {
            value.children_mut().into_iter().for_each(|operand| mark_operand(operand, target));
        }
        ExprKind::Call { name, arguments, .. }
            if built_in(name).is_some_and(|function| function.traits.means == Means::Json) =>
        {
            arguments.iter_mut().for_each(|argument| mark_operand(argument, target));
        }
        // A grouped value must keep the text that it has in `GROUP BY`.
        ExprKind::Query(inner) if inner.kind == SubqueryKind::Value && inner.query.group_by.values.is_empty() => {
            if let [SelectItem::Value { value, .. }] = &mut Arc::make_mut(&mut inner.query).items[..] {
                mark_json(value, target);
            }
        }
        _ => alternatives(value).into_iter().for_each(|choice| mark_json(choice, target)),
    }
}

/// Writes out the marked parts of a resolved expression, from the inside. `warn` gets the warnings about them.
pub(in crate::plan) fn write_out(expr: &mut Expr, names: &Names<'_>, warn: &mut dyn FnMut(String)) {
    let Provenance::AssignedJson { is_column } = expr.provenance else { return };
    expr.provenance = Provenance::Plain;
    expr.children_mut().into_iter().for_each(|child| write_out(child, names, warn));
    match &mut expr.kind {
        ExprKind::String(_) if is_column => {
            warn_of_invalid_literal(expr, warn);
            parse_literal(expr);
        }
        ExprKind::Binary { operator: operator @ (Operator::Concat | Operator::Add), left, right } => {
            let [Some(left_type), Some(right_type)] = [type_of(left, names), type_of(right, names)] else { return };
            match (*operator, &left_type, &right_type) {
                // The arrays are concatenated as in a query, but the elements of the JSON array keep their types.
                (Operator::Concat, Type::Json, Type::Array(_)) => **right = with_json_elements(right),
                (Operator::Concat, Type::Array(_), Type::Json) => **left = with_json_elements(left),
                (Operator::Concat, Type::Array(_), Type::Array(_)) => {
                    unify_as_json(vec![&mut **left, &mut **right], names)
                }
                // Beside a string, `+` is `||`.
                (Operator::Concat, ..) | (_, Type::Json, Type::String) | (_, Type::String, Type::Json) => {
                    let operands = [(**left).clone(), (**right).clone()];
                    if let Some((function, arguments)) = concatenation(operands, &[left_type, right_type], is_column) {
                        *expr = Expr::call(function, arguments, expr.span);
                    }
                }
                _ => (),
            }
        }
        ExprKind::Cast { value, to: Type::Json } => {
            // Only the record shows whether such a call gives a string.
            if is_call(value, CONCAT_VALUES) {
                **value = trees::cast((**value).clone(), &Type::String);
            }
            if type_of(value, names) == Some(Type::String) {
                *expr = Expr::call(PARSE, vec![(**value).clone()], expr.span);
            }
        }
        ExprKind::Cast { value, to: Type::Array(element) } if **element == Type::Json => {
            if type_of(value, names) == Some(Type::Array(Type::String.into())) {
                let span = value.span;
                let body = Expr::call(PARSE, vec![Expr::column("element", span)], span).into();
                let parse = Expr::new(ExprKind::Lambda { parameters: vec![Name::exact("element")], body }, span);
                **value = Expr::call("TRANSFORM", vec![(**value).clone(), parse], span);
            }
        }
        ExprKind::Call { name, .. } if names.module(name).is_some() => (),
        ExprKind::Call { name, .. } if name.text.eq_ignore_ascii_case("JSON_CONCAT") => {
            *expr = Expr::call(PARSE, vec![expr.clone()], expr.span);
        }
        ExprKind::Call { name, arguments, .. } if name.text.eq_ignore_ascii_case("TRY_CAST") => {
            if let [value, Expr { kind: ExprKind::String(to), .. }] = &arguments[..]
                && parse_type(to).is_ok_and(|to| to == Type::Json)
                && type_of(value, names) == Some(Type::String)
            {
                let is_json = Expr::call("IS_JSON_STRING", vec![value.clone()], expr.span);
                *expr = Expr::call(PARSE, vec![trees::only_if(is_json, value.clone())], expr.span);
            }
        }
        ExprKind::Call { name, arguments, .. } if name.is("CONCAT") || name.is("CONCAT_WS") => {
            if is_meant_to_merge(arguments, is_column, names) {
                warn(CONCAT_WARNING.to_owned());
            }
        }
        _ => unify_as_json(alternatives(expr), names),
    }
}

fn has_json(sql_type: &Type) -> bool {
    sql_type.contains(|part| *part == Type::Json)
}

/// Whether the arguments of `CONCAT` look like JSON values, unlike those of `CONCAT(data->first, ' ', data->last)`.
fn is_meant_to_merge(arguments: &[Expr], is_column: bool, names: &Names<'_>) -> bool {
    let has_literal = arguments.iter().any(|argument| matches!(argument.kind, ExprKind::String(_)));
    let has_container = arguments.iter().any(|argument| match &argument.kind {
        ExprKind::String(text) => spells_container(text),
        _ => trees::nested_parameter(argument).is_some(),
    });
    (has_container || (is_column && !has_literal))
        && arguments.iter().any(|argument| type_of(argument, names) == Some(Type::Json))
}

/// A string literal in an operand is not the whole value, so it is not parsed without a cast.
fn mark_operand(operand: &mut Expr, target: JsonTarget) {
    let is_concat = matches!(operand.kind, ExprKind::Binary { operator: Operator::Concat, .. });
    mark_json(operand, if is_concat { target } else { JsonTarget::Field });
}

/// The call for `||`. None if no operand is JSON, or if the operator concatenates arrays.
fn concatenation(operands: [Expr; 2], types: &[Type; 2], is_column: bool) -> Option<(&'static str, Vec<Expr>)> {
    let has_json = types.iter().any(|sql_type| matches!(sql_type, Type::Json | Type::Struct(_) | Type::Map(_)));
    if !has_json || types.iter().any(|sql_type| matches!(sql_type, Type::Array(_))) {
        return None;
    }
    let has_text = operands.iter().zip(types).any(|(operand, sql_type)| match &operand.kind {
        ExprKind::String(text) => json::check(text.as_bytes()).is_err(),
        _ => *sql_type == Type::String || is_call(operand, CONCAT_VALUES),
    });
    if has_text || !is_column {
        return Some((CONCAT_VALUES, operands.into()));
    }
    // The function parses strings itself, so that `'null'::jsonb` is an element, and does not make the result NULL.
    let arguments = operands.into_iter().map(|operand| match &operand.kind {
        ExprKind::Call { arguments, .. } if is_call(&operand, PARSE) && arguments.len() == 1 => arguments[0].clone(),
        _ => operand,
    });
    Some(("JSONB_CONCAT", arguments.collect()))
}

fn with_json_elements(array: &Expr) -> Expr {
    trees::cast(array.clone(), &Type::Array(Type::Json.into()))
}

/// Keeps JSON from taking the type of the other choices, which would make `COALESCE(data, '{}')` the text of `data`.
fn unify_as_json(choices: Vec<&mut Expr>, names: &Names<'_>) {
    let types: Vec<_> = choices.iter().map(|choice| type_of(choice, names)).collect();
    if !types.iter().flatten().any(has_json) {
        return;
    }
    for (choice, own) in choices.into_iter().zip(&types) {
        if types.contains(&Some(Type::Json)) {
            parse_literal(choice);
        }
        let Some(own) = own.as_ref().filter(|own| **own != Type::Null) else { continue };
        let wanted = types.iter().flatten().fold(own.clone(), |wanted, other| with_json_of(&wanted, other));
        if wanted != *own {
            *choice = trees::cast(choice.clone(), &wanted);
        }
    }
}

/// The type `own`, with `JSON` in each place where `other` has it.
fn with_json_of(own: &Type, other: &Type) -> Type {
    match (own, other) {
        // A cast cannot name the type of NULL.
        (Type::Null, _) | (_, Type::Json) => Type::Json,
        (Type::Array(own), Type::Array(other)) => Type::Array(with_json_of(own, other).into()),
        (Type::Map(own), Type::Map(other)) => Type::Map(with_json_of(own, other).into()),
        (Type::Struct(own), Type::Struct(others)) => {
            let fields = own.iter().map(|(name, own)| {
                let other = others.iter().find(|(other, _)| other.eq_ignore_ascii_case(name));
                (name.clone(), other.map_or_else(|| own.clone(), |(_, other)| with_json_of(own, other)))
            });
            Type::Struct(fields.collect())
        }
        _ => own.clone(),
    }
}

fn warn_of_invalid_literal(literal: &Expr, warn: &mut dyn FnMut(String)) {
    if let ExprKind::String(text) = &literal.kind
        && literal.parameter().is_none()
        && text.trim_start().starts_with(['{', '['])
        && !spells_container(text)
    {
        let shown = excerpt(literal);
        warn(format!("{shown} is not valid JSON, so it is stored as a string: correct it, or write TO_JSON(…)"));
    }
}

/// Parses a written string that spells an object or an array. The value of a `?` is JSON already, and can be any text
/// that a user has typed.
fn parse_literal(value: &mut Expr) {
    if let ExprKind::String(text) = &value.kind
        && value.parameter().is_none()
        && spells_container(text)
    {
        *value = Expr::call(PARSE, vec![value.clone()], value.span);
    }
}

/// The values that get one common type: those among which `CASE`, `COALESCE` or a similar function chooses, the
/// elements of `ARRAY` and `MAP`, and the arrays that a function unites. Any other expression has none.
fn alternatives(expr: &mut Expr) -> Vec<&mut Expr> {
    match &mut expr.kind {
        ExprKind::Array(elements) => elements.iter_mut().collect(),
        ExprKind::Map(entries) => entries.iter_mut().map(|(_, value)| value).collect(),
        ExprKind::Case { branches, otherwise, .. } => {
            branches.iter_mut().map(|(_, result)| result).chain(otherwise.as_deref_mut()).collect()
        }
        ExprKind::Call { name, arguments, .. } => {
            let first = match built_in(name).map(|function| (function.name, function.traits.evaluates)) {
                Some(("NULLIF" | "ARRAY_CONCAT" | "ARRAY_UNION", _) | (_, Evaluates::UntilNotNull)) => 0,
                Some((_, Evaluates::OneBranch)) => 1,
                Some((_, Evaluates::All)) | None => arguments.len(),
            };
            arguments.iter_mut().skip(first).collect()
        }
        _ => Vec::new(),
    }
}

/// Returns a value's type, or `None` if it has an error, which the check of the whole expression reports.
fn type_of(value: &Expr, names: &Names<'_>) -> Option<Type> {
    let mut settled = value.clone();
    meanings::settle(&mut settled, names);
    names.result_type(&settled).ok()
}

fn is_call(expr: &Expr, function: &str) -> bool {
    matches!(&expr.kind, ExprKind::Call { name, .. } if name.text == function)
}
