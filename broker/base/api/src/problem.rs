//! Problems (RFC 9457), the bodies of errors, and how their texts quote a request: shortened, and without tokens.
//!
//! Not here: the codes (`error`).

use std::borrow::Cow;

use levada_model::CredentialId;
use levada_model::limits::{DETAIL_CHARS_MAX, ECHO_CHARS_MAX, PROBLEM_ERRORS_MAX};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{Effect, ErrorCode, MirrorFinding, ModuleUse, Placement, RefusedCommit};

/// An error in the request's body.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FieldError {
    /// JSON pointer (RFC 6901) to the invalid part of the body; empty for the whole body.
    pub pointer: String,
    /// The error.
    pub detail: String,
}

/// An error (RFC 9457): the body of every response with status 400 or above.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Problem {
    /// A URN that ends in the code.
    #[serde(rename = "type")]
    #[schema(value_type = String)]
    pub kind: Box<str>,
    /// The meaning of the code.
    #[schema(value_type = String)]
    pub title: Box<str>,
    /// The HTTP status.
    pub status: u16,
    /// Details of this error.
    pub detail: String,
    /// The code of the error.
    pub code: ErrorCode,
    /// Whether the same request may succeed later.
    pub retryable: bool,
    /// Whether the failed request changed anything.
    pub effect: Effect,
    /// Errors in the request's body.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub errors: Vec<FieldError>,
    /// Further members, which depend on the code.
    #[serde(flatten)]
    pub members: Box<Members>,
}

/// Further members of a [`Problem`]. Each one names the codes that it belongs to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Members {
    /// The topic of the record on which a filter failed (`module-failed`, `module-timeout`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub topic: Option<String>,
    /// The partition of this record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub partition: Option<u32>,
    /// The offset of this record. All records before it were delivered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub offset: Option<u64>,
    /// The next `from` or `cursor`, to continue after this record in all partitions. Absent if only one partition is
    /// read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub cursor: Option<String>,
    /// The first offset of the partition (`offset-out-of-range`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub log_start_offset: Option<u64>,
    /// The end of the partition (`offset-beyond-end`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub high_watermark: Option<u64>,
    /// The next offset of the partition (`offset-mismatch`), or the offset after the record on which a filter failed
    /// (`module-failed`, `module-timeout`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub next_offset: Option<u64>,
    /// The expected sequence (`out-of-order-sequence`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub expected_sequence: Option<i32>,
    /// The setting with the exceeded limit, or a description of the limit if no setting changes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub limit: Option<String>,
    /// The value of this limit, in bytes unless its name says otherwise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub limit_value: Option<u64>,
    /// The time after which a request passes again (`quota-exceeded`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub retry_after_ms: Option<u64>,
    /// Partitions whose commit was rejected (`illegal-generation`).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub refused: Vec<RefusedCommit>,
    /// The topics and processors that use the module (`module-in-use`).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub used_by: Vec<ModuleUse>,
    /// What the check of the database has found, with the statements that mend it (`mirror-check-failed`).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub findings: Vec<MirrorFinding>,
    /// The accepted values (status 406 and 415).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub accepted: Vec<String>,
    /// The line of the body with the first error, from 1 (a produce of values or of NDJSON), or the line of the SQL
    /// text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub line: Option<u64>,
    /// Where the error begins in this line of SQL, from 1, in characters (Unicode code points).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub column: Option<u64>,
    /// The length of the wrong part, in characters; 0 if something is missing at the end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub length: Option<u64>,
    /// The result of each record, if a produce with an `Idempotency-Key` has stored only some of them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(schema_with = crate::openapi::records::results)]
    pub records: Vec<Placement>,
}

impl Problem {
    /// A problem with this code; `detail` describes this error in terms of the interface.
    pub fn new(code: ErrorCode, detail: impl Into<String>) -> Self {
        Self {
            kind: format!("urn:levada:problem:{code}").into(),
            title: code.title().into(),
            status: code.status(),
            detail: cut(detail.into(), DETAIL_CHARS_MAX),
            code,
            retryable: code.retryable(),
            effect: code.usual_effect(),
            errors: Vec::new(),
            members: Box::default(),
        }
    }

    /// Replaces the usual effect of the code.
    #[must_use]
    pub fn effect(mut self, effect: Effect) -> Self {
        self.effect = effect;
        self
    }

    /// Sets `retryable` to false, although the code is retryable.
    #[must_use]
    pub fn not_retryable(mut self) -> Self {
        self.retryable = false;
        self
    }

    /// Adds an error in the body.
    #[must_use]
    pub fn at(mut self, pointer: impl Into<String>, detail: impl Into<String>) -> Self {
        let pointer = cut(pointer.into(), DETAIL_CHARS_MAX);
        let detail = cut(detail.into(), DETAIL_CHARS_MAX);
        self.errors.push(FieldError { pointer, detail });
        self
    }

    /// Adds these errors in the body (pointer and detail); if there are too many, only the first of them, and their
    /// number.
    #[must_use]
    pub fn at_each(mut self, errors: impl ExactSizeIterator<Item = (String, String)>) -> Self {
        let count = errors.len();
        if count > PROBLEM_ERRORS_MAX {
            self.detail.push_str(&format!(" ({count} errors; `errors` has the first {PROBLEM_ERRORS_MAX})"));
        }
        errors.take(PROBLEM_ERRORS_MAX).fold(self, |problem, (pointer, detail)| problem.at(pointer, detail))
    }

