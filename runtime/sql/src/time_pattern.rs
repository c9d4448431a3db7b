//! The patterns of Java's `DateTimeFormatter`, with English names, and time zones by name.
//!
//! Unlike Java, a parser rejects a day that its month does not have. Years are from 1 to 9999.

mod postgres;
mod slips;

use std::fmt::Write;
use std::ops::RangeInclusive;

use jiff::civil::{Date, DateTime, Time};
use jiff::tz::{Offset, TimeZone};
use levada_model::{Timestamp, is_blank};

pub(crate) use self::postgres::PostgresPattern;
use self::slips::{FieldKind, PatternSlip};
use crate::calendar::moment;
use crate::limits::SQL_TIME_PATTERN_BYTES_MAX;
use crate::value::Failure;

const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];
const WEEKDAYS: [&str; 7] = ["Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"];
const HALVES_OF_DAY: [&str; 2] = ["AM", "PM"];
/// Short names of zones with one usual meaning, and the hours of their offsets. The database of zones has only a few
/// others.
const SHORT_ZONES: [(&str, i8); 9] = [
    ("WEST", 1),
    ("CEST", 2),
    ("EEST", 3),
    ("JST", 9),
    ("EDT", -4),
    ("CDT", -5),
    ("MDT", -6),
    ("PDT", -7),
    ("PST", -8),
];

/// A pattern such as `yyyy-MM-dd'T'HH:mm[:ss]XXX`.
#[derive(Debug)]
pub(crate) struct TimePattern(Vec<Item>);

#[derive(Clone, Copy, Debug)]
enum Item {
    Literal(char),
    /// A letter, and how often it is repeated.
    Field(char, usize),
    /// `[`: a text may lack the items up to the matching [`Item::Close`].
    Open,
    Close,
}

impl TimePattern {
    /// The error says what is wrong, and the remedy.
    pub(crate) fn new(pattern: &str) -> Result<Self, String> {
        check_length(pattern)?;
        let mut items = Vec::new();
        let mut is_quoted = false;
        let mut depth = 0_usize;
        let mut chars = pattern.chars().peekable();
        while let Some(char) = chars.next() {
            match char {
                '\'' if chars.next_if_eq(&'\'').is_some() => items.push(Item::Literal('\'')),
                '\'' => is_quoted = !is_quoted,
                _ if is_quoted => items.push(Item::Literal(char)),
                '[' => {
                    depth += 1;
                    items.push(Item::Open);
                }
                ']' => {
                    depth = depth.checked_sub(1).ok_or("the time pattern has a ] without a [: put it in quotes")?;
                    items.push(Item::Close);
                }
                '‘' | '’' => return Err("the time pattern has a curly quote: write '' for a quote".to_owned()),
                'a'..='z' | 'A'..='Z' => {
                    let count = 1 + std::iter::from_fn(|| chars.next_if_eq(&char)).count();
                    items.push(field(char, count)?);
                }
                _ => items.push(Item::Literal(char)),
            }
        }
        match is_quoted {
            true => Err("a quote in the time pattern is not closed: write text as in ''T''".to_owned()),
            false => Ok(Self(items)),
        }
    }

    /// Whether it has a field of the time of day, or of the zone.
    pub(crate) fn has_time(&self) -> bool {
        self.0.iter().any(|item| matches!(item, Item::Field(letter, _) if !"yuMLdDE".contains(*letter)))
    }

    /// Whether it has an offset, a zone, or the letter `Z` for UTC.
    pub(crate) fn has_zone(&self) -> bool {
        self.0.iter().any(|item| matches!(item, Item::Field('V' | 'z' | 'X' | 'x' | 'Z', _) | Item::Literal('Z')))
    }

    /// Whether it has a field of the date.
    pub(crate) fn has_date(&self) -> bool {
        self.0.iter().any(|item| matches!(item, Item::Field(letter, _) if "yuMLdDE".contains(*letter)))
    }

    /// Whether it has a field as `strftime` and MySQL write it, such as `%d`.
    pub(crate) fn has_percent_field(&self) -> bool {
        self.0.windows(2).any(|pair| matches!(pair, [Item::Literal('%'), Item::Field(_, 1)]))
    }

