//! Values of one expression that a sort or a join key does not compare by their meaning. JSON can be a number in some
//! rows and a text in others, as the cells `12`, `012` and `NA` of a file are. Intervals compare their months first, so
//! `'1 month'` comes after `'40 days'`.
//!
//! The results stay as they are, because stored states have their order and their keys. Not here: times in text
//! (`time_order`).

use crate::calendar::Interval;
use crate::value::Value;

/// What is done with the values, and so which texts go wrong among numbers.
#[derive(Clone, Copy)]
pub(crate) enum ValueUse {
    /// A text that is no number comes after all numbers.
    Order,
    /// The only part of a join's key. It is compared as text, so `"12"` finds 12, but `"012"` does not.
    JoinKey,
    /// One of several parts. No text finds a number.
    JoinKeyPart,
}

/// What one expression has given so far.
#[derive(Debug, Default)]
pub(crate) struct SeenKinds {
    has_number_or_months: bool,
    /// The first text that goes wrong among numbers, or the first interval that goes wrong among months.
    misplaced: Option<Value<'static>>,
}

impl ValueUse {
    /// The words that follow the subject of a warning.
    pub(crate) fn consequence(self) -> &'static str {
        match self {
            Self::Order => {
                "that is ordered after all of them: write TRY_CAST(… AS DOUBLE) or CAST(… AS STRING) around the value"
            }
            Self::JoinKey | Self::JoinKeyPart => {
                "that finds no partner with the same number: write CAST(… AS BIGINT) or CAST(… AS STRING) around \
                 both keys"
            }
        }
    }

    fn misplaces(self, value: &Value<'_>) -> bool {
        let Value::Json(json) = value else { return Interval::of_value(value).is_some_and(Interval::overlaps_months) };
        let Some(text) = json.strip_circumfix('"', '"') else { return false };
        match self {
            Self::Order => number_in(value, text).is_none(),
            Self::JoinKey => number_in(value, text).is_some_and(|number| {
                let mut key = Vec::new();
                number.write_key(&mut key);
                key != text.as_bytes()
            }),
            Self::JoinKeyPart => number_in(value, text).is_some(),
        }
    }
}

impl SeenKinds {
    /// Returns the misplaced value, once: when it has first seen both kinds.
    #[inline]
    pub(crate) fn add(&mut self, value: &Value<'_>, value_use: ValueUse) -> Option<Value<'static>> {
        if self.has_number_or_months && self.misplaced.is_some() {
            return None;
        }
        // The partner with months can be on the other side of a join, or in another batch.
        let is_joined_interval = !matches!(value_use, ValueUse::Order) && Interval::of_value(value).is_some();
        self.has_number_or_months |= is_joined_interval || is_number_or_has_months(value);
        if self.misplaced.is_none() && value_use.misplaces(value) {
            self.misplaced = Some(value.borrowed().into_owned());
        }
        if self.has_number_or_months { self.misplaced.clone() } else { None }
    }
}

/// Returns the one of two ordered values that is misplaced beside the other, if there is one.
pub(crate) fn misplaced_of<'v, 'a>(one: &'v Value<'a>, other: &'v Value<'a>) -> Option<&'v Value<'a>> {
    if !is_number_or_has_months(one) && !is_number_or_has_months(other) {
        return None;
    }
    [one, other].into_iter().find(|value| ValueUse::Order.misplaces(value))
}

#[inline]
fn is_number_or_has_months(value: &Value<'_>) -> bool {
    value.kind() == Value::Int(0).kind() || Interval::of_value(value).is_some_and(|interval| interval.months != 0)
}

/// `text` is that of the value without its quotes. Most texts fail the quick test of their characters.
fn number_in<'v>(value: &'v Value<'_>, text: &str) -> Option<Value<'v>> {
    let may_be_number = text.bytes().all(|byte| byte.is_ascii_digit() || b" +-.eE".contains(&byte));
    if may_be_number { value.borrowed().number().ok() } else { None }
}
