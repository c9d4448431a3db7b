//! Times in requests: milliseconds since 1970, or a date. Not here: the spellings of dates (`levada_model`).

use levada_model::limits::JSON_INTEGER_MAX;
use levada_model::{TimeCause, TimeDoubt, Timestamp, parse_date};

/// The accepted forms of a time.
const RULE: &str = "milliseconds since 1970, below 2^53, or a date from 1970 on, like 2026-01-31T12:00:00Z";

/// Reads plain digits as milliseconds since 1970, and other text as a date. A URL turns `+` into a space, so
/// `2026-01-01T01:00:05 01:00` has the offset `+01:00`.
///
/// # Errors
/// The rule that the text breaks, to follow the word "expected".
pub fn read_time(text: &str) -> Result<Timestamp, String> {
    if text.bytes().all(|byte| byte.is_ascii_digit()) {
        let ms = text.parse::<u64>().ok().filter(|ms| *ms <= JSON_INTEGER_MAX);
        return ms.map(|ms| Timestamp(ms.cast_signed())).ok_or_else(|| RULE.to_owned());
    }
    let date = parse_date(text).or_else(|error| {
        let with_plus = text.rsplit_once(' ').map(|(time, offset)| format!("{time}+{offset}"));
        with_plus.and_then(|text| parse_date(&text).ok()).ok_or(error.cause)
    });
    match date {
        Ok(time) if time.0 >= 0 => Ok(time),
        Ok(_) | Err(TimeCause::Spelling) => Err(RULE.to_owned()),
        Err(cause) => Err(format!("a date with one meaning: {cause}")),
    }
}

/// The note for the timestamp of a record that is probably not in milliseconds. The record is stored as it is.
pub fn timestamp_note(time: Timestamp) -> Option<String> {
    let doubt = TimeDoubt::of_ms(time.0)?.name();
    Some(format!("the timestamp {time} is read as milliseconds, but looks like {doubt}: it means {}", time.to_iso()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_digits_or_a_date_whose_plus_may_be_a_space() {
        for text in [
            "1767225605000",
            "2026-01-01T00:00:05Z",
            "2026-01-01 00:00:05",
            "2026-01-01T01:00:05+01:00",
            "2026-01-01T01:00:05 01:00",
            "2026-01-01 01:00:05  0100",
            "2025-12-31T23:00:05-01:00",
        ] {
            assert_eq!(read_time(text), Ok(Timestamp(1_767_225_605_000)), "{text}");
        }
    }

    #[test]
    fn other_texts_get_the_rule_or_the_cause() {
        for text in ["", "-1", "+1", "1.5", "9007199254740992", "1969-12-31", "soon"] {
            assert_eq!(read_time(text), Err(RULE.to_owned()), "{text}");
        }
        assert!(read_time("01/02/2026").is_err_and(|rule| rule.contains("order of day and month")));
    }
}
