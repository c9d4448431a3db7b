//! The one type for everything that a user must know about a result, from the record that causes a warning to the
//! response that shows it. Code decides by the [`WarningCode`], never by the text. Not here: who finds each warning,
//! and who may read its details.

mod codes;

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};

pub use self::codes::{Consequence, WarningCode, WarningKind};
use crate::{Timestamp, TopicName};

/// Why rows may be missing, wrong or repeated, or advice about a statement.
///
/// It is printed as `total lacks records: 3 records late for a window (offset 7 of trips partition 0: …)`, which has
/// the subject, the count, the cause and the example. Materialized views store their warnings, so the field names are
/// part of a stored format.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Warning {
    pub code: WarningCode,
    /// The stream or table concerned; `None` if the warning is about the statement or processor that reports it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject: Option<WarningSubject>,
    /// What has happened, and the remedy. The text does not change while the count grows.
    pub cause: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub count: Option<(u64, CountUnit)>,
    /// The first record with this cause, and what is wrong with it. The text may quote that record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub example: Option<String>,
    /// The time of the last occurrence, if it is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_at: Option<Timestamp>,
}

/// The stream or table that a warning is about.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct WarningSubject {
    /// The name by which the user reads it.
    pub result: TopicName,
    /// The source from which the result inherits the warning. The user may lack the permission to see that name.
    pub origin: Option<TopicName>,
    /// What the warning means for the result, such as `total lacks records`. The text may have an age or a progress.
    pub effect: String,
}

/// What a warning counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CountUnit {
    Record,
    Row,
    Offset,
}

/// The identity of a warning, which stays the same while its count or its age grows.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WarningKey {
    code: WarningCode,
    subject: Option<(TopicName, Option<TopicName>)>,
    cause: String,
}

impl Warning {
    /// A warning that counts nothing.
    pub fn new(code: WarningCode, cause: impl Into<String>) -> Self {
        Self { code, subject: None, cause: cause.into(), count: None, example: None, last_at: None }
    }

    /// A hint about a valid statement, whose rows are what the statement asks for.
    pub fn advice(text: impl Into<String>) -> Self {
        Self::new(WarningCode::Advice, text)
    }

    /// Adds the number of records, rows or offsets with this cause.
    #[must_use]
    pub fn counting(self, count: u64, unit: CountUnit) -> Self {
        Self { count: Some((count, unit)), ..self }
    }

    /// Makes it a warning about `result`. The text then begins with `effect`.
    #[must_use]
    pub fn about(self, result: &TopicName, effect: impl Into<String>) -> Self {
        self.inherited_by(result, None, effect)
    }

    /// Makes it a warning about `result`, which is computed from `origin`. The text then begins with `effect`.
    #[must_use]
    pub fn inherited_by(self, result: &TopicName, origin: Option<&TopicName>, effect: impl Into<String>) -> Self {
        let mut subject = WarningSubject { result: result.clone(), origin: origin.cloned(), effect: effect.into() };
        if let Some(earlier) = self.subject {
            subject.effect = format!("{}: {}", subject.effect, earlier.effect);
            subject.origin = Some(earlier.origin.unwrap_or(earlier.result));
        }
        Self { subject: Some(subject), ..self }
    }

    /// Replaces all that may quote a record with `reason`, for a user who may not read that record.
    #[must_use]
    pub fn without_details(self, reason: &str) -> Self {
        Self { last_at: self.last_at, ..Self::new(self.code, reason) }
    }

    /// The counted records, rows or offsets; 0 if the warning counts nothing.
    pub fn number(&self) -> u64 {
        self.count.map_or(0, |(number, _)| number)
    }

    pub fn key(&self) -> WarningKey {
        let subject = self.subject.as_ref().map(|subject| (subject.result.clone(), subject.origin.clone()));
        WarningKey { code: self.code, subject, cause: self.cause.clone() }
    }

    /// Prints warnings as one text, without repetitions. Returns none if there is no warning.
    pub fn join<'a>(warnings: impl IntoIterator<Item = &'a Self>) -> Option<String> {
        let mut texts = Vec::new();
        for text in warnings.into_iter().map(Self::to_string) {
            if !texts.contains(&text) {
                texts.push(text);
            }
        }
        (!texts.is_empty()).then(|| texts.join("; "))
    }
}

impl Display for Warning {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        if let Some(subject) = &self.subject {
            out.write_str(&subject.effect)?;
            if !self.cause.is_empty() {
                out.write_str(": ")?;
            }
        }
        if let Some((number, unit)) = self.count {
            let unit = match unit {
                CountUnit::Record => "record",
                CountUnit::Row => "row",
                CountUnit::Offset => "offset",
            };
            write!(out, "{number} {unit}{} ", if number == 1 { "" } else { "s" })?;
        }
        out.write_str(&self.cause)?;
        match &self.example {
            Some(example) => write!(out, " ({example})"),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(text: &str) -> TopicName {
        TopicName::new(text).expect("a name")
    }

    fn late(count: u64, example: &str) -> Warning {
        let counted = Warning::new(WarningCode::Late, "late").counting(count, CountUnit::Record);
        Warning { example: Some(example.to_owned()), ..counted }
    }

    #[test]
    fn the_text_has_the_subject_the_count_the_cause_and_the_example() {
        assert_eq!(late(1, "offset 7").to_string(), "1 record late (offset 7)");
        let stored = late(3, "offset 7").about(&name("total"), "total lacks records");
        assert_eq!(stored.to_string(), "total lacks records: 3 records late (offset 7)");
        let inherited = stored.about(&name("view"), "view may be wrong");
        assert_eq!(inherited.to_string(), "view may be wrong: total lacks records: 3 records late (offset 7)");
        assert_eq!(inherited.without_details("not for you").to_string(), "not for you");
    }

    #[test]
    fn the_key_ignores_counts_and_ages_but_not_digits_in_the_cause() {
        let total = name("total");
        assert_eq!(late(1, "a").about(&total, "1 s old").key(), late(2, "b").about(&total, "9 s old").key());
        let [one, other] = ["temp1", "temp2"].map(|column| Warning::new(WarningCode::NullValue, column));
        assert_ne!(one.key(), other.key());
        let [one, other] = ["a", "b"].map(|origin| late(1, "").inherited_by(&total, Some(&name(origin)), ""));
        assert_ne!(one.key(), other.key());
    }

    #[test]
    fn a_code_is_stored_as_its_name_and_a_newer_one_is_not_taken_for_advice() {
        for code in WarningCode::ALL {
            let json = serde_json::to_string(code).expect("JSON");
            assert_eq!(json, format!("{:?}", code.as_str()));
            assert_eq!(serde_json::from_str::<WarningCode>(&json).expect("a code"), *code);
        }
        assert!(serde_json::from_str::<WarningCode>(r#""of-a-later-release""#).expect("a code").affects_rows());
    }
}