    /// The words that follow the call in a warning, if the pattern is probably not what was meant.
    pub(crate) fn slip(&self) -> Option<&'static str> {
        if self.has_percent_field() {
            return Some(
                "has a pattern with %, which is only a character here: write one such as 'yyyy-MM-dd HH:mm:ss'",
            );
        }
        let kinds: Vec<_> = self.0.iter().filter_map(|item| item.kind()).collect();
        Some(match slips::find(&kinds)? {
            PatternSlip::MinuteInDate => "has mm, the minute, in a date: write MM for the month",
            PatternSlip::MonthInTime => "has MM, the month, in a time of day: write mm for the minute",
            PatternSlip::HourWithoutHalf => "has hh, an hour up to 12, without AM or PM: write HH, or add a",
            PatternSlip::DayOfYearWithMonth => "has DD, the day of the year, beside a month: write dd",
            PatternSlip::FractionWithoutSecond => "has SS, a fraction of a second, after the minute: write ss",
        })
    }

    pub(crate) fn format(&self, ms: i64, zone: &TimeZone) -> Result<String, Failure> {
        // The last day of the year 9999, a common "never", is beyond the library's instants.
        let instant = jiff::Timestamp::from_millisecond(ms).unwrap_or(jiff::Timestamp::MAX);
        let info = zone.to_offset_info(instant);
        let offset = info.offset().seconds();
        let local = Timestamp(ms).to_civil(info.offset()).filter(|local| local.year() >= 1).ok_or(Failure::YEAR)?;
        let mut out = String::with_capacity(32);
        for item in &self.0 {
            match *item {
                Item::Literal(char) => out.push(char),
                Item::Field('M' | 'L', count @ 3..) => out += name(MONTHS[local.month() as usize - 1], count),
                Item::Field('E', count) => out += name(WEEKDAYS[weekday(local.date())], count),
                Item::Field('a', _) => out += HALVES_OF_DAY[usize::from(local.hour() >= 12)],
                Item::Field('V' | 'z', _) if zone.iana_name().is_none() => write_offset(&mut out, offset, 'X', 5),
                Item::Field('V', _) => out.extend(zone.iana_name()),
                Item::Field('z', _) => out += info.abbreviation(),
                Item::Field(letter @ ('X' | 'x' | 'Z'), count) => write_offset(&mut out, offset, letter, count),
                Item::Field(letter, count) => write_number(&mut out, number_of(local, letter, count), count),
                Item::Open | Item::Close => (),
            }
        }
        Ok(out)
    }

    /// Milliseconds since 1970. Missing fields are those of 1970-01-01 00:00. `zone` applies if the text has none.
    pub(crate) fn parse(&self, text: &str, zone: &TimeZone) -> Result<i64, Failure> {
        self.read(text, zone, false)
    }

    /// Parses a date in UTC. As in ksqlDB, a number may lack its leading zeros, and a time of day may follow.
    pub(crate) fn parse_day(&self, text: &str) -> Result<i64, Failure> {
        self.read(text, &TimeZone::UTC, true)
    }

    fn read(&self, text: &str, zone: &TimeZone, is_day: bool) -> Result<i64, Failure> {
        let mut reader = Reader { rest: text.trim_matches(is_blank), is_day, ..Reader::default() };
        let items = self.0.iter().position(|item| !item.is_space()).map_or(&[][..], |first| &self.0[first..]);
        let is_read = reader.read_items(items).is_some() && reader.is_at_end();
        if !is_read {
            return Err(Failure::Invalid("the text does not fit the time pattern"));
        }
        let local = reader.local().ok_or(Failure::Invalid("the date or the time does not exist"))?;
        // As in Java, an offset wins over the name of a zone: only the offset tells the two hours at the end of summer
        // time apart.
        let zone = match (&reader.fixed_zone, reader.zone_name) {
            (Some(fixed), _) => fixed,
            (None, Some(name)) => &written_zone(name)?,
            (None, None) => zone,
        };
        Ok(moment(local, zone))
    }
}

