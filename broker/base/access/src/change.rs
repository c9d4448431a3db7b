//! The changes of principals, credentials, grants and quotas, and what each does to the image.

use std::collections::BTreeSet;
use std::num::NonZeroU64;
use std::sync::Arc;

use levada_model::limits::{GRANTS_MAX, PRINCIPAL_GROUPS_MAX, PRINCIPALS_MAX, STORAGE_QUOTAS_MAX, TOKENS_MAX};
use levada_model::{CredentialId, Timestamp, TopicName};
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::{AccessImage, Credential, Grant, LastLogin, Quota, Subject, SubjectImage, SubjectKind, TicketKey};

/// One change. A change that names a new principal creates it. The names of variants and fields are part of the
/// serialized form.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum AccessChange {
    /// Sets those properties of a principal that are given.
    PutPrincipal { name: Subject, groups: Option<BTreeSet<Subject>>, disabled: Option<bool> },
    /// Deletes a subject with its credentials, grants and quotas.
    DeleteSubject(Subject),
    /// Adds the operations of a grant to a subject.
    Grant(Subject, Grant),
    /// Removes those operations that a grant about exactly the same resources has.
    Revoke(Subject, Grant),
    /// Sets or removes one limit.
    SetQuota(Subject, Quota, Option<NonZeroU64>),
    /// Sets or removes the storage quota, in bytes, of the topics with a prefix.
    SetStorageQuota(String, Option<u64>),
    /// Stores a credential. A new session also removes the sessions that have expired by its time.
    PutCredential(CredentialId, Arc<Credential>),
    /// Lets a credential and its sessions end at this time, unless they end earlier.
    ExpireCredential(CredentialId, Timestamp),
    /// Removes a credential and its sessions.
    RevokeCredential(CredentialId),
    /// Sets the key of tickets, unless there is one.
    InitTicketKey(TicketKey),
    /// Replaces the last login of a principal, unless the stored one was issued later. It creates no principal.
    RememberLogin(Subject, Arc<LastLogin>),
    /// Removes the last logins that were seen at this time or earlier.
    ForgetLogins(Timestamp),
    /// Records that authentication has been enabled, so that it stays enabled without any principal.
    RequireLogin,
}

/// Why a change is not possible.
#[derive(Clone, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum AccessRefusal {
    /// Nothing is stored under that name.
    #[error("there is no principal or group {0}")]
    NoSubject(Subject),
    /// No credential has that id.
    #[error("there is no token {0}")]
    NoCredential(CredentialId),
    /// The change is invalid, for this reason.
    #[error("{0}")]
    Invalid(String),
    #[error("at most {max} {what}; remove one first")]
    Limit {
        /// What is counted.
        what: String,
        max: usize,
    },
}

impl AccessChange {
    /// Whether the change stores a principal or a group, and so enables authentication.
    pub fn stores_subject(&self) -> bool {
        match self {
            Self::PutPrincipal { .. } | Self::Grant(..) | Self::SetQuota(_, _, Some(_)) => true,
            Self::PutCredential(_, credential) => !credential.is_session(),
            _ => false,
        }
    }
}

impl AccessImage {
    /// The image after all changes.
    ///
    /// # Errors
    /// When one of them is not possible.
    pub fn with_changes(&self, changes: &[AccessChange]) -> Result<Self, AccessRefusal> {
        let mut image = self.clone();
        changes.iter().try_for_each(|change| image.apply(change))?;
        Ok(image)
    }

    fn apply(&mut self, change: &AccessChange) -> Result<(), AccessRefusal> {
        match change {
            AccessChange::PutPrincipal { name, groups, disabled } => {
                self.put_principal(name, groups.as_ref(), *disabled)?
            }
            AccessChange::DeleteSubject(name) => {
                Arc::make_mut(&mut self.subjects).remove(name).ok_or_else(|| AccessRefusal::NoSubject(name.clone()))?;
                Arc::make_mut(&mut self.credentials).retain(|_, credential| credential.principal != name.as_str());
                Arc::make_mut(&mut self.last_logins).remove(name);
            }
            AccessChange::Grant(to, grant) => self.grant(to, grant)?,
            AccessChange::Revoke(from, grant) => {
                check_grant(grant)?;
                if self.subjects.contains_key(from) {
                    self.change_subject(from, &|row| revoke(row, grant))?;
                }
            }
            AccessChange::SetQuota(name, quota, limit) => {
                if limit.is_some() || self.subjects.contains_key(name) {
                    self.change_subject(name, &|row| row.quotas.set(*quota, *limit))?;
                }
            }
            AccessChange::SetStorageQuota(prefix, bytes) => self.set_storage_quota(prefix, *bytes)?,
            AccessChange::PutCredential(id, credential) => self.put_credential(*id, credential)?,
            AccessChange::ExpireCredential(id, at) => {
                self.credentials.get(id).ok_or(AccessRefusal::NoCredential(*id))?;
                for (own, credential) in Arc::make_mut(&mut self.credentials) {
                    if (own == id || credential.parent() == Some(*id)) && credential.expires.is_none_or(|end| end > *at)
                    {
                        Arc::make_mut(credential).shorten(*at);
                    }
                }
            }
            AccessChange::RevokeCredential(id) => {
                self.credentials.get(id).ok_or(AccessRefusal::NoCredential(*id))?;
                Arc::make_mut(&mut self.credentials).retain(|own, other| own != id && other.parent() != Some(*id));
            }
            AccessChange::RememberLogin(name, new) => {
                if self.last_logins.get(name).is_none_or(|old| old.issued_at <= new.issued_at) {
                    Arc::make_mut(&mut self.last_logins).insert(name.clone(), new.clone());
                }
            }
            AccessChange::ForgetLogins(until) => {
                Arc::make_mut(&mut self.last_logins).retain(|_, last| last.seen_at > *until);
            }
            AccessChange::RequireLogin => Arc::make_mut(&mut self.settings).requires_login = true,
            AccessChange::InitTicketKey(key) => {
                Arc::make_mut(&mut self.settings).ticket_key.get_or_insert_with(|| key.clone());
            }
        }
        Ok(())
    }

