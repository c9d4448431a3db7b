//! The values of a row as the cells of a table or of CSV, for the broker and the command line. Not here: which columns
//! a result has.

use levada_model::Timestamp;
use serde_json::value::RawValue;

const DAY_MS: i64 = 86_400_000;

/// Formats a value in a column of this type, or returns `None` for NULL. Numbers keep their digits, and times are
/// human-readable.
pub fn cell_text(value: &RawValue, sql_type: &str) -> Option<String> {
    let json = value.get();
    if json == "null" {
        return None;
    }
    let text = if json.starts_with('"') { serde_json::from_str(json).ok() } else { time_of(json, sql_type) };
    Some(text.unwrap_or_else(|| json.to_owned()))
}

/// Formats a string as a CSV cell. A string that a spreadsheet would run as a formula is prefixed with `'`, as OWASP
/// advises.
pub fn csv_cell(text: &str) -> String {
    let guard = if is_formula(text) { "'" } else { "" };
    // An empty string differs from NULL. Spreadsheets also split at semicolons and tabs.
    if text.is_empty() || text.contains([',', ';', '\t', '"', '\n', '\r']) {
        format!("\"{guard}{}\"", text.replace('"', "\"\""))
    } else {
        format!("{guard}{text}")
    }
}

/// Whether a spreadsheet might run the string as a formula. Spreadsheets also accept the full-width forms of the signs.
fn is_formula(text: &str) -> bool {
    let is_number = text.parse::<f64>().is_ok_and(f64::is_finite);
    !is_number
        && (text.starts_with(['\t', '\r'])
            || text.trim_start().starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠']))
}

/// Formats a number that has one of the time types, as in RFC 3339.
fn time_of(json: &str, sql_type: &str) -> Option<String> {
    let number = json.parse::<i64>().ok()?;
    match sql_type {
        "TIMESTAMP" => Some(Timestamp(number).to_iso()),
        "DATE" => Some(Timestamp(number.checked_mul(DAY_MS)?).to_iso().split_once('T')?.0.to_owned()),
        "TIME" => Some(Timestamp(number).to_iso().split_once('T')?.1.replace('Z', "")),
        _ => None,
    }
}
