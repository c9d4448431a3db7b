//! The administrators with which a cluster is founded, so that no person has to log in with the operator token.

use std::sync::Arc;

use levada_model::{Principal, Timestamp};

use crate::{AccessChange, AuditEntry, Credential, Preset, Subject, Token};

/// The principal of the first token.
const ADMIN: &str = "admin";

/// What a new cluster stores before it serves a client. Afterwards these are usual grants and a usual token.
#[derive(Clone, Debug, Default)]
pub struct FirstAdmins {
    /// The changes that create the administrators; empty if there is none.
    pub changes: Vec<AccessChange>,
    /// The entries that record these changes in the audit topic.
    pub entries: Vec<Arc<AuditEntry>>,
}

impl FirstAdmins {
    /// Adds the principal `admin` with this token. It takes milliseconds.
    pub fn add_token(&mut self, token: &Token, now: Timestamp) {
        self.add(&Subject::new(ADMIN).expect("it is a valid name"), now);
        let verifier = token.verifier("from --admin-token-file".to_owned());
        let credential = Credential { principal: ADMIN.to_owned(), created_at: now, expires: None, verifier };
        self.changes.push(AccessChange::PutCredential(token.id, Arc::new(credential)));
    }

    /// Adds a principal or a group.
    pub fn add(&mut self, subject: &Subject, now: Timestamp) {
        let grants = Preset::Admin.grants("");
        self.changes.extend(grants.into_iter().map(|grant| AccessChange::Grant(subject.clone(), grant)));
        let entry = AuditEntry::new(&Principal::broker(), "add first administrator", subject.to_string(), now);
        self.entries.push(Arc::new(entry));
    }
}
