//! Decides whether a cell is a number, a boolean or text. A number keeps its digits. The field of a schema decides.
//! Without one, what a reader of JSON would change stays text: `007`, `+49`, and integers that a double cannot hold.

use std::collections::HashSet;
use std::net::Ipv4Addr;

use levada_model::csv::CellKind;
use levada_model::limits::JSON_INTEGER_MAX;
use levada_model::{json, parse_boolean};

use super::columns::Column;
use crate::error::{Remedy, quoted};
use crate::{DecimalMark, InputError};

/// Marks between thousands that no language uses as its decimal mark.
const GROUP_MARKS: [char; 5] = [' ', '\u{a0}', '\u{202f}', '\'', '’'];

/// How a table writes numbers.
pub(super) struct Numbers {
    /// The decimal mark; `None` if the table does not reveal it.
    mark: Option<DecimalMark>,
    is_stated: bool,
    delimiter: u8,
    /// The columns that show a decimal comma themselves.
    comma_columns: HashSet<String>,
}

impl Numbers {
    /// Unless the decimal mark is stated, infers it from the cells that are a number with only one of the marks. Each
    /// item is a column's name and a cell.
    pub(super) fn detect<'a>(
        stated: Option<DecimalMark>,
        delimiter: u8,
        cells: impl Iterator<Item = (&'a String, &'a str)>,
    ) -> Self {
        let mut has_point = false;
        let mut comma_columns = HashSet::new();
        for (column, cell) in cells {
            match readings(cell, CellKind::Guessed) {
                (Some(number), None) => has_point |= number.contains('.'),
                (None, Some(number)) if number.contains('.') => _ = comma_columns.insert(column.clone()),
                _ => {}
            }
        }
        let shown = match (has_point, !comma_columns.is_empty()) {
            (true, false) => Some(DecimalMark::Point),
            // Between commas, "1,2" is as likely a list.
            (true, true) if delimiter == b',' => Some(DecimalMark::Point),
            (false, true) if delimiter != b',' => Some(DecimalMark::Comma),
            _ => None,
        };
        Self { mark: stated.or(shown), is_stated: stated.is_some(), delimiter, comma_columns }
    }

    /// The cell as JSON. None if it is text.
    pub(super) fn read(&self, cell: &str, column: &Column) -> Result<Option<String>, InputError> {
        match (column.kind, parse_boolean(cell.trim())) {
            (CellKind::Text, _) => Ok(None),
            (CellKind::Nested, _) => Ok(nested(cell)),
            (CellKind::Boolean | CellKind::Guessed, Some(boolean)) => Ok(Some(boolean.to_string())),
            (CellKind::Boolean, None) => Ok(other_boolean(cell).map(|boolean| boolean.to_string())),
            (CellKind::TextOr { booleans, .. }, Some(boolean)) => Ok(booleans.then(|| boolean.to_string())),
            (CellKind::TextOr { integers, fractions, .. }, None) => {
                let number = self.read_number(cell, &column.name, CellKind::Guessed)?;
                Ok(number.filter(|number| if has_fraction(number) { fractions } else { integers }))
            }
            (kind, _) => self.read_number(cell, &column.name, kind),
        }
    }

    fn read_number(&self, cell: &str, column: &str, kind: CellKind) -> Result<Option<String>, InputError> {
        let (point, comma) = readings(cell, kind);
        // A table with semicolons often has decimal commas, so there 1.234 can be a thousand.
        let is_plain = self.delimiter != b';' && !cell.contains(',');
        let is_thousands_or_fraction = point.is_some() && comma.is_some() && cell.contains('.');
        match self.mark {
            _ if point == comma => Ok(point),
            Some(DecimalMark::Point) if self.is_stated || self.delimiter == b',' => Ok(point),
            Some(DecimalMark::Comma) if self.is_stated => Ok(comma),
            Some(DecimalMark::Point) => Ok(point.or(comma)),
            // Beside prices with a comma, a column of coordinates or versions can have decimal points.
            Some(DecimalMark::Comma) if !is_thousands_or_fraction || self.comma_columns.contains(column) => {
                Ok(comma.or(point))
            }
            None if comma.is_none() || is_plain => Ok(point),
            None if point.is_none() && self.delimiter != b',' => Ok(comma),
            // Of `1.234` and `1234`, only one fits the field.
            None | Some(DecimalMark::Comma)
                if kind == CellKind::Integer && point.iter().chain(&comma).any(|number| has_fraction(number)) =>
            {
                Ok(point.into_iter().chain(comma).min_by_key(|number| has_fraction(number)))
            }
            None | Some(DecimalMark::Comma) => {
                let cause = format!("{} in the column {} is ambiguous", quoted(cell), quoted(column));
                let decimal = Remedy { option: "decimal", value: "point|comma", effect: "states the decimal mark" };
                let error = InputError::value(cause).with(decimal);
                Err(if kind == CellKind::Guessed { error.with(Remedy::TEXT_COLUMNS) } else { error })
            }
        }
    }
}

