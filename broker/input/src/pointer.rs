//! Finds a key or a time in a JSON value, without a change of its digits.

use std::borrow::Cow;
use std::collections::HashMap;
use std::fmt;
use std::str::FromStr;

use levada_model::{TimeUnit, Timestamp, parse_date};
use serde_json::value::RawValue;

use crate::InputError;
use crate::error::{Remedy, quoted};

/// A JSON pointer (RFC 6901).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pointer {
    text: String,
    tokens: Vec<String>,
}

impl Pointer {
    /// The text of a string, or the unchanged text of other JSON. None for null.
    pub(crate) fn text_in<'a>(&self, json: &'a RawValue) -> Result<Option<Cow<'a, str>>, InputError> {
        let mut found = json;
        for token in &self.tokens {
            found = child(found, token).ok_or_else(|| self.missing(found, token))?;
        }
        let found = found.get();
        Ok(match found.as_bytes().first() {
            Some(b'n') => None,
            Some(b'"') => Some(serde_json::from_str::<String>(found).map_or(Cow::Borrowed(found), Cow::Owned)),
            _ => Some(Cow::Borrowed(found)),
        })
    }

    pub(crate) fn time_in(&self, json: &RawValue, unit: Option<TimeUnit>) -> Result<Timestamp, InputError> {
        let text = self.text_in(json)?.ok_or_else(|| InputError::value(format!("{self} is null: expected a time")))?;
        let time = match unit.or_else(|| TimeUnit::guess(text.trim())) {
            Some(unit) => unit.parse_time(&text),
            None if TimeUnit::Milliseconds.parse_number(text.trim()).is_some() => {
                let cause = format!("{self} is {}, which is in no unit a time from 1990 to 2099", quoted(&text));
                let remedy = Remedy { option: "time_unit", value: "s|ms|us|ns", effect: "states the unit" };
                return Err(InputError::value(cause).and("save a spreadsheet's days as dates").with(remedy));
            }
            None => parse_date(&text),
        };
        time.map_err(|error| InputError::value(format!("{self}: {error}")))
    }

    /// The error names a member that differs only in case or spaces.
    fn missing(&self, parent: &RawValue, token: &str) -> InputError {
        let error = InputError::value(format!("the value has no {self}"));
        let names = members(parent).unwrap_or_default().into_keys();
        match names.filter(|name| name.trim().eq_ignore_ascii_case(token)).min() {
            Some(name) => error.and(format!("it has {}", quoted(&name))),
            None => error,
        }
    }
}

impl FromStr for Pointer {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if !text.is_empty() && !text.starts_with('/') {
            return Err("expected a JSON pointer like /id or /user/id".to_owned());
        }
        let tokens = text.split('/').skip(1).map(|token| token.replace("~1", "/").replace("~0", "~")).collect();
        Ok(Self { text: text.to_owned(), tokens })
    }
}

impl fmt::Display for Pointer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// A member of an object by its name, or an element of an array by its index.
fn child<'a>(json: &'a RawValue, token: &str) -> Option<&'a RawValue> {
    match json.get().as_bytes().first()? {
        b'{' => members(json)?.get(token).copied(),
        b'[' => {
            let items: Vec<&RawValue> = serde_json::from_str(json.get()).ok()?;
            items.get(token.parse::<usize>().ok()?).copied()
        }
        _ => None,
    }
}

fn members(object: &RawValue) -> Option<HashMap<Cow<'_, str>, &RawValue>> {
    serde_json::from_str(object.get()).ok()
}
