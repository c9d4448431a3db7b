//! The forms of PostgreSQL that depend on the catalog or on the value of a `?`: `= ANY(array)`, casts to `uuid` and to
//! enums, arrays in a text, and the alias of a source as its row.
//!
//! The planner writes them as `IN` and as plain literals where it can. They then use indexes, and select the rows of a
//! ticket.

use levada_api::echo;

use super::meanings::{DatabaseMeaning, Meaning};
use super::names::Names;
use super::{compared_json, lists, trees};
use crate::error::{Span, SqlError};
use crate::functions::{Means, Takes, uuid_text};
use crate::intervals::is_comparison;
use crate::syntax::{Expr, ExprKind, Name, NamedType, Operator, Provenance};
use crate::types::Type;

/// The elements of an array that the text or a `?` shows.
struct WrittenArray<'e> {
    elements: Vec<Expr>,
    /// The array or its text, without casts. It may be the value of a `?`.
    literal: &'e Expr,
}

/// Writes out these forms in a resolved expression, from the inside.
pub(in crate::plan) fn write_out(expr: &mut Expr, names: &Names<'_>) -> Result<(), SqlError> {
    expr.children_mut().into_iter().try_for_each(|child| write_out(child, names))?;
    read_array_texts(expr, names);
    compared_json::write_out(expr, names);
    *expr = match &expr.kind {
        ExprKind::Call { name, arguments, .. }
            if let Some(to) = NamedType::of(name)
                && let [value] = &arguments[..] =>
        {
            cast(value, &to, expr.span, names)?
        }
        ExprKind::Binary { operator, left, right }
            if let ExprKind::Call { name, arguments, clauses: None } = &right.kind
                && trees::is_quantifier(name)
                && names.module(name).is_none()
                && let [array] = &arguments[..]
                && let Some(opposite) = operator.opposite() =>
        {
            // All elements pass a test if not any one passes the opposite test.
            let is_all = name.is("ALL");
            any(left, if is_all { opposite } else { *operator }, array, is_all, expr.span)
        }
        ExprKind::Call { name, arguments, clauses: None }
            if let Some(call) = other_signature(name, arguments, expr.span, names) =>
        {
            call
        }
        _ => return Ok(()),
    };
    Ok(())
}

/// In the arguments of a function that builds JSON, replaces the alias of a source by its columns. These are not
/// resolved yet.
pub(in crate::plan) fn write_out_rows(function: &Name, arguments: &mut [Expr], names: &Names<'_>) {
    if names.built_in(function).is_none_or(|function| function.traits.means != Means::Json) {
        return;
    }
    for argument in arguments {
        if let Some(row) = argument.as_column().and_then(|alias| whole_row(alias, names)) {
            *argument = row;
        }
    }
}

/// Writes out a call of a function that takes other arguments in PostgreSQL.
fn other_signature(function: &Name, arguments: &[Expr], span: Span, names: &Names<'_>) -> Option<Expr> {
    let [value, second] = arguments else { return None };
    match names.built_in(function)?.name {
        name @ ("LPAD" | "RPAD") => {
            let space = Expr::new(ExprKind::String(" ".to_owned()), span);
            Some(Expr::call(name, vec![value.clone(), second.clone(), space], span))
        }
        // The second argument is the dimension, and an empty array has none.
        "ARRAY_LENGTH" if matches!(&second.kind, ExprKind::Number(dimension) if dimension == "1") => {
            let is_flat =
                matches!(names.result_type(value), Ok(Type::Array(element)) if !matches!(*element, Type::Array(_)));
            let length = Expr::call(if is_flat { "CARDINALITY" } else { "ARRAY_LENGTH" }, vec![value.clone()], span);
            Some(Expr::call("NULLIF", vec![length, Expr::new(ExprKind::Number("0".to_owned()), span)], span))
        }
        _ => None,
    }
}