    /// Adds the line of the body with the error, also to the start of the detail.
    #[must_use]
    pub fn in_line(mut self, line: u64) -> Self {
        self.detail = format!("line {line}: {}", self.detail);
        self.with(|m| m.line = Some(line))
    }

    /// Adds the place in a text of SQL: line and column from 1, and the length, both in characters.
    #[must_use]
    pub fn in_sql(self, line: u64, column: u64, length: u64) -> Self {
        self.with(|m| (m.line, m.column, m.length) = (Some(line), Some(column), Some(length)))
    }

    /// Adds a cause or a remedy to the end of the detail.
    #[must_use]
    pub fn hint(mut self, hint: &str) -> Self {
        self.detail = cut(format!("{}; {hint}", self.detail), DETAIL_CHARS_MAX);
        self
    }

    /// Adds the setting with the exceeded limit, and its value.
    #[must_use]
    pub fn limited(self, setting: &str, value: u64) -> Self {
        self.with(|m| (m.limit, m.limit_value) = (Some(setting.to_owned()), Some(value)))
    }

    /// Sets further members, for example `.with(|m| m.next_offset = Some(12))`.
    #[must_use]
    pub fn with(mut self, set: impl FnOnce(&mut Members)) -> Self {
        set(&mut self.members);
        self
    }
}

/// A name or value of a request, for the text of an error; a long one is cut.
pub fn echo(text: &str) -> Cow<'_, str> {
    match text.char_indices().nth(ECHO_CHARS_MAX) {
        Some((end, _)) => Cow::Owned(format!("{}…", &text[..end])),
        None => Cow::Borrowed(text),
    }
}

/// Removes the middle of a text that is too long, because the beginning and the end are both useful.
fn cut(text: String, chars_max: usize) -> String {
    let text = hide_tokens(text);
    // A character has at least one byte.
    if text.len() <= chars_max {
        return text;
    }
    let count = text.chars().count();
    if count <= chars_max {
        return text;
    }
    let half = chars_max / 2;
    text.chars().take(half).chain(['…']).chain(text.chars().skip(count - half)).collect()
}

/// Errors quote the request, where a user may have pasted a token into the wrong place. Its id stays.
fn hide_tokens(mut text: String) -> String {
    let starts: Vec<_> = text.rmatch_indices("lvd_").map(|(at, prefix)| at + prefix.len()).collect();
    for start in starts {
        if let Some((id, rest)) = text[start..].split_once('_').filter(|(id, _)| id.parse::<CredentialId>().is_ok()) {
            let secret = start + id.len() + 1;
            let length = rest.bytes().take_while(u8::is_ascii_hexdigit).count();
            text.replace_range(secret..secret + length, "…");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_repeats_no_token() {
        let problem = Problem::new(ErrorCode::InvalidField, "\"lvd_0123456789abcdef_5ec7e7\" is no lvd_ID_SECRET");
        assert_eq!(problem.detail, "\"lvd_0123456789abcdef_…\" is no lvd_ID_SECRET");
    }

    fn errors(count: usize) -> impl ExactSizeIterator<Item = (String, String)> {
        (0..count).map(|index| (format!("/{index}"), "wrong".to_owned()))
    }

    #[test]
    fn a_problem_cuts_long_texts_and_says_how_many_errors_there_are() {
        let long = "é".repeat(5_000);
        let problem = Problem::new(ErrorCode::InvalidField, format!("begin {long} end")).at(&long, &long);
        assert!(problem.detail.starts_with("begin é") && problem.detail.ends_with("é end"), "{}", problem.detail);
        for text in [&problem.detail, &problem.errors[0].pointer, &problem.errors[0].detail] {
            assert_eq!(text.chars().count(), DETAIL_CHARS_MAX + 1);
        }
        assert_eq!(echo(&long), format!("{}…", "é".repeat(ECHO_CHARS_MAX)));
        assert_eq!(echo(&long[..2 * ECHO_CHARS_MAX]), long[..2 * ECHO_CHARS_MAX]);

        let all = Problem::new(ErrorCode::InvalidField, "some").at_each(errors(PROBLEM_ERRORS_MAX));
        assert_eq!((all.errors.len(), all.detail.as_str()), (PROBLEM_ERRORS_MAX, "some"));
        let some = Problem::new(ErrorCode::InvalidField, "some").at_each(errors(PROBLEM_ERRORS_MAX + 1));
        assert_eq!(some.errors, all.errors);
        assert!(some.detail.contains("101 errors"), "{}", some.detail);
    }

    #[test]
    fn a_problem_has_the_members_of_rfc_9457_and_further_ones() {
        let problem = Problem::new(ErrorCode::OffsetMismatch, "the next offset is 7")
            .with(|m| m.next_offset = Some(7))
            .at("/offset", "is not 7");
        let json = serde_json::to_value(&problem).expect("serializes");
        let expected = serde_json::json!({
            "type": "urn:levada:problem:offset-mismatch", "title": "The next offset is not the expected one.",
            "status": 412, "detail": "the next offset is 7", "code": "offset-mismatch", "retryable": false,
            "effect": "none", "errors": [{"pointer": "/offset", "detail": "is not 7"}], "next_offset": 7
        });
        assert_eq!(json, expected);
        assert_eq!(serde_json::from_value::<Problem>(json).expect("reads back"), problem);
    }
}
