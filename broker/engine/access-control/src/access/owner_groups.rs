//! Remembers the groups of company logins for the work that their principals own, and lets them expire.
//!
//! Both are changes of the metadata, so all work stops and continues as it does after the change of a grant. Not here:
//! which groups count in a check (`levada_access`).

use std::sync::Arc;
use std::time::Duration;

use levada_access::{AccessChange, ExternalIdentity, LastLogin, Subject};
use levada_metadata::Command;
use levada_model::limits::ACCESS_CHANGES_MAX;
use levada_model::{DenialCause, Denied, Login, Principal, Timestamp};
use levada_threads::boxed;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::Access;

/// Unchanged groups are stored again after a tenth of their lifetime, or after this time. Each request with a JWT is a
/// login.
const RENEWAL_MS_MAX: u64 = 60 * 60 * 1000;
/// The pause between two commands with logins. Each command repeats all waiting checks.
const STORE_PAUSE: Duration = Duration::from_millis(250);
/// How long after a login its requests wait for the metadata. Without a quorum they then pass.
const STORE_WAIT_MAX: Duration = Duration::from_secs(3);
/// How often the expiry reads the time of day, which can jump.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(1);

/// A login that the metadata do not have yet.
pub(super) struct PendingLogin {
    login: Arc<LastLogin>,
    wait_end: Instant,
}

impl Access {
    /// Whether owners have the groups of their last SSO login.
    pub fn remembers_groups(&self) -> bool {
        self.owner_groups_ms.is_some()
    }

    /// When the remembered groups of a principal expire.
    pub fn owner_groups_expiry(&self, who: &Principal) -> Option<Timestamp> {
        let seen_at = self.image().last_logins.get(who.as_str())?.seen_at;
        Some(Timestamp(seen_at.0.saturating_add_unsigned(self.owner_groups_ms?)))
    }

    /// Waits until the metadata have the last login of a principal, so that its first request can create work.
    #[boxed]
    pub async fn until_remembered(&self, who: &Principal) {
        let name = who.as_str();
        if self.owner_groups_ms.is_some()
            && let Some(end) = self.pending_logins.read(|all| all.get(name).map(|pending| pending.wait_end))
        {
            let stored = self.pending_logins.wait_for(|all| (!all.contains_key(name)).then_some(()));
            _ = timeout_at(end, stored).await;
        }
    }

    /// Stores the logins of this node, until the future is dropped.
    #[boxed]
    pub async fn store_logins(self: Arc<Self>) {
        loop {
            self.pending_logins.wait_for(|all| (!all.is_empty()).then_some(())).await;
            let batch: Vec<(Subject, Arc<LastLogin>)> = self.pending_logins.read(|all| {
                all.iter()
                    .take(ACCESS_CHANGES_MAX)
                    .map(|(name, pending)| (name.clone(), pending.login.clone()))
                    .collect()
            });
            let changes = batch.iter().cloned().map(|(name, login)| AccessChange::RememberLogin(name, login)).collect();
            if self.metadata.propose(Command::ChangeAccess(changes)).await.is_ok() {
                self.pending_logins.modify(|all| {
                    for (name, stored) in &batch {
                        if all.get(name).is_some_and(|pending| pending.login == *stored) {
                            all.remove(name);
                        }
                    }
                });
            }
            sleep_until(Instant::now() + STORE_PAUSE).await;
        }
    }

    /// Removes old logins while this node is the controller, until the future is dropped. Without the option, each
    /// login is old.
    #[boxed]
    pub async fn expire_logins(self: Arc<Self>) {
        loop {
            let seen = self.version();
            let Some(oldest) = self.image().last_logins.values().map(|last| last.seen_at).min() else {
                self.version.wait_for(|version| (*version != seen).then_some(())).await;
                continue;
            };
            loop {
                let until = Timestamp(self.now().0.saturating_sub_unsigned(self.owner_groups_ms.unwrap_or(0)));
                if oldest <= until && self.metadata.controller() == Some(self.metadata.node()) {
                    // The next round repeats a command that has failed.
                    _ = self.metadata.propose(Command::ChangeAccess(vec![AccessChange::ForgetLogins(until)])).await;
                }
                sleep_until(Instant::now() + EXPIRY_INTERVAL).await;
                if self.version() != seen {
                    break;
                }
            }
        }
    }

    /// Notes the groups that a provider has named. Sessions, links and tickets only repeat these, so they renew
    /// nothing.
    pub(super) fn remember_groups(&self, identity: &ExternalIdentity) {
        let name = &identity.principal;
        let Some(lifetime_ms) = self.owner_groups_ms else { return };
        if !self.remembers_groups() || !Subject::is_of_jwt(name.as_str()) {
            return;
        }
        let seen_at = self.now();
        let groups = identity.groups.iter().cloned().collect();
        let new = LastLogin { groups, issued_at: identity.issued_at.unwrap_or(seen_at), seen_at };
        self.pending_logins.modify(|all| {
            let image = self.image();
            let pending = all.get(name);
            let old = pending.map(|pending| &pending.login).or(image.last_logins.get(name));
            if let Some(login) = new.replacing(old.map(Arc::as_ref), RENEWAL_MS_MAX.min(lifetime_ms / 10)) {
                let wait_end = pending.map_or_else(|| Instant::now() + STORE_WAIT_MAX, |pending| pending.wait_end);
                all.insert(name.clone(), PendingLogin { login: Arc::new(login), wait_end });
            }
        });
    }

    /// Says why the groups of an owner's SSO login have not helped.
    pub(super) fn explain_for_owner(&self, denied: Denied) -> Denied {
        let who = &denied.principal;
        let is_owner = Subject::is_of_jwt(who.as_str()) && who.read_login(Login::is_name_alone);
        let cause = if denied.cause != DenialCause::NoGrant || !is_owner {
            denied.cause
        } else if !self.remembers_groups() {
            DenialCause::GroupOfJwt
        } else if self.image().last_logins.contains_key(who.as_str()) {
            DenialCause::GroupsOfLastLogin
        } else {
            DenialCause::GroupsExpired
        };
        Denied { cause, ..denied }
    }
}
