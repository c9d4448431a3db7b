//! The errors of the store's options and calls.

use thiserror::Error;

/// A failed call to the store.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum StoreError {
    /// The store is down, slow or full, rejects the call, or is not this cluster's. A failed write may have had its
    /// effect.
    #[error("the object store is unavailable at {url}: {cause}")]
    Unavailable {
        /// The URL that was called.
        url: String,
        cause: String,
    },
    /// The store answers, and does not have the object.
    #[error(
        "the object {url} is missing: run `levada store verify --repair`, or restore it from a copy, and check that no rule of \
         the bucket expires objects"
    )]
    Missing { url: String },
    /// The object is not what was written.
    #[error("the object {url} is damaged: {cause}; run `levada store verify --repair`, or restore it from a copy")]
    Damaged {
        url: String,
        /// What is wrong with the object.
        cause: String,
    },
}

/// An option with which no store can be opened. The message has no secret.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct OptionsError(pub(crate) String);

impl StoreError {
    /// Whether an object is missing or damaged, so that a retry does not help.
    pub fn is_damage(&self) -> bool {
        !matches!(self, Self::Unavailable { .. })
    }
}

impl OptionsError {
    pub(crate) fn invalid(flag: &str, value: &str, rule: &str) -> Self {
        // A password is before `@`, and a signature after `?`.
        if value.contains(['@', '?']) {
            return Self(format!("invalid value for {flag}: {rule}"));
        }
        Self(format!("invalid value {value:?} for {flag}: {rule}"))
    }
}
