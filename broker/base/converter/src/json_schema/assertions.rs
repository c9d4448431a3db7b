//! The keywords that restrict one value and need nothing else: limits, constants and formats. Also the words for a
//! value that breaks one.

use std::cmp::Ordering;
use std::collections::HashSet;

use serde_json::{Number, Value};

use super::formats::has_format;
use super::graph::{Types, type_names};
use super::steps::{Exhausted, Steps};
use super::value::{order, weight_of};
use crate::error::{Mismatch, shorten};

/// Whether the value follows a rule. A keyword for another type holds, and so does one that is not here.
pub(super) fn holds(keyword: &str, rule: &Value, value: &Value, steps: &mut Steps) -> Result<bool, Exhausted> {
    let count = usize::try_from(rule.as_u64().unwrap_or_default()).unwrap_or(usize::MAX);
    Ok(match (keyword, value) {
        ("const", _) => {
            steps.spend(weight_of(rule))?;
            rule == value
        }
        ("enum", _) => {
            steps.spend(weight_of(rule))?;
            rule.as_array().is_some_and(|values| values.contains(value))
        }
        ("minimum", Value::Number(_)) => order(value, rule) != Ordering::Less,
        ("maximum", Value::Number(_)) => order(value, rule) != Ordering::Greater,
        ("exclusiveMinimum", Value::Number(_)) => order(value, rule) == Ordering::Greater,
        ("exclusiveMaximum", Value::Number(_)) => order(value, rule) == Ordering::Less,
        ("multipleOf", Value::Number(number)) => rule.as_number().is_some_and(|factor| is_multiple(number, factor)),
        ("minLength" | "maxLength", Value::String(text)) => {
            steps.spend(weight_of(value))?;
            if keyword == "minLength" { text.chars().count() >= count } else { text.chars().count() <= count }
        }
        ("format", Value::String(text)) => {
            steps.spend(text.len())?;
            has_format(text, rule.as_str().unwrap_or_default())
        }
        ("minItems", Value::Array(items)) => items.len() >= count,
        ("maxItems", Value::Array(items)) => items.len() <= count,
        ("uniqueItems", Value::Array(items)) if *rule == true => {
            steps.spend(weight_of(value))?;
            items.iter().collect::<HashSet<_>>().len() == items.len()
        }
        ("minProperties", Value::Object(members)) => members.len() >= count,
        ("maxProperties", Value::Object(members)) => members.len() <= count,
        _ => true,
    })
}

/// Creates the error for a value that breaks this rule.
pub(super) fn broken(keyword: &str, rule: &Value, value: &Value) -> Mismatch {
    let plural = if *rule == 1 { "" } else { "s" };
    let properties = if *rule == 1 { "property" } else { "properties" };
    let finding = match keyword {
        "const" => format!("is not the constant {rule}"),
        "enum" => {
            let allowed: Value = rule.as_array().into_iter().flatten().take(50).cloned().collect();
            format!("is not one of {allowed}")
        }
        "minimum" => format!("is less than the minimum of {rule}"),
        "maximum" => format!("is greater than the maximum of {rule}"),
        "exclusiveMinimum" => format!("is less than or equal to the minimum of {rule}"),
        "exclusiveMaximum" => format!("is greater than or equal to the maximum of {rule}"),
        "multipleOf" => format!("is not a multiple of {rule}"),
        "minLength" => format!("is shorter than {rule} character{plural}"),
        "maxLength" => format!("is longer than {rule} character{plural}"),
        "pattern" => format!("does not match \"{}\"", rule.as_str().unwrap_or_default()),
        "format" => format!("is not a {rule}"),
        "minItems" => format!("has less than {rule} item{plural}"),
        "maxItems" => format!("has more than {rule} item{plural}"),
        "minProperties" => format!("has less than {rule} {properties}"),
        "maxProperties" => format!("has more than {rule} {properties}"),
        _ => "has non-unique elements".to_owned(),
    };
    about(value, &finding)
}

/// Creates the error for a value that has none of these types.
pub(super) fn wrong_type(types: Types, value: &Value) -> Mismatch {
    match &type_names(types)[..] {
        [] => Mismatch::new("the schema allows no value here"),
        [name] => about(value, &format!("is not of type \"{name}\"")),
        names => about(value, &format!("is not of types \"{}\"", names.join("\", \""))),
    }
}

fn about(value: &Value, finding: &str) -> Mismatch {
    let value = match value {
        Value::Array(_) => "the array".to_owned(),
        Value::Object(_) => "the object".to_owned(),
        Value::String(text) if shorten(text).len() < text.len() => "the string".to_owned(),
        scalar => scalar.to_string(),
    };
    Mismatch::new(format!("{value} {}", shorten(finding)))
}

/// Tests for a multiple in decimal arithmetic, so that 19.99 is a multiple of 0.01.
fn is_multiple(number: &Number, factor: &Number) -> bool {
    let (digits, exponent) = decimal(number);
    let (divisor, factor_exponent) = decimal(factor);
    match u32::try_from(factor_exponent - exponent) {
        Ok(shift) => digits.is_multiple_of(divisor.saturating_mul(10_u128.saturating_pow(shift))),
        // A divisor of 64 bits has fewer than 64 twos and fives.
        Err(_) => (0..64.min(exponent - factor_exponent)).fold(digits % divisor, |rest, _| rest * 10 % divisor) == 0,
    }
}

/// The digits of a number without its sign, and the power of ten that they are multiplied by.
fn decimal(number: &Number) -> (u128, i32) {
    if let Some(integer) = number.as_i128() {
        return (integer.unsigned_abs(), 0);
    }
    let text = format!("{:e}", number.as_f64().unwrap_or_default().abs());
    let (mantissa, exponent) = text.split_once('e').expect("it has an exponent");
    let digits = mantissa.replace('.', "");
    let exponent = exponent.parse::<i32>().expect("it is a number") + 1 - digits.len() as i32;
    (digits.parse().expect("they are at most 17"), exponent)
}