/// A zone of the system's database, such as `Europe/Lisbon`, or an offset such as `+02:00` or `UTC-3`.
pub(crate) fn time_zone(name: &str) -> Result<TimeZone, String> {
    let offset = ["UTC", "GMT", "Z"].iter().find_map(|prefix| strip_prefix(name, prefix));
    let zone = match offset.unwrap_or(name) {
        "" if offset.is_some() => Some(TimeZone::UTC),
        offset if offset.starts_with(['+', '-']) => {
            let mut reader = Reader { rest: offset, ..Reader::default() };
            let zone = reader.offset();
            if reader.rest.is_empty() { zone } else { None }
        }
        _ => TimeZone::get(name).ok().filter(|zone| !zone.is_unknown()),
    };
    zone.ok_or_else(|| match jiff::tz::db().is_definitively_empty() {
        true => "this system has no time zones: install its package tzdata, or write an offset such as +02:00".into(),
        false => "unknown time zone: expected a name such as Europe/Lisbon or UTC, or an offset such as +02:00".into(),
    })
}

/// The zone with the name that a text has.
fn written_zone(name: &str) -> Result<TimeZone, Failure> {
    match SHORT_ZONES.iter().find(|(short, _)| short.eq_ignore_ascii_case(name)) {
        Some((_, hours)) => Ok(TimeZone::fixed(Offset::constant(*hours))),
        None => time_zone(name).map_err(|_| {
            Failure::Invalid("the zone in the text is unknown, or has several meanings; give it as the argument zone")
        }),
    }
}

fn check_length(pattern: &str) -> Result<(), String> {
    if pattern.len() > SQL_TIME_PATTERN_BYTES_MAX {
        return Err(format!("the time pattern is too long: expected at most {SQL_TIME_PATTERN_BYTES_MAX} bytes"));
    }
    Ok(())
}

impl Item {
    fn kind(self) -> Option<FieldKind> {
        let Self::Field(letter, count) = self else { return None };
        Some(match letter {
            'y' | 'u' => FieldKind::Year,
            'M' | 'L' if count >= 3 => FieldKind::MonthName,
            'M' | 'L' => FieldKind::Month,
            'd' => FieldKind::Day,
            'D' => FieldKind::DayOfYear,
            'H' | 'k' => FieldKind::Hour,
            'h' | 'K' => FieldKind::HourOfHalf,
            'a' => FieldKind::HalfOfDay,
            'm' => FieldKind::Minute,
            's' => FieldKind::Second,
            'S' => FieldKind::Fraction,
            _ => FieldKind::Other,
        })
    }

    fn is_space(self) -> bool {
        matches!(self, Self::Literal(char) if is_blank(char))
    }

    /// The numbers of digits that it reads; none if it is no number.
    fn digits(self) -> Option<RangeInclusive<usize>> {
        match self {
            Self::Field('y' | 'u', 2) => Some(2..=2),
            Self::Field('y' | 'u', count) => Some(count..=4),
            Self::Field('D', count) => Some(count..=3),
            Self::Field('S', count) => Some(count..=count),
            Self::Field('M' | 'L' | 'd' | 'H' | 'k' | 'K' | 'h' | 'm' | 's', count @ ..=2) => Some(count..=2),
            _ => None,
        }
    }
}

/// The rest of a text, and the fields that were read from it.
#[derive(Clone, Default)]
struct Reader<'a> {
    rest: &'a str,
    /// Whether it reads a date: then a number may lack its first zeros, and a time of day may follow.
    is_day: bool,
    year: Option<i16>,
    month: Option<i8>,
    day: Option<i8>,
    day_of_year: Option<i16>,
    weekday: Option<usize>,
    hour: i8,
    is_afternoon: bool,
    minute: i8,
    second: i8,
    nanosecond: i32,
    fixed_zone: Option<TimeZone>,
    zone_name: Option<&'a str>,
}

impl<'a> Reader<'a> {
    fn is_at_end(&self) -> bool {
        let time = self.rest.trim_start_matches([' ', 'T', ',']);
        let after_hour = time.trim_start_matches(|char: char| char.is_ascii_digit());
        self.rest.is_empty() || (self.is_day && time.len() < self.rest.len() && after_hour.starts_with(':'))
    }

