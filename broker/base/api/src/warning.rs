//! A warning as a client receives it. Not here: the codes and what they mean (`levada_model`).

use levada_model::{Warning, WarningCode};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A warning with its code.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WarningDetail {
    /// What needs attention, and why. The wording can change, so programs should check `code` instead.
    pub detail: String,
    /// A stable code, such as `late` or `null-value`. The manual lists all codes. Later releases can add more.
    #[schema(value_type = String)]
    pub code: WarningCode,
    /// The stream or table that the warning is about; absent if it is about the query or the processor itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub result: Option<String>,
    /// The time of the last occurrence, in milliseconds since 1970; absent if it is not known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_at: Option<i64>,
    /// True if `ACCEPT WARNINGS` can clear this warning from a stored result; absent otherwise.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub acceptable: bool,
}

impl From<&Warning> for WarningDetail {
    fn from(warning: &Warning) -> Self {
        Self {
            detail: warning.to_string(),
            code: warning.code,
            result: warning.subject.as_ref().map(|subject| subject.result.to_string()),
            last_at: warning.last_at.map(|time| time.0),
            acceptable: warning.subject.is_some() && warning.code.can_be_accepted(),
        }
    }
}
