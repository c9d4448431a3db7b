//! The order of times that are written as text. It differs from that of their texts if they have other offsets,
//! fractions or spellings.
//!
//! `JSON` has the order of the times. A `STRING` keeps the order of texts, and so do the sorted values in the stored
//! state of an aggregate. These warn where the two orders differ.

use std::borrow::Cow;

use levada_model::json;
use levada_model::{Number, TimeCause, Timestamp, parse_date_ns};

use crate::faults::Faults;
use crate::value::Value;

/// Longest date without a time of day: `September 30, 2026`.
const DAY_BYTES_MAX: usize = 18;
/// Longest time, with the names of its weekday and its zone.
const TIME_BYTES_MAX: usize = 100;
const NS_PER_MS: i128 = 1_000_000;

/// The end of a warning about times that are ordered as texts.
pub(crate) const TEXT_ORDER: &str =
    "that is ordered as text, which is not the order of the times: write CAST(… AS TIMESTAMP) around it";

impl<'a> Value<'a> {
    /// What stands for it in [`sort_order`](Self::sort_order). A time in a JSON string becomes its text in UTC, with
    /// all digits.
    #[must_use]
    pub(crate) fn into_sort_key(self) -> Self {
        let ns = if matches!(self, Self::Json(_)) { self.time_in_text() } else { None };
        let Some(ns) = ns else { return self };
        let iso = Timestamp(ns.div_euclid(NS_PER_MS) as i64).to_iso();
        Self::Json(format!("\"{}{:06}\"", iso.trim_end_matches('Z'), ns.rem_euclid(NS_PER_MS)).into())
    }

    /// Whether both are times in text, whose order is unknown or not that of their texts. Of structs, the first fields
    /// count.
    pub(crate) fn is_misordered_as_text(&self, other: &Value<'_>) -> bool {
        let (Some(a), Some(b)) = (self.text(), other.text()) else { return false };
        if have_right_order(&a, &b) {
            return false;
        }
        match (read(&a), read(&b)) {
            (Ok(a_ns), Ok(b_ns)) => a_ns != b_ns && a_ns.cmp(&b_ns) != a.cmp(&b),
            (Ok(_) | Err(TimeCause::DayOrMonth), Ok(_) | Err(TimeCause::DayOrMonth)) => a != b,
            _ => false,
        }
    }

    /// Whether it is a text such as `2/3/2026`, which is one of two dates.
    pub(crate) fn is_ambiguous_date(&self) -> bool {
        self.text().is_some_and(|text| !has_iso_day(&text) && read(&text) == Err(TimeCause::DayOrMonth))
    }

    /// The nanoseconds since 1970, if it is a text with a date.
    pub(crate) fn time_in_text(&self) -> Option<i128> {
        read(&self.text()?).ok()
    }

    /// A quick test that is true for each time in text, and for few other values.
    pub(crate) fn may_be_time_in_text(&self) -> bool {
        self.text().is_some_and(|text| may_be_time(&text))
    }

    /// Whether a comparison reads it as a time, although a sort takes it for an id: `20260131T080000Z`.
    pub(crate) fn is_time_only_in_comparisons(&self) -> bool {
        self.text().is_some_and(|text| !may_be_time(&text) && parse_date_ns(text.trim()).is_ok())
    }

    fn text(&self) -> Option<Cow<'_, str>> {
        match self {
            Self::String(text) => Some(Cow::Borrowed(text)),
            Self::Json(text) if text.len() <= TIME_BYTES_MAX => json::string(text),
            Self::Struct(fields) => fields.first()?.1.text(),
            _ => None,
        }
    }
}

/// Counts a record with a time in `subject` that has got a wrong place among others.
pub(crate) fn warn_of_text_order(subject: &str, value: &Value<'_>, faults: &mut Faults) {
    faults.doubt_part("a time in ", subject, TEXT_ORDER, value);
}

/// Whether it begins like `2026-01-31`.
pub(crate) fn has_iso_day(text: &str) -> bool {
    let Some(day) = text.as_bytes().first_chunk::<10>() else { return false };
    day.iter().enumerate().all(|(at, byte)| if at == 4 || at == 7 { *byte == b'-' } else { byte.is_ascii_digit() })
}

/// The nanoseconds since 1970.
fn read(text: &str) -> Result<i128, TimeCause> {
    if !may_be_time(text) {
        return Err(TimeCause::Spelling);
    }
    parse_date_ns(text).map_err(|error| error.cause)
}

/// The reader tries many spellings before it rejects a text, so it gets only those with a year, and no ids.
fn may_be_time(text: &str) -> bool {
    let has_length = text.len() <= DAY_BYTES_MAX || (text.len() <= TIME_BYTES_MAX && text.contains(':'));
    has_length
        && text.bytes().filter(|byte| !byte.is_ascii_alphanumeric()).count() >= 2
        && text.as_bytes().windows(4).any(|year| year.iter().all(u8::is_ascii_digit))
        && Number::parse(text.trim()).is_none()
}

/// A quick test that most pairs of ISO 8601 pass: they differ only in digits and have no offsets, or their days are too
/// far apart for an offset to matter.
fn have_right_order(a: &str, b: &str) -> bool {
    if !has_iso_day(a) || !has_iso_day(b) {
        return false;
    }
    let mut times = a.bytes().zip(b.bytes()).skip("2026-01-31".len());
    let has_one_form = a.len() == b.len()
        && times.all(|(a, b)| (a.is_ascii_digit() && b.is_ascii_digit()) || (a == b && b"T :.Z".contains(&a)));
    has_one_form || rough_day(a).abs_diff(rough_day(b)) > 7
}

/// The number of an ISO day, as if each month had 31 days.
fn rough_day(iso: &str) -> u32 {
    let [year, month, day] = [0..4, 5..7, 8..10].map(|digits| iso[digits].parse::<u32>().unwrap_or_default());
    (year * 12 + month) * 31 + day
}