    /// Reads up to the end of the items, or of the optional section in which they begin.
    fn read_items(&mut self, mut items: &[Item]) -> Option<()> {
        let mut follows_number = false;
        while let Some((item, following)) = items.split_first() {
            items = following;
            match *item {
                // Java writes a narrow no-break space before AM and PM, and spreadsheets write other ones.
                _ if item.is_space() => {
                    self.rest = self.rest.strip_prefix(is_blank).or(self.rest.is_empty().then_some(""))?
                }
                Item::Literal(char) => self.rest = strip_prefix(self.rest, char.encode_utf8(&mut [0; 4]))?,
                Item::Field('M' | 'L', count @ 3..) => self.month = Some(self.name(&MONTHS, count)? as i8 + 1),
                Item::Field('E', count) => self.weekday = Some(self.name(&WEEKDAYS, count)?),
                Item::Field('a', _) => self.is_afternoon = self.name(&HALVES_OF_DAY, 4)? == 1,
                Item::Field('X' | 'x' | 'Z', _) => self.fixed_zone = Some(self.offset()?),
                Item::Field('V' | 'z', _) => self.zone_name = Some(self.zone_name()?),
                Item::Field(letter, count) => {
                    let reserved = following.iter().map_while(|item| item.digits()).map(|digits| *digits.start()).sum();
                    let mut digits = item.digits()?;
                    // Without a separator, only the number of its digits ends a field.
                    if self.is_day && reserved == 0 && !follows_number && !matches!(letter, 'y' | 'u') {
                        digits = 1..=*digits.end();
                    }
                    let number = self.number(digits, reserved)?;
                    self.set(letter, count, number)?;
                }
                Item::Open => {
                    let mut attempt = self.clone();
                    if attempt.read_items(following).is_some() {
                        *self = attempt;
                    }
                    items = after_section(following);
                }
                Item::Close => break,
            }
            follows_number = item.digits().is_some();
        }
        Some(())
    }

    /// Reads a number, leaving `reserved` digits for the numbers that follow without a separator, as in `Hmm`.
    fn number(&mut self, digits: RangeInclusive<usize>, reserved: usize) -> Option<i32> {
        let available = self.rest.bytes().take(digits.end() + reserved).take_while(u8::is_ascii_digit).count();
        let length = available.checked_sub(reserved).filter(|length| digits.contains(length))?;
        let (number, rest) = self.rest.split_at(length);
        self.rest = rest;
        number.parse().ok()
    }

    fn set(&mut self, letter: char, count: usize, number: i32) -> Option<()> {
        match (letter, number) {
            ('y' | 'u', _) if count == 2 => self.year = Some(2000 + number as i16),
            ('y' | 'u', 1..) => self.year = Some(number as i16),
            ('M' | 'L', _) => self.month = Some(number as i8),
            ('d', _) => self.day = Some(number as i8),
            ('D', _) => self.day_of_year = Some(number as i16),
            ('H', _) | ('K', ..12) => self.hour = number as i8,
            ('k', 1..=24) => self.hour = number as i8 % 24,
            ('h', 1..=12) => self.hour = number as i8 % 12,
            ('m', _) => self.minute = number as i8,
            ('s', _) => self.second = number as i8,
            ('S', _) => self.nanosecond = number * 10_i32.pow(9 - count as u32),
            _ => return None,
        }
        Some(())
    }

    fn name(&mut self, names: &[&str], count: usize) -> Option<usize> {
        let (index, rest) =
            names.iter().enumerate().find_map(|(i, full)| Some((i, strip_prefix(self.rest, name(full, count))?)))?;
        self.rest = rest;
        Some(index)
    }

    /// `Z`, or a sign with hours, minutes and seconds, of which the later ones and the colons are optional.
    fn offset(&mut self) -> Option<TimeZone> {
        if let Some(rest) = strip_prefix(self.rest, "Z") {
            self.rest = rest;
            return Some(TimeZone::UTC);
        }
        let sign = if self.rest.starts_with('-') { -1 } else { 1 };
        self.rest = self.rest.strip_prefix(['+', '-'])?;
        let mut seconds = self.number(1..=2, 0).filter(|hours| *hours <= 18)? * 3_600;
        for unit in [60, 1] {
            let mut part = Reader { rest: self.rest.trim_prefix(':'), ..Reader::default() };
            let Some(number @ ..60) = part.number(2..=2, 0) else { break };
            seconds += number * unit;
            self.rest = part.rest;
        }
        Offset::from_seconds(sign * seconds).ok().map(TimeZone::fixed)
    }

