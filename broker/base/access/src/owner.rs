//! The user for whom the broker works later. Not here: which permissions that work needs.

use levada_model::Principal;
use thiserror::Error;

use crate::{AccessImage, Subject, SubjectKind};

/// A user for whom the broker writes to a topic, with that user's present permissions, quotas and schema rules.
///
/// Only [`AccessImage::owner`] makes one, so it is never the broker. Get a new one for each step of long-lived work.
#[derive(Clone, Debug)]
pub struct Owner(Principal);

/// Why stored work has no owner now. The grants of `everyone` must not keep that work running.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("{}", self.as_str())]
pub enum OwnerAbsence {
    /// An operator has disabled the principal.
    Disabled,
    /// An operator has deleted the principal.
    Deleted,
    /// The broker owns nothing.
    Broker,
}

impl Owner {
    /// The principal whose permissions and quotas count.
    #[must_use]
    pub fn principal(&self) -> &Principal {
        &self.0
    }
}

impl OwnerAbsence {
    /// The words that follow the name of the principal in a message.
    #[must_use]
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
            None if is_local && self.has_principals() => Err(OwnerAbsence::Deleted),
            None if *who == Principal::broker() => Err(OwnerAbsence::Broker),
            _ => Ok(Owner(who.clone())),
        }
    }
}
