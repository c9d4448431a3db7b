//! What this node has for the audit topic besides commands: logins, rejections, and changes that are no commands.
//!
//! Equal events are one entry with a count. The number of entries is limited, so no client decides how much memory they
//! take. Nothing is noted while no login is needed. Not here: how the entries reach the topic (`levada_engine`).

use std::collections::BTreeMap;
use std::hash::{BuildHasher, Hash, RandomState};

use levada_access::{AuditEntry, AuditOutcome, LoginError};
use levada_model::limits::AUDIT_SUMS_MAX;
use levada_model::{Denied, Principal, RequestSource};
use levada_threads::{WatchedValue, boxed};
use parking_lot::Mutex;

use super::Access;

const LOG_IN: &str = "log in";

/// Each kind has its own limit, so that a flood of one kind hides no entry of another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TallyKind {
    /// A change. It is written at once.
    Change,
    /// A change that consumers make all the time.
    FrequentChange,
    Login,
    FailedLogin,
    /// An operation that was not allowed.
    Rejection,
}

/// The entries that are not written yet.
#[derive(Default)]
pub struct Tally {
    hasher: RandomState,
    sums: [Mutex<Sums>; TallyKind::ALL.len()],
    /// Whether each kind has entries.
    is_pending: WatchedValue<[bool; TallyKind::ALL.len()]>,
}

#[derive(Default)]
struct Sums {
    entries: Vec<AuditEntry>,
    /// The index of each entry, by the hash of what its events have in common.
    indexes: BTreeMap<u64, usize>,
}

impl TallyKind {
    /// Each kind once.
    pub const ALL: [Self; 5] = [Self::Change, Self::FrequentChange, Self::Login, Self::FailedLogin, Self::Rejection];

    /// The action of the entry for the events beyond the limit.
    fn action_of_others(self) -> &'static str {
        match self {
            Self::Change | Self::FrequentChange => "change",
            Self::Login | Self::FailedLogin => LOG_IN,
            Self::Rejection => "call",
        }
    }
}

impl Tally {
    /// Returns when one of these kinds has an entry.
    #[boxed]
    pub async fn wait_for(&self, kinds: &[TallyKind]) {
        self.is_pending.wait_for(|pending| kinds.iter().any(|kind| pending[*kind as usize]).then_some(())).await;
    }

    /// Removes the entries of a kind.
    pub fn take(&self, kind: TallyKind) -> Vec<AuditEntry> {
        let mut sums = self.sums[kind as usize].lock();
        self.is_pending.modify(|pending| pending[kind as usize] = false);
        std::mem::take(&mut *sums).entries
    }

    /// Adds entries again that could not be written.
    pub fn put_back(&self, kind: TallyKind, entries: Vec<AuditEntry>) {
        for entry in entries {
            let key = self.hasher.hash_one((
                &entry.principal,
                &entry.subject,
                entry.credential,
                entry.address,
                &entry.action,
                &entry.resource,
            ));
            self.add(kind, key, entry.count, &|| entry.clone());
        }
    }

    /// Calls `new` only for the first event of an entry, so all others allocate nothing.
    fn add(&self, kind: TallyKind, key: u64, count: u64, new: &dyn Fn() -> AuditEntry) {
        let Sums { entries, indexes } = &mut *self.sums[kind as usize].lock();
        if let Some(index) = indexes.get(&key).copied().or((entries.len() > AUDIT_SUMS_MAX).then_some(AUDIT_SUMS_MAX)) {
            entries[index].count += count;
            return;
        }
        let entry = if entries.len() < AUDIT_SUMS_MAX {
            indexes.insert(key, entries.len());
            new()
        } else {
            let action = kind.action_of_others().to_owned();
            let resource = "others, too many to list".to_owned();
            AuditEntry {
                principal: None,
                subject: None,
                credential: None,
                address: None,
                action,
                resource,
                request_id: None,
                ..new()
            }
        };
        entries.push(entry);
        if entries.len() == 1 {
            self.is_pending.modify(|pending| pending[kind as usize] = true);
        }
    }
}

impl Access {
    /// Notes a change that is no command of the metadata.
    pub fn audit(&self, kind: TallyKind, who: &Principal, action: &str, resource: &str) {
        self.note(kind, who, (action, resource), &|| AuditEntry::new(who, action, resource.to_owned(), self.now()));
    }

    /// Notes a rejection, and returns it.
    pub fn reject(&self, denied: Denied) -> Denied {
        let Denied { principal: who, operation, kind, resource, .. } = &denied;
        self.note(TallyKind::Rejection, who, (operation, kind, resource), &|| AuditEntry {
            outcome: AuditOutcome::Denied,
            ..AuditEntry::new(who, operation.as_str(), kind.with_name(resource), self.now())
        });
        denied
    }

    /// Notes a login, and returns its principal.
    pub(super) fn note_login(&self, who: Principal, display_name: &str) -> Principal {
        self.note(TallyKind::Login, &who, display_name, &|| {
            AuditEntry::new(&who, LOG_IN, display_name.to_owned(), self.now())
        });
        who
    }

    /// Notes a failed login, and returns its error. The entry has no secret that the client has sent.
    pub(super) fn note_failed_login(&self, source: RequestSource, error: LoginError) -> LoginError {
        let nobody = Principal::new("", levada_model::Login::default(), source);
        let reason = match &error {
            LoginError::InvalidJwt(_) => "the JWT is invalid".to_owned(),
            LoginError::WrongPassword { detail } => detail.clone(),
            error => error.to_string().split(';').next().unwrap_or_default().to_owned(),
        };
        self.note(TallyKind::FailedLogin, &nobody, &reason, &|| AuditEntry {
            principal: None,
            outcome: AuditOutcome::Denied,
            ..AuditEntry::new(&nobody, LOG_IN, reason.clone(), self.now())
        });
        error
    }

    fn note(&self, kind: TallyKind, who: &Principal, what: impl Hash, new: &dyn Fn() -> AuditEntry) {
        if self.needs_login() {
            let key = (who.account(), who.read_login(|login| login.credential), who.source().address, what);
            self.tally.add(kind, self.tally.hasher.hash_one(key), 1, new);
        }
    }
}