/// Returns the whole row of the source with this alias, or `None` if the name can be a column or a field.
fn whole_row(alias: &Name, names: &Names<'_>) -> Option<Expr> {
    let span = alias.span;
    let columns = &names.sources[names.source(alias).ok()?].columns;
    if names.sources.iter().any(|source| source.is_open() || source.has_column(&alias.text)) {
        return None;
    }
    let mut fields = Vec::new();
    let mut tests = Vec::new();
    let has_key = columns.iter().any(|column| column.is_key);
    for column in columns {
        let name = Name { span, ..Name::exact(&column.name) };
        let value = Expr::new(ExprKind::Column { source: Some(alias.clone()), name: name.clone() }, span);
        if column.is_key || !has_key {
            tests.push(Expr::new(ExprKind::IsNull { value: value.clone().into(), is_negated: false }, span));
        }
        fields.push((name, value));
    }
    let row = Expr::new(ExprKind::Struct(fields), span);
    // Where an outer join has no partner, the whole row is NULL.
    let exists = Expr::new(ExprKind::Not(trees::all(tests)?.into()), span);
    Some(if names.is_join() { trees::only_if(exists, row) } else { row })
}

fn any(value: &Expr, operator: Operator, array: &Expr, is_negated: bool, span: Span) -> Expr {
    let list = match &array.kind {
        _ if operator != Operator::Equal => None,
        // A ticket is planned with NULL for each value of its page.
        _ if let Some(null) = null_in(array) => Some(WrittenArray { elements: vec![null.clone()], literal: null }),
        _ => written_array(array),
    };
    if let Some(list) = list {
        return lists::membership(value.clone(), list.elements, list.literal, is_negated, span);
    }
    let comparison = Expr::new(ExprKind::String(operator.text().to_owned()), span);
    let call = Expr::call("ARRAY_ANY", vec![value.clone(), comparison, array.clone()], span);
    if is_negated { Expr::new(ExprKind::Not(call.into()), span) } else { call }
}

fn cast(value: &Expr, to: &NamedType<'_>, span: Span, names: &Names<'_>) -> Result<Expr, SqlError> {
    let meaning = if to.name == "uuid" { DatabaseMeaning::Uuid } else { DatabaseMeaning::Enum(to.name.to_owned()) };
    if meaning != DatabaseMeaning::Uuid && !names.planner.has_source_with(&meaning) {
        return Err(to.unknown());
    }
    let own = value.as_column().and_then(|column| names.meaning_of(column));
    let is_null = matches!(value.kind, ExprKind::Null);
    // In `||`, the type of a NULL tells an array from an element. The selector of a ticket must keep its form.
    let needs_type = names.reads_database() && names.planner.ticket.is_none();
    if (is_null && !needs_type) || matches!(own, Some(Meaning::Database(own)) if own == meaning) {
        return Ok(value.clone());
    }
    let strings = Type::Array(Type::String.into());
    let result = match written_array(value) {
        _ if is_null => trees::cast(value.clone(), if to.is_array { &strings } else { &Type::String }),
        _ if !to.is_array => converted(value, &meaning)?,
        Some(WrittenArray { elements, literal }) => {
            let elements = elements.iter().map(|element| converted(element, &meaning)).collect::<Result<_, _>>()?;
            trees::cast(literal.replaced_by(ExprKind::Array(elements)), &strings)
        }
        None => {
            let body = converted(&Expr::column("element", span), &meaning)?.into();
            let lambda = Expr::new(ExprKind::Lambda { parameters: vec![Name::exact("element")], body }, span);
            Expr::call("TRANSFORM", vec![trees::cast(value.clone(), &strings), lambda], span)
        }
    };
    // A constant needs its type only beside other constants, and a `?` must keep its provenance.
    let has_parameter = result.parts().iter().any(|part| part.parameter().is_some());
    if trees::is_constant(&result) && (has_parameter || !names.reads_database()) {
        return Ok(result);
    }
    Ok(Expr::new(result.kind, span).with(Provenance::DatabaseCast(names.planner.notes.add_cast(meaning))))
}

/// One value as a `uuid` or as the label of an enum.
fn converted(value: &Expr, to: &DatabaseMeaning) -> Result<Expr, SqlError> {
    let span = value.span;
    match &value.kind {
        _ if *to != DatabaseMeaning::Uuid => Ok(element_as(value.clone(), &Type::String)),
        ExprKind::Null => Ok(value.clone()),
        ExprKind::String(text) => match uuid_text(text) {
            Ok(text) => Ok(value.replaced_by(ExprKind::String(text))),
            Err(failure) => Err(SqlError::invalid(span, format!("invalid uuid '{}': {}", echo(text), failure.cause()))),
        },
        _ => Ok(Expr::call("TO_UUID", vec![value.clone()], span)),
    }
}

