//! The counts of failed expressions and skipped records in a batch, each with its cause and one example.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt::{self, Write};

use levada_model::{Offset, Timestamp, WarningCode, cancellation_point_now};

use crate::limits::{SQL_LIST_BYTES_MAX, SQL_RECORD_WORK_BYTES_MAX, SQL_VALUE_BYTES_MAX};
use crate::mixed_kinds::{SeenKinds, ValueUse};
use crate::types::Type;
use crate::value::{Failure, Value};

/// The maximum number of characters that a message quotes of a value or an expression.
const QUOTED_CHARS_MAX: usize = 80;
/// The maximum number of causes with a count of their own. Further ones share a count.
const CAUSES_MAX: usize = 64;
/// The amount of work for one record after which other queries may run, and this one may be interrupted.
const WORK_STEP_BYTES: usize = 64 << 10;
/// The number of bytes that count as one byte of work if they are only read.
pub(crate) const READ_BYTES_PER_BYTE: usize = 8;

/// What goes wrong in one batch. It also has the time of the batch, and limits the work for each record.
#[derive(Debug, Default)]
pub struct Faults {
    now: Timestamp,
    offset: Offset,
    work_bytes: usize,
    too_large: Option<String>,
    entries: Vec<Entry>,
    pub(crate) stated_times: StatedTimes,
    pub(crate) watched_digits: WatchedDigits,
    /// The kinds seen so far, keyed by the numbers that [`note_kind`](Self::note_kind) gets.
    kinds: Vec<(usize, SeenKinds)>,
}

/// The records with one cause.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// What happened to them.
    pub code: WarningCode,
    /// The expression or the column that the cause names.
    pub subject: String,
    /// The words that follow "3 records".
    pub cause: String,
    /// What is wrong with the first one.
    pub detail: String,
    /// Each record once.
    pub offsets: Vec<Offset>,
}

/// The numbers of the current record whose unit its schema states, and whether each is a time of day.
#[derive(Debug, Default)]
pub(crate) struct StatedTimes(BTreeMap<(i64, bool), Value<'static>>);

/// The columns that cause advice if their values have more digits than their types.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct WatchedDigits {
    /// The columns of [`Type::ANY_DIGITS`].
    pub(crate) of_numbers: bool,
    pub(crate) of_times: bool,
}

#[derive(Debug)]
struct Entry {
    reason: String,
    fault: Fault,
}

/// Takes the first characters of a text, and then stops the writer.
struct Excerpt {
    text: String,
    chars: usize,
}

impl Faults {
    /// Creates the counts for a batch. `NOW()` returns `now` in that batch.
    pub fn new(now: Timestamp) -> Self {
        Self { now, ..Self::default() }
    }

    pub(crate) fn watching(self, watched_digits: WatchedDigits) -> Self {
        Self { watched_digits, ..self }
    }

    /// Begins the next record.
    pub fn begin(&mut self, offset: Offset) {
        (self.offset, self.work_bytes, self.too_large) = (offset, 0, None);
        self.stated_times.clear();
    }

    /// Counts a failure of the expression or column `subject`. The first `value` that is the cause is quoted.
    pub fn fail(&mut self, subject: &str, failure: Failure, value: &Value<'_>) {
        match failure {
            Failure::Null => (),
            Failure::Invalid(reason) => {
                self.count(WarningCode::NullValue, subject, reason, value, &|| {
                    format!("gave NULL for {subject}: {reason}")
                });
            }
            Failure::TooLarge if self.too_large.is_some() => (),
            Failure::TooLarge if self.work_bytes > SQL_RECORD_WORK_BYTES_MAX => {
                self.too_large = Some(format!(
                    "{subject} is too large: it needs too much work for one record; use shorter values, simpler \
                     patterns or fewer lambdas"
                ));
            }
            Failure::TooLarge => {
                let value_mib = SQL_VALUE_BYTES_MAX >> 20;
                let work_mib = SQL_RECORD_WORK_BYTES_MAX >> 20;
                self.too_large = Some(format!(
                    "{subject} is too large: a computed value may have {value_mib} MiB, and all values for one record \
                     {work_mib} MiB"
                ));
            }
        }
    }

