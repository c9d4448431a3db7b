//! Principals with their tokens, and the keys of the nodes. No command of the generator reaches a limit, or makes a
//! session.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU64;

use levada_access::{
    AccessChange, AccessImage, Fingerprint, Grant, NodeKeys, Quota, TicketKey, TrustChange, TrustImage,
};
use levada_model::{CredentialId, Operation, Timestamp};

#[derive(Clone, Debug, Default, PartialEq)]
struct NaiveSubject {
    groups: BTreeSet<String>,
    disabled: bool,
    /// Each has the name of a topic.
    permissions: BTreeSet<(String, Operation)>,
    requests: Option<NonZeroU64>,
}

#[derive(Clone, Default)]
pub(super) struct NaiveAccess {
    subjects: BTreeMap<String, NaiveSubject>,
    /// The principal and the expiry.
    tokens: BTreeMap<CredentialId, (String, Option<Timestamp>)>,
    storage_quotas: BTreeMap<String, u64>,
    last_logins: BTreeMap<String, (Timestamp, Timestamp)>,
    ticket_key: Option<TicketKey>,
    requires_login: bool,
}

#[derive(Clone, Default)]
pub(super) struct NaiveTrust {
    nodes: NodeKeys,
    invitations: BTreeMap<Fingerprint, Timestamp>,
}

impl NaiveAccess {
    /// Whether all changes are taken.
    pub(super) fn apply_all(&mut self, changes: &[AccessChange]) -> bool {
        let mut next = self.clone();
        for change in changes {
            if !next.allows(change) {
                return false;
            }
            next.apply(change);
            // A group exists only while it has a grant or a quota.
            next.subjects.retain(|name, subject| !is_group(name) || *subject != NaiveSubject::default());
        }
        *self = next;
        true
    }

    pub(super) fn check(&self, image: &AccessImage) {
        let subjects = image.subjects.iter().map(|(name, subject)| {
            let naive = NaiveSubject {
                groups: subject.groups.iter().map(ToString::to_string).collect(),
                disabled: subject.disabled,
                permissions: subject.grants.iter().flat_map(permissions).collect(),
                requests: subject.quotas.get(Quota::Requests),
            };
            (name.to_string(), naive)
        });
        assert_eq!(subjects.collect::<BTreeMap<_, _>>(), self.subjects);
        let tokens = image.credentials.iter().map(|(id, token)| (*id, (token.principal.clone(), token.expires)));
        assert_eq!(tokens.collect::<BTreeMap<_, _>>(), self.tokens);
        assert_eq!(image.settings.storage_quotas, self.storage_quotas);
        let logins = image.last_logins.iter().map(|(name, last)| (name.to_string(), (last.issued_at, last.seen_at)));
        assert_eq!(logins.collect::<BTreeMap<_, _>>(), self.last_logins);
        assert_eq!(image.settings.ticket_key, self.ticket_key);
        assert_eq!(image.settings.requires_login, self.requires_login);
    }

    fn allows(&self, change: &AccessChange) -> bool {
        match change {
            AccessChange::PutPrincipal { name, groups, .. } => {
                !is_group(name.as_str()) && groups.iter().flatten().all(|group| is_group(group.as_str()))
            }
            AccessChange::DeleteSubject(name) => self.subjects.contains_key(name.as_str()),
            AccessChange::Grant(_, grant) | AccessChange::Revoke(_, grant) => !grant.operations.is_empty(),
            AccessChange::PutCredential(id, token) => {
                !is_group(&token.principal) && self.tokens.get(id).is_none_or(|(owner, _)| *owner == token.principal)
            }
            AccessChange::ExpireCredential(id, _) | AccessChange::RevokeCredential(id) => self.tokens.contains_key(id),
            AccessChange::SetQuota(..)
            | AccessChange::SetStorageQuota(..)
            | AccessChange::InitTicketKey(_)
            | AccessChange::RememberLogin(..)
            | AccessChange::ForgetLogins(_)
            | AccessChange::RequireLogin => true,
        }
    }

