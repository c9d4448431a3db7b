//! Error bodies (problem details, RFC 9457), and how their messages quote a request: shortened, and without tokens.
//!
//! Not here: the codes (`error`).

use std::borrow::Cow;

use levada_model::CredentialId;
use levada_model::limits::{DETAIL_CHARS_MAX, ECHO_CHARS_MAX, PROBLEM_ERRORS_MAX};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{Effect, ErrorCode, MirrorFinding, ModuleUse, Placement, RefusedCommit, WarningDetail};

/// An error in the request's body.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FieldError {
    /// JSON pointer (RFC 6901) to the invalid part of the body; empty for the whole body.
    pub pointer: String,
    /// What is wrong with this part of the body.
    pub detail: String,
}

/// An error (RFC 9457): the body of every response with status 400 or above.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Problem {
    /// A URN that ends with the error code.
    #[serde(rename = "type")]
    #[schema(value_type = String)]
    pub kind: Box<str>,
    /// A short description of the error code.
    #[schema(value_type = String)]
    pub title: Box<str>,
    /// The HTTP status.
    pub status: u16,
    /// A human-readable explanation of this occurrence of the error.
    pub detail: String,
    /// The machine-readable error code.
    pub code: ErrorCode,
    /// Whether the same request may succeed later.
    pub retryable: bool,
    /// Whether the failed request changed anything.
    pub effect: Effect,
    /// Errors in the request's body.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub errors: Vec<FieldError>,
    /// Additional fields, which depend on the code.
    #[serde(flatten)]
    pub members: Box<Members>,
}

/// Additional fields of a [`Problem`]. Each field's description names the error codes that it applies to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Members {
    /// The topic of the record on which a filter failed (`module-failed`, `module-timeout`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
    /// The partition of the record on which a filter failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition: Option<u32>,
    /// The offset of the record on which a filter failed. All records before it were delivered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offset: Option<u64>,
    /// The `from` or `cursor` value that resumes all partitions after the record on which a filter failed. Absent if
    /// the request reads only one partition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
    /// The first offset of the partition (`offset-out-of-range`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log_start_offset: Option<u64>,
    /// The partition's high watermark (`offset-beyond-end`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub high_watermark: Option<u64>,
    /// The next offset of the partition (`offset-mismatch`), or the offset after the record on which a filter failed
    /// (`module-failed`, `module-timeout`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_offset: Option<u64>,
    /// The sequence number that the broker expected (`out-of-order-sequence`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expected_sequence: Option<i32>,
    /// The name of the setting whose limit was exceeded, or a description of the limit if it is not configurable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<String>,
    /// The value of the exceeded limit, in bytes unless the name in `limit` says otherwise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit_value: Option<u64>,
    /// How long to wait until the quota allows another request (`quota-exceeded`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_after_ms: Option<u64>,
    /// Partitions whose commit was rejected (`illegal-generation`).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub refused: Vec<RefusedCommit>,
    /// The topics and processors that use the module (`module-in-use`).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub used_by: Vec<ModuleUse>,
    /// The findings of the database check, with the SQL statements that fix them (`mirror-check-failed`).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub findings: Vec<MirrorFinding>,
    /// The number of rows that the statement would change (`suspicious-change`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rows: Option<u64>,
    /// The warnings that have stopped the statement (`suspicious-change`).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warning_details: Vec<WarningDetail>,
    /// The accepted values (status 406 and 415).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub accepted: Vec<String>,
    /// The 1-based line number of the first error: in the body when producing values or NDJSON, or in the SQL text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub line: Option<u64>,
    /// The 1-based column at which the SQL error starts, in characters (Unicode code points).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub column: Option<u64>,
    /// The length of the invalid SQL, in characters; 0 if something is missing at the end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub length: Option<u64>,
    /// The result for each record, if a produce request with an `Idempotency-Key` stored only some of its records.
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

    /// Reads the JSON of a problem. Its reader is large, so other crates share this copy.
    ///
    /// # Errors
    /// If the JSON is no problem.
    pub fn from_json(json: &[u8]) -> serde_json::Result<Self> {
        serde_json::from_slice(json)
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

    /// Adds these errors in the body (pointer and detail). If there are too many, adds only the first ones and the
    /// total count.
    #[must_use]
    pub fn at_each(mut self, errors: impl ExactSizeIterator<Item = (String, String)>) -> Self {
        let count = errors.len();
        if count > PROBLEM_ERRORS_MAX {
            self.detail.push_str(&format!(" ({count} errors; `errors` has the first {PROBLEM_ERRORS_MAX})"));
        }
        errors.take(PROBLEM_ERRORS_MAX).fold(self, |problem, (pointer, detail)| problem.at(pointer, detail))
    }

    /// Sets the number of the body's line that has the error, and prefixes the detail with it.
    #[must_use]
    pub fn in_line(mut self, line: u64) -> Self {
        self.detail = format!("line {line}: {}", self.detail);
        self.with(|m| m.line = Some(line))
    }

    /// Sets the position in the SQL text: the 1-based line and column, and the length. Column and length count
    /// characters.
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

    /// Sets the name and the value of the exceeded limit.
    #[must_use]
    pub fn limited(self, setting: &str, value: u64) -> Self {
        self.with(|m| (m.limit, m.limit_value) = (Some(setting.to_owned()), Some(value)))
    }

    /// Sets additional fields, for example `.with(|m| m.next_offset = Some(12))`.
    #[must_use]
    pub fn with(mut self, set: impl FnOnce(&mut Members)) -> Self {
        set(&mut self.members);
        self
    }
}

/// Prepares a name or value from a request for an error message, truncating it if it is long.
pub fn echo(text: &str) -> Cow<'_, str> {
    match text.char_indices().nth(ECHO_CHARS_MAX) {
        Some((end, _)) => Cow::Owned(format!("{}…", &text[..end])),
        None => Cow::Borrowed(text),
    }
}

/// Removes the middle of a string that is too long, because the beginning and the end are both useful.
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

/// Hides the secret part of each token, and keeps its id. Errors quote the request, where a user may have pasted a
/// token into the wrong field.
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
