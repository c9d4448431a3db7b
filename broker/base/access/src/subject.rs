//! The names to which grants and quotas are given.

use std::borrow::Borrow;
use std::fmt;
use std::sync::Arc;

use levada_model::Principal;
use levada_model::limits::{ECHO_CHARS_MAX, PRINCIPAL_NAME_CHARS_MAX};
use serde::{Deserialize, Serialize};
use thiserror::Error;

pub(crate) const EVERYONE: &str = "everyone";
const GROUP: &str = "group:";
const JWT: &str = "jwt:";
const CERTIFICATE: &str = "cert:";

/// A principal, a group of principals, or everyone: `sensor`, `jwt:SUB`, `cert:NAME`, `group:NAME` or `everyone`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Subject(Arc<str>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SubjectKind {
    /// A principal that logs in with the broker's own credentials.
    Local,
    /// A principal that logs in with a JWT or a certificate.
    External,
    Group,
    /// Every principal that has logged in.
    Everyone,
}

/// A text that is no [`Subject`].
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("invalid name {name:?}: {rule}")]
pub struct SubjectError {
    name: String,
    rule: String,
}

impl Subject {
    /// Checks a name.
    ///
    /// # Errors
    /// When it is invalid or reserved.
    pub fn new(text: &str) -> Result<Self, SubjectError> {
        let external = [GROUP, JWT, CERTIFICATE].into_iter().find_map(|prefix| text.strip_prefix(prefix));
        let name = external.unwrap_or(text);
        let rule = if text.starts_with("lvd_") {
            // The error must not repeat a token that was pasted into the wrong place.
            return Err(SubjectError { name: "lvd_…".to_owned(), rule: "expected a name, not a token".to_owned() });
        } else if !(1..=PRINCIPAL_NAME_CHARS_MAX).contains(&name.chars().count()) {
            format!("expected 1 to {PRINCIPAL_NAME_CHARS_MAX} characters")
        } else if name.chars().any(char::is_control) {
            "expected no control characters".to_owned()
        } else if external.is_none()
            && !name.bytes().all(|c| matches!(c, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'_' | b'-'))
        {
            "expected characters of a-z 0-9 . _ -, or group:NAME, jwt:SUB, cert:NAME or everyone".to_owned()
        } else if Principal::RESERVED_NAMES.contains(&text) || matches!(text, "." | "..") {
            "it is reserved; choose another".to_owned()
        } else {
            return Ok(Self(text.into()));
        };
        Err(SubjectError { name: text.chars().take(ECHO_CHARS_MAX).collect(), rule })
    }

    /// Every principal that has logged in.
    pub fn everyone() -> Self {
        Self(EVERYONE.into())
    }

    /// The group with this name.
    ///
    /// # Errors
    /// When the name is invalid.
    pub fn group(name: &str) -> Result<Self, SubjectError> {
        Self::new(&format!("{GROUP}{name}"))
    }

    /// The principal of a JWT with this `sub`.
    ///
    /// # Errors
    /// When the name is invalid.
    pub fn of_jwt(sub: &str) -> Result<Self, SubjectError> {
        Self::new(&format!("{JWT}{sub}"))
    }

    /// The principal of a certificate with this DNS name or URI.
    ///
    /// # Errors
    /// When the name is invalid.
    pub fn of_certificate(name: &str) -> Result<Self, SubjectError> {
        Self::new(&format!("{CERTIFICATE}{name}"))
    }

    /// Whether this is the name of a principal that uses single sign-on.
    pub fn is_of_jwt(name: &str) -> bool {
        name.starts_with(JWT)
    }

    /// The name with its prefix.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The name without `group:`, if it is a group.
    pub fn group_name(&self) -> Option<&str> {
        self.0.strip_prefix(GROUP)
    }

    pub fn kind(&self) -> SubjectKind {
        match self.as_str() {
            EVERYONE => SubjectKind::Everyone,
            name if name.starts_with(GROUP) => SubjectKind::Group,
            name if name.contains(':') => SubjectKind::External,
            _ => SubjectKind::Local,
        }
    }

    /// Whether it names one principal.
    pub fn is_principal(&self) -> bool {
        matches!(self.kind(), SubjectKind::Local | SubjectKind::External)
    }
}

impl Borrow<str> for Subject {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl TryFrom<String> for Subject {
    type Error = SubjectError;

    fn try_from(text: String) -> Result<Self, SubjectError> {
        Self::new(&text)
    }
}

impl From<Subject> for String {
    fn from(subject: Subject) -> Self {
        subject.as_str().to_owned()
    }
}
