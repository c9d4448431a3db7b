//! The patterns of PostgreSQL's `TO_CHAR` for times, with English names. They only write.

use std::fmt::Write;

use jiff::civil::DateTime;

use super::slips::{self, FieldKind, PatternSlip};
use super::{MONTHS, WEEKDAYS, check_length, weekday};
use crate::calendar::{DAY_MS, civil, utc_ms};
use crate::value::Failure;

/// The Julian day of 1970-01-01.
const JULIAN_1970: i64 = 2_440_588;
const ROMAN_MONTHS: [&str; 12] = ["I", "II", "III", "IV", "V", "VI", "VII", "VIII", "IX", "X", "XI", "XII"];

/// Each word comes before the shorter ones with which it begins. It can also be written in small letters.
const FIELDS: &[(&str, FieldKind, Field)] = {
    use Field::{Name, Number};
    use FieldKind::{Day, DayOfYear, HalfOfDay, Hour, HourOfHalf, Minute, Month, MonthName, Other, Second, Year};
    &[
        ("A.D.", Other, Name(0, |_| "A.D.")),
        ("B.C.", Other, Name(0, |_| "A.D.")),
        ("AD", Other, Name(0, |_| "AD")),
        ("BC", Other, Name(0, |_| "AD")),
        ("A.M.", HalfOfDay, Name(0, |time| if time.hour() < 12 { "A.M." } else { "P.M." })),
        ("P.M.", HalfOfDay, Name(0, |time| if time.hour() < 12 { "A.M." } else { "P.M." })),
        ("AM", HalfOfDay, Name(0, |time| if time.hour() < 12 { "AM" } else { "PM" })),
        ("PM", HalfOfDay, Name(0, |time| if time.hour() < 12 { "AM" } else { "PM" })),
        ("CC", Other, Number(2, |time| (i64::from(time.year()) + 99) / 100)),
        ("DAY", Other, Name(9, |time| WEEKDAYS[weekday(time.date())])),
        ("DY", Other, Name(0, |time| &WEEKDAYS[weekday(time.date())][..3])),
        ("DDD", DayOfYear, Number(3, |time| time.day_of_year().into())),
        ("DD", Day, Number(2, |time| time.day().into())),
        ("D", Other, Number(1, |time| time.weekday().to_sunday_one_offset().into())),
        ("FF1", Other, Number(1, |time| i64::from(time.millisecond()) / 100)),
        ("FF2", Other, Number(2, |time| i64::from(time.millisecond()) / 10)),
        ("FF3", Other, Number(3, |time| time.millisecond().into())),
        ("FF4", Other, Number(4, |time| i64::from(time.millisecond()) * 10)),
        ("FF5", Other, Number(5, |time| i64::from(time.millisecond()) * 100)),
        ("FF6", Other, Number(6, |time| i64::from(time.millisecond()) * 1_000)),
        ("FX", Other, Name(0, |_| "")),
        ("HH24", Hour, Number(2, |time| time.hour().into())),
        ("HH12", HourOfHalf, Number(2, hour_of_half)),
        ("HH", HourOfHalf, Number(2, hour_of_half)),
        ("IDDD", Other, Number(3, |time| (iso_week(time) - 1) * 7 + iso_weekday(time))),
        ("ID", Other, Number(1, iso_weekday)),
        ("IW", Other, Number(2, iso_week)),
        ("IYYY", Year, Number(4, iso_year)),
        ("IYY", Year, Number(3, |time| iso_year(time) % 1_000)),
        ("IY", Year, Number(2, |time| iso_year(time) % 100)),
        ("I", Other, Number(1, |time| iso_year(time) % 10)),
        ("J", Other, Number(1, |time| JULIAN_1970 + utc_ms(time).div_euclid(DAY_MS))),
        ("MI", Minute, Number(2, |time| time.minute().into())),
        ("MM", Month, Number(2, |time| time.month().into())),
        ("MONTH", MonthName, Name(9, |time| MONTHS[time.month() as usize - 1])),
        ("MON", MonthName, Name(0, |time| &MONTHS[time.month() as usize - 1][..3])),
        ("MS", Other, Number(3, |time| time.millisecond().into())),
        ("OF", Other, Name(0, |_| "+00")),
        ("Q", Other, Number(1, |time| (i64::from(time.month()) + 2) / 3)),
        ("RM", MonthName, Name(4, |time| ROMAN_MONTHS[time.month() as usize - 1])),
        ("SSSSS", Other, Number(1, second_of_day)),
        ("SSSS", Other, Number(1, second_of_day)),
        ("SS", Second, Number(2, |time| time.second().into())),
        ("TZH", Other, Name(0, |_| "+00")),
        ("TZM", Other, Name(0, |_| "00")),
        ("TZ", Other, Name(0, |_| "UTC")),
        ("US", Other, Number(6, |time| i64::from(time.millisecond()) * 1_000)),
        ("WW", Other, Number(2, |time| (i64::from(time.day_of_year()) + 6) / 7)),
        ("W", Other, Number(1, |time| (i64::from(time.day()) + 6) / 7)),
        ("Y,YYY", Year, Field::YearWithComma),
        ("YYYY", Year, Number(4, |time| time.year().into())),
        ("YYY", Year, Number(3, |time| i64::from(time.year()) % 1_000)),
        ("YY", Year, Number(2, |time| i64::from(time.year()) % 100)),
        ("Y", Year, Number(1, |time| i64::from(time.year()) % 10)),
    ]
};
/// The patterns that can also have only their first letter in upper case, and then write a name in that way.
const CAPITALIZED: [&str; 4] = ["Day", "Dy", "Month", "Mon"];

