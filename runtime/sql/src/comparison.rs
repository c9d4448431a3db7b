//! The comparison of two values of a record, after their conversions. Not here: which conversions they get
//! (`coercion`).

use std::cmp::Ordering;

use crate::calendar::Interval;
use crate::conversion::{Conversion, type_beside_day};
use crate::faults::Faults;
use crate::syntax::Operator;
use crate::time_order::warn_of_text_order;
use crate::types::Type;
use crate::value::{Failure, Value};

/// One side of a comparison.
#[derive(Clone, Copy)]
pub(crate) struct Side<'v, 'a> {
    pub(crate) value: &'v Value<'a>,
    /// The text of its expression.
    pub(crate) label: &'v str,
}

impl Value<'_> {
    /// The order of [`compare`](Self::compare), except that an interval counts as its length, also inside an array, a
    /// map or a struct. Operators and functions use it, because no stored state depends on their order.
    #[inline]
    pub(crate) fn compare_by_length(&self, other: &Value<'_>) -> Ordering {
        match (self, other) {
            (Self::Array(_) | Self::Map(_) | Self::Struct(_), Value::Array(_) | Value::Map(_) | Value::Struct(_)) => {
                match Interval::of_value(self).zip(Interval::of_value(other)) {
                    Some((a, b)) => a.length().cmp(&b.length()),
                    None => self.compare_containers(other, |a, b| a.compare_by_length(b)),
                }
            }
            _ => self.compare(other),
        }
    }
}

/// The result of a comparison; none for NULL.
#[inline]
pub(crate) fn compare(
    operator: Operator,
    left: Side<'_, '_>,
    right: Side<'_, '_>,
    faults: &mut Faults,
) -> Option<bool> {
    let order = match (left.value, right.value) {
        (Value::Json(_), Value::Json(_)) => {
            if operator.is_order()
                && let Some(side) = [left, right].iter().find(|side| side.value.is_ambiguous_date())
            {
                warn_of_text_order(side.label, side.value, faults);
            }
            order_of_json(left, right, faults)
        }
        (Value::Int(_), Value::Timestamp(..)) => Some(to_time(left, Type::Timestamp, faults).compare(right.value)),
        (Value::Timestamp(..), Value::Int(_)) => Some(left.value.compare(&to_time(right, Type::Timestamp, faults))),
        (Value::String(a), Value::String(b)) => {
            if operator.is_order() && left.value.is_misordered_as_text(right.value) {
                warn_of_text_order(left.label, left.value, faults);
            }
            Some(a.cmp(b))
        }
        _ => Some(left.value.compare_by_length(right.value)),
    };
    match (operator, order) {
        (Operator::IsDistinctFrom, _) => Some(order != Some(Ordering::Equal)),
        (Operator::IsNotDistinctFrom, _) => Some(order == Some(Ordering::Equal)),
        _ if left.value.is_null() || right.value.is_null() => None,
        (Operator::Equal, _) => Some(order == Some(Ordering::Equal)),
        (Operator::NotEqual, _) => Some(order != Some(Ordering::Equal)),
        (_, None) => {
            faults.fail(left.label, Failure::Invalid("it is compared with JSON of another kind"), left.value);
            None
        }
        (Operator::Less, Some(order)) => Some(order.is_lt()),
        (Operator::LessOrEqual, Some(order)) => Some(order.is_le()),
        (Operator::Greater, Some(order)) => Some(order.is_gt()),
        (_, Some(order)) => Some(order.is_ge()),
    }
}

/// JSON of two kinds has an order only if both are numbers or both are times, whether they are in strings or not.
fn order_of_json(left: Side<'_, '_>, right: Side<'_, '_>, faults: &mut Faults) -> Option<Ordering> {
    let a = left.value;
    let b = right.value;
    let is_one_kind = a.kind() == b.kind();
    if a.is_json_string() || b.is_json_string() {
        match (a.borrowed().number(), b.borrowed().number()) {
            // Two numbers in strings have the order of numbers, but are equal only as texts.
            (Ok(x), Ok(y)) if is_one_kind => return Some(x.compare(&y).then_with(|| a.compare(b))),
            (Ok(x), Ok(y)) => return Some(x.compare(&y)),
            (Ok(_), Err(_)) if b.time_in_text().is_some() => return order_of_times(left, right, faults),
            (Err(_), Ok(_)) if a.time_in_text().is_some() => {
                return order_of_times(right, left, faults).map(Ordering::reverse);
            }
            _ if let Some(x) = a.time_in_text()
                && let Some(y) = b.time_in_text() =>
            {
                return Some(x.cmp(&y));
            }
            _ => (),
        }
    }
    is_one_kind.then(|| a.compare(b))
}

/// Compares a number with a time that is given as a string.
fn order_of_times(number: Side<'_, '_>, text: Side<'_, '_>, faults: &mut Faults) -> Option<Ordering> {
    let is_day = !text.value.to_json().contains(':');
    let ty = if is_day { type_beside_day(&number.value.to_json()) } else { Type::Timestamp };
    let time = to_time(number, ty, faults).convert(&Type::Timestamp).ok().filter(|time| !time.is_null())?;
    Some(time.compare(&to_time(text, Type::Timestamp, faults)))
}

fn to_time<'a>(side: Side<'_, 'a>, ty: Type, faults: &mut Faults) -> Value<'a> {
    Conversion::Implicit(ty).run(side.label, side.value, faults)
}