/// A text such as `'{a,b}'` is an array where it is cast to one, or stands beside one. Any other use of it there would
/// fail.
fn read_array_texts(expr: &mut Expr, names: &Names<'_>) {
    if !expr.children().into_iter().any(|child| matches!(&child.kind, ExprKind::String(text) if text.starts_with('{')))
    {
        return;
    }
    let has_like_operands = match &expr.kind {
        ExprKind::Call { name, .. } => {
            names.built_in(name).is_some_and(|function| function.traits.takes == Takes::OneType)
        }
        _ => is_comparison(expr),
    };
    let types = match &expr.kind {
        ExprKind::Cast { to, .. } => vec![to.clone()],
        _ if has_like_operands => {
            expr.children().into_iter().filter_map(|child| names.result_type(child).ok()).collect()
        }
        _ => return,
    };
    let Some(array_type) = types.into_iter().find(|found| matches!(found, Type::Array(_))) else { return };
    for child in expr.children_mut() {
        if let ExprKind::String(text) = &child.kind
            && let Some(elements) = parse_array(text, child)
        {
            *child = trees::cast(child.replaced_by(ExprKind::Array(elements)), &array_type);
        }
    }
}

/// The NULL in any casts.
fn null_in(value: &Expr) -> Option<&Expr> {
    match &value.kind {
        ExprKind::Null => Some(value),
        ExprKind::Cast { value, .. } => null_in(value),
        _ => None,
    }
}

fn written_array(array: &Expr) -> Option<WrittenArray<'_>> {
    match &array.kind {
        ExprKind::Array(elements) => Some(WrittenArray { elements: elements.clone(), literal: array }),
        ExprKind::String(text) => Some(WrittenArray { elements: parse_array(text, array)?, literal: array }),
        // The literal of a `?` with a list. A stored statement has it as text.
        ExprKind::Cast { value, to: Type::Json } => {
            let ExprKind::Array(casts) = &value.kind else { return None };
            let elements = casts.iter().map(|element| match &element.kind {
                ExprKind::Cast { value, to: Type::Json } => Some((**value).clone()),
                _ => None,
            });
            Some(WrittenArray { elements: elements.collect::<Option<_>>()?, literal: array })
        }
        ExprKind::Cast { value, to: Type::Array(element_type) } => {
            let WrittenArray { elements, literal } = written_array(value)?;
            let elements = elements.into_iter().map(|element| element_as(element, element_type));
            Some(WrittenArray { elements: elements.collect(), literal })
        }
        _ => None,
    }
}

/// The cast of a value. A literal stays one if it can.
fn element_as(value: Expr, to: &Type) -> Expr {
    match (&value.kind, to) {
        (ExprKind::Null, _) | (ExprKind::String(_), Type::String) => value,
        (ExprKind::Number(digits) | ExprKind::String(digits), Type::Int | Type::BigInt)
            if let Ok(number) = digits.parse::<i64>() =>
        {
            value.replaced_by(ExprKind::Number(number.to_string()))
        }
        _ => trees::cast(value, to),
    }
}

/// The elements of PostgreSQL's text for an array of one dimension, such as `{a, "b c", NULL}`.
/// `literal` has that text.
pub(super) fn parse_array(text: &str, literal: &Expr) -> Option<Vec<Expr>> {
    let mut rest = text.trim().strip_circumfix('{', '}')?.trim();
    let mut elements = Vec::new();
    while !rest.is_empty() {
        if !elements.is_empty() {
            rest = rest.strip_prefix(',')?.trim_start();
        }
        let (kind, after) = match rest.strip_prefix('"') {
            Some(quoted) => parse_quoted(quoted)?,
            None => {
                let (word, after) = rest.split_at(rest.find([',', '"', '{', '}', '\\']).unwrap_or(rest.len()));
                match word.trim_end() {
                    "" => return None,
                    word if word.eq_ignore_ascii_case("NULL") => (ExprKind::Null, after),
                    word => (ExprKind::String(word.to_owned()), after),
                }
            }
        };
        elements.push(literal.replaced_by(kind));
        rest = after.trim_start();
    }
    Some(elements)
}

/// The element after an opening quote, and the text after its closing one.
fn parse_quoted(text: &str) -> Option<(ExprKind, &str)> {
    let mut element = String::new();
    let mut characters = text.chars();
    loop {
        match characters.next()? {
            '"' => return Some((ExprKind::String(element), characters.as_str())),
            '\\' => element.push(characters.next()?),
            character => element.push(character),
        }
    }
}