    /// Counts a row in which the aggregate `subject` is NULL, because its list is too long.
    pub(crate) fn warn_of_long_list(&mut self, subject: &str) {
        self.count(WarningCode::ListTooLong, subject, "too long", &Value::Null, &|| {
            format!(
                "gave NULL for {subject}, which would keep more than {SQL_LIST_BYTES_MAX} bytes: use smaller groups, \
                 windows or values"
            )
        });
    }

    /// Lets the record fail at a limit that has its own words.
    pub(crate) fn exceed(&mut self, detail: String) -> Failure {
        self.too_large.get_or_insert(detail);
        Failure::TooLarge
    }

    /// Why the record must fail, if it has exceeded a limit.
    pub fn too_large(&self) -> Option<&str> {
        self.too_large.as_deref()
    }

    /// The counts since the last call.
    pub fn take(&mut self) -> Vec<Fault> {
        self.entries.drain(..).map(|entry| entry.fault).collect()
    }

    pub(crate) fn now(&self) -> Timestamp {
        self.now
    }

    /// Counts a record that gives no row. The cause is "skipped, because `subject` `reason`".
    pub(crate) fn skip(&mut self, subject: &str, reason: &'static str, value: &Value<'_>) {
        self.count(WarningCode::Skipped, subject, reason, value, &|| format!("skipped, because {subject} {reason}"));
    }

    /// Counts a tombstone in a stream. It has no row that a result could lack, and Debezium writes one after each
    /// delete.
    pub(crate) fn skip_tombstone(&mut self) {
        let cause = &|| "skipped, because a stream ignores tombstones".to_owned();
        self.count(WarningCode::TombstonesSkipped, "", "", &Value::Null, cause);
    }

    /// Counts a record whose value is used, but is probably not what was meant. The cause is "with `subject` `reason`".
    pub(crate) fn doubt(&mut self, subject: &str, reason: &str, value: &Value<'_>) {
        self.doubt_part("", subject, reason, value);
    }

    /// Counts a record like [`doubt`](Self::doubt), for a value that is what the query asks for.
    pub(crate) fn advise(&mut self, subject: &str, reason: &str, value: &Value<'_>) {
        self.count(WarningCode::Advice, subject, reason, value, &|| format!("with {subject} {reason}"));
    }

    /// A [doubt](Self::doubt) about a part of `subject`, such as "a time in ".
    pub(crate) fn doubt_part(&mut self, part: &str, subject: &str, reason: &str, value: &Value<'_>) {
        self.count(WarningCode::Misread, subject, reason, value, &|| format!("with {part}{subject} {reason}"));
    }

    /// Warns once if the values with one `id` are of [mixed kinds](crate::mixed_kinds).
    pub(crate) fn note_kind(&mut self, id: usize, subject: &str, value: &Value<'_>, value_use: ValueUse) {
        let index = self.kinds.iter().position(|(known, _)| *known == id).unwrap_or_else(|| {
            self.kinds.push((id, SeenKinds::default()));
            self.kinds.len() - 1
        });
        if let Some(misplaced) = self.kinds[index].1.add(value, value_use) {
            self.warn_of_misplaced(subject, &misplaced, value_use);
        }
    }

    /// Counts a record in which `subject` has met this text and a number, or this interval and one with months.
    #[cold]
    pub(crate) fn warn_of_misplaced(&mut self, subject: &str, value: &Value<'_>, value_use: ValueUse) {
        if let Value::Struct(_) = value {
            let reason = "that is not compared by its length, because months are compared first: write \
                          EXTRACT(EPOCH FROM …) around each interval";
            self.doubt_part("an interval in ", subject, reason, value);
        } else {
            self.doubt_part("a text among the numbers of ", subject, value_use.consequence(), value);
        }
    }

    /// Notes that the number of this record has met the text of an earlier one. A batch that has already warned of such
    /// a text does not count each later number as well.
    #[cold]
    pub(crate) fn warn_of_earlier_text(&mut self, subject: &str, text: &Value<'_>) {
        let reason = ValueUse::Order.consequence();
        if !self.entries.iter().any(|entry| entry.fault.subject == subject && entry.reason == reason) {
            let cause = &|| format!("compared with a text among the numbers of {subject} {reason}");
            self.count(WarningCode::Misread, subject, reason, text, cause);
        }
    }

