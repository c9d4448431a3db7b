//! The key and the time of a record, from the fields of its JSON value. Not here: pointers themselves
//! (`levada_model::json`).

use std::borrow::Cow;

use levada_model::json::{self, JsonPointer, differs_only_by_case};
use levada_model::{Counting, Number, TimeReading, TimeUnit, Timestamp};

use crate::InputError;
use crate::dates::Dates;
use crate::error::{Remedy, quoted};

/// The text of a string, or the unchanged text of other JSON. None for null.
pub(crate) fn text_at<'a>(pointer: &JsonPointer, value: &'a str) -> Result<Option<Cow<'a, str>>, InputError> {
    pointer.find(value.as_bytes()).map(json::text).ok_or_else(|| missing(pointer, value))
}

/// Reads the time at a pointer. Without a `unit`, the magnitude of a number determines its unit.
pub(crate) fn time_at(
    pointer: &JsonPointer,
    value: &str,
    unit: Option<TimeUnit>,
    dates: &mut Dates,
) -> Result<Timestamp, InputError> {
    let text = text_at(pointer, value)?;
    let text = text.ok_or_else(|| InputError::value(format!("{pointer} is null: expected a time")))?;
    let text = dates.read(&text)?.map_or(text, Cow::Owned);
    let unit = match unit.or_else(|| TimeUnit::guess(text.trim())) {
        Some(unit) => unit,
        None if Number::parse(text.trim()).is_some() => {
            let cause = format!("{pointer} is {}, which is in no unit a time from 1990 to 2099", quoted(&text));
            let remedy = Remedy { option: "time_unit", value: "s|ms|us|ns", effect: "states the unit" };
            return Err(InputError::value(cause).and("save a spreadsheet's days as dates").with(remedy));
        }
        None => TimeUnit::default(),
    };
    let reading = TimeReading::of(&text, Counting::Stated(unit));
    let time = match reading.map_err(|error| InputError::value(format!("{pointer}: {error}")))?.certain() {
        Ok(time) => time.ms,
        Err(doubt) => {
            let cause = format!("{pointer} is read as {}, but looks like {}", unit.name(), doubt.name());
            return Err(InputError::value(cause).and("state that unit, or none"));
        }
    };
    if time.0 < 0 {
        let cause = format!("{pointer} is {} but the timestamp of a record cannot be before 1970", time.to_iso());
        return Err(InputError::value(cause).and("leave out the pointer, and the value keeps its time"));
    }
    Ok(time)
}

/// The note on a key that is a number with a shorter spelling, such as `1.0`.
pub(crate) fn key_note(pointer: &JsonPointer, value: &str, key: &str) -> Option<String> {
    let is_long = key.contains(['e', 'E']) || key.contains('.') && key.ends_with('0');
    // A string would have its quotes.
    let is_number = is_long && Number::parse(key).is_some() && pointer.find(value.as_bytes()) == Some(key);
    is_number.then(|| format!("{pointer} gives the key {}: keys are text, so 1 and 1.0 are two keys", quoted(key)))
}

/// Creates the error for a missing field. It names a field that differs only in case or spaces.
pub(crate) fn missing(pointer: &JsonPointer, value: &str) -> InputError {
    if let Err(cause) = json::check(value.as_bytes()) {
        return InputError::value(format!("the value is not JSON ({cause}), so it has no {pointer}"));
    }
    let error = InputError::value(format!("the value has no {pointer}"));
    let Some((parent, wanted)) = pointer.find_missing(value.as_bytes()) else { return error };
    let names = json::members(parent).map(|(name, _)| name);
    match names.filter(|name| differs_only_by_case(name.trim(), wanted)).min() {
        Some(name) => error.and(format!("it has {}", quoted(&name))),
        None => error,
    }
}
