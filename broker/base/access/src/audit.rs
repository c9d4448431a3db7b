//! The entries of the audit topic, and those that are not written yet.
//!
//! A command carries its own entries into the metadata. So a change and its entry are stored together, or not at all.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::Arc;

use levada_model::limits::AUDIT_PENDING_MAX;
use levada_model::{CredentialId, Principal, Timestamp};
use serde::{Deserialize, Serialize};

/// The value of a record of the audit topic, as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AuditEntry {
    /// The time of the action; for an entry that counts repetitions, the time of the first one.
    pub time: Timestamp,
    /// The name of the principal; none if a login has failed.
    pub principal: Option<String>,
    /// The subject of its ticket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    /// The id of its token or session.
    pub credential: Option<CredentialId>,
    /// The address of the client.
    pub address: Option<IpAddr>,
    /// What was done or tried, such as `create topic`.
    pub action: String,
    /// The object of the action, such as `orders`.
    pub resource: String,
    pub outcome: AuditOutcome,
    /// The id of the HTTP request; for an entry that counts repetitions, that of the first one.
    pub request_id: Option<String>,
    /// The number of times that the action happened.
    pub count: u64,
}

/// How an audited action has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AuditOutcome {
    Done,
    /// The permission was missing, or the credential was wrong.
    Denied,
}

/// The entries of applied commands that the audit topic may not have yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AuditImage {
    /// The number of the first entry. The entries of a cluster are numbered from 0.
    pub first: u64,
    /// The entries, in the order of their commands.
    pub entries: VecDeque<Arc<AuditEntry>>,
}

impl AuditEntry {
    /// The entry for something that a principal has done.
    pub fn new(who: &Principal, action: &str, resource: String, time: Timestamp) -> Self {
        Self {
            time,
            principal: Some(who.as_str().to_owned()),
            subject: who.subject().map(ToString::to_string),
            credential: who.read_login(|login| login.credential),
            address: who.source().address,
            action: action.to_owned(),
            resource,
            outcome: AuditOutcome::Done,
            request_id: who.source().request_id.as_deref().map(str::to_owned),
            count: 1,
        }
    }
}

impl AuditImage {
    /// Whether there never was an entry.
    pub fn is_unused(&self) -> bool {
        self.end() == 0
    }

    /// The number of the next entry.
    pub fn end(&self) -> u64 {
        self.first + self.entries.len() as u64
    }

    /// Adds entries. Beyond the limit the oldest are lost, since a revocation must work while the audit topic does not.
    pub fn push(&mut self, entries: &[Arc<AuditEntry>]) {
        self.entries.extend(entries.iter().cloned());
        self.forget(self.end().saturating_sub(AUDIT_PENDING_MAX as u64));
    }

    /// Removes the entries before this number.
    pub fn forget(&mut self, before: u64) {
        while self.first < before && self.entries.pop_front().is_some() {
            self.first += 1;
        }
    }
}
