//! Reads the warnings that releases before 0.4.0 have stored as text alone. This is the only code that decides by the
//! words of a message. The words are those of these releases, so they stay when today's wording changes.

use levada_model::{CountUnit, Warning, WarningCode};

/// The first words of each cause. The first match counts.
const STARTS: [(&str, WarningCode); 18] = [
    ("late", WarningCode::Late),
    ("skipped, because a column of GROUP BY is NULL", WarningCode::NullGroup),
    ("skipped, because module ", WarningCode::ModuleFailed),
    ("skipped", WarningCode::Skipped),
    ("failed, and skipped", WarningCode::Failed),
    ("failed before the last change", WarningCode::Failed),
    ("failed", WarningCode::DeadLettered),
    ("lost", WarningCode::Lost),
    ("gave NULL", WarningCode::NullValue),
    ("with ", WarningCode::Misread),
    ("processed, and then lost", WarningCode::UncleanElection),
    ("beyond the grace", WarningCode::Unsorted),
    ("from before the change of sorted", WarningCode::Unsorted),
    ("ignored, because", WarningCode::FieldMissing),
    ("dropped by the filter", WarningCode::FieldMissing),
    ("passed by the filter", WarningCode::FieldMissing),
    ("changed by the map", WarningCode::FieldMissing),
    ("replaced while a column of GROUP BY", WarningCode::Advice),
];

/// The code for the words that follow "3 records".
pub(super) fn code_of(cause: &str) -> WarningCode {
    if cause.starts_with("skipped") && cause.ends_with(" tombstones") {
        return WarningCode::TombstonesSkipped;
    }
    STARTS.into_iter().find(|(start, _)| cause.starts_with(start)).map_or(WarningCode::Unknown, |(_, code)| code)
}

/// The warning with this whole text, as a materialized view has stored it.
pub(crate) fn read_warning(text: &str) -> Warning {
    let counted = text.split_once(' ').and_then(|(count, rest)| {
        let cause = rest.strip_prefix("records ").or_else(|| rest.strip_prefix("record "))?;
        Some((count.parse().ok()?, cause))
    });
    let Some((count, rest)) = counted else { return Warning::new(WarningCode::Unknown, text) };
    let with_example = rest.strip_suffix(')').and_then(|rest| rest.split_once(" (offset "));
    let (cause, example) = with_example.map_or((rest, None), |(cause, rest)| (cause, Some(format!("offset {rest}"))));
    Warning { example, ..Warning::new(code_of(cause), cause).counting(count, CountUnit::Record) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_text_gets_its_code_and_is_printed_as_before() {
        for (text, code) in [
            (
                "2 records gave NULL for (a + b): overflow (offset 7 of t partition 0: the value is 1)",
                WarningCode::NullValue,
            ),
            (
                "1 record skipped, because a stream ignores tombstones (offset 0 of t partition 0: x)",
                WarningCode::TombstonesSkipped,
            ),
            ("1 record skipped, because a row of a table needs a key", WarningCode::Skipped),
            ("3 rows gave NULL for x: overflow (the first one)", WarningCode::Unknown),
            ("t has a key in two partitions", WarningCode::Unknown),
        ] {
            let warning = read_warning(text);
            assert_eq!((warning.code, warning.to_string().as_str()), (code, text));
        }
    }
}
