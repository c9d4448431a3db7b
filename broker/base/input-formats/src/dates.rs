//! The dates of one column or field, which all have the same order of day and month. Not here: the spellings of a date
//! (`levada_model`).

use levada_model::{DateOrder, SpelledDate, TimeCause};

use crate::InputError;
use crate::error::{Remedy, quoted};

/// The longest text that is tried as a date. JavaScript adds the full name of the time zone.
const DATE_BYTES_MAX: usize = 100;
/// The number of cells that decide whether a column has dates.
const JUDGED_CELLS: usize = 20;

/// Reads the dates of one column or field.
pub(crate) struct Dates {
    /// The column or the field, for a message.
    place: String,
    /// The stated order, or the one that an earlier date has shown.
    order: Option<DateOrder>,
    /// Whether a value has been read. An error before that ends the input, so that no part of it is stored.
    has_values: bool,
}

impl Dates {
    pub(crate) fn new(place: String, stated: Option<DateOrder>) -> Self {
        Self { place, order: stated, has_values: false }
    }

    /// Decides the order from the first values, each with its line.
    ///
    /// # Errors
    /// If one of these values is ambiguous, or has the other order.
    pub(crate) fn decide(&mut self, sample: &[(u64, impl AsRef<str>)]) -> Result<(), InputError> {
        let sample = sample.iter().map(|(line, text)| (*line, text.as_ref()));
        let numeric: Vec<_> = sample.filter(|(_, text)| has_numeric_day_and_month(text)).collect();
        self.order = self.order.or_else(|| numeric.iter().find_map(|(_, text)| shown_order(text)));
        for (line, text) in numeric {
            self.read(text).map_err(|error| error.at(line).fatal())?;
        }
        Ok(())
    }

    /// Returns the date in ISO 8601. `None` if the text is no date, or already begins with such a date.
    pub(crate) fn read(&mut self, text: &str) -> Result<Option<String>, InputError> {
        let is_first = !std::mem::replace(&mut self.has_values, true);
        let date = if has_numeric_day_and_month(text) {
            self.read_numeric(text).map_err(|error| if is_first { error.fatal() } else { error })?
        } else if may_be_spelled(text) {
            SpelledDate::parse(text, None).ok()
        } else {
            None
        };
        Ok(date.map(|date| date.to_string()))
    }

    fn read_numeric(&mut self, text: &str) -> Result<Option<SpelledDate>, InputError> {
        self.order = self.order.or_else(|| shown_order(text));
        if let Ok(date) = SpelledDate::parse(text, self.order) {
            // A date with dots has its day first, and the later dates must agree.
            if self.order.is_none() && SpelledDate::parse(text, Some(DateOrder::MonthFirst)) != Ok(date) {
                self.order = Some(DateOrder::DayFirst);
            }
            return Ok(Some(date));
        }
        let value = format!("{} in {}", quoted(text), self.place);
        match readings(text) {
            (Ok(_), Ok(_)) => {
                let remedy = Remedy { option: "date_order", value: "day-first|month-first", effect: "states it" };
                let cause = format!("{value} is ambiguous: the order of day and month is not known");
                Err(InputError::value(cause).with(remedy))
            }
            (Ok(_), Err(_)) => Err(InputError::value(format!("{value} has its day first: expected the month first"))),
            (Err(_), Ok(_)) => Err(InputError::value(format!("{value} has its month first: expected the day first"))),
            (Err(TimeCause::DayOrMonth), Err(_)) => {
                Err(InputError::value(format!("{value} is ambiguous: expected a year with four digits")))
            }
            (Err(_), Err(_)) => Ok(None),
        }
    }
}

/// Whether a column with these first cells is worth reading with [`Dates`]: at least half of them are dates.
pub(crate) fn are_dates<'a>(cells: impl Iterator<Item = &'a str>) -> bool {
    let cells: Vec<_> = cells.take(JUDGED_CELLS).collect();
    let dates = cells.iter().filter(|cell| begins_with_iso_date(cell) || is_spelled(cell));
    2 * dates.count() >= cells.len()
}

/// Whether the text begins like `1/2` or `01.02`, after an optional weekday.
pub(crate) fn has_numeric_day_and_month(text: &str) -> bool {
    let numbers = text.trim_start_matches(|char: char| char.is_ascii_alphabetic() || matches!(char, ' ' | ','));
    let digits = numbers.bytes().take_while(u8::is_ascii_digit).count();
    (1..=2).contains(&digits) && matches!(numbers.as_bytes()[digits..], [b'/' | b'-' | b'.', b'0'..=b'9', ..])
}

fn is_spelled(text: &str) -> bool {
    (has_numeric_day_and_month(text) || may_be_spelled(text))
        && matches!(readings(text), (Ok(_) | Err(TimeCause::DayOrMonth), _) | (_, Ok(_)))
}

/// A quick test before the slow parser: every date has a year of four digits.
fn may_be_spelled(text: &str) -> bool {
    text.len() <= DATE_BYTES_MAX
        && !begins_with_iso_date(text)
        && text.split(|char: char| !char.is_ascii_digit()).any(|digits| digits.len() == 4)
}

fn begins_with_iso_date(text: &str) -> bool {
    matches!(text.trim_start().as_bytes(), [b'0'..=b'9', _, _, _, b'-', _, _, b'-', _, b'0'..=b'9', ..])
}

/// The only order in which the text is a date.
fn shown_order(text: &str) -> Option<DateOrder> {
    match readings(text) {
        (Ok(_), Err(_)) => Some(DateOrder::DayFirst),
        (Err(_), Ok(_)) => Some(DateOrder::MonthFirst),
        (Ok(_), Ok(_)) | (Err(_), Err(_)) => None,
    }
}

/// The date with its day first, and with its month first.
fn readings(text: &str) -> (Result<SpelledDate, TimeCause>, Result<SpelledDate, TimeCause>) {
    (SpelledDate::parse(text, Some(DateOrder::DayFirst)), SpelledDate::parse(text, Some(DateOrder::MonthFirst)))
}
