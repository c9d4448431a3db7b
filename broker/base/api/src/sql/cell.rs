//! The values of a row as the cells of a table or of CSV, for the broker and the command line. Not here: which columns
//! a result has.

use levada_model::Timestamp;
use serde_json::value::RawValue;

const DAY_MS: i64 = 86_400_000;

/// The text of a value in a column of this type; none for NULL. Numbers keep their digits, and times are written for
/// people.
pub fn cell_text(value: &RawValue, sql_type: &str) -> Option<String> {
    let json = value.get();
    if json == "null" {
        return None;
    }
    let text = if json.starts_with('"') { serde_json::from_str(json).ok() } else { time_of(json, sql_type) };
    Some(text.unwrap_or_else(|| json.to_owned()))
}

/// A text as a cell of CSV. A text that a spreadsheet would run as a formula gets a `'` in front, as OWASP advises.
pub fn csv_cell(text: &str) -> String {
    let guard = if is_formula(text) { "'" } else { "" };
    // An empty text differs from NULL. Spreadsheets also split at semicolons and tabs.
    if text.is_empty() || text.contains([',', ';', '\t', '"', '\n', '\r']) {
        format!("\"{guard}{}\"", text.replace('"', "\"\""))
    } else {
        format!("{guard}{text}")
    }
}

/// Whether a spreadsheet may run the text. They also know the wide forms of the signs.
fn is_formula(text: &str) -> bool {
    let is_number = text.parse::<f64>().is_ok_and(f64::is_finite);
    !is_number
        && (text.starts_with(['\t', '\r'])
            || text.trim_start().starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠']))
}

/// A number of one of the types for times, as in RFC 3339.
fn time_of(json: &str, sql_type: &str) -> Option<String> {
    let number = json.parse::<i64>().ok()?;
    match sql_type {
        "TIMESTAMP" => Some(Timestamp(number).to_iso()),
        "DATE" => Some(Timestamp(number.checked_mul(DAY_MS)?).to_iso().split_once('T')?.0.to_owned()),
        "TIME" => Some(Timestamp(number).to_iso().split_once('T')?.1.replace('Z', "")),
        _ => None,
    }
}