    fn apply(&mut self, change: &AccessChange) {
        match change {
            AccessChange::PutPrincipal { name, groups, disabled } => {
                let subject = self.subjects.entry(name.to_string()).or_default();
                subject.disabled = disabled.unwrap_or(subject.disabled);
                if let Some(groups) = groups {
                    subject.groups = groups.iter().map(ToString::to_string).collect();
                }
            }
            AccessChange::DeleteSubject(name) => {
                self.subjects.remove(name.as_str());
                self.last_logins.remove(name.as_str());
                self.tokens.retain(|_, (owner, _)| owner != name.as_str());
            }
            AccessChange::Grant(name, grant) => {
                self.subjects.entry(name.to_string()).or_default().permissions.extend(permissions(grant));
            }
            AccessChange::Revoke(name, grant) => {
                if let Some(subject) = self.subjects.get_mut(name.as_str()) {
                    subject.permissions = &subject.permissions - &permissions(grant);
                }
            }
            AccessChange::SetQuota(name, _, None) if !self.subjects.contains_key(name.as_str()) => (),
            AccessChange::SetQuota(name, _, limit) => {
                self.subjects.entry(name.to_string()).or_default().requests = *limit
            }
            AccessChange::SetStorageQuota(prefix, bytes) => super::set(&mut self.storage_quotas, prefix, *bytes),
            AccessChange::PutCredential(id, token) => {
                self.subjects.entry(token.principal.clone()).or_default();
                self.tokens.insert(*id, (token.principal.clone(), token.expires));
            }
            AccessChange::ExpireCredential(id, at) => {
                let (_, expires) = self.tokens.get_mut(id).expect("it is allowed");
                *expires = Some(expires.map_or(*at, |end| end.min(*at)));
            }
            AccessChange::RevokeCredential(id) => drop(self.tokens.remove(id)),
            AccessChange::RememberLogin(name, new) => {
                let last = self.last_logins.entry(name.to_string()).or_insert((new.issued_at, new.seen_at));
                if last.0 <= new.issued_at {
                    *last = (new.issued_at, new.seen_at);
                }
            }
            AccessChange::ForgetLogins(until) => self.last_logins.retain(|_, (_, seen_at)| *seen_at > *until),
            AccessChange::RequireLogin => self.requires_login = true,
            AccessChange::InitTicketKey(key) => self.ticket_key = self.ticket_key.take().or(Some(key.clone())),
        }
    }
}

impl NaiveTrust {
    /// Whether the change is taken.
    pub(super) fn apply(&mut self, change: &TrustChange) -> bool {
        match change {
            TrustChange::Invite { secret, now, expires } => {
                self.invitations.retain(|_, end| *end > *now);
                self.invitations.insert(secret.clone(), *expires);
                return true;
            }
            TrustChange::Redeem { secret, now, directory, key } => {
                if self.invitations.get(secret).is_none_or(|end| end <= now) {
                    return false;
                }
                self.invitations.remove(secret);
                self.nodes.keys.insert(*directory, key.clone());
            }
            TrustChange::AddKeys(keys) => self.nodes.keys.extend(keys.clone()),
            TrustChange::RemoveKey(directory) => drop(self.nodes.keys.remove(directory)),
            TrustChange::RequireKeys => self.nodes.is_required = true,
        }
        self.nodes.version += 1;
        true
    }

    pub(super) fn check(&self, image: &TrustImage) {
        assert_eq!((&*image.nodes, &image.invitations), (&self.nodes, &self.invitations));
    }
}

fn is_group(name: &str) -> bool {
    name.starts_with("group:")
}

fn permissions(grant: &Grant) -> BTreeSet<(String, Operation)> {
    grant.operations.iter().map(|operation| (grant.name.clone(), *operation)).collect()
}
