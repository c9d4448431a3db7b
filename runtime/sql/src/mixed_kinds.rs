//! JSON values of one expression that are numbers in some rows and texts in others, as the cells `12`, `012` and `NA`
//! of a file.
//!
//! The results stay as they are, because stored states have their order and their keys. Not here: times in text
//! (`time_order`).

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
    has_number: bool,
    /// The first text that goes wrong among numbers.
    text: Option<Value<'static>>,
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
        let Value::Json(json) = value else { return false };
        let Some(text) = json.strip_prefix('"').and_then(|json| json.strip_suffix('"')) else { return false };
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
    /// Returns the example of a text, once: when it has first seen both kinds.
    #[inline]
    pub(crate) fn add(&mut self, value: &Value<'_>, value_use: ValueUse) -> Option<Value<'static>> {
        if is_number(value) {
            if std::mem::replace(&mut self.has_number, true) {
                return None;
            }
        } else if self.text.is_none() && value_use.misplaces(value) {
            self.text = Some(value.borrowed().into_owned());
        } else {
            return None;
        }
        if self.has_number { self.text.clone() } else { None }
    }
}

/// The text, if one of two values that are ordered is a number and the other one is a text.
pub(crate) fn text_beside_number<'v, 'a>(one: &'v Value<'a>, other: &'v Value<'a>) -> Option<&'v Value<'a>> {
    let (number, text) = if is_number(one) { (one, other) } else { (other, one) };
    (is_number(number) && ValueUse::Order.misplaces(text)).then_some(text)
}

#[inline]
fn is_number(value: &Value<'_>) -> bool {
    value.kind() == Value::Int(0).kind()
}

/// `text` is that of the value without its quotes. Most texts fail the quick test of their characters.
fn number_in<'v>(value: &'v Value<'_>, text: &str) -> Option<Value<'v>> {
    let may_be_number = text.bytes().all(|byte| byte.is_ascii_digit() || b" +-.eE".contains(&byte));
    if may_be_number { value.borrowed().number().ok() } else { None }
}