    fn zone_name(&mut self) -> Option<&'a str> {
        let length = self.rest.bytes().take_while(|byte| byte.is_ascii_alphanumeric() || b"/_+-:".contains(byte));
        let (name, rest) = self.rest.split_at(length.count());
        self.rest = rest;
        Some(name).filter(|name| !name.is_empty())
    }

    fn local(&self) -> Option<DateTime> {
        let mut date = Date::new(self.year.unwrap_or(1970), self.month.unwrap_or(1), self.day.unwrap_or(1)).ok()?;
        if let Some(day) = self.day_of_year {
            date = date.with().day_of_year(day).build().ok()?;
        }
        let is_consistent = self.month.is_none_or(|month| month == date.month())
            && self.day.is_none_or(|day| day == date.day())
            && (self.year.is_none() || self.day.is_none() || self.weekday.is_none_or(|day| day == weekday(date)));
        let hour = if self.is_afternoon && self.hour < 12 { self.hour + 12 } else { self.hour };
        let time = Time::new(hour, self.minute, self.second, self.nanosecond).ok()?;
        is_consistent.then(|| date.to_datetime(time))
    }
}

fn field(letter: char, count: usize) -> Result<Item, String> {
    let is_known = match letter {
        'a' => count == 1,
        'V' => count == 2,
        'd' | 'H' | 'k' | 'K' | 'h' | 'm' | 's' => count <= 2,
        'D' | 'z' => count <= 3,
        'y' | 'u' | 'M' | 'L' | 'E' => count <= 4,
        'X' | 'x' => count <= 5,
        'Z' => count <= 3 || count == 5,
        'S' => count <= 9,
        _ => false,
    };
    let remedy = match letter {
        _ if is_known => return Ok(Item::Field(letter, count)),
        'Y' => "write yyyy for the year",
        _ => {
            "expected fields such as yyyy MM MMM dd DDD EEE HH hh a mm ss SSS XXX VV z, and text in quotes as in ''T''"
        }
    };
    Err(format!("the time pattern has the unknown field {}: {remedy}", letter.to_string().repeat(count)))
}

/// The items after the end of the optional section in which `items` begin.
fn after_section(items: &[Item]) -> &[Item] {
    let mut depth = 1;
    let close = items.iter().position(|item| {
        depth += i32::from(matches!(item, Item::Open)) - i32::from(matches!(item, Item::Close));
        depth == 0
    });
    close.map_or(&[], |close| &items[close + 1..])
}

fn number_of(local: DateTime, letter: char, count: usize) -> i32 {
    let hour = i32::from(local.hour());
    match letter {
        'y' | 'u' if count == 2 => i32::from(local.year() % 100),
        'y' | 'u' => local.year().into(),
        'M' | 'L' => local.month().into(),
        'd' => local.day().into(),
        'D' => local.day_of_year().into(),
        'H' => hour,
        'k' => (hour + 23) % 24 + 1,
        'K' => hour % 12,
        'h' => (hour + 11) % 12 + 1,
        'm' => local.minute().into(),
        's' => local.second().into(),
        _ => local.subsec_nanosecond() / 10_i32.pow(9 - count as u32),
    }
}

fn write_number(out: &mut String, number: i32, width: usize) {
    write!(out, "{number:0width$}").expect("a string accepts all text");
}

fn write_offset(out: &mut String, offset: i32, letter: char, count: usize) {
    let (letter, count) = match (letter, count) {
        ('Z', 5) => ('X', 5),
        ('Z', _) => ('x', 2),
        other => other,
    };
    if letter == 'X' && offset == 0 {
        return out.push('Z');
    }
    out.push(if offset < 0 { '-' } else { '+' });
    let minutes = offset.abs() / 60 % 60;
    let seconds = offset.abs() % 60;
    write_number(out, offset.abs() / 3_600, 2);
    for (part, is_written) in [(minutes, count > 1 || minutes > 0), (seconds, count > 3 && seconds > 0)] {
        if is_written {
            if matches!(count, 3 | 5) {
                out.push(':');
            }
            write_number(out, part, 2);
        }
    }
}

/// Four letters stand for the full name, fewer for its first three characters.
fn name(full: &str, count: usize) -> &str {
    if count == 4 { full } else { &full[..3] }
}

/// Returns the index of the date's weekday in [`WEEKDAYS`].
fn weekday(date: Date) -> usize {
    date.weekday().to_monday_zero_offset() as usize
}

/// Ignores the case of ASCII letters.
fn strip_prefix<'a>(text: &'a str, prefix: &str) -> Option<&'a str> {
    text.split_at_checked(prefix.len()).filter(|(start, _)| start.eq_ignore_ascii_case(prefix)).map(|(_, rest)| rest)
}
