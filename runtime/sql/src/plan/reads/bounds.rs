//! What a condition says about the records to read: their earliest time, or their keys. The condition itself still
//! applies.

use levada_api::{KeyFormatWord, ProcessorRow, RowKindWord};
use levada_model::Timestamp;

use crate::binder::{Scope, bind, bind_as};
use crate::coercion::is_time_text;
use crate::error::SqlError;
use crate::faults::Faults;
use crate::formats::Layout;
use crate::limits::SQL_KEYS_MAX;
use crate::plan::expressions::names::NamedSource;
use crate::plan::expressions::trees;
use crate::plan::relations::shape::Shape;
use crate::syntax::{Expr, ExprKind, Operator};
use crate::types::Type;
use crate::value::Value;

/// The lower limits of `ROWTIME`. They stay expressions, because a live query uses its plan at many times.
#[derive(Clone, Debug)]
pub struct EarliestTime(Vec<Expr>);

/// The scope of expressions that have no row.
pub(in crate::plan) struct NoColumns;

impl EarliestTime {
    /// The time for this value of `NOW()`.
    pub fn at(&self, now: Timestamp) -> Option<Timestamp> {
        self.0.iter().filter_map(|limit| time_at(limit, now)).max()
    }
}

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
pub(in crate::plan) fn time_from(
    conditions: &[Expr],
    source: &NamedSource,
    row: &ProcessorRow,
) -> Option<EarliestTime> {
    if source.has_column("ROWTIME") || row.kind == RowKindWord::Table || row.timestamp.is_some() {
        return None;
    }
    let limits: Vec<_> = conditions.iter().filter_map(lower_limit).cloned().collect();
    (!limits.is_empty()).then_some(EarliestTime(limits))
}

/// The record keys of all rows of a table that can meet the conditions. None if the table must be scanned.
pub(in crate::plan) fn looked_up_keys(conditions: &[Expr], shape: &Shape, row: &ProcessorRow) -> Option<Vec<Vec<u8>>> {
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

/// The values that a condition allows for a column, if it is `column = value`, `column IN (values)`, or an `OR` of
/// these.
pub(in crate::plan) fn choices_of<'a>(condition: &'a Expr, column: &Expr) -> Option<Vec<&'a Expr>> {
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
pub(in crate::plan) fn record_keys(choices: &[Vec<Value<'static>>], layout: &Layout) -> Result<Vec<Vec<u8>>, String> {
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

fn lower_limit(condition: &Expr) -> Option<&Expr> {
    use Operator::{Equal, Greater, GreaterOrEqual, Less, LessOrEqual};
    let limit: &Expr = match &condition.kind {
        ExprKind::Binary { operator: Equal | Greater | GreaterOrEqual, left, right } if is_time(left) => right,
        ExprKind::Binary { operator: Equal | Less | LessOrEqual, left, right } if is_time(right) => left,
        ExprKind::Between { value, low, is_negated: false, .. } if is_time(value) => low,
        _ => return None,
    };
    bind(limit, &mut NoColumns).is_ok().then_some(limit)
}

/// Evaluates a time bound. Returns `None` if that fails, so that the query reads the records and warns.
fn time_at(limit: &Expr, now: Timestamp) -> Option<Timestamp> {
    let bound = bind(limit, &mut NoColumns).ok()?;
    let mut faults = Faults::new(now);
    match bound.evaluate(&[], &mut faults).cast(&Type::Timestamp) {
        Ok(Value::Timestamp(ms, _)) if faults.take().is_empty() => Some(Timestamp(ms)),
        _ => None,
    }
}

fn is_same_column(a: &Expr, b: &Expr) -> bool {
    a.as_column().zip(b.as_column()).is_some_and(|(a, b)| a.text == b.text && a.is_quoted == b.is_quoted)
}

fn is_time(value: &Expr) -> bool {
    value.as_column().is_some_and(|name| name.is("ROWTIME"))
}