    fn put_principal(
        &mut self,
        name: &Subject,
        groups: Option<&BTreeSet<Subject>>,
        disabled: Option<bool>,
    ) -> Result<(), AccessRefusal> {
        if !name.is_principal() || groups.into_iter().flatten().any(|group| group.kind() != SubjectKind::Group) {
            return Err(AccessRefusal::Invalid(format!(
                "cannot change {name}: only principals are members, of groups"
            )));
        }
        check_limit(groups.map_or(0, BTreeSet::len), PRINCIPAL_GROUPS_MAX, "groups of a principal")?;
        self.change_subject(name, &|row| {
            row.disabled = disabled.unwrap_or(row.disabled);
            if let Some(groups) = groups {
                row.groups.clone_from(groups);
            }
        })
    }

    fn grant(&mut self, to: &Subject, grant: &Grant) -> Result<(), AccessRefusal> {
        check_grant(grant)?;
        self.change_subject(to, &|row| match row.grants.iter_mut().find(|own| own.has_resources_of(grant)) {
            Some(own) => own.operations.extend(&grant.operations),
            None => row.grants.insert(row.grants.partition_point(|own| own < grant), grant.clone()),
        })?;
        check_limit(self.subjects[to].grants.len(), GRANTS_MAX, "grants of a principal or group")
    }

    /// Creates the row if needed. Only the row of a principal stays when it is empty.
    fn change_subject(&mut self, name: &Subject, change: &dyn Fn(&mut SubjectImage)) -> Result<(), AccessRefusal> {
        let old = self.subject(name.as_str());
        let mut row = old.cloned().unwrap_or_default();
        change(&mut row);
        if !name.is_principal() && row == SubjectImage::default() {
            Arc::make_mut(&mut self.subjects).remove(name);
        } else if old != Some(&row) {
            Arc::make_mut(&mut self.subjects).insert(name.clone(), Arc::new(row));
        }
        check_limit(self.subjects.len(), PRINCIPALS_MAX, "principals and groups")
    }

    fn set_storage_quota(&mut self, prefix: &str, bytes: Option<u64>) -> Result<(), AccessRefusal> {
        if let Err(error) = TopicName::new(prefix)
            && !prefix.is_empty()
        {
            return Err(AccessRefusal::Invalid(format!("no topic can have this prefix: {error}")));
        }
        let quotas = &mut Arc::make_mut(&mut self.settings).storage_quotas;
        match bytes {
            Some(bytes) => quotas.insert(prefix.to_owned(), bytes),
            None => quotas.remove(prefix),
        };
        check_limit(quotas.len(), STORAGE_QUOTAS_MAX, "storage quotas")
    }

    fn put_credential(&mut self, id: CredentialId, new: &Arc<Credential>) -> Result<(), AccessRefusal> {
        if self.credentials.get(&id).is_some_and(|old| old.principal != new.principal) {
            return Err(AccessRefusal::Invalid(format!("the id {id} belongs to another principal")));
        }
        if new.is_session() {
            self.prepare_session(new)?;
        } else {
            let owner = Subject::new(&new.principal).ok().filter(|name| name.kind() == SubjectKind::Local);
            let rule =
                || format!("{} cannot have a token or a password; choose a name of a-z 0-9 . _ -", new.principal);
            self.change_subject(&owner.ok_or_else(|| AccessRefusal::Invalid(rule()))?, &|_| ())?;
        }
        Arc::make_mut(&mut self.credentials).insert(id, new.clone());
        let tokens = self.credentials.values().filter(|own| own.is_token() && own.principal == new.principal);
        check_limit(tokens.count(), TOKENS_MAX, "tokens of a principal")
    }

    /// Removes the expired sessions, and the principal's oldest one if it has no room for another.
    fn prepare_session(&mut self, new: &Credential) -> Result<(), AccessRefusal> {
        if let Some(parent) = new.parent().filter(|parent| !self.credentials.contains_key(parent)) {
            return Err(AccessRefusal::NoCredential(parent));
        }
        let credentials = Arc::make_mut(&mut self.credentials);
        credentials.retain(|_, old| !old.is_session() || old.expires.is_none_or(|end| end > new.created_at));
        let mut own = credentials.iter().filter(|(_, old)| old.is_session() && old.principal == new.principal);
        if let Some(oldest) = Credential::oldest_at_limit(&mut own, TOKENS_MAX) {
            credentials.remove(&oldest);
        }
        Ok(())
    }
}

fn revoke(row: &mut SubjectImage, grant: &Grant) {
    for own in row.grants.iter_mut().filter(|own| own.has_resources_of(grant)) {
        own.operations.retain(|operation| !grant.operations.contains(operation));
    }
    row.grants.retain(|own| !own.operations.is_empty());
}

fn check_grant(grant: &Grant) -> Result<(), AccessRefusal> {
    let Some(rule) = grant.fault() else { return Ok(()) };
    Err(AccessRefusal::Invalid(format!("invalid grant on {} {:?}: {rule}", grant.resource.as_str(), grant.name)))
}

fn check_limit(count: usize, max: usize, what: &str) -> Result<(), AccessRefusal> {
    if count <= max { Ok(()) } else { Err(AccessRefusal::Limit { what: what.to_owned(), max }) }
}