    /// Adds to the work for the record. All work that the size of the record does not bound must pass here.
    #[inline]
    pub(crate) fn spend(&mut self, bytes: usize) -> Result<(), Failure> {
        let before = self.work_bytes;
        self.work_bytes = before.saturating_add(bytes);
        if self.work_bytes > SQL_RECORD_WORK_BYTES_MAX || self.too_large.is_some() {
            return Err(Failure::TooLarge);
        }
        if before / WORK_STEP_BYTES != self.work_bytes / WORK_STEP_BYTES {
            cancellation_point_now();
        }
        Ok(())
    }

    /// Adds an operation that may read all of a text, or visit each part of a nested value.
    #[inline]
    pub(crate) fn spend_reading(&mut self, value: &Value<'_>) -> Result<(), Failure> {
        let bytes = match value {
            Value::Array(values) => values.len(),
            Value::Map(members) | Value::Struct(members) => members.len(),
            _ => value.size_bytes() / READ_BYTES_PER_BYTE,
        };
        self.spend(1 + bytes)
    }

    /// Adds a use of a column. Each use copies a text that the column owns.
    #[inline]
    pub(crate) fn spend_using(&mut self, value: &Value<'_>) -> Result<(), Failure> {
        match value {
            Value::String(Cow::Owned(_)) | Value::Json(Cow::Owned(_)) | Value::Bytes(Cow::Owned(_)) => {
                self.spend(value.size_bytes())
            }
            _ => self.spend_reading(value),
        }
    }

    #[cold]
    fn count(&mut self, code: WarningCode, subject: &str, reason: &str, value: &Value<'_>, cause: &dyn Fn() -> String) {
        let known = self
            .entries
            .iter()
            .position(|entry| entry.fault.code == code && entry.fault.subject == subject && entry.reason == reason);
        let index = match known {
            Some(index) => index,
            None if self.entries.len() >= CAUSES_MAX && code == WarningCode::NullValue && !subject.is_empty() => {
                return self.count(code, "", "", value, &|| "gave NULL for further expressions".to_owned());
            }
            None if self.entries.len() >= CAUSES_MAX && code == WarningCode::Misread => return,
            None => {
                let detail = match value {
                    Value::Null => "the first one".to_owned(),
                    value => format!("the value is {}", excerpt(&value.to_json())),
                };
                let fault = Fault { code, subject: subject.to_owned(), cause: cause(), detail, offsets: Vec::new() };
                self.entries.push(Entry { reason: reason.to_owned(), fault });
                self.entries.len() - 1
            }
        };
        let offsets = &mut self.entries[index].fault.offsets;
        if offsets.last() != Some(&self.offset) {
            offsets.push(self.offset);
        }
    }
}

impl StatedTimes {
    pub(crate) fn add(&mut self, number: i64, time: Value<'static>) {
        self.0.insert((number, matches!(time, Value::Time(_))), time);
    }

    fn clear(&mut self) {
        // It runs for each record, and clearing an empty tree is not free.
        if !self.0.is_empty() {
            self.0.clear();
        }
    }

    /// The time for a value that is converted to `to`, if the schema has that number as such a time.
    pub(crate) fn get(&self, value: &Value<'_>, to: &Type) -> Option<Value<'static>> {
        let number = match value {
            _ if self.0.is_empty() || !to.is_time() => return None,
            Value::Int(number) => *number,
            Value::Json(text) => text.parse().ok()?,
            _ => return None,
        };
        self.0.get(&(number, *to == Type::Time)).cloned()
    }
}

impl Write for Excerpt {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for char in text.chars() {
            self.chars += 1;
            if self.chars > QUOTED_CHARS_MAX {
                return Err(fmt::Error);
            }
            self.text.push(if char.is_control() { ' ' } else { char });
        }
        Ok(())
    }
}

/// The start of a text, on one line.
pub(crate) fn excerpt(text: &dyn fmt::Display) -> String {
    let mut excerpt = Excerpt { text: String::new(), chars: 0 };
    if write!(excerpt, "{text}").is_ok() { excerpt.text } else { excerpt.text + "…" }
}
