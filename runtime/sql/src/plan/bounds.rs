//! What a condition says about the records to read: their earliest time, or their keys. The condition itself still applies.

use levada_api::{KeyFormatWord, ProcessorRow, RowKindWord};

use super::names::NamedSource;
use super::shape::Shape;
use super::trees;
use crate::binder::{Scope, bind, bind_as};
use crate::coercion::is_time_text;
use crate::error::SqlError;
use crate::formats::Layout;
use crate::limits::SQL_KEYS_MAX;
use crate::syntax::{Expr, ExprKind, Operator};
use crate::types::Type;
use crate::value::Value;

/// For expressions that have no row.
pub(super) struct NoColumns;

impl Scope for NoColumns {
    fn resolve(&mut self, expr: &Expr, _: bool) -> Result<Option<(usize, Type)>, SqlError> {
        match &expr.kind {
            ExprKind::Column { name, .. } => Err(SqlError::invalid(
                expr.span,
                format!("{name} is a column, but a value is expected: a string has single quotes"),
            )),
            _ => Ok(None),
        }
    }
}

/// A time before which no record of a stream meets the conditions.
pub(super) fn time_from(conditions: &[Expr], source: &NamedSource, row: &ProcessorRow, now_ms: i64) -> Option<i64> {
    if source.has_column("ROWTIME") || row.kind == RowKindWord::Table || row.timestamp.is_some() {
        return None;
    }
    conditions.iter().filter_map(|condition| lower_bound(condition, now_ms)).max()
}

/// The record keys of all rows of a table that can meet the conditions. None if the table must be scanned.
pub(super) fn looked_up_keys(conditions: &[Expr], shape: &Shape, row: &ProcessorRow) -> Option<Vec<Vec<u8>>> {
    // Other types, JSON as a format, and the versions of a record have several spellings for one value.
    let is_record = row.format.wrapped_key || (row.format.key.schema_type().is_some() && shape.key.len() > 1);
    let is_ambiguous = shape.key_format == KeyFormatWord::Json
        || is_record
        || !shape.key.iter().all(|part| matches!(part.sql_type, Type::String | Type::Int | Type::BigInt | Type::Json));
    if !shape.is_table() || row.windowed || is_ambiguous {
        return None;
    }
    let mut choices = Vec::new();
    for part in &shape.key {
        let values = conditions.iter().find_map(|condition| choices_of(condition, &part.values[0]))?;
        let values =
            values.iter().map(|value| bind_as(value, &part.sql_type, &mut NoColumns).ok()?.constant().cloned());
        let values: Vec<_> = values.collect::<Option<_>>()?;
        if part.sql_type == Type::Json && values.iter().any(|value| is_time_text(&value.borrowed().plain())) {
            return None;
        }
        choices.push(values);
    }
    let layout = Layout::new(row).ok()?;
    record_keys(&choices, &Layout { key: layout.key.of_rows(), ..layout }).ok()
}

/// The values that a condition allows for a column, if it is `column = value`, `column IN (values)`, or an `OR` of these.
pub(super) fn choices_of<'a>(condition: &'a Expr, column: &Expr) -> Option<Vec<&'a Expr>> {
    let values = match &condition.kind {
        ExprKind::Binary { operator: Operator::Equal, left, right } if is_same_column(left, column) => vec![&**right],
        ExprKind::Binary { operator: Operator::Equal, left, right } if is_same_column(right, column) => vec![&**left],
        ExprKind::In { value, list, is_negated: false } if is_same_column(value, column) => list.iter().collect(),
        ExprKind::Or(list) => list.iter().map(|one| choices_of(one, column)).collect::<Option<Vec<_>>>()?.concat(),
        _ => return None,
    };
    values.iter().all(|value| trees::columns(value).is_empty()).then_some(values)
}

/// Each key that has one of the choices in each column, once. NULL equals nothing.
pub(super) fn record_keys(choices: &[Vec<Value<'static>>], layout: &Layout) -> Result<Vec<Vec<u8>>, String> {
    let count = choices.iter().fold(1, |count, values| values.len().saturating_mul(count));
    let bytes = choices.iter().map(|values| values.iter().map(Value::size_bytes).max().unwrap_or(0)).sum::<usize>();
    if count > SQL_KEYS_MAX || count * bytes > SQL_KEYS_MAX << 10 {
        return Err(format!(
            "the condition names too many keys: name at most {SQL_KEYS_MAX}, and fewer if they are long"
        ));
    }
    let mut keys = Vec::new();
    for mut number in 0..count {
        let mut key = Vec::new();
        for values in choices {
            key.push(values[number % values.len()].borrowed());
            number /= values.len();
        }
        if !key.iter().any(Value::is_null) {
            keys.extend(layout.key(&key)?);
        }
    }
    keys.sort_unstable();
    keys.dedup();
    Ok(keys)
}

fn lower_bound(condition: &Expr, now_ms: i64) -> Option<i64> {
    use Operator::{Equal, Greater, GreaterOrEqual, Less, LessOrEqual};
    let bound = match &condition.kind {
        ExprKind::Binary { operator: Equal | Greater | GreaterOrEqual, left, right } if is_time(left) => right,
        ExprKind::Binary { operator: Equal | Less | LessOrEqual, left, right } if is_time(right) => left,
        ExprKind::Between { value, low, is_negated: false, .. } if is_time(value) => low,
        _ => return None,
    };
    let mut bound = (**bound).clone();
    let replaced = trees::rewrite(&mut bound, &mut |expr, _| {
        let is_now = matches!(&expr.kind, ExprKind::Call { name, .. } if name.is("NOW"));
        if is_now {
            *expr = trees::cast(Expr { kind: ExprKind::Number(now_ms.to_string()), span: expr.span }, &Type::Timestamp);
        }
        Ok(is_now)
    });
    replaced.ok()?;
    match bind(&bound, &mut NoColumns).ok()?.constant()?.borrowed().cast(&Type::Timestamp) {
        Ok(Value::Timestamp(ms, _)) => Some(ms),
        _ => None,
    }
}

fn is_same_column(a: &Expr, b: &Expr) -> bool {
    a.as_column().zip(b.as_column()).is_some_and(|(a, b)| a.text == b.text && a.is_quoted == b.is_quoted)
}

fn is_time(value: &Expr) -> bool {
    value.as_column().is_some_and(|name| name.is("ROWTIME"))
}