/// A pattern such as `YYYY-MM-DD HH24:MI`.
pub(crate) struct PostgresPattern(Vec<Item>);

enum Item {
    Literal(char),
    Field {
        /// The index in [`FIELDS`].
        index: usize,
        case: Case,
        /// False after `FM` and `TM`.
        is_padded: bool,
        /// `TH` or `th`.
        ordinal: Option<Case>,
    },
}

/// Each has the width to which it is padded.
#[derive(Clone, Copy)]
enum Field {
    Number(usize, fn(DateTime) -> i64),
    Name(usize, fn(DateTime) -> &'static str),
    YearWithComma,
}

#[derive(Clone, Copy)]
enum Case {
    Upper,
    Lower,
    Capitalized,
}

impl PostgresPattern {
    /// The error says what is wrong, and the remedy.
    pub(crate) fn new(pattern: &str) -> Result<Self, String> {
        check_length(pattern)?;
        let mut items = Vec::new();
        let mut rest = pattern;
        let mut is_quoted = false;
        loop {
            if !is_quoted && let Some(field) = take_field(&mut rest) {
                items.push(field);
                continue;
            }
            let mut chars = rest.chars();
            match chars.next() {
                None => break,
                Some('"') => is_quoted = !is_quoted,
                Some('\\') if is_quoted || rest.starts_with("\\\"") => {
                    items.push(Item::Literal(chars.next().unwrap_or('\\')));
                }
                Some(char) => items.push(Item::Literal(char)),
            }
            rest = chars.as_str();
        }
        // In a pattern for numbers, `D` is the point.
        let has_time = items.iter().any(|item| matches!(item, Item::Field { index, .. } if FIELDS[*index].0 != "D"));
        if !has_time && pattern.contains(['0', '9']) {
            return Err("TO_CHAR has no patterns for numbers: write CAST(CAST(n AS DECIMAL(18, 2)) AS STRING), and \
                        LPAD for a width"
                .to_owned());
        }
        Ok(Self(items))
    }

    /// The words that follow the call in a warning, if the pattern is probably not what was meant.
    pub(crate) fn slip(&self) -> Option<&'static str> {
        let kinds = self.0.iter().filter_map(|item| match item {
            Item::Field { index, .. } => Some(FIELDS[*index].1),
            Item::Literal(_) => None,
        });
        let has_unknown_letter = self.0.windows(2).any(|pair| match pair {
            [Item::Field { index, .. }, Item::Literal(char)] => FIELDS[*index].0.ends_with(char.to_ascii_uppercase()),
            [Item::Literal('%'), next] => !matches!(next, Item::Literal(char) if !char.is_ascii_alphabetic()),
            _ => false,
        });
        if has_unknown_letter {
            return Some("has the pattern of another database: write fields such as YYYY MM Mon DD HH24 MI SS MS");
        }
        Some(match slips::find(&kinds.collect::<Vec<_>>())? {
            PatternSlip::MinuteInDate => "has MI, the minute, in a date: write MM for the month",
            PatternSlip::MonthInTime => "has MM, the month, in a time of day: write MI for the minute",
            PatternSlip::HourWithoutHalf => "has the hours 1 to 12 without AM or PM: write HH24, or add AM",
            PatternSlip::DayOfYearWithMonth => "has DDD, the day of the year, beside a month: write DD",
            PatternSlip::FractionWithoutSecond => return None,
        })
    }

