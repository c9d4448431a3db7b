//! Random changes of principals and of the keys of nodes, and entries for the audit topic.

use std::num::NonZeroU64;
use std::sync::Arc;

use levada_access::{
    AccessChange, AuditEntry, Credential, Fingerprint, Grant, LastLogin, Pattern, Quota, Subject, TicketKey,
    TrustChange, Verifier,
};
use levada_model::{CredentialId, Operation, Principal, ResourceKind};

use super::draw::{Draw, one_of};

impl Draw<'_> {
    pub(super) fn access_change(&mut self) -> AccessChange {
        let id = CredentialId(self.below(3));
        one_of!(self, AccessChange {
            1 => PutPrincipal {
                name: self.subject(),
                groups: self.maybe(|draw| draw.list(0..2, Self::subject).into_iter().collect()),
                disabled: self.maybe(|draw| draw.one_in(2)),
            },
            1 => DeleteSubject(self.subject()),
            2 => Grant(self.subject(), self.grant()),
            2 => Revoke(self.subject(), self.grant()),
            1 => SetQuota(self.subject(), Quota::Requests, NonZeroU64::new(self.below(3))),
            1 => SetStorageQuota(self.text(), self.maybe(|draw| draw.below(4))),
            3 => PutCredential(id, self.token()),
            1 => ExpireCredential(id, self.time()),
            1 => RevokeCredential(id),
            1 => InitTicketKey(TicketKey::new([self.below(2); 32])),
            1 => RememberLogin(self.subject(), self.last_login()),
            1 => ForgetLogins(self.time()),
            1 => RequireLogin,
        })
    }

    pub(super) fn trust_change(&mut self) -> TrustChange {
        one_of!(self, TrustChange {
            1 => AddKeys(self.list(0..3, |draw| (draw.directory(), draw.fingerprint())).into_iter().collect()),
            1 => RemoveKey(self.directory()),
            1 => RequireKeys,
            2 => Invite { secret: self.fingerprint(), now: self.time(), expires: self.time() },
            2 => Redeem {
                secret: self.fingerprint(),
                now: self.time(),
                directory: self.directory(),
                key: self.fingerprint(),
            },
        })
    }

    pub(super) fn audit_entry(&mut self) -> Arc<AuditEntry> {
        Arc::new(AuditEntry::new(&Principal::operator(), "change", self.text(), self.time()))
    }

    fn subject(&mut self) -> Subject {
        Subject::new(self.pick(&["a", "b", "group:g"])).expect("within the rule")
    }

    fn last_login(&mut self) -> Arc<LastLogin> {
        Arc::new(LastLogin { groups: [self.subject()].into(), issued_at: self.time(), seen_at: self.time() })
    }

    fn grant(&mut self) -> Grant {
        let operations = self.list(0..3, |draw| draw.pick(&[Operation::Read, Operation::Write]));
        Grant::new(ResourceKind::Topic, Pattern::Literal, &self.text(), &operations)
    }

    fn token(&mut self) -> Arc<Credential> {
        let verifier =
            Verifier::Token { digest: "digest".into(), scram: Vec::new(), description: String::new(), original: None };
        let principal = self.subject().into();
        Arc::new(Credential { principal, created_at: self.time(), expires: self.maybe(Self::time), verifier })
    }

    fn fingerprint(&mut self) -> Fingerprint {
        Fingerprint::of(self.text().as_bytes())
    }
}