/// Whether a cell looks like a number with one of the marks, also with zeros before it.
pub(super) fn is_number(cell: &str) -> bool {
    cell.bytes().all(|byte| byte.is_ascii_digit()) || readings(cell, CellKind::Guessed) != (None, None)
}

/// Whether a cell is a number with a currency, a percent sign, a minus as accountants write it, or full-width digits.
pub(super) fn is_decorated_number(cell: &str) -> bool {
    let bare = cell.trim().trim_matches(['$', '€', '£', '¥', '%', '(', ')', '-']);
    let is_full_width = !bare.is_empty() && bare.chars().all(|char| matches!(char, '０'..='９' | '．' | '，' | '－'));
    is_full_width || bare.len() < cell.trim().len() && readings(bare, CellKind::Guessed) != (None, None)
}

/// What databases and spreadsheets write for true and false.
fn other_boolean(cell: &str) -> Option<bool> {
    match cell.trim().to_ascii_lowercase().as_str() {
        "1" | "t" | "y" | "yes" => Some(true),
        "0" | "f" | "n" | "no" => Some(false),
        _ => None,
    }
}

/// The cell in one line, if it is JSON.
fn nested(cell: &str) -> Option<String> {
    let mut compact = Vec::new();
    json::write_compact(json::check(cell.as_bytes()).ok()?, &mut compact);
    String::from_utf8(compact).ok()
}

fn has_fraction(number: &str) -> bool {
    number.split_once('.').is_some_and(|(_, fraction)| fraction.bytes().any(|digit| digit != b'0'))
}

/// The cell as a JSON number, with a decimal point and with a decimal comma.
fn readings(cell: &str, kind: CellKind) -> (Option<String>, Option<String>) {
    let cell = cell.trim();
    if cell.parse::<Ipv4Addr>().is_ok() {
        return (None, None);
    }
    let is_known = kind != CellKind::Guessed;
    (number(cell, '.', ',', is_known), number(cell, ',', '.', is_known))
}

/// `is_known` says that the field is a number, so the text cannot be a code or an id.
fn number(text: &str, decimal_mark: char, group_mark: char, is_known: bool) -> Option<String> {
    let text = match text.strip_prefix('+') {
        Some(rest) if is_known && !rest.starts_with(['-', '−']) => rest,
        _ => text,
    };
    let (sign, text) = text.strip_prefix(['-', '−']).map_or(("", text), |rest| ("-", rest));
    let (mantissa, exponent) = text.split_at(text.find(['e', 'E']).unwrap_or(text.len()));
    let (whole, fraction) =
        mantissa.split_once(decimal_mark).map_or((mantissa, None), |(whole, rest)| (whole, Some(rest)));
    let whole = match whole {
        "" if fraction.is_some() => "0".to_owned(),
        // Without a fraction, digits with spaces are as likely a telephone number.
        _ if !is_known && fraction.is_none() && whole.contains(' ') => return None,
        _ => without_groups(whole, group_mark)?,
    };
    let zeros = whole.bytes().take(whole.len() - 1).take_while(|digit| *digit == b'0').count();
    let whole = &whole[zeros..];
    if !is_known && zeros > 0 || !fraction.is_none_or(is_digits) {
        return None;
    }
    let is_valid = match exponent.get(1..).map(|power| (power, power.strip_prefix(['+', '-']))) {
        None => is_known || fraction.is_some() || whole.parse().is_ok_and(|integer: u64| integer <= JSON_INTEGER_MAX),
        Some((_, Some(power))) => is_digits(power),
        // `12E3` is as likely an id.
        Some((power, None)) => (is_known || fraction.is_some()) && is_digits(power),
    };
    let point = if fraction.is_some() { "." } else { "" };
    is_valid.then(|| format!("{sign}{whole}{point}{}{exponent}", fraction.unwrap_or_default()))
}

/// The digits of `1234` or `1,234`.
fn without_groups(whole: &str, group_mark: char) -> Option<String> {
    let Some(mark) = whole.chars().find(|char| !char.is_ascii_digit()) else {
        return is_digits(whole).then(|| whole.to_owned());
    };
    let (first, others) = whole.split_once(mark)?;
    let is_grouped = (mark == group_mark || GROUP_MARKS.contains(&mark))
        && (1..=3).contains(&first.len())
        && !first.starts_with('0')
        && others.split(mark).all(|group| group.len() == 3 && is_digits(group));
    is_grouped.then(|| whole.replace(mark, ""))
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}
