//! Parses durations and sizes with units, for flags and for the settings of topics and queues.

use std::ops::RangeInclusive;

use jiff::{Span, SpanRelativeTo};

const SIZE_UNITS: [(&str, u64); 10] = [
    ("", 1),
    ("B", 1),
    ("kB", 1_000),
    ("MB", 1_000_000),
    ("GB", 1_000_000_000),
    ("TB", 1_000_000_000_000),
    ("KiB", 1 << 10),
    ("MiB", 1 << 20),
    ("GiB", 1 << 30),
    ("TiB", 1 << 40),
];

/// Parses a duration such as `90d` or `1h30m` as milliseconds. The unit is required.
pub(crate) fn duration_ms(text: &str) -> Result<u64, String> {
    let duration = text.parse::<Span>().and_then(|span| span.to_duration(SpanRelativeTo::days_are_24_hours()));
    let ms = duration.ok().and_then(|duration| u64::try_from(duration.as_millis()).ok());
    ms.ok_or_else(|| "expected a number with the unit s, m, h, d or w, such as 90d".to_owned())
}

/// Parses a number of milliseconds, or a duration with a unit.
pub(crate) fn milliseconds(text: &str) -> Result<u64, &'static str> {
    let ms = text.parse::<u64>().ok().or_else(|| duration_ms(text).ok());
    ms.ok_or("expected a number of milliseconds, or a number with the unit ms, s, m, h, d or w, such as 30s")
}

/// Parses a number of seconds, or a duration of whole seconds with a unit.
pub(crate) fn seconds(text: &str) -> Result<u64, &'static str> {
    let with_unit = duration_ms(text).ok().filter(|ms| ms.is_multiple_of(1_000)).map(|ms| ms / 1_000);
    let seconds = text.parse::<u64>().ok().or(with_unit);
    seconds.ok_or("expected a whole number of seconds, or a number with the unit s, m, h, d or w, such as 10m")
}

/// Parses a size. A number with a unit may have a fraction, and is rounded to whole bytes.
pub(crate) fn size_bytes(text: &str) -> Result<u64, &'static str> {
    let (number, unit) = text.split_at(text.find(|char: char| char.is_alphabetic()).unwrap_or(text.len()));
    let number = number.trim_end();
    let factor = SIZE_UNITS.iter().find(|(name, _)| name.eq_ignore_ascii_case(unit));
    let bytes = factor.and_then(|(_, factor)| match number.parse::<u64>() {
        Ok(whole) => whole.checked_mul(*factor),
        Err(_) if *factor == 1 || number.starts_with('-') => None,
        Err(_) => number.parse::<f64>().ok().map(|number| (number * *factor as f64).round() as u64),
    });
    bytes.ok_or("expected a whole number of bytes, or a number with kB, MB, GB, TB, KiB, MiB, GiB or TiB, such as 10GB")
}

/// Restricts one of these parsers to a range.
pub(crate) fn within(
    parse: fn(&str) -> Result<u64, &'static str>,
    range: RangeInclusive<u64>,
) -> impl Fn(&str) -> Result<u64, String> + Clone + Send + Sync + 'static {
    move |text: &str| match parse(text) {
        Ok(value) if range.contains(&value) => Ok(value),
        Ok(_) => Err(format!("expected a value from {} to {}", range.start(), range.end())),
        Err(reason) => Err(reason.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::{milliseconds, seconds, size_bytes, within};

    #[test]
    fn a_size_has_a_decimal_or_a_binary_unit_or_none() {
        for (text, bytes) in [("7", 7), ("7B", 7), ("10GB", 10_000_000_000), ("2 kb", 2_000), ("1.5MiB", 3 << 19)] {
            assert_eq!(size_bytes(text), Ok(bytes), "{text}");
        }
        for text in ["", "GB", "1.5", "1,5GB", "10G", "-1kB", "1e3", "NaN", "99999999999TB"] {
            assert!(size_bytes(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_number_without_a_unit_has_the_unit_of_its_flag() {
        assert_eq!(["250", "250ms", "2s", "1 d"].map(milliseconds), [Ok(250), Ok(250), Ok(2_000), Ok(86_400_000)]);
        assert_eq!(["90", "1m30s"].map(seconds), [Ok(90), Ok(90)]);
        assert!(milliseconds("-1s").is_err() && milliseconds("soon").is_err() && seconds("1500ms").is_err());
    }

    #[test]
    fn a_range_applies_after_the_unit() {
        let parse = within(size_bytes, 2..=1_024);
        assert_eq!(parse("1KiB"), Ok(1_024));
        assert!(parse("2KiB").is_err() && parse("1").is_err());
    }
}
