//! The user for whom the broker works later. Not here: which permissions that work needs.

use std::collections::BTreeSet;

use levada_model::{Principal, Timestamp};
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::{AccessImage, Subject, SubjectKind};

/// A user for whom the broker writes to a topic, with that user's present permissions, quotas and schema rules.
///
/// Only [`AccessImage::owner`] makes one, so it is never the broker. Get a new one for each step of long-lived work.
#[derive(Clone, Debug)]
pub struct Owner(Principal);

/// The last single sign-on of a principal. Its groups count for the work that the principal owns, and never for a
/// client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LastLogin {
    /// The groups that the provider has named.
    pub groups: BTreeSet<Subject>,
    /// When the provider has named them. An older JWT that is still valid must not bring a group back.
    pub issued_at: Timestamp,
    /// When the principal has logged in.
    pub seen_at: Timestamp,
}

/// Why stored work has no owner now. The grants of `everyone` must not keep that work running.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("{}", self.as_str())]
pub enum OwnerAbsence {
    /// An operator has disabled the principal.
    Disabled,
    /// An operator has deleted the principal.
    Deleted,
    Broker,
}

impl Owner {
    /// The principal whose permissions and quotas count.
    pub fn principal(&self) -> &Principal {
        &self.0
    }
}

impl LastLogin {
    /// What to store in place of `old`, if anything. Unchanged groups are stored again only after `renewal_ms`.
    pub fn replacing(self, old: Option<&Self>, renewal_ms: u64) -> Option<Self> {
        match old {
            None => (!self.groups.is_empty()).then_some(self),
            Some(old) if old.groups != self.groups => (self.issued_at >= old.issued_at).then_some(self),
            Some(old) if self.seen_at.0 < old.seen_at.0.saturating_add_unsigned(renewal_ms) => None,
            Some(old) => Some(Self { issued_at: self.issued_at.max(old.issued_at), ..self }),
        }
    }
}

impl OwnerAbsence {
    /// The words that follow the name of the principal in a message.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Disabled => "is disabled",
            Self::Deleted => "was deleted",
            Self::Broker => "is no user",
        }
    }
}

impl AccessImage {
    /// The principal as an owner.
    ///
    /// # Errors
    /// If the broker may do no work for this principal.
    pub fn owner(&self, who: &Principal) -> Result<Owner, OwnerAbsence> {
        let is_local = Subject::new(who.as_str()).is_ok_and(|name| name.kind() == SubjectKind::Local);
        match self.subject(who.as_str()) {
            Some(row) if row.disabled => Err(OwnerAbsence::Disabled),
            None if is_local && self.requires_login() => Err(OwnerAbsence::Deleted),
            None if *who == Principal::broker() => Err(OwnerAbsence::Broker),
            _ => Ok(Owner(who.clone())),
        }
    }
}
