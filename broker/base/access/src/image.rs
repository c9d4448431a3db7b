//! The stored principals, groups, credentials and quotas: plain data, shared between the images of the metadata.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use levada_model::{CollectTree, CredentialId, Login, Principal};
use serde::{Deserialize, Serialize};

use crate::subject::EVERYONE;
use crate::{Credential, Grant, LastLogin, Quotas, ScramKeys, ScramMechanism, Subject, TicketKey, Verifier};

/// Who may do what, at one moment. A change copies the one map that it changes, but not its rows.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AccessImage {
    /// The principals, and the groups that have a grant or a quota.
    pub subjects: Arc<BTreeMap<Subject, Arc<SubjectImage>>>,
    /// Tokens, sessions and passwords.
    pub credentials: Arc<BTreeMap<CredentialId, Arc<Credential>>>,
    /// The settings that belong to no subject.
    pub settings: Arc<AccessSettings>,
    /// The single sign-ons whose groups are remembered.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub last_logins: Arc<BTreeMap<Subject, Arc<LastLogin>>>,
}

/// A principal, a group, or everyone.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SubjectImage {
    /// The groups of a principal.
    pub groups: BTreeSet<Subject>,
    /// Whether a principal can neither log in nor run processors.
    pub disabled: bool,
    /// The grants, sorted. No two cover the same resources.
    pub grants: Vec<Grant>,
    /// The subject's own quotas. A group's quotas apply to each member separately.
    pub quotas: Quotas,
}

/// The access settings that belong to no subject.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AccessSettings {
    /// The storage quotas by prefix: the maximum total bytes of the topics whose names begin with it.
    pub storage_quotas: BTreeMap<String, u64>,
    /// The key that signs tickets. It is created with the first ticket.
    pub ticket_key: Option<TicketKey>,
    /// Whether authentication has ever been enabled. Nothing resets it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub requires_login: bool,
}

impl AccessImage {
    pub fn is_empty(&self) -> bool {
        !self.has_principals()
            && self.credentials.is_empty()
            && self.last_logins.is_empty()
            && *self.settings == AccessSettings::default()
    }

    /// The keys of the password that Kafka's tools have given to a principal.
    pub fn password(&self, user: &str, mechanism: ScramMechanism) -> Option<&ScramKeys> {
        match &**self.credentials.get(&Credential::id_of_password(user, mechanism))? {
            Credential { principal, verifier: Verifier::Scram(keys), .. } if principal == user => Some(keys),
            _ => None,
        }
    }

    /// Whether a principal, a grant or a quota of principals is stored.
    pub fn has_principals(&self) -> bool {
        !self.subjects.is_empty()
    }

    /// Whether authentication has been enabled, by a principal or by the options of a node.
    pub fn requires_login(&self) -> bool {
        self.settings.requires_login || self.has_principals()
    }

    /// All grants that count for a principal, each with the subject that has it.
    pub fn grants_of(&self, who: &Principal) -> Vec<(Subject, Grant)> {
        who.read_login(|login| {
            let own = self.subjects.get_key_value(who.as_str());
            let groups: BTreeMap<_, _> = self.groups(who, own.map(|(_, row)| &**row), login).collect_tree();
            let rows = own.into_iter().chain(groups).chain(self.subjects.get_key_value(EVERYONE));
            rows.flat_map(|(subject, row)| row.grants.iter().map(|grant| (subject.clone(), grant.clone()))).collect()
        })
    }

    /// The limits of a principal. Each is its own, else the highest of its groups, else that of everyone.
    pub fn quotas_of(&self, who: &Principal) -> Quotas {
        if !self.has_principals() || who.has_all_permissions() {
            return Quotas::default();
        }
        let own = self.subject(who.as_str());
        let of_groups = who.read_login(|login| {
            self.groups(who, own, login).fold(Quotas::default(), |highest, (_, row)| highest.highest(row.quotas))
        });
        let [own, everyone] = [own, self.subject(EVERYONE)].map(|row| row.map(|row| row.quotas).unwrap_or_default());
        own.or(of_groups).or(everyone)
    }

    /// The row of a subject.
    pub fn subject(&self, name: &str) -> Option<&SubjectImage> {
        self.subjects.get(name).map(|row| &**row)
    }

    /// The rows of a principal's stored groups, and of those of its JWT. An owner has those of its last login.
    pub(crate) fn groups<'a>(
        &'a self,
        who: &'a Principal,
        own: Option<&'a SubjectImage>,
        login: &'a Login,
    ) -> impl Iterator<Item = (&'a Subject, &'a Arc<SubjectImage>)> {
        let last_login = if login.is_name_alone() { self.last_logins.get(who.as_str()) } else { None };
        let remembered = last_login.into_iter().flat_map(|last| &last.groups);
        let stored = own.into_iter().flat_map(|row| &row.groups).chain(remembered).map(Subject::as_str);
        stored.chain(login.groups.iter().map(String::as_str)).filter_map(|name| self.subjects.get_key_value(name))
    }
}