    /// Formats a time in UTC.
    pub(crate) fn format(&self, ms: i64) -> Result<String, Failure> {
        let time = civil(ms)?;
        let mut out = String::with_capacity(32);
        for item in &self.0 {
            let (index, case, is_padded, ordinal) = match *item {
                Item::Field { index, case, is_padded, ordinal } => (index, case, is_padded, ordinal),
                Item::Literal(char) => {
                    out.push(char);
                    continue;
                }
            };
            let written = match FIELDS[index].2 {
                // The first zeros of a fraction are no padding.
                Field::Number(width, number) if is_padded || is_fraction(FIELDS[index].0) => {
                    write!(out, "{:0width$}", number(time))
                }
                Field::Number(_, number) => write!(out, "{}", number(time)),
                Field::Name(width, name) if is_padded => write!(out, "{:width$}", case.apply(name(time))),
                Field::Name(_, name) => write!(out, "{}", case.apply(name(time))),
                Field::YearWithComma => write!(out, "{},{:03}", time.year() / 1_000, time.year() % 1_000),
            };
            written.expect("a string accepts all text");
            if let (Some(case), Field::Number(_, number)) = (ordinal, FIELDS[index].2) {
                out += &case.apply(ordinal_ending(number(time)));
            }
        }
        Ok(out)
    }
}

impl Case {
    fn apply(self, name: &str) -> String {
        match self {
            Self::Upper => name.to_ascii_uppercase(),
            Self::Lower => name.to_ascii_lowercase(),
            Self::Capitalized => name.to_owned(),
        }
    }
}

/// Takes the field with which a pattern continues, with its prefix and its suffix.
fn take_field(pattern: &mut &str) -> Option<Item> {
    let mut rest = *pattern;
    let is_padded = take_word(&mut rest, "FM").or_else(|| take_word(&mut rest, "TM")).is_none();
    let (index, case) =
        FIELDS.iter().enumerate().find_map(|(index, field)| Some((index, take_word(&mut rest, field.0)?)))?;
    let ordinal = take_word(&mut rest, "TH");
    *pattern = rest;
    Some(Item::Field { index, case, is_padded, ordinal })
}

/// Takes a word, which is given in capitals, and returns how it is written.
fn take_word(pattern: &mut &str, word: &str) -> Option<Case> {
    let (start, rest) = pattern.split_at_checked(word.len()).filter(|(start, _)| start.eq_ignore_ascii_case(word))?;
    let case = match start {
        _ if start == word => Case::Upper,
        _ if start == word.to_ascii_lowercase() => Case::Lower,
        _ if CAPITALIZED.contains(&start) => Case::Capitalized,
        _ => return None,
    };
    *pattern = rest;
    Some(case)
}

fn is_fraction(word: &str) -> bool {
    word.starts_with("FF") || word == "MS" || word == "US"
}

fn ordinal_ending(number: i64) -> &'static str {
    match (number % 100, number % 10) {
        (11..=13, _) => "th",
        (_, 1) => "st",
        (_, 2) => "nd",
        (_, 3) => "rd",
        _ => "th",
    }
}

fn hour_of_half(time: DateTime) -> i64 {
    (i64::from(time.hour()) + 11) % 12 + 1
}

fn second_of_day(time: DateTime) -> i64 {
    utc_ms(time).rem_euclid(DAY_MS) / 1_000
}

fn iso_year(time: DateTime) -> i64 {
    time.iso_week_date().year().into()
}

fn iso_week(time: DateTime) -> i64 {
    time.iso_week_date().week().into()
}

fn iso_weekday(time: DateTime) -> i64 {
    time.weekday().to_monday_one_offset().into()
}
